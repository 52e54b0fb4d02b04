//! Repairing or deleting a culprit takes effect without a restart, while its thread still hangs. A hang ends
//! no process, so each test runs a single replica in the test's process.

use crate::{
    application::Bank,
    fault::{CULPRIT, Fault, culprit, is_thread_of_handlers},
    group::POLL_INTERVAL,
    server::{TIMEOUT, config, is_replica_process},
};
use std::{
    ops::RangeInclusive,
    sync::atomic::{AtomicU64, Ordering::Relaxed},
    thread,
};
use vsr_actor::{
    Handle, InProcessNetwork, ReplicaBuilder, ReplicaId,
    actors::{
        Failure,
        prelude::*,
        reads::{Index, Reads},
        workflows::{Workflow, WorkflowContext, WorkflowError},
    },
};
use vsr_test_support::{Directory, PATIENCE, Wait};

const WAIT: Wait = Wait::every(POLL_INTERVAL);

#[derive(Clone, Copy, Debug, Default, PartialEq, Serialize, Deserialize)]
pub(crate) enum Reading {
    #[default]
    Empty,
    Valid(u64),
    HangsUpgrade,
    HangsIndex,
    /// Like `HangsIndex`, and adds to [`COUNTED_HANGS`].
    CountsHangs,
    RequestsTaskId,
    HasTaskId,
    /// Its index returns, but only after the timeout.
    SlowsIndex,
    /// Sends `SlowsIndex` to this many gauges.
    Spreads(usize),
}

static COUNTED_HANGS: AtomicU64 = AtomicU64::new(0);

/// How often a handler has run for `SlowsIndex`, including the runs whose results were discarded.
static SLOW_RUNS: AtomicU64 = AtomicU64::new(0);

#[derive(Default, Serialize, Deserialize)]
pub(crate) struct Gauge {
    reading: Reading,
    /// Differs for each call of `upgrade`.
    upgrade_id: u64,
}

impl Actor for Gauge {
    const NAME: &str = "gauge";
    type Message = Reading;
    type Reply = ();

    fn handle_commit(&mut self, cx: &mut ActorContext<Self>, reading: Reading) {
        self.reading = reading;
        match reading {
            Reading::RequestsTaskId => cx.effect(ReadTaskId),
            Reading::SlowsIndex => _ = SLOW_RUNS.fetch_add(1, Relaxed),
            Reading::Spreads(count) => {
                (0..count).for_each(|number| cx.send::<Self>(culprit(number), Reading::SlowsIndex));
            }
            _ => {}
        }
    }

    fn upgrade(&mut self, _: RangeInclusive<u32>) {
        static NEXT_ID: AtomicU64 = AtomicU64::new(1);

        // It passes its trial, which runs on another thread.
        hang_if(self.reading == Reading::HangsUpgrade && is_thread_of_handlers());
        self.upgrade_id = NEXT_ID.fetch_add(1, Relaxed);
    }

    fn reads() -> Reads<Self> {
        // In the replica processes, the only index is the one with the planted bug.
        if is_replica_process() { Reads::new() } else { Reads::new().index::<ByValue>() }
    }
}

struct ByValue;

impl Index for ByValue {
    const NAME: &str = "by-value";
    type Actor = Gauge;
    type Key = u64;

    fn keys(_: &str, gauge: &Gauge) -> impl IntoIterator<Item = u64> {
        COUNTED_HANGS.fetch_add(u64::from(gauge.reading == Reading::CountsHangs), Relaxed);
        hang_if(matches!(gauge.reading, Reading::HangsIndex | Reading::CountsHangs));
        if gauge.reading == Reading::SlowsIndex {
            thread::sleep(TIMEOUT * 3 / 2);
        }

        if let Reading::Valid(value) = gauge.reading { Some(value) } else { None }
    }
}

#[derive(Serialize, Deserialize)]
struct ReadTaskId;

impl Effect for ReadTaskId {
    const NAME: &str = "read-task-id";
    type Actor = Gauge;
    type Output = bool;

