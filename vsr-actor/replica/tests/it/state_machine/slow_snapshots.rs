//! The protocol keeps running while a serde state is encoded, however long that takes.

use crate::common::{Directory, is_pending};
use serde::Serializer;
use std::{
    pin::pin,
    sync::{
        Arc, Condvar, Mutex,
        atomic::{AtomicUsize, Ordering},
    },
    time::Duration,
};
use tokio::{task::yield_now, time::advance};
use vsr_replica::{
    Backup, ClusterBuilder, Config, Message, ReplicaError, ReplicaId, Transport,
    observe::{Event, Record},
    prelude::*,
};

/// Holds the threads that encode a state.
#[derive(Default)]
struct Gate {
    /// The indices of the replicas that must wait.
    closed: Mutex<Vec<usize>>,
    opened: Condvar,
    waiting: AtomicUsize,
}

/// Opens the gate when it is dropped, also if the test fails.
struct Closed(Arc<Gate>);

impl Gate {
    fn close(self: &Arc<Self>, replicas: &[usize]) -> Closed {
        *self.closed.lock().unwrap() = replicas.into();
        Closed(self.clone())
    }

    async fn until_waiting(&self, count: usize) {
        while self.waiting.load(Ordering::SeqCst) < count {
            pass(Duration::from_millis(1)).await;
        }
    }
}

impl Drop for Closed {
    fn drop(&mut self) {
        self.0.closed.lock().unwrap().clear();
        self.0.opened.notify_all();
    }
}

#[derive(Clone, Default)]
struct Local {
    gate: Arc<Gate>,
    index: usize,
    /// The thread that runs the replicas.
    runtime: Option<std::thread::ThreadId>,
}

/// A sum whose encoding waits at the gate.
#[derive(Clone, Default, Deserialize)]
struct Sum<const CLONES: bool> {
    total: u64,
    #[serde(skip)]
    local: Local,
}

impl<const CLONES: bool> Serialize for Sum<CLONES> {
    fn serialize<S: Serializer>(&self, serializer: S) -> Result<S::Ok, S::Error> {
        let Local { gate, index, runtime } = &self.local;
        assert!(self.total != POISON, "cannot encode");
        let is_closed = |closed: &mut Vec<usize>| closed.contains(index);
        if is_closed(&mut gate.closed.lock().unwrap()) {
            assert_ne!(
                *runtime,
                Some(std::thread::current().id()),
                "this would block the replica's task"
            );
            gate.waiting.fetch_add(1, Ordering::SeqCst);
            drop(gate.opened.wait_while(gate.closed.lock().unwrap(), is_closed));
        }
        serializer.serialize_u64(self.total)
    }
}

const POISON: u64 = 1_000_000;

impl<const CLONES: bool> StateMachine for Sum<CLONES> {
    type Operation = u64;
    type Reply = u64;
    const CLONE_FOR_SNAPSHOT: Option<fn(&Self) -> Self> =
        if CLONES { Some(Self::clone) } else { None };

    fn handle_commit(&mut self, _: &Commit, add: u64) -> u64 {
        self.total += add;
        self.total
    }
}

impl VsrServer for Sum<false> {}

struct Total;

impl HandleCall<Total> for Sum<false> {
    type Answer = u64;

    fn handle_call(&mut self, _: Total, reply: ReplyToken<u64>, _: &mut Context<Self>) -> Next {
        reply.reply(self.total);
        Next::Wait
    }
}

/// The registration of the client and three requests make a snapshot due.
fn config() -> Config {
    let mut config = Config::default();
    (config.limits.snapshot_interval_ops, config.limits.log_keep_ops) = (4, 0);
    config
}

fn factory<const CLONES: bool>(
    gate: &Arc<Gate>,
) -> impl Fn() -> Sum<CLONES> + Send + Sync + 'static {
    let (gate, started, runtime) =
        (gate.clone(), AtomicUsize::new(0), Some(std::thread::current().id()));
    move || {
        let index = started.fetch_add(1, Ordering::Relaxed);
        Sum { total: 0, local: Local { gate: gate.clone(), index, runtime } }
    }
}

