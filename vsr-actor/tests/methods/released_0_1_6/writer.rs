//! How release 0.1.6 has written the fixture. The test ran with libfaketime, and with `FAKETIME=+100y DONT_FAKE_MONOTONIC=1`.

use super::{
    actors::*,
    finishing::*,
    provider::{HAS_OUTAGE, take_requests},
};
use crate::{Bank, Earlier};
use std::{fs, path::Path, sync::atomic::Ordering::Relaxed, time::Duration};
use tokio::time::sleep;
use vsr_actor::{
    ReplicaBuilder, TraceContext,
    actors::{Stats, prelude::*},
};
use vsr_test_support::Directory;

const EARLY_RESULT: &str = "(early-result)";

/// Lets all work get as far as it can.
async fn settle() {
    sleep(Duration::from_secs(1)).await;
}

#[tokio::test(start_paused = true)]
#[ignore = "wrote the fixture, with the library of bce76742"]
async fn write_the_fixture() {
    fs::create_dir(fixture("")).expect("a released fixture must not change");
    HAS_OUTAGE.store(true, Relaxed);

    let original = Directory::default();
    leave_an_early_result(&original).await;
    leave_steps_in_flight(&original).await;
    leave_calls_in_flight(&original).await;
    spend_and_back_up(&original).await;
    restore_and_spend(&original.join("backup")).await;

    HAS_OUTAGE.store(false, Relaxed);
    let received = take_requests();
    let requests = Shop::from_directory(&Directory::default()).await.finish().await;
    assert_eq!(Shop::from_backup(&Directory::default()).await.finish().await, requests);

    for unanswered in
        ["ada wire", "asking ship", "insuring insure", "shipping ship", "undoing cancel"]
    {
        let line = received.lines().find(|line| line.starts_with(unanswered)).unwrap();
        assert!(requests.contains(line), "{line} is not repeated");
    }
    fs::write(fixture("requests.txt"), requests).unwrap();
}

/// The result of a wire needs version 1, and arrives while version 0 is active.
async fn leave_an_early_result(directory: &Path) {
    let founder = ReplicaBuilder::new(ID, [ID], Earlier::default()).storage(log_in(directory));
    let founder = founder.start().await.unwrap();
    settle().await;
    founder.shutdown().await.unwrap();

    let Shop { system, replica } = Shop::open(directory, |config| config.hold_version = true).await;
    let early = system.actor::<Purse>("early");
    assert_eq!(early.invoke(Credit { cents: 50 }).await, Ok(Ok(50)));
    assert_eq!(early.invoke(Withdraw { cents: 50 }).await, Ok(Ok(0)));
    settle().await;

    system.hold_effects(Some(EARLY_RESULT)).await.unwrap();
    replica.shutdown().await.unwrap();
}

/// The provider does not answer `insuring`, `shipping` and `undoing`. `asking` asks for the second time.
async fn leave_steps_in_flight(directory: &Path) {
    let shop = Shop::open(directory, |_| ()).await;
    let purchase = |key| shop.system.workflow::<Purchase>(key);
    settle().await;
    pay_with_keys(&shop.system).await;

    for key in ["asking", "crediting", "insuring", "refunding", "shipping", "undoing"] {
        purchase(key).start(Purchase::default()).await.unwrap();
    }
    // Above 1 KiB, a journal keeps only the fingerprint of a message.
    purchase("waiting").start(Purchase { memo: "long ".repeat(210) }).await.unwrap();

    for (key, is_approved) in [("asking", true), ("shipping", true), ("undoing", false)] {
        purchase(key).signal(is_approved).await.unwrap();
    }
    settle().await;

    shop.retry("asking", AUTHOR).await;
    settle().await;
    shop.replica.shutdown().await.unwrap();
}

/// One payment commits, and its receiver refuses another, which would succeed by the end.
async fn pay_with_keys(system: &ActorSystem) {
    let ada = system.actor::<Purse>("ada");
    let full = system.actor::<Purse>("full");
    ada.invoke(Credit { cents: OPENING_CENTS }).await.unwrap().unwrap();
    full.invoke(Credit { cents: CENTS_MAX - 1 }).await.unwrap().unwrap();

    ada.with_idempotency_key("paid").invoke(payment("full", 1)).await.unwrap().unwrap();
    ada.with_idempotency_key("unpaid").invoke(payment("full", 2)).await.unwrap().unwrap_err();
    full.invoke(payment("elsewhere", 2)).await.unwrap().unwrap();
}

