//! A linearizability checker. It checks that the replies that clients received could have come from a single
//! machine that executes one operation at a time.
//!
//! Record a history of [`Call`]s, with a [`Recorder`] or by hand, and pass it to [`check`]. If operations on
//! different keys are independent, use [`check_by_key`], which is much faster. A call with an unknown outcome
//! may have taken effect at any time after its invocation, or never. Leave out calls that are known not to
//! have been executed.
//!
//! The checker uses the algorithm of Wing and Gong with Lowe's cache. It returns [`Violation::Undecided`]
//! after five million search states. A few dozen calls with unknown outcomes on one key can reach that limit
//! if their order matters, so use many keys, and deadlines that are longer than a failover.
//!
//! ```
//! use vsr_replica::linearizability::{Model, Recorder, check};
//!
//! /// A register: writes return the value that they replace.
//! struct Register;
//! impl Model for Register {
//!     type State = u64;
//!     type Op = u64;
//!     type Reply = u64;
//!     fn initial() -> u64 { 0 }
//!     fn step(state: &u64, op: &u64) -> (u64, u64) { (*op, *state) }
//! }
//!
//! let recorder = Recorder::new();
//! let first = recorder.invoke(1);
//! let second = recorder.invoke(2);
//! recorder.returned(second, 0);
//! recorder.returned(first, 2);
//! check::<Register>(&recorder.into_calls()).expect("2 came before 1, and the two calls overlapped");
//! ```

// This module is not in vsr-test because `vsr-kv demo` uses it too, and vsr-test enables the `inject`
// feature, which production binaries must not have.

pub mod register;
mod search;

use parking_lot::{Mutex, MutexGuard};
use std::{collections::HashMap, fmt, hash::Hash};

/// The sequential specification that a history is checked against.
pub trait Model {
    /// The state of the model.
    type State: Clone + Eq + Hash;
    /// An operation on the model.
    type Op;
    /// The reply to an operation.
    type Reply: PartialEq;

    /// Returns the initial state.
    fn initial() -> Self::State;

    /// Applies an operation, and returns the new state and the reply.
    fn step(state: &Self::State, op: &Self::Op) -> (Self::State, Self::Reply);
}

/// One call, as the client observed it. All times must come from the same clock, in any unit.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Call<O, R> {
    /// The operation.
    pub op: O,
    /// The time of the invocation.
    pub invoked: u64,
    /// The outcome of the call.
    pub outcome: CallOutcome<R>,
}

/// The outcome of a [`Call`].
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum CallOutcome<R> {
    /// The call returned a reply.
    Returned {
        /// The time of the reply, which must not be before the invocation.
        at: u64,
        /// The reply.
        reply: R,
    },
    /// The call got no reply. It may take effect at any time after its invocation, or never.
    Unknown,
}

/// The reason why a history was not accepted. Calls are identified by their index in the checked slice.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
#[non_exhaustive]
pub enum Violation {
    /// No order of the calls explains all replies.
    #[error(
        "not linearizable: the best order explains {explained} replies, but not the reply to call {call}"
    )]
    NotLinearizable {
        /// The first call, in the order of returns, whose reply no order can explain together with the
        /// earlier replies.
        call: usize,
        /// The number of replies that the best order explains.
        explained: usize,
    },
    /// The search reached its limit, because too many concurrent calls have an ambiguous order.
    #[error(
        "undecided after {configurations} search states, at call {call}: use more keys or longer deadlines"
    )]
    Undecided {
        /// The number of search states that were visited.
        configurations: usize,
        /// The first call whose reply the best order so far does not explain.
        call: usize,
    },
}

/// The maximum number of search states.
const CONFIGURATIONS_MAX: usize = 5_000_000;

/// Checks that a history is linearizable.
///
/// # Errors
/// See [`Violation`].
pub fn check<M: Model>(calls: &[Call<M::Op, M::Reply>]) -> Result<(), Violation> {
    let all: Vec<_> = calls.iter().enumerate().collect();
    search::search::<M>(&all, CONFIGURATIONS_MAX)
}

/// Checks a history in which each operation affects only one key. Each key is checked separately, starting
/// from the initial state.
///
/// # Errors
/// Returns the first key whose history is rejected, and the reason.
pub fn check_by_key<M: Model, K: Eq + Hash>(
    calls: &[Call<M::Op, M::Reply>],
    key: impl Fn(&M::Op) -> K,
) -> Result<(), (K, Violation)> {
    let mut keys = HashMap::new();
    let mut histories: Vec<(K, Vec<_>)> = Vec::new();
    for (position, call) in calls.iter().enumerate() {
        let index = *keys.entry(key(&call.op)).or_insert_with(|| {
            histories.push((key(&call.op), Vec::new()));
            histories.len() - 1
        });
        histories[index].1.push((position, call));
    }
    for (key, history) in histories {
        search::search::<M>(&history, CONFIGURATIONS_MAX).map_err(|violation| (key, violation))?;
    }
    Ok(())
}

