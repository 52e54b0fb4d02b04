//! The replays in memory, in the order of their last use.

use crate::actors::workflows::replay::Replay;
use foldhash::HashMap;
use std::{collections::BTreeMap, sync::Arc};

pub(super) type SharedReplay = Arc<tokio::sync::Mutex<Replay>>;

#[derive(Default)]
pub(super) struct Cache {
    pub(super) by_run: HashMap<u64, CachedReplay>,
    /// The runs, by the number of their last use.
    pub(super) by_use: BTreeMap<u64, u64>,
    pub(super) bytes: usize,
}

pub(super) struct CachedReplay {
    last_use: u64,
    pub(super) bytes: usize,
    pub(super) replay: SharedReplay,
}

impl Cache {
    pub(super) fn insert(&mut self, run: u64, bytes: usize, replay: SharedReplay) {
        let last_use = self.by_use.last_key_value().map_or(0, |(latest, _)| latest + 1);
        self.by_use.insert(last_use, run);
        self.by_run.insert(run, CachedReplay { last_use, bytes, replay });
        self.bytes += bytes;
    }

    pub(super) fn remove(&mut self, run: u64) -> Option<CachedReplay> {
        let cached = self.by_run.remove(&run)?;
        self.by_use.remove(&cached.last_use);
        self.bytes -= cached.bytes;
        Some(cached)
    }
}
