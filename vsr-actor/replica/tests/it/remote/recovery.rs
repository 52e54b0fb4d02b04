//! While the group serves and one given address works, a client recovers.

use super::{Items, Ledger, WAIT, Write, config, ms, network::Network, start, with_queries};
use std::{
    io,
    sync::{
        Arc,
        atomic::{AtomicU32, Ordering},
    },
};
use tokio::time::sleep;
use vsr_replica::{
    ClientPort, Cluster, Config, ConnectError, RemoteClient, ReplicaId, RequestError, Verdict,
    doc_example::Counter, vsr_core::Body,
};

const R0: ReplicaId = ReplicaId(0);
const R2: ReplicaId = ReplicaId(2);
const OUTDATED: ReplicaId = ReplicaId(9);

#[tokio::test(start_paused = true)]
async fn clients_behind_a_load_balancer_leave_a_replica_that_is_cut_off() {
    let (cluster, network) = start(3, Config::default()).await;
    cluster.await_convergence().await.unwrap();
    let (mut writers, mut readers) = (Vec::new(), Vec::new());
    for clients in [&mut writers, &mut readers] {
        for _ in 0..3 {
            clients.push(network.balanced().connect::<Ledger>().await);
        }
    }
    cluster.isolate(R2).unwrap();
    for (writer, reader) in writers.iter().zip(&readers) {
        assert_eq!(writer.request(Write::Add(1)).await.map(drop), Ok(()));
        assert_eq!(reader.query(Items).await.map(drop), Ok(()));
    }
}

/// Returns a group, and a network in which one more address leads to another state machine.
async fn with_an_outdated_address() -> (Arc<Cluster<Ledger>>, Network) {
    let (cluster, _) = start(3, Config::default()).await;
    let (ours, other) = (cluster.clone(), Cluster::in_process(1, Counter::default).await.unwrap());
    let network = Network::serving(move |id, stream| {
        if id == OUTDATED {
            tokio::spawn(ClientPort::new(&other.handle(R0).unwrap()).serve(stream));
        } else {
            tokio::spawn(
                ClientPort::new(&ours.handle(id).map_err(io::Error::other)?).serve(stream),
            );
        }
        Ok(())
    });
    (cluster, network)
}

#[tokio::test(start_paused = true)]
async fn an_outage_is_retryable_although_one_address_is_outdated() {
    let (cluster, network) = with_an_outdated_address().await;
    let connect = || {
        let network = network.clone();
        RemoteClient::<Ledger>::over([R0, OUTDATED], move |id| std::future::ready(network.dial(id)))
    };
    let client = connect().await.unwrap();
    client.request(Write::Add(0)).await.unwrap();
    for id in cluster.ids() {
        cluster.crash(*id).await.unwrap();
    }
    WAIT.until("the client knows no primary", async || client.primary_hint().is_none()).await;
    let error = client.request(Write::Add(1)).await.unwrap_err();
    assert!(error.is_retryable(), "{error}");
    let error = connect().await.unwrap_err();
    assert!(matches!(error, ConnectError::Unreachable { .. }), "{error}");
}

#[tokio::test(start_paused = true)]
async fn a_replica_forgets_the_registrations_that_it_has_missed() {
    let mut config = config(2);
    (config.limits.snapshot_interval_ops, config.limits.log_keep_ops) = (4, 0);
    let (cluster, _) = start(3, config).await;
    let (lowest, ours) = (Arc::new(AtomicU32::new(2)), cluster.clone());
    let reachable = lowest.clone();
    let network = Network::serving(move |id, stream| {
        if id.0 < reachable.load(Ordering::Relaxed) {
            return Err(io::ErrorKind::HostUnreachable.into());
        }
        tokio::spawn(ClientPort::new(&ours.handle(id).unwrap()).serve(stream));
        Ok(())
    });
    let connect = || {
        let network = network.clone();
        RemoteClient::<Ledger>::over([R2], move |id| std::future::ready(network.dial(id)))
    };
    cluster.await_convergence().await.unwrap();
    let (first, second) = (connect().await.unwrap(), connect().await.unwrap());
    sleep(ms(10)).await;
    cluster.isolate(R2).unwrap();
    lowest.store(0, Ordering::Relaxed);
    tokio::try_join!(first.request(Write::Add(0)), second.request(Write::Add(1))).unwrap();
    for item in 2..20 {
        cluster.client_at(R0).unwrap().request(Write::Add(item)).await.unwrap();
    }
    cluster.heal();
    cluster.await_convergence().await.unwrap();
    lowest.store(2, Ordering::Relaxed);
    assert_eq!(connect().await.unwrap().request(Write::Add(20)).await.map(drop), Ok(()));
}

