//! Remembers a read that has failed for a reason that may pass, and finds out when it has.

use super::{ReadError, Records};
use crate::{Bytes, EngineError};
use std::{ops::Range, sync::Arc};

#[derive(Clone)]
pub(super) enum FailedRead {
    Get(Bytes),
    Scan(Range<Bytes>),
}

pub(super) struct Stall {
    read: FailedRead,
    error: Arc<EngineError>,
}

impl Records {
    pub(super) fn give_up(&self, read: FailedRead, error: EngineError) -> ReadError {
        match error {
            EngineError::Closed => ReadError::Outdated,
            error if error.may_pass() => {
                *self.stall.lock() = Some(Stall { read, error: Arc::new(error) });
                ReadError::Failed
            }
            error => self.fail(error),
        }
    }

    /// Returns why a read has failed, until [`probe`](Self::probe) succeeds with it. It does not block.
    #[must_use]
    pub fn stall(&self) -> Option<Arc<EngineError>> {
        self.stall.lock().as_ref().map(|stall| stall.error.clone())
    }

    /// Repeats the read that has caused the [`stall`](Self::stall).
    pub fn probe(&self) {
        let Some(read) = self.stall.lock().as_ref().map(|stall| stall.read.clone()) else { return };
        let Ok(current) = self.current(u64::MAX) else { return };

        let error = match &read {
            FailedRead::Get(key) => current.get(key).err(),
            FailedRead::Scan(keys) => {
                current.scan(&keys.start, Some(&keys.end)).next().and_then(Result::err)
            }
        };
        match error {
            Some(error) => _ = self.give_up(read, error),
            None => *self.stall.lock() = None,
        }
    }
}
