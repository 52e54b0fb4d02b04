//! The one connection to a peer: making it, keeping it, replacing it.
//!
//! Whoever has something to say and no connection dials, so that a pair meets as soon as either side can reach the other. That two
//! connections never stay is decided by the replica with the lower id alone, its *arbiter*: it goes with a connection that it dialled when
//! it is ready and has no other; and it goes with one that was dialled to it in the place of any other, unless that other is one it
//! dialled itself and the peer had not seen yet: then both dialled at once, and the other is on its way. The peer follows.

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

/// A connection that this side goes with.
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
    /// The peer's life.
    pub(super) boot: u64,
    /// Its number, if this side dialled it.
    pub(super) dialled: Option<u64>,
}

/// Whether a side goes with a connection that was dialled to it, by a peer of this life that has seen so many of this side's.
pub(super) fn goes_with(arbiter: bool, boot: u64, seen: u64, current: Option<Current>) -> bool {
    let on_its_way = |current: Current| current.boot == boot && current.dialled.is_some_and(|own| own > seen);
    !arbiter || !current.is_some_and(on_its_way)
}

pub(super) struct PeerTask {
    peer: Arc<Peer>,
    shared: Arc<TransportState>,
    accepted: mpsc::Receiver<Accepted>,
    backoff: Backoff,
    /// No attempt before then.
    pub(super) not_before: Instant,
    /// Connections dialled to this peer.
    dials: u64,
    /// The last connection of the peer's own that this side went with: its boot and its number.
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

    /// Until the transport is shut down, and what is queued is written.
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

    /// Dials when there is something to say, and takes who dials.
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

    /// Tells the other side that this is the connection. From here on nothing else is looked at: it may have heard.
    async fn go_with(&self, dialled: Result<Dialled, ConnectionError>) -> Result<Link, ConnectionError> {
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
            // A person has to do something about it.
            self.backoff.exhaust();
        }
        self.not_before = Instant::now() + self.backoff.wait();
        self.backoff.grow();
        self.peer.failed(error);
        // It would be old by the next attempt, and holds memory until then.
        self.peer.queue.clear();
    }

    /// The connection to go with, if it is this one.
    fn admit(&mut self, accepted: Accepted, current: Option<Current>) -> Option<Link> {
        let Accepted { stream, address, heard: IncomingHello { hello, seen, mut listens_at } } = accepted;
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

    /// Carries messages until the connection ends, or another takes its place.
    async fn serve(&mut self, link: Link) -> Option<Link> {
        let Link { stream, address, hello, listens_at, dialled } = link;
        let (peer, shared) = (self.peer.clone(), self.shared.clone());
        let begun = Instant::now();
        peer.connected(address, if dialled.is_some() { Side::Here } else { Side::There }, &hello, listens_at);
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

    /// A connection has ended that lasted so long.
    pub(super) fn ended_after(&mut self, lasted: Duration) {
        // One that breaks at once is no better than none.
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