#[tokio::test(start_paused = true)]
async fn a_pipeline_through_a_backup_survives_a_lost_message() {
    let mut config = Config::default();
    config.limits.forward_ops_max = 64;
    let (cluster, _) = start(3, config).await;
    let port = with_queries(ClientPort::new(&cluster.handle(R2).unwrap()));
    let network = Network::serving(move |id, stream| {
        (id == R0)
            .then(|| drop(tokio::spawn(port.serve(stream))))
            .ok_or(io::ErrorKind::NotFound.into())
    });
    let client = network.connect::<Ledger>().await.with_deadline(ms(60_000));
    for item in 0..100 {
        client.request(Write::Add(item)).await.unwrap();
    }
    let _delay = cluster.rule(|_, _, _| Verdict::Delay(ms(1)));
    let loss = cluster.rule(|_, _, message| {
        if matches!(message.body, Body::Request(_)) { Verdict::Drop } else { Verdict::Deliver }
    });
    let mut tickets = vec![client.try_submit(Write::Add(100)).unwrap()];
    sleep(ms(30)).await;
    drop(loss);
    tickets.extend((101..228).map(|item| client.try_submit(Write::Add(item)).unwrap()));
    for (position, ticket) in (100..).zip(tickets) {
        assert_eq!(ticket.await.map(|reply| reply.0), Ok(position));
    }
}

#[tokio::test(start_paused = true)]
async fn a_lazy_client_waits_for_its_servers_and_takes_their_limits() {
    let network = Network::serving(|_, _| Err(io::ErrorKind::ConnectionRefused.into()));
    let client = network.connect_with(RemoteClient::<Ledger>::builder().lazy()).await.unwrap();
    let error = client.request(Write::Add(99)).await.unwrap_err();
    assert!(matches!(error, RequestError::NoPrimary { .. }), "{error}");
    let tickets: Vec<_> =
        (0..20).map(|item| client.try_submit(Write::Add(item)).unwrap()).collect();
    let too_large = client.try_submit(Write::Pad("x".repeat(2000))).unwrap();

    let mut config = Config::default();
    (config.replicated.window, config.limits.operation_bytes_max) = (4, 1000);
    let (cluster, _) = start(3, config).await;
    network.lead_to(&cluster, with_queries);
    for (position, ticket) in tickets.into_iter().enumerate() {
        assert_eq!(ticket.await.map(|reply| reply.0), Ok(position));
    }
    assert!(matches!(too_large.await, Err(RequestError::TooLarge { bytes_max: 1000, .. })));
    assert_eq!((0..9).filter(|item| client.try_submit(Write::Add(*item)).is_ok()).count(), 4);
}

#[tokio::test(start_paused = true)]
async fn a_lazy_client_says_why_it_is_refused() {
    let (_cluster, network) = start(1, Config::default()).await;
    let client =
        network.connect_with(RemoteClient::<Ledger>::builder().name("Bank").lazy()).await.unwrap();
    let error = client.request(Write::Add(1)).await.unwrap_err();
    assert!(
        matches!(&error, RequestError::Refused { reason } if reason.contains("Bank")),
        "{error}"
    );
}

#[tokio::test(start_paused = true)]
async fn a_large_request_leaves_a_replica_that_refuses_it() {
    let (cluster, network) = start(3, Config::default()).await;
    cluster.await_convergence().await.unwrap();
    let mut clients = Vec::new();
    for item in 0..3 {
        let client =
            network.balanced().over(&super::line::Line::new(100, ms(20))).connect::<Ledger>().await;
        client.request(Write::Add(item)).await.unwrap();
        clients.push(client.with_deadline(ms(60_000)));
    }
    cluster.isolate(R0).unwrap();
    sleep(ms(5000)).await;
    for client in &clients {
        assert_eq!(client.request(Write::Pad("x".repeat(1_000_000))).await.map(drop), Ok(()));
    }
}
