//! The hold after a restore.

use crate::bank::*;
use futures_util::{StreamExt, stream};

async fn reviewed(mut cx: Saga<Job>) -> Result<i64, Aborted> {
    charge(&mut cx).await?;
    if cx.signal(MINUTE).await? != Some(true) {
        return cx.abort("not approved");
    }
    cx.irreversible(bank("wire", 100)).await
}

async fn restore(group: &mut JobGroup) {
    let backup = group.backup().await;
    group.restore(backup).await;
    group.system.resume_effects().await.unwrap();
}

#[tokio::test(start_paused = true)]
async fn timers_and_new_sagas_wait_and_signals_queue() {
    let mut group = JobGroup::running(saga(reviewed), 5).await;
    restore(&mut group).await;
    sleep(2 * MINUTE).await;
    group.job("1").signal(true).await.unwrap();
    group.job("new").signal_with_start(Job, true).await.unwrap();

    assert_eq!(group.later().await.status, Running);
    assert_eq!([sum("wire"), sum("refund")], [0, 0]);
    assert_eq!(group.system.release_sagas().await, Ok(true));
    assert_eq!(group.result().await, Ok(100));
    assert_eq!(sum("wire"), 200);
    assert!(!group.system.stats().await.unwrap().sagas_held);
}

#[tokio::test(start_paused = true)]
async fn a_saga_without_a_turn_and_a_step_without_an_attempt_are_held_too() {
    for effect in ["workflow-turn", "charge"] {
        let mut group = JobGroup::new(1, saga(reviewed)).await;
        group.system.hold_effects(Some(effect)).await.unwrap();
        group.job(effect).signal_with_start(Job, true).await.unwrap();
        sleep(SECOND).await;

        let charged = sum("charge");
        restore(&mut group).await;
        sleep(MINUTE).await;
        assert_eq!(sum("charge"), charged);
        assert_eq!(group.system.release_sagas().await, Ok(true));
        assert_eq!(group.job(effect).result().await, Ok(Ok(100)));
    }
}

#[tokio::test(start_paused = true)]
async fn a_named_saga_asks_with_its_child_and_is_settled_after_it() {
    let code = saga(async |mut cx| match cx.key() {
        "1" => cx.irreversible(child("child", Job)).await,
        _ => reviewed(cx).await,
    });
    let mut group = JobGroup::running(code, 5).await;
    restore(&mut group).await;
    for _ in 0..2 {
        assert_eq!(group.system.question_saga("job", "1").await.unwrap().len(), 2);
    }
    assert_refused(group.answer("child", Choice::Retry, None).await, "recovery continue");

    group.system.release_sagas().await.unwrap();
    assert_refused(group.answer("1", Choice::Failed, None).await, "in flight");
    group.answer("child", Choice::Completed, Some(7)).await.unwrap();
    group.answer("1", Choice::Resume, None).await.unwrap();
    assert_eq!(group.result().await, Ok(7));
    assert_eq!([sum("wire"), sum("refund")], [0, 0]);
}

/// `VSR_SAGAS` sets their number.
#[tokio::test(start_paused = true)]
async fn holding_and_releasing_writes_to_no_sleeping_saga() {
    let count = std::env::var("VSR_SAGAS").map_or(500, |count| count.parse().unwrap());
    let mut group = JobGroup::new(1, saga(async |cx| cx.sleep(1000 * HOUR).await.and(Ok(0)))).await;
    let start = async |key: u64| _ = group.job(&key.to_string()).start(Job).await.unwrap();
    stream::iter(0..count).for_each_concurrent(256, start).await;
    sleep(MINUTE).await;

    let before = group.system.stats().await.unwrap();
    let stored = group.system.inspect("job", "1").await.unwrap();
    assert_eq!(before.timers, count);
    restore(&mut group).await;
    sleep(MINUTE).await;
    assert_eq!(group.system.release_sagas().await, Ok(true));
    sleep(MINUTE).await;

    assert_eq!(group.system.stats().await.unwrap().messages_total, before.messages_total);
    assert_eq!(group.system.inspect("job", "1").await.unwrap(), stored);
}

