//! Uses records as a replica does, and compares them with a model.

use crate::{directories::copy, disk::exempt, faults::Fault};
use std::{
    cell::OnceCell,
    collections::BTreeMap,
    fmt::Debug,
    path::{Path, PathBuf},
    sync::{Arc, Mutex},
};
use vsr_disk::{
    Bytes, CACHED_TABLE, Change, Checkpoint, DirectoryEngineSet, EngineError, ReadError, Records,
    RecordsConfig, Retention, RewriteStep, Rewritten,
};
use vsr_test_support::Directory;

pub(super) const KEYS: u8 = 18;

const NAME: u64 = 1;
const VALUE_BYTES: usize = 500;
const FOREVER: Retention =
    Retention { time: u64::MAX, bytes: u64::MAX, evicts: false, starts_over: false };

/// Reads of this table reach the engine.
const TABLE: u8 = CACHED_TABLE + 1;

/// Stands for the replica's log: the last durable checkpoint, and the records that it promises.
#[derive(Clone, Default)]
pub(super) struct Log {
    checkpoint: Option<Vec<u8>>,
    model: BTreeMap<Bytes, Bytes>,
}

/// What survives a crash.
#[derive(Default)]
pub(super) struct Image {
    pub(super) directory: Directory,
    log: Log,
}

impl Image {
    pub(super) fn take(directory: &Path, log: &Mutex<Log>) -> Self {
        Self { directory: exempt(|| copy(directory)), log: log.lock().unwrap().clone() }
    }
}

pub(super) struct Store {
    directory: PathBuf,
    records_config: RecordsConfig,
    records: Arc<Records>,
    pub(super) log: Arc<Mutex<Log>>,
    /// A crash right after the first call that has failed, before a retry can repair anything.
    pub(super) after_error: OnceCell<Image>,
}

fn key(number: u8) -> Bytes {
    [TABLE, number].into()
}

/// Deletes every fourth key, and different ones in each checkpoint.
fn change(number: u8, checkpoint: u8) -> Change {
    let value = [number, checkpoint].repeat(VALUE_BYTES / 2);
    (key(number), (number % 4 != checkpoint % 4).then(|| value.into()))
}

impl Store {
    /// Does not access the files before [`start`](Self::start).
    pub(super) fn new(image: &Image) -> Self {
        let directory = image.directory.canonicalize().unwrap();
        let records_config = RecordsConfig {
            engine_set: Arc::new(DirectoryEngineSet::new(directory.join("shelf"))),
            cache_bytes: 1 << 20,
        };
        let records = Records::new(records_config.clone(), NAME);
        let log = Arc::new(Mutex::new(image.log.clone()));
        Self { directory, records_config, records, log, after_error: OnceCell::new() }
    }

    pub(super) fn image(&self) -> Image {
        Image::take(&self.directory, &self.log)
    }

    pub(super) fn start(&mut self) {
        self.records.close();
        let Some(encoded) = self.log.lock().unwrap().checkpoint.clone() else {
            self.records = Records::new(self.records_config.clone(), NAME);
            return;
        };

        let checkpoint = self.retry(|| {
            self.no_damage(Checkpoint::open(&self.records_config, &mut &encoded[..], true))
        });
        self.records = checkpoint.records().clone();
        self.records_config.engine_set.remove_others(&[NAME]);
    }

    /// Makes a checkpoint durable, but does not commit it to the engine.
    pub(super) fn publish(&self, keys: impl Iterator<Item = u8>) {
        let number = self.records.published() + 1;
        let changes: Vec<_> = keys.map(|key| change(key, number as u8)).collect();
        let checkpoint = self.retry(|| {
            self.records.prepare(
                number,
                Bytes::default(),
                changes.iter().cloned().collect(),
                0,
                [FOREVER; 2],
            )
        });

        let mut log = self.log.lock().unwrap();
        checkpoint.write(log.checkpoint.insert(Vec::new())).unwrap();
        for (key, value) in changes {
            match value {
                Some(value) => log.model.insert(key, value),
                None => log.model.remove(&key),
            };
        }
        drop(log);

        checkpoint.publish();
    }

