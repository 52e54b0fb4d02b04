//! One test for each way in which a connection can endanger exactly-once execution.

use super::{
    At, Items, Ledger, WAIT, Write, config, items,
    network::{Fault, Network},
    start,
    strangers::register,
    with_queries,
};
use std::{
    sync::{
        Arc, Mutex,
        atomic::{AtomicUsize, Ordering},
    },
    time::Duration,
};
use tokio::time::{Instant, sleep};
use vsr_replica::{
    ClientPort, Cluster, Config, Outcome, Record, ReplicaBuilder, ReplicaId, Replies, ReplyTo,
    RequestError, TraceContext, Verdict, vsr_core::ClusterId,
};

/// Evicts all sessions of a group that keeps two.
async fn evict(new_client: impl Fn() -> vsr_replica::Client<Ledger>) {
    for _ in 0..2 {
        new_client().request(Write::Pad(String::new())).await.unwrap();
    }
}

#[tokio::test(start_paused = true)]
async fn a_lost_reply_and_an_eviction_give_an_unknown_outcome() {
    let (cluster, network) = start(1, config(2)).await;
    let client = network.connect::<Ledger>().await;
    network.set_rule(|frame| if frame.is_reply() { Fault::Cut(0) } else { Fault::None });
    let ticket = client.try_submit(Write::Add(1)).unwrap();
    while items(&cluster).await.is_empty() {
        sleep(Duration::from_millis(1)).await;
    }
    register(&network, 0..2).await;
    network.heal();
    assert_eq!(ticket.await, Err(RequestError::SessionEvicted));
    assert_eq!(client.request(Write::Add(2)).await.unwrap().0, 1, "the first was executed once");
}

#[tokio::test(start_paused = true)]
async fn an_eviction_on_an_unbroken_connection_is_not_noticed() {
    let (cluster, network) = start(3, config(2)).await;
    let client = network.connect::<Ledger>().await;
    for item in 0..3 {
        assert_eq!(client.request(Write::Add(item)).await.unwrap().0, item as usize);
        evict(|| cluster.client()).await;
    }
}

#[tokio::test(start_paused = true)]
async fn a_reply_that_the_user_holds_back_is_not_taken_as_not_executed() {
    type Reply = (usize, String);
    /// Never sends the reply with position 0 and one byte, and does not drop it either.
    struct Slow(Vec<ReplyTo<Reply>>);
    impl Replies<Reply> for Slow {
        fn send_reply(&mut self, to: ReplyTo<Reply>, reply: Result<Reply, RequestError>) {
            if reply == Ok((0, "x".into())) { self.0.push(to) } else { to.send(reply) }
        }
    }
    let id = ReplicaId(0);
    let replica = ReplicaBuilder::new(id, [id], Ledger::default())
        .config(config(2))
        .replies(Slow(Vec::new()));
    let replica = replica.start().await.unwrap();
    let port = ClientPort::new(&replica);
    let network = Network::serving(move |_, stream| {
        tokio::spawn(port.serve(stream));
        Ok(())
    });
    let ticket = network.connect::<Ledger>().await.try_submit(Write::Large(1, 1)).unwrap();
    while replica.client().query(Items).await.unwrap().is_empty() {
        sleep(Duration::from_millis(1)).await;
    }
    register(&network, 0..2).await;
    assert_eq!(ticket.await, Err(RequestError::SessionEvicted));
    assert_eq!(replica.client().query(Items).await.unwrap(), [1]);
}

#[tokio::test(start_paused = true)]
async fn a_dropped_reply_closes_the_connection_and_comes_from_the_session_table() {
    struct DropsFirst(bool);
    impl<R> Replies<R> for DropsFirst {
        fn send_reply(&mut self, to: ReplyTo<R>, reply: Result<R, RequestError>) {
            if std::mem::replace(&mut self.0, true) {
                to.send(reply);
            }
        }
    }
    let id = ReplicaId(0);
    let replica = ReplicaBuilder::new(id, [id], Ledger::default()).replies(DropsFirst(false));
    let replica = replica.start().await.unwrap();
    let port = ClientPort::new(&replica);
    let network = Network::serving(move |_, stream| {
        tokio::spawn(port.serve(stream));
        Ok(())
    });
    assert_eq!(network.connect::<Ledger>().await.request(Write::Add(1)).await.unwrap().0, 0);
    assert_eq!(network.connections(), 2);
}

