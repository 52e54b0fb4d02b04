//! The engines in memory.

use crate::{Bytes, Change, Engine, EngineError, EngineSet, Expired, Scan, checked};
use parking_lot::{Mutex, MutexGuard};
use std::{collections::BTreeMap, iter, ops::Bound, panic::RefUnwindSafe, path::Path, sync::Arc};

/// An [`Engine`] without files. A write while a scan is open copies the list of all records.
#[derive(Debug, Default)]
pub struct MemoryEngine(Mutex<Arc<BTreeMap<Bytes, Bytes>>>);

impl MemoryEngine {
    fn records(&self) -> MutexGuard<'_, Arc<BTreeMap<Bytes, Bytes>>> {
        self.0.lock()
    }
}

impl Engine for MemoryEngine {
    fn get(&self, key: &[u8]) -> Result<Option<Bytes>, EngineError> {
        Ok(self.records().get(key).cloned())
    }

    fn scan(&self, from: &[u8], end: Option<&[u8]>) -> Scan {
        let records = self.records().clone();
        let mut start = Bound::Included(Bytes::from(from));
        let end = end.map(Bytes::from);

        // The scan owns the map, so it cannot also keep an iterator that borrows it.
        Box::new(iter::from_fn(move || {
            let (key, value) =
                records.range::<Bytes, _>((start.as_ref(), Bound::Unbounded)).next()?;
            start = Bound::Excluded(key.clone());

            let is_in_range = end.as_ref().is_none_or(|end| key < end);
            is_in_range.then(|| Ok((key.clone(), value.clone())))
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

    fn compact(&self, expired: &Expired) -> Result<bool, EngineError> {
        if expired.records.is_none() && expired.ranges.is_empty() {
            return Ok(false);
        }

        Arc::make_mut(&mut self.records()).retain(|key, value| !expired.contains(key, value));
        Ok(false)
    }
}

/// An [`EngineSet`] without files.
#[derive(Debug, Default)]
pub struct MemoryEngineSet(Mutex<BTreeMap<u64, Entry>>);

// A panic cannot leave the value under its lock half changed.
impl RefUnwindSafe for MemoryEngineSet {}

#[derive(Debug)]
struct Entry {
    engine: Arc<MemoryEngine>,
    is_damaged: bool,
}

impl EngineSet for MemoryEngineSet {
    fn create(&self, name: u64, _: u64) -> Result<Arc<dyn Engine>, EngineError> {
        let engine = Arc::new(MemoryEngine::default());
        self.0.lock().insert(name, Entry { engine: engine.clone(), is_damaged: false });
        Ok(engine)
    }

    fn open(&self, name: u64, _: u64) -> Result<Arc<dyn Engine>, EngineError> {
        let mut engines = self.0.lock();
        let Some(Entry { engine, .. }) = engines.get_mut(&name) else {
            return Err(EngineError::Damaged {
                directory: "memory".into(),
                reason: "they are missing".into(),
            });
        };

        // An earlier user that is still writing keeps an engine of its own.
        let records = engine.records().clone();
        *engine = Arc::new(MemoryEngine(Mutex::new(records)));
        Ok(engine.clone())
    }

    fn remove_others(&self, kept: &[u64]) {
        self.0.lock().retain(|name, entry| {
            let is_open = Arc::strong_count(&entry.engine) > 1;
            kept.contains(name) || is_open
        });
    }

    fn mark_damaged(&self, name: u64) {
        if let Some(entry) = self.0.lock().get_mut(&name) {
            entry.is_damaged = true;
        }
    }

    fn is_damaged(&self, name: u64) -> bool {
        self.0.lock().get(&name).is_some_and(|entry| entry.is_damaged)
    }

    fn directory(&self) -> Option<&Path> {
        None
    }
}
