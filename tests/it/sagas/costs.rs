//! What a saga costs in the log and in replays.

use crate::bank::*;
use std::sync::atomic::{AtomicU64, Ordering::SeqCst};
use vsr_actor::ReplicaId;

#[tokio::test(start_paused = true)]
async fn n_steps_take_n_plus_two_log_entries_also_with_deadlines() {
    for steps in [1, 5, 20] {
        let code = saga(move |mut cx| async move {
            for cents in 1..steps {
                cx.undoable(bank("charge", cents).deadline(MINUTE), |cents| bank("refund", cents))
                    .await?;
            }
            cx.irreversible(bank("wire", 100).deadline(MINUTE)).await
        });
        let group = JobGroup::running(code, 30).await;
        let entries = || group.cluster.handle(ReplicaId(0)).unwrap().status().protocol.commit.0;

        let before = entries();
        group.job("2").start(Job).await.unwrap();
        sleep(5 * MINUTE).await;
        assert_eq!(entries() - before, steps as u64 + 2);
        assert_eq!(group.timeline("2").await.info.status, Completed);
    }
}

#[tokio::test(start_paused = true)]
async fn lookups_that_time_out_cause_no_replay() {
    static RUNS: AtomicU64 = AtomicU64::new(0);
    set("look up", LosesAnswers);
    let code = saga(async |mut cx| {
        RUNS.fetch_add(1, SeqCst);
        charge(&mut cx).await?;
        for number in 0..300 {
            _ = cx.independent(bank("look up", number).deadline(SECOND / 10)).catch().await?;
        }
        cx.abort("nothing found")
    });

    assert_eq!(JobGroup::running(code, 0).await.result().await, Err("nothing found".into()));
    assert_eq!(RUNS.load(SeqCst), 1);
}