/// Queues an undoable call of `debiting`, an irreversible one of `crediting`, and an undo action of `refunding`.
async fn leave_calls_in_flight(directory: &Path) {
    // Handlers time out only in real time.
    tokio::time::resume();
    let Shop { system, replica } =
        Shop::open(directory, |config| config.handler_timeout = HANDLER_TIMEOUT).await;
    let purchase = |key| system.workflow::<Purchase>(key);
    pause_payments(&system, "ada").await;
    pause_payments(&system, "shop").await;

    purchase("debiting").start(Purchase::default()).await.unwrap();
    purchase("crediting").signal(true).await.unwrap();
    purchase("refunding").signal(false).await.unwrap();
    settle().await;
    replica.shutdown().await.unwrap();
    tokio::time::pause();
}

/// The calls of sagas wait for a paused method. Later, `hold_deliveries` keeps them in their queue.
async fn pause_payments(system: &ActorSystem, key: &str) {
    let hanging = || Pay { memo: HANG.into(), ..payment("elsewhere", 0) };
    let is_paused = |stats: Stats| stats.paused_code.iter().any(|code| code.key() == Some(key));

    while !is_paused(system.stats().await.unwrap()) {
        system.actor::<Purse>(key).invoke(hanging()).await.unwrap_err();
    }
}

/// The timer, the messages and the effect of this transaction belong to a sampled trace.
async fn spend_and_back_up(directory: &Path) {
    let Shop { system, replica } =
        Shop::open(directory, |config| config.hold_deliveries = true).await;
    system.end_pauses().await.unwrap();

    let trace = TraceContext::new(0x7ace_7ace_7ace_7ace_7ace_7ace, 0x59a4, TraceContext::SAMPLED);
    assert_eq!(spend(&system.with_trace(trace.unwrap()), "spent", 10).await, Ok(SPENT_REPLY));
    settle().await;

    replica.backup(directory.join("backup"), |_| ()).await.unwrap();
    replica.shutdown().await.unwrap();
}

/// Only the note of the restore holds `late`. The last transactions are only in the log, as after a crash.
async fn restore_and_spend(backup: &Path) {
    let directory = Directory::default();
    log_in(&directory).force_from(backup, ID, CLUSTER, Bank::default()).await.unwrap();
    let Shop { system, replica } = Shop::open(&directory, |config| {
        config.cluster = CLUSTER;
        config.hold_deliveries = true;
    })
    .await;

    system.workflow("late").start(Purchase::default()).await.unwrap();
    spend(&system, "spent-late", 20).await.unwrap();
    spend(&system, "overspent", OPENING_CENTS).await.unwrap_err();

    let effects = system.effects(None).await.unwrap();
    assert!(effects.iter().any(|effect| effect.name() == EARLY_RESULT), "{effects:?}");
    assert_waits(&system).await;

    copy(directory.join("data"), fixture("data"));
    replica.backup(fixture("backup"), |_| ()).await.unwrap();
    replica.shutdown().await.unwrap();
}

async fn assert_waits(system: &ActorSystem) {
    for (key, operation) in [
        ("crediting", "call purse shop"),
        ("debiting", "call purse ada"),
        ("insuring", "step insure"),
        ("refunding", "undo: call purse shop"),
        ("shipping", "step ship"),
        ("undoing", "undo: step cancel"),
        ("waiting", "wait for a signal"),
    ] {
        let timeline = system.workflow_timeline("purchase", key).await.unwrap().unwrap();
        assert_eq!(timeline.info.waits_for.unwrap().to_string(), operation, "{key}");
    }
}

async fn spend(system: &ActorSystem, name: &str, cents: u64) -> Result<u64, String> {
    let ada = system.actor::<Purse>("ada").with_idempotency_key(name);
    ada.invoke(Spend { name: name.into(), cents }).await.unwrap()
}
