//! A client whose replica is behind the others.

use super::{Items, Ledger, Network, Write, ms, start, with_queries};
use std::sync::atomic::{AtomicBool, Ordering};
use vsr_replica::{ClientPort, Config, ReplicaId, Verdict, vsr_core::Body};

#[tokio::test(start_paused = true)]
async fn a_query_with_a_short_deadline_leaves_a_backup_that_lags() {
    let lagging = ReplicaId(1);
    let (cluster, _) = start(3, Config::default()).await;
    let _loss = cluster.rule(move |_, to, message| match message.body {
        Body::Prepare { .. } | Body::NewState(_) if to == lagging => Verdict::Drop,
        _ => Verdict::Deliver,
    });
    cluster.client().request(Write::Add(1)).await.unwrap();

    // The first connection leads to that backup, and the primary's port cannot be reached.
    let replicas = cluster.clone();
    let is_first = AtomicBool::new(true);
    let network = Network::serving(move |_, stream| {
        let is_first = is_first.swap(false, Ordering::Relaxed);
        let replica = replicas.handle(if is_first { lagging } else { ReplicaId(2) }).unwrap();
        tokio::spawn(with_queries(ClientPort::new(&replica)).serve(stream));
        Ok(())
    });

    let client = network.connect::<Ledger>().await.with_deadline(ms(1500));
    assert_eq!(client.query(Items).await, Ok(vec![1]));
}
