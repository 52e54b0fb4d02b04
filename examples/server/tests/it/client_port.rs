//! The client port: its secret, its certificates, and the addresses that it gives to clients.

use crate::process::{Ports, Process, Site, TALLY, await_output};
use vsr_actor::{CertificateFiles, ClientSecurity, RemoteClient, prelude::*};
use vsr_test_support::certificates::with_authority;

const SECRET: &str = "0123456789abcdef0123456789abcdef";

/// A client needs only the name and the types of the state machine.
#[derive(Serialize, Deserialize)]
struct Tally;

impl StateMachine for Tally {
    type Operation = u32;
    type Reply = u64;

    fn handle_commit(&mut self, _: &Commit, _: u32) -> u64 {
        unreachable!("only the server executes operations")
    }
}

async fn add_one(replica: &Process, security: ClientSecurity) -> Option<u64> {
    let client = RemoteClient::<Tally>::connect([&replica.clients], security).await.ok()?;
    Some(client.request(1).await.expect("the group is ready"))
}

#[tokio::test]
async fn only_clients_with_the_secret_get_in() {
    let site = Site::new(TALLY);
    site.directory.write("clients", SECRET);
    let replica = site.start_alone("--client-secret-file clients").ready();
    let secret = |text: &str| ClientSecurity::shared_secret(text).expect("long enough");
    let refused = tokio::join!(
        add_one(&replica, ClientSecurity::none()),
        add_one(&replica, secret(&"x".repeat(32)))
    );
    assert_eq!(refused, (None, None));
    assert_eq!(add_one(&replica, secret(SECRET)).await, Some(1));
    await_output(&[&replica], "set --admin-token-file");
}

#[tokio::test]
async fn only_clients_with_a_certificate_get_in() {
    let site = Site::new(TALLY);
    let (authority, [server, client]) = with_authority(["cluster-7", "web"]);
    for (name, text) in [("ca", authority), ("cluster-7", server), ("web", client)] {
        site.directory.write(name, text);
    }
    let flags = "--client-cert-file cluster-7 --client-key-file cluster-7 --client-ca-cert-file ca";
    let replica = site.start_alone(&format!("--cluster-id 7 {flags}")).ready();
    let [certificate, key, authorities] =
        ["web", "web", "ca"].map(|name| site.directory.join(name));
    let files = CertificateFiles { certificate, key, authorities, revoked: None };
    assert_eq!(add_one(&replica, ClientSecurity::none()).await, None);
    assert_eq!(
        add_one(&replica, ClientSecurity::certificates(files).expect("valid")).await,
        Some(1)
    );
}

#[tokio::test(flavor = "multi_thread", worker_threads = 1)]
async fn the_number_of_connections_is_a_setting() {
    let site = Site::new(TALLY);
    let replica = site.start_alone_with("TALLY_CLIENT_CONNECTIONS=1", "").ready();
    let connect = || RemoteClient::<Tally>::connect([&replica.clients], ClientSecurity::none());
    let first = connect().await.expect("the port has room");
    assert_eq!(first.request(1).await, Ok(1));
    let second = tokio::spawn(RemoteClient::<Tally>::connect(
        [replica.clients.clone()],
        ClientSecurity::none(),
    ));
    tokio::task::block_in_place(|| await_output(&[&replica], "connections_max"));
    second.abort();
    site.fails("serve --client-connections 0", 2, "zero");
}

#[tokio::test]
async fn the_number_of_sessions_is_a_setting() {
    let site = Site::new(TALLY);
    let replica = site.start_alone("--client-sessions 1").ready();
    for total in 1..=3 {
        assert_eq!(add_one(&replica, ClientSecurity::none()).await, Some(total));
    }
    let has_two =
        |line: &str| line.starts_with("vsr_sessions_evicted_total{") && line.ends_with(" 2");
    vsr_test_support::until(|| {
        let metrics = replica.await_page("/metrics", "vsr_sessions_evicted_total{");
        metrics.lines().any(has_two).then_some(()).ok_or(metrics)
    });
    drop(replica);
    // The replies of each session get less room, so that the limits stay valid.
    Site::new(TALLY).start_alone("--client-sessions 65535").ready();
}

