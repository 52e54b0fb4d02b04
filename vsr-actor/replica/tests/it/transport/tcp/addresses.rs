//! A peer is dialled at every known address until a handshake succeeds.

use super::{Addresses, End, PATIENCE, config, end, hidden, listing};
use std::net::SocketAddr;
use tokio::net::{TcpListener, TcpSocket};
use vsr_replica::{
    ConnectionError, Membership, ReplicaId, StaticAddresses, Transport, observe::TransportEvent,
};

/// An end that never dials, because it knows no address.
async fn passive(id: u32) -> End {
    hidden(config(id), Addresses::default()).await
}

/// R0, with these addresses for R1 in its address book.
async fn dialler(book: &[SocketAddr]) -> End {
    hidden(config(0), StaticAddresses::new(book.iter().map(|address| (ReplicaId(1), *address))))
        .await
}

/// A port that refuses connections for as long as the socket lives.
fn closed_port() -> (TcpSocket, SocketAddr) {
    let socket = TcpSocket::new_v4().expect("a socket");
    socket.bind(([127, 0, 0, 1], 0).into()).expect("loopback has a port");
    let address = socket.local_addr().expect("it is bound");
    (socket, address)
}

async fn dial_error(end: &mut End) -> ConnectionError {
    end.send(1, 1);
    let failure = |event: &TransportEvent| match event {
        TransportEvent::DialFailed { reason, .. } => Some(reason.clone()),
        _ => None,
    };
    end.told("a failed dial", failure).await
}

#[tokio::test]
async fn another_replica_at_one_address_does_not_hide_the_others() {
    let (mut peer, other) = (passive(1).await, passive(2).await);
    let (right, wrong) = (peer.tcp.local_addr(), other.tcp.local_addr());
    let cases =
        [(vec![wrong], Some(right)), (vec![right], Some(wrong)), (vec![wrong, right], None)];
    for (number, (book, in_group)) in (1..).zip(cases) {
        let dialler = dialler(&book).await;
        dialler.tcp.transport().members(&listing(&peer, in_group));
        dialler.reach(&mut peer, number).await;
    }
}

#[tokio::test]
async fn an_address_that_never_answers_does_not_hold_up_the_other() {
    let silent = TcpListener::bind("127.0.0.1:0").await.expect("loopback has a port");
    let mut peer = passive(1).await;
    let (right, wrong) = (peer.tcp.local_addr(), silent.local_addr().expect("it is bound"));
    for (number, (in_book, in_group)) in (1..).zip([(wrong, right), (right, wrong)]) {
        let mut patient = config(0);
        patient.handshake_timeout = PATIENCE * 2;
        let dialler = hidden(patient, StaticAddresses::new([(peer.id, in_book)])).await;
        dialler.tcp.transport().members(&listing(&peer, Some(in_group)));
        dialler.reach(&mut peer, number).await;
    }
}

#[tokio::test]
async fn the_error_is_about_the_address_that_the_group_has() {
    let (peer, other) = (passive(1).await, passive(2).await);
    let (_socket, closed) = closed_port();
    let mut dialler = dialler(&[other.tcp.local_addr()]).await;
    dialler.tcp.transport().members(&listing(&peer, Some(closed)));
    let error = dial_error(&mut dialler).await;
    assert!(matches!(error, ConnectionError::Dial { address, .. } if address == closed), "{error}");
}

#[tokio::test]
async fn a_refusal_by_the_peer_is_reported_rather_than_a_closed_port() {
    let mut closed_to_all = config(1);
    (closed_to_all.members, closed_to_all.newcomers_max) = (Vec::new(), 0);
    let addresses = Addresses::default();
    let peer = end(closed_to_all, &addresses).await;
    let mut dialler = hidden(config(0), addresses).await;
    let (_socket, closed) = closed_port();
    dialler.tcp.transport().members(&listing(&peer, Some(closed)));
    let error = dial_error(&mut dialler).await;
    assert!(matches!(error, ConnectionError::Handshake { .. }), "{error}");
}

#[tokio::test]
async fn groups_of_a_node_do_not_overwrite_each_others_addresses() {
    let (mut peer, dialler) = (passive(1).await, dialler(&[]).await);
    let (_socket, closed) = closed_port();
    let (mut current, mut outdated) = (dialler.tcp.transport(), dialler.tcp.transport());
    current.members(&listing(&peer, Some(peer.tcp.local_addr())));
    outdated.members(&listing(&peer, Some(closed)));
    dialler.reach(&mut peer, 1).await;
}

#[tokio::test]
async fn the_address_of_a_proposed_change_does_not_replace_that_of_the_group() {
    let (mut peer, dialler) = (passive(1).await, dialler(&[]).await);
    let (_socket, closed) = closed_port();
    let mut transport = dialler.tcp.transport();
    transport.members(&listing(&peer, Some(peer.tcp.local_addr())));
    transport.members(&Membership::default().change().at(peer.id, closed.to_string()).places());
    dialler.reach(&mut peer, 1).await;
}

#[tokio::test]
async fn the_address_of_a_proposed_change_is_dialled_once() {
    let (mut dialler, (_socket, closed)) = (dialler(&[]).await, closed_port());
    let hint = Membership::default().change().at(ReplicaId(1), closed.to_string()).places();
    dialler.tcp.transport().members(&hint);
    assert!(matches!(dial_error(&mut dialler).await, ConnectionError::Dial { .. }));
    assert!(matches!(dial_error(&mut dialler).await, ConnectionError::Address(_)));
}
