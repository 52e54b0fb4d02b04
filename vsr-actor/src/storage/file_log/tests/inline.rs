//! Which thread flushes, and what goes on while the replica's own one waits for the disk.
//!
//! A busy machine may keep any one write from being flushed inline. So tests ask until one is, or assert that none is.

use super::{
    super::{Durability, engine::Options, work::Work, writer::Writer},
    memory::{Memory, Step},
    open_with, options, script,
};
use crate::{
    Appended, Client, Config, Handle, InProcessNetwork, LogStorage, Persisted, ReplicaBuilder, ReplicaId,
    StorageError, doc_example::Counter, with_inline_flushes,
};
use std::{io::ErrorKind, sync::mpsc, thread, time::Duration};
use tokio::{join, runtime::Builder, select, sync::watch, task::yield_now, time::timeout};
use vsr_core::{Restored, Write, WriteId};

/// Ends a test that has failed.
const PATIENCE: Duration = Duration::from_secs(60);
/// Far more writes than it takes until they are flushed inline.
const MANY: usize = 100;

/// A `FileLog` on a directory in memory.
struct Log {
    disk: Memory,
    durability: Durability,
    /// Stands for the speed of the disk.
    quick: Duration,
    writer: Option<Writer>,
}

fn log(disk: &Memory) -> Log {
    Log { disk: disk.clone(), durability: Durability::Sync, quick: Duration::MAX, writer: None }
}

#[async_trait::async_trait]
impl LogStorage for Log {
    async fn open(&mut self, persisted: Persisted) -> Result<Restored, StorageError> {
        let (engine, restored) = open_with(&self.disk, Options { durability: self.durability, ..options() })?;
        let mut work = Work::new(engine, persisted, None);
        work.quick = self.quick;
        self.writer = Writer::start(work, || ()).ok();
        Ok(restored)
    }

    fn append(&mut self, write: Write) -> Result<Appended, StorageError> {
        // On one processor the writer's thread may still have the lock with which it has reported.
        thread::yield_now();
        assert!(self.writer.as_mut().is_some_and(|writer| writer.append(write)));
        Ok(Appended::Pending)
    }

    async fn close(&mut self) {
        self.writer.take().expect("it is open").close(false).await;
    }
}

fn run(test: impl Future<Output = ()> + Send + 'static) {
    let runtime = Builder::new_current_thread().enable_all().build().expect("it needs little");
    with_inline_flushes(&runtime, async { timeout(PATIENCE, test).await }).expect("it ends");
}

fn config() -> Config {
    let mut config = Config::default();
    config.client.deadline = PATIENCE;
    config
}

async fn alone(log: Log) -> Handle<Counter> {
    let id = ReplicaId(0);
    ReplicaBuilder::new(id, [id], Counter::default())
        .config(config())
        .storage(log)
        .start()
        .await
        .expect("it starts")
}

fn is_inline() -> bool {
    thread::current().name() != Some("vsr-log")
}

/// Tells when the first flush begins on the replica's thread. What becomes of it is up to `first`.
fn watch_inline(
    disk: &Memory,
    first: impl FnOnce() -> Option<ErrorKind> + Send + 'static,
) -> watch::Receiver<bool> {
    let (tell, told) = watch::channel(false);
    let mut first = Some(first);
    disk.rule(move |step, name| {
        let first = first.take_if(|_| is_inline() && step == Step::Sync && name.starts_with("log-"))?;
        tell.send_replace(true);
        first()
    });
    told
}

/// Adds 1 again and again, until a flush has begun inline. How often; the last time may not be answered.
async fn ask_until_inline(client: &Client<Counter>, mut inline: watch::Receiver<bool>) -> i64 {
    let mut asked = 0;
    while !*inline.borrow() {
        asked += 1;
        let ticket = client.submit(1).await.expect("there is room");
        select! {
            biased;
            _ = inline.changed() => {}
            reply = ticket => assert!(reply.is_ok()),
        }
    }
    asked
}

async fn total_after_restart(replica: Handle<Counter>, disk: &Memory) -> i64 {
    replica.shutdown().await.expect("it ends in order");
    disk.no_rule();
    alone(log(disk)).await.client().request(0).await.expect("it is answered")
}

#[test]
fn while_a_flush_hangs_the_replica_goes_on_and_answers_nothing_that_is_not_durable() {
    run(async {
        let disk = Memory::default();
        let (replica, mut total) = (alone(log(&disk)).await, 0);
        // One session: requests of two have no order.
        let client = replica.client();
        // The standby is there a second time, too.
        for _ in 0..2 {
            let (release, released) = mpsc::channel();
            let inline =
                watch_inline(&disk, move || released.recv_timeout(PATIENCE).err().map(|_| ErrorKind::Other));
            total += ask_until_inline(&client, inline).await;
            assert_eq!(thread::current().name(), Some("vsr-standby"));
            let behind = client.submit(1).await.expect("there is room");
            let read = client.read_stale(|counter| counter.total).await.expect("the replica runs");
            assert_eq!(read.value, total - 1);
            release.send(()).expect("the flush waits");
            total += 1;
            assert_eq!(behind.await.ok(), Some(total));
        }
        assert_eq!(total_after_restart(replica, &disk).await, total);
    });
}