    fn into_message(self, has_id: Result<bool, GaveUp>) -> Option<Reading> {
        Some(if matches!(has_id, Ok(true)) { Reading::HasTaskId } else { Reading::Empty })
    }
}

#[derive(Serialize, Deserialize)]
pub(crate) struct Calibration {
    hangs: bool,
}

impl Workflow for Calibration {
    const NAME: &str = "calibration";
    type Signal = ();
    type Output = ();
}

async fn calibrate(
    calibration: Calibration,
    _: WorkflowContext<Calibration>,
) -> Result<(), WorkflowError> {
    hang_if(calibration.hangs);
    Ok(())
}

fn hang_if(condition: bool) {
    if condition {
        Fault::Hang.strike();
    }
}

async fn start<const VERSION: u32>(directory: &Directory) -> (Handle<Bank<VERSION>>, ActorSystem) {
    let id = ReplicaId(0);
    let (transport, _) = InProcessNetwork::default().connect(id, 1);
    let builder = ReplicaBuilder::new(id, [id], Bank::<VERSION>::default()).transport(transport);
    let replica = builder.config(config()).data_dir(directory.join("data")).start().await.unwrap();
    WAIT.until("the version is active", async || replica.members().now.version == VERSION).await;

    let system = ActorSystem::new(replica.client()).with_deadline(PATIENCE);
    (replica, system)
}

/// Sorts after the culprits, so that a migration reaches it last.
const BYSTANDER: &str = "zoe";

/// Stores culprits and a bystander in version 1, and returns when the migration to version 2 has ended.
async fn deploy_hanging_upgrade(
    directory: &Directory,
    culprits: usize,
) -> (Handle<Bank<2>>, ActorSystem) {
    let (replica, system) = start::<1>(directory).await;
    for key in (0..culprits).map(culprit) {
        system.actor::<Gauge>(key).request(Reading::HangsUpgrade).await.unwrap();
    }
    system.actor::<Gauge>(BYSTANDER).request(Reading::Valid(1)).await.unwrap();
    replica.shutdown().await.unwrap();

    let (replica, system) = start::<2>(directory).await;
    // The first result of version 2 starts the migration.
    system.actor::<Gauge>("ada").request(Reading::Empty).await.unwrap();
    WAIT.until("the migration ends", async || system.stats().await.unwrap().migrations.is_empty())
        .await;

    (replica, system)
}

/// Returns whether the bystander's upgrade is stored. Until then, each read calls `upgrade` again.
async fn is_bystander_migrated(system: &ActorSystem) -> bool {
    let bystander = system.actor::<Gauge>(BYSTANDER);
    let first = bystander.state().await.unwrap().0;
    let second = bystander.state().await.unwrap().0;
    first.upgrade_id == second.upgrade_id
}

/// Takes several seconds, because only the replica's next scan of its actors restarts the migration.
#[tokio::test]
async fn a_migration_resumes_after_its_culprits_are_deleted() {
    const CULPRITS: usize = 10;

    let directory = Directory::default();
    let (_replica, system) = deploy_hanging_upgrade(&directory, CULPRITS).await;
    assert!(!is_bystander_migrated(&system).await, "the culprits have not stopped the migration");

    for key in (0..CULPRITS).map(culprit) {
        assert!(system.delete_actor(Gauge::NAME, &key).await.unwrap());
    }

    WAIT.until("the bystander is migrated", async || is_bystander_migrated(&system).await).await;
}

#[tokio::test]
async fn an_actor_that_is_recreated_after_a_hanging_upgrade_handles_calls() {
    let directory = Directory::default();
    let (_replica, system) = deploy_hanging_upgrade(&directory, 1).await;
    let gauge = system.actor::<Gauge>(culprit(0));
    assert_eq!(
        gauge.request(Reading::Empty).await,
        Err(Failure::TimedOut { after: TIMEOUT }.into())
    );

    assert!(system.delete_actor(Gauge::NAME, &culprit(0)).await.unwrap());

    gauge.request(Reading::Valid(1)).await.expect("the first call creates the actor");
    gauge.request(Reading::Valid(2)).await.expect("the second call loads the new state");
}

