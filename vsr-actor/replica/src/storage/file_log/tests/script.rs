//! Generates realistic writes: those of a group of one, and those that other replicas would make with its
//! entries.

use std::{mem, sync::Arc};
use vsr_core::{
    Entry, OpNumber, Snapshot, ViewNumber, Write, WriteId,
    alone::{self, Alone},
};

/// A write of nothing.
pub(super) fn nothing(sequence: u64) -> Write {
    Write { id: WriteId { boot: 1, sequence }, ..alone::nothing() }
}

/// All that can be written: bootstrap, entries, several in one batch, a large one, snapshots, trims, another
/// view's tail, a log that takes the place of all before.
pub(super) fn story() -> Vec<Vec<Write>> {
    let mut alone = Alone::new();
    let mut batches: Vec<Vec<Write>> =
        alone.writes().into_iter().map(|write| vec![write]).collect();
    for number in 0..3 {
        alone.ask(vec![number; 5]);
    }
    // They waited for one flush.
    batches.push(alone.writes());
    alone.ask(vec![9; 1200]);
    alone.ask(vec![10; 5]);
    batches.extend(alone.writes().into_iter().map(|write| vec![write]));
    let (mut other, mut fork) = (Alone::new(), Alone::new());
    for number in 0..3 {
        other.ask(vec![number; 5]);
        fork.ask(vec![number; 5]);
    }
    // The tail of another view takes the place of the own one.
    other.ask(vec![9; 1200]);
    other.ask(vec![77; 300]);
    let commit = batches.last().and_then(|batch| batch.last()).expect("there are writes").commit;
    let replaced = last_entry(&other.writes());
    let mut record = record_of(&batches);
    (record.view, record.log_view) = (ViewNumber(5), ViewNumber(5));
    let truncate_above = Some(OpNumber(replaced.first().0 - 1));
    let commit = commit.min(OpNumber(replaced.first().0 - 1));
    batches.push(vec![Write {
        record: Some(record.clone()),
        truncate_above,
        entries: [replaced].into(),
        commit,
        ..nothing(90)
    }]);
    // A promise alone.
    record.view = ViewNumber(6);
    batches.push(vec![Write { record: Some(record.clone()), commit, ..nothing(91) }]);
    // Somebody else's snapshot and what follows it, in the place of all.
    for number in 0..9 {
        fork.ask(vec![50 + number; 20]);
    }
    let after: Vec<Write> = fork.writes();
    let snapshot = newest_snapshot(&after);
    let entries: Vec<Entry> = after.iter().flat_map(|write| write.entries.clone()).collect();
    let entries: Vec<Entry> =
        entries.into_iter().filter(|entry| entry.first() > snapshot.op()).collect();
    let commit = snapshot.op();
    let snapshot = Some(snapshot);
    let reset = Write {
        record: Some(record),
        reset: true,
        snapshot,
        entries: entries.clone().into(),
        commit,
        ..nothing(92)
    };
    batches.push(vec![nothing(91), reset, nothing(93)]);
    // It goes on from there.
    let mut last = entries.last().map_or(commit, Entry::last);
    for number in 0..7 {
        fork.ask(vec![80 + number; 30]);
        for mut write in fork.writes() {
            write.entries.retain(|entry| entry.first() > last);
            last = write.entries.last().map_or(last, Entry::last);
            batches.push(vec![write]);
        }
    }
    batches
}

/// What a replica alone writes when it is asked for so many bytes each time.
pub(super) fn asked(sizes: impl IntoIterator<Item = usize>) -> Vec<Write> {
    let mut alone = Alone::new();
    sizes.into_iter().for_each(|bytes| alone.ask(vec![bytes as u8; bytes]));
    alone.writes()
}

/// Bootstrap, a few operations, two snapshots.
pub(super) fn short_story() -> Vec<Vec<Write>> {
    let mut alone = Alone::new();
    (0..8).for_each(|number| alone.ask(vec![number; 3]));
    let (mut batches, mut waiting) = (Vec::new(), Vec::new());
    for write in alone.writes() {
        let alone = write.record.is_some() || write.snapshot.is_some();
        waiting.push(write);
        if alone || waiting.len() == 3 {
            batches.push(mem::take(&mut waiting));
        }
    }
    batches.push(waiting);
    batches
}

pub(super) fn last_entry(writes: &[Write]) -> Entry {
    let entries = writes.iter().flat_map(|write| &write.entries);
    entries.last().expect("there are entries").clone()
}

pub(super) fn newest_snapshot(writes: &[Write]) -> Arc<Snapshot> {
    writes.iter().rev().find_map(|write| write.snapshot.clone()).expect("there was one")
}

pub(super) fn record_of(batches: &[Vec<Write>]) -> Box<vsr_core::Record> {
    let records = batches.iter().rev().flatten().find_map(|write| write.record.clone());
    records.expect("the first write has one")
}
