//! Rare orders of events, slow connections and wrong addresses.

use super::{
    Items, Ledger, NewerWrite as Newer, WAIT, Write, config, connect_newer, items, ms,
    network::{Fault, Network},
    start,
    strangers::hello,
    with_queries,
};
use std::{
    io,
    sync::{
        Arc,
        atomic::{AtomicBool, Ordering},
    },
};
use tokio::{io::AsyncWriteExt, time::sleep};
use vsr_replica::{
    ClientPort, Cluster, Config, Outcome, RemoteClient, ReplicaId, RequestError, Ticket, Verdict,
    doc_example::Counter,
    vsr_core::{Body, ClusterId},
};

const R0: ReplicaId = ReplicaId(0);
const R1: ReplicaId = ReplicaId(1);

/// The client reaches R0 only.
pub(super) fn only_r0(cluster: &Cluster<Ledger>) -> Network {
    let port = with_queries(ClientPort::new(&cluster.handle(R0).unwrap()));
    Network::serving(move |id, stream| {
        if id != R0 {
            return Err(io::ErrorKind::ConnectionRefused.into());
        }
        tokio::spawn(port.serve(stream));
        Ok(())
    })
}

/// R0 proposes a request, loses its quorum, and refuses the next copy. The others commit the request and
/// evict its session. Then R0 catches up.
async fn refuse_commit_evict(
    cluster: &Cluster<Ledger>,
    submit: impl FnOnce() -> Ticket<(usize, String)>,
) {
    assert_eq!(cluster.primary().await.unwrap(), R0);
    let no_acks = cluster.rule(|_, _, message| match message.body {
        Body::PrepareOk { .. } => Verdict::Drop,
        _ => Verdict::Deliver,
    });
    let ticket = submit();
    sleep(ms(20)).await;
    cluster.isolate(R0).unwrap();
    drop(no_acks);
    sleep(ms(3000)).await;
    for _ in 0..2 {
        cluster.client_at(R1).unwrap().request(Write::Pad(String::new())).await.unwrap();
    }
    assert_eq!(cluster.client_at(R1).unwrap().query(Items).await.unwrap(), [0, 1]);
    cluster.heal();
    let outcome = ticket.await;
    assert_eq!(items(cluster).await, [0, 1], "the caller got {outcome:?}");
}

#[tokio::test(start_paused = true)]
async fn a_refused_copy_and_an_eviction_do_not_execute_twice() {
    let (cluster, _) = start(3, config(2)).await;
    let network = only_r0(&cluster);
    let client = network.connect::<Ledger>().await;
    client.request(Write::Add(0)).await.unwrap();
    network.set_rule(|frame| if frame.is_request() { Fault::Delay(ms(5)) } else { Fault::None });
    refuse_commit_evict(&cluster, || client.try_submit(Write::Add(1)).unwrap()).await;
}

#[tokio::test(start_paused = true)]
async fn an_answer_that_takes_longer_than_retry_max_is_accepted() {
    let (_cluster, network) = start(3, Config::default()).await;
    let client = network.connect::<Ledger>().await;
    client.request(Write::Add(1)).await.unwrap();
    sleep(ms(100)).await;
    network.set_rule(|frame| if frame.to_port { Fault::None } else { Fault::Delay(ms(1200)) });
    assert_eq!(client.query(Items).await, Ok(vec![1]));
}

#[tokio::test(start_paused = true)]
async fn a_healthy_connection_loses_no_reply() {
    let (_cluster, network) = start(1, Config::default()).await;
    let client = network.connect::<Ledger>().await;
    for item in 0..100 {
        client.request(Write::Add(item)).await.unwrap();
    }
    let tickets: Vec<_> =
        (0..200).map(|item| client.try_submit(Write::Large(item, 100_000)).unwrap()).collect();
    let mut gone = 0;
    for ticket in tickets {
        gone += usize::from(ticket.await == Err(RequestError::ReplyGone));
    }
    assert_eq!((gone, network.connections()), (0, 1));
}

#[tokio::test(start_paused = true)]
async fn waiting_behind_the_in_flight_limit_is_not_called_no_primary() {
    let (_cluster, network) = start(1, Config::default()).await;
    let client = network.connect::<Ledger>().await.with_deadline(ms(500));
    network.set_rule(|frame| if frame.is_reply() { Fault::Delay(ms(30)) } else { Fault::None });
    let tickets: Vec<_> =
        (0..40).map(|item| client.try_submit(Write::Large(item, 200_000)).unwrap()).collect();
    for ticket in tickets {
        let error = ticket.await.err();
        assert!(!matches!(error, Some(RequestError::NoPrimary { .. })), "{}", error.unwrap());
    }
}

