//! Callers and replicas are separate tasks, and a caller needs no tokio runtime.

use crate::common::{Ask, Journal, add, block_on, cluster, cluster_with, is_pending};
use std::{
    pin::pin,
    sync::{Arc, Mutex, mpsc},
    time::{Duration, Instant},
};
use tokio::{runtime::Runtime, task};
use vsr_replica::{
    CallError, Cluster, Commit, Config, HandleCall, Next, Outcome, Record, ReplicaId, ReplyToken,
    RequestError, StateMachine, VsrServer, observe::Event,
};

/// Records which tasks apply its operations, and stays busy for as long as an operation says.
#[derive(Default, serde::Serialize, serde::Deserialize)]
struct Busy {
    #[serde(skip)]
    tasks: Arc<Mutex<Vec<Option<task::Id>>>>,
}

impl StateMachine for Busy {
    type Operation = Duration;
    type Reply = ();

    fn handle_commit(&mut self, _: &Commit, time: Duration) {
        self.tasks.lock().expect("nothing panics").push(task::try_id());
        let began = Instant::now();
        while began.elapsed() < time {
            std::hint::spin_loop();
        }
    }
}

impl VsrServer for Busy {}

impl HandleCall<u8> for Busy {
    type Answer = u8;

    fn handle_call(
        &mut self,
        call: u8,
        from: ReplyToken<u8>,
        _: &mut vsr_replica::Context<Self>,
    ) -> Next {
        from.reply(call);
        Next::Wait
    }
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn operations_are_applied_only_on_the_task_of_the_replica() {
    let tasks = Arc::<Mutex<Vec<_>>>::default();
    let seen = tasks.clone();
    let cluster =
        Cluster::in_process(1, move || Busy { tasks: seen.clone() }).await.expect("it starts");
    let client = cluster.client();
    for _ in 0..200 {
        client.request(Duration::ZERO).await.expect("the group is healthy");
    }
    let mut tasks = tasks.lock().expect("nothing panics").clone();
    tasks.dedup();
    assert!(matches!(tasks[..], [Some(_)]), "{tasks:?}");
}

/// Otherwise a loop of requests would starve the other branches of its `select!`, and the other tasks.
#[tokio::test(start_paused = true)]
async fn every_request_gives_up_its_thread() {
    let cluster = cluster(3).await;
    let client = cluster.client();
    for item in 1..=200 {
        let mut request = pin!(add(&client, item));
        assert!(is_pending(request.as_mut()).await, "request {item}");
        assert_eq!(request.await, Ok(item));
    }
}

#[tokio::test(start_paused = true)]
async fn read_after_at_a_backup_does_not_wait_for_a_heartbeat() {
    let cluster = cluster(3).await;
    let (writer, reader) =
        (cluster.client(), cluster.handle(ReplicaId(2)).expect("it runs").client());
    for item in 1..=3 {
        add(&writer, item).await.expect("the group is healthy");
        let began = tokio::time::Instant::now();
        let seen = reader.read_after(writer.token(), |journal| journal.items().len() as u64).await;
        assert_eq!((seen, began.elapsed()), (Ok(item), Duration::ZERO));
    }
}

#[test]
fn a_plain_thread_can_use_a_client_and_learns_when_the_runtime_is_gone() {
    let (runtime, mut config) = (Runtime::new().expect("there are threads"), Config::default());
    config.replicated.window = 1;
    config.client.deadline = Duration::from_secs(600);
    let cluster = runtime.block_on(cluster_with(3, config));
    let client = cluster.client();
    assert_eq!(block_on(add(&client, 1)), Ok(1));
    assert_eq!(block_on(client.read_linearizable(Journal::clone)), Ok([1].into_iter().collect()));

    cluster.ids().iter().for_each(|id| cluster.isolate(*id).expect("it runs"));
    let hurried = client.with_deadline(Duration::from_millis(5));
    let request = block_on(client.submit(Ask::Add(2))).expect("the window is empty").id();
    assert!(matches!(block_on(hurried.request(Ask::Read)), Err(RequestError::Overloaded { .. })));
    assert!(matches!(block_on(hurried.submit(Ask::Read)), Err(RequestError::Overloaded { .. })));
    assert!(matches!(block_on(hurried.resolve(request)), Err(RequestError::Deadline { .. })));
    assert!(matches!(
        block_on(hurried.read_linearizable(|_| ())),
        Err(RequestError::NoPrimary { .. })
    ));

    drop(runtime);
    let stopped = RequestError::Stopped { outcome: Outcome::NotExecuted };
    assert_eq!(block_on(add(&client, 3)), Err(stopped.clone()));
    assert_eq!(block_on(client.submit(Ask::Read)).err(), Some(stopped.clone()));
    assert_eq!(block_on(client.read_stale(|_| ())).err(), Some(stopped));
}

#[test]
fn a_read_in_block_on_fails_without_a_panic_when_the_runtime_shuts_down() {
    let runtime = Runtime::new().expect("there are threads");
    let cluster = runtime.block_on(cluster(1));
    let (client, handle) = (cluster.client(), runtime.handle().clone());
    runtime.block_on(cluster.crash(ReplicaId(0))).expect("it runs");
    let mut read = pin!(client.read_stale(|_| ()));
    assert!(handle.block_on(is_pending(read.as_mut())));
    drop(runtime);
    assert_eq!(
        handle.block_on(read).err(),
        Some(RequestError::Stopped { outcome: Outcome::NotExecuted })
    );
}

#[test]
fn a_plain_thread_can_call_a_server() {
    let runtime = Runtime::new().expect("there are threads");
    let cluster = runtime.block_on(Cluster::servers(1, Busy::default)).expect("it starts");
    let server = cluster.handle(ReplicaId(0)).expect("it runs").server();
    assert_eq!(block_on(server.call_timeout(7, Duration::from_secs(600))), Ok(7));
    drop(runtime);
    assert_eq!(block_on(server.call(7)), Err(CallError::Stopped));
}

#[tokio::test]
async fn a_slow_operation_is_reported() {
    let (report, reports) = mpsc::channel();
    let observer = move |record: &Record<'_>| {
        if let Event::CallbackSlow { callback: "handle_commit", duration, .. } = record.event {
            report.send(*duration).expect("the test listens");
        }
    };
    let cluster =
        Cluster::builder(1, Busy::default).observer(observer).start().await.expect("it starts");
    let (client, slow) =
        (cluster.client(), Config::default().slow_callback + Duration::from_millis(1));
    for time in [slow, Duration::ZERO] {
        client.request(time).await.expect("the group is healthy");
    }
    assert!(reports.try_iter().any(|duration| duration >= slow));
}

#[tokio::test(start_paused = true)]
async fn with_a_paused_clock_a_slow_operation_does_not_change_the_run() {
    let mut failovers = Vec::new();
    for time in [Duration::ZERO, Config::default().heartbeat_interval * 3 / 2] {
        let cluster = Cluster::builder(3, Busy::default).seed(1).start().await.expect("it starts");
        cluster.client().request(time).await.expect("the group is healthy");
        cluster.await_convergence().await.expect("the group is healthy");
        let primary = cluster.primary().await.expect("the group is healthy");
        cluster.crash(primary).await.expect("it runs");
        let crashed = tokio::time::Instant::now();
        cluster.primary().await.expect("the others take over");
        failovers.push(crashed.elapsed());
    }
    assert_eq!(failovers[0], failovers[1]);
}
