//! Serves the application's HTTP gateway beside a replica.

mod connections;
mod origins;
mod runtime;
mod tokens;
mod unready;

use crate::{
    Program, ServeError, Server,
    machine::{GatewayPort, HostedGateway},
    replica::handle,
    serve::listen,
    settings::{GatewaySettings, OptionsError},
    tls::{Tls, TlsFiles},
};
use axum::{Router, http::HeaderValue};
use runtime::OwnRuntime;
use std::{future::ready, net::SocketAddr, path::PathBuf, sync::Arc};
use tokens::Tokens;
use tokio::{net::TcpListener, task::JoinSet};
use tracing::warn;
use vsr_actor::{
    Cluster, ReplicaId,
    actors::{ActorSystem, ActorTypes, Actors},
};
use vsr_gateway::Gateway;

const DEFAULT_ADDRESS: &str = "127.0.0.1:8080";
const CONNECTIONS_MAX: usize = 1024;

const NO_TOKENS: &str = "the gateway has no tokens, so a proxy in front of it opens all routes to all its callers: set --http-tokens";

impl<T: ActorTypes, const VERSION: u32> Server<Actors<T, VERSION>> {
    /// Lets `serve`, `dev` and [`spawn`](Self::spawn) answer these routes on each replica, and gives them the flags that start with `--http-`.
    /// It needs the feature `gateway`.
    ///
    /// To serve the routes at the application's own port, nest [`Gateway::router`] instead. [`start`](Self::start) needs that too.
    pub fn gateway(mut self, gateway: Gateway) -> Self {
        self.gateway = Some(HostedGateway {
            open: Arc::new(move |program, settings| {
                Box::pin(open(gateway.clone(), program.clone(), settings))
            }),
            of_replica: |replica| ActorSystem::new(handle::<Actors<T, VERSION>>(replica).client()),
            of_cluster: |cluster| {
                let cluster = cluster.downcast_ref::<Cluster<Actors<T, VERSION>>>();
                ActorSystem::new(
                    cluster
                        .expect("a server starts only clusters of its own state machine")
                        .client(),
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
    let gateway = if settings.http_strict == Some(true) { gateway.strict() } else { gateway };
    let is_open_to_all = settings.http_no_auth == Some(true);
    if is_open_to_all && settings.http_tokens.is_some() {
        return Err(invalid("--http-no-auth contradicts --http-tokens: remove one".into()));
    }

    let tokens = settings
        .http_tokens
        .map(|path| Tokens::read(path, &gateway))
        .transpose()
        .map_err(invalid)?;
    let origins = origins::parse(&settings.http_cors_origin).map_err(invalid)?;
    let tls = read_tls(settings.http_tls_cert, settings.http_tls_key).map_err(invalid)?;

    // The setting may be a host name, so only the bound address shows whether the port is local.
    let (listener, address) = bind(&program, settings.http_listen.as_deref()).await?;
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
    let listener = Arc::new(listener);
    Ok(GatewayPort {
        warning: tokens.is_none().then_some(NO_TOKENS),
        spare_connections: connections::BRIEF_MAX,
        address,
        scheme: if tls.is_some() { "https" } else { "http" },
        connections: settings.http_connections.map_or(CONNECTIONS_MAX, usize::from),
        runtime: runtime.handle.clone(),
        refuse: Box::pin(connections::refuse_all(Arc::downgrade(&listener), tls.clone())),
        serve: Box::new(move |system, replica, places, stop| {
            let id = replica.as_ref().map_or(ReplicaId(0), |(replica, _)| replica.id());
            let mut watchers = JoinSet::new();
            if let Some(tokens) = &tokens {
                watchers.spawn(tokens.clone().keep_reloaded(id));
            }
            if let Some(tls) = &tls {
                watchers.spawn(tls.clone().keep_renewed(format!("{}_http", program.prefix()), id));
            }

            let mut router = router(gateway, system, tokens, &origins, is_open_to_all);
            if let Some((replica, heartbeat_timeout)) = replica {
                router = unready::refusing(router, replica, heartbeat_timeout, &mut watchers);
            }
            let router = origins::with_cors(router, origins);
            Box::pin(async move {
                _ = runtime
                    .handle
                    .spawn(connections::serve(listener, tls, router, places, stop))
                    .await;

                // The future owns both, so that they also end if it is dropped.
                drop(runtime);
                drop(watchers);
            })
        }),
    })
}

fn invalid(reason: String) -> ServeError {
    OptionsError::Gateway { reason }.into()
}

fn read_tls(certificate: Option<PathBuf>, key: Option<PathBuf>) -> Result<Option<Tls>, String> {
    let files = match (certificate, key) {
        (None, None) => return Ok(None),
        (Some(certificate), Some(key)) => TlsFiles { certificate, key, authorities: None },
        _ => return Err("give both --http-tls-cert and --http-tls-key, or neither".into()),
    };
    Tls::new(files).map(Some).map_err(|error| format!("the gateway cannot use TLS: {error}"))
}

async fn bind(
    program: &Program,
    wanted: Option<&str>,
) -> Result<(TcpListener, SocketAddr), ServeError> {
    let listen_at = |address| listen(address, "HTTP requests", "http-listen");
    match listen_at(wanted.unwrap_or(DEFAULT_ADDRESS)).await {
        // `dev` must start without flags, even if another program has the default port.
        Err(_) if program.is_dev() && wanted.is_none() => listen_at("127.0.0.1:0").await,
        bound => bound,
    }
}

/// Returns the application's routes behind a check of the token or, without tokens, of the origin.
fn router(
    gateway: Gateway,
    system: ActorSystem,
    tokens: Option<Arc<Tokens>>,
    origins: &[HeaderValue],
    is_open_to_all: bool,
) -> Router {
    match tokens {
        Some(tokens) => gateway.router(system, move |access| ready(tokens.authorize(&access))),
        None => {
            let anonymous = gateway.router(system, |_| ready(Ok(String::new())));
            origins::guarded(anonymous, origins.to_vec(), is_open_to_all)
        }
    }
}
