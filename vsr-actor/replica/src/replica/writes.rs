//! Passes writes to the storage, and tracks which are durable.

use crate::{LogStorage, Persisted, ReplicaError, StorageError, error::called, storage::Appended};
use vsr_core::{Write, WriteId};

const NOT_AT_ONCE: &str =
    "the storage returned `Appended::Pending`, so its `writes_at_once` must be false";

pub(crate) struct Writes {
    pub(crate) storage: Box<dyn LogStorage>,
    pub(crate) persisted: Persisted,
    /// The last reported reason for a stall.
    pub(crate) stalled: Option<StorageError>,
    /// The latest write that was handed to the storage.
    written: WriteId,
    /// The last sequence number that was reported to the protocol as durable.
    durable: u64,
    /// Whether the last `append` returned `Appended::Done`.
    pub(crate) are_done_at_once: bool,
    /// Whether the storage promises `Appended::Done` for every write. The protocol then relies on
    /// it, and needs no notification.
    pub(crate) are_relied_on: bool,
}

impl Writes {
    pub(crate) fn new(storage: Box<dyn LogStorage>, persisted: Persisted) -> Self {
        let are_relied_on = storage.writes_at_once();
        Self {
            storage,
            persisted,
            stalled: None,
            written: WriteId::default(),
            durable: 0,
            are_done_at_once: false,
            are_relied_on,
        }
    }

    /// Passes a write to the storage. Returns its id if it is already durable and the protocol must be
    /// notified.
    #[inline]
    pub(crate) fn append(&mut self, write: Write) -> Result<Option<WriteId>, ReplicaError> {
        let id = write.id;
        self.written = id;
        let appended = called("append", || self.storage.append(write))??;

        self.are_done_at_once = appended == Appended::Done;
        if !self.are_done_at_once {
            return if self.are_relied_on {
                Err(StorageError::new(NOT_AT_ONCE).into())
            } else {
                Ok(None)
            };
        }

        self.durable = id.sequence;
        Ok((!self.are_relied_on).then_some(id))
    }

    /// Returns the latest write that has become durable, unless it was already reported.
    pub(crate) fn newly_durable(&mut self) -> Option<WriteId> {
        let sequence = self.persisted.sequence();
        (sequence > self.durable).then(|| {
            self.durable = sequence;
            WriteId { boot: self.written.boot, sequence }
        })
    }

    pub(crate) fn is_durable(&self, sequence: u64) -> bool {
        sequence <= self.durable.max(self.persisted.sequence())
    }

    /// Returns how many writes are not known to be durable.
    pub(crate) fn pending(&self) -> u64 {
        self.written.sequence.saturating_sub(self.durable)
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use vsr_core::{OpNumber, Restored};

    /// A storage that promises to write at once, but returns `Pending`.
    struct Liar;

    #[async_trait::async_trait]
    impl LogStorage for Liar {
        async fn open(&mut self, _: Persisted) -> Result<Restored, StorageError> {
            Ok(Restored::default())
        }

        fn append(&mut self, _: Write) -> Result<Appended, StorageError> {
            Ok(Appended::Pending)
        }

        fn writes_at_once(&self) -> bool {
            true
        }
    }

    #[test]
    fn a_storage_that_falsely_claims_writes_at_once_causes_an_error() {
        let write = Write {
            id: WriteId { boot: 1, sequence: 1 },
            record: None,
            reset: false,
            snapshot: None,
            truncate_above: None,
            entries: Default::default(),
            trim_through: None,
            commit: OpNumber(0),
        };
        let mut writes = Writes::new(Box::new(Liar), Persisted::default());
        let error = writes.append(write).expect_err("the protocol has relied on it");
        assert!(error.to_string().contains("`writes_at_once` must be false"), "{error}");
    }
}
