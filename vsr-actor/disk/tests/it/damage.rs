//! Damaged files give an error, and never a wrong, old or missing record.

use crate::history::{CACHE, History, Records, compact_fully, files, key, scanned};
use std::{fs, path::PathBuf};
use tempfile::TempDir;
use vsr_disk::{Engine, EngineError, Expired, LsmEngine};

const HISTORY: History = History { keys: 12, changes: 5, value_bytes_max: 9 };

/// Has two files of records, of which the newer replaces and deletes some of the older.
struct Sample {
    directory: PathBuf,
    files: Vec<(PathBuf, Vec<u8>)>,
    records: Records,
    _parent: TempDir,
}

impl Sample {
    fn new() -> Self {
        let parent = tempfile::tempdir().unwrap();
        let directory = parent.path().join("records");
        let engine = LsmEngine::create(&directory, CACHE).unwrap();
        (1..=4).for_each(|number| HISTORY.commit(&engine, number).unwrap());
        compact_fully(&engine, &Expired::default());
        HISTORY.commit(&engine, 5).unwrap();
        drop(engine);
        assert_eq!(HISTORY.check(&LsmEngine::open(&directory, CACHE).unwrap()), 5);
        let files: Vec<_> =
            files(&directory).into_iter().map(|it| (it.clone(), fs::read(it).unwrap())).collect();
        assert_eq!(files.len(), 4, "`current`, a manifest and two files of records");
        Self { directory, files, records: HISTORY.after(5), _parent: parent }
    }

    /// Returns whether damage was reported. Every read that succeeds must be right.
    fn is_damaged(&self, what: &str) -> bool {
        let reported =
            |error| assert!(matches!(error, EngineError::Damaged { .. }), "{what}: {error:?}");
        let Ok(engine) = LsmEngine::open(&self.directory, CACHE).map_err(reported) else {
            return true;
        };
        let mut is_damaged = scanned(&engine)
            .map(|all| assert!(all == self.records, "{what}"))
            .map_err(reported)
            .is_err();
        for key in (0..HISTORY.keys).map(key) {
            let read = engine
                .get(&key)
                .map(|value| assert_eq!(value.as_ref(), self.records.get(&key), "{what}"));
            is_damaged |= read.map_err(reported).is_err();
        }
        is_damaged
    }

    fn flip(&self, bits: impl Fn(usize) -> std::ops::RangeInclusive<usize>) {
        for (file, bytes) in &self.files {
            let mut found = 0;
            for (at, bit) in (0..bytes.len()).flat_map(|at| bits(at).map(move |bit| (at, bit))) {
                let mut flipped = bytes.clone();
                flipped[at] ^= 1 << bit;
                fs::write(file, flipped).unwrap();
                found +=
                    usize::from(self.is_damaged(&format!("bit {bit} of byte {at} in {file:?}")));
            }
            fs::write(file, bytes).unwrap();
            assert!(found > bytes.len() / 2, "only {found} flips in {file:?} had an effect");
        }
        assert!(!self.is_damaged("nothing"), "a refused start has changed the files");
    }
}

#[test]
fn a_flipped_bit_in_any_byte_is_reported_or_harmless() {
    Sample::new().flip(|at| at % 8..=at % 8);
}

#[test]
#[ignore = "slow"]
fn every_flipped_bit_is_reported_or_harmless() {
    Sample::new().flip(|_| 0..=7);
}

#[test]
fn a_damaged_number_of_sections_does_not_exhaust_the_memory() {
    let sample = Sample::new();
    for (file, bytes) in &sample.files[1..] {
        let mut flipped = bytes.clone();
        flipped[bytes.windows(4).rposition(|it| it == b"TOC!").unwrap() + 7] ^= 0x80;
        fs::write(file, flipped).unwrap();
        assert!(sample.is_damaged("the number of sections"));
        fs::write(file, bytes).unwrap();
    }
}

#[test]
fn a_missing_short_or_zeroed_file_is_reported() {
    let sample = Sample::new();
    for (file, bytes) in &sample.files {
        fs::remove_file(file).unwrap();
        assert!(sample.is_damaged("missing"), "{file:?} is missing");
        for left in [&[][..], &bytes[..bytes.len() / 2], &vec![0; bytes.len()]] {
            fs::write(file, left).unwrap();
            assert!(sample.is_damaged("short or zeroed"), "{file:?} has {} bytes", left.len());
        }
        fs::write(file, bytes).unwrap();
    }
    assert!(!sample.is_damaged("nothing"), "a refused start has changed the files");
}

#[test]
fn a_directory_is_never_created_by_opening_or_emptied_by_creating() {
    let sample = Sample::new();
    assert!(matches!(LsmEngine::create(&sample.directory, CACHE), Err(EngineError::Io { .. })));
    assert!(!sample.is_damaged("nothing"));
    let missing = sample.directory.join("missing");
    assert!(matches!(LsmEngine::open(&missing, CACHE), Err(EngineError::Damaged { .. })));
    assert!(!missing.exists());
}

#[test]
fn compaction_does_not_hide_damage_and_a_scan_ends_at_it() {
    let sample = Sample::new();
    let (file, bytes) =
        sample.files.iter().find(|(file, _)| file.parent().unwrap().ends_with("tables")).unwrap();
    let mut flipped = bytes.clone();
    flipped[50] ^= 1;
    fs::write(file, flipped).unwrap();
    let engine = LsmEngine::open(&sample.directory, CACHE).unwrap();
    (6..=9).for_each(|number| HISTORY.commit(&engine, number).unwrap());
    assert!(matches!(engine.compact(&Expired::default()), Err(EngineError::Damaged { .. })));
    assert!(matches!(
        engine.scan(&[], None).collect::<Vec<_>>()[..],
        [Err(EngineError::Damaged { .. })]
    ));
    fs::write(file, bytes).unwrap();
    compact_fully(&engine, &Expired::default());
    assert_eq!(HISTORY.check(&engine), 9);
}

/// `Closed` would make a replica repeat the read forever.
#[test]
fn an_engine_that_cannot_be_opened_again_refuses_writes_and_never_looks_empty() {
    let directory = tempfile::tempdir().unwrap();
    let path = directory.path().join("engine");
    let engine = LsmEngine::create(&path, 0).unwrap();
    let write = |value| engine.commit(&mut [(key(1), Some(key(value)))].into_iter());
    write(2).unwrap();

    fs::remove_dir_all(&path).unwrap();
    write(3).unwrap_err();
    write(4).unwrap_err();

    // The last commit stays readable as long as its files are open.
    let scanned = engine.scan(b"", None).next().unwrap().map(|(_, value)| Some(value));
    for read in [engine.get(&key(1)), scanned] {
        match read {
            Ok(value) => assert_eq!(value, Some(key(2))),
            Err(error) => assert!(
                matches!(error, EngineError::Io { .. } | EngineError::Damaged { .. }),
                "{error}"
            ),
        }
    }
}