#[test]
fn unsafe_or_incomplete_credentials_are_refused() {
    let site = Site::new(TALLY);
    site.directory.write("peers", SECRET);
    site.directory.write("copy", format!("\u{feff}{SECRET}\r\n"));
    site.directory.write("short", "secret");
    for (flags, message) in [
        (
            "--peer-secret-file peers --client-secret-file peers",
            "every client could act as a replica",
        ),
        (
            "--peer-secret-file peers --client-secret-file copy",
            "every client could act as a replica",
        ),
        ("--client-secret-file short", "the credentials of the client port cannot be used"),
        ("--client-secret-file peers --client-cert-file peers", "give one of them"),
        ("--client-cert-file peers", "client-key-file is missing"),
        ("--client-address nowhere", "there is no `=`"),
    ] {
        let (code, output) = site.start_alone(flags).ended();
        assert!(code == 2 && output.contains(message), "{flags}: {output}");
    }
}

#[tokio::test]
async fn a_client_outlives_its_only_seed_with_default_and_with_given_addresses() {
    for are_given in [false, true] {
        let site = Site::new(TALLY);
        // Each has another distance from its peer port.
        let mut own = site.ports.clone();
        let mut given = String::new();
        for (id, ports) in own.iter_mut().enumerate().rev().filter(|_| are_given) {
            *ports = Ports::free();
            given += &format!(" --client-address {id}={}", ports.client_address());
        }
        let start = |id: usize| {
            site.serve(own[id], &format!("--id {id} --data data-{id} {}{given}", site.peer_flags()))
        };
        let [first, _second, _third] = [0, 1, 2].map(start).map(Process::ready);
        let client = RemoteClient::<Tally>::connect([&first.clients], ClientSecurity::none()).await;
        let client = client.expect("it listens");
        assert_eq!(client.request(1).await, Ok(1));
        drop(first);
        assert_eq!(client.request(1).await, Ok(2), "{are_given}");
    }
}

/// Needs 16 000 file descriptors: `ulimit -n 16384`.
#[tokio::test(flavor = "multi_thread")]
#[ignore = "needs an optimised build: see .ci/release"]
async fn five_thousand_clients_with_tls_are_served_by_three_servers() {
    const CLIENTS: u64 = 5000;
    assert_eq!(vsr_server::sockets::places(1, 15_000), 15_000, "raise the limit of open files");
    let site = Site::new(TALLY);
    site.directory.write("clients", SECRET);
    let replicas = site
        .start_all("--client-secret-file clients --client-connections 5000 --client-sessions 5000");
    let (addresses, began) =
        (replicas.each_ref().map(|it| it.clients.clone()), std::time::Instant::now());
    let security = ClientSecurity::shared_secret(SECRET).expect("long enough");
    let mut calls = tokio::task::JoinSet::new();
    for _ in 0..CLIENTS {
        let client =
            RemoteClient::<Tally>::builder().lazy().connect(addresses.clone(), security.clone());
        let client =
            client.await.expect("it is lazy").with_deadline(std::time::Duration::from_secs(300));
        calls.spawn(async move { (client.request(1).await, client) });
    }
    let served = calls.join_all().await;
    let mut totals: Vec<_> =
        served.iter().map(|(total, _)| total.clone().expect("it is served")).collect();
    totals.sort_unstable();
    assert!(totals.into_iter().eq(1..=CLIENTS), "each request is executed once");
    println!("all were served after {:?}", began.elapsed());
    for replica in &replicas {
        let has_all =
            |line: &str| line.starts_with("vsr_port_connections{") && line.ends_with(" 5000");
        vsr_test_support::until(|| {
            let metrics = replica.await_page("/metrics", "vsr_port_connections{");
            metrics
                .lines()
                .any(has_all)
                .then_some(())
                .ok_or("some clients are not connected".into())
        });
        let (peak, lines) = (replica.peak_memory(), replica.output().lines().count());
        println!("{} MiB at most, and {lines} lines of log", peak >> 20);
        assert!(peak < 1 << 30 && lines < 200);
    }
}
