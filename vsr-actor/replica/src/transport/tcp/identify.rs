//! Finds out which replica listens at an address, so that a new replica needs only the address of one member.

use super::{
    AddressBook, AddressError, ConnectionError, DnsAddresses, HandshakeError, PeerRefusal,
    TcpConfig,
    handshake::{self, Hello, Identity},
    side::Side,
    stream::{self, Proof, Stream},
};
use std::{io, net::SocketAddr, time::Duration};
use tokio::{net::TcpStream, time::timeout};
use vsr_core::{ClusterId, GroupId, ReplicaId};

/// The timeout for connecting, and again for exchanging the hellos.
pub(super) const PATIENCE: Duration = Duration::from_secs(2);

const LOOKUP_TIMEOUT: Duration = Duration::from_secs(10);

/// Returns the cluster and the id of the replica that listens at `address`, a `host:port`. `asks` is the id
/// of the calling replica, and must differ from that replica's id.
///
/// A replica refuses a hello with the wrong cluster or receiver, and its refusal contains the right value.
/// This function reads those refusals, so it takes up to two connections and needs no special support from
/// the replica.
///
/// ```
/// use vsr_replica::{Config, ConnectionError, ReplicaBuilder, ReplicaId, identify};
///
/// # use vsr_replica::doc_example::Counter;
/// async fn seed(address: &str) -> Result<ReplicaBuilder<Counter>, ConnectionError> {
///     let (own, mut config) = (ReplicaId(3), Config::default());
///     let (cluster, member) = identify(address, config.group, own).await?;
///     config.cluster = cluster;
///     Ok(ReplicaBuilder::join(own, [member], Counter::default()).config(config))
/// }
/// ```
///
/// # Errors
/// Fails if the address cannot be resolved or reached, or if the handshake fails for another reason.
pub async fn identify(
    address: &str,
    group: GroupId,
    asks: ReplicaId,
) -> Result<(ClusterId, ReplicaId), ConnectionError> {
    let mut config = TcpConfig::new(asks, []);
    config.group = Some(group);
    identify_for(address, &config).await
}

/// Like [`identify`], but takes the caller's id, group and security settings from `config`.
///
/// # Errors
/// Fails as [`identify`] does.
pub async fn identify_for(
    address: &str,
    config: &TcpConfig,
) -> Result<(ClusterId, ReplicaId), ConnectionError> {
    locate(address, config).await.map(|(_, cluster, id)| (cluster, id))
}

/// Returns whether a refusal is the answer that [`identify`] asked for, and so no sign of a wrong setting.
pub(super) fn is_answer(hello: &Hello, error: &HandshakeError) -> bool {
    let HandshakeError::Refused { by: Side::Here, refusal } = error else { return false };
    // No replica dials itself, so only `identify` addresses a hello to its own id.
    hello.to == hello.from
        && matches!(refusal, PeerRefusal::Cluster { .. } | PeerRefusal::Receiver { .. })
}

/// Resolves `address`, and returns the first socket address at which a replica identifies itself.
pub(super) async fn locate(
    address: &str,
    config: &TcpConfig,
) -> Result<(SocketAddr, ClusterId, ReplicaId), ConnectionError> {
    let asks = config.id;
    let book = DnsAddresses::new([(asks, address.to_owned())]);
    let slow = |_| {
        AddressError::failed(
            asks,
            format!("resolving {address} timed out after {LOOKUP_TIMEOUT:?}"),
        )
    };
    let mut last = None;
    for address in timeout(LOOKUP_TIMEOUT, book.address(asks)).await.map_err(slow)?? {
        match ask(address, config).await {
            Ok((cluster, id)) => return Ok((address, cluster, id)),
            // A failed handshake is more informative than an address at which nothing listens.
            Err(ConnectionError::Dial { .. }) if last.is_some() => {}
            Err(error) => last = Some(error),
        }
    }
    let nobody = || ConnectionError::Dial {
        address: SocketAddr::from(([0, 0, 0, 0], 0)),
        reason: format!("{address} has no address"),
    };
    Err(last.unwrap_or_else(nobody))
}

async fn ask(
    address: SocketAddr,
    config: &TcpConfig,
) -> Result<(ClusterId, ReplicaId), ConnectionError> {
    let asks = config.id;
    let mut identity = Identity { cluster: ClusterId(0), group: config.group, id: asks, boot: 0 };
    let mut number = 1;
    loop {
        let failed =
            |error: io::Error| ConnectionError::Dial { address, reason: error.to_string() };
        let slow = |_| failed(io::ErrorKind::TimedOut.into());
        let stream =
            timeout(PATIENCE, TcpStream::connect(address)).await.map_err(slow)?.map_err(failed)?;
        let own = identity.hello(asks, None, 0);
        let mut proof = Proof::default();
        let meeting = async {
            let mut stream = Stream::dialled(stream, config, number).await?;
            proof = stream.proof();
            handshake::dial(&mut stream, &identity, own).await
        };
        let met = timeout(PATIENCE, meeting).await;
        let who = match met.unwrap_or(Err(HandshakeError::TimedOut(PATIENCE))) {
            Ok(hello) => hello.from,
            Err(HandshakeError::Refused {
                by: Side::There,
                refusal: PeerRefusal::Cluster { wanted, .. },
            }) if wanted != identity.cluster => {
                identity.cluster = wanted;
                continue;
            }
            Err(HandshakeError::Refused {
                by: Side::There,
                refusal: PeerRefusal::Receiver { wanted, .. },
            }) => wanted,
            Err(_) if number == 1 && stream::may_differ(config) => {
                number += 1;
                continue;
            }
            Err(error) => return Err(ConnectionError::Handshake { address, error }),
        };
        return match proof.check(identity.cluster, who) {
            Ok(()) => Ok((identity.cluster, who)),
            Err(refusal) => {
                let error = HandshakeError::Refused { by: Side::Here, refusal };
                Err(ConnectionError::Handshake { address, error })
            }
        };
    }
}
