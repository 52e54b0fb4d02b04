//! A rewrite moves the records to a new tree, while they are read and changed.

use crate::history::{CACHE, Records, bytes_in, compact_fully, files, key, scanned};
use std::{
    fs,
    ops::Range,
    path::{Path, PathBuf},
    sync::{Arc, mpsc},
    thread,
};
use tempfile::{TempDir, tempdir};
use vsr_disk::{
    DirectoryEngineSet, Engine, EngineError, EngineSet, Expired, RewriteStep, Rewritten,
};

/// Has the format "record directories 2", and is in the middle of a rewrite.
const FIXTURE: &str = concat!(env!("CARGO_MANIFEST_DIR"), "/tests/fixtures/record_directories_v2");
const FIXTURE_ERASURE: u64 = 1_798_675_200_000_000_000;

const NAME: u64 = 7;
const KEYS: u32 = 100;

/// Moves about a tenth of the records.
const STEP: RewriteStep = RewriteStep { bytes: 750, is_short_of_space: false, ends_scans: false };
const SHORT_OF_SPACE: RewriteStep =
    RewriteStep { is_short_of_space: true, ends_scans: true, ..STEP };

fn engine_set(directory: impl AsRef<Path>) -> DirectoryEngineSet {
    DirectoryEngineSet::new(directory.as_ref().into())
}

fn tree(directory: &TempDir, name: &str) -> PathBuf {
    directory.path().join(format!("{NAME:016x}/{name}"))
}

fn records(numbers: Range<u32>) -> Records {
    numbers.map(|number| (key(number), format!("value {number:03}").as_bytes().into())).collect()
}

fn store(engine: &dyn Engine, records: Records) {
    engine.commit(&mut records.into_iter().map(|(key, value)| (key, Some(value)))).unwrap();
}

/// Stores the records in several files, so that a rewrite can free some of them early.
fn filled(directory: impl AsRef<Path>) -> Arc<dyn Engine> {
    let engine = engine_set(directory).create(NAME, CACHE).unwrap();
    for first in (0..KEYS).step_by(25) {
        store(&*engine, records(first..first + 25));
    }
    engine
}

fn rewrite_half(engine: &dyn Engine, step: RewriteStep) {
    for _ in 0..5 {
        assert!(matches!(engine.rewrite(&Expired::default(), step).unwrap(), Rewritten::Part(_)));
    }
}

/// Returns the first outcome after all records have moved.
fn rewrite_rest(engine: &dyn Engine, expired: &Expired, step: RewriteStep) -> Rewritten {
    let mut outcomes = (0..KEYS).map(|_| engine.rewrite(expired, step).unwrap());
    outcomes.find(|outcome| !matches!(outcome, Rewritten::Part(_))).expect("the rewrite ends")
}

#[track_caller]
fn assert_holds(engine: &dyn Engine, expected: &Records) {
    assert_eq!(scanned(engine).unwrap(), *expected);
    for key in (0..KEYS).map(key) {
        assert_eq!(engine.get(&key).unwrap().as_ref(), expected.get(&key));
    }
}

/// Repeats `read` on another thread during three rewrites, and at least once for each step.
fn read_during_rewrites(step: RewriteStep, read: impl Fn(&dyn Engine) + Sync) {
    let directory = tempdir().unwrap();
    let engine = filled(&directory);

    thread::scope(|scope| {
        let (report, reads) = mpsc::sync_channel(0);
        scope.spawn(|| {
            let report = report;
            while report.try_send(()) != Err(mpsc::TrySendError::Disconnected(())) {
                read(&*engine);
            }
        });

        for _ in 0..3 {
            while engine.rewrite(&Expired::default(), step).unwrap() != Rewritten::All {
                reads.recv().expect("the reads succeed");
                store(&*engine, records(40..60));
            }
        }
    });
}

#[test]
fn reads_on_another_thread_find_every_record() {
    for step in [STEP, SHORT_OF_SPACE] {
        read_during_rewrites(step, |engine| {
            for (key, value) in records(0..KEYS) {
                assert_eq!(engine.get(&key).unwrap(), Some(value));
            }
        });
    }
}

#[test]
fn scans_on_another_thread_are_complete_or_say_that_they_were_closed() {
    for step in [STEP, SHORT_OF_SPACE] {
        read_during_rewrites(step, |engine| match scanned(engine) {
            Err(EngineError::Closed) => {}
            found => assert_eq!(found.unwrap(), records(0..KEYS)),
        });
    }
}

#[test]
fn a_scan_that_outlasts_a_rewrite_keeps_its_records_and_the_old_tree() {
    let directory = tempdir().unwrap();
    let engine = filled(&directory);
    let before = engine.scan(&[], None);
    rewrite_half(&*engine, STEP);
    let during = engine.scan(&[], None);
    engine.commit(&mut [(key(0), None), (key(KEYS - 1), None)].into_iter()).unwrap();

    for scan in [before, during] {
        assert_eq!(rewrite_rest(&*engine, &Expired::default(), STEP), Rewritten::AwaitsScans);
        assert_eq!(scan.collect::<Result<Records, _>>().unwrap(), records(0..KEYS));
    }

    assert_eq!(rewrite_rest(&*engine, &Expired::default(), STEP), Rewritten::All);
    assert!(!tree(&directory, "tree").exists());
    assert_holds(&*engine, &records(1..KEYS - 1));
}

