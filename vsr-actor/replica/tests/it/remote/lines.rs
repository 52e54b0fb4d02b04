//! On connections that do not break, every call gets its reply, however slow or long the line is.

use super::{
    Items, Ledger, NewerWrite, Report, WAIT, Write, config, connect_newer, items,
    line::Line,
    ms,
    network::{Fault, Network},
    start, with_queries,
};
use std::time::Duration;
use tokio::{task::JoinSet, time::sleep};
use vsr_replica::{
    ClientPort, Config, InProcessNetwork, RemoteClient, ReplicaBuilder, ReplicaId, RequestError,
    Verdict,
};

const R0: ReplicaId = ReplicaId(0);

/// Returns a client with a session, once it is connected to all three replicas.
async fn settled(network: &Network) -> RemoteClient<Ledger> {
    let client = network.connect::<Ledger>().await;
    client.request(Write::Add(0)).await.unwrap();
    WAIT.until("three connections are open", async || network.connections() == 3).await;
    sleep(ms(1000)).await;
    client.with_deadline(Duration::from_secs(60))
}

#[tokio::test(start_paused = true)]
async fn large_requests_replies_and_answers_cross_a_slow_line_once() {
    const BYTES: usize = 3_000_000;
    let ((_cluster, network), line) = (start(3, Config::default()).await, Line::new(4, ms(20)));
    let client = settled(&network.over(&line)).await;
    assert_eq!(client.request(Write::Large(1, BYTES)).await.map(|reply| reply.1.len()), Ok(BYTES));
    assert_eq!(client.request(Write::Pad("x".repeat(BYTES))).await.map(drop), Ok(()));
    assert_eq!(
        client.query(Report(BYTES, "x".repeat(BYTES))).await.map(|answer| answer.len()),
        Ok(BYTES)
    );
    assert_eq!((line.carried() / BYTES, network.connections()), (4, 3));
}

#[tokio::test(start_paused = true)]
async fn a_request_may_wait_while_the_port_sends_a_long_reply() {
    let ((_cluster, network), line) = (start(3, Config::default()).await, Line::new(8, ms(20)));
    let client = settled(&network.over(&line)).await;
    let export = client.try_submit(Write::Large(1, 40_000_000)).unwrap();
    sleep(ms(1500)).await;
    // The port reads nothing while so much waits for its client.
    let uploads = [0; 2].map(|_| client.query(Report(0, "x".repeat(4_000_000))));
    let [first, second] = uploads;
    let (export, first, second) = tokio::join!(export, first, second);
    assert_eq!((export.map(drop), first.map(drop), second.map(drop)), (Ok(()), Ok(()), Ok(())));
    assert_eq!(network.connections(), 3);
}

#[tokio::test(start_paused = true)]
async fn a_stalled_reply_is_not_overtaken_by_a_replica_that_no_longer_has_it() {
    let (_cluster, network) = start(3, Config::default()).await;
    let client = settled(&network).await;
    network.set_rule(|frame| if frame.is_reply() { Fault::Delay(ms(3500)) } else { Fault::None });
    assert_eq!(client.request(Write::Large(1, 300_000)).await.map(|reply| reply.0), Ok(1));
}

#[tokio::test(start_paused = true)]
async fn a_reply_survives_a_refused_copy_of_its_request() {
    let (cluster, _) = start(3, Config::default()).await;
    let network = super::edge_cases::only_r0(&cluster);
    let client = network.connect::<Ledger>().await.with_deadline(Duration::from_secs(60));
    client.request(Write::Add(0)).await.unwrap();
    let no_answers =
        cluster.rule(|_, to, _| if to == R0 { Verdict::Drop } else { Verdict::Deliver });
    let ticket = client.try_submit(Write::Large(1, 300_000)).unwrap();
    sleep(ms(4000)).await;
    drop(no_answers);
    assert_eq!(ticket.await.map(|reply| reply.0), Ok(1));
}

#[tokio::test(start_paused = true)]
async fn an_evicted_client_on_a_long_line_opens_a_new_session() {
    // With the longer delay, a second copy is on its way when the first one is returned.
    for delay in [ms(0), ms(2500)] {
        let (cluster, network) = start(1, config(2)).await;
        let client = network.over(&Line::new(100, ms(500))).connect::<Ledger>().await;
        client.request(Write::Add(0)).await.unwrap();
        for _ in 0..2 {
            cluster.client().request(Write::Pad(String::new())).await.unwrap();
        }
        let mut delay = Some(delay);
        network.set_rule(move |frame| {
            delay.take_if(|_| frame.is_request()).map_or(Fault::None, Fault::Delay)
        });
        assert_eq!(client.request(Write::Add(1)).await.map(|reply| reply.0), Ok(1));
    }
}

#[tokio::test(start_paused = true)]
async fn an_unknown_operation_fails_alone_on_a_long_line() {
    let (_cluster, network) = start(3, Config::default()).await;
    let client = connect_newer(&network.over(&Line::new(100, ms(400)))).await.unwrap();
    client.request(NewerWrite::Add(0)).await.unwrap();
    sleep(ms(30_000)).await;
    let (unknown, valid) =
        tokio::join!(client.request(NewerWrite::Unknown), client.request(NewerWrite::Add(1)));
    assert!(
        matches!((&unknown, &valid), (Err(RequestError::Rejected { .. }), Ok(_))),
        "{unknown:?}, {valid:?}"
    );
}

