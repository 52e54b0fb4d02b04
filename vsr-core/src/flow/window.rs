//! How many bytes may be on their way to one peer (rule W1).
//!
//! The window is what the link has been seen to carry in a round trip plus 0.3 heartbeat timeouts. That
//! keeps the link busy, and a heartbeat behind a full window still arrives in time.

use super::OPEN_SEGMENTS_MAX;
use crate::id::Time;
use core::time::Duration;

/// The window of a link that has not been measured lately.
const SEGMENTS_MIN: u64 = 4;

/// A short burst can pass faster than the link's rate, so one measurement is trusted only this far.
const GROWTH_MAX: u64 = 8;

/// What one receipt says about the link.
pub(super) struct Sample {
    pub(super) round_trip: Duration,
    /// The bytes that were in flight when the mark left.
    pub(super) load: u64,
    /// The bytes that have arrived within `period`.
    pub(super) bytes: u64,
    pub(super) period: Duration,
}

#[derive(Clone, Debug)]
pub(crate) struct Window {
    segment_bytes: u64,
    /// The most that one message of the transport holds.
    segment_bytes_max: u64,
    timeout: Duration,
    bytes: u64,
    /// The smallest size since the window last opened.
    low_bytes: u64,
    measured_at: Time,
    expires_at: Time,
    /// The round trip without a queue of this sender's making.
    round_trip: Duration,
}

impl Window {
    pub(crate) fn new(segment_bytes: u64, segment_bytes_max: u64, timeout: Duration) -> Self {
        Self {
            segment_bytes,
            segment_bytes_max,
            timeout,
            bytes: 0,
            low_bytes: u64::MAX,
            measured_at: Time(0),
            expires_at: Time(0),
            round_trip: Duration::ZERO,
        }
    }

    #[inline]
    pub(crate) fn bytes(&self, now: Time) -> u64 {
        if now < self.expires_at { self.bytes } else { self.bytes_min() }
    }

    fn bytes_min(&self) -> u64 {
        SEGMENTS_MIN * self.segment_bytes
    }

    pub(super) fn bytes_max(&self) -> u64 {
        OPEN_SEGMENTS_MAX * self.segment_bytes
    }

    /// A fast link gets larger segments, which cost less.
    pub(super) fn segment_bytes(&self, now: Time) -> u64 {
        (self.bytes(now) / 32).max(self.segment_bytes).min(self.segment_bytes_max)
    }

    /// Returns to the smallest window, because the link may have changed.
    pub(crate) fn forget(&mut self) {
        self.expires_at = Time(0);
    }

    /// Returns whether the window has opened by another half. That shows that it was too small for the link, and
    /// can happen only a few times in a row.
    pub(super) fn measure(&mut self, now: Time, sample: &Sample) -> bool {
        self.low_bytes = self.low_bytes.min(self.bytes(now));
        self.resize(now, sample);

        let has_opened = self.bytes(now) >= self.low_bytes + self.low_bytes / 2;
        if has_opened {
            self.low_bytes = self.bytes(now);
        }
        has_opened
    }

    fn resize(&mut self, now: Time, sample: &Sample) {
        // Under a light load a longer round trip is the route's, and not a queue.
        let is_light = sample.load <= self.bytes_min() + self.segment_bytes;
        if is_light || sample.round_trip < self.round_trip {
            self.round_trip = sample.round_trip;
        }

        let target = self.round_trip.min(self.timeout / 2) + self.timeout * 3 / 10;
        let carried =
            u128::from(sample.bytes) * target.as_nanos() / sample.period.as_nanos().max(1);
        let trusted = carried.min((sample.bytes * GROWTH_MAX).into()) as u64;
        let bytes = trusted.clamp(self.bytes_min(), self.bytes_max());

        // A low figure without a queue only means that there was little to send.
        let has_queue = sample.round_trip > target;
        if has_queue || bytes >= self.bytes(now) || now >= self.measured_at.after(self.timeout) {
            self.bytes = bytes;
            self.measured_at = now;
            self.expires_at = now.after(self.timeout * 2);
        }
    }
}
