//! Reads that bypass the log: the guarantees of each kind, also when replicas crash or the network fails.

use crate::common::{Ask, Journal, Spec, add, cluster, cluster_with};
use std::{
    collections::HashMap,
    sync::{
        Arc, Mutex,
        atomic::{AtomicU64, AtomicUsize, Ordering},
    },
    time::Duration,
};
use tokio::time::{Instant, sleep};
use vsr_replica::{
    Client, Cluster, Config, OpNumber, Outcome, ReplicaId, RequestError, Token, Verdict,
    linearizability::{CallOutcome, Recorder, check},
    vsr_core::Body,
};

/// A group whose leases are as long as its timers allow.
async fn cluster_with_leases() -> Cluster<Journal> {
    let mut config = Config::default();
    config.replicated.lease_ms = 400;
    cluster_with(3, config).await
}

async fn look_under_lease(client: &Client<Journal>) -> Result<Vec<u64>, RequestError> {
    client.read_leased(|journal| journal.items().to_vec()).await
}

async fn look(client: &Client<Journal>) -> Result<Vec<u64>, RequestError> {
    client.read_linearizable(|journal| journal.items().to_vec()).await
}

fn only_at(cluster: &Cluster<Journal>, id: ReplicaId) -> Client<Journal> {
    cluster.handle(id).expect("it runs").client()
}

#[tokio::test(start_paused = true)]
async fn a_read_sees_every_write_that_was_answered_at_every_replica() {
    let cluster = cluster(3).await;
    let writer = cluster.client();
    let readers: Vec<_> = cluster.ids().iter().map(|id| only_at(&cluster, *id)).collect();
    for item in 0..30 {
        add(&writer, item).await.expect("the group is healthy");
        for reader in &readers {
            assert_eq!(look(reader).await.map(|items| items.len() as u64), Ok(item + 1));
        }
    }
    let ops = cluster.statuses()[0].protocol.op;
    // The registration of the writer and its writes: a read is no entry of the log.
    assert_eq!(ops, OpNumber(31));
}

#[tokio::test(start_paused = true)]
async fn a_read_at_a_lagging_backup_waits_for_the_missing_entries() {
    let cluster = cluster(3).await;
    let (writer, backup) = (cluster.client(), ReplicaId(2));
    let _slow = cluster.rule(move |_, to, message| match message.body {
        Body::Prepare { .. } | Body::NewState(_) if to == backup => {
            Verdict::Delay(Duration::from_millis(60))
        }
        _ => Verdict::Deliver,
    });
    let reader = only_at(&cluster, backup);
    for item in 0..5 {
        assert_eq!(add(&writer, item).await, Ok(item + 1));
        assert_eq!(look(&reader).await.map(|items| items.len() as u64), Ok(item + 1));
    }
}

#[tokio::test(start_paused = true)]
async fn a_group_of_one_reads_what_it_wrote() {
    let cluster = cluster(1).await;
    let client = cluster.client();
    assert_eq!(add(&client, 1).await, Ok(1));
    assert_eq!(look(&client).await, Ok(vec![1]));
}

#[tokio::test(start_paused = true)]
async fn a_read_needs_no_session() {
    let cluster = cluster(3).await;
    assert_eq!(look(&cluster.client()).await, Ok(vec![]));
    assert_eq!(cluster.statuses()[0].protocol.sessions, 0);
}

#[tokio::test(start_paused = true)]
async fn a_primary_that_is_cut_off_serves_no_read() {
    let cluster = cluster(3).await;
    let writer = cluster.client();
    assert_eq!(add(&writer, 1).await, Ok(1));
    let old = cluster.primary().await.expect("a primary");
    let reader = only_at(&cluster, old).with_deadline(Duration::from_secs(3));
    cluster.isolate(old).expect("it exists");
    let begun = Instant::now();
    let cut_off = tokio::spawn(async move { (look(&reader).await, reader) });
    assert_eq!(add(&writer, 2).await, Ok(2));
    let (read, reader) = cut_off.await.expect("no panic");
    let error = read.expect_err("a quorum cannot be reached");
    assert!(matches!(error, RequestError::NoPrimary { .. }), "{error}");
    assert_eq!((error.outcome(), error.is_retryable()), (Outcome::NotExecuted, true));
    assert_eq!(begun.elapsed().as_secs(), 3);
    // What is promised to be outdated may be.
    let stale = reader.read_stale(|journal| journal.items().to_vec()).await.expect("it runs");
    assert_eq!((stale.value, stale.op), (vec![1], OpNumber(2)));
    cluster.heal();
    assert_eq!(look(&reader).await, Ok(vec![1, 2]));
}

