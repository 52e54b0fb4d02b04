//! A fixed series of commits, so that any process can work out what an engine must hold after each.

use fastrand::Rng;
use std::{collections::BTreeMap, fs, path::Path};
use vsr_disk::{Bytes, Change, Engine, EngineError, Expired};

pub(crate) type Records = BTreeMap<Bytes, Bytes>;

pub(crate) const CACHE: u64 = 1 << 20;

/// Holds the number of the last commit.
const NUMBER: &[u8] = b"number";

#[derive(Clone, Copy)]
pub(crate) struct History {
    pub(crate) keys: u32,
    pub(crate) changes: u32,
    pub(crate) value_bytes_max: usize,
}

pub(crate) fn key(number: u32) -> Bytes {
    number.to_be_bytes().into()
}

impl History {
    pub(crate) fn changes(self, number: u32) -> impl Iterator<Item = Change> {
        let mut random = Rng::with_seed(number.into());
        let mut changes = BTreeMap::from([(NUMBER.into(), Some(key(number)))]);
        for _ in 0..self.changes {
            let value = vec![random.u8(..); random.usize(..=self.value_bytes_max)];
            changes
                .insert(key(random.u32(..self.keys)), (random.u8(..5) > 0).then(|| value.into()));
        }
        changes.into_iter()
    }

    pub(crate) fn after(self, number: u32) -> Records {
        let newest: BTreeMap<_, _> = (1..=number).flat_map(|number| self.changes(number)).collect();
        newest.into_iter().filter_map(|(key, value)| Some((key, value?))).collect()
    }

    pub(crate) fn commit(self, engine: &dyn Engine, number: u32) -> Result<(), EngineError> {
        engine.commit(&mut self.changes(number))
    }

    /// Asserts that the engine holds exactly the commits up to some number, and returns that.
    #[track_caller]
    pub(crate) fn check(self, engine: &dyn Engine) -> u32 {
        let number = last_number(engine);
        let records = self.after(number);
        assert!(scanned(engine).unwrap() == records, "the scan differs after commit {number}");
        for key in (0..self.keys).map(key) {
            assert!(
                engine.get(&key).unwrap().as_ref() == records.get(&key),
                "{key:?} after commit {number}"
            );
        }
        number
    }
}

pub(crate) fn last_number(engine: &dyn Engine) -> u32 {
    engine
        .get(NUMBER)
        .unwrap()
        .map_or(0, |number| u32::from_be_bytes(number[..].try_into().unwrap()))
}

pub(crate) fn scanned(engine: &dyn Engine) -> Result<Records, EngineError> {
    engine.scan(&[], None).collect()
}

pub(crate) fn compact_fully(engine: &dyn Engine, expired: &Expired) {
    while engine.compact(expired).unwrap() {}
}

pub(crate) fn files(directory: &Path) -> Vec<std::path::PathBuf> {
    let paths = fs::read_dir(directory).unwrap().map(|entry| entry.unwrap().path());
    let mut files: Vec<_> =
        paths.flat_map(|path| if path.is_dir() { files(&path) } else { vec![path] }).collect();
    files.sort();
    files
}

pub(crate) fn bytes_in(directory: &Path) -> u64 {
    files(directory).iter().map(|file| file.metadata().unwrap().len()).sum()
}