/// Restores a backup of this moment after the saga has completed, and lets that continue.
async fn lose_the_end(group: &mut JobGroup, approved: &str) {
    let backup = group.backup().await;
    sleep(5 * SECOND).await;
    _ = group.job(approved).signal(true).await;
    assert_eq!(group.result().await, Ok(100));

    group.restore(backup).await;
    group.system.question_saga("job", "1").await.unwrap();
    group.system.release_sagas().await.unwrap();
    group.system.resume_effects().await.unwrap();
    group.answer("1", Choice::Retry, None).await.unwrap();
}

async fn checked_payout(cx: Saga<Job>) -> Result<i64, Aborted> {
    cx.independent(bank("look up", 0)).await?;
    payout(cx).await
}

/// Returns the next operation of the saga `1` with its input, and answers.
async fn lead(group: &JobGroup, choice: Choice) -> (String, Option<i64>) {
    let next = group.question("1").await.planned.remove(0);
    group.answer("1", choice, None).await.unwrap();
    (next.to_string(), next.input.map(|input| input.decode().unwrap()))
}

#[tokio::test(start_paused = true)]
async fn a_named_saga_shows_each_operation_before_it_repeats_that_with_its_key() {
    set("look up", Takes(3));
    let mut group = JobGroup::running(saga(checked_payout), 1).await;
    lose_the_end(&mut group, "1").await;
    assert_eq!(lead(&group, Choice::Retry).await, ("call account ada".into(), Some(-100)));

    let wire = group.question("1").await.planned.remove(0);
    assert!(keys().contains(&format!("wire {}", wire.key.unwrap())));
    lead(&group, Choice::Retry).await;
    assert_eq!(lead(&group, Choice::Resume).await.0, "end as completed");
    assert_eq!(group.result().await, Ok(100));
    assert_eq!([sum("wire"), group.balance().await], [100, -100]);
}

#[tokio::test(start_paused = true)]
async fn a_retry_allows_only_the_operation_that_was_shown() {
    set("look up", Takes(3));
    let mut group = JobGroup::running(saga(checked_payout), 1).await;
    lose_the_end(&mut group, "1").await;
    lead(&group, Choice::Retry).await;
    group.question("1").await;

    group.job("1").cancel().await.unwrap();
    assert_eq!(lead(&group, Choice::Retry).await.0, "step wire");
    assert!(group.question("1").await.planned[0].is_undo);
    assert_eq!(group.balance().await, -100);
}

#[tokio::test(start_paused = true)]
async fn a_child_from_after_the_backup_asks_before_it_falls_back_at_a_timeout() {
    let code = saga(async |mut cx| {
        if cx.key() == "1" {
            cx.sleep(3 * SECOND).await?;
            return cx.independent(child("child", Job)).await;
        }
        let way = if cx.signal(MINUTE).await?.is_some() { "wire" } else { "cheque" };
        cx.irreversible(bank(way, 100)).await
    });
    let mut group = JobGroup::running(code, 1).await;
    lose_the_end(&mut group, "child").await;

    assert!(group.question("child").await.text.ends_with("`step cheque`"));
    assert_eq!([sum("wire"), sum("cheque")], [100, 0]);
}

#[tokio::test(start_paused = true)]
async fn the_questions_show_a_wire_in_flight_and_then_its_decline() {
    set("wire", Declines);
    let code = saga(async |mut cx| cx.irreversible(bank("wire", 100)).await);
    let mut group = JobGroup::new(1, code).await;
    group.system.hold_effects(Some("wire")).await.unwrap();
    group.job("1").start(Job).await.unwrap();
    sleep(SECOND).await;

    restore(&mut group).await;
    group.system.question_saga("job", "1").await.unwrap();
    group.system.release_sagas().await.unwrap();
    assert_eq!(lead(&group, Choice::Retry).await, ("step wire".into(), Some(100)));

    assert_eq!(group.question("1").await.standing, []);
    group.answer("1", Choice::Failed, None).await.unwrap();
    assert_eq!(group.result().await, Err(Declined.into()));
}

async fn short_lived_wire(mut cx: Saga<Job>) -> Result<i64, Aborted> {
    cx.signal(HOUR).await?;
    cx.irreversible(bank("wire", 100).key_lifetime(10 * MINUTE)).await
}