#[tokio::test(start_paused = true)]
async fn a_primary_that_holds_a_lease_serves_leased_reads_without_probes() {
    let cluster = cluster_with_leases().await;
    assert_eq!(add(&cluster.client(), 1).await, Ok(1));
    let primary = cluster.primary().await.expect("a primary");
    let probes = Arc::new(AtomicUsize::new(0));
    let counter = probes.clone();
    let _rule = cluster.rule(move |_, _, message| {
        counter
            .fetch_add(usize::from(matches!(message.body, Body::Probe { .. })), Ordering::Relaxed);
        Verdict::Deliver
    });
    let asked = || probes.swap(0, Ordering::Relaxed);
    let at_primary = only_at(&cluster, primary);
    for id in cluster.ids() {
        let reader = only_at(&cluster, *id);
        for _ in 0..20 {
            assert_eq!(look_under_lease(&reader).await, Ok(vec![1]));
        }
    }
    assert_eq!(asked(), 2, "the first read brought the lease, one question to each backup");
    assert_eq!(look(&at_primary).await, Ok(vec![1]));
    assert_eq!(asked(), 2, "who does not ask for a lease does not rely on one");
    // One that is cut off serves what it has, but only while nobody else can write.
    cluster.isolate(primary).expect("it exists");
    assert_eq!(look_under_lease(&at_primary).await, Ok(vec![1]));
    let writer = cluster.client();
    assert_eq!(add(&writer, 2).await, Ok(2));
    let cut_off = look_under_lease(&at_primary.with_deadline(Duration::from_secs(1))).await;
    assert!(matches!(cut_off, Err(RequestError::NoPrimary { .. })), "{cut_off:?}");
}

#[tokio::test(start_paused = true)]
async fn without_leases_a_read_that_asks_for_one_asks_the_quorum() {
    let cluster = cluster(3).await;
    assert_eq!(add(&cluster.client(), 1).await, Ok(1));
    let primary = only_at(&cluster, cluster.primary().await.expect("a primary"));
    assert_eq!(look_under_lease(&primary).await, Ok(vec![1]));
    let _mute = cluster.rule(|_, _, message| match message.body {
        Body::Probe { .. } => Verdict::Drop,
        _ => Verdict::Deliver,
    });
    let unanswered = look_under_lease(&primary.with_deadline(Duration::from_secs(1))).await;
    assert!(matches!(unanswered, Err(RequestError::NoPrimary { .. })), "{unanswered:?}");
}

#[tokio::test(start_paused = true)]
async fn a_read_survives_the_crash_of_its_replica() {
    let cluster = cluster(3).await;
    let client = cluster.client();
    assert_eq!(add(&client, 1).await, Ok(1));
    let primary = cluster.primary().await.expect("a primary");
    // Under way when its replica dies: no backup hears the question.
    let mute = cluster
        .rule(move |from, _, _| if from == primary { Verdict::Drop } else { Verdict::Deliver });
    let under_way = {
        let client = client.clone();
        tokio::spawn(async move { look(&client).await })
    };
    sleep(Duration::from_millis(20)).await;
    let crashed = Instant::now();
    cluster.crash(primary).await.expect("it runs");
    drop(mute);
    assert_eq!(under_way.await.expect("no panic"), Ok(vec![1]));
    assert!(crashed.elapsed().as_millis() < 1000, "{:?}", crashed.elapsed());
    assert_eq!(look(&client).await, Ok(vec![1]));
}

#[tokio::test(start_paused = true)]
async fn messages_of_reads_may_be_lost() {
    let cluster = cluster(3).await;
    let writer = cluster.client();
    assert_eq!(add(&writer, 1).await, Ok(1));
    // Of each kind on each link every other one.
    let sent = Mutex::new(HashMap::new());
    let lost = Arc::new(AtomicUsize::new(0));
    let counter = lost.clone();
    let _rule = cluster.rule(move |from, to, message| match message.body {
        Body::Probe { .. }
        | Body::ProbeOk { .. }
        | Body::ReadIndex { .. }
        | Body::ReadIndexOk { .. } => {
            let mut sent = sent.lock().expect("nobody panics holding it");
            let count: &mut usize =
                sent.entry((from, to, message.body.name() as usize)).or_default();
            *count += 1;
            if count.is_multiple_of(2) {
                return Verdict::Duplicate;
            }
            counter.fetch_add(1, Ordering::Relaxed);
            Verdict::Drop
        }
        _ => Verdict::Deliver,
    });
    for id in cluster.ids() {
        let reader = only_at(&cluster, *id);
        for _ in 0..10 {
            assert_eq!(look(&reader).await, Ok(vec![1]));
        }
    }
    assert!(lost.load(Ordering::Relaxed) > 60, "{lost:?}");
}

