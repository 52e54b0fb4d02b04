//! The receiving end of a stream, which puts segments in order and joins them.

use super::{
    OPEN_SEGMENTS_MAX, SEGMENT_BYTES,
    frame::{Mark, Receipt, Segment},
};
use crate::message::Message;
use alloc::{collections::BTreeMap, vec::Vec};
use bytes::Bytes;

#[derive(Clone, Debug, Default)]
pub(crate) struct Receiver {
    stream: u64,
    stamp: u64,
    owes_receipt: bool,
    /// The next segment to join.
    next: u64,
    parked: BTreeMap<u64, Segment>,
    parked_bytes: u64,
    partial: Option<Partial>,
    /// The message that ends before `next`, until the replica has finished with it.
    pub(crate) current: Option<Current>,
    refused: Option<u64>,
}

#[derive(Clone, Debug)]
pub(crate) enum Current {
    /// It waits for room in the log, or for the host.
    Waiting(Message),
    /// The host is storing its snapshot chunk.
    Storing,
}

#[derive(Clone, Debug, Default)]
struct Partial {
    encoded: Vec<u8>,
    chunk: Vec<u8>,
}

impl Partial {
    fn with(mut self, segment: &Segment, bytes_max: usize) -> Option<Self> {
        let bytes = segment.bytes.read().ok()?;
        let part = if segment.is_chunk { &mut self.chunk } else { &mut self.encoded };
        part.extend_from_slice(&bytes);
        (self.encoded.len() + self.chunk.len() <= bytes_max).then_some(self)
    }

    fn into_message(self) -> Option<Message> {
        // Entries stay in the log for long, so they must not hold spare capacity.
        let mut message = Message::decode(self.encoded.into_boxed_slice().into()).ok()?;
        if let Some(piece) = message.body.piece_mut() {
            piece.bytes = Bytes::from(self.chunk).into();
        }
        Some(message)
    }
}

impl Receiver {
    pub(crate) fn is_empty(&self) -> bool {
        self.parked.is_empty() && self.partial.is_none() && self.current.is_none()
    }

    pub(crate) fn on_mark(&mut self, mark: Mark) {
        if mark.stream != self.stream {
            *self = Self { stream: mark.stream, ..Self::default() };
        }
        self.stamp = if self.owes_receipt { self.stamp.max(mark.stamp) } else { mark.stamp };
        self.owes_receipt = true;

        if mark.floor > self.used() {
            self.skip_to(mark.floor);
        }
    }

    /// Drops what the sender has given up.
    fn skip_to(&mut self, floor: u64) {
        self.next = floor;
        self.partial = None;
        self.current = None;
        self.parked = self.parked.split_off(&floor);
        self.parked_bytes = self.parked.values().map(|segment| segment.bytes.len()).sum();
    }

    fn used(&self) -> u64 {
        self.next - u64::from(self.current.is_some())
    }

    /// Returns whether the segment is new.
    pub(crate) fn on_segment(&mut self, segment: Segment) -> bool {
        let expected = self.next..self.next.saturating_add(OPEN_SEGMENTS_MAX);
        // The last segment of a full window may reach beyond it.
        let has_room = self.parked_bytes < 2 * OPEN_SEGMENTS_MAX * SEGMENT_BYTES;
        if !has_room
            || !expected.contains(&segment.number)
            || self.parked.contains_key(&segment.number)
        {
            return false;
        }

        self.parked_bytes += segment.bytes.len();
        self.parked.insert(segment.number, segment);
        true
    }

    /// Returns the next message, once all its segments have arrived.
    pub(crate) fn next_message(&mut self, bytes_max: usize) -> Option<Message> {
        loop {
            let segment = self.parked.remove(&self.next)?;
            self.parked_bytes -= segment.bytes.len();
            self.next += 1;
            if segment.is_first {
                self.partial = Some(Partial::default());
            }

            // After a restart of this replica, the start of the message is missing.
            match self.partial.take().and_then(|partial| partial.with(&segment, bytes_max)) {
                Some(partial) if !segment.is_last => self.partial = Some(partial),
                whole => match whole.and_then(Partial::into_message) {
                    Some(message) => return Some(message),
                    None => self.refuse(),
                },
            }
        }
    }

    /// Tells the sender that the latest message was useless, so that it drops the following ones
    /// too.
    pub(crate) fn refuse(&mut self) {
        self.refused = Some(self.next - 1);
    }

    pub(crate) fn owe_receipt(&mut self) {
        self.owes_receipt = true;
    }

    pub(crate) fn take_receipt(&mut self) -> Option<Receipt> {
        if !core::mem::take(&mut self.owes_receipt) {
            return None;
        }

        let end = self.parked.last_key_value().map_or(self.next, |(number, _)| number + 1);
        let has_arrived = |number| number < self.next || self.parked.contains_key(&number);
        Some(Receipt {
            stream: self.stream,
            stamp: self.stamp,
            next: self.used(),
            refused: self.refused,
            arrived: (self.used()..end).map(has_arrived).collect(),
            ..Receipt::default()
        })
    }
}
