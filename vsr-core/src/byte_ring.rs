//! A queue of bytes whose owner decides its capacity. To append a few takes a third of the instructions that it does in a `VecDeque`.

use alloc::vec::Vec;
use core::ops::Range;

#[derive(Clone, Debug, Default)]
pub(crate) struct ByteRing {
    memory: Vec<u8>,
    /// Where the first byte is: within `memory`, or 0.
    head: usize,
    len: usize,
}

impl ByteRing {
    pub(crate) fn len(&self) -> usize {
        self.len
    }

    pub(crate) fn capacity(&self) -> usize {
        self.memory.len()
    }

    /// Must be no less than its length.
    pub(crate) fn set_capacity(&mut self, capacity: usize) {
        let mut memory = Vec::with_capacity(capacity);
        self.parts(0..self.len).iter().for_each(|part| memory.extend_from_slice(part));
        memory.resize(capacity, 0);
        (self.memory, self.head) = (memory, 0);
    }

    /// The bytes of `range`, before and behind the end of the memory.
    pub(crate) fn parts(&self, range: Range<usize>) -> [&[u8]; 2] {
        let (behind, before) = self.memory.split_at(self.head);
        let (Range { start, end }, turn) = (range, before.len());
        [
            &before[start.min(turn)..end.min(turn)],
            &behind[start.saturating_sub(turn)..end.saturating_sub(turn)],
        ]
    }

    /// Its capacity must have room for them.
    pub(crate) fn append(&mut self, bytes: &[u8]) {
        let tail = self.place(self.len);
        self.len += bytes.len();
        match self.memory[tail..].get_mut(..bytes.len()) {
            Some(free) => free.copy_from_slice(bytes),
            None => self.write_around(tail, bytes),
        }
    }

    fn write_around(&mut self, tail: usize, bytes: &[u8]) {
        let (first, rest) = bytes.split_at(self.capacity() - tail);
        self.memory[tail..].copy_from_slice(first);
        self.memory[..rest.len()].copy_from_slice(rest);
    }

    pub(crate) fn remove_first(&mut self, count: usize) {
        (self.head, self.len) = (self.place(count), self.len - count);
    }

    pub(crate) fn clear(&mut self) {
        (self.head, self.len) = (0, 0);
    }

    fn place(&self, index: usize) -> usize {
        let place = self.head + index;
        place.checked_sub(self.capacity()).unwrap_or(place)
    }
}
