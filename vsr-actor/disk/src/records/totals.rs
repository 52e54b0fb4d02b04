//! Counts and sums the records of a checkpoint, and decides which have expired.
//!
//! The first byte of a key is its *table*. The tables below 0x40 are permanent. The others form two *classes*, from
//! 0x40 and from 0x80, whose values start with a [time](time_of). A class expires in *segments* of time, without a
//! deletion for each record.

use super::ChangeList;
use crate::{Bytes, Expired, give_way, give_way_in_sort};
use serde::{Deserialize, Serialize};
use std::{collections::VecDeque, sync::Arc};
use xxhash_rust::xxh3::xxh3_128;

/// The table of the second class whose keys grow with time. Its files are dropped as a whole.
pub const LOG_TABLE: u8 = 0xbf;

/// The first table of each class.
const CLASS_TABLES: [u8; 2] = [0x40, 0x80];

/// A segment ends at this share of the retention, or at this share of the budget.
const TIME_SHARE: u64 = 1000;
const BYTES_SHARE: u64 = 256;

/// A frame starts with the length of its body.
const BODY_LENGTH_BYTES: usize = size_of::<u32>();

/// The body has the length of the key, the key, and the value.
const KEY_LENGTH_BYTES: usize = size_of::<u16>();

/// The largest body that is hashed on the stack.
const SMALL_BODY_BYTES: usize = 256;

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
    let body_length = KEY_LENGTH_BYTES + key.len() + value.len();
    into.reserve(BODY_LENGTH_BYTES + body_length);

    into.extend_from_slice(&(body_length as u32).to_le_bytes());
    into.extend_from_slice(&(key.len() as u16).to_le_bytes());
    into.extend_from_slice(key);
    into.extend_from_slice(value);
}

impl Sum {
    /// Returns the sum of one record. Its hash is that of its frame's body.
    pub(super) fn of(key: &[u8], value: &[u8]) -> Self {
        let parts = [&(key.len() as u16).to_le_bytes(), key, value];
        let body_length = KEY_LENGTH_BYTES + key.len() + value.len();

        // Most records are small, and need no allocation.
        let hash = if body_length <= SMALL_BODY_BYTES {
            let mut body = [0; SMALL_BODY_BYTES];
            let mut filled = 0;
            for part in parts {
                body[filled..][..part.len()].copy_from_slice(part);
                filled += part.len();
            }
            xxh3_128(&body[..filled])
        } else {
            xxh3_128(&parts.concat())
        };

        Self { count: 1, bytes: (BODY_LENGTH_BYTES + body_length) as u64, hash }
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

/// Returns the index of a key's class, or `None` if the record is permanent.
fn class_of(key: &[u8]) -> Option<usize> {
    let table = key.first()?;
    CLASS_TABLES.iter().rposition(|first| first <= table)
}

/// How long the records of a class stay.
#[derive(Clone, Copy, Debug)]
pub struct Retention {
    /// The retention in nanoseconds.
    pub time: u64,
    /// The budget.
    pub bytes: u64,
    /// Whether the oldest records expire early to keep the budget.
    pub evicts: bool,
    /// Whether all records of earlier checkpoints expire now.
    pub starts_over: bool,
}

impl Retention {
    pub(super) const ALL: Self =
        Self { time: u64::MAX, bytes: u64::MAX, evicts: false, starts_over: false };
}

/// What the totals need to know about a record of a class.
struct Expiring<'a> {
    time: u64,
    sum: Sum,
    /// Its key, if that is of [`LOG_TABLE`].
    log_key: Option<&'a [u8]>,
}

impl<'a> Expiring<'a> {
    fn of(key: &'a [u8], value: &[u8]) -> Self {
        let log_key = (key[0] == LOG_TABLE).then_some(key);
        Self { time: time_of(value), sum: Sum::of(key, value), log_key }
    }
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

impl Segment {
    fn oldest(&self) -> u64 {
        self.times.0
    }

    fn newest(&self) -> u64 {
        self.times.1
    }

    /// Returns whether the segment may grow to include a later time.
    fn has_room_for(&self, time: u64, retention: Retention) -> bool {
        time - self.oldest() < retention.time / TIME_SHARE
            && self.sum.bytes < retention.bytes / BYTES_SHARE
    }

    fn extend_to(&mut self, time: u64) {
        self.times = (self.oldest().min(time), self.newest().max(time));
    }

    fn add(&mut self, time: u64, sum: Sum, log_key: Option<Bytes>) {
        self.extend_to(time);
        self.sum = self.sum.plus(sum);

        if let Some(key) = log_key {
            self.keys = match self.keys.take() {
                Some((lowest, highest)) => Some((lowest.min(key.clone()), highest.max(key))),
                None => Some((key.clone(), key)),
            };
        }
    }
}

impl Class {
    /// Returns the sum of the segments that have a record after this time.
    #[must_use]
    pub fn newer_than(&self, time: Option<u64>) -> Sum {
        let older = self.segments.iter().take_while(|segment| Some(segment.newest()) <= time);
        older.fold(self.sum, |sum, segment| sum.minus(segment.sum))
    }

    /// Returns the time of the newest record in the first of those segments.
    #[must_use]
    pub fn first_end_after(&self, time: Option<u64>) -> Option<u64> {
        let index = self.segments.partition_point(|segment| Some(segment.newest()) <= time);
        self.segments.get(index).map(Segment::newest)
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
        let index = self.segments.partition_point(|segment| segment.newest() < time);
        self.segments.get_mut(index)
    }

