//! Patches for an actor that is not in memory. Applying a result never reads the disk, so they wait for the next
//! reader or checkpoint.

use super::patch;
use crate::actors::model::Encoded;
use std::{
    iter,
    sync::{Arc, OnceLock},
};

#[derive(Debug)]
pub(super) struct Patched {
    pub(super) patch: Encoded,
    /// `None` if the patch is for the stored record.
    earlier: Option<Arc<Patched>>,
    /// A checkpoint sets it before it replaces the stored record.
    outcome: OnceLock<Encoded>,
}

impl Patched {
    pub(super) fn new(patch: &[u8], earlier: Option<Arc<Self>>) -> Self {
        Self { patch: Encoded(patch.into()), earlier, outcome: OnceLock::new() }
    }

    pub(super) fn outcome(&self) -> Option<&Encoded> {
        self.outcome.get()
    }

    /// Returns the record, or `None` if the patches do not fit. `stored` must have been read before this call.
    pub(super) fn resolve(&self, stored: Option<Encoded>) -> Option<Encoded> {
        // Only the patches since the newest known outcome are needed.
        let mut record = stored;
        let mut patches = Vec::new();
        for link in iter::successors(Some(self), |link| link.earlier.as_deref()) {
            if let Some(outcome) = link.outcome() {
                record = Some(outcome.clone());
                break;
            }
            patches.push(&link.patch);
        }

        let mut record = record?;
        for patch in patches.into_iter().rev() {
            patch::apply(&mut record.0, patch)?;
        }
        Some(self.outcome.get_or_init(|| record).clone())
    }
}

/// A long chain would overflow the stack.
impl Drop for Patched {
    fn drop(&mut self) {
        while let Some(mut earlier) = self.earlier.take().and_then(Arc::into_inner) {
            self.earlier = earlier.earlier.take();
        }
    }
}
