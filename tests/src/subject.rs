//! The interface between the simulator and the state machine under test. The simulator treats operations as
//! opaque bytes.

use crate::{checkers::Violation, host::Host, machine::Machine, prng::Prng, trace::Trace};
use bytes::Bytes;
use std::{any::Any, fmt};
use vsr_core::{Entry, OpNumber, Origin, Work};

/// The first byte of a simulated result. No request of a subject that logs results starts with it.
pub(crate) const RESULT_MARK: u8 = b'=';

/// A state machine as a host sees it. Errors and panics in its code are returned as a [`Violation`].
pub trait Hosted: fmt::Debug {
    /// Executes the operation at `index` of `entry`, and returns the reply.
    ///
    /// # Errors
    /// Fails if the state machine panics or fails a check.
    fn apply(&mut self, entry: &Entry, index: usize) -> Result<Bytes, Violation>;

    /// Returns the replicated time of the next requested tick.
    ///
    /// # Errors
    /// Fails if the state machine panics.
    fn next_tick(&self) -> Result<Option<u64>, Violation>;

    /// Returns the encoded state.
    ///
    /// # Errors
    /// Fails if the state cannot be encoded.
    fn snapshot(&self) -> Result<Bytes, Violation>;

    /// Replaces the current state with one that [`snapshot`](Self::snapshot) returned.
    ///
    /// # Errors
    /// Fails if the state cannot be restored, or violates an invariant.
    fn restore(&mut self, state: &[u8]) -> Result<(), Violation>;

    /// Returns a digest of the state, if the state machine has one. Equal states have equal digests.
    ///
    /// # Errors
    /// Fails if the state machine panics.
    fn digest(&self) -> Result<Option<u128>, Violation>;

    /// Sets the active version for the following operations (rule R14).
    fn enter_version(&mut self, version: u32) {
        let _ = version;
    }

    /// Adds the results of up to `count` requests to a work.
    #[doc(hidden)]
    fn execute(&mut self, work: &mut Work, count: usize) -> Result<(), Violation> {
        let _ = (work, count);
        Err(Violation::new("results", "this state machine cannot log results".into()))
    }

    /// Returns whether a result was ignored since the last call.
    #[doc(hidden)]
    fn has_ignored_result(&mut self) -> bool {
        false
    }

    /// Returns whether the state is known to have been restored from a snapshot.
    fn is_restored(&self) -> bool {
        false
    }

    /// Returns a named value of the state, for the claims of scenarios.
    fn value(&self, name: &str) -> Option<String> {
        let _ = name;
        None
    }

    /// Returns the user's state machine, for [`Tasks`] that read it.
    #[doc(hidden)]
    fn as_any(&self) -> Option<&dyn Any> {
        None
    }

    /// Formats an operation for a report.
    fn describe_operation(&self, operation: &Bytes) -> String {
        String::from_utf8_lossy(operation).into_owned()
    }

    /// Formats a reply for a report.
    fn describe_reply(&self, reply: &Bytes) -> String {
        String::from_utf8_lossy(reply).into_owned()
    }
}

/// The state machine under test and its workload.
pub trait Subject: fmt::Debug {
    /// Creates the state machine for a starting replica.
    fn machine(&self) -> Box<dyn Hosted>;

    /// Creates the state machine for a replica whose binary supports versions up to `version`.
    fn machine_of(&self, version: u32) -> Box<dyn Hosted> {
        let _ = version;
        self.machine()
    }

    /// Returns the versions of the old and the new binary in a rolling upgrade. With `None`, the state machine
    /// must work under any version, because some seeds draw an upgrade.
    fn versions(&self) -> Option<(u32, u32)> {
        None
    }

    /// Returns whether the binary of this version can log results.
    #[doc(hidden)]
    fn can_log_results(&self, version: u32) -> bool {
        let _ = version;
        false
    }

    /// Creates the state machine of the previous release, if replicas may return to that. Its version may be
    /// the same as the new one's.
    #[doc(hidden)]
    fn rolled_back_machine(&self) -> Option<Box<dyn Hosted>> {
        None
    }

