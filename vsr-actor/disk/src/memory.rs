//! The engines in memory.

use crate::{Bytes, Change, Engine, EngineError, Expired, Scan, Shelf, checked, lock};
use std::{
    collections::BTreeMap,
    iter,
    ops::Bound,
    path::Path,
    sync::{Arc, Mutex, MutexGuard},
};

/// An [`Engine`] without files. A write while a scan is open copies the list of all records.
#[derive(Debug, Default)]
pub struct MemoryEngine(Mutex<Arc<BTreeMap<Bytes, Bytes>>>);

impl MemoryEngine {
    fn records(&self) -> MutexGuard<'_, Arc<BTreeMap<Bytes, Bytes>>> {
        lock(&self.0)
    }
}

impl Engine for MemoryEngine {
    fn get(&self, key: &[u8]) -> Result<Option<Bytes>, EngineError> {
        Ok(self.records().get(key).cloned())
    }

    fn scan(&self, from: &[u8], end: Option<&[u8]>) -> Scan {
        let (records, mut start) = (self.records().clone(), Bound::Included(Bytes::from(from)));
        let end = end.map(Bytes::from);
        Box::new(iter::from_fn(move || {
            let (key, value) = records.range::<Bytes, _>((start.as_ref(), Bound::Unbounded)).next()?;
            start = Bound::Excluded(key.clone());
            end.as_ref().is_none_or(|end| key < end).then(|| Ok((key.clone(), value.clone())))
        }))
    }

    fn commit(&self, changes: &mut dyn Iterator<Item = Change>) -> Result<(), EngineError> {
        // The iterator may read from this engine, or panic.
        let changes: Vec<_> = checked(changes).collect();
        let mut records = self.records();
        let records = Arc::make_mut(&mut records);
        for (key, value) in changes {
            match value {
                Some(value) => records.insert(key, value),
                None => records.remove(&key),
            };
        }
        Ok(())
    }

    fn compact(&self, Expired { records, ranges }: &Expired) -> Result<bool, EngineError> {
        if records.is_none() && ranges.is_empty() {
            return Ok(false);
        }
        Arc::make_mut(&mut self.records()).retain(|key, value| {
            !ranges.iter().any(|range| range.contains(key))
                && !records.as_ref().is_some_and(|it| it(key, value))
        });
        Ok(false)
    }
}

/// A [`Shelf`] without files.
#[derive(Debug, Default)]
pub struct MemoryShelf(Mutex<BTreeMap<u64, (Arc<MemoryEngine>, bool)>>);

impl Shelf for MemoryShelf {
    fn create(&self, name: u64, _: u64) -> Result<Arc<dyn Engine>, EngineError> {
        let engine = Arc::new(MemoryEngine::default());
        lock(&self.0).insert(name, (engine.clone(), false));
        Ok(engine)
    }

    fn open(&self, name: u64, _: u64) -> Result<Arc<dyn Engine>, EngineError> {
        let mut engines = lock(&self.0);
        let missing =
            || EngineError::Damaged { directory: "memory".into(), reason: "they are missing".into() };
        let (engine, _) = engines.get_mut(&name).ok_or_else(missing)?;
        // An earlier user that is still writing keeps an engine of its own.
        let records = engine.records().clone();
        *engine = Arc::new(MemoryEngine(Mutex::new(records)));
        Ok(engine.clone())
    }

    fn remove_others(&self, kept: &[u64]) {
        lock(&self.0).retain(|name, (engine, _)| kept.contains(name) || Arc::strong_count(engine) > 1);
    }

    fn mark_damaged(&self, name: u64) {
        lock(&self.0).entry(name).and_modify(|(_, is_damaged)| *is_damaged = true);
    }

    fn is_damaged(&self, name: u64) -> bool {
        lock(&self.0).get(&name).is_some_and(|(_, is_damaged)| *is_damaged)
    }

    fn directory(&self) -> Option<&Path> {
        None
    }
}
