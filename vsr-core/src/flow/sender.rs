//! The sending end of a stream.

use super::{
    OPEN_SEGMENTS_MAX,
    frame::{Frame, Mark, Receipt, Segment},
    window::{Sample, Window},
};
use crate::{
    id::{Time, ViewNumber},
    message::{Message, MessageName},
    trailing::Trailing,
};
use alloc::collections::VecDeque;
use core::{mem, time::Duration};

/// Bounds the memory for a peer that never answers.
const MARKS_MAX: usize = 2 * OPEN_SEGMENTS_MAX as usize;

/// `N` is a note that the caller attaches to each mark, and gets back with its receipt.
#[derive(Clone, Debug)]
pub(crate) struct Sender<N> {
    stream: u64,
    pub(crate) window: Window,

    waiting: VecDeque<Waiting>,
    waiting_bytes: u64,
    /// The segments that the receiver has not used up, from the number `floor` on.
    open: VecDeque<Open>,
    open_bytes: u64,
    floor: u64,
    /// The first segment since the stream was last cleared.
    cleared_at: u64,

    /// The marks without a receipt, the latest one with a receipt, and the number of all.
    marks: VecDeque<Marked<N>>,
    receipted: Marked<N>,
    stamp: u64,
    /// All bytes up to the last mark, and those behind it.
    marked_bytes: u64,
    unmarked_bytes: u64,
    delivered: Delivered,
    pub(crate) resent_bytes: u64,
}

/// What the caller needs to tell whether a message is obsolete.
#[derive(Clone, Copy, Debug)]
pub(crate) struct Subject {
    pub(crate) name: MessageName,
    pub(crate) view: ViewNumber,
}

/// What is left to cut of one message.
#[derive(Clone, Debug)]
struct Waiting {
    subject: Subject,
    is_begun: bool,
    encoded: Trailing,
    /// A snapshot chunk may be on disk, so it is not encoded with its message.
    chunk: Trailing,
}

#[derive(Clone, Debug)]
struct Open {
    segment: Segment,
    subject: Subject,
    /// The mark with which it was last sent.
    stamp: u64,
    is_lost: bool,
    is_obsolete: bool,
}

/// The bytes that had arrived at the last receipt, or at the end of the last idle time.
#[derive(Clone, Copy, Debug, Default)]
struct Delivered {
    bytes: u64,
    at: Time,
}

#[derive(Clone, Copy, Debug, Default)]
struct Marked<N> {
    stamp: u64,
    at: Time,
    position: u64,
    in_flight: u64,
    delivered: Delivered,
    note: N,
}

/// What a valid receipt means.
pub(crate) struct Receipted<N> {
    pub(crate) note: N,
    pub(crate) marked_at: Time,
    pub(crate) has_used_segments: bool,
    /// How much the receiver has used of the latest message among those segments that is no `NewState`.
    pub(crate) others: Option<Used>,
    /// See [`Window::measure`].
    pub(crate) has_opened_window: bool,
    pub(crate) has_refused: bool,
}

#[derive(Clone, Copy, PartialEq)]
pub(crate) enum Used {
    Part,
    Whole,
}

impl Waiting {
    fn len(&self) -> u64 {
        self.encoded.len() + self.chunk.len()
    }

    fn cut(&mut self, number: u64, bytes_max: u64) -> Segment {
        let is_chunk = self.encoded.is_empty();
        let part = if is_chunk { &mut self.chunk } else { &mut self.encoded };
        let bytes = part.split_to(bytes_max);

        Segment {
            number,
            is_first: !mem::replace(&mut self.is_begun, true),
            is_last: self.len() == 0,
            is_chunk,
            is_answer: self.subject.name == MessageName::NewState,
            bytes,
        }
    }
}

impl<N: Copy + Default> Sender<N> {
    pub(crate) fn new(stream: u64, window: Window) -> Self {
        Self {
            stream,
            window,
            waiting: VecDeque::new(),
            waiting_bytes: 0,
            open: VecDeque::new(),
            open_bytes: 0,
            floor: 0,
            cleared_at: 0,
            marks: VecDeque::new(),
            receipted: Marked::default(),
            stamp: 0,
            marked_bytes: 0,
            unmarked_bytes: 0,
            delivered: Delivered::default(),
            resent_bytes: 0,
        }
    }

