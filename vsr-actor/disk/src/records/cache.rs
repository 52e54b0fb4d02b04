//! Keeps the most useful records in memory.

use crate::Bytes;
use quick_cache::{DefaultHashBuilder, OptionsBuilder, Weighter, unsync};

/// The memory of an entry apart from its key and its value.
const ENTRY_BYTES: u64 = 144;

/// A record that would take more than this share of the cache is not kept.
const ENTRY_SHARE: u64 = 8;

/// The share of the cache that is reserved for records that were used repeatedly. Changed records are used only once
/// per checkpoint, so they need much room to last until their second use.
const REPEATED_SHARE: f64 = 0.5;

#[derive(Clone)]
struct Size;

impl Weighter<Bytes, Bytes> for Size {
    fn weight(&self, key: &Bytes, value: &Bytes) -> u64 {
        size(key, value)
    }
}

fn size(key: &[u8], value: &[u8]) -> u64 {
    ENTRY_BYTES + (key.len() + value.len()) as u64
}

pub(super) struct Cache(unsync::Cache<Bytes, Bytes, Size>);

impl Cache {
    pub(super) fn new(bytes: u64) -> Self {
        let options = OptionsBuilder::new()
            .estimated_items_capacity((bytes / (4 * ENTRY_BYTES)) as usize + 1)
            .weight_capacity(bytes)
            .hot_allocation(REPEATED_SHARE)
            .build()
            .expect("both capacities are set");

        Self(unsync::Cache::with_options(
            options,
            Size,
            DefaultHashBuilder::default(),
            unsync::DefaultLifecycle::default(),
        ))
    }

    pub(super) fn get(&self, key: &[u8]) -> Option<Bytes> {
        self.0.get(key).cloned()
    }

    /// Stores a value. A deletion or an oversized value removes the entry, so that no outdated value stays.
    pub(super) fn set(&mut self, key: &[u8], value: Option<Bytes>) {
        match value.filter(|value| size(key, value) <= self.0.capacity() / ENTRY_SHARE) {
            Some(value) => self.0.insert(key.into(), value),
            None => drop(self.0.remove(key)),
        }
    }
}