#[tokio::test(start_paused = true)]
async fn a_read_after_a_token_sees_the_write_at_a_lagging_replica() {
    let cluster = cluster(3).await;
    let (writer, backup) = (cluster.client(), ReplicaId(2));
    let slow = cluster.rule(move |_, to, _| {
        if to == backup { Verdict::Delay(Duration::from_millis(80)) } else { Verdict::Deliver }
    });
    assert_eq!(writer.token(), Token::default());
    assert_eq!(add(&writer, 1).await, Ok(1));
    let token = writer.clone().token();
    assert_eq!(token.op(), OpNumber(2));
    // It travels as bytes.
    let bytes =
        bincode::serde::encode_to_vec(token, bincode::config::standard()).expect("a number");
    let (token, _) =
        bincode::serde::decode_from_slice::<Token, _>(&bytes, bincode::config::standard())
            .expect("it was written so");
    let reader = only_at(&cluster, backup);
    let stale = reader.read_stale(|journal| journal.items().to_vec()).await.expect("it runs");
    assert!(stale.op < token.op() && stale.value.is_empty(), "{stale:?}");
    assert_eq!(reader.read_after(token, |journal| journal.items().to_vec()).await, Ok(vec![1]));
    assert!(reader.token() >= token, "a read is part of what a client knows");
    drop(slow);
}

#[tokio::test(start_paused = true)]
async fn a_read_after_a_token_beyond_the_log_waits_until_the_deadline() {
    let cluster = cluster(3).await;
    let client = cluster.client().with_deadline(Duration::from_secs(4));
    let (future, _) =
        bincode::serde::decode_from_slice::<Token, _>(&[99], bincode::config::standard())
            .expect("a number");
    let begun = Instant::now();
    let error = client.read_after(future, |_| ()).await.expect_err("nobody has so many");
    assert!(matches!(error, RequestError::Behind { .. }), "{error}");
    assert_eq!((error.outcome(), begun.elapsed().as_secs()), (Outcome::NotExecuted, 4));
}

#[tokio::test(start_paused = true)]
async fn without_a_quorum_linearizable_reads_fail_but_reads_after_a_token_succeed() {
    let cluster = cluster(3).await;
    let client = cluster.client().with_deadline(Duration::from_secs(2));
    assert_eq!(add(&client, 1).await, Ok(1));
    let token = client.token();
    cluster.await_convergence().await.expect("all are connected");
    cluster.crash(ReplicaId(0)).await.expect("it runs");
    cluster.crash(ReplicaId(1)).await.expect("it runs");
    let error = look(&client).await.expect_err("one of three is no quorum");
    assert!(matches!(error, RequestError::NoPrimary { .. }), "{error}");
    // What the token stands for is known to be there: whoever has it may say so.
    assert_eq!(client.read_after(token, |journal| journal.items().to_vec()).await, Ok(vec![1]));
    cluster.restart(ReplicaId(0)).await.expect("its storage is fine");
    assert_eq!(look(&client).await, Ok(vec![1]));
}

#[tokio::test(start_paused = true)]
async fn a_panic_in_a_read_fails_only_that_read() {
    let cluster = cluster(3).await;
    let client = cluster.client();
    assert_eq!(add(&client, 1).await, Ok(1));
    let panicking =
        |journal: &Journal| -> u64 { panic!("looked at {} items", journal.items().len()) };
    for id in cluster.ids() {
        let reader = only_at(&cluster, *id);
        let told = reader.read_linearizable(panicking).await;
        assert_eq!(told, Err(RequestError::ReadPanicked { reason: "looked at 1 items".into() }));
        let error = reader.read_stale(panicking).await.expect_err("it panics here, too");
        assert_eq!((error.outcome(), error.is_retryable()), (Outcome::NotExecuted, false));
    }
    assert!(cluster.statuses().iter().all(|status| status.health.is_running()));
    assert_eq!(add(&client, 2).await, Ok(2));
    assert_eq!(look(&client).await, Ok(vec![1, 2]));
}

/// Panics when it is dropped by anybody but the reader.
struct Grenade(Arc<AtomicU64>);

impl Drop for Grenade {
    fn drop(&mut self) {
        self.0.fetch_add(1, Ordering::Relaxed);
        panic!("dropped");
    }
}

