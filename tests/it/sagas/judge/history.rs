//! Takes one program through its faults, and judges it by the books.

use super::{
    choices::Choices,
    code::{Job, PADDING, ROOT, Types, effects, is_unit},
    deletions, deploys, expiry,
    group::Group,
    losses, operator,
    program::{Part, is_well_formed},
    teller,
    world::{WORLD, World, world},
};
use crate::group::{SECOND, SagaGroup};
use std::collections::BTreeMap;
use tokio::time::{Instant, sleep};
use vsr_actor::{
    Verdict,
    actors::{
        ActorError, ActorLimits, ActorSystem, Failure, inject::evict_workflows, workflows::*,
    },
};

/// A history that takes more rounds of a second never ends.
pub(super) const ROUNDS_MAX: u32 = 800;

#[derive(Clone, Copy, Debug, PartialEq)]
enum Event {
    Nothing,
    Cancellation,
    /// Of the child with the last key.
    CancelledChild,
    Failover,
    Eviction,
    SmallLimits,
    Hold,
    Discard,
    /// From a backup of this moment, after so many seconds.
    Restore(u32),
}
use Event::*;

const EVENTS: [Event; 10] = [
    Nothing,
    Cancellation,
    CancelledChild,
    Failover,
    Eviction,
    SmallLimits,
    Hold,
    Discard,
    Restore(0),
    Restore(4),
];

#[derive(Clone, Copy, Debug, PartialEq)]
pub(super) enum Starter {
    Caller,
    Transaction,
}

/// When the sagas are looked up again.
#[derive(Clone, Copy, Debug, PartialEq)]
enum Lookup {
    Never,
    AfterExpiry,
    /// The event follows the expiry.
    AfterExpiryAnd(Event),
}
use Lookup::*;

const LOOKUPS: [Lookup; 4] =
    [Never, AfterExpiry, AfterExpiryAnd(Failover), AfterExpiryAnd(Restore(0))];

/// With these, an output is far below the size that an expired saga keeps, near it, or above it.
const PADDINGS: [usize; 3] = [0, 230, 300];

pub(super) struct History {
    pub(super) world: World,
    /// Its deploy, the kinds of its questions, its end, and what follows that.
    pub(super) situations: Vec<String>,
}

/// What has happened so far.
#[derive(Default)]
pub(super) struct Log {
    /// The kinds of the questions that have needed thought.
    pub(super) questions: Vec<String>,
    pub(super) situations: Vec<String>,
    /// How often each saga was told to catch up.
    pub(super) catch_ups: BTreeMap<String, u32>,
}

#[tokio::main(flavor = "current_thread", start_paused = true)]
pub(super) async fn play(program: &[Part], choices: Choices, replicas: usize) -> History {
    WORLD.take();
    world(|world| world.choices = choices);
    evict_workflows(false);

    let mut group = SagaGroup::<Types>::new(replicas, effects()).await;
    // Events then also meet turns and calls in flight.
    let _latency = group.cluster.rule(|_, _, _| Verdict::Delay(SECOND / 100));
    start(&group.system, Job::Run(program.into(), None)).await;

    let mut log = Log::default();
    drive(&mut Group::Plain(&mut group), ROUNDS_MAX, &mut log).await;
    let sagas = judge(&group.system, program, &mut log).await;

    let is_right = world(|world| world.violations.is_empty());
    if is_right && sagas.iter().all(|saga| saga.ended_at.is_some()) {
        look_up_later(&mut group, &sagas, &mut log.situations).await;
    }
    group.stop().await;
    History { world: WORLD.take(), situations: log.situations }
}

