//! The task that establishes, keeps and replaces the connection to one peer.
//!
//! A side dials when it has a message and no connection, so a pair connects as soon as either side can reach
//! the other. If both dial, the replica with the lower id, the *arbiter*, decides which connection stays, and
//! the other replica follows:
//!
//! - The arbiter uses a connection that it dialled if it has no other when the handshake completes.
//! - An incoming connection replaces the arbiter's current one, unless the arbiter dialled the current one
//!   and the peer had not seen it yet. In that case both dialled at once, and the peer will switch to the
//!   arbiter's connection.
//!
//! A hello carries a random number that is chosen at startup, so the connection of a restarted peer replaces
//! the old one immediately, even if the old one was never closed.

use super::{
    ConnectionError, HandshakeError, connection,
    dial::{Dialled, dial},
    directory::Accepted,
    handshake::{Hello, IncomingHello, WANTS_ADDRESS, confirm},
    side::Side,
    state::TransportState,
    status::Peer,
    stream::Stream,
};
use crate::util::{
    backoff::Backoff,
    random::{entropy, mix},
};
use std::{net::SocketAddr, sync::Arc, time::Duration};
use tokio::{
    select,
    sync::mpsc,
    time::{Instant, sleep_until, timeout},
};

/// A connection that this side has chosen to use.
struct Link {
    stream: Stream,
    address: SocketAddr,
    hello: Hello,
    /// Where the peer accepts connections, if that is known.
    listens_at: Option<SocketAddr>,
    /// Its number, if this side dialled it.
    dialled: Option<u64>,
}

/// The connection that another would replace.
#[derive(Clone, Copy, Debug)]
pub(super) struct Current {
    /// Identifies the run of the peer's process.
    pub(super) boot: u64,
    /// Its number, if this side dialled it.
    pub(super) dialled: Option<u64>,
}

/// Returns whether to use an incoming connection. `boot` identifies the peer's run, and `seen` is the last of
/// this side's connections that the peer has accepted.
pub(super) fn goes_with(arbiter: bool, boot: u64, seen: u64, current: Option<Current>) -> bool {
    let on_its_way =
        |current: Current| current.boot == boot && current.dialled.is_some_and(|own| own > seen);
    !arbiter || !current.is_some_and(on_its_way)
}

pub(super) struct PeerTask {
    peer: Arc<Peer>,
    shared: Arc<TransportState>,
    accepted: mpsc::Receiver<Accepted>,
    backoff: Backoff,
    /// The earliest time for the next attempt.
    pub(super) not_before: Instant,
    /// Connections dialled to this peer.
    dials: u64,
    /// The boot and the number of the last incoming connection that this side used.
    seen: (u64, u64),
}

enum Attempt {
    Accepted(Accepted),
    Dialled(Result<Dialled, ConnectionError>),
}

impl PeerTask {
    pub(super) fn new(
        peer: Arc<Peer>,
        shared: Arc<TransportState>,
        accepted: mpsc::Receiver<Accepted>,
    ) -> Self {
        let config = &shared.config;
        let seed = mix(config.seed.unwrap_or_else(entropy) ^ u64::from(peer.id.0));
        let backoff = Backoff::new(config.retry_min, config.retry_max, seed);
        Self { peer, shared, accepted, backoff, not_before: Instant::now(), dials: 0, seen: (0, 0) }
    }

    /// Runs until the transport shuts down and the queue is written.
    pub(super) async fn run(mut self) {
        let stop = self.shared.stop.clone();
        let mut next = None;
        loop {
            let link = match next.take() {
                Some(link) => link,
                None => select! {
                    biased;
                    () = stop.cancelled() => return,
                    link = self.connect() => link,
                },
            };
            next = self.serve(link).await;
            if next.is_none() && stop.is_cancelled() {
                return;
            }
        }
    }

