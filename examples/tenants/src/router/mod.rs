//! The command `route`: a stateless HTTP process that passes each request to the group of its tenant.
//!
//! It has no token of its own. Each group checks the caller's token, so the router adds no access.

mod forward;
mod tls;

use crate::{followed::follow, table::Table, table_file::TableFile};
use axum::{Router, routing::get, serve::Listener};
use forward::Forwarder;
use std::{error::Error, fmt::Debug, net::SocketAddr, path::PathBuf, process::ExitCode, sync::Arc};
use tls::{CertificateFiles, TlsListener};
use tokio::net::TcpListener;
use vsr_server::{
    Program,
    process::{self, Level, StopSignal},
};

/// Passes each HTTP request to the group that owns its tenant.
#[derive(clap::Args)]
pub(crate) struct Flags {
    /// The TOML file that lists the groups and their tenants. The router follows its changes.
    #[arg(long, value_name = "FILE")]
    table: PathBuf,

    /// The address for callers. Any but localhost needs --tls-cert.
    #[arg(long, value_name = "IP:PORT", default_value = "127.0.0.1:8000")]
    listen: SocketAddr,

    /// The router's certificate in PEM. The router follows its changes, and those of --tls-key.
    #[arg(long, value_name = "FILE", requires = "tls_key")]
    tls_cert: Option<PathBuf>,

    /// The private key of --tls-cert.
    #[arg(long, value_name = "FILE", requires = "tls_cert")]
    tls_key: Option<PathBuf>,

    /// The CAs that have signed the certificates of the gateways. It is read at the start.
    #[arg(long, value_name = "FILE")]
    cacert: Option<PathBuf>,
}

pub(crate) fn command(program: &Program, flags: Flags) -> ExitCode {
    process::run(program, Level::INFO, run(flags))
}

async fn run(flags: Flags) -> Result<(), Box<dyn Error>> {
    if !flags.listen.ip().is_loopback() && flags.tls_cert.is_none() {
        return Err("requests carry tokens, so any --listen but localhost needs --tls-cert".into());
    }

    let mut table = TableFile::new(flags.table);
    if flags.cacert.is_none() {
        table.check = refuse_https;
    }

    let forwarder = Forwarder::new(follow(table)?, tls::client(flags.cacert.as_deref())?);
    let files = flags.tls_cert.zip(flags.tls_key).map(|(cert, key)| CertificateFiles { cert, key });
    let acceptor = files.map(follow).transpose()?;

    let listener = TcpListener::bind(flags.listen).await.map_err(|error| {
        format!("cannot listen at {}, so choose another --listen: {error}", flags.listen)
    })?;

    match acceptor {
        Some(acceptor) => serve(TlsListener::new(listener, acceptor), forwarder).await,
        None => serve(listener, forwarder).await,
    }
}

fn refuse_https(table: &Table) -> Result<(), String> {
    match table.groups().iter().find(|group| group.gateway.starts_with("https:")) {
        Some(group) => Err(format!(
            "the group {} has a gateway with https: name its CA with --cacert, which needs a restart",
            group.name
        )),
        None => Ok(()),
    }
}

async fn serve(
    listener: impl Listener<Addr: Debug>,
    forwarder: Forwarder,
) -> Result<(), Box<dyn Error>> {
    // The health check ignores the groups, or the outage of one would take the router from all tenants.
    let routes = Router::new()
        .route("/healthz", get(async || "ok"))
        .fallback(forward::forward)
        .with_state(Arc::new(forwarder));

    let mut signal = StopSignal::new()?;
    let stop = async move { _ = signal.received().await };
    tracing::info!("the router listens at {:?}", listener.local_addr()?);
    Ok(axum::serve(listener, routes).with_graceful_shutdown(stop).await?)
}