/// Returns a group of three, another group, and a network in which the address of R2 leads to the latter.
async fn with_a_wrong_address() -> (Arc<Cluster<Ledger>>, Cluster<Ledger>, Network) {
    let (own, _) = start(3, Config::default()).await;
    let other = Cluster::builder(1, Ledger::default).seed(8).start().await.unwrap();
    other.primary().await.unwrap();
    let ports = [own.handle(R0), own.handle(R1), other.handle(R0)]
        .map(|it| with_queries(ClientPort::new(&it.unwrap())));
    let network = Network::serving(move |id, stream| {
        tokio::spawn(ports[id.0 as usize].serve(stream));
        Ok(())
    });
    (own, other, network)
}

#[tokio::test(start_paused = true)]
async fn a_client_does_not_move_to_an_unrelated_group_right_after_the_start() {
    let (own, other, network) = with_a_wrong_address().await;
    network.connect::<Ledger>().await.request(Write::Add(1)).await.unwrap();
    assert_eq!((items(&own).await, items(&other).await), (vec![1], vec![]));
}

#[tokio::test(start_paused = true)]
async fn a_client_does_not_move_to_an_unrelated_group_during_an_outage() {
    let (own, _other, network) = with_a_wrong_address().await;
    sleep(ms(2000)).await;
    let client = network.connect::<Ledger>().await;
    client.request(Write::Add(1)).await.unwrap();
    let outage = own.rule(|_, _, _| Verdict::Drop);
    sleep(ms(3000)).await;
    drop(outage);
    sleep(ms(10_000)).await;
    assert_eq!(items(&own).await, [1]);
    assert_eq!(
        client.query(Items).await,
        Ok(vec![1]),
        "a linearizable query misses the client's own write"
    );
}

#[tokio::test(start_paused = true)]
async fn one_frame_with_a_wrong_session_does_not_lock_out_its_owner() {
    let (cluster, network) = start(1, Config::default()).await;
    let owner = cluster.client();
    owner.request(Write::Add(0)).await.unwrap();
    let one = 1_u64.to_le_bytes();
    // Request, generation 0, connection 1000, session (0, 1), number 1, acked_below 1, no trace, Add(0).
    let body = [
        &2_u32.to_le_bytes()[..],
        &[0; 4],
        &1000_u32.to_le_bytes(),
        &[0; 4],
        &one,
        &one,
        &one,
        &[0; 13],
    ]
    .concat();
    let mut stream = network.raw(R0).unwrap();
    stream
        .write_all(&[&hello().await[..], &(body.len() as u32).to_le_bytes(), &body].concat())
        .await
        .unwrap();
    sleep(ms(10)).await;
    drop(stream);
    sleep(ms(60_000)).await;
    assert_eq!(owner.request(Write::Add(1)).await.map(|it| it.0), Ok(1));
}

#[tokio::test(start_paused = true)]
async fn a_rejection_after_a_reconnect_spares_the_requests_before_it() {
    let (_cluster, network) = start(1, Config::default()).await;
    let client = connect_newer(&network).await.unwrap();
    client.request(Newer::Add(0)).await.unwrap();
    let mut is_first = true;
    network.set_rule(move |frame| match frame.is_request() && std::mem::take(&mut is_first) {
        true => Fault::Cut(0),
        false => Fault::None,
    });
    let (valid, _unknown) =
        (client.try_submit(Newer::Add(1)).unwrap(), client.try_submit(Newer::Unknown).unwrap());
    assert_eq!(valid.await.map(|it| it.0), Ok(1));
}

#[tokio::test(start_paused = true)]
async fn a_client_that_every_port_refuses_says_why() {
    let (old, network) = start(1, Config::default()).await;
    let client = network.connect::<Ledger>().await;
    let mut config = Config::default();
    config.cluster = ClusterId(9);
    let (new, _) = start(1, config).await;
    old.crash(R0).await.unwrap();
    network.lead_to(&new, with_queries);
    WAIT.until("the client knows no primary", async || client.primary_hint().is_none()).await;
    let error = client.request(Write::Add(1)).await.unwrap_err();
    assert_eq!(error.outcome(), Outcome::NotExecuted);
    assert!(error.to_string().contains("cluster-9"), "{error}");
}

#[tokio::test(start_paused = true)]
async fn and_serves_two_replicas_of_different_types() {
    let (ledger, _) = start(1, Config::default()).await;
    let counter = Cluster::in_process(1, Counter::default).await.unwrap();
    let port = ClientPort::new(&ledger.handle(R0).unwrap())
        .and(ClientPort::new(&counter.handle(R0).unwrap()));
    let network = Network::serving(move |_, stream| {
        tokio::spawn(port.serve(stream));
        Ok(())
    });
    assert_eq!(network.connect_with(RemoteClient::<Counter>::builder()).await.err(), None);
}

#[tokio::test(start_paused = true)]
async fn a_dial_that_panics_once_is_tried_again() {
    let (_cluster, network) = start(1, Config::default()).await;
    let is_first = Arc::new(AtomicBool::new(true));
    let client = RemoteClient::<Ledger>::over([R0], move |id| {
        assert!(!is_first.swap(false, Ordering::Relaxed), "the first dial panics");
        std::future::ready(network.raw(id))
    });
    assert_eq!(client.await.err(), None);
}
