//! Gives the replica access to the layout of a serde type, which it only knows as a `Payload` or a
//! `Snapshot`.

use super::{
    formats::{Format, Operation, State},
    layout::{Layout, probe::probe},
    nesting::{DepthLimit, read_nested},
    read_trace::{ReadTrace, Recorder},
};
use crate::util::panics::caught;
use parking_lot::Mutex;
use serde::de::DeserializeOwned;
use std::{any::TypeId, cell::Cell, collections::BTreeMap};

/// A serde type in its unnamed encoding.
#[doc(hidden)]
#[derive(Clone, Copy, Debug)]
pub struct StoredType {
    id: TypeId,
    probe: fn() -> Layout,
    read: fn(&[u8], DepthLimit<'_>, Recorder<'_>) -> Result<(), String>,
}

/// Probing runs once per type, because a process may start thousands of replicas.
static PROBED: Mutex<BTreeMap<TypeId, Layout>> = Mutex::new(BTreeMap::new());

thread_local! {
    /// See [`StoredType::restored_in`].
    static RESTORED: Cell<Option<(StoredType, u64)>> = const { Cell::new(None) };
}

impl PartialEq for StoredType {
    fn eq(&self, other: &Self) -> bool {
        self.id == other.id
    }
}

impl StoredType {
    /// Calls a `Snapshot::restore`, and returns the last serde type that it has read, with the number of
    /// bytes of that value. Its signature has no other way to report them.
    pub(crate) fn restored_in<T>(restore: impl FnOnce() -> T) -> (T, Option<(Self, u64)>) {
        RESTORED.set(None);
        (restore(), RESTORED.take())
    }

    /// Reports to [`restored_in`](Self::restored_in) that a value of this type was read.
    pub(super) fn was_restored(self, bytes: u64) {
        RESTORED.set(Some((self, bytes)));
    }

    pub(crate) fn operation<T: DeserializeOwned + 'static>() -> Self {
        Self::of::<Operation, T>()
    }

    pub(crate) fn state<T: DeserializeOwned + 'static>() -> Self {
        Self::of::<State, T>()
    }

    fn of<F: Format, T: DeserializeOwned + 'static>() -> Self {
        Self {
            id: TypeId::of::<T>(),
            probe: || probe::<T>(drop).layout,
            read: |bytes, depth, recorder| F::read::<T>(bytes, depth, recorder).map(drop),
        }
    }

    /// Returns the layout, as far as it can be found without stored values.
    pub(crate) fn layout(self) -> Layout {
        let probed = || PROBED.lock();
        let known = probed().get(&self.id).cloned();
        // The lock is not held meanwhile, because probing runs user code.
        known.unwrap_or_else(|| {
            let layout = (self.probe)();
            probed().entry(self.id).or_insert(layout).clone()
        })
    }

    /// Decodes a stored value, and adds what the type reads to `layout`.
    ///
    /// # Errors
    /// The bytes are not a value of the type.
    pub(crate) fn record(self, bytes: &[u8], layout: &mut Layout) -> Result<(), String> {
        ReadTrace::fill_layout(layout, |recorder| {
            caught(|| read_nested(|depth| (self.read)(bytes, depth, recorder)))?
        })
    }
}
