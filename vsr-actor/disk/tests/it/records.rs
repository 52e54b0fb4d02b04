//! Checkpoints, the cache and the stream, on the real engine.

use std::{
    collections::BTreeMap,
    path::Path,
    sync::{Arc, Mutex},
};
use tempfile::TempDir;
use vsr_core::{State, StateDigest};
use vsr_disk::{
    Bytes, Change, Checkpoint, DirectoryEngineSet, Engine, EngineError, EngineSet, Expired,
    LOG_TABLE, MemoryEngineSet, ReadError, Records, RecordsConfig, Retention, Scan, Stream,
};

const FOREVER: Retention =
    Retention { time: u64::MAX, bytes: u64::MAX, evicts: false, starts_over: false };

fn config() -> (RecordsConfig, TempDir) {
    let directory = tempfile::tempdir().unwrap();
    (
        RecordsConfig {
            engine_set: Arc::new(DirectoryEngineSet::new(directory.path().join("shelf"))),
            cache_bytes: 1 << 20,
        },
        directory,
    )
}

fn key(table: u8, number: u64) -> Bytes {
    [&[table][..], &number.to_be_bytes()].concat().into()
}

fn value(time: u64) -> Bytes {
    [&time.to_be_bytes()[..], &[7; 100]].concat().into()
}

fn prepare(
    records: &Arc<Records>,
    mut changes: Vec<Change>,
    (now, retention): (u64, [Retention; 2]),
) -> Arc<Checkpoint> {
    changes.sort();
    records
        .prepare(
            records.published() + 1,
            Bytes::from(*b"the head"),
            changes.into_iter().collect(),
            now,
            retention,
        )
        .unwrap()
}

/// Sets the first records to `value(to)`, and returns the checkpoint with its encoding.
fn set(records: &Arc<Records>, count: u64, to: u64) -> (Arc<Checkpoint>, Vec<u8>) {
    let changes = (0..count).map(|number| (key(1, number), Some(value(to)))).collect();
    let (checkpoint, mut bytes) = (prepare(records, changes, (0, [FOREVER; 2])), Vec::new());
    checkpoint.write(&mut bytes).unwrap();
    (checkpoint, bytes)
}

fn set_and_flush(records: &Arc<Records>, count: u64, to: u64) -> (Arc<Checkpoint>, Vec<u8>) {
    let written = set(records, count, to);
    written.0.publish();
    records.flush().unwrap();
    written
}

fn first(records: &Records) -> Option<Bytes> {
    records.get(&key(1, 0), u64::MAX).unwrap()
}

fn all(records: &Arc<Records>) -> BTreeMap<Bytes, Bytes> {
    records
        .scan_all(u64::MAX)
        .unwrap()
        .2
        .map(Result::unwrap)
        .map(|(key, value)| (key, value.unwrap()))
        .collect()
}

fn read(state: &State, from: u64) -> Vec<u8> {
    (from..state.len()).step_by(1000).flat_map(|offset| state.read(offset, 1000).unwrap()).collect()
}

#[test]
fn a_crash_after_each_step_leaves_the_checkpoint_that_the_log_names() {
    for (earlier, steps) in
        [0, 1, 2].into_iter().flat_map(|earlier| (1..=4).map(move |steps| (earlier, steps)))
    {
        let (config, _directory) = config();
        let records = Records::new(config.clone(), 1);
        let mut named = (0..earlier).fold(None, |_, _| Some(set_and_flush(&records, 10, 1).1));
        let (checkpoint, bytes) = set(&records, 5, 2);
        named = if steps >= 2 { Some(bytes) } else { named };
        if steps >= 3 {
            checkpoint.publish();
        }
        if steps >= 4 {
            records.flush().unwrap();
        }
        records.close();
        let Some(named) = named else { continue };
        let opened = Checkpoint::open(&config, &mut &named[..], true).unwrap();
        assert_eq!(
            first(opened.records()),
            Some(value(if steps >= 2 { 2 } else { 1 })),
            "{earlier} {steps}"
        );
        set_and_flush(opened.records(), 1, 3);
        assert_eq!(all(opened.records()).len(), if earlier > 0 { 10 } else { 5 });
    }
}

#[test]
fn an_engine_of_another_time_is_refused() {
    let (config, _directory) = config();
    let records = Records::new(config.clone(), 1);
    let [_, second, _] = [1, 2, 3].map(|to| set_and_flush(&records, 1, to).1);
    records.close();
    let refused = Checkpoint::open(&config, &mut &second[..], true).unwrap_err().to_string();
    assert!(refused.ends_with("they are at checkpoint 3, but the log needs 2"), "{refused}");
}

#[test]
fn a_view_that_lacks_the_newest_checkpoint_reads_nothing() {
    let (config, _directory) = config();
    let records = Records::new(config, 1);
    (1..=3).for_each(|to| drop(set_and_flush(&records, 1, to)));
    assert_eq!(
        (records.cached_for(&key(1, 0), 3), records.cached_for(&key(1, 0), 2)),
        (Some(value(3)), None)
    );
    assert_eq!(records.get(&key(1, 0), 2), Err(ReadError::Outdated));
    assert_eq!(records.scan(&[1], &[2], 2).err(), Some(ReadError::Outdated));
}

