//! The replies that a session keeps. They share one buffer, so a batch is stored and dropped in one step.

use alloc::collections::VecDeque;
use bytes::Bytes;
use core::hash::{Hash, Hasher};
use serde::{Deserialize, Serialize};

/// The buffer capacity that a session retains when it keeps no replies.
const SPARE_BYTES_MAX: usize = 4096;

/// A session's requests, oldest first. Their replies arrive in the same order.
#[derive(Clone, Debug, Default)]
pub(crate) struct KeptReplies {
    requests: VecDeque<Slot>,
    /// The number of leading requests that have a reply.
    answered: usize,
    /// Their replies. Never has more capacity than the session may keep.
    bytes: VecDeque<u8>,
    /// The position of the first of `bytes`. Positions wrap around, and differ between replicas.
    start: u32,
}

#[derive(Clone, Copy, Debug)]
struct Slot {
    checksum: u64,
    /// The position at which its reply ends, once it is answered.
    end: u32,
    is_gone: bool,
}

/// A request in the form that is serialized and compared.
#[derive(Clone, Debug, PartialEq, Eq, Hash, Serialize, Deserialize)]
pub(crate) struct Kept {
    pub(crate) checksum: u64,
    pub(crate) reply: Stored,
}

/// The state of a reply.
#[derive(Clone, Debug, PartialEq, Eq, Hash, Serialize, Deserialize)]
pub(crate) enum Stored {
    /// The host has not supplied the reply yet.
    Pending,
    Here(Bytes),
    /// Too large to be kept.
    Gone,
}

/// Returns the memory of this many kept replies, with `bytes` bytes in all.
pub(crate) fn reply_memory(replies: usize, bytes: usize) -> u64 {
    (replies * size_of::<Slot>() + bytes) as u64
}

impl KeptReplies {
    /// The inverse of [`list`](Self::list). Returns `None` if `list` could not have produced the input.
    pub(crate) fn from_list(list: &[Kept]) -> Option<Self> {
        let mut kept = Self::default();
        kept.begin(list.iter().map(|request| request.checksum));
        let size =
            |request: &Kept| if let Stored::Here(reply) = &request.reply { reply.len() } else { 0 };
        let bytes = u32::try_from(list.iter().map(size).sum::<usize>()).ok()?;
        kept.bytes.reserve_exact(bytes as usize);

        for (index, Kept { reply, .. }) in list.iter().enumerate() {
            match reply {
                Stored::Pending => {}
                _ if index != kept.answered => return None,
                Stored::Here(reply) => kept.store(reply, bytes as usize),
                Stored::Gone => kept.answer(true),
            }
        }
        Some(kept)
    }

    pub(crate) fn list(&self) -> impl Iterator<Item = Kept> {
        (0..self.len()).map(|index| self.get(index))
    }

    pub(crate) fn get(&self, index: usize) -> Kept {
        let Slot { checksum, is_gone, .. } = self.requests[index];
        let reply = if index >= self.answered {
            Stored::Pending
        } else if is_gone {
            Stored::Gone
        } else {
            let start = self.bytes_before(index);
            let end = self.bytes_before(index + 1);
            // Copying slices is much faster than iterating over bytes, and a snapshot copies every reply.
            let (front, back) = self.bytes.as_slices();
            let in_front = &front[start.min(front.len())..end.min(front.len())];
            let in_back = &back[start.saturating_sub(front.len())..end.saturating_sub(front.len())];
            Stored::Here([in_front, in_back].concat().into())
        };
        Kept { checksum, reply }
    }

    pub(crate) fn len(&self) -> usize {
        self.requests.len()
    }

    pub(crate) fn pending(&self) -> usize {
        self.len() - self.answered
    }

    pub(crate) fn bytes(&self) -> usize {
        self.bytes.len()
    }

    /// Returns the size of the replies to the first `count` requests, which must be answered.
    fn bytes_before(&self, count: usize) -> usize {
        count
            .checked_sub(1)
            .map_or(0, |last| self.requests[last].end.wrapping_sub(self.start) as usize)
    }

    /// Adds a pending request.
    pub(crate) fn begin_one(&mut self, checksum: u64) {
        self.requests.push_back(Slot::pending(checksum));
    }

    /// Adds pending requests.
    pub(crate) fn begin(&mut self, checksums: impl Iterator<Item = u64>) {
        self.requests.extend(checksums.map(Slot::pending));
    }

    /// Forgets all requests but the newest `count`.
    pub(crate) fn keep(&mut self, count: usize) {
        if count == 0 && self.bytes.capacity() <= SPARE_BYTES_MAX {
            self.requests.clear();
            self.bytes.clear();
            self.answered = 0;
        } else if count < self.len() {
            self.forget(self.len() - count);
        }
    }

    fn forget(&mut self, count: usize) {
        let answered = count.min(self.answered);
        let bytes = self.bytes_before(answered);

        self.requests.drain(..count);
        self.bytes.drain(..bytes);
        self.answered -= answered;
        self.start = self.start.wrapping_add(bytes as u32);
        if self.bytes.capacity() > SPARE_BYTES_MAX.max(self.bytes.len().saturating_mul(4)) {
            self.bytes.shrink_to(self.bytes.len() * 2);
        }
    }

    /// Stores the reply to the first pending request. Drops the oldest replies until at most `bytes_max`
    /// bytes remain.
    pub(crate) fn store(&mut self, reply: &[u8], bytes_max: usize) {
        // An oversized reply is dropped, instead of evicting all the others.
        let is_gone = reply.len() > bytes_max;
        if !is_gone {
            while self.bytes.len() > bytes_max - reply.len() {
                self.forget(1);
            }
            self.append(reply, bytes_max);
        }
        self.answer(is_gone);
    }