#[tokio::test(start_paused = true)]
async fn a_late_frame_of_an_old_connection_does_not_take_the_replies() {
    let (cluster, network) = start(3, config(2)).await;
    let mut builder_config = vsr_replica::ClientConfig::default();
    // A resend would take the session back, and hide where the reply went.
    (builder_config.retry_min, builder_config.retry_max) =
        (Duration::from_secs(2), Duration::from_secs(2));
    let client =
        network.connect_with(vsr_replica::RemoteClient::<Ledger>::builder().config(builder_config));
    let client = client.await.unwrap();
    client.request(Write::Add(0)).await.unwrap();
    let (late, mut is_first) = (Duration::from_secs(3), true);
    network.set_rule(move |frame| match frame.is_request() && std::mem::take(&mut is_first) {
        true => Fault::Late(late),
        false => Fault::None,
    });
    let arrives = Instant::now() + late;
    client.request(Write::Add(1)).await.unwrap();
    // The next request is in flight on the new connection when the old frame arrives.
    tokio::time::sleep_until(arrives - Duration::from_millis(50)).await;
    let slow = cluster.rule(|_, _, _| Verdict::Drop);
    let ticket = client.try_submit(Write::Add(2)).unwrap();
    sleep(Duration::from_millis(100)).await;
    drop(slow);
    while items(&cluster).await.len() < 3 {
        sleep(Duration::from_millis(1)).await;
    }
    evict(|| cluster.client()).await;
    assert_eq!(ticket.await.unwrap().0, 2);
    assert_eq!(items(&cluster).await, [0, 1, 2]);
}

#[tokio::test(start_paused = true)]
async fn large_replies_are_kept_few_and_never_executed_again() {
    let (cluster, network) = start(1, Config::default()).await;
    let client = network.connect::<Ledger>().await;
    let submit = |items: std::ops::Range<u64>, bytes| -> Vec<_> {
        items.map(|item| client.try_submit(Write::Large(item, bytes)).unwrap()).collect()
    };
    let mut replies = 0;
    network.set_rule(move |frame| {
        replies += usize::from(frame.is_reply());
        if frame.is_reply() && replies % 7 == 0 { Fault::Cut(100) } else { Fault::None }
    });
    // The table keeps 256 KiB, and the client has no more than that in flight.
    for ticket in submit(0..50, 30_000) {
        assert_eq!(ticket.await.unwrap().1.len(), 30_000);
    }
    // The table cannot keep even one of these.
    let mut gone = 0;
    for ticket in submit(50..70, 300_000) {
        gone += usize::from(
            ticket.await.inspect_err(|error| assert_eq!(*error, RequestError::ReplyGone)).is_err(),
        );
    }
    assert!(gone > 0);
    assert_eq!(items(&cluster).await, (0..70).collect::<Vec<_>>());
}

#[tokio::test(start_paused = true)]
async fn a_group_that_was_founded_again_never_gets_an_old_session() {
    let (old, network) = start(1, Config::default()).await;
    let client = network.connect::<Ledger>().await;
    client.request(Write::Add(1)).await.unwrap();
    network.set_rule(|frame| if frame.is_request() { Fault::HalfOpen } else { Fault::None });
    let in_flight = client.try_submit(Write::Add(2)).unwrap();
    sleep(Duration::from_millis(10)).await;
    // The first session of the new group has the same slot and number.
    let (new, _) = start(1, Config::default()).await;
    let other = new.client();
    other.request(Write::Add(7)).await.unwrap();
    old.crash(ReplicaId(0)).await.unwrap();
    network.heal();
    network.lead_to(&new, with_queries);
    assert_eq!(in_flight.await.unwrap_err().outcome(), Outcome::Unknown);
    for error in
        [client.request(Write::Add(3)).await.unwrap_err(), client.query(Items).await.unwrap_err()]
    {
        assert!(
            matches!(&error, RequestError::Refused { reason } if reason.contains("another group")),
            "{error}"
        );
    }
    assert_eq!(other.request(Write::Add(8)).await.unwrap().0, 1);
}

#[tokio::test(start_paused = true)]
async fn another_cluster_is_refused() {
    let (old, network) = start(1, Config::default()).await;
    let client = network.connect::<Ledger>().await;
    let mut config = Config::default();
    config.cluster = ClusterId(9);
    let (new, _) = start(1, config).await;
    old.crash(ReplicaId(0)).await.unwrap();
    network.lead_to(&new, with_queries);
    WAIT.until("the client knows no primary", async || client.primary_hint().is_none()).await;
    assert_eq!(client.request(Write::Add(1)).await.unwrap_err().outcome(), Outcome::NotExecuted);
    assert!(items(&new).await.is_empty());
    let pinned = network
        .connect_with(vsr_replica::RemoteClient::<Ledger>::builder().cluster(ClusterId(1)))
        .await;
    assert!(
        pinned
            .unwrap_err()
            .to_string()
            .contains("belongs to cluster-9, but this client to cluster-1")
    );
}

