//! Lets ended sagas expire, and then asks about them in every way. Each answer must be the one that the books have confirmed.

use super::{
    code::{Job, is_unit},
    losses, operator, teller,
    world::world,
};
use crate::group::SECOND;
use std::time::Duration;
use tokio::time::{advance, sleep, timeout};
use vsr_actor::{
    RequestError,
    actors::{
        ActorLimits, Failure,
        prelude::*,
        workflows::{saga::QuestionKind, *},
    },
};

/// The largest output that an expired saga keeps.
const OUTPUT_BYTES_MAX: usize = 256;

/// A lookup that takes longer waits for a saga that is not running.
const PATIENCE: Duration = Duration::from_secs(10);

type Lookup = Result<Result<Vec<String>, WorkflowError>, ActorError>;

/// Waits until all sagas have expired. A possible loss must first be dismissed.
pub(super) async fn wait(system: &ActorSystem, sagas: &[WorkflowInfo]) {
    // A jump saves the heartbeats of a day.
    advance(Job::RETENTION).await;
    sleep(PATIENCE).await;

    let listed = system.workflows_needing_operator(Job::NAME, None).await.unwrap().rows;
    for saga in sagas.iter().filter(|saga| saga.possible_loss.is_some()) {
        let is_listed =
            listed.iter().any(|row| row.key == saga.key && row.possible_loss == saga.possible_loss);
        report(!is_listed, "a possible loss expires");
        losses::dismiss(system, saga).await;
    }

    sleep(SECOND).await;
    report(!system.workflows(Job::NAME, None).await.unwrap().is_empty(), "never expires");
}

/// `sagas` describes them as they were before they expired.
pub(super) async fn look_up(system: &ActorSystem, sagas: &[WorkflowInfo]) {
    // A parent's journal holds the whole input of its child.
    system.set_limits(ActorLimits::default()).await.unwrap();

    let books = operator::standing(system).await;
    let attempts = world(|world| world.attempts.len());

    for saga in sagas {
        // An operator may have settled it before its code has seen the input.
        let Some(job) = world(|world| world.inputs.get(&saga.key).cloned()) else { continue };

        check_outcome(system, saga, &job).await;
        check_key(system, &saga.key, &job).await;
        if is_unit(&saga.key) {
            check_parent(system, saga, job).await;
        }
    }

    let has_sent = world(|world| world.attempts.len()) > attempts;
    report(has_sent || operator::standing(system).await != books, "works after its expiry");
}

fn report(holds: bool, violation: &'static str) {
    world(|world| world.report(holds, violation));
}

fn expected_result(saga: &WorkflowInfo) -> Lookup {
    match &saga.output {
        Some(output) if output.len() > OUTPUT_BYTES_MAX => Err(RequestError::ReplyGone.into()),
        Some(output) => Ok(Ok(output.decode().unwrap())),
        None => Ok(Err(saga.error.clone().unwrap())),
    }
}

async fn check_outcome(system: &ActorSystem, saga: &WorkflowInfo, job: &Job) {
    let workflow = system.workflow::<Job>(&saga.key);
    let summary = |info: &WorkflowInfo| (info.status, info.started_at, info.ended_at);
    let status = workflow.status().await.unwrap();
    report(status.as_ref().map(summary) != Some(summary(saga)), "forgets a status");

    let expected = Ok(expected_result(saga));
    report(timeout(PATIENCE, workflow.result()).await != expected, "forgets a result");
    report(timeout(PATIENCE, workflow.run(job.clone())).await != expected, "a repeat differs");
}

async fn check_key(system: &ActorSystem, key: &str, job: &Job) {
    let workflow = system.workflow::<Job>(key);
    report(workflow.start(job.clone()).await != Ok(false), "starts a taken key");

    let other = Job::Refund(vec!["other work".into()]);
    let is_refused = workflow.start(other).await == Err(Failure::WorkflowKeyReused.into());
    report(!is_refused, "starts a taken key");

    report(teller::try_start(system, key, job.clone()).await, "a transaction takes a taken key");
}

/// Starts a parent that names the saga as its independent child.
async fn check_parent(system: &ActorSystem, saga: &WorkflowInfo, job: Job) {
    let key = format!("audit of {}", saga.key);
    let audit = Job::Audit(saga.key.clone(), Box::new(job));
    system.workflow(&key).start(audit).await.unwrap();
    sleep(SECOND).await;

    let Timeline { info, question, .. } =
        system.workflow_timeline(Job::NAME, &key).await.unwrap().unwrap();
    let output = info.output.map(|output| output.decode::<Vec<String>>().unwrap());
    let asks = question.is_some_and(|question| question.kind == QuestionKind::Unknown);
    match expected_result(saga) {
        Ok(Ok(names)) => report(output != Some(names), "a parent misses an outcome"),
        Ok(Err(_)) => report(info.status != WorkflowStatus::Failed, "a parent misses an outcome"),
        Err(_) => report(!asks, "takes an expired child for failed"),
    }
}
