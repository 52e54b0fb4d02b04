//! What `vsr-actor` needs to build actors on a replica. **This is not a public API**: it may change in any release,
//! which is why `vsr-actor` requires exactly this crate's version.
//!
//! Actors are one [`StateMachine`](crate::StateMachine), which sets five hidden items of that trait:
//!
//! | Item | Effect |
//! |---|---|
//! | `RESULT_HOOKS` | Only the primary executes a request, and the log carries its [result](crate::encoding::results). |
//! | `ON_DISK` | The state lives [on disk](crate::encoding::on_disk), and checkpoints replace snapshots. |
//! | `PORT_NAME` | Replaces the type's name at a client port, so that it does not depend on the list of actors. |
//! | `EVENT_NAME` | Replaces the names of types in events, because an application knows only its actors. |
//! | `port_queries` | The queries that every client port answers, without being registered. |
//!
//! The private methods of public types are in traits here, so that they cannot hide a method of an application's own
//! extension trait.

pub use crate::client::{
    internals::ClientInternals,
    runners::{announce_runner, primary_stopped},
};
pub use crate::replica::{
    backup::stream_backup, companion::HasEffects, handle::HandleInternals, tail::Tail,
};

use crate::Commit;
use vsr_core::{OpNumber, ViewNumber};

/// Returns the context of an operation that runs without a group, for a test.
#[must_use]
pub fn test_commit(op: OpNumber, timestamp: u64, seed: u64, version: u32) -> Commit {
    Commit { op, view: ViewNumber(0), timestamp, request: None, seed, version }
}

pub mod bugs {
    //! Deliberate bugs, which the simulator must find.

    pub use crate::util::bugs::Bug;
    #[cfg(feature = "inject")]
    pub use crate::util::bugs::{plant, with_bug};
}

pub mod codec {
    //! Encodes and decodes stored values, and reads them without their types.

    pub use crate::codec::{
        Ignored, MARK, decode_unmarked, encode_sorted, encode_unmarked, encode_unmarked_checked,
        encode_unmarked_leniently, lost_field, lost_field_where, message_pack, sample,
        with_stack_for, write_bincode,
    };

    /// Returns the error for bytes that are not a `T`.
    #[must_use]
    pub fn payload_error<T>(why: String) -> crate::PayloadError {
        crate::PayloadError::of::<T>(why)
    }
}

pub mod guard {
    //! Runs the application's code, and finds what is to blame for a hang or a crash.

    pub use crate::guard::{
        Class, Code, Enclosing, Fault, Guard, REFUSAL_TIME, Refusal, STACK_BYTES, Site, Stopped,
        Stopwatch, culprits_of, enclosed, has_crashed_with, is_culprit, note_progress, pardon,
        pardon_handlers, program, run, take_new_culprit, take_refusal, threads_lost_at, unwatched,
    };
}

pub mod telemetry {
    //! The metrics and spans of actors. Their tables are public in [`observe`](crate::observe).

    pub use crate::observe::actors::{
        AttemptCounters, StateMeters, count_unheard_refusal, count_unread_signals,
        count_watch_reset,
    };
    pub use crate::observe::otel::{HAS_OPENTELEMETRY, Traced, current_trace, keep_out_of_traces};
    pub use crate::observe::spans::{commit_span, effect_span};
}

pub mod util {
    //! Small tools that both crates use.

    pub use crate::util::{
        clock::is_paused,
        panics::caught,
        random::{entropy, mix},
        tasks::Boxed,
        timers::{Timers, after},
    };
}
