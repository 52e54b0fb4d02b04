//! Gives the replica access to the layout of a serde type, which it only knows as a `Payload` or a `Snapshot`.

use super::{Form, Layout, Operation, State, layout::probe::probe, reading::Notes};
use crate::panics::caught;
use serde::de::DeserializeOwned;
use std::{
    any::TypeId,
    collections::BTreeMap,
    sync::{Mutex, PoisonError},
};

/// A serde type in its unnamed encoding.
#[doc(hidden)]
#[derive(Clone, Copy, Debug)]
pub struct StoredType {
    id: TypeId,
    probe: fn() -> Layout,
    read: fn(&[u8], &Notes) -> Result<(), String>,
}

/// Probing runs once per type, because a process may start thousands of replicas.
static PROBED: Mutex<BTreeMap<TypeId, Layout>> = Mutex::new(BTreeMap::new());

impl StoredType {
    pub(crate) fn operation<T: DeserializeOwned + 'static>() -> Self {
        Self::of::<Operation, T>()
    }

    pub(crate) fn state<T: DeserializeOwned + 'static>() -> Self {
        Self::of::<State, T>()
    }

    fn of<F: Form, T: DeserializeOwned + 'static>() -> Self {
        Self {
            id: TypeId::of::<T>(),
            probe: || probe::<T>(drop).layout,
            read: |bytes, notes| F::read::<T>(bytes, notes).map(drop),
        }
    }

    /// Returns the layout, as far as it can be found without stored values.
    pub(crate) fn layout(self) -> Layout {
        let probed = || PROBED.lock().unwrap_or_else(PoisonError::into_inner);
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
        Notes::recording(layout, |notes| caught(|| (self.read)(bytes, notes))?)
    }
}