/// A paused clock does not advance by itself while a blocking thread runs.
async fn pass(time: Duration) {
    for _ in 0..time.as_millis().div_ceil(10) {
        advance(time.min(Duration::from_millis(10))).await;
        for _ in 0..10 {
            yield_now().await;
        }
    }
}

/// Starts a group, and returns once all its replicas are encoding a snapshot with the total 3.
async fn encoding<const CLONES: bool>(
    builder: ClusterBuilder<Sum<CLONES>>,
    gate: &Arc<Gate>,
) -> (Cluster<Sum<CLONES>>, vsr_replica::Client<Sum<CLONES>>, Closed) {
    let cluster = builder.config(config()).start().await.unwrap();
    let (client, closed) = (cluster.client(), gate.close(&[0, 1, 2]));
    for total in 1..=3 {
        assert_eq!(client.request(1).await, Ok(total));
    }
    gate.until_waiting(3).await;
    (cluster, client, closed)
}

fn views<M: StateMachine>(cluster: &Cluster<M>) -> Vec<u64> {
    cluster.statuses().iter().map(|status| status.protocol.view.0).collect()
}

async fn survives_a_long_encoding(
    builder: ClusterBuilder<Sum<false>>,
    gate: &Arc<Gate>,
    is_server: bool,
) {
    let (cluster, client, closed) = encoding(builder, gate).await;
    let (before, server) = (views(&cluster), cluster.handle(ReplicaId(1)).unwrap().server());
    let mut request = pin!(client.request(1));
    let mut read = pin!(client.read_linearizable(|sum| sum.total));
    let (mut stale, mut call) =
        (pin!(client.read_stale(|sum| sum.total)), pin!(server.call(Total)));
    for _ in 0..30 {
        assert!(is_pending(request.as_mut()).await && is_pending(read.as_mut()).await);
        assert!(
            is_pending(stale.as_mut()).await && (!is_server || is_pending(call.as_mut()).await)
        );
        pass(Duration::from_millis(100)).await;
    }
    assert!(
        cluster.statuses().iter().all(|it| (it.protocol.commit.0, it.protocol.applied.0) == (5, 4))
    );

    drop(closed);
    assert_eq!(request.await, Ok(4));
    assert!(read.await.unwrap() >= 3 && stale.await.unwrap().value >= 3);
    assert!(!is_server || call.await.unwrap() >= 3);
    cluster.await_convergence().await.unwrap();
    assert_eq!(views(&cluster), before);
    cluster.shutdown().await.unwrap();
}

#[tokio::test(start_paused = true)]
async fn a_slow_snapshot_of_a_state_machine_causes_no_failover() {
    let gate = Arc::default();
    survives_a_long_encoding(Cluster::builder(3, factory(&gate)), &gate, false).await;
}

#[tokio::test(start_paused = true)]
async fn a_slow_snapshot_of_a_server_causes_no_failover() {
    let gate = Arc::default();
    survives_a_long_encoding(Cluster::server_builder(3, factory(&gate)), &gate, true).await;
}

#[tokio::test(start_paused = true)]
async fn a_primary_that_crashes_during_the_encoding_is_replaced_afterwards() {
    let gate = Arc::default();
    let (cluster, client, closed) =
        encoding(Cluster::builder(3, factory::<false>(&gate)), &gate).await;
    let ticket = client.submit(1).await.unwrap();
    pass(Duration::from_millis(100)).await;
    cluster.crash(ReplicaId(0)).await.unwrap();
    pass(Duration::from_secs(2)).await;
    assert_eq!(cluster.handle(ReplicaId(1)).unwrap().status().protocol.view.0, 0);
    drop(closed);
    assert_eq!((ticket.await, client.request(1).await), (Ok(4), Ok(5)));
}

#[tokio::test(start_paused = true)]
async fn a_primary_that_has_finished_its_snapshot_first_may_be_busy_for_a_while() {
    let gate = Arc::default();
    let (cluster, client, closed) =
        encoding(Cluster::builder(3, factory::<false>(&gate)), &gate).await;
    let before = views(&cluster);
    cluster.pause(ReplicaId(0)).unwrap();
    pass(Duration::from_secs(2)).await;
    cluster.resume(ReplicaId(0)).unwrap();
    drop(closed);
    assert_eq!((client.request(1).await, views(&cluster)), (Ok(4), before));
}

