//! Counts and sums the records of a checkpoint, and decides which have expired.
//!
//! The first byte of a key is its *table*. The tables below 0x40 are permanent. The others form two *classes*, from
//! 0x40 and from 0x80, whose values start with a [time](time_of). A class expires in *segments* of time, without a
//! deletion for each record.

use crate::{Bytes, Expired};
use serde::{Deserialize, Serialize};
use std::{collections::VecDeque, sync::Arc};
use xxhash_rust::xxh3::xxh3_128;

/// The table of the second class whose keys grow with time. Its files are dropped as a whole.
pub const LOG_TABLE: u8 = 0xbf;

/// A segment ends at this share of the retention, or at this share of the budget.
const TIME_SHARE: u64 = 1000;
const BYTES_SHARE: u64 = 256;

/// The bytes of a frame in front of its key: its own length, and that of the key.
const FRAME_HEADER: usize = 6;

/// Describes a set of records, in whatever order they were added.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct Sum {
    /// The number of records.
    pub count: u64,
    /// Their size in a stream.
    pub bytes: u64,
    pub(super) hash: u128,
}

/// Appends a record as a frame of a stream.
pub(super) fn put_frame(key: &[u8], value: &[u8], into: &mut Vec<u8>) {
    into.reserve(FRAME_HEADER + key.len() + value.len());
    into.extend_from_slice(&((2 + key.len() + value.len()) as u32).to_le_bytes());
    into.extend_from_slice(&(key.len() as u16).to_le_bytes());
    into.extend_from_slice(key);
    into.extend_from_slice(value);
}

impl Sum {
    pub(super) fn of(key: &[u8], value: &[u8]) -> Self {
        let (parts, length) = ([&(key.len() as u16).to_le_bytes(), key, value], 2 + key.len() + value.len());
        // Most records are small, and need no allocation.
        let hash = match [0; 256].get_mut(..length) {
            Some(frame) => {
                parts
                    .iter()
                    .fold(0, |at, part| (frame[at..][..part.len()].copy_from_slice(part), at + part.len()).1);
                xxh3_128(frame)
            }
            None => xxh3_128(&parts.concat()),
        };
        Self { count: 1, bytes: 4 + length as u64, hash }
    }

    pub(super) fn plus(self, Self { count, bytes, hash }: Self) -> Self {
        Self {
            count: self.count.wrapping_add(count),
            bytes: self.bytes.wrapping_add(bytes),
            hash: self.hash.wrapping_add(hash),
        }
    }

    /// Wraps around, so that an engine that has lost a record shows in the next scan.
    fn minus(self, Self { count, bytes, hash }: Self) -> Self {
        self.plus(Self {
            count: count.wrapping_neg(),
            bytes: bytes.wrapping_neg(),
            hash: hash.wrapping_neg(),
        })
    }
}

/// Returns the time of an expiring record: the first eight bytes of its value, the highest first.
#[must_use]
pub fn time_of(value: &[u8]) -> u64 {
    value.first_chunk().map_or(0, |time| u64::from_be_bytes(*time))
}

pub(super) fn class_of(key: &[u8]) -> Option<usize> {
    key.first().and_then(|table| usize::from(table >> 6).checked_sub(1)).map(|class| class.min(1))
}

/// How long the records of a class stay.
#[derive(Clone, Copy, Debug)]
pub struct Keep {
    /// The retention in nanoseconds.
    pub time: u64,
    /// The budget.
    pub bytes: u64,
    /// Whether the oldest records expire early to keep the budget.
    pub evicts: bool,
    /// Whether all records of earlier checkpoints expire now.
    pub starts_over: bool,
}

impl Keep {
    pub(super) const ALL: Self = Self { time: u64::MAX, bytes: u64::MAX, evicts: false, starts_over: false };
}

/// The records of one class that have not expired.
#[derive(Clone, Debug, Default, Serialize, Deserialize)]
pub struct Class {
    segments: VecDeque<Segment>,
    sum: Sum,
    /// The records up to this time are absent.
    expired_through: Option<u64>,
    /// The highest key of [`LOG_TABLE`] that has expired, and the highest of all.
    last_expired: Option<Bytes>,
    last: Option<Bytes>,
}

#[derive(Clone, Debug, Serialize, Deserialize)]
struct Segment {
    /// The times of its oldest and its newest record.
    times: (u64, u64),
    sum: Sum,
    /// Its lowest and its highest key of [`LOG_TABLE`].
    keys: Option<(Bytes, Bytes)>,
}

impl Class {
    /// Returns the sum of the segments that have a record after this time.
    #[must_use]
    pub fn newer_than(&self, time: Option<u64>) -> Sum {
        let older = self.segments.iter().take_while(|segment| Some(segment.times.1) <= time);
        older.fold(self.sum, |sum, segment| sum.minus(segment.sum))
    }

    /// Returns the time of the newest record in the first of those segments.
    #[must_use]
    pub fn first_end_after(&self, time: Option<u64>) -> Option<u64> {
        let index = self.segments.partition_point(|segment| Some(segment.times.1) <= time);
        self.segments.get(index).map(|segment| segment.times.1)
    }

    /// Returns the highest key of [`LOG_TABLE`] that has expired.
    #[must_use]
    pub fn last_expired(&self) -> Option<&[u8]> {
        self.last_expired.as_deref()
    }

