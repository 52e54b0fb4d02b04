//! Tests of what the admin port reports while a replica starts and while its disk is full.

use super::{client_exposure, exposure};
use crate::{
    Options, Server, Settings,
    admin::{Admin, Phase, ProcessState},
    live::{Live, journal::Journal},
};
use std::{
    net::{Ipv4Addr, SocketAddr},
    sync::Arc,
};
use tokio::{
    io::{AsyncReadExt, AsyncWriteExt},
    net::{TcpListener, TcpStream},
    sync::Notify,
    task::JoinSet,
};
use vsr_actor::{
    ClientSecurity, DnsAddresses, PeerSecurity, RemoteClient, ReplicaBuilder, ReplicaId, Tcp,
    TcpConfig, doc_example::Counter,
};
use vsr_test_support::{Directory, Disk};

#[test]
fn each_unprotected_port_that_other_machines_can_reach_gets_a_warning() {
    let here: SocketAddr = "127.0.0.1:1".parse().expect("an address");
    let here_6: SocketAddr = "[::1]:2".parse().expect("an address");
    for open in ["0.0.0.0:3", "10.0.0.7:4", "[::]:5", "[fe80::1]:6"] {
        let open: SocketAddr = open.parse().expect("an address");
        for (peers, admin, expected) in [
            (here, here, &[][..]),
            (here_6, here_6, &[]),
            (open, here, &["authentication, so anyone who reaches it can change the data"]),
            (here, open, &["see the status of the group, but not its data"]),
            (open, open, &["the peer port", "the admin port"]),
        ] {
            let warnings: Vec<_> = exposure([peers, admin], &alone()).collect();
            assert_eq!(warnings.len(), expected.len(), "{warnings:?}");
            for ((address, warning), expected) in warnings.into_iter().zip(expected) {
                assert!(address == open && warning.contains(expected), "{address}: {warning}");
            }
        }
        let secret = PeerSecurity::shared_secret([b's'; 32]).expect("long enough");
        let peers = |security| {
            let options = Options { peer_security: Some(security), ..alone() };
            exposure([open, here], &options).map(|(_, warning)| warning).collect::<String>()
        };
        assert_eq!(peers(secret.clone()), "");
        assert!(peers(secret.optional()).contains("still accepts unauthenticated peers"));
    }
}

#[test]
fn a_client_port_without_protection_gets_a_warning_unless_it_is_local() {
    let warning = |at: &str, options: &Options| {
        client_exposure(at.parse().ok(), options).map_or("", |it| it.1)
    };
    let mut options = alone();
    assert_eq!([warning("127.0.0.1:1", &options), warning("off", &options)], ["", ""]);
    assert!(warning("0.0.0.0:1", &options).contains("set --client-secret-file"));
    options.client_security = ClientSecurity::shared_secret([b's'; 32]).ok();
    assert!(warning("0.0.0.0:1", &options).contains("set --admin-token-file"));
    options.admin_token = Some("token".to_owned().into());
    assert_eq!(warning("0.0.0.0:1", &options), "");
}

/// The settings of a group of one.
fn alone() -> Options {
    let peer = vec!["0=127.0.0.1:1".parse().expect("a peer")];
    let flags = Settings { id: Some(0), peer, data: Some("unused".into()), ..Settings::default() };
    flags.options(Default::default()).expect("complete")
}

async fn listener() -> TcpListener {
    TcpListener::bind((Ipv4Addr::LOCALHOST, 0)).await.expect("a free port")
}

/// The status code and the body that the admin port answers with.
async fn get(admin: SocketAddr, path: &str) -> (u16, String) {
    let mut stream = TcpStream::connect(admin).await.expect("it listens");
    let request = format!("GET {path} HTTP/1.1\r\nHost: test\r\n\r\n");
    stream.write_all(request.as_bytes()).await.expect("an open connection");
    let mut text = String::new();
    stream.read_to_string(&mut text).await.expect("an answer");
    let (head, body) = text.split_once("\r\n\r\n").expect("a head");
    let code = head.split(' ').nth(1).and_then(|code| code.parse().ok()).expect("a code");
    (code, body.to_owned())
}

