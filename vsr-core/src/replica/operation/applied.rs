//! Takes the replies to committed operations from the host, and adds them to the session table and the
//! digest.

use super::commits::Owed;
use crate::{heads::Origin, id::OpNumber, mutation::Mutation, replica::Replica};
use core::mem::replace;

impl Replica {
    /// Supplies the reply to a committed operation. The host must supply all replies in commit order, before
    /// the next input (rule P9).
    ///
    /// # Panics
    /// Panics if `op` is not the next operation that needs a reply.
    pub fn applied(&mut self, op: OpNumber, reply: &[u8]) {
        let any_session = self.mutated(Mutation::AnySessionInSlot);
        let Self { commits, digests, sessions, config, .. } = self;
        let Owed { entry, range } = commits.owed_from(op);

        digests.roll(op, digested(reply, config.digested_reply_bytes));
        if let Origin::Request { session, request, .. } = entry.origin(range.start) {
            sessions.finish(sessions.meant(session, any_session), request, reply);
        }
        commits.note_replies(1, reply.len());
    }

    /// Calls [`applied`](Self::applied) for consecutive operations of one [`Commit`](crate::Effect::Commit),
    /// starting at `first`.
    ///
    /// # Panics
    /// Panics if `first` is not the next operation that needs a reply, or if there are more replies than the
    /// effect has operations left.
    pub fn applied_all<'a>(
        &mut self,
        first: OpNumber,
        replies: impl IntoIterator<Item = &'a [u8]>,
    ) {
        let mut ops = first.0..first.0 + self.commits.owed_from(first).range.len() as u64;
        for reply in replies {
            let op = ops.next().expect("there is a reply for each operation, and no other");
            self.applied(OpNumber(op), reply);
        }
    }

    /// Like [`applied_all`](Self::applied_all), but faster for many replies. `replies` holds them
    /// concatenated, and `ends` the offset at which each one ends.
    ///
    /// # Panics
    /// Panics in the same cases as [`applied_all`](Self::applied_all), and if the offsets in `ends` decrease
    /// or exceed the length of `replies`.
    pub fn applied_packed(&mut self, first: OpNumber, replies: &[u8], ends: &[usize]) {
        let Some(end) = ends.last() else { return };
        let replies = &replies[..*end];

        let Owed { entry, range } = self.commits.owed_from(first);
        if ends.len() <= range.len()
            && self.sessions.finish_consecutive(entry.run(), range.start, replies, ends)
        {
            let bytes_max = self.config.digested_reply_bytes;
            self.digests
                .roll_all(first, unpacked(replies, ends).map(|reply| digested(reply, bytes_max)));
            self.commits.note_replies(ends.len(), replies.len());
        } else {
            self.applied_all(first, unpacked(replies, ends));
        }
    }
}

/// Returns the part of a reply that goes into the digest.
#[inline]
fn digested(reply: &[u8], bytes_max: usize) -> &[u8] {
    &reply[..reply.len().min(bytes_max)]
}

/// Splits concatenated replies at their end offsets.
fn unpacked<'a>(replies: &'a [u8], ends: &[usize]) -> impl Iterator<Item = &'a [u8]> {
    let mut start = 0;
    ends.iter().map(move |end| &replies[replace(&mut start, *end)..*end])
}
