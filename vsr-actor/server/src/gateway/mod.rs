//! Serves the application's HTTP gateway beside a replica.

mod connections;
mod runtime;
mod tokens;

use crate::{
    Program, ServeError, Server,
    http::{has_own_origin, is_called_by_address, looks_proxied},
    machine::{GatewayPort, HostedGateway},
    replica::handle,
    serve::listen,
    settings::{GatewaySettings, OptionsError},
    tls::{Tls, TlsFiles},
};
use axum::{
    Router,
    extract::Request,
    http::{
        HeaderValue, Method, Uri,
        header::{ORIGIN, RETRY_AFTER},
    },
    middleware::map_request,
};
use runtime::OwnRuntime;
use std::{future::ready, sync::Arc, time::Duration};
use tokens::Tokens;
use tokio::task::JoinSet;
use tower_http::cors::{AllowHeaders, CorsLayer};
use tracing::warn;
use vsr_actor::{
    Cluster,
    actors::{ActorSystem, ActorTypes, Actors},
};
use vsr_gateway::{Gateway, IGNORED_FIELDS, NULL_NUMBERS, Problem};

const DEFAULT_ADDRESS: &str = "127.0.0.1:8080";
const CONNECTIONS_MAX: usize = 1024;
const PREFLIGHT_AGE: Duration = Duration::from_secs(600);

const NO_TOKENS: &str = "the gateway has no tokens, so a proxy in front of it opens all routes to all its callers: set --http-tokens";

impl<T: ActorTypes, const VERSION: u32> Server<Actors<T, VERSION>> {
    /// Lets `serve` and `dev` answer these routes on each replica, and gives them the flags that start with `--http-`.
    /// It needs the feature `gateway`.
    ///
    /// A program that calls [`start`](Self::start) serves [`Gateway::router`] itself.
    pub fn gateway(mut self, gateway: Gateway) -> Self {
        self.gateway = Some(HostedGateway {
            open: Arc::new(move |program, settings| {
                Box::pin(open(gateway.clone(), program.clone(), settings))
            }),
            of_replica: |replica| ActorSystem::new(handle::<Actors<T, VERSION>>(replica).client()),
            of_cluster: |cluster| {
                let cluster = cluster.downcast_ref::<Cluster<Actors<T, VERSION>>>();
                ActorSystem::new(
                    cluster.expect("a server starts only clusters of its own state machine").client(),
                )
            },
        });
        self
    }
}