#[tokio::test(start_paused = true)]
async fn a_cancelled_read_whose_closure_panics_on_drop_does_not_stop_the_replica() {
    let cluster = cluster(3).await;
    let backup = ReplicaId(1);
    let reader = only_at(&cluster, backup);
    let dropped = Arc::new(AtomicU64::new(0));
    let grenade = Grenade(dropped.clone());
    cluster.pause(backup).expect("it runs");
    sleep(Duration::from_millis(200)).await;
    let read = tokio::spawn(async move {
        reader
            .read_linearizable(move |journal: &Journal| {
                let _held = &grenade;
                journal.items().len()
            })
            .await
    });
    sleep(Duration::from_millis(10)).await;
    // The caller goes; the replica has the last reference to the code.
    read.abort();
    assert!(read.await.expect_err("it was aborted").is_cancelled());
    cluster.resume(backup).expect("it runs");
    assert_eq!(look(&only_at(&cluster, backup)).await, Ok(vec![]));
    assert_eq!(dropped.load(Ordering::Relaxed), 1);
    assert!(cluster.handle(backup).expect("it was started").status().health.is_running());
}

#[tokio::test(start_paused = true)]
async fn a_read_returns_stopped_after_the_cluster_has_shut_down() {
    let cluster = cluster(3).await;
    let client = cluster.client();
    assert_eq!(look(&client).await, Ok(vec![]));
    cluster.shutdown().await.expect("nobody failed");
    assert_eq!(look(&client).await, Err(RequestError::Stopped { outcome: Outcome::NotExecuted }));
}

#[tokio::test(start_paused = true)]
async fn writes_and_reads_beside_the_log_are_one_linearizable_history() {
    let cluster = cluster_with_leases().await;
    let recorder = Arc::new(Recorder::new());
    let people: Vec<_> = (0..6)
        .map(|person: u64| {
            let client = cluster.client_at(cluster.ids()[person as usize % 3]).expect("it exists");
            let recorder = recorder.clone();
            tokio::spawn(async move {
                let mut not_executed = Vec::new();
                for item in 0..60 {
                    let op = (item % 3 == 0).then_some(person * 1000 + item);
                    let call = recorder.invoke(op);
                    let ended = match op {
                        Some(item) => client.request(Ask::Add(item)).await,
                        None if item % 3 == 1 => look(&client).await,
                        None => look_under_lease(&client).await,
                    };
                    match ended {
                        Ok(reply) => recorder.returned(call, reply),
                        Err(error) if error.outcome() == Outcome::NotExecuted => {
                            not_executed.push(call)
                        }
                        Err(_) => {}
                    }
                    sleep(Duration::from_millis(person * 7 + item)).await;
                }
                not_executed
            })
        })
        .collect();
    let watcher = cluster.client();
    for round in 0..6 {
        look(&watcher).await.expect("it recovers");
        let Ok(primary) = cluster.primary().await else { continue };
        if round % 2 == 0 {
            cluster.crash(primary).await.expect("it runs");
            cluster.primary().await.expect("two are left");
            cluster.restart(primary).await.expect("its storage is fine");
        } else {
            cluster.isolate(primary).expect("it exists");
            sleep(Duration::from_secs(1)).await;
            cluster.heal();
        }
    }
    let mut not_executed = Vec::new();
    for person in people {
        not_executed.extend(person.await.expect("no assertion failed"));
    }
    let calls =
        Arc::into_inner(recorder).expect("all tasks have ended").into_calls_without(&not_executed);
    let returned = |call: &&vsr_replica::linearizability::Call<Option<u64>, Vec<u64>>| {
        matches!(call.outcome, CallOutcome::Returned { .. })
    };
    let reads = calls.iter().filter(returned).filter(|call| call.op.is_none()).count();
    assert!(reads > 200, "{reads} reads of {} calls", calls.len());
    check::<Spec>(&calls).expect("linearizable");
}

#[tokio::test]
async fn a_burst_of_short_reads_lets_a_request_through() {
    use std::sync::{
        Arc,
        atomic::{AtomicUsize, Ordering},
    };
    let (cluster, done) = (crate::common::cluster(1).await, Arc::new(AtomicUsize::new(0)));
    let client = cluster.client().with_deadline(std::time::Duration::from_secs(60));
    crate::common::add(&client, 1).await.unwrap();
    let mut reads = tokio::task::JoinSet::new();
    for _ in 0..200 {
        let (client, done) = (client.clone(), done.clone());
        let busy = move |_: &_| {
            std::thread::sleep(std::time::Duration::from_millis(2));
            done.fetch_add(1, Ordering::Relaxed)
        };
        reads.spawn(async move { client.read_linearizable(busy).await });
    }
    reads.join_next().await.unwrap().unwrap().unwrap();
    crate::common::add(&client, 2).await.unwrap();
    assert!(done.load(Ordering::Relaxed) < 100, "a turn runs three such reads at most");
    assert!(reads.join_all().await.iter().all(Result::is_ok));
}