#[test]
fn a_primary_whose_flush_hangs_commits_with_the_others_and_then_gives_way() {
    run(async {
        let (disk, network, ids) = (Memory::default(), InProcessNetwork::default(), [0, 1, 2].map(ReplicaId));
        let mut replicas = Vec::new();
        for id in ids {
            let (way, mut arrived) = network.connect(id, 1024);
            let builder = ReplicaBuilder::new(id, ids, Counter::default()).config(config()).transport(way);
            let builder = if id == ids[0] { builder.storage(log(&disk)) } else { builder };
            let replica = builder.start().await.expect("it starts");
            replicas.push(replica.clone());
            tokio::spawn(async move {
                while let Some(message) = arrived.recv().await {
                    replica.deliver(message);
                }
            });
        }
        let (release, released) = mpsc::channel();
        let inline =
            watch_inline(&disk, move || released.recv_timeout(PATIENCE).err().map(|_| ErrorKind::Other));
        let (client, mut total) = (replicas[0].client(), 0);
        while !*inline.borrow() {
            total = client.request(1).await.expect("it is answered");
            // The others have their logs in memory, and would leave it behind.
            while !*inline.borrow() && replicas[0].dump().await.expect("it runs").pending_writes > 0 {
                yield_now().await;
            }
        }
        assert_eq!(client.request(1).await.ok(), Some(total + 1));
        let mut status = replicas[1].watch_status();
        while status.latest().protocol.primary == ids[0] {
            status.next().await;
        }
        assert_eq!(replicas[1].client().request(1).await.ok(), Some(total + 2));
        release.send(()).expect("the flush waits");
    });
}

#[test]
fn a_flush_that_fails_ends_the_replica_and_one_without_room_is_tried_again() {
    run(async {
        let disk = Memory::default();
        let replica = alone(log(&disk)).await;
        let total =
            ask_until_inline(&replica.client(), watch_inline(&disk, || Some(ErrorKind::StorageFull))).await;
        assert_eq!(total_after_restart(replica, &disk).await, total);

        let disk = Memory::default();
        let replica = alone(log(&disk)).await;
        ask_until_inline(&replica.client(), watch_inline(&disk, || Some(ErrorKind::Other))).await;
        let error = replica.join().await.expect_err("the disk has failed").to_string();
        assert!(error.contains("cannot flush memory/log-"), "{error}");
    });
}

/// An open log, and many writes for it: each is alone.
async fn by_hand(disk: &Memory) -> (Log, Persisted, impl Iterator<Item = Write> + use<>) {
    let (mut log, persisted) = (log(disk), Persisted::default());
    log.open(persisted.clone()).await.expect("it is empty");
    let kept = script::asked([1; 10 * MANY])
        .into_iter()
        .filter(|write| write.record.is_some() || !write.entries.is_empty());
    let plain = |(write, sequence)| Write {
        id: WriteId { boot: 1, sequence },
        snapshot: None,
        trim_through: None,
        ..write
    };
    (log, persisted, kept.zip(1..).map(plain))
}

async fn write_until_inline(
    log: &mut Log,
    persisted: &Persisted,
    writes: impl Iterator<Item = Write>,
    fault: Option<ErrorKind>,
) {
    let inline = watch_inline(&log.disk, move || fault);
    for write in writes {
        let sequence = write.id.sequence;
        log.append(write).expect("it is taken");
        while persisted.sequence() < sequence && persisted.error().is_none() {
            persisted.changed().await;
        }
        if *inline.borrow() {
            return;
        }
    }
    panic!("none was flushed inline");
}

/// The task does not yield in between, so the writer's thread is the first to find what was deferred.
#[test]
fn what_was_deferred_goes_before_later_writes_and_before_the_end() {
    for later in [0, 1, 2, MANY] {
        run(async move {
            let disk = Memory::default();
            let (mut log, persisted, mut writes) = by_hand(&disk).await;
            write_until_inline(&mut log, &persisted, &mut writes, None).await;
            let mut last = 0;
            for write in writes.take(1 + later) {
                last = write.entries[0].last().0;
                log.append(write).expect("it is taken");
            }
            let runtime = tokio::runtime::Handle::current();
            thread::spawn(move || runtime.block_on(log.close())).join().expect("it ends");
            let (_, found) = open_with(&disk, options()).expect("it was left in order");
            assert!(found.entries.iter().map(|entry| entry.last().0).eq(1..=last), "{later}");
        });
    }
}