#[tokio::test(start_paused = true)]
async fn the_lifetime_of_a_key_counts_from_the_backup_also_for_a_saga_that_starts_again() {
    for is_in_backup in [true, false] {
        let mut group = JobGroup::new(1, saga(short_lived_wire)).await;
        group.system.actor::<Account>("ada").request(1).await.unwrap();
        if is_in_backup {
            group.job("1").start(Job).await.unwrap();
        }
        restore(&mut group).await;
        sleep(10 * MINUTE).await;
        // A second restore during the hold does not make the data any newer.
        group.system.actor::<Account>("ada").request(1).await.unwrap();
        restore(&mut group).await;

        group.job("1").signal_with_start(Job, true).await.unwrap();
        sleep(MINUTE).await;
        assert_eq!(group.system.question_saga("job", "1").await.unwrap().len(), 1);
        group.system.release_sagas().await.unwrap();
        group.answer("1", Choice::Retry, None).await.unwrap();
        assert_eq!(lead(&group, Choice::Retry).await.0, "step wire");

        assert_refused(group.answer("1", Choice::Retry, None).await, "forgotten the key");
        group.answer("1", Choice::Done, Some(100)).await.unwrap();
        lead(&group, Choice::Resume).await;
        assert_eq!((group.result().await, sum("wire")), (Ok(100), 0));
    }
}

#[tokio::test(start_paused = true)]
async fn an_old_saga_in_a_fresh_backup_can_repeat_its_step() {
    let mut group = JobGroup::running(saga(short_lived_wire), 1200).await;
    group.system.actor::<Account>("ada").request(1).await.unwrap();
    lose_the_end(&mut group, "1").await;
    group.job("1").signal(true).await.unwrap();
    lead(&group, Choice::Retry).await;
    assert_eq!(lead(&group, Choice::Resume).await.0, "end as completed");
}

async fn stoppable(mut cx: Saga<Job>) -> Result<i64, Aborted> {
    if cx.wait_until(MINUTE, |stop| *stop == 1).await? {
        return cx.abort("stopped");
    }
    cx.irreversible(bank("wire", 100)).await
}

#[tokio::test(start_paused = true)]
async fn repeated_updates_precede_an_overdue_timeout() {
    for (asks, is_second) in [(false, false), (false, true), (true, false), (true, true)] {
        let mut group = JobGroup::running(saga(stoppable), 5).await;
        let backup = group.backup().await;
        group.restore(backup).await;
        group.set_deadline(5 * SECOND);
        sleep(2 * MINUTE).await;
        if asks {
            group.system.question_saga("job", "1").await.unwrap();
        }

        if is_second {
            assert_eq!(group.job("1").update(7).await, Ok(Ok(())));
            assert_eq!(
                group.job("1").update(1).await,
                Err(vsr_actor::RequestError::UpdateUnanswered.into())
            );
        } else {
            assert_eq!(group.job("1").update(1).await, Ok(Ok(())));
        }
        sleep(MINUTE).await;

        group.system.resume_effects().await.unwrap();
        group.system.release_sagas().await.unwrap();
        if asks {
            group.answer("1", Choice::Resume, None).await.unwrap();
        }
        assert_eq!(group.result().await, Err("stopped".into()));
    }
}

#[tokio::test(start_paused = true)]
async fn an_answer_is_refused_if_work_has_ended_since_its_question_was_shown() {
    let code = saga(async |mut cx| match cx.key() {
        "1" => cx.irreversible(child("child", Job)).await,
        _ => reviewed(cx).await,
    });
    let mut group = JobGroup::running(code, 5).await;
    restore(&mut group).await;
    group.system.question_saga("job", "1").await.unwrap();
    group.system.release_sagas().await.unwrap();
    let shown = group.question("1").await;
    assert_eq!(shown.standing, []);

    group.answer("child", Choice::Completed, Some(7)).await.unwrap();
    assert_eq!(group.question("1").await.standing.len(), 1);
    let outdated = OperatorAnswer::new(shown.number, Choice::Failed);
    assert_refused(group.system.answer_saga("job", "1", outdated).await, "is not open");
}

#[tokio::test(start_paused = true)]
async fn a_saga_that_starts_during_the_hold_queues_an_update() {
    let mut group = JobGroup::running(saga(stoppable), 5).await;
    restore(&mut group).await;
    group.set_deadline(5 * SECOND);
    group.job("new").start(Job).await.unwrap();
    assert_refused(group.job("new").update(1).await, "has queued the update");

    group.system.release_sagas().await.unwrap();
    assert_eq!(group.job("new").result().await, Ok(Err("stopped".into())));
}