/// Lets a test act between a read of the engine and its return, and hides a record from scans.
#[derive(Default)]
struct Hooks {
    after_read: Mutex<Option<Box<dyn FnOnce() + Send>>>,
    hidden: Mutex<Option<Bytes>>,
}

struct Hooked<T>(T, Arc<Hooks>);

impl std::fmt::Debug for Hooked<MemoryEngineSet> {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        self.0.fmt(f)
    }
}

impl EngineSet for Hooked<MemoryEngineSet> {
    fn create(&self, name: u64, cache_bytes: u64) -> Result<Arc<dyn Engine>, EngineError> {
        Ok(Arc::new(Hooked(self.0.create(name, cache_bytes)?, self.1.clone())))
    }

    fn open(&self, name: u64, cache_bytes: u64) -> Result<Arc<dyn Engine>, EngineError> {
        self.0.open(name, cache_bytes)
    }

    fn remove_others(&self, _: &[u64]) {}

    fn mark_damaged(&self, _: u64) {}

    fn is_damaged(&self, _: u64) -> bool {
        false
    }

    fn directory(&self) -> Option<&Path> {
        None
    }
}

impl Engine for Hooked<Arc<dyn Engine>> {
    fn get(&self, key: &[u8]) -> Result<Option<Bytes>, EngineError> {
        let (read, hook) = (self.0.get(key), self.1.after_read.lock().unwrap().take());
        hook.into_iter().for_each(|hook| hook());
        read
    }

    fn scan(&self, from: &[u8], end: Option<&[u8]>) -> Scan {
        let hidden = self.1.hidden.lock().unwrap().clone();
        Box::new(
            self.0
                .scan(from, end)
                .filter(move |record| record.as_ref().ok().map(|it| &it.0) != hidden.as_ref()),
        )
    }

    fn commit(&self, changes: &mut dyn Iterator<Item = Change>) -> Result<(), EngineError> {
        self.0.commit(changes)
    }

    fn compact(&self, expired: &Expired) -> Result<bool, EngineError> {
        self.0.compact(expired)
    }
}

fn hooked() -> (Arc<Records>, Arc<Hooks>) {
    let hooks = Arc::new(Hooks::default());
    (
        Records::new(
            RecordsConfig {
                engine_set: Arc::new(Hooked(MemoryEngineSet::default(), hooks.clone())),
                cache_bytes: 1 << 20,
            },
            1,
        ),
        hooks,
    )
}

#[test]
fn a_slow_read_does_not_put_an_old_value_into_the_cache() {
    let (records, hooks) = hooked();
    set_and_flush(&records, 1, 1);
    let newer = records.clone();
    *hooks.after_read.lock().unwrap() = Some(Box::new(move || drop(set_and_flush(&newer, 1, 2))));
    assert_eq!(first(&records), Some(value(1)));
    assert_eq!(records.cached_for(&key(1, 0), u64::MAX), Some(value(2)));
}

#[test]
fn an_engine_that_has_lost_a_record_sends_no_whole_stream() {
    let (records, hooks) = hooked();
    let whole = set_and_flush(&records, 10, 1).0.full_snapshot();
    *hooks.hidden.lock().unwrap() = Some(key(1, 4));
    let error = whole.read(0, usize::MAX).unwrap_err().to_string();
    assert!(error.ends_with("9 records differ from the 10 that were written"), "{error}");
    assert!(records.damage().is_some() && records.fault().is_none());
}

#[test]
fn a_stream_can_be_read_again_and_outlasts_later_checkpoints() {
    let (config, _directory) = config();
    let records = Records::new(config.clone(), 1);
    let whole = set_and_flush(&records, 500, 1).0.full_snapshot();
    let (expected, bytes, mut digest) = (all(&records), read(&whole, 0), StateDigest::new());
    digest.update(&bytes);
    assert_eq!((digest.finish(), read(&whole, 7000)), (whole.digest(), bytes[7000..].to_vec()));

    assert_eq!(whole.read(0, 1000).unwrap(), bytes[..1000]);
    let announced = set_and_flush(&records, 500, 2).0.full_snapshot();
    announced.blob().will_be_read();
    let forgotten = set_and_flush(&records, 500, 3).0.full_snapshot();
    for to in 4..20 {
        set_and_flush(&records, 500, to);
        while records.compact().unwrap() {}
    }
    assert!(read(&whole, 0) == bytes, "the last chunk and all behind it");
    assert_eq!(State::from(read(&announced, 0)), announced);
    assert!(whole.read(0, 1000).is_err() && forgotten.read(0, 1000).is_err());

    let mut from = &bytes[..];
    let stream = Stream::read(&mut from).unwrap();
    assert_eq!(stream.head, b"the head");
    assert_eq!(all(&stream.load(&config, 2, |_, _| Ok::<_, EngineError>(())).unwrap()), expected);
}

