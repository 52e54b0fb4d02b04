//! Remote clients over TCP, with replicas on disk where that matters.

use super::{Items, Ledger, Write, with_queries};
use std::{
    net::SocketAddr,
    sync::{Arc, Mutex},
    time::Duration,
};
use tokio::{
    net::{TcpListener, TcpStream},
    time::timeout,
};
use tokio_stream::StreamExt;
use vsr_replica::{
    ClientListener, ClientPort, ClientSecurity, ConnectError, FileLog, Handle, RemoteClient,
    ReplicaBuilder, ReplicaId, StaticAddresses, Tcp, TcpConfig, prelude::*, vsr_core::ClusterId,
};

const PATIENCE: Duration = Duration::from_secs(60);

async fn connect(address: SocketAddr) -> RemoteClient<Ledger> {
    RemoteClient::connect([address], ClientSecurity::none()).await.unwrap().with_deadline(PATIENCE)
}

/// Returns two sockets whose port numbers differ by one.
async fn adjacent_sockets() -> (TcpListener, TcpListener) {
    loop {
        let first = TcpListener::bind("127.0.0.1:0").await.unwrap();
        let next = first.local_addr().unwrap().port().wrapping_add(1);
        if let Ok(second) = TcpListener::bind(("127.0.0.1", next.max(1024))).await {
            return (first, second);
        }
    }
}

/// Starts three servers, whose client ports are one above their peer ports.
async fn three_servers() -> Vec<(Tcp, Handle<Ledger>, ClientListener)> {
    let (ids, mut sockets) = ([0, 1, 2].map(ReplicaId), Vec::new());
    for _ in ids {
        sockets.push(adjacent_sockets().await);
    }
    let peers: Vec<_> =
        ids.into_iter().zip(sockets.iter().map(|(peer, _)| peer.local_addr().unwrap())).collect();
    let mut servers = Vec::new();
    for (id, (peer, client)) in ids.into_iter().zip(sockets) {
        let tcp = Tcp::listen(peer, TcpConfig::new(id, ids), StaticAddresses::new(peers.clone()))
            .unwrap();
        let replica = tcp.start(ReplicaBuilder::new(id, ids, Ledger::default())).await.unwrap();
        let listener =
            with_queries(ClientPort::new(&replica)).listen_on(client, ClientSecurity::none());
        servers.push((tcp, replica, listener.unwrap()));
    }
    servers
}

async fn survives_the_loss_of_its_seed(mut servers: Vec<(Tcp, Handle<Ledger>, ClientListener)>) {
    let client = connect(servers[0].2.local_addr()).await;
    client.request(Write::Add(1)).await.unwrap();
    // The addresses come right behind the handshake, so before this answer.
    assert_eq!(client.query(Items).await.unwrap(), [1]);
    drop(servers.remove(0));
    assert_eq!(client.request(Write::Add(2)).await.unwrap().0, 1);
    assert_ne!(client.primary_hint().unwrap().replica, ReplicaId(0));
}

#[tokio::test]
async fn one_address_is_enough_to_survive_the_loss_of_its_replica() {
    let servers = three_servers().await;
    servers[0].1.client().with_deadline(PATIENCE).query(Items).await.unwrap();
    survives_the_loss_of_its_seed(servers).await;
}

#[tokio::test]
async fn one_address_is_enough_after_the_members_have_changed() {
    let servers = three_servers().await;
    let first = &servers[0].1;
    first.client().with_deadline(PATIENCE).query(Items).await.unwrap();
    let at =
        |(tcp, replica, _): &(Tcp, Handle<Ledger>, _)| (replica.id(), tcp.local_addr().to_string());
    let change =
        servers.iter().map(at).fold(first.members().now.change(), |it, (id, at)| it.at(id, at));
    first.change(change).await.unwrap();
    survives_the_loss_of_its_seed(servers).await;
}

#[tokio::test]
async fn a_port_that_shuts_down_answers_what_it_has_admitted() {
    let cluster = Cluster::in_process(3, Ledger::default).await.unwrap();
    let primary = cluster.handle(cluster.primary().await.unwrap()).unwrap();
    let listener =
        ClientPort::new(&primary).listen("127.0.0.1:0", ClientSecurity::none()).await.unwrap();
    let client = connect(listener.local_addr()).await;
    client.request(Write::Add(0)).await.unwrap();
    let (before, mut status) = (primary.status().protocol.op, primary.watch_status());
    let _slow = cluster.rule(|_, _, _| vsr_replica::Verdict::Delay(Duration::from_millis(100)));
    let ticket = client.with_deadline(Duration::from_secs(5)).try_submit(Write::Add(1)).unwrap();
    while status.latest().protocol.op == before {
        status.next().await.unwrap();
    }
    listener.shutdown().await;
    assert_eq!(ticket.await.map(|reply| reply.0), Ok(1));
}