    pub(crate) fn in_flight(&self) -> u64 {
        self.marked_bytes - self.receipted.position + self.unmarked_bytes
    }

    pub(crate) fn waiting_bytes(&self) -> u64 {
        self.waiting_bytes
    }

    pub(crate) fn open_bytes(&self) -> u64 {
        self.open_bytes
    }

    /// Whether the receiver has used up all messages of the stream.
    pub(crate) fn is_drained(&self) -> bool {
        self.waiting.is_empty() && self.open.is_empty()
    }

    pub(crate) fn has_sent_a_mark(&self) -> bool {
        self.stamp > 0
    }

    /// Whether a new segment could leave now.
    pub(crate) fn has_room(&self, now: Time) -> bool {
        self.in_flight() < self.window.bytes(now)
            && (self.open.len() as u64) < OPEN_SEGMENTS_MAX
            && self.open_bytes < self.window.bytes_max()
    }

    /// Takes room in the window for a message that travels whole, outside the stream. The caller must
    /// notice its loss.
    #[inline]
    pub(crate) fn reserve(&mut self, now: Time, bytes: u64) -> bool {
        let fits = self.waiting.is_empty() && self.in_flight() + bytes <= self.window.bytes(now);
        if fits {
            self.count(now, bytes);
        }
        fits
    }

    /// Frees the room of the whole messages behind the last mark, which the peer has acknowledged.
    pub(crate) fn release_unmarked(&mut self) {
        self.unmarked_bytes = 0;
    }

    pub(crate) fn is_mark_due(&self, now: Time) -> bool {
        self.unmarked_bytes >= self.window.bytes(now) / 4
    }

    fn count(&mut self, now: Time, bytes: u64) {
        if self.in_flight() == 0 {
            self.delivered.at = now;
        }
        self.unmarked_bytes += bytes;
    }

    pub(crate) fn push(&mut self, mut message: Message) {
        let chunk = message.body.piece_mut().map(|piece| mem::take(&mut piece.bytes));
        let waiting = Waiting {
            subject: Subject { name: message.body.name(), view: message.view },
            is_begun: false,
            encoded: message.encode().into(),
            chunk: chunk.unwrap_or_default(),
        };

        self.waiting_bytes += waiting.len();
        self.waiting.push_back(waiting);
    }

    /// Drops the rest of the messages that are next in line, while they are obsolete.
    pub(crate) fn skip_while(&mut self, is_obsolete: impl Fn(Subject) -> bool) {
        while let Some(first) = self.waiting.front().filter(|first| is_obsolete(first.subject)) {
            self.waiting_bytes -= first.len();
            self.waiting.pop_front();
        }
    }

    /// Stops resending the segments of obsolete messages, and drops them once the receiver is waiting for one.
    /// Returns whether it dropped any. The caller must then send a mark, which tells the receiver to skip them.
    pub(crate) fn abandon(&mut self, is_obsolete: impl Fn(Subject) -> bool) -> bool {
        for open in &mut self.open {
            open.is_obsolete = is_obsolete(open.subject);
        }
        if !self.open.front().is_some_and(|first| first.is_obsolete && first.is_lost) {
            return false;
        }

        while let Some(first) = self.open.front().filter(|first| first.is_obsolete) {
            self.open_bytes -= first.segment.bytes.len();
            self.floor += 1;
            self.open.pop_front();
        }
        true
    }

    /// Gives up all messages. What has left keeps its room in the window, because it still fills the link.
    pub(crate) fn clear(&mut self) {
        self.floor = self.end();
        self.cleared_at = self.floor;
        self.waiting.clear();
        self.waiting_bytes = 0;
        self.open.clear();
        self.open_bytes = 0;
    }

    fn end(&self) -> u64 {
        self.floor + self.open.len() as u64
    }

    pub(crate) fn mark(&mut self, now: Time, note: N) -> Mark {
        self.stamp += 1;
        self.marked_bytes += mem::take(&mut self.unmarked_bytes);

        if self.marks.len() == MARKS_MAX {
            self.marks.pop_front();
        }
        self.marks.push_back(Marked {
            stamp: self.stamp,
            at: now,
            position: self.marked_bytes,
            in_flight: self.in_flight(),
            delivered: self.delivered,
            note,
        });
        Mark { stream: self.stream, stamp: self.stamp, floor: self.floor }
    }

