//! The HTTP port of `vsr-kv dev`: the live page, with fault injection and a console.

use super::console;
use crate::{
    http::{Caller, PROMETHEUS, ResponseBody, Site, TEXT, full_response, is_from_here, looks_proxied},
    live::{self, Live},
    store::Store,
};
use http_body_util::{BodyExt, Limited};
use hyper::{Method, Request, Response, StatusCode, body::Incoming};
use std::{net::SocketAddr, sync::Arc};
use vsr_actor::{Cluster, ReplicaId, observe::prometheus::Metrics};

/// The maximum size of a console command.
const COMMAND_BYTES_MAX: usize = 64 << 10;

/// The state from which requests are answered.
#[derive(Clone, Debug)]
struct Page {
    cluster: Arc<Cluster<Store>>,
    /// The Redis port of each replica.
    ports: Vec<SocketAddr>,
    live: Live,
    metrics: Option<Metrics>,
}

pub(super) fn site(
    cluster: Arc<Cluster<Store>>,
    ports: Vec<SocketAddr>,
    live: Live,
    metrics: Option<Metrics>,
) -> Site {
    let page = Page { cluster, ports, live, metrics };
    Site::new(move |request, caller| {
        let page = page.clone();
        async move { page.answer(request, caller).await }
    })
}

impl Page {
    async fn answer(&self, request: Request<Incoming>, caller: Caller) -> Response<ResponseBody> {
        let is_read = matches!(*request.method(), Method::GET | Method::HEAD);
        match (request.uri().path(), &self.metrics) {
            ("/", _) if is_read => live::page(),
            ("/live", _) if is_read => self.live.feed(&request, caller),
            ("/metrics", Some(metrics)) if is_read => {
                full_response(StatusCode::OK, PROMETHEUS, metrics.render())
            }
            ("/do" | "/ask", _) if *request.method() == Method::POST => self.act(request, caller).await,
            _ => full_response(
                StatusCode::NOT_FOUND,
                TEXT,
                "not found: use GET for /, /live and /metrics, and POST for /do and /ask\n",
            ),
        }
    }

    /// Handles `/do`, which injects a fault, and `/ask`, which runs a command. Only the page itself and local
    /// programs may use them.
    async fn act(&self, request: Request<Incoming>, caller: Caller) -> Response<ResponseBody> {
        // A browser may open the connection long before it sends the request.
        caller.timer.renew();
        if !is_from_here(request.headers()) || looks_proxied(&request) {
            return full_response(
                StatusCode::FORBIDDEN,
                TEXT,
                "requests from other sites or through a proxy are not allowed\n",
            );
        }
        let is_order = request.uri().path() == "/do";
        let body = Limited::new(request.into_body(), COMMAND_BYTES_MAX).collect().await;
        let Some(text) = body.ok().and_then(|body| String::from_utf8(body.to_bytes().into()).ok()) else {
            return full_response(StatusCode::BAD_REQUEST, TEXT, "the body is too long, or not UTF-8\n");
        };
        let done = if is_order { self.execute(text.trim()).await } else { self.ask(&text).await };
        match done {
            Ok(text) => full_response(StatusCode::OK, TEXT, text),
            Err(reason) => full_response(StatusCode::CONFLICT, TEXT, reason),
        }
    }

    /// Executes an action such as `crash 1`.
    async fn execute(&self, order: &str) -> Result<String, String> {
        let (what, who) = order.split_once(' ').unwrap_or((order, "0"));
        let id = ReplicaId(who.parse().map_err(|_| format!("'{who}' is not a replica id"))?);
        let cluster = &self.cluster;
        let done = match what {
            "crash" => cluster.crash(id).await,
            "restart" => cluster.restart(id).await,
            "pause" => cluster.pause(id),
            "resume" => cluster.resume(id),
            "cut" => cluster.isolate(id),
            "heal" => {
                cluster.heal();
                Ok(())
            }
            _ => {
                return Err(format!(
                    "unknown action '{what}': use crash, restart, pause, resume, cut or heal"
                ));
            }
        };
        done.map(|()| "done".to_owned()).map_err(|error| error.to_string())
    }

    /// Sends a command to a replica. `text` is its index and the command, such as `1 SET key value`.
    async fn ask(&self, text: &str) -> Result<String, String> {
        let (port, line) = text.split_once(' ').unwrap_or((text, ""));
        let port = port.parse().ok().and_then(|port: usize| self.ports.get(port));
        let port = port.ok_or_else(|| format!("choose a replica from 0 to {}", self.ports.len() - 1))?;
        console::ask(*port, line).await
    }
}