/// Compares the results with the books, and returns all sagas.
pub(super) async fn judge(
    system: &ActorSystem,
    program: &[Part],
    log: &mut Log,
) -> Vec<WorkflowInfo> {
    let Log { questions, situations, .. } = log;
    let sagas = sagas(system).await;
    let has_asked = !questions.is_empty();
    situations.append(questions);

    world(World::deliver_late_requests);
    let is_right = operator::standing(system).await == believed(&sagas);
    let is_left = |saga: &WorkflowInfo| saga.ended_at.is_none() && !has_dropped(saga);
    let violations = [
        (sagas.iter().any(is_left), "never ends"),
        (!is_right, "wrong books"),
        (system.stats().await.unwrap().dead_letters > 0, "dead letter"),
        (
            has_asked && is_well_formed(program) && !world(|world| world.may_ask),
            "needless question",
        ),
    ];
    world(|world| {
        world
            .violations
            .extend(violations.into_iter().filter_map(|(holds, name)| holds.then_some(name)))
    });

    for saga in &sagas {
        losses::check(system, &saga.key).await;
        situations.extend(saga.possible_loss.as_ref().map(|_| "a possible loss".into()));
    }

    if !world(|world| world.violations.is_empty()) {
        describe(system, &sagas).await;
    }
    situations
        .extend(sagas.iter().filter(|saga| saga.key == ROOT).map(|saga| saga.status.to_string()));
    sagas
}

async fn start(system: &ActorSystem, job: Job) {
    let starter = world(|world| {
        if !world.choices.has_incidents {
            return Starter::Caller;
        }
        world.padding = world.choices.pick_evenly("padding", &PADDINGS);
        world.choices.pick_evenly("starter", &[Starter::Caller, Starter::Transaction])
    });
    start_by(system, starter, job).await;
}

pub(super) async fn start_by(system: &ActorSystem, starter: Starter, job: Job) {
    match starter {
        Starter::Caller => assert!(system.workflow(ROOT).start(job).await.unwrap()),
        Starter::Transaction => {
            assert!(teller::try_start(system, ROOT, job.clone()).await);
            let is_started = teller::try_start(system, ROOT, job).await;
            world(|world| world.report(is_started, "a transaction takes a taken key"));
        }
    }
}

async fn look_up_later(
    group: &mut SagaGroup<Types>,
    sagas: &[WorkflowInfo],
    situations: &mut Vec<String>,
) {
    let lookup = world(|world| world.choices.pick_evenly("lookup", &LOOKUPS));
    if lookup == Never {
        return;
    }

    expiry::wait(&group.system, sagas).await;
    if let AfterExpiryAnd(event) = lookup {
        cause(&mut Group::Plain(group), event).await;
    }
    expiry::look_up(&group.system, sagas).await;
    situations.push(format!("{lookup:?}"));
}

fn has_dropped(saga: &WorkflowInfo) -> bool {
    saga.stuck.as_ref().is_some_and(|reason| reason.contains("has dropped an undoable"))
}

/// Draws faults and answers questions, until all sagas have ended or the rounds are over.
pub(super) async fn drive(group: &mut Group<'_>, rounds: u32, log: &mut Log) {
    let mut last_choice = None;
    for round in 0..rounds {
        // While nothing else happens, one moment is as good as the next.
        if last_choice != Some(world(|world| (world.choices.count(), world.approvals.len()))) {
            deploys::draw(group, &mut log.situations).await;
            let event = world(|world| world.choices.pick(&format!("round {round}"), &EVENTS));
            let deletion = deletions::draw();
            last_choice = Some(world(|world| (world.choices.count(), world.approvals.len())));
            cause(group, event).await;
            deletions::carry_out(group.system(), deletion, &mut log.situations).await;
        }
        operator::approve(group.system()).await;
        sleep(if round == 0 { SECOND / 2 } else { SECOND }).await;

        let counts = group.system().stats().await.unwrap().workflows[Job::NAME];
        if counts.running + counts.stuck == 0 {
            break;
        } else if counts.stuck > 0 {
            deploys::draw(group, &mut log.situations).await;
            operator::attend(group.system(), log).await;
        }
    }
}

/// Returns all sagas with their results.
pub(super) async fn sagas(system: &ActorSystem) -> Vec<WorkflowInfo> {
    let mut sagas = Vec::new();
    for listed in system.workflows(Job::NAME, None).await.unwrap() {
        sagas.extend(system.workflow::<Job>(listed.key).status().await.unwrap());
    }
    sagas
}