#[tokio::test(start_paused = true)]
async fn a_request_that_only_one_replica_accepts_keeps_its_place() {
    let (ids, peers, mut tasks) =
        ([0, 1, 2].map(ReplicaId), InProcessNetwork::default(), JoinSet::new());
    let mut replicas = Vec::new();
    for id in ids {
        let mut config = Config::default();
        config.limits.operation_bytes_max = if id == R0 { 1 << 20 } else { 1000 };
        let (transport, mut messages) = peers.connect(id, 1024);
        let builder =
            ReplicaBuilder::new(id, ids, Ledger::default()).config(config).transport(transport);
        let replica = builder.start().await.unwrap();
        replicas.push(replica.clone());
        tasks.spawn(async move {
            while let Some(message) = messages.recv().await {
                replica.deliver(message);
            }
        });
    }
    WAIT.until("all replicas are ready", async || {
        replicas.iter().all(|replica| replica.status().is_ready())
    })
    .await;
    let ports: Vec<_> =
        replicas.iter().map(|replica| with_queries(ClientPort::new(replica))).collect();
    let network = Network::serving(move |id, stream| {
        tokio::spawn(ports[id.0 as usize].serve(stream));
        Ok(())
    });
    let client = settled(&network).await;
    let mut delay = Some(ms(3500));
    network.set_rule(move |frame| {
        delay.take_if(|_| frame.is_request()).map_or(Fault::None, Fault::Delay)
    });
    assert_eq!(client.request(Write::Pad("x".repeat(2000))).await.map(drop), Ok(()));
    assert_eq!(client.request(Write::Add(1)).await.map(|reply| reply.0), Ok(1));
}

#[tokio::test(start_paused = true)]
async fn a_large_query_is_answered_beside_small_ones() {
    let (cluster, _) = start(3, Config::default()).await;
    let _slow = cluster.rule(|_, _, _| Verdict::Delay(ms(20)));
    let client = super::edge_cases::only_r0(&cluster).connect::<Ledger>().await;
    let small = async {
        loop {
            let client = client.clone();
            tokio::spawn(async move { client.query(Items).await });
            sleep(ms(5)).await;
        }
    };
    let large = async {
        sleep(ms(100)).await;
        client.query(Report(1, "x".repeat(2_000_000))).await
    };
    tokio::select! {
        () = small => {}
        answer = large => assert_eq!(answer.as_deref(), Ok("x")),
    }
    assert!(items(&cluster).await.is_empty());
}

#[tokio::test(start_paused = true)]
async fn queries_do_not_keep_a_session_blocked() {
    let (_cluster, network) = start(3, Config::default()).await;
    let client = connect_newer(&network).await.unwrap();
    client.request(NewerWrite::Add(0)).await.unwrap();
    let reader = client.clone();
    tokio::spawn(async move {
        loop {
            let _ = reader.query(Report(200_000, String::new())).await;
            sleep(ms(500)).await;
        }
    });
    let mut cut = Some(Fault::Cut(0));
    network.set_rule(move |frame| cut.take_if(|_| frame.is_request()).unwrap_or(Fault::None));
    client.request(NewerWrite::Unknown).await.unwrap_err();
    assert_eq!(client.request(NewerWrite::Add(1)).await.map(drop), Ok(()));
}

#[tokio::test(start_paused = true)]
async fn an_upload_that_outlasts_every_session_crosses_the_line_once() {
    const BYTES: usize = 500_000;
    let ((cluster, network), line) = (start(3, config(2)).await, Line::new(1, ms(20)));
    let client = settled(&network.over(&line)).await;
    let uploads = [0; 2].map(|_| client.try_submit(Write::Pad("x".repeat(BYTES))).unwrap());
    let evict = async {
        loop {
            sleep(ms(500)).await;
            cluster.client().request(Write::Pad(String::new())).await.unwrap();
        }
    };
    let [first, second] = uploads;
    let replies = tokio::select! {
        replies = async { (first.await.map(drop), second.await.map(drop)) } => replies,
        never = evict => never,
    };
    assert_eq!((replies, line.carried() / BYTES), ((Ok(()), Ok(())), 2));
}

#[tokio::test(start_paused = true)]
async fn a_rejection_counts_while_another_replica_only_gets_the_upload_behind_it() {
    let (_cluster, network) = start(3, Config::default()).await;
    let client = connect_newer(&network.over(&Line::new(1, ms(120)))).await.unwrap();
    client.request(NewerWrite::Add(0)).await.unwrap();
    sleep(ms(1000)).await;
    // The connection times out before the first rejection arrives, so that copy has no known outcome.
    let mut delay = Some(Fault::Delay(ms(7000)));
    network.set_rule(move |frame| delay.take_if(|_| !frame.to_port).unwrap_or(Fault::None));
    let client = client.with_deadline(Duration::from_secs(120));
    let (unknown, _) = tokio::join!(
        client.request(NewerWrite::Unknown),
        client.request(NewerWrite::Pad("x".repeat(450_000)))
    );
    assert_eq!(unknown, Err(RequestError::SessionEvicted));
    assert_eq!(client.request(NewerWrite::Add(1)).await.map(|reply| reply.0), Ok(1));
}
