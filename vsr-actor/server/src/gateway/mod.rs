//! Serves the application's HTTP gateway beside a replica.

mod connections;
mod origins;
mod runtime;
mod tokens;

use crate::{
    Program, ServeError, Server,
    machine::{GatewayPort, HostedGateway},
    replica::handle,
    serve::listen,
    settings::{GatewaySettings, OptionsError},
    tls::{Tls, TlsFiles},
};
use origins::{guarded, origin, with_cors};
use runtime::OwnRuntime;
use std::{future::ready, sync::Arc};
use tokens::Tokens;
use tokio::task::JoinSet;
use tracing::warn;
use vsr_actor::{
    Cluster,
    actors::{ActorSystem, ActorTypes, Actors},
};
use vsr_gateway::Gateway;

const DEFAULT_ADDRESS: &str = "127.0.0.1:8080";
const CONNECTIONS_MAX: usize = 1024;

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
