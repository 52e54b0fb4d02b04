//! Large actors and large results.

use super::*;
use vsr_actor::OpNumber;

fn last_op(cluster: &Cluster<Machine>) -> OpNumber {
    cluster.statuses().iter().map(|status| status.protocol.op).max().unwrap()
}

#[tokio::test(start_paused = true)]
async fn a_handler_may_send_more_than_one_operation_holds() {
    let cluster = Cluster::builder(3, Machine::default).seed(7).start().await.unwrap();
    let system = ActorSystem::new(cluster.client());
    // 40 MB
    system.run("ada", [vec![SendPad(60_000); 667], vec![send("bob", [Note(1)])]].concat()).await;
    cluster.crash(cluster.primary().await.unwrap()).await.unwrap();
    let stats = system.until(|stats| stats.queued_messages == 0).await;
    assert_eq!((stats.dead_letters, system.notes("bob").await), (0, vec![1]));
}

#[tokio::test(start_paused = true)]
async fn a_small_change_of_a_large_actor_is_logged_as_a_patch() {
    let mut config = Config::default();
    config.limits.snapshot_interval_bytes = 1 << 20;
    let cluster =
        Cluster::builder(3, Machine::default).config(config).seed(7).start().await.unwrap();
    let system = ActorSystem::new(cluster.client());
    system.run("ada", [Grow(200_000)]).await;
    for note in 0..100 {
        system.run("ada", [Note(note)]).await;
    }
    assert!(last_op(&cluster).0 > 100);
    let snapshots = cluster.statuses().iter().map(|status| status.protocol.snapshot.0).max();
    assert_eq!(snapshots, Some(0), "whole records would be 20 MB of log");

    cluster.crash(cluster.primary().await.unwrap()).await.unwrap();
    let (ada, _) = system.probe("ada").state().await.unwrap();
    assert_eq!((ada.notes, ada.text.len()), ((0..100).collect(), 200_000));
}
