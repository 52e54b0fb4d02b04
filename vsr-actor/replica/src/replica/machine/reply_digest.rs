//! Digests the replies of a state machine with named encoding, whose reply type may differ between replicas
//! during an upgrade.
//!
//! The protocol's rolling digest would then differ forever. This digest covers one interval and is tagged
//! with the reply type, so only replicas with the same type compare it. It also serves replies that contain a `HashMap`,
//! whose bytes have another order on each replica.

use crate::{
    Payload, StateMachine,
    replica::replay::unordered::{ReplyOrder, unordered_checksum},
    util::random::mix,
};
use vsr_core::{ReplyDigest, checksum};

pub(crate) struct Replies {
    pub(super) schema: u32,
    ignores_order: bool,
    /// `None` if the interval began before the snapshot that this replica restored.
    digest: Option<u64>,
}

impl Replies {
    /// Returns `None` if the protocol's own digest is sufficient.
    pub(crate) fn new<M: StateMachine>() -> Option<Self> {
        let ignores_order = ReplyOrder::of::<M>() == ReplyOrder::Random;
        let schema = if const { M::NAMED_SINCE.is_some() } {
            Some(Self::named_schema::<M>())
        } else {
            ignores_order.then_some(0)
        };
        Some(Self { schema: schema?, ignores_order, digest: Some(0) })
    }

    fn named_schema<M: StateMachine>() -> u32 {
        let layout = M::Reply::operation_type().map(|reply| reply.layout());
        // A change in a part that has no layout cannot be seen, so the version stands in for it.
        let version =
            if layout.as_ref().is_some_and(|layout| !layout.is_exact()) { M::VERSION } else { 0 };
        let encoded =
            rmp_serde::to_vec(&(layout, M::Reply::named_schema(), version)).unwrap_or_default();
        checksum(&encoded) as u32
    }

    /// Adds the replies that end at `ends` in `bytes`, one by one, because replicas apply in batches of
    /// different sizes.
    pub(crate) fn add(&mut self, bytes: &[u8], ends: &[usize], compared_bytes: usize) {
        let starts = [0].iter().chain(ends);
        let add = |digest, (start, end): (&usize, &usize)| {
            let reply = &bytes[*start..][..(end - start).min(compared_bytes)];
            mix(digest
                ^ if self.ignores_order { unordered_checksum(reply) } else { checksum(reply) })
        };
        self.digest = self.digest.map(|digest| starts.zip(ends).fold(digest, add));
    }

    /// Ends an interval, and returns its digest if this replica has applied all of it.
    pub(crate) fn finish(&mut self) -> Option<ReplyDigest> {
        // The digest of earlier releases depends on the order, so they must not compare it with
        // this one.
        let schema = self.schema ^ u32::from(self.ignores_order);
        self.digest.replace(0).map(|digest| ReplyDigest::new(schema, digest as u32))
    }

    pub(crate) fn skip_interval(&mut self) {
        self.digest = None;
    }
}
