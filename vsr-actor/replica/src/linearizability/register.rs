//! A model of one register per key, with reads, writes and compare-and-set.
//!
//! ```
//! use vsr_replica::linearizability::Recorder;
//! use vsr_replica::linearizability::register::{self, Op, Reply};
//!
//! let recorder = Recorder::new();
//! let write = recorder.invoke((7, Op::Write(1)));
//! recorder.returned(write, Reply::Done);
//! let read = recorder.invoke((7, Op::Read));
//! recorder.returned(read, Reply::Missing);
//! let (key, _violation) = register::check(&recorder.into_calls()).expect_err("the write was lost");
//! assert_eq!(key, 7);
//! ```

use super::{Call, Model, Violation, check_by_key};

/// An operation on a register.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
#[non_exhaustive]
pub enum Op {
    /// Returns the value.
    Read,
    /// Sets the value.
    Write(u64),
    /// Sets the value and returns the previous one.
    Swap(u64),
    /// Compare-and-set.
    Cas {
        /// The expected value.
        from: u64,
        /// The value that replaces it.
        to: u64,
    },
}

/// The result of an [`Op`].
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
#[non_exhaustive]
pub enum Reply {
    /// The value that a read or a swap found.
    Value(u64),
    /// A write or a compare-and-set succeeded.
    Done,
    /// A read, swap or compare-and-set found no value.
    Missing,
    /// A compare-and-set found a different value.
    Differs,
}

struct Register;

impl Model for Register {
    type State = Option<u64>;
    type Op = (u64, Op);
    type Reply = Reply;

    fn initial() -> Self::State {
        None
    }

    fn step(&value: &Self::State, &(_, op): &Self::Op) -> (Self::State, Reply) {
        let found = value.map_or(Reply::Missing, Reply::Value);
        match op {
            Op::Read => (value, found),
            Op::Write(new) => (Some(new), Reply::Done),
            Op::Swap(new) => (Some(new), found),
            Op::Cas { from, to } if value == Some(from) => (Some(to), Reply::Done),
            Op::Cas { .. } => (value, value.map_or(Reply::Missing, |_| Reply::Differs)),
        }
    }
}

/// Checks a history of `(key, operation)` calls. Every register starts without a value.
///
/// # Errors
/// The first key whose history is rejected, and the reason.
pub fn check(calls: &[Call<(u64, Op), Reply>]) -> Result<(), (u64, Violation)> {
    check_by_key::<Register, _>(calls, |(key, _)| *key)
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::linearizability::CallOutcome;

    type Event = Call<(u64, Op), Reply>;

    fn returned(invoked: u64, at: u64, op: Op, reply: Reply) -> Event {
        Call { op: (0, op), invoked, outcome: CallOutcome::Returned { at, reply } }
    }

    fn read(called: u64, end: u64, value: impl Into<Option<u64>>) -> Event {
        returned(called, end, Op::Read, value.into().map_or(Reply::Missing, Reply::Value))
    }

    fn write(called: u64, end: u64, value: u64) -> Event {
        returned(called, end, Op::Write(value), Reply::Done)
    }

    fn cas(called: u64, end: u64, from: u64, to: u64, reply: Reply) -> Event {
        returned(called, end, Op::Cas { from, to }, reply)
    }

    fn unknown(event: Event) -> Event {
        Event { outcome: CallOutcome::Unknown, ..event }
    }

    fn is_linearizable(history: &[Event]) -> bool {
        check(history).is_ok()
    }

    #[test]
    fn histories_of_one_register_are_linearizable() {
        assert!(is_linearizable(&[]));
        assert!(is_linearizable(&[read(0, 1, None), write(2, 3, 1), read(4, 5, 1)]));
        // Concurrent: the read may come before or after the write.
        assert!(is_linearizable(&[write(0, 9, 1), read(1, 2, None), read(3, 4, 1)]));
        assert!(is_linearizable(&[write(0, 9, 1), write(0, 9, 2), read(10, 11, 1)]));
        assert!(is_linearizable(&[
            write(0, 1, 1),
            cas(2, 3, 1, 2, Reply::Done),
            cas(4, 5, 1, 3, Reply::Differs)
        ]));
        assert!(is_linearizable(&[cas(0, 1, 1, 2, Reply::Missing), write(2, 3, 1), read(4, 5, 1)]));
    }

    #[test]
    fn stale_lost_and_returning_values_are_found() {
        assert!(!is_linearizable(&[write(0, 1, 1), read(2, 3, None)]), "lost");
        assert!(!is_linearizable(&[write(0, 1, 1), write(2, 3, 2), read(4, 5, 1)]), "stale");
        assert!(
            !is_linearizable(&[write(0, 9, 1), read(1, 2, 1), read(3, 4, None)]),
            "seen and gone"
        );
        assert!(!is_linearizable(&[read(0, 1, 7)]), "never written");
        let twice = [write(0, 1, 1), cas(2, 9, 1, 2, Reply::Done), cas(2, 9, 1, 3, Reply::Done)];
        assert!(!is_linearizable(&twice), "two winners");
        assert!(
            !is_linearizable(&[write(0, 1, 1), cas(2, 3, 1, 2, Reply::Differs)]),
            "refused without a reason"
        );
    }

    #[test]
    fn an_unknown_write_may_take_place_late_or_never_but_once() {
        let lost = unknown(write(0, 1, 1));
        assert!(is_linearizable(&[lost.clone(), read(2, 3, None), read(4, 5, None)]));
        assert!(is_linearizable(&[lost.clone(), read(2, 3, None), read(4, 5, 1)]));
        let overwritten = [lost.clone(), read(2, 3, 1), write(4, 5, 2), read(6, 7, 1)];
        assert!(!is_linearizable(&overwritten), "done twice");
        assert!(
            !is_linearizable(&[read(0, 1, 1), unknown(write(2, 3, 1))]),
            "before it was asked for"
        );
        assert!(is_linearizable(&[unknown(read(0, 1, None)), lost]));
    }

    #[test]
    fn registers_are_checked_separately() {
        let other = Event { op: (5, Op::Read), ..read(2, 3, 8) };
        let found = check(&[write(0, 1, 1), other, read(2, 3, 1)]);
        assert!(matches!(found, Err((5, Violation::NotLinearizable { .. }))), "{found:?}");
    }

    #[test]
    fn a_swap_returns_the_value_that_it_replaces() {
        let swap = |at, new, reply| returned(at, at + 1, Op::Swap(new), reply);
        assert!(is_linearizable(&[
            swap(0, 1, Reply::Missing),
            swap(2, 2, Reply::Value(1)),
            read(4, 5, 2)
        ]));
        assert!(!is_linearizable(&[swap(0, 1, Reply::Missing), swap(2, 2, Reply::Missing)]));
    }
}