#[test]
fn a_rewrite_that_is_short_of_space_closes_a_scan_only_if_it_may() {
    let directory = tempdir().unwrap();
    let engine = filled(&directory);
    let scan = engine.scan(&[], None);

    let patient = RewriteStep { ends_scans: false, ..SHORT_OF_SPACE };
    assert_eq!(rewrite_rest(&*engine, &Expired::default(), patient), Rewritten::AwaitsScans);

    assert_eq!(rewrite_rest(&*engine, &Expired::default(), SHORT_OF_SPACE), Rewritten::All);
    assert!(matches!(scan.last(), Some(Err(EngineError::Closed))));
}

#[test]
fn expired_records_leave_every_file() {
    let directory = tempdir().unwrap();
    let engine = filled(&directory);
    let mut expired = Expired::default();
    expired.ranges.push(key(0)..key(10));
    expired.records = Some(Arc::new(|_, value| value.starts_with(b"value 09")));

    assert_eq!(rewrite_rest(&*engine, &expired, STEP), Rewritten::All);
    assert_holds(&*engine, &records(10..90));

    let bytes: Vec<_> =
        files(directory.path()).iter().flat_map(|file| fs::read(file).unwrap()).collect();
    let text = String::from_utf8_lossy(&bytes);
    assert_eq!(
        ["value 00", "value 05", "value 09"].map(|value| text.contains(value)),
        [false, true, false]
    );
}

#[test]
fn compaction_does_not_expire_the_position_of_a_rewrite() {
    let directory = tempdir().unwrap();
    let engine = filled(&directory);
    rewrite_half(&*engine, STEP);

    let mut expired = Expired::default();
    expired.records = Some(Arc::new(|_, value| !value.starts_with(b"value")));
    compact_fully(&*engine, &expired);
    drop(engine);

    assert_holds(&*engine_set(&directory).open(NAME, CACHE).unwrap(), &records(0..KEYS));
}

#[test]
fn a_missing_tree_is_damage() {
    for missing in ["tree", "tree-1"] {
        let directory = tempdir().unwrap();
        rewrite_half(&*filled(&directory), SHORT_OF_SPACE);
        fs::remove_dir_all(tree(&directory, missing)).unwrap();

        let error = engine_set(&directory).open(NAME, CACHE).err();
        assert!(matches!(error, Some(EngineError::Damaged { .. })), "without {missing}: {error:?}");
    }
}

#[test]
fn a_rewrite_that_is_short_of_space_frees_old_files_as_it_goes() {
    const FILE_BYTES: usize = 100_000;

    let directory = tempdir().unwrap();
    let engine = engine_set(&directory).create(NAME, CACHE).unwrap();
    let expected: Records =
        (0..10).map(|number| (key(number), vec![number as u8; FILE_BYTES].into())).collect();
    for record in expected.clone() {
        store(&*engine, [record].into());
    }

    let bytes_max = bytes_in(directory.path()) + 2 * FILE_BYTES as u64;
    while engine.rewrite(&Expired::default(), SHORT_OF_SPACE).unwrap() != Rewritten::All {
        let bytes = bytes_in(directory.path());
        assert!(bytes < bytes_max, "the files have grown to {bytes} bytes");
    }
    assert!(scanned(&*engine).unwrap() == expected);
}

#[test]
#[ignore = "writes the fixture for a new format"]
fn write_the_fixture() {
    assert!(!Path::new(FIXTURE).exists(), "a released fixture must not change");
    let engine = filled(FIXTURE);
    engine_set(FIXTURE).note_erased(NAME, FIXTURE_ERASURE).unwrap();
    rewrite_half(&*engine, SHORT_OF_SPACE);

    // Each tree gets one deletion.
    let changes = [(key(0), Some(b"changed"[..].into())), (key(1), None), (key(KEYS - 1), None)];
    engine.commit(&mut changes.into_iter()).unwrap();
}

fn copy_of_fixture() -> TempDir {
    let directory = tempdir().unwrap();
    for file in files(FIXTURE.as_ref()) {
        let copy = directory.path().join(file.strip_prefix(FIXTURE).unwrap());
        fs::create_dir_all(copy.parent().unwrap()).unwrap();
        fs::copy(file, copy).unwrap();
    }
    directory
}

#[test]
fn a_directory_of_format_2_opens_whole_and_finishes_its_rewrite() {
    let directory = copy_of_fixture();
    let mut expected = records(2..KEYS - 1);
    expected.insert(key(0), b"changed"[..].into());
    assert_eq!(engine_set(&directory).erased(), Some(FIXTURE_ERASURE));

    let engine = engine_set(&directory).open(NAME, CACHE).unwrap();
    assert!(engine.is_rewriting());
    assert_eq!(engine.last_begun().unwrap().as_deref(), Some(&b"changed"[..]));
    assert_holds(&*engine, &expected);

    assert_eq!(rewrite_rest(&*engine, &Expired::default(), STEP), Rewritten::All);
    assert!(!tree(&directory, "tree").exists());
    assert_holds(&*engine, &expected);
}

#[test]
fn a_foreign_file_fails_a_rewrite_but_no_commit() {
    let directory = tempdir().unwrap();
    let engine = filled(&directory);
    engine.rewrite(&Expired::default(), SHORT_OF_SPACE).unwrap();

    fs::write(tree(&directory, "tree/tables/notes.txt"), "").unwrap();
    assert!(engine.rewrite(&Expired::default(), SHORT_OF_SPACE).is_err());
    store(&*engine, records(KEYS..KEYS + 1));
    assert!(engine.get(&key(KEYS)).unwrap().is_some());
}
