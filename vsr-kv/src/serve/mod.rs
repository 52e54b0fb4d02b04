//! `vsr-kv serve`: runs one replica of a group with the server kit, and adds the Redis port.

mod flags;
mod memory;
mod options;
mod settings;

pub use flags::Flags;
use memory::ByteCount;
pub use options::Options;
pub(crate) use settings::RedisSettings;
pub use vsr_server::{
    DirectoryError, NEEDS_A_PERSON, ServeError,
    settings::{DurabilityError, OptionsError, Peer, PeerError, StoredWhen},
};

use crate::app;
use crate::group::{AnyGroup, Front, Member};
use crate::server::{Settings, serve_within};
use crate::store::{Meter, Store};
use std::{net::SocketAddr, num::NonZeroUsize};
use tokio::net::TcpListener;
use tracing::warn;
use vsr_actor::{PortConfig, observe::prometheus::Metrics};
use vsr_server::{Running, sockets};

/// A running replica and its listeners. Dropping it stops the replica as a crash would.
#[derive(Debug)]
pub struct Serve {
    pub(crate) running: Running<Store>,
    redis: SocketAddr,
}

impl Serve {
    /// Binds all ports, opens the data directory and starts the replica. Does not wait for the group to form.
    ///
    /// This method is cancel-safe: if the future is dropped, nothing is left running.
    ///
    /// # Errors
    /// See [`ServeError`]. Nothing is left running after an error.
    pub async fn start(options: Options, metrics: Option<Metrics>) -> Result<Self, ServeError> {
        let mut kit = options.clone().into_kit();
        // A wrong address must fail before the directory is touched. If the start may wait for other
        // replicas, the port stays closed meanwhile, so that clients go elsewhere.
        let listener = listen(&options.redis).await?;
        let early = (kit.join.is_empty() && !kit.auto_replace).then_some(listener);
        let connections_max = share_descriptors(options.settings.connections_max, &mut kit);
        let settings = Settings { connections_max, ..options.settings.clone() };
        let meter = Meter::default();
        let bounds = memory::bounds(options.maxmemory, &meter);
        let maxmemory = bounds.maxmemory.as_ref().map_or(0, |(bytes, _)| *bytes);
        let measured = meter.clone();
        let server = app::server_of(move || Store::with_meter(measured.clone()));
        let server =
            server.task(move |replica| memory::report(replica.id(), meter.clone(), maxmemory));
        let mut running = server.start(kit, metrics).await?;
        let (listener, redis) = match early {
            Some(bound) => bound,
            None => listen(&options.redis).await?,
        };
        if let Some(warning) = exposure(redis, &options) {
            warn!(address = %redis, "{warning}");
        }
        let group =
            AnyGroup::new(Member::of(&running, options.peers.iter().map(|peer| peer.id).collect()));
        let front = Front::new(
            group,
            options.id,
            &running.handle().client(),
            options.config.client.deadline,
        );
        running.add_port("redis", redis, |stop| async move {
            // It fails only if the listener has no address.
            let _ = serve_within(listener, front, settings, options.access, bounds, stop).await;
        });
        Ok(Self { running, redis })
    }

    /// Returns a line with the replica's id and the addresses at which it listens.
    #[must_use]
    pub fn banner(&self) -> String {
        self.running.banner()
    }

    /// Returns the address of the Redis port.
    #[must_use]
    pub fn redis(&self) -> SocketAddr {
        self.redis
    }

    /// Returns the address of the admin port.
    #[must_use]
    pub fn admin(&self) -> SocketAddr {
        self.running.admin()
    }

    /// Waits until the replica stops by itself, and returns the reason. This method is cancel-safe.
    pub async fn failed(&self) -> ServeError {
        self.running.failed().await
    }

    /// Shuts down gracefully: stops accepting connections, answers the requests in flight, hands over the
    /// primary role, and waits for all writes to storage.
    ///
    /// # Errors
    /// If the replica had already stopped by itself, returns the reason.
    pub async fn shutdown(self) -> Result<(), ServeError> {
        self.running.shutdown().await
    }
}

/// Divides the limit of open files between the Redis port and the client port. Returns the Redis share.
fn share_descriptors(wanted: usize, kit: &mut vsr_server::Options) -> usize {
    if kit.clients.is_none() {
        return sockets::places(1, wanted);
    }
    let remote = kit.client_connections.map_or(PortConfig::default().connections_max, usize::from);
    let [redis, remote] = sockets::shared_places([wanted, remote]);
    kit.client_connections = NonZeroUsize::new(remote);
    redis
}

async fn listen(address: &str) -> Result<(TcpListener, SocketAddr), ServeError> {
    let failed = |error| ServeError::Listen {
        address: address.to_owned(),
        whom: "clients",
        flag: "redis",
        error,
    };
    let listener = sockets::listen(address).await.map_err(failed)?;
    let bound = listener.local_addr().map_err(failed)?;
    Ok((listener, bound))
}

/// Returns a warning if the Redis port is open to other machines and not fully protected.
fn exposure(address: SocketAddr, options: &Options) -> Option<&'static str> {
    if address.ip().is_loopback() {
        return None;
    }
    match (options.settings.requirepass.is_some(), &options.access.tls) {
        (true, Some(_)) => None,
        // A client certificate is as good as a password.
        (false, Some(tls)) if tls.asks_for_certificates() => None,
        (true, None) => Some(
            "the Redis port is open to other machines without TLS, so the password and the data are sent \
             unencrypted: set --tls-cert-file and --tls-key-file",
        ),
        (false, _) => Some(
            "the Redis port is open to other machines without a password, so anyone who reaches it can read \
             and change the data: set --requirepass-file",
        ),
    }
}

#[cfg(test)]
mod tests;