async fn cause(group: &mut Group<'_>, event: Event) {
    let system = group.system().clone();
    world(|world| {
        // A step from before a failover may have begun, and a delay may use up a deadline or a key's lifetime.
        world.may_go_on |= !matches!(event, Nothing | Cancellation | CancelledChild | Eviction);
        world.may_ask |= matches!(event, Hold | Discard | Restore(_));
    });

    match event {
        Nothing => {}
        Cancellation => {
            if system.workflow::<Job>(ROOT).cancel().await.unwrap() {
                world(|world| world.cancelled_at = Some(Instant::now()));
            }
        }
        CancelledChild => {
            let sagas = system.workflows(Job::NAME, None).await.unwrap();
            let key = sagas.into_iter().map(|saga| saga.key).max().unwrap();
            world(|world| world.may_ask |= key.ends_with("undo"));
            match system.cancel_workflow(Job::NAME, &key).await {
                // A stand-in for a lost child takes no input.
                Err(ActorError::Failed(Failure::NoWorkflow))
                    if matches!(group, Group::Archived(_)) => {}
                cancelled => _ = cancelled.unwrap(),
            }
        }
        Failover => group.fail_over().await,
        Eviction => evict_workflows(true),
        SmallLimits => {
            let mut limits = ActorLimits::default();
            limits.state_bytes_max = 2000;
            limits.outputs_max = 8;
            system.set_limits(limits).await.unwrap();
        }
        Hold => {
            system.hold_effects(Some("send")).await.unwrap();
            sleep(60 * SECOND).await;
            system.resume_effects().await.unwrap();
        }
        Discard => {
            if let Some(effect) = system.effects(None).await.unwrap().first() {
                system.discard_effects(Some(effect.id)).await.unwrap();
            }
        }
        Restore(seconds) => match group {
            Group::Plain(group) if !group.is_restored() => restore(group, seconds).await,
            _ => {}
        },
    }
}

/// Follows rule 8, slowly.
async fn restore(group: &mut SagaGroup<Types>, lost_seconds: u32) {
    let attempts = world(|world| world.attempts.len());
    let backup = group.backup().await;
    for _ in 0..lost_seconds {
        operator::approve(&group.system).await;
        sleep(SECOND).await;
    }

    group.restore(backup).await;
    // The replays say again what the restored sagas rely on.
    world(|world| world.basis.clear());
    world(|world| world.lost = world.attempts[attempts..].into());
    group.system.resume_effects().await.unwrap();
    sleep(15 * SECOND).await;

    if world(|world| !world.lost.is_empty()) {
        group.system.question_saga(Job::NAME, ROOT).await.unwrap();
    }
    group.system.release_sagas().await.unwrap();
}

/// Returns the work for which the results vouch.
pub(super) fn believed(sagas: &[WorkflowInfo]) -> BTreeMap<String, i64> {
    let units = sagas.iter().filter(|saga| is_unit(&saga.key));
    let outputs = units.filter_map(|saga| saga.output.as_ref());
    outputs
        .flat_map(|output| output.decode::<Vec<String>>().unwrap())
        .filter(|name| !name.starts_with(PADDING))
        .map(|name| (name, 1))
        .collect()
}

async fn describe(system: &ActorSystem, sagas: &[WorkflowInfo]) {
    println!("standing: {:?}", operator::standing(system).await);
    for saga in sagas {
        println!("{} is {}: {:?} {:?}", saga.key, saga.status, saga.error, saga.stuck);
        if let Some(loss) = &saga.possible_loss {
            println!("  a possible loss: {loss}");
        }
        let timeline = system.workflow_timeline(Job::NAME, &saga.key).await.unwrap().unwrap();
        for entry in timeline.entries.iter().take(30) {
            let time = (entry.started_at - saga.started_at) / 1_000_000;
            println!("  {time} ms: {entry} {}", entry.error.as_deref().unwrap_or_default());
        }
    }
}
