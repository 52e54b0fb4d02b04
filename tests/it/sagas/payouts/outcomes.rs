//! What callers and parents learn about a saga that has expired or was deleted.

use super::{DAY, Shop, code::*, skip};
use crate::bank::{Declined, HOUR, MINUTE, sleep, sum};
use std::collections::BTreeSet;
use vsr_actor::{
    RequestError,
    actors::{
        ActorError, Failure,
        workflows::{
            Run, WorkflowError,
            WorkflowStatus::*,
            saga::{Choice, OperatorAnswer, QuestionKind},
        },
    },
};

const GONE: ActorError = ActorError::Request(RequestError::ReplyGone);

#[tokio::test(start_paused = true)]
async fn paid_declined_and_cancelled_are_told_apart_a_year_later() {
    let shop = Shop::open().await;
    let payouts = [("paid", 500), ("declined", DECLINED), ("cancelled", NEEDS_APPROVAL)];
    for (key, cents) in payouts {
        shop.payout(key).start(of_ada(cents)).await.unwrap();
    }
    shop.payout("cancelled").cancel().await.unwrap();
    sleep(MINUTE / 2).await;

    let mut before = Vec::new();
    for (key, _) in payouts {
        before.push(shop.info(key).await);
    }
    shop.await_expiry(&[]).await;
    skip(365 * DAY).await;

    let results = [Ok("wired 500".into()), Err(Declined.into()), Err(WorkflowError::Cancelled)];
    for (((key, cents), before), result) in payouts.into_iter().zip(before).zip(results) {
        let after = shop.info(key).await;
        assert_eq!((after.status, after.committed), (before.status, before.committed));
        assert_eq!((after.started_at, after.ended_at), (before.started_at, before.ended_at));
        assert_eq!(shop.payout(key).run(of_ada(cents)).await, Ok(result.clone()));
        assert_eq!(shop.payout(key).result().await, Ok(result));

        let timeline = shop.system.workflow_timeline("payout", key).await.unwrap().unwrap();
        assert_eq!((timeline.info, timeline.input), (after, None));
    }
    assert_eq!((shop.balance().await, sum("wire")), (9500, 500));
}

#[tokio::test(start_paused = true)]
async fn an_expired_saga_answers_commands_as_an_ended_one_does() {
    let shop = Shop::open().await;
    let payout = shop.payout("17");
    payout.run(of_ada(500)).await.unwrap().unwrap();
    shop.await_expiry(&[]).await;

    assert_eq!(payout.signal(true).await, Err(Failure::WorkflowEnded.into()));
    assert_eq!(payout.cancel().await, Ok(false));
    assert_eq!(payout.start(of_ada(600)).await, Err(Failure::WorkflowKeyReused.into()));
    assert_eq!(shop.info("17").await.status, Completed);
}

#[tokio::test(start_paused = true)]
async fn a_large_result_is_dropped_or_shortened_but_the_status_stays() {
    let shop = Shop::open().await;
    shop.payout("receipt").run(of_ada(WITH_LONG_RECEIPT)).await.unwrap().unwrap();
    shop.payout("error").run(of_ada(WITH_LONG_ERROR)).await.unwrap().unwrap_err();
    shop.await_expiry(&[]).await;

    assert_eq!(shop.info("receipt").await.status, Completed);
    assert_eq!(shop.payout("receipt").result().await, Err(GONE));
    assert_eq!(shop.payout("error").result().await, Ok(Err("é".repeat(128).into())));
}

#[tokio::test(start_paused = true)]
async fn the_outcome_ends_with_a_key_that_is_not_kept_forever() {
    let shop = Shop::open().await;
    let ticket = shop.system.workflow::<Ticket>("17");
    ticket.run(Ticket).await.unwrap().unwrap();

    skip(HOUR / 2).await;
    assert_eq!(shop.system.workflows("ticket", None).await, Ok(Vec::new()));
    assert_eq!(ticket.result().await, Ok(Ok(Seat(7))));

    skip(HOUR).await;
    assert_eq!(ticket.status().await, Ok(None));
    let stats = shop.system.stats().await.unwrap();
    assert_eq!((stats.actors["ticket"], stats.timers, stats.dead_letters), (0, 0, 0));
    assert_eq!(ticket.start(Ticket).await, Ok(true));
}

#[tokio::test(start_paused = true)]
async fn a_batch_that_is_run_again_later_owes_only_the_declined_payout() {
    let shop = Shop::open().await;
    for key in ["first", "second"] {
        let payouts = batch(&[("paid", 500), ("declined", DECLINED)]);
        assert_eq!(shop.system.workflow(key).run(payouts).await, Ok(Ok(vec!["declined".into()])));
        shop.await_expiry(&[]).await;
    }
    assert_eq!((shop.balance().await, sum("wire")), (9500, 500));
}

/// Returns what the batch owes after an operator has found that its only payout was done.
pub(super) async fn owed_after_question(shop: &Shop) -> Vec<String> {
    sleep(MINUTE).await;
    let timeline = shop.system.workflow_timeline("batch", "1").await.unwrap().unwrap();
    let question = timeline.question.expect("the batch asks");
    assert_eq!(question.kind, QuestionKind::Unknown);

    let answer = OperatorAnswer::new(question.number, Choice::Done).with_value("by hand").unwrap();
    shop.system.answer_saga("batch", "1", answer).await.unwrap();
    shop.system.workflow::<Batch>("1").result().await.unwrap().unwrap()
}