#[test]
fn a_short_stream_or_one_of_a_later_format_is_refused() {
    let (records, _) = hooked();
    let (checkpoint, mut encoded) = set_and_flush(&records, 3, 1);
    let (mut bytes, config) = (
        read(&checkpoint.full_snapshot(), 0),
        RecordsConfig { engine_set: Arc::new(MemoryEngineSet::default()), cache_bytes: 0 },
    );
    let load = |mut bytes: &[u8]| {
        Stream::read(&mut bytes)?.load(&config, 1, |_, _| Ok::<_, EngineError>(()))
    };
    assert!(load(&bytes).is_ok() && (0..bytes.len()).all(|length| load(&bytes[..length]).is_err()));
    assert!(
        (0..encoded.len())
            .all(|length| Checkpoint::open(&config, &mut &encoded[..length], true).is_err())
    );
    (bytes[11], encoded[11]) = (2, 2);
    for error in
        [load(&bytes).unwrap_err(), Checkpoint::open(&config, &mut &encoded[..], true).unwrap_err()]
    {
        assert!(
            error.to_string().ends_with("format 2, but this binary reads 1: upgrade it"),
            "{error}"
        );
    }
}

/// Expiry must not depend on when compaction runs, and the totals must add up although keys are used again.
#[test]
fn records_expire_by_time_and_by_space_without_deletions() {
    const RETENTION: u64 = 100_000;
    const BUDGET: u64 = 200_000;
    let retention = [
        Retention { time: RETENTION, ..FOREVER },
        Retention { bytes: BUDGET, evicts: true, ..FOREVER },
    ];
    let ((config, _directory), mut random, mut keys, mut now) =
        (config(), fastrand::Rng::with_seed(1), BTreeMap::new(), 0);
    let records = Records::new(config, 1);
    for _ in 0..40 {
        let mut changes = BTreeMap::new();
        for _ in 0..200 {
            now += random.u64(1..100);
            let reused = key(0x40, random.u64(..3000));
            changes.extend([
                (reused.clone(), Some(value(now))),
                (key(LOG_TABLE, now), Some(value(now))),
            ]);
            keys.insert(reused, now);
        }
        prepare(&records, changes.into_iter().collect(), (now, retention)).publish();
        let found = all(&records);
        for (key, time) in &keys {
            let is_kept = found.get(key) == Some(&value(*time));
            assert!(if is_kept {
                time + RETENTION + RETENTION / 1000 > now
            } else {
                time + RETENTION <= now
            });
        }
        let log = records.totals().unwrap().1.classes[1].newer_than(None);
        assert!(log.bytes <= BUDGET && found.contains_key(&key(LOG_TABLE, now)));
        records.flush().unwrap();
        while random.bool() && records.compact().unwrap() {}
        assert_eq!(all(&records), found);
    }
    assert!(records.totals().unwrap().1.classes[1].newer_than(None).bytes > BUDGET / 100 * 99);
}

#[test]
fn only_engines_that_are_closed_and_not_needed_are_removed() {
    let (config, directory) = config();
    let [_open, second, third] = [1, 2, 3].map(|name| config.engine_set.create(name, 0).unwrap());
    drop((second, third));
    std::fs::write(directory.path().join("shelf/notes"), "foreign").unwrap();
    let left = |kept: &[u64]| {
        config.engine_set.remove_others(kept);
        std::fs::read_dir(directory.path().join("shelf")).unwrap().count()
    };
    assert_eq!([left(&[2]), left(&[])], [3, 2]);
}

#[test]
fn two_readers_that_begin_together_both_outlast_their_checkpoint() {
    let (config, _directory) = config();
    let records = Records::new(config, 1);
    let whole = set_and_flush(&records, 500, 1).0.full_snapshot();
    (0..2).for_each(|_| whole.blob().will_be_read());
    (0..2).for_each(|_| drop(whole.read(0, 1000).unwrap()));
    set_and_flush(&records, 500, 2);
    assert!(read(&whole, 1000) == read(&whole, 1000));
}

/// On a backup replica, only checkpoints fill the cache, and each passes every changed record once.
#[test]
fn a_full_cache_takes_in_a_new_hot_set() {
    // The cache has room for about 4000 records.
    const HOT: u64 = 2000;
    let (config, _directory) = config();
    let records = Records::new(config, 1);
    let earlier = (HOT..10_000).map(|number| (key(1, number), Some(value(0)))).collect();
    prepare(&records, earlier, (0, [FOREVER; 2])).publish();
    (1..=3).for_each(|to| drop(set_and_flush(&records, HOT, to)));
    let cached =
        (0..HOT).filter(|number| records.cached_for(&key(1, *number), u64::MAX) == Some(value(3)));
    assert_eq!(cached.count() as u64, HOT);
}
