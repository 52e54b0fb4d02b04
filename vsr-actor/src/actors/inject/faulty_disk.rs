//! Engines in memory whose reads and commits fail as the simulation draws.

use crate::util::mix;
use std::{
    io,
    path::Path,
    sync::{
        Arc,
        atomic::{AtomicU64, Ordering::Relaxed},
    },
};
use vsr_disk::{Bytes, Change, Engine, EngineError, EngineSet, Expired, MemoryEngineSet, Scan};

#[derive(Debug, Default)]
pub(super) struct Faults {
    random: AtomicU64,
    /// How many reads in a row may fail. Commits fail only while this is not 0.
    pub(super) run_max: AtomicU64,
    run: AtomicU64,
}

impl Faults {
    pub(super) fn new(seed: u64) -> Self {
        Self { random: seed.into(), ..Self::default() }
    }

    pub(super) fn below(&self, bound: u64) -> u64 {
        mix(self.random.fetch_add(1, Relaxed)) % bound
    }

    fn read(&self) -> Result<(), EngineError> {
        let run = self.run.load(Relaxed);
        let fails =
            run < self.run_max.load(Relaxed) && self.below(if run == 0 { 12 } else { 2 }) == 0;
        self.run.store(if fails { run + 1 } else { 0 }, Relaxed);
        if fails {
            Err(EngineError::Io {
                directory: "memory".into(),
                source: io::Error::other("simulated"),
            })
        } else {
            Ok(())
        }
    }

    fn write(&self) -> Result<(), EngineError> {
        let fails = self.run_max.load(Relaxed) > 0 && self.below(6) == 0;
        if fails { Err(EngineError::Full { directory: "memory".into() }) } else { Ok(()) }
    }
}

#[derive(Debug)]
pub(super) struct FaultyEngineSet(pub(super) MemoryEngineSet, pub(super) Arc<Faults>);

struct FaultyEngine {
    inner: Arc<dyn Engine>,
    faults: Arc<Faults>,
}

impl EngineSet for FaultyEngineSet {
    fn create(&self, name: u64, cache_bytes: u64) -> Result<Arc<dyn Engine>, EngineError> {
        let inner = self.0.create(name, cache_bytes)?;
        Ok(Arc::new(FaultyEngine { inner, faults: self.1.clone() }))
    }

    fn open(&self, name: u64, cache_bytes: u64) -> Result<Arc<dyn Engine>, EngineError> {
        let inner = self.0.open(name, cache_bytes)?;
        Ok(Arc::new(FaultyEngine { inner, faults: self.1.clone() }))
    }

    fn remove_others(&self, kept: &[u64]) {
        self.0.remove_others(kept);
    }

    fn mark_damaged(&self, name: u64) {
        self.0.mark_damaged(name);
    }

    fn is_damaged(&self, name: u64) -> bool {
        self.0.is_damaged(name)
    }

    fn directory(&self) -> Option<&Path> {
        None
    }
}

impl Engine for FaultyEngine {
    fn get(&self, key: &[u8]) -> Result<Option<Bytes>, EngineError> {
        self.faults.read()?;
        self.inner.get(key)
    }

    fn scan(&self, from: &[u8], end: Option<&[u8]>) -> Scan {
        let faults = self.faults.clone();
        // A scan that is resumed after a fault has no other, because it may have to skip many expired records.
        let is_resumed = faults.run.swap(0, Relaxed) > 0;
        Box::new(
            self.inner
                .scan(from, end)
                .map(move |record| if is_resumed { record } else { faults.read().and(record) }),
        )
    }

    /// A commit may fail before or after it has stored its changes.
    fn commit(&self, changes: &mut dyn Iterator<Item = Change>) -> Result<(), EngineError> {
        self.faults.write()?;
        self.inner.commit(changes)?;
        self.faults.write()
    }

    fn compact(&self, expired: &Expired) -> Result<bool, EngineError> {
        self.inner.compact(expired)
    }
}
