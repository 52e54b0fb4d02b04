//! Files are deleted when nothing needs them, and no earlier.

use crate::history::{CACHE, History, bytes_in, compact_fully, files, key};
use std::fs;
use vsr_disk::{Engine, EngineError, Expired, LsmEngine};

const HISTORY: History = History { keys: 100, changes: 500, value_bytes_max: 2000 };

#[test]
fn overwritten_records_are_freed_once_no_scan_needs_them() {
    let parent = tempfile::tempdir().unwrap();
    let directory = parent.path().join("records");
    let engine = LsmEngine::create(&directory, CACHE).unwrap();
    HISTORY.commit(&engine, 1).unwrap();
    let one_copy = bytes_in(&directory);
    (2..=8).for_each(|number| HISTORY.commit(&engine, number).unwrap());
    let scan = engine.scan(&[], None);
    compact_fully(&engine, &Expired::default());
    assert!(bytes_in(&directory) > 6 * one_copy);
    drop(scan);
    assert!(bytes_in(&directory) < one_copy * 3 / 2);
    assert_eq!(HISTORY.check(&engine), 8);
}

#[test]
fn a_failed_commit_leaves_no_file_and_ends_the_scans() {
    let parent = tempfile::tempdir().unwrap();
    let directory = parent.path().join("records");
    let engine = LsmEngine::create(&directory, CACHE).unwrap();
    HISTORY.commit(&engine, 1).unwrap();
    let (before, mut scan) = (files(&directory.join("tables")), engine.scan(&[], None));
    // The next manifest cannot be created.
    fs::create_dir(directory.join("v2")).unwrap();
    assert!(matches!(HISTORY.commit(&engine, 2), Err(EngineError::Io { .. })));
    assert_eq!((files(&directory.join("tables")), HISTORY.check(&engine)), (before, 1));
    assert!(matches!((scan.next(), scan.next()), (Some(Err(EngineError::Closed)), None)));
    fs::remove_dir(directory.join("v2")).unwrap();
    HISTORY.commit(&engine, 2).unwrap();
    assert_eq!(HISTORY.check(&engine), 2);
}

#[test]
fn a_scan_that_outlives_its_engine_deletes_no_file_of_the_next() {
    let parent = tempfile::tempdir().unwrap();
    let directory = parent.path().join("records");
    let engine = LsmEngine::create(&directory, CACHE).unwrap();
    (0..3).for_each(|number| {
        engine.commit(&mut [(key(number), Some([].into()))].into_iter()).unwrap()
    });
    let (scan, mut expired) = (engine.scan(&[], None), Expired::default());
    expired.ranges.push(key(0)..key(3));
    compact_fully(&engine, &expired);
    drop(engine);
    let engine = LsmEngine::open(&directory, CACHE).unwrap();
    HISTORY.commit(&engine, 1).unwrap();
    drop((scan, engine));
    assert_eq!(HISTORY.check(&LsmEngine::open(&directory, CACHE).unwrap()), 1);
}