    /// Returns the next connection. Dials when a message is queued, and accepts incoming connections
    /// meanwhile.
    async fn connect(&mut self) -> Link {
        loop {
            self.dials += 1;
            let (peer, shared, number) = (&*self.peer, &*self.shared, self.dials);
            let attempt = async {
                sleep_until(self.not_before).await;
                peer.queue.filled().await;
                dial(peer, shared, number).await
            };
            let attempt = select! {
                biased;
                Some(accepted) = self.accepted.recv() => Attempt::Accepted(accepted),
                dialled = attempt => Attempt::Dialled(dialled),
            };
            match attempt {
                Attempt::Accepted(accepted) => {
                    if let Some(link) = self.admit(accepted, None) {
                        return link;
                    }
                }
                Attempt::Dialled(dialled) => match self.go_with(dialled).await {
                    Ok(link) => return link,
                    Err(error) => self.failed(error),
                },
            }
        }
    }

    /// Confirms a dialled connection. Incoming connections must wait, because the peer may already have
    /// received the confirmation.
    async fn go_with(
        &self,
        dialled: Result<Dialled, ConnectionError>,
    ) -> Result<Link, ConnectionError> {
        let Dialled { mut stream, address, hello } = dialled?;
        let seen = if self.seen.0 == hello.boot { self.seen.1 } else { 0 };
        let patience = self.shared.config.handshake_timeout;
        let own = (hello.dial == WANTS_ADDRESS).then_some(self.shared.local);
        let confirmed = timeout(patience, confirm(&mut stream, seen, own)).await;
        confirmed
            .unwrap_or(Err(HandshakeError::TimedOut(patience)))
            .map_err(|error| ConnectionError::Handshake { address, error })?;
        Ok(Link { stream, address, hello, listens_at: Some(address), dialled: Some(self.dials) })
    }

    pub(super) fn failed(&mut self, error: ConnectionError) {
        let refused = matches!(
            error,
            ConnectionError::Handshake {
                error: HandshakeError::Refused { .. } | HandshakeError::Foreign { .. },
                ..
            }
        );
        if refused {
            // A refusal needs an operator, so retrying soon is pointless.
            self.backoff.exhaust();
        }
        self.not_before = Instant::now() + self.backoff.wait();
        self.backoff.grow();
        self.peer.failed(error);
        // The queued messages would be stale by the next attempt, and hold memory until then.
        self.peer.queue.clear();
    }

    /// Returns the incoming connection if this side should use it.
    fn admit(&mut self, accepted: Accepted, current: Option<Current>) -> Option<Link> {
        let Accepted { stream, address, heard: IncomingHello { hello, seen, mut listens_at } } =
            accepted;
        let arbiter = self.shared.identity.id < self.peer.id;
        if !goes_with(arbiter, hello.boot, seen, current) {
            return None;
        }
        if !arbiter {
            self.seen = (hello.boot, hello.dial);
        }
        if let Some(bound) = listens_at.as_mut().filter(|it| it.ip().is_unspecified()) {
            // It listens on all interfaces, so also on the one that it dialled from.
            bound.set_ip(address.ip().to_canonical());
        }
        Some(Link { stream, address, hello, listens_at, dialled: None })
    }

    /// Carries messages until the connection ends, and returns the connection that replaced it, if any.
    async fn serve(&mut self, link: Link) -> Option<Link> {
        let Link { stream, address, hello, listens_at, dialled } = link;
        let (peer, shared) = (self.peer.clone(), self.shared.clone());
        let begun = Instant::now();
        peer.connected(
            address,
            if dialled.is_some() { Side::Here } else { Side::There },
            &hello,
            listens_at,
        );
        let mut running = connection::run(stream, &peer, &shared);
        let (ended, next) = loop {
            select! {
                biased;
                ended = &mut running => break (ended, None),
                Some(accepted) = self.accepted.recv() => {
                    if let Some(link) = self.admit(accepted, Some(Current { boot: hello.boot, dialled })) {
                        break (ConnectionError::Replaced, Some(link));
                    }
                }
            }
        };
        peer.lost(ended);
        self.ended_after(begun.elapsed());
        next
    }

    /// Schedules the next attempt after a connection has ended.
    pub(super) fn ended_after(&mut self, lasted: Duration) {
        // A connection that breaks quickly counts as a failed attempt.
        let was_good = lasted >= self.shared.config.retry_max;
        if was_good {
            self.backoff.reset();
        }
        self.not_before = Instant::now() + self.backoff.wait();
        if !was_good {
            self.backoff.grow();
        }
    }
}