#[tokio::test]
async fn slow_handshakes_are_not_aborted_by_later_ones() {
    let cluster = Cluster::in_process(1, Ledger::default).await.unwrap();
    let port = ClientPort::new(&cluster.handle(cluster.primary().await.unwrap()).unwrap());
    let listener = port.listen("127.0.0.1:0", ClientSecurity::none()).await.unwrap();
    let mut silent = Vec::new();
    for _ in 0..300 {
        silent.push(TcpStream::connect(listener.local_addr()).await.unwrap());
    }
    // The port accepts connections in order, so it now has all of them.
    connect(listener.local_addr()).await;
    let oldest = Arc::new(Mutex::new(Some(silent.remove(0))));
    let dial = move |_| {
        std::future::ready(oldest.lock().unwrap().take().ok_or(std::io::ErrorKind::NotFound.into()))
    };
    RemoteClient::<Ledger>::over([ReplicaId(0)], dial).await.unwrap();
}

#[tokio::test]
async fn a_client_learns_the_address_of_each_new_member() {
    let cluster = Cluster::in_process(1, Ledger::default).await.unwrap();
    let mut sockets = Vec::new();
    for _ in 0..4 {
        sockets.push(TcpListener::bind("127.0.0.1:0").await.unwrap());
    }
    let addresses: Vec<_> =
        sockets.iter().map(|socket| socket.local_addr().unwrap().to_string()).collect();
    let mut open = |id| {
        let addresses = addresses.clone();
        let port = ClientPort::new(&cluster.handle(id).unwrap());
        let port = port.addresses(move |id| addresses.get(id.0 as usize).cloned());
        port.listen_on(sockets.remove(0), ClientSecurity::none()).unwrap()
    };
    let mut listener = open(ReplicaId(0));
    let client = connect(listener.local_addr()).await;
    let mut primaries = client.primary_changes();
    for old in 0..3 {
        let new = cluster.add().await.unwrap();
        let next = open(new);
        // The port announces the new member before it sends this reply.
        client.request(Write::Pad(String::new())).await.unwrap();
        cluster.remove(ReplicaId(old)).await.unwrap();
        timeout(PATIENCE, async { while primaries.next().await.unwrap().replica != new {} })
            .await
            .unwrap();
        std::mem::replace(&mut listener, next).shutdown().await;
        assert_eq!(client.request(Write::Add(old.into())).await.unwrap().0, old as usize);
    }
}

#[tokio::test]
async fn a_client_continues_in_a_forced_group_and_refuses_a_restored_one() {
    let directory = vsr_test_support::Directory::default();
    let (id, current) = (ReplicaId(0), Arc::new(Mutex::new(None::<Handle<Ledger>>)));
    let start = async |name: &str, cluster| {
        let mut config = vsr_replica::Config::default();
        config.cluster = ClusterId(cluster);
        let builder = ReplicaBuilder::new(id, [id], Ledger::default())
            .config(config)
            .data_dir(directory.join(name));
        let replica = builder.start().await.unwrap();
        *current.lock().unwrap() = Some(replica.clone());
        replica
    };
    let shared = current.clone();
    let port = with_queries(ClientPort::with_replica(id, move || shared.lock().unwrap().clone()));
    let listener = port.listen("127.0.0.1:0", ClientSecurity::none()).await.unwrap();
    let replica = start("first", 0).await;
    let client = connect(listener.local_addr()).await;
    client.request(Write::Add(1)).await.unwrap();
    replica.backup(directory.join("backup"), |_| ()).await.unwrap();
    client.request(Write::Add(2)).await.unwrap();
    replica.shutdown().await.unwrap();

    FileLog::new(directory.join("first")).force(Ledger::default()).await.unwrap();
    let replica = start("first", 0).await;
    assert_eq!(client.query(Items).await.unwrap(), [1, 2]);
    assert_eq!(client.request(Write::Add(3)).await.unwrap().0, 2);
    replica.shutdown().await.unwrap();

    let restored = FileLog::new(directory.join("second"));
    restored
        .force_from(directory.join("backup"), id, ClusterId(1), Ledger::default())
        .await
        .unwrap();
    let replica = start("second", 1).await;
    assert!(client.with_deadline(Duration::from_millis(500)).request(Write::Add(4)).await.is_err());
    let client = connect(listener.local_addr()).await;
    client.request(Write::Add(5)).await.unwrap();
    assert_eq!(client.query(Items).await.unwrap(), [1, 5]);
    replica.shutdown().await.unwrap();
}

#[tokio::test]
async fn a_malformed_address_fails_at_once() {
    for address in ["", "a", "a:", ":7500", "a:70000", "http://a:7500", "a:7500,b:7500"] {
        let error =
            RemoteClient::<Ledger>::connect([address], ClientSecurity::none()).await.unwrap_err();
        assert_eq!(error, ConnectError::Address { address: address.into() });
    }
    let none = RemoteClient::<Ledger>::connect([""; 0], ClientSecurity::none()).await;
    assert_eq!(none.unwrap_err(), ConnectError::NoAddress);
}
