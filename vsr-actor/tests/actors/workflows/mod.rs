//! Workflows in a group. Each test brings its own code for one type.
#![expect(deprecated, reason = "workflows with undo actions must keep working")]

mod attention;
mod backups;
mod calls;
mod cancellation;
mod cart;
mod changed_reasons;
mod children;
mod code;
mod commit;
mod deploys;
mod dropped;
mod journal;
mod keys;
mod limits;
mod lookahead;
mod operators;
mod order;
mod parcel;
mod reasons;
mod refunds;
mod replayed_state;
mod resolving;
mod retries;
mod running;
mod settings;
mod signal_with_start;
mod signals;
mod state;
mod state_encodings;
mod stored;
mod undo;
mod update_queue;
mod updates;
mod upgrades;
mod waits;

use super::*;
use std::{marker::Send, sync::Mutex};
use vsr_actor::actors::{ActorTypes, EffectConfig, Retry, workflows::*};

const HOUR: Duration = Duration::from_secs(3600);
const DAY: Duration = Duration::from_secs(24 * 3600);

#[derive(Debug, Serialize, Deserialize)]
pub(super) struct Flow(pub(super) u64);

impl Workflow for Flow {
    const NAME: &str = "flow";
    const RETENTION: Duration = HOUR;
    type Signal = String;
    type Output = String;
}

type Cx = WorkflowContext<Flow>;
type Ended = Result<String, WorkflowError>;
pub(super) type FlowTypes = (Probe, Counter, Run<Flow>);
pub(super) type Flows = Actors<FlowTypes>;

/// The workflows of single modules, which share one group type.
type OtherFlowTypes = (
    Run<keys::Invoice>,
    Run<parcel::Parcel>,
    Run<replayed_state::Tab>,
    Run<resolving::Purchase>,
    Run<running::Lookup>,
);

/// An actor that can reply with an error. The tests mock its handler.
#[derive(Default, Serialize, Deserialize)]
struct Wallet;

impl Actor for Wallet {
    const NAME: &str = "wallet";
    type Message = u64;
    type Reply = Result<(), String>;

    fn handle_commit(&mut self, _: &mut ActorContext<Self>, _: u64) -> Self::Reply {
        Ok(())
    }
}

/// What the steps have done, as the outside world sees it.
#[derive(Clone, Default)]
struct World(Arc<Mutex<Vec<(&'static str, String)>>>);

impl World {
    /// Starts a step whose attempts take a second each, and fail until the one with this number.
    fn step(&self, cx: &Cx, name: &'static str, succeeds_at: u32) -> Pending<()> {
        let world = self.clone();
        cx.step(name, async move |attempt| {
            world.0.lock().unwrap().push((name, attempt.key));
            sleep(SECOND).await;
            if attempt.number >= succeeds_at { Ok(()) } else { Err("down".into()) }
        })
    }

    fn undo(&self, cx: &Cx, name: &'static str) {
        let world = self.clone();
        cx.undo(move |cx| world.step(&cx, name, 1));
    }

    /// Starts the step "charge", with the step "refund" tied to it.
    fn charge(&self, cx: &Cx) -> Pending<()> {
        let world = self.clone();
        self.step(cx, "charge", 1).undo(cx, move |cx, _| world.step(&cx, "refund", 1))
    }

    fn names(&self) -> Vec<&'static str> {
        self.0.lock().unwrap().iter().map(|(name, _)| *name).collect()
    }

    fn keys(&self, name: &str) -> Vec<String> {
        self.0
            .lock()
            .unwrap()
            .iter()
            .filter(|it| it.0 == name)
            .map(|(_, key)| key.clone())
            .collect()
    }

    fn effects<F>(&self, code: impl Fn(u64, Cx, World) -> F + Send + Sync + 'static) -> Effects
    where
        F: Future<Output = Ended> + Send + 'static,
    {
        let world = self.clone();
        Effects::new().workflow(move |Flow(input), cx| code(input, cx, world.clone()))
    }
}

/// A group that runs one test's code for [`Flow`].
struct FlowGroup {
    group: Group<FlowTypes>,
    world: World,
}

impl Deref for FlowGroup {
    type Target = Group<FlowTypes>;

    fn deref(&self) -> &Self::Target {
        &self.group
    }
}

/// Idle hours pass quickly.
fn patient() -> Config {
    let mut config = config();
    config.idle_heartbeat_interval = Some(100 * SECOND);
    config
}

/// Starts three replicas whose timers are the same in every run.
async fn seeded_group<T: ActorTypes>() -> Group<T> {
    let mut config = patient();
    config.seed = Some(7);
    Group::start(3, config).await
}

impl FlowGroup {
    async fn start<F>(code: impl Fn(u64, Cx, World) -> F + Send + Sync + 'static) -> Self
    where
        F: Future<Output = Ended> + Send + 'static,
    {
        let mut group = Group::start(3, patient()).await;
        let world = World::default();
        group.deploy(world.effects(code));
        Self { group, world }
    }

    /// Replaces the runner, and with it all futures.
    fn deploy(&mut self, effects: Effects) {
        self.group.deploy(effects);
    }

    async fn begin(&self, key: &str, input: u64) -> WorkflowRef<Flow> {
        let flow = self.system.workflow(key);
        assert_eq!(flow.start(Flow(input)).await, Ok(true));
        flow
    }

    async fn result(&self, input: u64) -> Ended {
        ended(&self.begin(&input.to_string(), input).await).await
    }

    async fn operations(&self, key: &str) -> Vec<String> {
        let timeline = self.system.workflow_timeline("flow", key).await.unwrap().unwrap();
        timeline.entries.iter().map(ToString::to_string).collect()
    }

    /// Returns why a workflow is stuck, once it is.
    async fn stuck(&self, key: &str) -> String {
        let run = self.system.actor::<Run<Flow>>(key);
        timeout(60 * SECOND, run.wait_until(|it| it.status() == Some(WorkflowStatus::Stuck)))
            .await
            .unwrap()
            .unwrap();
        self.system.workflow::<Flow>(key).status().await.unwrap().unwrap().stuck.unwrap()
    }
}

async fn ended(flow: &WorkflowRef<Flow>) -> Ended {
    timeout(700 * SECOND, flow.result()).await.expect("the workflow ends").unwrap()
}

/// Waits until the workflow needs an operator's decision about its undo actions, and returns the reason.
async fn pending_decision(flow: &WorkflowRef<Flow>) -> String {
    let result = ended(flow).await;
    let Err(WorkflowError::UndoFailed(reason)) = result else {
        panic!("expected a failed undo, got {result:?}")
    };
    assert!(flow.status().await.unwrap().unwrap().needs_decision, "{reason}");
    reason
}

/// Awaits the operation, or drops it after the limit or a cancellation.
async fn within(cx: &Cx, limit: Duration, operation: Pending<()>) -> Result<(), WorkflowError> {
    tokio::select! {
        biased;
        result = operation => result,
        result = cx.sleep(limit) => result.and(Err("timed out".into())),
    }
}

fn done() -> Ended {
    Ok("done".into())
}

#[track_caller]
fn assert_contains(text: &str, part: &str) {
    assert!(text.contains(part), "{part:?} is missing from {text:?}");
}

/// Makes enough calls for every replica to take a snapshot.
pub(super) async fn pass_snapshots(system: &ActorSystem) {
    for _ in 0..100 {
        system.run("nobody", [Delete]).await;
    }
    sleep(SECOND).await;
}
