//! A replica process. It runs in the group's directory, and takes its settings from the environment.

use crate::{
    application::{Bank, effects},
    fault::{BUG, Bug, Place},
};
use std::{env, fs, io, net::SocketAddr, process, str::FromStr, thread, time::Duration};
use vsr_actor::{
    ClientPort, ClientSecurity, Config, Handle, ReplicaBuilder, ReplicaId, StaticAddresses, Tcp,
    TcpConfig,
};

pub(crate) const REPLICAS: [ReplicaId; 3] = [ReplicaId(0), ReplicaId(1), ReplicaId(2)];

/// The timeout of handlers, effects and steps.
pub(crate) const TIMEOUT: Duration = Duration::from_millis(500);

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
#[ignore = "not a test: the other tests run it as their replica processes"]
async fn replica() {
    let Some(id) = setting("CULPRITS_ID").map(ReplicaId) else { return };
    tracing_subscriber::fmt().with_ansi(false).with_writer(io::stderr).init();
    thread::spawn(exit_with_parent);

    if let Some(bug) = Bug::all().find(|bug| Some(bug.name()) == setting("CULPRITS_BUG")) {
        BUG.get_or_init(|| bug);
    }

    // A new index needs no new version, and its pass is then the only one.
    let served = if release() == 1 || Place::IndexPass.has_bug() {
        tokio::spawn(serve::<1>(id))
    } else {
        tokio::spawn(serve::<2>(id))
    };
    _ = served.await;

    // Dropping the runtime would wait for threads that hang.
    process::exit(1);
}

pub(crate) fn is_replica_process() -> bool {
    env::var_os("CULPRITS_ID").is_some()
}

/// Returns 1 before the deploy, and 2 after it.
pub(crate) fn release() -> u32 {
    setting("CULPRITS_RELEASE").unwrap()
}

fn setting<T: FromStr>(name: &str) -> Option<T> {
    env::var(name).ok()?.parse().ok()
}

/// The test holds the other end of standard input, so even a killed test leaves no replica behind.
fn exit_with_parent() {
    _ = io::copy(&mut io::stdin(), &mut io::sink());
    process::exit(1);
}

/// Returns when the replica has stopped.
async fn serve<const VERSION: u32>(id: ReplicaId) {
    let tcp = bind(id).await;
    let builder = ReplicaBuilder::new(id, REPLICAS, Bank::<VERSION>::default());
    let replica =
        tcp.start(builder.config(config()).data_dir(format!("data-{}", id.0))).await.unwrap();

    let port = ClientPort::new(&replica);
    let address: SocketAddr = setting("CULPRITS_CLIENTS").unwrap();
    let _listener = port.listen(address, ClientSecurity::none()).await.unwrap();
    tokio::spawn(effects().run(replica.clone()));
    tokio::spawn(report_commits(replica.clone()));

    let result = replica.join().await;
    eprintln!("the replica has stopped: {result:?}");
}

async fn bind(id: ReplicaId) -> Tcp {
    let peers = StaticAddresses::new(REPLICAS.map(|peer| (peer, peer_address(peer))));
    let mut tcp_config = TcpConfig::of(&config(), id, REPLICAS);
    tcp_config.retry_max = Duration::from_millis(200);

    Tcp::bind(peer_address(id), tcp_config, peers).await.unwrap()
}

pub(crate) fn config() -> Config {
    let mut config = Config::default();
    config.handler_timeout = TIMEOUT;
    config.heartbeat_interval = Duration::from_millis(50);
    config.heartbeat_timeout = Duration::from_millis(300);
    config
}

/// Lets the test notice a backup that hangs, which no client would.
async fn report_commits<const VERSION: u32>(replica: Handle<Bank<VERSION>>) {
    loop {
        fs::write(commit_file(replica.id()), replica.status().protocol.commit.0.to_string())
            .unwrap();
        tokio::time::sleep(Duration::from_millis(100)).await;
    }
}

pub(crate) fn commit_file(id: ReplicaId) -> String {
    format!("commit-{}", id.0)
}

/// Returns the name of the variable that holds a replica's address for its peers.
pub(crate) fn peer_variable(id: ReplicaId) -> String {
    format!("CULPRITS_PEER_{}", id.0)
}

fn peer_address(id: ReplicaId) -> SocketAddr {
    setting(&peer_variable(id)).unwrap()
}
