//! The counter over UDP. Nothing here authenticates a peer, so use it only on a private network.
//!
//! Run it with `cargo run -p vsr-examples --example udp_transport`.
use std::{
    io,
    net::{SocketAddr, UdpSocket},
};
use vsr_replica::{Message, ReplicaBuilder, ReplicaId, Transport, prelude::*};

/// The largest datagram that a route need not split.
const DATAGRAM_BYTES: usize = 1200;

pub(crate) struct Udp {
    /// It is in non-blocking mode.
    pub(crate) socket: UdpSocket,
    /// The address of each replica, ordered by id.
    pub(crate) peers: Vec<SocketAddr>,
}

impl Transport for Udp {
    fn send_vsr(&mut self, to: ReplicaId, message: Message) {
        _ = self.socket.send_to(&message.encode(), self.peers[to.0 as usize]);
    }

    fn frame_bytes_max(&self) -> Option<usize> {
        Some(DATAGRAM_BYTES)
    }
}

pub(crate) fn bind() -> io::Result<UdpSocket> {
    let socket = UdpSocket::bind("127.0.0.1:0")?;
    socket.set_nonblocking(true)?;
    Ok(socket)
}

pub(crate) async fn receive(socket: tokio::net::UdpSocket, deliver: impl Fn(Message)) {
    let mut datagram = [0; DATAGRAM_BYTES];
    loop {
        // Some systems report here that an earlier datagram has found no receiver.
        let Ok(length) = socket.recv(&mut datagram).await else { continue };
        if let Ok(message) = Message::decode(datagram[..length].to_vec().into()) {
            deliver(message);
        }
    }
}

#[derive(Default, Serialize, Deserialize)]
struct Counter {
    total: i64,
}

impl StateMachine for Counter {
    type Operation = i64;
    type Reply = i64;

    fn handle_commit(&mut self, _: &Commit, add: i64) -> i64 {
        self.total += add;
        self.total
    }
}

#[tokio::main]
async fn main() -> Result<(), Box<dyn std::error::Error>> {
    let ids = [0, 1, 2].map(ReplicaId);
    let sockets = [bind()?, bind()?, bind()?];
    let peers: Vec<_> = sockets.iter().map(UdpSocket::local_addr).collect::<Result<_, _>>()?;

    let mut replicas = Vec::new();
    for (id, socket) in ids.into_iter().zip(sockets) {
        let incoming = tokio::net::UdpSocket::from_std(socket.try_clone()?)?;
        let udp = Udp { socket, peers: peers.clone() };
        let replica =
            ReplicaBuilder::new(id, ids, Counter::default()).transport(udp).start().await?;

        replicas.push(replica.clone());
        tokio::spawn(receive(incoming, move |message| replica.deliver(message)));
    }

    println!("5 added: {}", replicas[1].client().request(5).await?);
    Ok(())
}