    /// Records with new times must be added in the order of those.
    fn add(&mut self, Expiring { time, sum, log_key }: Expiring<'_>, retention: Retention) {
        let log_key = log_key.map(Bytes::from);
        self.last = self.last.take().max(log_key.clone());

        // Readers never see such a record, so it must not count.
        if Some(time) <= self.expired_through {
            self.last_expired = self.last_expired.take().max(log_key);
            return;
        }

        match self.segments.back_mut() {
            Some(last) if time <= last.newest() => {}
            Some(last) if last.has_room_for(time, retention) => last.extend_to(time),
            _ => self.segments.push_back(Segment {
                times: (time, time),
                sum: Sum::default(),
                keys: None,
            }),
        }

        self.sum = self.sum.plus(sum);
        let segment = self.segment_at(time).expect("the last segment ends at this time or later");
        segment.add(time, sum, log_key);
    }

    fn remove(&mut self, time: u64, sum: Sum) {
        self.sum = self.sum.minus(sum);
        if let Some(segment) = self.segment_at(time) {
            segment.sum = segment.sum.minus(sum);
        }
    }

    fn expire(&mut self, now: u64, retention: Retention) {
        while let Some(segment) = self.pop_expired(now, retention) {
            self.sum = self.sum.minus(segment.sum);
            self.expired_through = Some(segment.newest());

            let highest_key = segment.keys.map(|(_, highest)| highest);
            self.last_expired = self.last_expired.take().max(highest_key);
        }
    }

    fn pop_expired(&mut self, now: u64, retention: Retention) -> Option<Segment> {
        let first = self.segments.front()?;
        let is_too_old = first.newest().saturating_add(retention.time) <= now;
        let is_evicted = retention.evicts && self.sum.bytes > retention.bytes;

        if is_too_old || is_evicted { self.segments.pop_front() } else { None }
    }

    /// Returns the key before which all of [`LOG_TABLE`] has expired.
    fn expired_log_end(&self) -> Option<&Bytes> {
        let mut end = self.last_expired.as_ref()?;

        // Keys start lower again in a group that was seeded from another.
        for segment in &self.segments {
            if let Some((lowest, _)) = &segment.keys {
                end = end.min(lowest);
            }
        }
        Some(end)
    }
}

/// What the records of one checkpoint add up to.
#[derive(Clone, Debug, Default, Serialize, Deserialize)]
pub struct RecordTotals {
    /// The permanent records.
    pub permanent: Sum,
    /// The expiring records.
    pub classes: [Class; 2],
}

impl RecordTotals {
    /// Returns the sum of all records that have not expired.
    #[must_use]
    pub fn total(&self) -> Sum {
        self.classes.iter().fold(self.permanent, |sum, class| sum.plus(class.sum))
    }

    pub(super) fn has_expired(&self, key: &[u8], value: &[u8]) -> bool {
        class_of(key)
            .is_some_and(|class| Some(time_of(value)) <= self.classes[class].expired_through)
    }

    pub(super) fn add(&mut self, key: &[u8], value: &[u8], retention: [Retention; 2]) {
        match class_of(key) {
            Some(class) => self.classes[class].add(Expiring::of(key, value), retention[class]),
            None => self.permanent = self.permanent.plus(Sum::of(key, value)),
        }
    }

    /// Adds the new values among sorted changes.
    pub(super) fn add_all(&mut self, changes: &ChangeList, retention: [Retention; 2]) {
        let [first, second] = CLASS_TABLES.map(|table| changes.index_of(&[table]));
        let mut expiring = [second - first, changes.len() - second].map(Vec::with_capacity);
        for change in changes.iter() {
            give_way();
            let Some(value) = change.value() else { continue };
            match class_of(change.key()) {
                Some(class) => expiring[class].push(Expiring::of(change.key(), value)),
                None => self.add(change.key(), value, retention),
            }
        }

        // Segments are built in the order of time, which is not that of the keys.
        for ((class, mut records), retention) in
            self.classes.iter_mut().zip(expiring).zip(retention)
        {
            records.sort_unstable_by_key(|record| {
                give_way_in_sort();
                record.time
            });
            for record in records {
                give_way();
                class.add(record, retention);
            }
        }
    }

    /// Takes out a record that has not expired.
    pub(super) fn remove(&mut self, key: &[u8], value: &[u8]) {
        let sum = Sum::of(key, value);
        match class_of(key) {
            Some(class) => self.classes[class].remove(time_of(value), sum),
            None => self.permanent = self.permanent.minus(sum),
        }
    }

    /// Expires all records of the classes that start over. It must be called before the new records are added.
    pub(super) fn start_over(&mut self, retention: [Retention; 2]) {
        for (class, retention) in self.classes.iter_mut().zip(retention) {
            if retention.starts_over {
                class.expire(u64::MAX, retention);
            }
        }
    }

    pub(super) fn expire(&mut self, now: u64, retention: [Retention; 2]) {
        for (class, retention) in self.classes.iter_mut().zip(retention) {
            class.expire(now, retention);
        }
    }

    /// Returns the segments without their sums, which the reader of a stream adds up again.
    pub(super) fn outline(&self) -> Self {
        let mut outline = Self { permanent: Sum::default(), classes: self.classes.clone() };
        for class in &mut outline.classes {
            class.sum = Sum::default();
            for segment in &mut class.segments {
                segment.sum = Sum::default();
            }
        }
        outline
    }

    /// Returns what compaction may remove.
    pub(super) fn expired(self: &Arc<Self>) -> Expired {
        let mut expired = Expired::default();
        if self.classes.iter().any(|class| class.expired_through.is_some()) {
            let totals = self.clone();
            expired.records = Some(Arc::new(move |key, value| totals.has_expired(key, value)));
        }

        let [_, log_class] = &self.classes;
        if let Some(end) = log_class.expired_log_end() {
            expired.ranges.push(Bytes::from([LOG_TABLE])..end.clone());
        }
        expired
    }
}
