//! Dials a peer: looks up its addresses, connects, and exchanges the hellos.

use super::{
    AddressBook, AddressError, ConnectionError, HandshakeError, PeerRefusal,
    handshake::{self, Hello},
    side::Side,
    state::TransportState,
    status::Peer,
    stream::Stream,
};
use crate::util::panics::caught_future;
use parking_lot::Mutex;
use std::{collections::BTreeSet, io, net::SocketAddr, pin::pin, time::Duration};
use tokio::{net::TcpStream, select, time::timeout};

/// How long one source of addresses is tried before the next one starts in parallel. An outdated address
/// often drops packets, and waiting for its timeout would delay a failover by seconds.
const HEAD_START: Duration = Duration::from_millis(250);

/// A connection on which the hellos are exchanged, and which the dialler has not confirmed yet.
pub(super) struct Dialled {
    pub(super) stream: Stream,
    pub(super) address: SocketAddr,
    pub(super) hello: Hello,
}

/// Dials the peer at every known address until a handshake succeeds. `number` counts the connections to this
/// peer.
///
/// The group's addresses come before those of the address book, which still has the former address of a
/// replica that has moved.
pub(super) async fn dial(
    peer: &Peer,
    shared: &TransportState,
    number: u64,
) -> Result<Dialled, ConnectionError> {
    let places = peer.places().for_next_dial();
    let sources: Vec<_> =
        places.iter().map(|it| it as &dyn AddressBook).chain([&*shared.book]).collect();
    Attempt { peer, shared, number, tried: Mutex::default() }.race(&sources).await
}

struct Attempt<'a> {
    peer: &'a Peer,
    shared: &'a TransportState,
    number: u64,
    /// Sources usually agree, and an address is dialled once.
    tried: Mutex<BTreeSet<SocketAddr>>,
}

impl Attempt<'_> {
    /// Returns the first connection from any of the sources, of which there is at least one.
    async fn race(&self, sources: &[&dyn AddressBook]) -> Result<Dialled, ConnectionError> {
        let mut first = pin!(self.try_source(sources[0]));
        if sources.len() == 1 {
            return first.await;
        }
        let mut rest = Box::pin(self.race(&sources[1..]));
        let first = match timeout(HEAD_START, &mut first).await {
            Ok(first) => first,
            Err(_) => select! {
                biased;
                first = &mut first => first,
                rest = &mut rest => return match rest {
                    Ok(dialled) => Ok(dialled),
                    Err(other) => first.await.map_err(|preferred| most_useful(preferred, other)),
                },
            },
        };
        match first {
            Ok(dialled) => Ok(dialled),
            Err(preferred) => rest.await.map_err(|other| most_useful(preferred, other)),
        }
    }

    /// Tries the addresses of one source in order.
    async fn try_source(&self, source: &dyn AddressBook) -> Result<Dialled, ConnectionError> {
        let Self { peer, shared, number, .. } = *self;
        let addresses = look_up(source, peer, shared).await?;
        if addresses.is_empty() {
            return Err(
                AddressError::failed(peer.id, "the address book returned an empty list").into()
            );
        }
        let mut reported = AddressError::Unknown { id: peer.id }.into();
        for address in addresses {
            if !self.tried.lock().insert(address) {
                continue;
            }
            let error = match connect(address, shared).await {
                Ok(stream) => match greet(stream, address, peer, shared, number).await {
                    Ok(dialled) => return Ok(dialled),
                    Err(error) => error,
                },
                Err(error) => ConnectionError::Dial { address, reason: error.to_string() },
            };
            if progress(&error) >= progress(&reported) {
                reported = error;
            }
        }
        Err(reported)
    }
}

/// Chooses which of two errors to report. That another replica listens at an outdated address is not useful.
fn most_useful(preferred: ConnectionError, other: ConnectionError) -> ConnectionError {
    let is_outdated = matches!(
        other,
        ConnectionError::Handshake {
            error: HandshakeError::Foreign { .. }
                | HandshakeError::Refused {
                    refusal: PeerRefusal::Receiver { .. } | PeerRefusal::OwnId { .. },
                    ..
                },
            ..
        }
    );
    let has_no_news = progress(&preferred) == 0;
    if has_no_news || !is_outdated && progress(&other) > progress(&preferred) {
        other
    } else {
        preferred
    }
}

/// Ranks an error by how far the attempt got.
fn progress(error: &ConnectionError) -> u8 {
    match error {
        ConnectionError::Address(AddressError::Unknown { .. }) => 0,
        ConnectionError::Address(_) => 1,
        ConnectionError::Handshake { error: HandshakeError::Refused { .. }, .. } => 4,
        ConnectionError::Handshake { .. } => 3,
        _ => 2,
    }
}

/// A source may be the user's address book, which may take too long, or panic.
async fn look_up(
    source: &dyn AddressBook,
    peer: &Peer,
    shared: &TransportState,
) -> Result<Vec<SocketAddr>, AddressError> {
    let patience = shared.config.dial_timeout;
    match timeout(patience, caught_future(source.address(peer.id))).await {
        Ok(Ok(found)) => found,
        Ok(Err(panic)) => {
            Err(AddressError::failed(peer.id, format!("the address book panicked: {panic}")))
        }
        Err(_) => Err(AddressError::failed(
            peer.id,
            format!("the address book took longer than {patience:?}"),
        )),
    }
}

async fn connect(address: SocketAddr, shared: &TransportState) -> io::Result<TcpStream> {
    let patience = shared.config.dial_timeout;
    let slow =
        |_| io::Error::new(io::ErrorKind::TimedOut, format!("no answer within {patience:?}"));
    let stream = timeout(patience, TcpStream::connect(address)).await.map_err(slow)??;
    // The transport batches its writes itself, so Nagle's algorithm would only add latency.
    stream.set_nodelay(true)?;
    Ok(stream)
}

async fn greet(
    stream: TcpStream,
    address: SocketAddr,
    peer: &Peer,
    shared: &TransportState,
    number: u64,
) -> Result<Dialled, ConnectionError> {
    let patience = shared.config.handshake_timeout;
    let own = shared.hello(peer.id, number);
    let greeting = async {
        let mut stream = Stream::dialled(stream, &shared.config, number).await?;
        let hello = handshake::dial(&mut stream, &shared.identity, own).await?;
        Ok((stream, hello))
    };
    let greeted = timeout(patience, greeting).await;
    match greeted.unwrap_or(Err(HandshakeError::TimedOut(patience))) {
        Ok((stream, hello)) => {
            match stream.proof().check(hello.cluster, hello.from).and_then(|()| peer.check(&hello))
            {
                Ok(()) => Ok(Dialled { stream, address, hello }),
                Err(refusal) => {
                    let error = HandshakeError::Refused { by: Side::Here, refusal };
                    Err(ConnectionError::Handshake { address, error })
                }
            }
        }
        Err(error) => Err(ConnectionError::Handshake { address, error }),
    }
}
