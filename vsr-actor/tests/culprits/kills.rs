//! A process that is killed from outside has no culprit.

use crate::{
    application::{Account, Message},
    group::{SupervisedGroup, WAIT},
    scenario::{account, names_account, set_aside},
};
use futures_util::future::join_all;
use std::cell::Cell;
use vsr_actor::actors::ActorSystem;
use vsr_test_support::PATIENCE;

const HOT: &str = "hot";
const CALLERS: u64 = 4;

/// Enough that some replica is killed at least four times.
const KILLS: usize = 10;

#[tokio::test]
async fn repeated_kills_of_the_primary_blame_nothing() {
    let group = SupervisedGroup::start(None);
    let is_over = Cell::new(false);

    let scenario = async {
        let system = group.connect().await;
        let load = join_all((0..CALLERS).map(|_| call_until(&system, &is_over)));
        let (calls, ()) = tokio::join!(load, kill_primaries(&group, &is_over));

        check_nothing_is_blamed(&group, &system, calls.iter().sum()).await;
    };

    group.supervise(scenario, 2 * PATIENCE, 0).await;
}

/// Returns the number of calls. They are identical, so only their positions tell them apart.
async fn call_until(system: &ActorSystem, is_over: &Cell<bool>) -> u64 {
    let mut calls = 0;
    while !is_over.get() {
        system.actor::<Account>(HOT).request(Message::Everything).await.expect("no call is blamed");
        calls += 1;
    }
    calls
}

async fn kill_primaries(group: &SupervisedGroup, is_over: &Cell<bool>) {
    let client = group.client().await;
    let system = ActorSystem::remote(client.clone());

    for _ in 0..KILLS {
        // Work that is interrupted by every kill could not be told from a culprit, so it gets to finish.
        group.begin("the interrupted work is done");
        await_deliveries(&system, account(&system, HOT).await.deposits + CALLERS).await;
        group.await_progress_of_all().await;

        // A reply tells the client which replica is the primary now.
        system
            .actor::<Account>("other")
            .request(Message::Deposit)
            .await
            .expect("no call is blamed");
        group.kill_and_restart(
            WAIT.until_some("the client knows the primary", async || client.primary_hint())
                .await
                .replica,
        );
    }

    group.begin("the last calls return");
    is_over.set(true);
}

async fn await_deliveries(system: &ActorSystem, count: u64) {
    WAIT.until("all messages have arrived", async || {
        assert!(set_aside(system).await.is_empty(), "a message or an effect is blamed");
        account(system, HOT).await.has_received(count)
    })
    .await;
}

async fn check_nothing_is_blamed(group: &SupervisedGroup, system: &ActorSystem, calls: u64) {
    group.begin("every timer, message and effect has arrived");
    await_deliveries(system, calls).await;

    let hot = account(system, HOT).await;
    assert_eq!([hot.deposits, hot.timers, hot.transfers, hot.mails], [calls; 4]);
    assert_eq!(
        WAIT.until_some("the group answers", async || system.stats().await.ok())
            .await
            .failures_total,
        0
    );
    assert_eq!(group.logs().lines().find(|line| names_account(line, HOT)), None);
}
