//! From an id to a connection on which both sides have said hello.

use super::{
    AddressBook, AddressError, ConnectionError, DnsAddresses, HandshakeError,
    handshake::{self, Hello},
    shared::Shared,
    side::Side,
    status::Peer,
    stream::Stream,
};
use crate::panics::caught_future;
use std::{io, net::SocketAddr};
use tokio::{net::TcpStream, time::timeout};

/// A connection that the dialler may go with.
pub(super) struct Dialled {
    pub(super) stream: Stream,
    pub(super) address: SocketAddr,
    pub(super) hello: Hello,
}

/// Finds the peer's addresses, and connects to the first where somebody is. `number` counts the connections to this peer.
pub(super) async fn dial(peer: &Peer, shared: &Shared, number: u64) -> Result<Dialled, ConnectionError> {
    let mut last = AddressError::failed(peer.id, "the address book gave none").into();
    for address in addresses(peer, shared).await? {
        match connect(address, shared).await {
            Ok(stream) => return greet(stream, address, peer, shared, number).await,
            Err(error) => last = ConnectionError::Dial { address, reason: error.to_string() },
        }
    }
    Err(last)
}

/// Where the address book says, and behind that where the group says: members that came later are in no book, and one that has moved is in it with
/// its former address.
async fn addresses(peer: &Peer, shared: &Shared) -> Result<Vec<SocketAddr>, AddressError> {
    let found = in_book(peer, shared).await;
    let Some(place) = shared.directory.place(peer.id) else { return found };
    match (found, DnsAddresses::new([(peer.id, place)]).address(peer.id).await) {
        (Ok(mut all), Ok(more)) => {
            all.extend(more.into_iter().filter(|it| !all.contains(it)).collect::<Vec<_>>());
            Ok(all)
        }
        (Err(AddressError::Unknown { .. }), found) => found,
        (found, Err(_)) | (Err(_), found @ Ok(_)) => found,
    }
}

/// Asks the address book, which is the user's: it may take too long, or panic.
async fn in_book(peer: &Peer, shared: &Shared) -> Result<Vec<SocketAddr>, AddressError> {
    let patience = shared.config.dial_timeout;
    match timeout(patience, caught_future(shared.book.address(peer.id))).await {
        Ok(Ok(found)) => found,
        Ok(Err(panic)) => Err(AddressError::failed(peer.id, format!("the address book panicked: {panic}"))),
        Err(_) => {
            Err(AddressError::failed(peer.id, format!("the address book took longer than {patience:?}")))
        }
    }
}

async fn connect(address: SocketAddr, shared: &Shared) -> io::Result<TcpStream> {
    let patience = shared.config.dial_timeout;
    let slow = |_| io::Error::new(io::ErrorKind::TimedOut, format!("no answer within {patience:?}"));
    let stream = timeout(patience, TcpStream::connect(address)).await.map_err(slow)??;
    // Batches are made here; what is written is to leave at once.
    stream.set_nodelay(true)?;
    Ok(stream)
}

async fn greet(
    stream: TcpStream,
    address: SocketAddr,
    peer: &Peer,
    shared: &Shared,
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
            match stream.proof().check(hello.cluster, hello.from).and_then(|()| peer.check(&hello)) {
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
