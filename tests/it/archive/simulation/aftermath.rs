//! Watches a group whose troubles are over: first under load, and then idle.

use super::{
    plan::Plan,
    verdict::{Rule, Situations, Verdict},
};
use crate::world::{ArchivedGroup, HOUR, MINUTE, SECOND, Subject};
use std::{collections::HashSet, time::Duration};
use tokio::time::sleep;
use vsr_actor::archive::Report;
use vsr_test_support::Wait;

/// A request may still hang for its timeout of 20 s, and then a gap needs a base.
const RECOVERY: Wait = Wait::every(SECOND).at_most(Duration::from_secs(45));

/// The most that a healthy archive lacks.
const LAG_MAX: Duration = Duration::from_secs(2);

/// A few trips through the network.
const CALL_TIME_MAX: Duration = Duration::from_millis(50);

pub(super) async fn watch<S: Subject>(
    group: &ArchivedGroup<S>,
    plan: &Plan,
    situations: &mut Situations,
) -> Verdict {
    let under_load = catches_up(group).await;
    group.customers.set_active(false);
    let resumed = effects_resume(group).await;
    under_load.and(resumed)?;

    if plan.spares_group {
        situations.insert("only troubles of the store".into());
        is_undisturbed(group)?;
    }

    writers_agree(group).await?;
    // With a short interval, the proofs alone make many requests.
    if plan.settings.writer.base_interval > HOUR {
        is_quiet(group, situations).await?;
    }
    Ok(())
}

async fn archive_end<S: Subject>(group: &ArchivedGroup<S>) -> u64 {
    group.listing().await.map_or(0, |listing| listing.end())
}

async fn catches_up<S: Subject>(group: &ArchivedGroup<S>) -> Verdict {
    let primary = group.primary().await.id();
    let goal = group.call().await;
    let has_goal =
        async || group.report(primary).restorable.filter(|restorable| restorable.op >= goal);
    let is_reached = RECOVERY.try_until_some(has_goal).await.is_some();
    Rule::CatchesUp.require(is_reached, || format!("{goal} is missing: {:?}", group.reports()))?;

    for _ in 0..4 {
        let op = group.call().await;
        sleep(LAG_MAX).await;

        let end = archive_end(group).await;
        Rule::CatchesUp
            .require(end >= op, || format!("it has {end} of {op}: {:?}", group.reports()))?;
    }
    Ok(())
}

async fn effects_resume<S: Subject>(group: &ArchivedGroup<S>) -> Verdict {
    // The last calls are still on their way.
    sleep(SECOND).await;
    let client = group.primary().await.client();
    let unfinished = async || client.read_linearizable(S::unfinished).await.unwrap();

    let are_done = RECOVERY.try_until_some(async || (unfinished().await == 0).then_some(())).await;
    let count = unfinished().await;
    Rule::EffectsResume.require(are_done.is_some(), || format!("{count} effects still wait"))
}

/// The troubles of the store delay no call, and cost no effect its only attempt.
fn is_undisturbed<S: Subject>(group: &ArchivedGroup<S>) -> Verdict {
    let slowest = group.customers.slowest();
    Rule::CommitsDoNotWait
        .require(slowest <= CALL_TIME_MAX, || format!("a call took {slowest:?}"))?;

    let requested: usize = (1..=group.customers.calls()).map(S::effects_of).sum();
    let arrivals = group.receiver.arrivals();
    let arrived = arrivals.iter().map(|arrival| &arrival.key).collect::<HashSet<_>>().len();
    Rule::EffectsResume
        .require(arrived == requested, || format!("{arrived} of {requested} arrived"))
}

/// Each replica must come to report the truth, or else it would raise a false alarm.
async fn writers_agree<S: Subject>(group: &ArchivedGroup<S>) -> Verdict {
    let is_content = |report: &Report| {
        report.restorable.is_some_and(|restorable| restorable.op == group.commit())
            && report.lag.is_zero()
            && report.proved_at.is_some()
            && report.failure.is_none()
            && report.damage.is_none()
    };

    let all_content = async || group.reports().iter().all(is_content).then_some(());
    let have_agreed = RECOVERY.at_most(2 * MINUTE).try_until_some(all_content).await.is_some();
    Rule::CatchesUp.require(have_agreed, || format!("at {}: {:?}", group.commit(), group.reports()))
}

async fn is_quiet<S: Subject>(group: &ArchivedGroup<S>, situations: &mut Situations) -> Verdict {
    let commit = group.commit();
    // A proof that a stale listing has misled asks again after a minute, and the others learn of it after another.
    sleep(2 * MINUTE + 10 * SECOND).await;
    group.bucket.take_requests();
    sleep(MINUTE).await;

    // Actors have timers of their own.
    if group.commit() > commit {
        return Ok(());
    }
    situations.insert("an idle group".into());
    let requests = group.bucket.take_requests();
    Rule::IdleIsQuiet.require(requests.total() == 0, || format!("{requests:?} in a minute"))
}
