//! Both sides of a refused handshake report the reason.

use super::{Addresses, End, config, end};
use std::time::Duration;
use tokio::{net::TcpListener, time::timeout};
use vsr_replica::{
    ConnectionError, HandshakeError, PeerRefusal, ReplicaId, Side, StaticAddresses, Tcp, TcpConfig,
    TcpConnection,
    observe::TransportEvent,
    vsr_core::{ClusterId, GroupId},
};

pub(super) async fn refused(at: &mut End, wanted: Side) -> (Option<ReplicaId>, PeerRefusal) {
    at.told("a refusal", |event| match event {
        TransportEvent::Refused { peer, by, reason, .. } if *by == wanted => {
            Some((*peer, reason.clone()))
        }
        _ => None,
    })
    .await
}

/// The first dials the second, who refuses: both are told, both show it, and nobody is connected.
async fn refused_with(dialler: TcpConfig, dialled: TcpConfig, reason: PeerRefusal) {
    let addresses = Addresses::default();
    let (mut dialler, mut dialled) =
        (end(dialler, &addresses).await, end(dialled, &addresses).await);
    refused_by(&mut dialler, &mut dialled, reason).await;
}

async fn refused_by(dialler: &mut End, dialled: &mut End, reason: PeerRefusal) {
    dialler.send(dialled.id.0, 1);
    assert_eq!(refused(dialler, Side::There).await, (Some(dialled.id), reason.clone()));
    assert_eq!(refused(dialled, Side::Here).await, (Some(dialler.id), reason.clone()));
    let shown = |end: &End, peer: &End, by: Side| {
        let peer = end.peer(peer.id.0);
        assert!(!matches!(peer.connection, TcpConnection::Connected { .. }));
        let Some(ConnectionError::Handshake { error, .. }) = peer.last_error else {
            panic!("{:?}", peer.last_error)
        };
        assert_eq!(error, HandshakeError::Refused { by, refusal: reason.clone() });
    };
    shown(dialler, dialled, Side::There);
    if dialled.tcp.peers().iter().any(|peer| peer.id == dialler.id) {
        shown(dialled, dialler, Side::Here);
    }
}

#[tokio::test]
async fn a_peer_of_another_cluster_is_refused() {
    let mut other = config(1);
    other.cluster = ClusterId(9);
    let reason = PeerRefusal::Cluster { wanted: ClusterId(9), offered: ClusterId(0) };
    refused_with(config(0), other, reason).await;
}

#[tokio::test]
async fn a_peer_of_another_group_is_refused() {
    let mut other = config(1);
    other.group = Some(GroupId(9));
    let reason = PeerRefusal::Group { wanted: Some(GroupId(9)), offered: Some(GroupId(0)) };
    refused_with(config(0), other, reason).await;
}

#[tokio::test]
async fn a_single_group_peer_is_refused_by_a_multi_group_transport() {
    let reason = PeerRefusal::Group { wanted: None, offered: Some(GroupId(0)) };
    refused_with(config(0), config(1).many_groups(), reason).await;
}

#[tokio::test]
async fn a_peer_that_is_not_a_member_is_refused() {
    let mut stranger = config(0);
    stranger.id = ReplicaId(8);
    let mut closed = config(1);
    closed.newcomers_max = 0;
    refused_with(stranger, closed, PeerRefusal::NotAMember { id: ReplicaId(8) }).await;
}

#[tokio::test]
async fn a_connection_to_the_address_of_another_replica_is_refused() {
    let addresses = Addresses::default();
    let (mut dialler, mut other) =
        (end(config(0), &addresses).await, end(config(1), &addresses).await);
    // The book says that 2 is where 1 is.
    addresses.set(ReplicaId(2), other.tcp.local_addr());
    dialler.send(2, 1);
    let reason = PeerRefusal::Receiver { wanted: ReplicaId(1), offered: ReplicaId(2) };
    assert_eq!(refused(&mut dialler, Side::There).await, (Some(ReplicaId(2)), reason.clone()));
    assert_eq!(refused(&mut other, Side::Here).await, (Some(ReplicaId(0)), reason));
}