    /// Returns the highest key that [`LOG_TABLE`] has ever had.
    #[must_use]
    pub fn last(&self) -> Option<&[u8]> {
        self.last.as_deref()
    }

    fn segment_at(&mut self, time: u64) -> Option<&mut Segment> {
        let index = self.segments.partition_point(|segment| segment.times.1 < time);
        self.segments.get_mut(index)
    }

    /// Records with new times must be added in the order of those.
    fn add(&mut self, key: &Bytes, value: &[u8], keep: Keep) {
        let (time, log_key) = (time_of(value), (key[0] == LOG_TABLE).then(|| key.clone()));
        self.last = self.last.take().max(log_key.clone());
        if Some(time) <= self.expired_through {
            self.last_expired = self.last_expired.take().max(log_key);
            return;
        }
        match self.segments.back_mut() {
            Some(last) if time <= last.times.1 => {}
            Some(last)
                if time - last.times.0 < keep.time / TIME_SHARE
                    && last.sum.bytes < keep.bytes / BYTES_SHARE =>
            {
                last.times.1 = time;
            }
            _ => self.segments.push_back(Segment { times: (time, time), sum: Sum::default(), keys: None }),
        }
        let sum = Sum::of(key, value);
        self.sum = self.sum.plus(sum);
        let segment = self.segment_at(time).expect("the last segment ends at this time or later");
        (segment.times.0, segment.sum) = (segment.times.0.min(time), segment.sum.plus(sum));
        if let Some(key) = log_key {
            let (first, last) = segment.keys.take().unwrap_or_else(|| (key.clone(), key.clone()));
            segment.keys = Some((first.min(key.clone()), last.max(key)));
        }
    }

    fn expire(&mut self, now: u64, keep: Keep) {
        let is_over = |first: &Segment, sum: Sum| {
            first.times.1.saturating_add(keep.time) <= now || keep.evicts && sum.bytes > keep.bytes
        };
        while self.segments.front().is_some_and(|first| is_over(first, self.sum))
            && let Some(Segment { times, sum, keys }) = self.segments.pop_front()
        {
            (self.sum, self.expired_through) = (self.sum.minus(sum), Some(times.1));
            self.last_expired = self.last_expired.take().max(keys.map(|(_, last)| last));
        }
    }
}

/// What the records of one checkpoint add up to.
#[derive(Clone, Debug, Default, Serialize, Deserialize)]
pub struct Ledger {
    /// The permanent records.
    pub permanent: Sum,
    /// The expiring records.
    pub classes: [Class; 2],
}

impl Ledger {
    /// Returns the sum of all records that have not expired.
    #[must_use]
    pub fn total(&self) -> Sum {
        self.classes.iter().fold(self.permanent, |sum, class| sum.plus(class.sum))
    }

    pub(super) fn has_expired(&self, key: &[u8], value: &[u8]) -> bool {
        class_of(key).is_some_and(|class| Some(time_of(value)) <= self.classes[class].expired_through)
    }

    pub(super) fn add(&mut self, key: &Bytes, value: &[u8], keep: [Keep; 2]) {
        match class_of(key) {
            Some(class) => self.classes[class].add(key, value, keep[class]),
            None => self.permanent = self.permanent.plus(Sum::of(key, value)),
        }
    }

    /// Takes out a record that has not expired.
    pub(super) fn remove(&mut self, key: &[u8], value: &[u8]) {
        let sum = Sum::of(key, value);
        let Some(class) = class_of(key).map(|class| &mut self.classes[class]) else {
            return self.permanent = self.permanent.minus(sum);
        };
        class.sum = class.sum.minus(sum);
        class.segment_at(time_of(value)).into_iter().for_each(|segment| segment.sum = segment.sum.minus(sum));
    }

    /// Comes before the new records are added.
    pub(super) fn start_over(&mut self, keep: [Keep; 2]) {
        for (class, keep) in self.classes.iter_mut().zip(keep).filter(|(_, keep)| keep.starts_over) {
            class.expire(u64::MAX, keep);
        }
    }

    pub(super) fn expire(&mut self, now: u64, keep: [Keep; 2]) {
        self.classes.iter_mut().zip(keep).for_each(|(class, keep)| class.expire(now, keep));
    }

    /// Returns the segments without their sums, which the reader of a stream adds up again.
    pub(super) fn outline(&self) -> Self {
        let mut outline = Self { permanent: Sum::default(), classes: self.classes.clone() };
        for class in &mut outline.classes {
            class.sum = Sum::default();
            class.segments.iter_mut().for_each(|segment| segment.sum = Sum::default());
        }
        outline
    }

    /// Returns what compaction may remove.
    pub(super) fn expired(self: &Arc<Self>) -> Expired {
        let (mut expired, ledger, log) = (Expired::default(), self.clone(), &self.classes[1]);
        if self.classes.iter().any(|class| class.expired_through.is_some()) {
            expired.records = Some(Arc::new(move |key, value| ledger.has_expired(key, value)));
        }
        // Keys start lower again in a group that was seeded from another.
        let kept = log.segments.iter().filter_map(|segment| Some(&segment.keys.as_ref()?.0));
        let end = log.last_expired.as_ref().map(|last| kept.fold(last, Ord::min));
        expired.ranges.extend(end.map(|end| Bytes::from([LOG_TABLE])..end.clone()));
        expired
    }
}