/// They come faster than the writer's thread wakes up, so the lock is free while earlier ones wait for it.
#[test]
fn no_write_is_deferred_past_those_that_wait_for_the_writers_thread() {
    for _ in 0..MANY {
        run(async {
            let disk = Memory::default();
            let (mut log, _, writes) = by_hand(&disk).await;
            let (writer, mut last) = (log.writer.as_mut().expect("it is open"), 0);
            for write in writes.take(20).collect::<Vec<_>>() {
                last = write.entries.last().map_or(last, |entry| entry.last().0);
                assert!(writer.append(write));
            }
            log.close().await;
            let (_, found) = open_with(&disk, options()).expect("it was left in order");
            assert!(found.entries.iter().map(|entry| entry.last().0).eq(1..=last));
        });
    }
}

#[test]
fn a_write_that_finds_no_room_is_left_to_the_writers_thread_and_later_ones_follow_it() {
    for later in 0..2 {
        run(async move {
            let disk = Memory::default();
            let (mut log, persisted, mut writes) = by_hand(&disk).await;
            write_until_inline(&mut log, &persisted, &mut writes, None).await;
            let (release, released) = mpsc::channel();
            // The runtime's thread has one attempt: otherwise a full disk would keep a program from ending.
            let mut is_first = true;
            disk.rule(move |step, _| {
                (is_inline() && step == Step::Sync).then(|| {
                    let has_waited = std::mem::take(&mut is_first) && released.recv_timeout(PATIENCE).is_ok();
                    if has_waited { ErrorKind::StorageFull } else { ErrorKind::Other }
                })
            });
            let mut last = (0, 0);
            for write in writes.take(1 + later) {
                last = (write.id.sequence, write.entries[0].last().0);
                log.append(write).expect("it is taken");
                while thread::current().name() != Some("vsr-standby") {
                    yield_now().await;
                }
            }
            release.send(()).expect("the flush waits");
            while persisted.sequence() < last.0 {
                assert!(persisted.error().is_none());
                persisted.changed().await;
            }
            log.close().await;
            disk.no_rule();
            let (_, found) = open_with(&disk, options()).expect("it was left in order");
            assert!(found.entries.iter().map(|entry| entry.last().0).eq(1..=last.1), "{later}");
        });
    }
}

#[test]
fn after_an_error_the_writers_thread_tries_nothing_either() {
    run(async {
        let disk = Memory::default();
        let (mut log, persisted, mut writes) = by_hand(&disk).await;
        write_until_inline(&mut log, &persisted, &mut writes, Some(ErrorKind::Other)).await;
        let before = (persisted.sequence(), disk.contents());
        log.append(writes.next().expect("there are many")).expect("it is taken");
        log.close().await;
        assert!((persisted.sequence(), disk.contents()) == before);
    });
}

#[test]
fn timers_fire_beside_a_client_that_never_rests() {
    run(async {
        let disk = Memory::default();
        let replica = alone(log(&disk)).await;
        ask_until_inline(&replica.client(), watch_inline(&disk, || None)).await;
        let client = replica.client();
        let asking = async { while client.request(1).await.is_ok() {} };
        timeout(Duration::from_millis(1), asking).await.expect_err("all are answered");
    });
}

#[derive(Clone, Copy, Debug, PartialEq)]
enum Case {
    Reads,
    Batches,
    AnotherLog,
    SlowDisk,
    NotFlushedAtOnce,
}

#[test]
fn the_writers_thread_writes_unless_there_is_nothing_else_to_do() {
    for case in [Case::Reads, Case::Batches, Case::AnotherLog, Case::SlowDisk, Case::NotFlushedAtOnce] {
        run(async move {
            let disk = Memory::default();
            let durability = if case == Case::NotFlushedAtOnce {
                Durability::Interval(PATIENCE)
            } else {
                Durability::Sync
            };
            let quick = if case == Case::SlowDisk { Duration::ZERO } else { Duration::MAX };
            let (replica, other) =
                (alone(Log { durability, quick, ..log(&disk) }).await, alone(log(&Memory::default())).await);
            disk.rule(|_, _| is_inline().then_some(ErrorKind::Other));
            let (client, other) = (replica.client(), other.client());
            for _ in 0..MANY {
                let beside = match case {
                    Case::Reads => client.read_linearizable(|counter| counter.total).await,
                    Case::Batches => join!(client.request(1), client.request(1)).1,
                    Case::AnotherLog => other.request(1).await,
                    Case::SlowDisk | Case::NotFlushedAtOnce => Ok(0),
                };
                assert!(beside.is_ok() && client.request(1).await.is_ok(), "{case:?}");
            }
        });
    }
}

#[test]
fn a_result_and_a_panic_reach_the_caller_with_any_runtime() {
    for mut builder in [Builder::new_current_thread(), Builder::new_multi_thread()] {
        let runtime = builder.build().expect("it needs nothing");
        let ended = crate::panics::caught(|| with_inline_flushes(&runtime, async { panic!("on purpose") }));
        assert!(ended.is_err_and(|reason| reason.contains("on purpose")));
        assert_eq!(with_inline_flushes(&runtime, async { 7 }), 7);
    }
}
