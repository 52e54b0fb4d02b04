//! The deprecated way to build a [`Run`] from consecutive requests of one session.
#![expect(deprecated, reason = "this module implements the deprecated items")]

use crate::{
    heads::{Head, Origin},
    id::{RequestNumber, SessionId},
    run::Run,
};
use alloc::vec::Vec;
use bytes::Bytes;

/// The heads of consecutive requests of one session, for [`Run::from_batch`].
#[deprecated(
    note = "pass a slice of `Request`s to `Replica::step_requests`, or use `Run::from_parts`"
)]
#[derive(Clone, Debug)]
pub struct Batch {
    session: SessionId,
    first: RequestNumber,
    acked_below: RequestNumber,
    checksums_and_ends: Vec<(u64, u32)>,
}

impl Batch {
    /// Creates an empty batch with space for `capacity` requests, numbered from `first`.
    #[must_use]
    pub fn new(
        session: SessionId,
        first: RequestNumber,
        acked_below: RequestNumber,
        capacity: usize,
    ) -> Self {
        Self { session, first, acked_below, checksums_and_ends: Vec::with_capacity(capacity) }
    }

    /// Adds the next request: the [`checksum`](crate::checksum) of its operation, and its end in the body.
    pub fn push(&mut self, checksum: u64, end: u32) {
        self.checksums_and_ends.push((checksum, end));
    }
}

impl Run {
    /// Calls [`from_parts`](Self::from_parts) with the heads of `batch`. Also returns `None` if a request
    /// number would overflow.
    #[deprecated(note = "use `Run::from_parts`")]
    #[must_use]
    pub fn from_batch(batch: Batch, body: Bytes) -> Option<Self> {
        let Batch { session, first, acked_below, checksums_and_ends } = batch;
        let heads = (0..).zip(checksums_and_ends).map(|(index, (checksum, end))| {
            let request = RequestNumber(first.0.checked_add(index)?);
            Some(Head { origin: Origin::Request { session, request, acked_below, checksum }, end })
        });
        Self::from_parts(heads.collect::<Option<_>>()?, body)
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::id::OpNumber;

    #[test]
    fn a_batch_must_divide_its_body_and_not_overflow_request_numbers() {
        let run = |first, ends: &[u32], body: &'static str| {
            let session = SessionId { slot: 3, number: OpNumber(9) };
            let mut batch = Batch::new(session, RequestNumber(first), RequestNumber(1), 0);
            ends.iter().for_each(|end| batch.push(0, *end));
            Run::from_batch(batch, body.into())
        };
        assert!(run(u64::MAX - 1, &[1, 2], "ab").is_some());
        for (first, ends, body) in
            [(1, &[][..], ""), (1, &[2, 1, 2], "ab"), (1, &[1], "ab"), (u64::MAX, &[1, 2], "ab")]
        {
            assert_eq!(run(first, ends, body), None, "{first}, {ends:?}");
        }
    }
}
