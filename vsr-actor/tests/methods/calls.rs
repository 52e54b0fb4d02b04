//! Methods in a running group.

use crate::{Bank, MINUTE, bank::*};
use tokio::time::sleep;
use vsr_actor::actors::prelude::*;

async fn bank() -> (Cluster<Bank>, ActorSystem) {
    let cluster = Cluster::in_process(3, Bank::default).await.unwrap();
    tokio::spawn(Bank::workflows("bank").run_in(&cluster));

    let system = ActorSystem::new(cluster.client());
    assert_eq!(system.actor("ada").invoke(Deposit { cents: 50 }).await, Ok(Ok(50)));
    (cluster, system)
}

#[tokio::test(start_paused = true)]
async fn a_refused_debit_is_not_paid_back() {
    let (_cluster, system) = bank().await;
    let payout = system.workflow("17");
    payout.start(Payout(900)).await.unwrap();

    assert_eq!(payout.result().await, Ok(Err("not enough money".into())));
    assert_eq!(system.actor::<Account>("ada").state().await.unwrap().0.cents, 50);
}

#[tokio::test(start_paused = true)]
async fn actors_ask_and_tell_each_other_and_are_found() {
    let (_cluster, system) = bank().await;
    for cents in [900, 20] {
        system.actor("bob").invoke(Pull { from: "ada".into(), cents }).await.unwrap();
    }
    sleep(MINUTE).await;

    let page = system.find::<ByBalance>(1..).query(Covers { cents: 25 }).await.unwrap();
    assert_eq!(page.rows, [("bob".into(), false), ("ada".into(), true)]);
    assert_eq!(system.actor::<Book>("pulls").state().await.unwrap().0.lines, ["close \"bob\""]);
}

#[tokio::test(start_paused = true)]
async fn an_actor_starts_a_workflow_which_is_updated_and_found() {
    let (_cluster, system) = bank().await;
    let payout = system.workflow::<Payout>("ada");
    let early = payout.update(Assign { name: "bob".into() }).await.unwrap_err();
    assert!(early.to_string().contains("an actor has sent its start"), "{early}");

    system.actor("ada").invoke(PayOut).await.unwrap();
    sleep(MINUTE).await;
    assert_eq!(payout.update(Assign { name: "bob".into() }).await, Ok(Ok(())));
    assert_eq!(payout.update(Assign { name: "eve".into() }).await, Ok(Err("bob".into())));

    let page = system.find_equal::<ByReviewer>("bob").query(Amount).await.unwrap();
    assert_eq!(page.rows, [("ada".into(), Some(50))]);
}
