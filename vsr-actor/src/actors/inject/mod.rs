//! The interface for the simulator in `vsr-test`. It exists only with the feature `inject`, and may change in
//! any release.
//!
//! A simulation runs on one thread, so the settings here are thread-local.
#![allow(missing_debug_implementations, reason = "the simulator never prints these wrappers")]

mod input;
mod journal;
mod tasks;

pub use super::effects::scheduler::Work;
pub use input::{Fork, Input, View, actor_id, describe, encoded, gave_up, hash_of, result_of};
pub use journal::{Emitted, Handling, Source, observed};
pub(super) use journal::{delivers, handled, may_panic};
pub use tasks::{Answer, Feed, Job, Query, Runner, Watcher};

use std::cell::Cell;

/// A deliberate bug in the actor layer, which proves that a check of the simulator can fail.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
#[non_exhaustive]
pub enum Bug {
    /// The last queued message is delivered twice.
    DoubleDelivery,
    /// Queued messages do not request a tick.
    ForgetQueue,
    /// The second timer of a tick is removed without firing.
    LoseTimer,
    /// A tick also fires the timers of the next second.
    FireEarly,
    /// The feed skips the first of several events in a batch.
    SkipEvent,
    /// Effects keep running after a restore.
    RunAfterRestore,
    /// The result of an effect that has already finished is queued as well.
    DeliverSecondResult,
    /// In format 1, size limits count encoded bytes, which differ between binaries.
    LimitEncodedBytes,
    /// The primary forgets what its results wrote until they are committed.
    ForgetOverlay,
    /// A new primary continues the era of its predecessor.
    KeepEra,
    /// A queued message is delivered although earlier ones wait for its receiver.
    OvertakeWaiting,
    /// A command for one effect ends the backoff of all.
    ForgetBackoff,
}

thread_local! {
    static PLANTED: Cell<Option<Bug>> = const { Cell::new(None) };
}

/// Runs `code` with a bug in all actors on this thread.
pub fn with_bug<R>(bug: Bug, code: impl FnOnce() -> R) -> R {
    struct Reset;

    impl Drop for Reset {
        fn drop(&mut self) {
            PLANTED.set(None);
        }
    }

    PLANTED.set(Some(bug));
    let _reset = Reset;
    code()
}

pub(super) fn has(bug: Bug) -> bool {
    PLANTED.get() == Some(bug)
}