    /// Returns a lost segment or else a new one, if the window has room.
    pub(crate) fn next_segment(&mut self, now: Time, note: N) -> Option<Frame> {
        if self.in_flight() >= self.window.bytes(now) {
            return None;
        }

        let lost = self.open.iter().position(|open| open.is_lost && !open.is_obsolete);
        let index = lost.or_else(|| self.cut(now))?;
        let bytes = self.open[index].segment.bytes.len();
        self.count(now, bytes);
        let mark = self.mark(now, note);

        let open = &mut self.open[index];
        open.stamp = mark.stamp;
        if mem::take(&mut open.is_lost) {
            self.resent_bytes += bytes;
        }
        Some(Frame::Segment(mark, open.segment.clone()))
    }

    /// Opens a new segment, and returns its index.
    fn cut(&mut self, now: Time) -> Option<usize> {
        if !self.has_room(now) {
            return None;
        }

        let number = self.end();
        let first = self.waiting.front_mut()?;
        let subject = first.subject;
        let segment = first.cut(number, self.window.segment_bytes(now));
        if segment.is_last {
            self.waiting.pop_front();
        }

        self.waiting_bytes -= segment.bytes.len();
        self.open_bytes += segment.bytes.len();
        self.open.push_back(Open {
            segment,
            subject,
            stamp: 0,
            is_lost: false,
            is_obsolete: false,
        });
        Some(self.open.len() - 1)
    }

    /// Keeps the bytes that the host has read for a segment, so that a loss needs no second read.
    pub(crate) fn keep_loaded(&mut self, mark: Mark, loaded: Segment) {
        let open = self.open.iter_mut().find(|open| open.segment.number == loaded.number);
        if let Some(open) = open.filter(|_| mark.stream == self.stream) {
            open.segment = loaded;
        }
    }

    /// Returns `None`, and changes nothing, for a receipt that is stale or names what was never sent (rule W4).
    pub(crate) fn on_receipt(&mut self, now: Time, receipt: &Receipt) -> Option<Receipted<N>> {
        if receipt.stream != self.stream || receipt.next > self.end() {
            return None;
        }
        // The receiver repeats a stamp when it has used up more segments.
        let index = self.marks.iter().position(|marked| marked.stamp == receipt.stamp);
        if index.is_none() && receipt.stamp != self.receipted.stamp {
            return None;
        }

        let used = receipt.next.saturating_sub(self.floor);
        self.floor += used;
        let mut others = None;
        for open in self.open.drain(..used as usize) {
            if !open.segment.is_answer {
                others = Some(if open.segment.is_last { Used::Whole } else { Used::Part });
            }
            self.open_bytes -= open.segment.bytes.len();
        }

        let lost_bytes = self.find_losses(receipt);
        let mut has_opened_window = false;
        if let Some(index) = index {
            has_opened_window = self.settle(now, self.marks[index], lost_bytes);
            self.marks.drain(..=index);
        }

        let current = self.cleared_at..self.floor;
        Some(Receipted {
            note: self.receipted.note,
            marked_at: self.receipted.at,
            has_used_segments: used > 0,
            others,
            has_opened_window,
            has_refused: receipt.refused.is_some_and(|number| current.contains(&number)),
        })
    }

    /// Returns the size of the segments that are newly known to be lost.
    fn find_losses(&mut self, receipt: &Receipt) -> u64 {
        let mut bytes = 0;
        for open in self.open.iter_mut().filter(|open| open.stamp <= receipt.stamp) {
            let place = (open.segment.number - receipt.next) as usize;
            let is_lost = receipt.arrived.get(place) != Some(&true);
            if is_lost && !open.is_lost {
                bytes += open.segment.bytes.len();
            }
            open.is_lost = is_lost;
        }
        bytes
    }

    /// Frees the window up to a mark, and measures the link. Returns whether that has opened the window.
    fn settle(&mut self, now: Time, marked: Marked<N>, lost_bytes: u64) -> bool {
        let settled = marked.position - self.receipted.position;
        self.delivered.bytes += settled.saturating_sub(lost_bytes);
        self.delivered.at = now;
        self.receipted = marked;

        let since = |earlier: Time| Duration::from_nanos(now.0 - earlier.0);
        let sample = Sample {
            round_trip: since(marked.at),
            load: marked.in_flight,
            bytes: self.delivered.bytes - marked.delivered.bytes,
            period: since(marked.delivered.at),
        };
        self.window.measure(now, &sample)
    }
}
