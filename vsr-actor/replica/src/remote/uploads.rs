//! The large operations that have crossed a connection and have no reply yet. Both ends keep them, so that a
//! new session can [repeat](super::wire::ToPort::Repeat) one by its id. Otherwise an upload that takes longer
//! than a session lasts would start again forever.

use bytes::Bytes;
use serde::{Deserialize, Serialize};

/// Smaller operations are sent again.
const BYTES_MIN: usize = 32 << 10;
/// The limit for one connection, unless a single operation is larger.
const BYTES_MAX: usize = 4 << 20;

/// The request that brought an operation.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub(super) struct UploadId {
    pub(super) generation: u32,
    pub(super) number: u64,
}

#[derive(Default)]
pub(super) struct Uploads(Vec<(UploadId, Bytes)>);

impl Uploads {
    pub(super) fn is_large(operation: &Bytes) -> bool {
        operation.len() >= BYTES_MIN
    }

    /// Keeps an operation if there is room. The earlier requests of its session matter more, because they are
    /// executed first.
    pub(super) fn keep(&mut self, id: UploadId, operation: &Bytes) {
        self.take(id);
        if !self.has_room(operation) {
            self.0.retain(|(kept, _)| kept.generation == id.generation);
        }
        if self.has_room(operation) {
            self.0.push((id, operation.clone()));
        }
    }

    fn has_room(&self, operation: &Bytes) -> bool {
        let bytes: usize = self.0.iter().map(|(_, kept)| kept.len()).sum();
        bytes == 0 || bytes + operation.len() <= BYTES_MAX
    }

    /// Returns the id under which an earlier session has sent this operation.
    pub(super) fn find(&self, generation: u32, operation: &Bytes) -> Option<UploadId> {
        self.0
            .iter()
            .find(|(id, kept)| id.generation != generation && kept == operation)
            .map(|(id, _)| *id)
    }

    pub(super) fn take(&mut self, id: UploadId) -> Option<Bytes> {
        let index = self.0.iter().position(|(kept, _)| *kept == id)?;
        Some(self.0.remove(index).1)
    }

    /// Forgets the operations up to an answered request. A new session never raises a request's number, so
    /// this holds for earlier sessions too.
    pub(super) fn answered(&mut self, number: u64) {
        self.0.retain(|(id, _)| id.number > number);
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_first_operations_of_the_latest_session_are_kept_until_they_are_answered() {
        let (mut uploads, id) =
            (Uploads::default(), |generation, number| UploadId { generation, number });
        let operations = [0, 1, 2, 3].map(|byte| Bytes::from(vec![byte; BYTES_MAX / 2]));
        for (id, operation) in [id(0, 9), id(1, 1), id(1, 2), id(1, 3)].into_iter().zip(&operations)
        {
            uploads.keep(id, operation);
        }
        let found = |uploads: &Uploads, generation| {
            operations.each_ref().map(|it| uploads.find(generation, it))
        };
        assert_eq!(found(&uploads, 2), [None, Some(id(1, 1)), Some(id(1, 2)), None]);
        assert_eq!(
            found(&uploads, 1),
            [None; 4],
            "an equal operation of the same session is a new request"
        );
        uploads.answered(1);
        assert_eq!(found(&uploads, 2), [None, None, Some(id(1, 2)), None]);
    }
}
