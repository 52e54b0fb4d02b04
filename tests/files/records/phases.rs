//! No fault and no crash loses or changes a record, counts as damage, or prevents further work.

use super::{
    store::{KEYS, Store},
    sweep::Phase,
};
use crate::{
    disk::Kind::{self, *},
    faults::ALL,
};

/// How many operations of each kind are tried by default.
const SAMPLE: usize = 3;

const EVERY_KIND: &[Kind] = &[Open, Create, Read, ReadAt, Write, Fsync, Rename, Remove];
const WITHOUT_REMOVE: &[Kind] = &[Open, Create, Read, ReadAt, Write, Fsync, Rename];

const START: Phase =
    Phase { prepare: interrupt_rewrite, is_started: false, work: start, kinds: EVERY_KIND };
const FIRST_CHECKPOINT: Phase = Phase { prepare: |_| {}, kinds: EVERY_KIND, ..CHECKPOINT };
const CHECKPOINT: Phase =
    Phase { prepare: fill, is_started: true, work: checkpoint, kinds: WITHOUT_REMOVE };
const MERGE: Phase =
    Phase { prepare: pile_up_tables, is_started: true, work: merge, kinds: EVERY_KIND };
const REWRITE: Phase = Phase {
    prepare: fill,
    is_started: true,
    work: |store| rewrite(store, false),
    kinds: EVERY_KIND,
};
const TIGHT_REWRITE: Phase = Phase { work: |store| rewrite(store, true), ..REWRITE };

/// A rewrite frees the second table early, which uncovers the older values in the first.
fn fill(store: &mut Store) {
    store.commit(0..KEYS);
    store.commit(0..4);
}

fn pile_up_tables(store: &mut Store) {
    fill(store);
    (0..3).for_each(|first| store.commit((first..KEYS).step_by(5)));
}

/// Leaves the most to do for a start: two trees, unused files, and a checkpoint that the engine lacks.
fn interrupt_rewrite(store: &mut Store) {
    fill(store);
    assert!(!store.rewrite_step(false));
    store.publish((0..KEYS).step_by(3));
}

fn start(store: &mut Store) {
    store.start();
    store.check_scan();
    store.flush();
}

fn checkpoint(store: &mut Store) {
    store.commit((0..KEYS).step_by(3));
    store.check_scan();
}

fn merge(store: &mut Store) {
    store.merge();
    store.check_scan();
}

/// Each commit writes and deletes across the whole range of keys, so it reaches both trees.
fn rewrite(store: &mut Store, is_short_of_space: bool) {
    // Only a rewrite that is short of space removes the files of a scan.
    let mut early_scan = Some(store.begin_scan());

    for step in 0..KEYS {
        if let Some(finish_scan) = early_scan.take_if(|_| step == 2) {
            finish_scan();
        }
        if store.rewrite_step(is_short_of_space) {
            return assert!(step >= 3, "the rewrite has too few steps");
        }
        store.commit((step % 5..KEYS).step_by(5));
        store.check_scan();
    }
    panic!("the rewrite does not end");
}

#[test]
fn a_start_survives_faults() {
    START.sweep(SAMPLE);
}

#[test]
#[ignore = "exhaustive"]
fn a_start_survives_every_fault() {
    START.sweep(ALL);
}

#[test]
fn the_first_checkpoint_survives_faults() {
    FIRST_CHECKPOINT.sweep(SAMPLE);
}

#[test]
#[ignore = "exhaustive"]
fn the_first_checkpoint_survives_every_fault() {
    FIRST_CHECKPOINT.sweep(ALL);
}

#[test]
fn a_checkpoint_survives_faults() {
    CHECKPOINT.sweep(SAMPLE);
}

#[test]
#[ignore = "exhaustive"]
fn a_checkpoint_survives_every_fault() {
    CHECKPOINT.sweep(ALL);
}

#[test]
fn a_merge_survives_faults() {
    MERGE.sweep(SAMPLE);
}

#[test]
#[ignore = "exhaustive"]
fn a_merge_survives_every_fault() {
    MERGE.sweep(ALL);
}

#[test]
fn a_rewrite_survives_faults() {
    REWRITE.sweep(SAMPLE);
}

#[test]
#[ignore = "exhaustive"]
fn a_rewrite_survives_every_fault() {
    REWRITE.sweep(ALL);
}

#[test]
fn a_rewrite_short_of_space_survives_faults() {
    TIGHT_REWRITE.sweep(SAMPLE);
}

#[test]
#[ignore = "exhaustive"]
fn a_rewrite_short_of_space_survives_every_fault() {
    TIGHT_REWRITE.sweep(ALL);
}