    pub(super) fn flush(&self) {
        self.retry(|| self.no_damage(self.records.flush()));
    }

    pub(super) fn commit(&self, keys: impl Iterator<Item = u8>) {
        self.publish(keys);
        self.flush();
    }

    pub(super) fn merge(&self) {
        while self.retry(|| self.no_damage(self.records.compact())) {}
    }

    /// Moves about a third of the records, and returns whether the rewrite has ended. A failed step is not repeated,
    /// because a replica may commit first.
    pub(super) fn rewrite_step(&self, is_short_of_space: bool) -> bool {
        let step = RewriteStep {
            bytes: 5 * VALUE_BYTES as u64,
            is_short_of_space,
            ends_scans: is_short_of_space,
        };
        matches!(self.no_damage(self.records.rewrite(step)), Ok(Rewritten::All))
    }

    pub(super) fn finish_rewrite(&self) {
        assert!(
            !self.records.is_rewriting() || (0..KEYS).any(|_| self.rewrite_step(false)),
            "the rewrite does not end"
        );

        let place = self.directory.join(format!("shelf/{NAME:016x}"));
        let names = place.read_dir().unwrap().map(|entry| entry.unwrap().file_name());
        assert_eq!(names.filter(|name| name.to_string_lossy().starts_with("tree")).count(), 1);
    }

    pub(super) fn check_scan(&self) {
        let found = self.retry(|| {
            let (_, scan) = self.records.scan(&[TABLE], &[TABLE + 1], u64::MAX)?;
            scan.map(|record| record.map(|(key, value)| (key, value.unwrap())))
                .collect::<Result<BTreeMap<_, _>, ReadError>>()
        });
        assert!(found == self.log.lock().unwrap().model, "a scan differs from the model");
    }

    /// Returns a function that reads the scan. It may end with an error, but has only the records as they are now.
    pub(super) fn begin_scan(&self) -> impl FnOnce() {
        let (_, _, scan) = self.records.scan_all(u64::MAX).unwrap();
        let model = self.log.lock().unwrap().model.clone();

        move || {
            for record in scan {
                match record {
                    Ok((key, value)) => {
                        assert!(value.as_ref() == model.get(&key), "{key:?} has changed")
                    }
                    Err(error) => assert!(error.may_pass(), "{error}"),
                }
            }
        }
    }

    /// Must be called without a fault.
    pub(super) fn check_all(&self) {
        self.records.probe();
        assert!(self.records.stall().is_none(), "the stall has outlasted its cause");

        let model = self.log.lock().unwrap().model.clone();
        for key in (0..KEYS).map(key) {
            let found = self.records.get(&key, u64::MAX).unwrap();
            assert!(found.as_ref() == model.get(&key), "{key:?} differs from the model");
        }

        // This scan also compares the records with the checksum in their totals.
        let (_, _, scan) = self.records.scan_all(u64::MAX).unwrap();
        assert_eq!(scan.collect::<Result<Vec<_>, _>>().unwrap().len(), model.len());
        self.check_undamaged();
    }

    fn check_undamaged(&self) {
        let damage = self.records.fault().cloned().or(self.records.damage());
        assert!(damage.is_none(), "{damage:?}");
        assert!(!self.records_config.engine_set.is_damaged(NAME));
    }

    fn no_damage<T>(&self, result: Result<T, EngineError>) -> Result<T, EngineError> {
        result.inspect_err(|error| {
            assert!(error.may_pass(), "{error}");
            self.after_error.get_or_init(|| self.image());
        })
    }

    /// Each failed attempt uses up at least one operation of the fault.
    fn retry<T, E: Debug>(&self, attempt: impl Fn() -> Result<T, E>) -> T {
        for _ in 0..Fault::LENGTH {
            match attempt() {
                Ok(value) => return value,
                Err(_) => self.check_undamaged(),
            }
        }
        attempt().expect("the error ends with its cause")
    }
}
