//! A replica that has lost its data gets the actors on disk from a peer.

use super::*;
use crate::common::Directory;
use std::sync::atomic::{AtomicUsize, Ordering::Relaxed};
use vsr_actor::{LinkSpeed, ReplicaId, Verdict, vsr_core::FlowKind};

/// Their records can only be read in order, so a lost segment must come from memory.
#[tokio::test(start_paused = true)]
async fn actors_on_disk_are_sent_about_once_over_a_lossy_link() {
    const FAR: ReplicaId = ReplicaId(2);
    static SEGMENTS: AtomicUsize = AtomicUsize::new(0);
    static BYTES: AtomicUsize = AtomicUsize::new(0);

    let mut config = Config::default();
    config.limits.snapshot_interval_bytes = 1 << 20;
    config.limits.log_keep_bytes = 200_000;

    let directory = Directory::new();
    let builder = Cluster::builder(3, Machine::default).config(config);
    let cluster = builder.seed(7).data_dir(&directory.0).start().await.unwrap();

    let system = ActorSystem::new(cluster.client());
    for key in 0..60 {
        system.run(&key.to_string(), [Grow(100_000)]).await;
    }
    cluster.await_convergence().await.unwrap();
    cluster.crash(FAR).await.unwrap();
    cluster.lose_log(FAR).unwrap();

    let _loss = cluster.rule(|_, _, message| {
        if message.flow_kind() != Some(FlowKind::Segment) {
            return Verdict::Deliver;
        }
        BYTES.fetch_add(message.size_hint(), Relaxed);
        if SEGMENTS.fetch_add(1, Relaxed) % 10 == 9 { Verdict::Drop } else { Verdict::Deliver }
    });
    cluster.set_links(LinkSpeed::megabits(50).delay(Duration::from_millis(5)));
    cluster.restart(FAR).await.unwrap();
    cluster.await_convergence().await.unwrap();

    assert!((6_000_000..7_800_000).contains(&BYTES.load(Relaxed)), "{BYTES:?}");
}