#[tokio::test]
async fn an_index_recovers_after_its_culprit_is_repaired() {
    let directory = Directory::default();
    let (_replica, system) = start::<1>(&directory).await;
    let gauge = system.actor::<Gauge>(CULPRIT);
    let failed_actors = async || system.stats().await.unwrap().indexes[0].failed_actors;

    gauge.request(Reading::HangsIndex).await.expect("a hanging index fails no call");
    assert_eq!(failed_actors().await, 1);

    gauge.request(Reading::Valid(1)).await.unwrap();
    assert_eq!(failed_actors().await, 0);
}

#[tokio::test]
async fn an_index_that_hangs_for_many_actors_takes_nine_timeouts() {
    let directory = Directory::default();
    let (_replica, system) = start::<1>(&directory).await;
    for key in (0..20).map(culprit) {
        system.actor::<Gauge>(key).request(Reading::CountsHangs).await.unwrap();
    }

    assert_eq!(COUNTED_HANGS.load(Relaxed), 9);
    assert_eq!(system.stats().await.unwrap().indexes[0].failed_actors, 20);
}

#[tokio::test]
async fn a_slow_index_does_not_make_earlier_deliveries_run_again_and_again() {
    const CULPRITS: usize = 10;
    // A run that times out, one without the index, and one to spare.
    const RUNS_MAX: u64 = 3 * CULPRITS as u64;

    let directory = Directory::default();
    let (_replica, system) = start::<1>(&directory).await;
    system.actor::<Gauge>(BYSTANDER).request(Reading::Spreads(CULPRITS)).await.unwrap();

    WAIT.until("each culprit has its message", async || {
        let gauges = system.stats().await.unwrap().actors[Gauge::NAME];
        let runs = SLOW_RUNS.load(Relaxed);
        assert!(runs <= RUNS_MAX, "{runs} runs for {CULPRITS} messages");
        gauges == 1 + CULPRITS as u64
    })
    .await;
}

#[tokio::test]
async fn a_new_run_completes_under_the_key_of_a_deleted_workflow_that_hangs() {
    let directory = Directory::default();
    let (replica, system) = start::<1>(&directory).await;
    tokio::spawn(Effects::new().workflow(calibrate).run(replica));
    let workflow = system.workflow::<Calibration>(CULPRIT);
    let counts =
        async || system.stats().await.unwrap().workflows.remove(Calibration::NAME).unwrap();

    assert!(workflow.start(Calibration { hangs: true }).await.unwrap());
    WAIT.until("the first run is stuck", async || counts().await.stuck == 1).await;
    system.delete_workflow(Calibration::NAME, CULPRIT).await.unwrap();

    assert!(workflow.start(Calibration { hangs: false }).await.unwrap());
    WAIT.until("the second run stops", async || counts().await.running == 0).await;

    let counts = counts().await;
    assert_eq!((counts.completed, counts.stuck), (1, 0));
}

/// Effects run on their own threads to isolate hangs, and `tokio::task::id` panics outside of a task.
#[tokio::test]
async fn an_effect_has_a_tokio_task_id() {
    let directory = Directory::default();
    let (replica, system) = start::<1>(&directory).await;
    let effects =
        Effects::new().on(|_: ReadTaskId, _| async { Ok(tokio::task::try_id().is_some()) });
    tokio::spawn(effects.run(replica));

    let gauge = system.actor::<Gauge>("ada");
    let reading = async || gauge.state().await.unwrap().0.reading;
    gauge.request(Reading::RequestsTaskId).await.unwrap();

    WAIT.until("the effect returns", async || reading().await != Reading::RequestsTaskId).await;
    assert_eq!(reading().await, Reading::HasTaskId);
}