/// Checks the settings, reads the files that they name, and binds the port.
async fn open(
    gateway: Gateway,
    program: Program,
    settings: GatewaySettings,
) -> Result<GatewayPort, ServeError> {
    let invalid = |reason: String| ServeError::from(OptionsError::Gateway { reason });
    let gateway = if settings.http_strict == Some(true) { gateway.strict() } else { gateway };
    let is_open_to_all = settings.http_no_auth == Some(true);
    if is_open_to_all && settings.http_tokens.is_some() {
        return Err(invalid("--http-no-auth contradicts --http-tokens: remove one".into()));
    }
    let tokens =
        settings.http_tokens.map(|path| Tokens::read(path, &gateway)).transpose().map_err(invalid)?;
    let origins = settings
        .http_cors_origin
        .iter()
        .map(|it| origin(it))
        .collect::<Result<Vec<_>, _>>()
        .map_err(invalid)?;
    let tls = match (settings.http_tls_cert, settings.http_tls_key) {
        (None, None) => None,
        (Some(certificate), Some(key)) => Some(
            Tls::new(TlsFiles { certificate, key, authorities: None })
                .map_err(|error| invalid(format!("the gateway cannot use TLS: {error}")))?,
        ),
        _ => return Err(invalid("give both --http-tls-cert and --http-tls-key, or neither".into())),
    };
    let wanted = settings.http_listen.as_deref().unwrap_or(DEFAULT_ADDRESS);
    let bind = |address| listen(address, "HTTP requests", "http-listen");
    let (listener, address) = match bind(wanted).await {
        Err(_) if program.is_dev() && settings.http_listen.is_none() => bind("127.0.0.1:0").await?,
        bound => bound?,
    };
    let is_local = address.ip().to_canonical().is_loopback();
    if !is_local && tokens.is_none() && !is_open_to_all {
        return Err(invalid(format!(
            "other machines can reach the gateway at {address}, but it has no tokens: set --http-tokens, or \
             --http-no-auth to let everybody use all routes"
        )));
    }
    if !is_local && tls.is_none() {
        warn!(%address, "the gateway is open to other machines without encryption: set --http-tls-cert");
    }

    let (runtime, listener) = OwnRuntime::start(listener).map_err(ServeError::Threads)?;
    Ok(GatewayPort {
        warning: tokens.is_none().then_some(NO_TOKENS),
        spare_connections: connections::BRIEF_MAX,
        address,
        scheme: if tls.is_some() { "https" } else { "http" },
        connections: settings.http_connections.map_or(CONNECTIONS_MAX, usize::from),
        serve: Box::new(move |system, id, places, stop| {
            let mut reloads = JoinSet::from_iter(tokens.clone().map(|tokens| tokens.keep_reloaded(id)));
            reloads.extend(tls.clone().map(|tls| tls.keep_renewed(format!("{}_http", program.prefix()), id)));
            let router = match tokens {
                Some(tokens) => gateway.router(system, move |access| ready(tokens.authorize(&access))),
                None => guarded(
                    gateway.router(system, |_| ready(Ok(String::new()))),
                    origins.clone(),
                    is_open_to_all,
                ),
            };
            Box::pin(async move {
                let serving = connections::serve(listener, tls, with_cors(router, origins), places, stop);
                _ = runtime.handle.spawn(serving).await;
                drop((runtime, reloads));
            })
        }),
    })
}

/// Without tokens, localhost is no protection from pages in a browser, or from the callers of a proxy. Not every
/// proxy can be noticed.
fn guarded(router: Router, origins: Vec<HeaderValue>, is_open_to_all: bool) -> Router {
    router.layer(map_request(move |request: Request| {
        let headers = request.headers();
        // A proxy replaces the host, but the browser knows which site it has called.
        let is_vouched_for =
            is_open_to_all && headers.get("sec-fetch-site").is_some_and(|site| site == "same-origin");
        let is_listed = headers.get(ORIGIN).is_some_and(|origin| origins.contains(origin));
        ready(if !has_own_origin(headers) && !is_vouched_for && !is_listed {
            Err(Problem::forbidden(
                "the request is from a page of another site: allow that with --http-cors-origin",
            ))
        } else if !is_open_to_all && (!is_called_by_address(headers) || looks_proxied(&request)) {
            Err(Problem::forbidden(
                "the request came through a proxy or a host name: set --http-tokens or --http-no-auth",
            ))
        } else {
            Ok(request)
        })
    }))
}

fn with_cors(router: Router, origins: Vec<HeaderValue>) -> Router {
    if origins.is_empty() {
        return router;
    }
    let cors = CorsLayer::new().allow_origin(origins).allow_methods([Method::GET, Method::POST]);
    router.layer(
        cors.allow_headers(AllowHeaders::mirror_request())
            .expose_headers([RETRY_AFTER, IGNORED_FIELDS, NULL_NUMBERS])
            .max_age(PREFLIGHT_AGE),
    )
}

/// Returns an origin as browsers write it.
fn origin(text: &str) -> Result<HeaderValue, String> {
    let parse = || {
        let uri: Uri = text.to_ascii_lowercase().parse().ok()?;
        let (scheme, host) = (uri.scheme_str()?, uri.authority()?.as_str());
        let host = host.strip_suffix(if scheme == "https" { ":443" } else { ":80" }).unwrap_or(host);
        format!("{scheme}://{host}").parse().ok().filter(|_| uri.path() == "/" && !host.contains(['*', '@']))
    };
    parse().ok_or_else(|| {
        format!("--http-cors-origin {text:?} is not one site: write it as https://shop.example")
    })
}