#[tokio::test(start_paused = true)]
async fn a_batch_asks_about_a_payout_whose_output_was_not_kept() {
    let shop = Shop::open().await;
    shop.payout("17").run(of_ada(WITH_LONG_RECEIPT)).await.unwrap().unwrap();
    shop.await_expiry(&[]).await;

    shop.system.workflow("1").start(batch(&[("17", WITH_LONG_RECEIPT)])).await.unwrap();
    assert!(owed_after_question(&shop).await.is_empty());
}

#[tokio::test(start_paused = true)]
async fn no_one_who_awaits_a_deleted_saga_hears_that_it_has_failed() {
    let shop = Shop::open().await;
    let payout = shop.payout("17");
    let (_, position) = payout.status_with_position().await.unwrap();
    shop.system.workflow("1").start(batch(&[("17", NEEDS_APPROVAL)])).await.unwrap();
    sleep(MINUTE).await;

    let deletion = async {
        sleep(MINUTE).await;
        shop.system.delete_workflow("payout", "17").await.unwrap();
    };
    let (run, result, ()) =
        tokio::join!(payout.run(of_ada(NEEDS_APPROVAL)), payout.result(), deletion);
    assert_eq!((run, result), (Err(GONE), Err(GONE)));

    let mut watch = shop.system.actor::<Run<Payout>>("17").watch(position);
    let event = format!("{:?}", watch.next().await);
    assert!(event.contains("Err(Unknown {"), "{event}");
    assert!(owed_after_question(&shop).await.is_empty());
}

#[tokio::test(start_paused = true)]
async fn lists_of_actors_have_each_kept_key_once_beside_the_workflows() {
    let shop = Shop::open().await;
    let keys = BTreeSet::from_iter((0..40).map(|number| number.to_string()));
    let (old, new): (Vec<_>, Vec<_>) = keys.iter().partition(|key| !key.ends_with('7'));
    for key in old {
        shop.payout(key).run(of_ada(1)).await.unwrap().unwrap();
    }
    shop.await_expiry(&[]).await;
    for key in &new {
        shop.payout(key).start(of_ada(NEEDS_APPROVAL)).await.unwrap();
    }

    let mut found = Vec::new();
    let mut after = None;
    loop {
        let listing = shop.system.find_all::<Run<Payout>>().limit(3).after(after);
        let page = listing.states().await.unwrap();
        for (key, run) in page.rows {
            assert_eq!(run.has_only_key(), !new.contains(&&key), "{key}");
            found.push(key);
        }
        after = page.next;
        if after.is_none() {
            break;
        }
    }

    assert_eq!(shop.system.list::<Run<Payout>>(None).await.unwrap(), found);
    found.sort();
    assert_eq!(found, Vec::from_iter(keys.iter().cloned()));
    assert_eq!(shop.system.stats().await.unwrap().actors["payout"], 40);
}

#[tokio::test(start_paused = true)]
async fn deleting_all_actors_of_a_type_deletes_its_kept_keys() {
    let shop = Shop::open().await;
    shop.payout("old").run(of_ada(1)).await.unwrap().unwrap();
    shop.await_expiry(&[]).await;
    shop.payout("new").run(of_ada(1)).await.unwrap().unwrap();

    while shop.system.delete_actors("payout").await.unwrap() > 0 {}
    assert_eq!(shop.payout("old").status().await, Ok(None));
    assert_eq!(shop.system.stats().await.unwrap().actors["payout"], 0);
}

#[tokio::test(start_paused = true)]
async fn a_plain_parent_passes_an_unknown_outcome_on_as_unknown() {
    let shop = Shop::open().await;
    shop.payout("expired").run(of_ada(WITH_LONG_RECEIPT)).await.unwrap().unwrap();
    shop.await_expiry(&[]).await;

    let errands = [("expired", WITH_LONG_RECEIPT), ("deleted", NEEDS_APPROVAL)];
    for (key, cents) in errands {
        shop.system.workflow(key).start(Errand::Payout(key.into(), cents)).await.unwrap();
    }
    sleep(MINUTE).await;
    shop.system.delete_workflow("payout", "deleted").await.unwrap();
    sleep(MINUTE).await;

    for (key, _) in errands {
        assert_eq!(shop.system.workflow::<Errand>(key).result().await, Err(GONE), "{key}");
    }
}

#[tokio::test(start_paused = true)]
async fn a_kept_output_whose_type_has_changed_is_gone() {
    let shop = Shop::open().await;
    let ticket = shop.system.workflow::<Ticket>("17");
    ticket.run(Ticket).await.unwrap().unwrap();
    skip(HOUR / 2).await;
    SEAT_IS_TEXT.set(true);

    assert_eq!(ticket.status().await.unwrap().unwrap().status, Completed);
    assert_eq!(ticket.result().await, Err(GONE));

    let parent = shop.system.workflow("17");
    assert_eq!(tokio::time::timeout(MINUTE, parent.run(Errand::Ticket)).await, Ok(Err(GONE)));
}