#[tokio::test(start_paused = true)]
async fn a_client_outlives_all_members_that_it_knew() {
    let (cluster, network) = start(3, Config::default()).await;
    let client = network.connect::<Ledger>().await;
    for old in 0..3 {
        cluster.add().await.unwrap();
        cluster.remove(ReplicaId(old)).await.unwrap();
        assert_eq!(client.request(Write::Add(old.into())).await.unwrap().0, old as usize);
    }
    assert!(client.primary_hint().unwrap().replica >= ReplicaId(3));
}

#[tokio::test(start_paused = true)]
async fn clients_that_only_read_evict_no_session() {
    let (cluster, network) = start(1, config(2)).await;
    for _ in 0..5 {
        assert!(network.connect::<Ledger>().await.query(Items).await.unwrap().is_empty());
    }
    assert_eq!(cluster.statuses()[0].protocol.sessions, 0);
}

#[tokio::test(start_paused = true)]
async fn requests_go_to_the_primary_over_one_connection_and_follow_it() {
    let (cluster, network) = start(3, Config::default()).await;
    cluster.handle(ReplicaId(0)).unwrap().hand_over(Some(ReplicaId(2))).await.unwrap();
    let client = network.connect::<Ledger>().await;
    WAIT.until("three connections are open", async || network.connections() == 3).await;
    for round in 0..2 {
        let (primary, used) = (cluster.primary().await.unwrap(), Arc::new(Mutex::new(Vec::new())));
        sleep(Duration::from_millis(200)).await;
        let record = used.clone();
        network.set_rule(move |frame| {
            record
                .lock()
                .unwrap()
                .extend(frame.is_request().then_some((frame.replica, frame.connection)));
            Fault::None
        });
        for item in 0..10 {
            client.request(Write::Add(round * 10 + item)).await.unwrap();
        }
        let mut used = used.lock().unwrap().clone();
        used.dedup();
        assert!(matches!(used[..], [(replica, _)] if replica == primary), "{used:?}");
        cluster.crash(primary).await.unwrap();
    }
}

#[tokio::test(start_paused = true)]
async fn a_deadline_can_be_resolved_and_queries_have_four_consistencies() {
    let (cluster, network) = start(3, Config::default()).await;
    let client = network.connect::<Ledger>().await;
    client.request(Write::Add(4)).await.unwrap();
    let cut = cluster.rule(|_, _, _| Verdict::Drop);
    let hurried = client.with_deadline(Duration::from_millis(50));
    let request =
        hurried.request(Write::Add(5)).await.unwrap_err().request().expect("the outcome is open");
    assert!(matches!(hurried.query(Items).await, Err(RequestError::NoPrimary { .. })));
    assert!(matches!(hurried.query_leased(Items).await, Err(RequestError::NoPrimary { .. })));
    assert_eq!(hurried.query_stale(Items).await.unwrap().value, [4]);
    assert_eq!(hurried.query_after(client.token(), Items).await.unwrap(), [4]);
    drop(cut);
    assert_eq!(client.resolve(request).await.unwrap().0, 1);
    assert_eq!(client.query_leased(At(1)).await, Ok(5));
    assert_eq!(network.connect::<Ledger>().await.query_after(client.token(), At(1)).await, Ok(5));
    assert!(matches!(client.query(At(9)).await, Err(RequestError::ReadPanicked { .. })));
}

#[tokio::test(start_paused = true)]
async fn the_trace_context_reaches_the_replicas() {
    let trace = TraceContext::new(0xabc, 0xdef, TraceContext::SAMPLED).unwrap();
    let seen = Arc::new(AtomicUsize::new(0));
    let count = seen.clone();
    let observer = move |record: &Record<'_>| {
        let has_trace = record
            .event
            .fields()
            .iter()
            .any(|(name, id)| *name == "trace_id" && id.to_string().ends_with("abc"));
        count.fetch_add(has_trace.into(), Ordering::Relaxed);
    };
    let cluster =
        Arc::new(Cluster::builder(3, Ledger::default).observer(observer).start().await.unwrap());
    let client = Network::new(&cluster, with_queries).connect::<Ledger>().await;
    client.request(Write::Add(1)).await.unwrap();
    assert_eq!(seen.load(Ordering::Relaxed), 0);
    client.with_trace(trace).request(Write::Add(2)).await.unwrap();
    WAIT.until("three events carry the trace", async || seen.load(Ordering::Relaxed) >= 3).await;
}

#[tokio::test(start_paused = true)]
async fn dropping_the_client_ends_its_tasks_and_connections() {
    let (_cluster, network) = start(3, Config::default()).await;
    let metrics = tokio::runtime::Handle::current().metrics();
    let before = metrics.num_alive_tasks();
    let ticket = network.connect::<Ledger>().await.try_submit(Write::Add(1)).unwrap();
    assert_eq!(ticket.await.unwrap().0, 0, "a ticket keeps the client alive");
    WAIT.until("the tasks have ended", async || metrics.num_alive_tasks() <= before).await;
}