#[tokio::test(start_paused = true)]
async fn with_a_clone_callers_do_not_wait_and_the_snapshot_has_the_earlier_state() {
    let gate = Arc::default();
    let (cluster, client, closed) =
        encoding(Cluster::builder(3, factory::<true>(&gate)), &gate).await;
    assert_eq!(client.request(1).await, Ok(4));
    assert_eq!(client.read_linearizable(|sum| sum.total).await, Ok(4));
    drop(closed);

    let replica = cluster.handle(ReplicaId(1)).unwrap();
    while replica.status().protocol.snapshot.0 < 4 {
        pass(Duration::from_millis(1)).await;
    }
    cluster.crash(ReplicaId(1)).await.unwrap();
    cluster.restart(ReplicaId(1)).await.unwrap();
    let restarted = cluster.handle(ReplicaId(1)).unwrap().client();
    assert_eq!(restarted.read_linearizable(|sum| sum.total).await, Ok(4));
}

#[tokio::test(start_paused = true)]
async fn a_replica_that_falls_behind_while_it_encodes_installs_a_snapshot_afterwards() {
    let gate = Arc::default();
    let cluster =
        Cluster::builder(3, factory::<false>(&gate)).config(config()).start().await.unwrap();
    let (client, closed, lagging) = (cluster.client(), gate.close(&[2]), ReplicaId(2));
    for total in 1..=30 {
        assert_eq!(client.request(1).await, Ok(total));
        if total == 3 {
            gate.until_waiting(1).await;
            cluster.isolate(lagging).unwrap();
        }
    }
    while cluster.statuses()[..2].iter().any(|status| status.protocol.snapshot.0 <= 4) {
        client.request(0).await.unwrap();
    }
    cluster.heal();
    // The task answers no command while it waits for the state machine.
    let lagging = cluster.handle(lagging).unwrap();
    loop {
        let mut dump = pin!(lagging.dump());
        let was_pending = is_pending(dump.as_mut()).await;
        pass(Duration::from_millis(100)).await;
        if was_pending && is_pending(dump).await {
            break;
        }
    }
    drop(closed);
    assert_eq!(lagging.client().read_linearizable(|sum| sum.total).await, Ok(30));
}

#[tokio::test(start_paused = true)]
async fn a_shutdown_waits_for_the_state_machine() {
    let gate = Arc::default();
    let (cluster, _client, closed) =
        encoding(Cluster::server_builder(3, factory(&gate)), &gate).await;
    let replica = cluster.handle(ReplicaId(2)).unwrap();
    let mut shutdown = pin!(replica.shutdown());
    for _ in 0..2 {
        assert!(is_pending(shutdown.as_mut()).await);
        pass(Duration::from_secs(1)).await;
    }
    drop(closed);
    shutdown.await.unwrap();
}

#[tokio::test(start_paused = true)]
async fn a_slow_backup_of_the_primary_causes_no_failover() {
    let (gate, directory) = (Arc::<Gate>::default(), Directory::new());
    std::fs::create_dir_all(&directory.0).unwrap();
    let cluster = Cluster::in_process(3, factory::<false>(&gate)).await.unwrap();
    cluster.client().request(7).await.unwrap();
    let (before, closed) = (views(&cluster), gate.close(&[0]));
    let backups = ["first", "second"].map(|name| {
        let (primary, file) = (cluster.handle(ReplicaId(0)).unwrap(), directory.0.join(name));
        tokio::spawn(async move { primary.backup(&file, |_| ()).await.map(|_| file) })
    });
    gate.until_waiting(1).await;
    pass(Duration::from_secs(3)).await;
    drop(closed);
    for backup in backups {
        let file = backup.await.unwrap().unwrap();
        assert_eq!(Backup::load(file, Sum::<false>::default()).unwrap().1.total, 7);
    }
    assert_eq!((cluster.client().request(1).await, views(&cluster)), (Ok(8), before));
}

