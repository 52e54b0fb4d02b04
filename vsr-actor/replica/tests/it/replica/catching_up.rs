//! A replica that was down catches up while clients keep writing.

use std::time::Duration;
use tokio::time::{Instant, sleep};
use vsr_replica::{Config, ReplicaId, Verdict, prelude::*};

#[derive(Default, Serialize, Deserialize)]
struct Text(String);

impl StateMachine for Text {
    type Operation = usize;
    type Reply = ();

    fn handle_commit(&mut self, _: &Commit, bytes: usize) {
        self.0.push_str(&"x".repeat(bytes));
    }
}

#[tokio::test(start_paused = true)]
async fn a_transfer_finishes_although_it_outlasts_the_log() {
    const LATE: ReplicaId = ReplicaId(2);
    let mut config = Config::default();
    let limits = &mut config.limits;
    (limits.log_ops_max, limits.snapshot_interval_ops, limits.log_keep_ops) = (150, 50, 10);
    (limits.pipeline_ops_max, limits.entry_ops_max, limits.transfer_bytes_max) = (16, 16, 8 << 10);
    limits.absent_keep_bytes = 0;
    let cluster = Cluster::builder(3, Text::default).config(config).start().await.unwrap();
    let client = cluster.client_at(ReplicaId(0)).unwrap();
    cluster.crash(LATE).await.unwrap();
    client.request(512 << 10).await.unwrap();
    for _ in 0..300 {
        client.request(0).await.unwrap();
    }
    let _slow = cluster.rule(|from, to, _| {
        if from == LATE || to == LATE {
            Verdict::Delay(Duration::from_millis(5))
        } else {
            Verdict::Deliver
        }
    });
    cluster.restart(LATE).await.unwrap();
    let (began, applied) =
        (Instant::now(), |id| cluster.handle(id).unwrap().status().protocol.applied.0);
    while applied(LATE) + 30 < applied(ReplicaId(0)) {
        assert!(began.elapsed() < Duration::from_secs(5), "it is at op {}", applied(LATE));
        client.request(0).await.unwrap();
        sleep(Duration::from_millis(1)).await;
    }
}
