//! Takes one program through its faults and through a restore from the archive: after a disaster, or as a rewind.

use super::{
    choices::Choices,
    code::{Job, Types, effects, is_unit},
    group::Group,
    history::{self, History, Log, ROUNDS_MAX, Starter},
    program::Part,
    records, recovery,
    world::{DAY, WORLD, world},
};
use crate::{
    archived::{ArchivedGroup, Order},
    group::SECOND,
};
use std::{fmt::Debug, time::Duration};
use tokio::time::{advance, sleep};
use vsr_actor::actors::inject::evict_workflows;

#[derive(Clone, Copy, Debug, PartialEq)]
enum Loss {
    /// Of all disks.
    Disaster,
    RewindBeforeStart,
    /// To any operation since the start.
    RewindAfterStart,
}
use Loss::*;

/// What a restore does with the log behind its cut.
#[derive(Clone, Copy, PartialEq)]
pub(super) enum Sequel {
    Recorded,
    /// A planted mistake, of which the operator knows nothing.
    Ignored,
}

/// The rounds before the loss. The last lets the sagas end.
const ROUNDS: [u32; 8] = [1, 2, 3, 4, 6, 10, 25, ROUNDS_MAX / 2];

/// A round ends between two requests. With these, the loss also follows right after one.
const DELAYS: [Duration; 3] =
    [Duration::ZERO, Duration::from_millis(550), Duration::from_millis(850)];

fn draw<T: Copy + Debug>(subject: &str, options: &[T]) -> T {
    world(|world| world.choices.pick_evenly(subject, options))
}

#[tokio::main(flavor = "current_thread", start_paused = true)]
pub(super) async fn play(
    program: &[Part],
    choices: Choices,
    replicas: usize,
    sequel: Sequel,
) -> History {
    WORLD.take();
    world(|world| world.choices = choices);
    evict_workflows(false);

    let order = draw("order", &[Order::ArchiveFirst, Order::EffectsFirst]);
    let mut group = ArchivedGroup::<Types>::new(replicas, effects(), order).await;
    group.site.records_losses = sequel == Sequel::Recorded;

    let job = Job::Run(program.into(), None);
    let before_start = group.moment().await;
    let starter = draw("starter", &[Starter::Caller, Starter::Transaction]);
    history::start_by(&group.system, starter, job.clone()).await;

    let mut log = Log::default();
    history::drive(&mut Group::Archived(&mut group), draw("rounds", &ROUNDS), &mut log).await;
    sleep(draw("delay", &DELAYS)).await;

    let loss = draw("loss", &[Disaster, Disaster, RewindBeforeStart, RewindAfterStart]);
    log.situations.push(format!("{loss:?} with {order:?}"));
    let unknown_since = lose(&mut group, loss, order, before_start).await;

    records::compare(&group, unknown_since, &mut log.situations).await;
    recovery::follow_summary(&group, starter, job).await;
    recovery::resume_held_names(&mut group, &mut log).await;
    history::drive(&mut Group::Archived(&mut group), ROUNDS_MAX, &mut log).await;

    // A fault can make the two runs differ, and then only an operator can compare them.
    world(|world| world.may_ask |= !world.choices.faults.is_empty());
    history::judge(&group.system, program, &mut log).await;
    group.crash().await;
    History { world: WORLD.take(), situations: log.situations }
}

/// Replaces the group with a restored one. Returns the time from which its operator must ask the provider.
async fn lose(
    group: &mut ArchivedGroup<Types>,
    loss: Loss,
    order: Order,
    before_start: u64,
) -> Option<u64> {
    let sagas = history::sagas(&group.system).await;
    let has_ended = sagas.iter().all(|saga| saga.ended_at.is_some());

    // The judge cannot take back what an operator has done by hand, so the archive must have that.
    let is_settled = world(|world| world.has_written_off);
    let is_graceful = loss != Disaster || is_settled;
    let cut = match loss {
        _ if is_settled => None,
        Disaster => None,
        RewindBeforeStart => Some(before_start),
        RewindAfterStart => {
            let later: Vec<_> = (before_start + 1..=group.moment().await).collect();
            Some(draw("cut", &later))
        }
    };

    if is_graceful {
        group.stop().await;
    } else {
        group.crash().await;
    }
    if !is_graceful && order == Order::EffectsFirst {
        group.forget_last(draw("lag", &[Duration::ZERO, 3 * SECOND, 20 * SECOND]));
    }

    let (_, catalog) = group.catalog().await;
    let end = catalog.end().unwrap().time;
    let units = sagas.iter().filter(|saga| is_unit(&saga.key));
    let is_archived = |time: u64| is_graceful || time + records::MARGIN < end;
    let archived: Vec<_> =
        units.filter(|saga| saga.ended_at.is_some_and(is_archived)).cloned().collect();

    let outage = draw("outage", &[Duration::ZERO, DAY + 10 * SECOND]);
    world(|world| {
        world.records.vouched = history::believed(&archived).into_keys().collect();
        world.begin_again();
        // An outage uses up the deadlines and the key lifetimes of unfinished sagas.
        world.may_ask |= !is_graceful || !(has_ended || outage.is_zero());
    });
    advance(outage).await;
    group.restore(cut).await;

    let summary = group.summary().await;
    match &summary.archived {
        // The summary lets the operator skip that after a graceful stop.
        Some(archived) => summary.unknown_since().filter(|_| !(archived.is_last && is_graceful)),
        None => (!is_graceful && order == Order::EffectsFirst).then_some(end),
    }
}