#[tokio::test]
async fn a_replica_whose_disk_is_full_is_worth_keeping_but_not_ready_until_there_is_room() {
    let (options, id, disk) = (alone(), ReplicaId(0), Disk::default());
    let config = TcpConfig::of(&options.config, id, [id]);
    let book = DnsAddresses::new([(id, "127.0.0.1:1".to_owned())]);
    let tcp = Tcp::listen(listener().await, config, book).expect("valid settings");
    let app = Server::new("counter", Counter::default).app();
    let state = Arc::new(ProcessState::new(&app.program, &options, Some(Arc::new(tcp))));
    let port = listener().await;
    let admin = port.local_addr().expect("a bound socket");
    let mut served = JoinSet::new();
    let live = Live::new(app.program.clone(), Journal::default(), None, None);
    served.spawn(Admin::new(app, &options, state.clone(), live, None).serve(port));
    let starting = get(admin, "/readyz").await;
    assert!(starting.0 == 503 && starting.1.starts_with("starting"), "{starting:?}");

    let replica =
        ReplicaBuilder::new(id, [id], Counter::default()).storage(disk.clone()).start().await;
    let replica = replica.expect("it is new");
    state.enter(Phase::Running(Arc::new(replica.clone())));
    let client = replica.client();
    client.request(1).await.expect("there is room");
    let fine = (200, "ok\n".to_owned());
    assert_eq!(get(admin, "/readyz").await, fine);

    for _ in 0..2 {
        disk.fill();
        let waits = client.try_submit(1).expect("the window has room");
        disk.wait_until_stuck().await;
        let full = get(admin, "/readyz").await;
        assert_eq!(full, (503, "the storage is stalled: the log cannot grow\n".to_owned()));
        assert_eq!(get(admin, "/healthz").await, fine, "another process would find the same disk");
        let status = get(admin, "/status").await.1;
        let status: serde_json::Value = serde_json::from_str(&status).expect("JSON");
        assert_eq!(
            (&status["ready"], &status["storage"]["stalled"]),
            (&false.into(), &"the log cannot grow".into())
        );
        disk.make_room();
        waits.await.expect("nobody has to ask again");
        assert_eq!(get(admin, "/readyz").await, fine);
    }
}

#[tokio::test]
async fn an_embedded_replica_serves_until_one_of_its_tasks_panics() {
    let directory = Directory::default();
    let data = directory.join("data");
    let any_port = || "127.0.0.1:0".to_owned();
    let options = Options {
        data: data.clone(),
        listen: any_port(),
        admin: any_port(),
        clients: Some(any_port()),
        ..alone()
    };
    let trigger = Arc::new(Notify::new());
    let awaited = trigger.clone();
    let server = Server::new("counter", Counter::default).task(|_| async {}).task(move |_| {
        let awaited = awaited.clone();
        async move {
            awaited.notified().await;
            panic!("on purpose");
        }
    });
    let running = server.start(options, None).await.expect("free ports");
    assert_eq!(running.handle().client().request(5).await, Ok(5));
    let remote = RemoteClient::<Counter>::connect(running.clients(), ClientSecurity::none());
    assert_eq!(remote.await.expect("it listens").request(1).await, Ok(6));
    assert_eq!(get(running.admin(), "/healthz").await.0, 200);

    // No thread drives this runtime, as if all hung in a route.
    let gateway =
        tokio::runtime::Builder::new_current_thread().build().expect("it needs no resources");
    running.process.state.gateway.set(gateway.handle().clone()).expect("there is no other");
    let (status, reason) = get(running.admin(), "/healthz").await;
    gateway.shutdown_background();
    assert!(status == 503 && reason.contains("gateway"), "{status} {reason}");

    trigger.notify_one();
    let error = running.failed().await;
    assert!(error.code() == 1 && error.to_string().contains("on purpose"), "{error}");
    running.handle().shutdown().await.expect("the replica itself is fine");
    assert_eq!(
        running.failed().await.code(),
        0,
        "a stop that the application asked for is no failure"
    );
    running.shutdown().await.expect("it has stopped without an error");
}
