//! Effects that start and stop with their replica.

use crate::{Bank, MINUTE, bank::*};
use tokio::time::{sleep, timeout};
use vsr_actor::{
    MemoryStorage, ReplicaBuilder, ReplicaId, Restart, Supervisor,
    actors::{prelude::*, workflows::WorkflowRef},
};

fn replica(disk: &MemoryStorage, bank: &'static str) -> ReplicaBuilder<Bank> {
    let builder = ReplicaBuilder::new(ReplicaId(0), [ReplicaId(0)], Bank::default());
    builder.storage(disk.clone()).effects(Bank::workflows(bank))
}

async fn approved_payout(system: &ActorSystem, key: &str) -> WorkflowRef<Payout> {
    system.actor("ada").invoke(Deposit { cents: 5 }).await.unwrap().unwrap();
    let payout = system.workflow(key);
    payout.start(Payout(5)).await.unwrap();
    payout.signal(true).await.unwrap();
    payout
}

#[tokio::test(start_paused = true)]
async fn workflows_run_after_a_restart_and_the_same_system_reaches_them() {
    let supervisor = Supervisor::builder().start().unwrap();
    let disk = MemoryStorage::default();
    let start = move || replica(&disk, "bank").start();
    let child = supervisor.start("bank", Restart::Permanent, start).await.unwrap();
    let system = ActorSystem::new(child.client().await.unwrap());

    for key in ["before", "after"] {
        let payout = approved_payout(&system, key).await;
        timeout(MINUTE, payout.result()).await.unwrap().unwrap().unwrap();

        child.handle().unwrap().shutdown().await.unwrap();
        assert_eq!(system.actor::<Account>("ada").query(Covers { cents: 1 }).await, Ok(false));
    }
    assert_eq!(child.restarts(), 2);
}

#[tokio::test(start_paused = true)]
async fn a_shutdown_lets_an_attempt_finish_and_dropping_the_handle_does_not() {
    for (is_graceful, wired_by) in [(true, "first"), (false, "second")] {
        let disk = MemoryStorage::default();
        let first = replica(&disk, "first").start().await.unwrap();
        approved_payout(&ActorSystem::new(first.client()), "17").await;
        sleep(MINUTE / 60).await;

        if is_graceful {
            first.shutdown().await.unwrap();
        }
        drop(first);
        sleep(MINUTE).await;

        let second = replica(&disk, "second").start().await.unwrap();
        let payout = ActorSystem::new(second.client()).workflow::<Payout>("17");
        assert!(payout.result().await.unwrap().unwrap().starts_with(wired_by));
    }
}

#[tokio::test(start_paused = true)]
async fn a_step_that_hangs_does_not_make_the_supervisor_abort_its_replica() {
    let hanging =
        Effects::new().workflow(|_: Payout, cx| cx.step("wire", |_| std::future::pending()));
    let start = move || replica(&MemoryStorage::default(), "bank").effects(hanging.clone()).start();
    let supervisor = Supervisor::builder().start().unwrap();
    let child = supervisor.start("bank", Restart::Permanent, start).await.unwrap();

    approved_payout(&ActorSystem::new(child.client().await.unwrap()), "17").await;
    sleep(MINUTE / 60).await;
    supervisor.shutdown().await.unwrap();
}