#[tokio::test]
async fn a_peer_with_the_same_id_is_refused() {
    let addresses = Addresses::default();
    let (mut one, mut twin) = (end(config(0), &addresses).await, end(config(0), &addresses).await);
    // The book says that 1 is where the twin is.
    addresses.set(ReplicaId(1), twin.tcp.local_addr());
    one.send(1, 1);
    let reason = PeerRefusal::OwnId { id: ReplicaId(0) };
    assert_eq!(refused(&mut one, Side::There).await, (Some(ReplicaId(1)), reason.clone()));
    assert_eq!(refused(&mut twin, Side::Here).await, (Some(ReplicaId(0)), reason));
}

/// Somebody has started a copy of a replica's directory, and the original runs on.
#[tokio::test]
async fn a_second_process_under_one_id() {
    let addresses = Addresses::default();
    let mut other = end(config(0), &addresses).await;
    let (original, mut copy) = (end(config(1), &addresses).await, end(config(1), &addresses).await);
    original.reach(&mut other, 1).await;
    // It looks like a restart, until the original speaks again.
    copy.reach(&mut other, 2).await;
    original.reach(&mut other, 3).await;
    let reason = PeerRefusal::SecondProcess { id: ReplicaId(1) };
    let told = loop {
        // The first may go with the connection that it has no more.
        copy.send(0, 4);
        if let Ok(told) = timeout(Duration::from_millis(20), refused(&mut copy, Side::There)).await
        {
            break told;
        }
    };
    assert_eq!(told, (Some(ReplicaId(0)), reason.clone()));
    assert_eq!(refused(&mut other, Side::Here).await, (Some(ReplicaId(1)), reason));
    original.reach(&mut other, 5).await;
}

#[tokio::test]
async fn refused_peers_connect_once_the_configuration_is_corrected() {
    let addresses = Addresses::default();
    let mut other = config(1);
    other.cluster = ClusterId(9);
    let mut dialler = end(config(0), &addresses).await;
    let mut wrong = end(other, &addresses).await;
    let reason = PeerRefusal::Cluster { wanted: ClusterId(9), offered: ClusterId(0) };
    refused_by(&mut dialler, &mut wrong, reason).await;
    drop(wrong);
    let mut right = end(config(1), &addresses).await;
    dialler.reach(&mut right, 5).await;
}

#[tokio::test]
async fn an_address_that_is_taken_is_named() {
    let taken = TcpListener::bind("127.0.0.1:0").await.expect("loopback has a port");
    let address = taken.local_addr().expect("it is bound");
    let (id, nobody) = (ReplicaId(0), StaticAddresses::new([]));
    let refused =
        Tcp::bind(address, TcpConfig::new(id, [id]), nobody).await.expect_err("somebody has it");
    assert!(refused.to_string().contains(&address.to_string()), "{refused}");
}

#[tokio::test]
async fn identify_is_not_reported_as_a_wrong_setting() {
    let addresses = Addresses::default();
    let mut other = config(1);
    other.cluster = ClusterId(9);
    let (mut dialler, mut asked) = (end(config(0), &addresses).await, end(other, &addresses).await);
    let found =
        vsr_replica::identify(&asked.tcp.local_addr().to_string(), GroupId(0), ReplicaId(2)).await;
    assert_eq!(found, Ok((ClusterId(9), ReplicaId(1))));
    // The first refusal that is reported is that of R0, which really is in another cluster.
    let reason = PeerRefusal::Cluster { wanted: ClusterId(9), offered: ClusterId(0) };
    refused_by(&mut dialler, &mut asked, reason).await;
    assert_eq!(asked.peer(2).last_error, None);
}
