//! Runs a log's turns on the test's thread, and checks what it reports and when.

use super::{
    super::{Durability, engine::Options, pool::Next, work::Work},
    growing, holds,
    memory::{Memory, Step},
    models, open, open_with, options, script,
};
use crate::{Persisted, StorageError};
use std::{
    io::ErrorKind,
    sync::{
        Arc, Mutex,
        atomic::{AtomicUsize, Ordering},
        mpsc::{Receiver, channel},
    },
    time::{Duration, Instant},
};
use vsr_core::{Restored, Write, WriteId};

/// The writer of an empty directory.
pub(super) fn work(disk: &Memory, options: Options) -> (Work, Persisted) {
    let (engine, _) = open_with(disk, options).expect("it is empty");
    let persisted = Persisted::default();
    (Work::new(engine, persisted.clone(), None), persisted)
}

/// The story, its writes numbered as those of one boot are; and what it comes to.
pub(super) fn story() -> (Vec<Vec<Write>>, Restored) {
    let mut batches = script::story();
    for (write, sequence) in batches.iter_mut().flatten().zip(1..) {
        write.id = WriteId { boot: 1, sequence };
    }
    let model = models(&batches).pop().expect("there is one");
    (batches, model)
}

/// Runs turns until the log ends.
fn run(work: &mut Work, waiting: &Receiver<Write>) -> Result<(), StorageError> {
    while work.turn(waiting)? != Next::Never {}
    Ok(())
}

fn last(batch: &[Write]) -> u64 {
    batch.last().expect("a batch has a write").id.sequence
}

#[test]
fn a_write_is_reported_with_its_batch_when_that_was_flushed() {
    let disk = Memory::default();
    let (mut work, persisted) = work(&disk, options());
    for (batch, before) in story()
        .0
        .iter()
        .scan(0, |before, batch| Some((batch, std::mem::replace(before, last(batch)))))
    {
        let (told, flushes) = (Arc::new(Mutex::new(Vec::new())), persisted.clone());
        let seen = told.clone();
        disk.rule(move |step, _| {
            if step != Step::Read {
                seen.lock().expect("nothing panics here").push(flushes.sequence());
            }
            None
        });
        assert!(work.write(batch).expect("the disk is good"));
        disk.no_rule();
        let told = told.lock().expect("nothing panicked");
        assert!(!told.is_empty() && told.iter().all(|told| *told == before), "{before}: {told:?}");
        assert_eq!(persisted.sequence(), last(batch));
    }
}

#[test]
fn queued_writes_are_written_in_order_and_flushed_at_a_clean_shutdown() {
    let (batches, model) = story();
    for durability in
        [Durability::Sync, Durability::Interval(Duration::from_secs(3600)), Durability::None]
    {
        let disk = Memory::default();
        let (writes, waiting) = channel();
        let (mut work, persisted) = work(&disk, Options { durability, ..options() });
        let all = batches.iter().flatten();
        all.for_each(|write| writes.send(write.clone()).expect("it is taken"));
        drop(writes);
        run(&mut work, &waiting).expect("the disk is good");
        assert_eq!(persisted.sequence(), last(batches.last().expect("there are some")));
        disk.record();
        disk.mark(0);
        let left = disk.moments().first().expect("it was marked").flushed();
        let (_, found) =
            open_with(&left, Options { boot: None, ..options() }).expect("it was left in order");
        holds(&found, &model).unwrap_or_else(|wrong| panic!("{durability:?}: {wrong}"));
    }
}

/// It has nothing to do in between: the flush is what ends it here.
#[test]
fn unflushed_writes_are_flushed_after_the_interval() {
    let disk = Memory::default();
    let options = Options { durability: Durability::Interval(Duration::ZERO), ..options() };
    let (writes, waiting) = channel();
    let (mut work, _) = work(&disk, options);
    let (batches, _) = story();
    let bootstrap = batches.iter().position(|batch| batch.len() > 1).expect("some waited together");
    for batch in &batches[..=bootstrap] {
        work.write(batch).expect("the disk is good");
    }
    assert!(work.flush_at.is_some(), "it is not due");
    let mut writes = Some(writes);
    disk.rule(move |step, name| {
        if step == Step::Sync && name.starts_with("log-") {
            drop(writes.take());
        }
        None
    });
    run(&mut work, &waiting).expect("the disk is good");
}

#[test]
fn queued_writes_do_not_postpone_an_fsync_that_is_due() {
    let disk = Memory::default();
    let options = Options { durability: Durability::Interval(Duration::ZERO), ..options() };
    let (mut work, _) = work(&disk, options);
    let (batches, _) = story();
    let bootstrap = batches.iter().position(|batch| batch.len() > 1).expect("some waited together");
    for batch in &batches[..=bootstrap] {
        work.write(batch).expect("the disk is good");
    }
    let (writes, waiting) = channel();
    writes.send(batches[bootstrap + 1][0].clone()).expect("the receiver exists");
    drop(writes);
    let (report, steps) = channel();
    disk.rule(move |step, name| report.send((step, name.to_owned())).ok().and(None));
    run(&mut work, &waiting).expect("the disk is good");
    let first = steps.try_recv().expect("the disk was used");
    assert!(first.0 == Step::Sync && first.1.starts_with("log-"), "{first:?}");
}

