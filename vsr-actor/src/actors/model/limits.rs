//! The limits of the actor layer.

use super::error::Failure;
use serde::{Deserialize, Serialize};
use std::time::Duration;

/// The longest actor key, idempotency key or timer name, in bytes.
pub const KEY_BYTES_MAX: usize = 1024;

/// A page of actors, dead letters or effects ends once it has this size.
pub(in crate::actors) const PAGE_BYTES: usize = 1 << 20;

/// Messages between actors were already accepted, so they may fill the queue and the dead letters this many
/// times over.
pub(in crate::actors) const OVERFLOW_FACTOR: u64 = 10;

/// The limits of a group's actors.
///
/// They are part of the replicated state, so all replicas agree on them. Change them with
/// [`ActorSystem::set_limits`](crate::actors::ActorSystem::set_limits).
///
/// The *size* of a value is the length of its encoding: MessagePack, with the names of fields and variants.
///
/// # Overload
///
/// [`effects_max`](Self::effects_max), [`queue_max`](Self::queue_max) and
/// [`dead_letters_max`](Self::dead_letters_max) bound the pending work. A call that is refused
/// fails with [`Failure::Overloaded`]. A timer or a queued message has no caller to refuse, so its
/// actor may wait instead. `docs/reference/limits.md` has the exact rules.
///
/// While an actor waits, its later messages and timers wait too. Calls to it still run, and can
/// cancel a timer, for example.
///
/// Messages between actors cannot starve callers. The primary delivers a few after each call and
/// the rest in batches, so it serves calls even while two actors send to each other forever.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(default, deny_unknown_fields)]
#[non_exhaustive]
pub struct ActorLimits {
    /// The largest size of an actor together with its timers, and of a reply. An actor that is already larger
    /// may not grow. The default is 1 MiB.
    pub state_bytes_max: u64,
    /// The largest size of a message, an effect or an event. The result of an effect may be twice as
    /// large. The default is 64 KiB.
    pub message_bytes_max: u64,
    /// The most messages, timer changes, effects and events that one handler may emit, or all handlers of one
    /// transaction. The default is 4096.
    pub outputs_max: u64,
    /// The most timers of one actor. The default is 1024.
    pub timers_max: u64,
    /// While this many messages are queued, requests that would send more are refused, and one timer fires
    /// per tick. At ten times as many, messages that would lengthen the queue become dead letters. The
    /// queue is also full at 256 MiB, or proportionally more if this limit is raised. The default is 100 000.
    pub queue_max: u64,
    /// While this many effects of one type are pending, requests that would add one are refused. An actor whose
    /// message or timer would add one waits, and requests that would send more to such actors are refused once
    /// this many wait. Their bytes are bounded like those of the queue. Failed effects count apart, with ten times the
    /// room. The default is 100 000.
    pub effects_max: u64,
    /// While a type has more dead letters than this, each of its actors that has more than a hundredth of this number
    /// gets no message and no timer. At ten times as many, none of them does. The default is 10 000.
    pub dead_letters_max: u64,
    /// The most queued messages that are delivered after one request. The default is 16.
    pub deliveries_per_request: u64,
    /// The most timers, and the most queued messages, that one tick handles. The default is 1024.
    pub deliveries_per_tick: u64,
    /// The memory for recent events, from which watchers resume. Actors on disk have [`DiskLimits`] instead. The
    /// default is 32 MiB.
    pub event_bytes_max: u64,
    /// The memory for idempotency keys and their replies. When it is full, new keys are refused. Actors on disk
    /// have [`DiskLimits`] instead. The default is 256 MiB, which is about a million keys.
    pub idempotency_bytes_max: u64,
    /// How long an idempotency key is remembered at least. The default is one day.
    ///
    /// After a restore or a force, no key expires until this long after the holds have ended.
    #[serde(with = "humantime_serde")]
    pub idempotency_retention: Duration,
}

// A group that has never set its limits stores none in its log, so changing one needs a new format.
impl Default for ActorLimits {
    fn default() -> Self {
        Self {
            state_bytes_max: 1 << 20,
            message_bytes_max: 64 << 10,
            outputs_max: 4096,
            timers_max: 1024,
            queue_max: 100_000,
            effects_max: 100_000,
            dead_letters_max: 10_000,
            deliveries_per_request: 16,
            deliveries_per_tick: 1024,
            event_bytes_max: 32 << 20,
            idempotency_bytes_max: 256 << 20,
            idempotency_retention: Duration::from_secs(24 * 3600),
        }
    }
}