    /// Creates the reference instance with which the replicas are compared. It executes each operation once,
    /// after the first replica has.
    fn model(&self) -> Box<dyn Hosted> {
        self.machine()
    }

    /// Notifies the workload of the active version, as far as clients know it.
    fn is_in_version(&self, version: u32) {
        let _ = version;
    }

    /// Generates a client's next operation.
    fn operation(&self, prng: &mut Prng, client: usize) -> Bytes;

    /// Returns whether the workload depends on earlier replies.
    fn heeds_replies(&self) -> bool {
        false
    }

    /// Generates a client's next operation from its earlier operations and replies, given in order of
    /// arrival. `answered` is empty unless [`heeds_replies`](Self::heeds_replies) returns `true`.
    fn next_operation(&self, prng: &mut Prng, client: usize, answered: &[(Bytes, Bytes)]) -> Bytes {
        let _ = answered;
        self.operation(prng, client)
    }

    /// Creates the tasks that run beside the replicas during one run.
    #[doc(hidden)]
    fn tasks(&self, seed: u64) -> Option<Box<dyn Tasks>> {
        let _ = seed;
        None
    }
}

/// Code that runs beside the replicas, reads their states, and submits operations through the clients.
#[doc(hidden)]
pub trait Tasks: fmt::Debug {
    /// Advances the tasks by one unit of their time, and returns whether they have finished. `is_ending`
    /// means that all faults are healed and that the workload has stopped.
    ///
    /// # Errors
    /// Fails if a check fails, or if the tasks cannot finish.
    fn step(
        &mut self,
        hosts: &[Host],
        trace: &mut Trace,
        is_ending: bool,
    ) -> Result<bool, Violation>;

    /// Returns an operation that a client sends instead of one from the workload.
    fn next_operation(&mut self) -> Option<Bytes>;
}

/// The subject of the protocol's own tests, a map from names to integers.
#[derive(Clone, Copy, Debug, Default)]
pub struct Numbers;

impl Subject for Numbers {
    fn machine(&self) -> Box<dyn Hosted> {
        Box::new(Machine::default())
    }

    /// Version 1 stands for a release without results, so that an upgrade from it makes the switch.
    fn can_log_results(&self, version: u32) -> bool {
        version != 1
    }

    fn operation(&self, prng: &mut Prng, _client: usize) -> Bytes {
        let name = prng.below(5);
        match prng.below(40) {
            0 => format!("alarm {}", prng.range(1, 500)),
            1..10 => format!("put x{name} {}", prng.below(1000)),
            10..20 => format!("get x{name}"),
            _ => format!("add x{name} {}", prng.range(1, 9)),
        }
        .into()
    }
}

impl Hosted for Machine {
    fn apply(&mut self, entry: &Entry, index: usize) -> Result<Bytes, Violation> {
        let op = OpNumber(entry.first().0 + index as u64);
        let operation = entry.operation(index);
        let is_tick = matches!(entry.origin(index), Origin::Tick);
        if let Some(result) = operation.strip_prefix(&[RESULT_MARK]) {
            return self.apply_result(op, entry.timestamp(index), result).ok_or_else(|| {
                Violation::new(
                    "L results",
                    format!("the result at {op} was computed from another state"),
                )
            });
        }
        Ok(Self::apply(self, op, entry.timestamp(index), (!is_tick).then_some(&operation[..])))
    }

    fn execute(&mut self, work: &mut Work, count: usize) -> Result<(), Violation> {
        self.execute_ahead(work, count);
        Ok(())
    }

    fn next_tick(&self) -> Result<Option<u64>, Violation> {
        Ok(Self::next_tick(self))
    }

    fn snapshot(&self) -> Result<Bytes, Violation> {
        Ok(Self::snapshot(self))
    }

    fn restore(&mut self, state: &[u8]) -> Result<(), Violation> {
        *self = Self::restore(state);
        Ok(())
    }

    fn digest(&self) -> Result<Option<u128>, Violation> {
        Ok(Some(Self::digest(self).into()))
    }

    fn value(&self, name: &str) -> Option<String> {
        Self::value(self, name).map(|value| value.to_string())
    }
}