    /// Like [`store`](Self::store) for concatenated replies. Returns `false` and stores nothing unless all
    /// fit without an eviction.
    pub(crate) fn store_all(&mut self, replies: &[u8], ends: &[usize], bytes_max: usize) -> bool {
        if self.bytes.len() + replies.len() > bytes_max {
            return false;
        }

        let start = self.end();
        for (request, end) in self.requests.range_mut(self.answered..).zip(ends) {
            request.end = start.wrapping_add(*end as u32);
        }
        self.append(replies, bytes_max);
        self.answered += ends.len();
        true
    }

    fn append(&mut self, bytes: &[u8], bytes_max: usize) {
        let len = self.bytes.len();
        if self.bytes.capacity() - len < bytes.len() {
            // Doubles the capacity, but never beyond what the session may keep.
            self.bytes.reserve_exact(len.min(bytes_max - len).max(bytes.len()));
        }
        self.bytes.extend(bytes);
    }

    /// Marks the first pending request as answered by the bytes appended since the previous reply.
    fn answer(&mut self, is_gone: bool) {
        let end = self.end();
        let request = &mut self.requests[self.answered];
        request.end = end;
        request.is_gone = is_gone;
        self.answered += 1;
    }

    fn end(&self) -> u32 {
        self.start.wrapping_add(self.bytes.len() as u32)
    }
}

impl Slot {
    fn pending(checksum: u64) -> Self {
        Self { checksum, end: 0, is_gone: false }
    }
}

impl PartialEq for KeptReplies {
    fn eq(&self, other: &Self) -> bool {
        self.list().eq(other.list())
    }
}

impl Eq for KeptReplies {}

impl Hash for KeptReplies {
    fn hash<H: Hasher>(&self, state: &mut H) {
        self.len().hash(state);
        self.list().for_each(|kept| kept.hash(state));
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::checksum;
    use alloc::{vec, vec::Vec};
    use core::hash::BuildHasher;
    use xxhash_rust::xxh3::Xxh3Builder;

    fn bytes(list: &[Kept]) -> usize {
        list.iter()
            .map(|kept| if let Stored::Here(reply) = &kept.reply { reply.len() } else { 0 })
            .sum()
    }

    /// [`KeptReplies::store`] for a plain list.
    fn store(list: &mut Vec<Kept>, reply: &[u8], bytes_max: usize) {
        let first =
            list.iter_mut().find(|kept| kept.reply == Stored::Pending).expect("one is pending");
        first.reply = if reply.len() > bytes_max {
            Stored::Gone
        } else {
            Stored::Here(reply.to_vec().into())
        };
        while bytes(list) > bytes_max {
            list.remove(0);
        }
    }

    #[test]
    fn kept_replies_behave_like_a_plain_list_and_stay_within_the_memory_limit() {
        let hasher = Xxh3Builder::new();
        let mut at_once = 0;
        for (mut seed, bytes_max) in (0u64..60).zip([0, 40, 300, 20_000].into_iter().cycle()) {
            let mut below = |bound: usize| {
                seed = checksum(&seed.to_le_bytes());
                seed as usize % bound
            };
            let mut kept = KeptReplies { start: u32::MAX - 200, ..KeptReplies::default() };
            let mut list = Vec::new();

            for _ in 0..200 {
                match below(5) {
                    0 => {
                        let count = below(list.len() + 2);
                        kept.keep(count);
                        list.drain(..list.len().saturating_sub(count));
                    }
                    1 | 2 => {
                        let checksums: Vec<_> = (0..below(6)).map(|_| below(1000) as u64).collect();
                        list.extend(
                            checksums
                                .iter()
                                .map(|&checksum| Kept { checksum, reply: Stored::Pending }),
                        );
                        kept.begin(checksums.into_iter());
                    }
                    _ => {
                        let count = below(kept.pending() + 1);
                        let mut packed = vec![];
                        let mut ends = vec![];
                        for _ in 0..count {
                            let len = below(bytes_max + 9) >> below(6);
                            let first = below(256);
                            let reply: Vec<_> =
                                (first..first + len).map(|byte| byte as u8).collect();
                            store(&mut list, &reply, bytes_max);
                            packed.extend(reply);
                            ends.push(packed.len());
                        }

                        if kept.store_all(&packed, &ends, bytes_max) {
                            at_once += usize::from(count > 1);
                        } else {
                            let starts = [0].iter().chain(&ends);
                            starts.zip(&ends).for_each(|(start, end)| {
                                kept.store(&packed[*start..*end], bytes_max)
                            });
                        }
                    }
                }

                assert_eq!(
                    (kept.list().collect::<Vec<_>>(), kept.bytes()),
                    (list.clone(), bytes(&list))
                );
                assert!(kept.bytes.capacity() <= bytes_max);
                let read = KeptReplies::from_list(&list).expect("it made the list");
                assert_eq!((&read, hasher.hash_one(&read)), (&kept, hasher.hash_one(&kept)));
            }

            kept.begin_one(0);
            kept.keep(0);
            assert!(kept.bytes.capacity() <= SPARE_BYTES_MAX);
        }

        assert!(at_once > 300, "{at_once}");
    }

    #[test]
    fn a_list_with_a_reply_behind_a_pending_one_is_refused() {
        for reply in [Stored::Gone, Stored::Here(Bytes::new())] {
            let list = [Stored::Pending, reply].map(|reply| Kept { checksum: 1, reply });
            assert_eq!(KeptReplies::from_list(&list), None);
        }
    }
}