#[tokio::test(start_paused = true)]
async fn a_panic_while_encoding_stops_the_replica() {
    async fn poison<const CLONES: bool>() -> Result<(), ReplicaError> {
        let cluster =
            Cluster::builder(1, Sum::<CLONES>::default).config(config()).start().await.unwrap();
        let client = cluster.client();
        for add in [0, 0, POISON] {
            client.request(add).await.unwrap();
        }
        cluster.handle(ReplicaId(0)).unwrap().join().await
    }
    for stopped in [poison::<false>().await, poison::<true>().await] {
        let Err(ReplicaError::Callback { callback: "snapshot", reason }) = stopped else {
            panic!("{stopped:?}")
        };
        assert!(reason.contains("cannot encode"), "{reason}");
    }
}

async fn advice<const CLONES: bool>() -> &'static str {
    let (advised, mut config) = (Arc::new(Mutex::new(Vec::new())), config());
    config.slow_callback = Duration::ZERO;
    let seen = advised.clone();
    let observer = move |record: &Record<'_>| {
        if let Event::SnapshotSlow { advice, .. } = record.event {
            seen.lock().unwrap().push(*advice);
        }
    };
    let cluster =
        Cluster::builder(1, Sum::<CLONES>::default).config(config).observer(observer).start().await;
    let cluster = cluster.unwrap();
    let client = cluster.client();
    while cluster.statuses()[0].protocol.snapshot.0 < 20 {
        client.request(1).await.unwrap();
    }
    advised.lock().unwrap()[0]
}

#[tokio::test(start_paused = true)]
async fn a_slow_snapshot_logs_advice() {
    assert!(advice::<false>().await.contains("CLONE_FOR_SNAPSHOT"));
    assert!(advice::<true>().await.starts_with("cloning the state is slow"));
}

/// Counts its messages, and passes them to the default method of another server.
#[derive(Default, Serialize, Deserialize)]
struct Wrapper {
    inner: Sum<false>,
    #[serde(skip)]
    sent: u64,
}

impl StateMachine for Wrapper {
    type Operation = ();
    type Reply = ();

    fn handle_commit(&mut self, _: &Commit, (): ()) {}
}

impl VsrServer for Wrapper {
    fn send_vsr(&mut self, to: ReplicaId, message: Message, default: &mut dyn Transport) {
        self.sent += 1;
        self.inner.send_vsr(to, message, default);
    }
}

#[tokio::test(start_paused = true)]
async fn an_override_of_send_vsr_still_sees_every_message() {
    let cluster =
        Cluster::server_builder(3, Wrapper::default).config(config()).start().await.unwrap();
    let client = cluster.handle(cluster.primary().await.unwrap()).unwrap().client();
    for _ in 0..20 {
        let before = client.read_stale(|wrapper| wrapper.sent).await.unwrap().value;
        client.request(()).await.unwrap();
        assert!(client.read_stale(|wrapper| wrapper.sent).await.unwrap().value >= before + 2);
    }
    cluster.shutdown().await.unwrap();
}

#[derive(Serialize, Deserialize)]
struct Text {
    text: String,
    /// Counts the operations that all replicas have applied.
    #[serde(skip)]
    applied: Arc<AtomicUsize>,
}

impl StateMachine for Text {
    type Operation = usize;
    type Reply = ();

    fn handle_commit(&mut self, _: &Commit, bytes: usize) {
        self.text += &"x".repeat(bytes);
        self.applied.fetch_add(1, Ordering::Relaxed);
    }
}

/// Returns two replicas that have a snapshot of this size, their client, and the count of applied operations.
async fn with_snapshot_of(
    bytes: usize,
) -> (Cluster<Text>, vsr_replica::Client<Text>, Arc<AtomicUsize>) {
    let applied = Arc::<AtomicUsize>::default();
    let shared = applied.clone();
    let text = move || Text { text: String::new(), applied: shared.clone() };
    let cluster = Cluster::builder(2, text).config(config()).start().await.unwrap();
    let client = cluster.client();
    for bytes in [bytes, 0, 0] {
        client.request(bytes).await.unwrap();
    }
    while cluster.statuses().iter().any(|status| status.protocol.snapshot.0 < 4) {
        tokio::time::sleep(Duration::from_millis(10)).await;
    }
    (cluster, client, applied)
}