#[test]
fn after_an_error_nothing_is_tried_again() {
    let (batches, _) = story();
    for (step, prefix) in [
        (Step::Write, "log-"),
        (Step::Sync, "log-"),
        (Step::Write, "record"),
        (Step::Sync, "record"),
    ] {
        let disk = Memory::default();
        let (writes, waiting) = channel();
        let (mut work, persisted) = work(&disk, options());
        work.write(&batches[0]).expect("the disk is good");
        let tried = Arc::new(AtomicUsize::new(0));
        let count = tried.clone();
        // The first attempt fails, the next one would not.
        disk.rule(move |is, name| {
            let meant = is == step && name.starts_with(prefix);
            (meant && count.fetch_add(1, Ordering::Relaxed) == 0).then_some(ErrorKind::Other)
        });
        batches[1..3]
            .iter()
            .flatten()
            .for_each(|write| writes.send(write.clone()).expect("it is taken"));
        drop(writes);
        let told = run(&mut work, &waiting).expect_err("the disk has failed").to_string();
        assert!(told.contains(&format!("memory/{prefix}")), "{told}");
        assert_eq!((tried.load(Ordering::Relaxed), persisted.sequence()), (1, last(&batches[0])));
        assert!(persisted.why_stalled().is_none());
    }
}

#[test]
fn a_write_stalled_by_a_full_disk_reports_the_cause_and_is_not_acknowledged() {
    let disk = Memory::default();
    let (mut work, persisted) = work(&disk, options());
    let (batches, _) = story();
    disk.rule(move |step, name| {
        (step == Step::Create && name.starts_with("spare-")).then_some(ErrorKind::StorageFull)
    });
    assert!(!work.write(&batches[0]).expect("there may be room again"));
    let told = persisted.why_stalled().expect("it was told").to_string();
    assert!(told.contains("memory/"), "{told}");
    assert_eq!(persisted.sequence(), 0);
    disk.no_rule();
    assert_eq!(open(&disk).expect("nothing was written").1.record, None);
}

#[test]
fn a_stalled_log_returns_its_thread_and_retries_the_same_batch() {
    let disk = Memory::default();
    let (mut work, persisted) = work(&disk, options());
    let ((batches, _), (writes, waiting)) = (story(), channel());
    disk.rule(|step, _| (step == Step::Create).then_some(ErrorKind::StorageFull));
    writes.send(batches[0][0].clone()).expect("the receiver exists");
    let next = work.turn(&waiting).expect("a stall is no failure");
    assert_eq!(Some(next), work.retry_at.map(Next::At));
    disk.no_rule();
    writes.send(batches[1][0].clone()).expect("the receiver exists");
    let later = Instant::now() + Duration::from_secs(3600);
    work.retry_at = Some(later);
    assert_eq!(work.turn(&waiting).expect("nothing is tried"), Next::At(later));
    work.retry_at = Some(Instant::now());
    for sequence in [1, 2] {
        assert_eq!(work.turn(&waiting).expect("the disk has room"), Next::Now);
        assert_eq!(persisted.sequence(), sequence);
    }
}

#[test]
fn a_dropped_log_ends_while_it_is_stalled() {
    let disk = Memory::default();
    let (mut work, persisted) = work(&disk, options());
    let (writes, waiting) = channel();
    disk.rule(|step, _| (step == Step::Create).then_some(ErrorKind::StorageFull));
    writes.send(story().0[0][0].clone()).expect("the receiver exists");
    work.turn(&waiting).expect("a stall is no failure");
    work.abandoned.store(true, Ordering::Release);
    assert_eq!(work.turn(&waiting).expect("nothing is tried"), Next::Never);
    assert_eq!(persisted.sequence(), 0);
}

/// A log whose last segment is mostly empty, and that is due to shrink.
fn idle(disk: &Memory) -> (Work, Persisted, Write) {
    let options = Options { first_segment_bytes: 1 << 14, segment_bytes: 1 << 14, ..growing() };
    let (mut work, persisted) = work(disk, options);
    let (batches, _) = story();
    work.write(&batches[0]).expect("the disk is good");
    work.shrink_at = Some(Instant::now());
    (work, persisted, batches[1][0].clone())
}

#[test]
fn an_idle_log_shrinks_once_and_then_needs_no_timer() {
    let disk = Memory::default();
    let ((mut work, _, write), (writes, waiting)) = (idle(&disk), channel());
    assert_eq!(work.turn(&waiting).expect("the disk is good"), Next::Now);
    assert_eq!(disk.contents()["log-0000000000000001"].len(), 1024);
    assert_eq!(work.turn(&waiting).expect("nothing is due"), Next::WhenWoken);
    writes.send(write).expect("the receiver exists");
    assert_eq!(work.turn(&waiting).expect("the disk is good"), Next::Now);
    assert_eq!(work.turn(&waiting).ok(), work.shrink_at.map(Next::At));
}

#[test]
fn a_write_interrupts_the_shrinking() {
    let disk = Memory::default();
    let ((mut work, persisted, write), (writes, waiting)) = (idle(&disk), channel());
    let before = disk.contents();
    disk.rule(move |step, _| (step == Step::Create).then(|| writes.send(write.clone())).and(None));
    assert_eq!(work.turn(&waiting).expect("the disk is good"), Next::Now);
    assert!(disk.contents() == before);
    work.turn(&waiting).expect("the disk is good");
    assert_eq!(persisted.sequence(), 2);
}

#[test]
fn shrinking_is_postponed_on_a_full_disk_and_fails_on_a_broken_one() {
    let disk = Memory::default();
    let ((mut work, persisted, _), (_writes, waiting)) = (idle(&disk), channel());
    let before = disk.contents();
    disk.rule(|step, _| (step == Step::Write).then_some(ErrorKind::StorageFull));
    work.turn(&waiting).expect("a full disk is no failure");
    assert!(
        work.shrink_at.is_some() && persisted.why_stalled().is_none() && disk.contents() == before
    );
    disk.rule(|step, _| (step == Step::Sync).then_some(ErrorKind::Other));
    work.shrink_at = Some(Instant::now());
    let error = work.turn(&waiting).expect_err("the disk has failed").to_string();
    assert!(error.contains("cannot shorten the last segment in memory/"), "{error}");
}