/// Records the calls of many tasks. It uses a logical clock, so no two events have the same time.
///
/// ```
/// use vsr_replica::linearizability::{Call, CallId, CallOutcome, Model, Recorder, Violation, check, check_by_key};
///
/// /// Many registers: writing one returns its previous value.
/// struct Registers;
/// impl Model for Registers {
///     type State = u64;
///     type Op = (&'static str, u64);
///     type Reply = u64;
///     fn initial() -> u64 { 0 }
///     fn step(state: &u64, (_key, new): &Self::Op) -> (u64, u64) { (*new, *state) }
/// }
///
/// let recorder = Recorder::new();
/// let refused: CallId = recorder.invoke(("x", 9)); // known not to have been executed
/// let first = recorder.invoke(("x", 1));
/// recorder.returned(first, 0);
/// recorder.invoke(("x", 2)); // never answered: it may be executed at any time
/// let calls: Vec<Call<_, _>> = recorder.into_calls_without(&[refused]);
/// assert_eq!(calls[1].outcome, CallOutcome::Unknown);
/// check_by_key::<Registers, _>(&calls, |(key, _)| *key).expect("each register is linearizable");
///
/// let late = Call { op: ("x", 3), invoked: 10, outcome: CallOutcome::Returned { at: 11, reply: 0 } };
/// let wrong = check::<Registers>(&[calls[0].clone(), late]);
/// assert!(matches!(wrong, Err(Violation::NotLinearizable { call: 1, .. })), "1 was in it");
/// ```
pub struct Recorder<O, R> {
    recorded: Mutex<Recorded<O, R>>,
}

// Programs may rely on these traits, which a lock of `parking_lot` lacks.
impl<O, R> std::panic::UnwindSafe for Recorder<O, R> {}
impl<O, R> std::panic::RefUnwindSafe for Recorder<O, R> {}

struct Recorded<O, R> {
    clock: u64,
    calls: Vec<Call<O, R>>,
}

/// Identifies a call in a [`Recorder`].
#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash)]
pub struct CallId(usize);

impl<O, R> Recorder<O, R> {
    /// Creates an empty recorder.
    #[must_use]
    pub fn new() -> Self {
        Self { recorded: Mutex::new(Recorded { clock: 0, calls: Vec::new() }) }
    }

    /// Records the invocation of a call. Use it just before you send the operation. The outcome is unknown
    /// until you call [`returned`](Self::returned).
    pub fn invoke(&self, op: O) -> CallId {
        let mut recorded = self.recorded();
        recorded.clock += 1;
        let invoked = recorded.clock;
        recorded.calls.push(Call { op, invoked, outcome: CallOutcome::Unknown });
        CallId(recorded.calls.len() - 1)
    }

    /// Records the reply to a call.
    pub fn returned(&self, call: CallId, reply: R) {
        let mut recorded = self.recorded();
        recorded.clock += 1;
        let at = recorded.clock;
        recorded.calls[call.0].outcome = CallOutcome::Returned { at, reply };
    }

    /// Returns all calls in the order of their invocation. If some are known not to have been executed, use
    /// [`into_calls_without`](Self::into_calls_without) instead.
    #[must_use]
    pub fn into_calls(self) -> Vec<Call<O, R>> {
        self.recorded.into_inner().calls
    }

    /// Returns all calls except those in `not_executed`, in the order of their invocation.
    #[must_use]
    pub fn into_calls_without(self, not_executed: &[CallId]) -> Vec<Call<O, R>> {
        let out: std::collections::HashSet<_> = not_executed.iter().map(|call| call.0).collect();
        let calls = self.into_calls().into_iter().enumerate();
        calls.filter(|(index, _)| !out.contains(index)).map(|(_, call)| call).collect()
    }

    fn recorded(&self) -> MutexGuard<'_, Recorded<O, R>> {
        // Each update completes before any code of the caller can panic.
        self.recorded.lock()
    }
}

impl<O, R> Default for Recorder<O, R> {
    fn default() -> Self {
        Self::new()
    }
}

impl<O, R> fmt::Debug for Recorder<O, R> {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("Recorder")
            .field("calls", &self.recorded().calls.len())
            .finish_non_exhaustive()
    }
}

#[cfg(test)]
mod tests;