/// If the operation is slow, all replicas are then blocked at the same time, and none suspects another.
#[tokio::test(start_paused = true)]
async fn with_a_large_state_the_backups_apply_each_operation_while_the_primary_does() {
    for (bytes, lag) in [(1, 1), (16 << 20, 0)] {
        let (cluster, client, _) = with_snapshot_of(bytes).await;
        client.request(0).await.unwrap();
        for _ in 0..10 {
            yield_now().await;
        }
        assert_eq!(cluster.statuses()[1].protocol.applied.0, 5 - lag, "a state of {bytes} bytes");
    }
}

#[tokio::test(start_paused = true)]
async fn with_a_large_state_the_task_of_a_transport_can_send_the_commit_before_the_primary_applies()
{
    let (cluster, client, applied) = with_snapshot_of(16 << 20).await;
    let (before, (sent, mut to_send)) =
        (applied.load(Ordering::Relaxed), tokio::sync::mpsc::unbounded_channel());
    let _rule = cluster.rule(move |_, _, message| {
        if matches!(message.body, vsr_core::Body::Commit { commit: vsr_core::OpNumber(5), .. }) {
            let _ = sent.send(());
        }
        vsr_replica::Verdict::Deliver
    });
    let transport =
        tokio::spawn(async move { to_send.recv().await.map(|()| applied.load(Ordering::Relaxed)) });
    client.request(0).await.unwrap();
    assert_eq!(transport.await.unwrap(), Some(before));
}

#[test]
fn callers_that_occupy_the_blocking_pool_are_served_across_a_snapshot() {
    let mut runtime = tokio::runtime::Builder::new_multi_thread();
    let runtime = runtime.worker_threads(1).max_blocking_threads(1).enable_time().build().unwrap();
    let cluster = runtime
        .block_on(Cluster::builder(1, Sum::<false>::default).config(config()).start())
        .unwrap();
    let (client, handle) = (cluster.client(), runtime.handle().clone());
    let caller = runtime.spawn_blocking(move || {
        for total in 1..=6 {
            assert_eq!(handle.block_on(client.request(1)), Ok(total));
        }
    });
    runtime.block_on(caller).unwrap();
}

#[tokio::test(start_paused = true)]
async fn a_primary_that_is_cut_off_is_not_ready_while_it_encodes() {
    let gate = Arc::default();
    let cluster =
        Cluster::builder(3, factory::<false>(&gate)).config(config()).start().await.unwrap();
    let (client, _closed) = (cluster.client(), gate.close(&[0]));
    for _ in 0..3 {
        client.request(1).await.unwrap();
    }
    gate.until_waiting(1).await;
    let primary = cluster.handle(ReplicaId(0)).unwrap();
    pass(Duration::from_secs(3)).await;
    assert!(primary.status().is_ready());
    cluster.isolate(ReplicaId(0)).unwrap();
    pass(Duration::from_secs(3)).await;
    assert!(!primary.status().is_ready());
}

#[tokio::test(start_paused = true)]
async fn a_new_client_of_another_replica_is_served_while_the_primary_encodes_a_backup() {
    let (gate, directory) = (Arc::default(), Directory::new());
    let cluster = Cluster::builder(3, factory::<false>(&gate)).start().await.unwrap();
    cluster.client().request(1).await.unwrap();
    let (primary, _closed) = (cluster.handle(ReplicaId(0)).unwrap(), gate.close(&[0]));
    std::fs::create_dir_all(&directory.0).unwrap();
    let file = directory.0.join("backup");
    tokio::spawn(async move { primary.backup(file, |_| ()).await });
    gate.until_waiting(1).await;
    let client = cluster.handle(ReplicaId(1)).unwrap().client();
    let mut ticket = pin!(client.try_submit(1).unwrap());
    pass(Duration::from_secs(2)).await;
    assert_eq!(tokio::time::timeout(Duration::ZERO, ticket.as_mut()).await, Ok(Ok(2)));
}