impl ActorLimits {
    /// Rejects values with which the group could make no progress, or would stall in one operation.
    pub(in crate::actors) fn check(&self) -> Result<(), Failure> {
        const PER_OPERATION_MAX: u64 = 1 << 16;
        let ranges = [
            ("state_bytes_max", self.state_bytes_max, 1..=1 << 28),
            ("message_bytes_max", self.message_bytes_max, 1..=1 << 28),
            ("outputs_max", self.outputs_max, 1..=PER_OPERATION_MAX / 4),
            ("queue_max", self.queue_max, 1..=u64::from(u32::MAX)),
            ("effects_max", self.effects_max, 1..=u64::from(u32::MAX)),
            ("deliveries_per_request", self.deliveries_per_request, 0..=PER_OPERATION_MAX),
            ("deliveries_per_tick", self.deliveries_per_tick, 1..=PER_OPERATION_MAX),
        ];

        for (name, value, range) in ranges {
            if !range.contains(&value) {
                let (min, max) = range.into_inner();
                let reason = format!("{name} is {value}, but must be from {min} to {max}");
                return Err(Failure::InvalidLimits { reason });
            }
        }
        Ok(())
    }
}

/// How long events stay on disk, and how much of it events and idempotency keys may use.
///
/// They apply to replicas with a data directory, and are replicated like [`ActorLimits`]. Change them with
/// [`ActorSystem::set_disk_limits`](crate::actors::ActorSystem::set_disk_limits).
///
/// Events and idempotency keys expire in steps of a thousandth of their retention, and events only
/// at a checkpoint. The storage engine frees their space later, when it merges or rewrites its
/// files.
///
/// # A volume that fills up
///
/// Each replica keeps a *reserve* of free space, which
/// [`disk_reserve_bytes`](crate::Config::disk_reserve_bytes) overrides.
/// [`Stats::disk`](crate::actors::Stats::disk) has the current numbers. If no reachable majority
/// has more room than that, the group refuses the work that `docs/actors-on-disk.md` lists.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(default, deny_unknown_fields)]
#[non_exhaustive]
pub struct DiskLimits {
    /// How long an event is kept at least, unless `event_disk_bytes_max` is reached. The default is a week.
    #[serde(with = "humantime_serde")]
    pub event_retention: Duration,
    /// The space for events. When it is full, the oldest are dropped early. The default is 16 GiB, which holds a week
    /// of 200 small events a second.
    pub event_disk_bytes_max: u64,
    /// The space for idempotency keys and their replies. When it is full, new keys are refused. The default is
    /// 32 GiB, which holds a day of 4000 keys a second.
    pub idempotency_disk_bytes_max: u64,
}

impl Default for DiskLimits {
    fn default() -> Self {
        Self {
            event_retention: Duration::from_secs(7 * 24 * 3600),
            event_disk_bytes_max: 16 << 30,
            idempotency_disk_bytes_max: 32 << 30,
        }
    }
}

/// Fails if `size` is above the limit with the name `limit`.
#[inline]
pub(in crate::actors) fn at_most(limit: &str, size: u64, max: u64) -> Result<(), Failure> {
    if size > max { Err(Failure::TooLarge { limit: limit.into(), size, max }) } else { Ok(()) }
}

#[inline]
pub(in crate::actors) fn check_key(key: &str) -> Result<(), Failure> {
    at_most("KEY_BYTES_MAX", key.len() as u64, KEY_BYTES_MAX as u64)
}

/// A missing header would make all requests to an actor repeats of the first.
pub(in crate::actors) fn check_idempotency_key(key: &str) -> Result<(), Failure> {
    if key.is_empty() { Err(Failure::EmptyKey) } else { check_key(key) }
}

/// Whether the queue or the effects of one type have reached `factor` times their limit, by count or by size.
#[inline]
pub(in crate::actors) fn is_full(count: u64, bytes: u64, count_max: u64, factor: u64) -> bool {
    count >= count_max * factor || bytes >= bytes_max(count_max) * factor
}

/// Returns the share of such a limit that is in use.
pub(in crate::actors) fn usage(count: u64, bytes: u64, count_max: u64) -> f64 {
    f64::max(count as f64 / count_max as f64, bytes as f64 / bytes_max(count_max) as f64)
}

#[inline]
fn bytes_max(count_max: u64) -> u64 {
    const USUAL_COUNT: u64 = 100_000;
    const USUAL_BYTES: u64 = 256 << 20;
    count_max.max(USUAL_COUNT) * USUAL_BYTES / USUAL_COUNT
}

pub(in crate::actors) fn nanoseconds(duration: Duration) -> u64 {
    duration.as_nanos().try_into().unwrap_or(u64::MAX)
}

/// The most entries of one page.
pub const PAGE_MAX: usize = 1000;
