//! Drives a user's state machine as the runtime would, and reports its errors and panics as violations.

use super::parts::Parts;
use crate::{checkers::Violation, subject::Hosted};
use bytes::Bytes;
use std::{
    any::{Any, type_name},
    fmt,
    panic::{AssertUnwindSafe, catch_unwind},
    rc::Rc,
};
use vsr_actor::{
    Commit, Frozen, PayloadError, StateMachine,
    encoding::{
        self,
        results::{Applied, ExecutionBudget, Executor},
    },
};
use vsr_core::{Entry, Work};

pub(super) struct Actor<M: StateMachine> {
    pub(super) machine: M,
    pub(super) parts: Rc<Parts<M>>,
    /// Whether the state was ever restored from a snapshot.
    restored: bool,
    version: u32,
    executor: Option<Box<dyn Executor>>,
    has_ignored_result: bool,
}

/// The observable results of an operation.
#[derive(Clone, PartialEq, Eq)]
pub(super) struct Shown {
    pub(super) reply: Bytes,
    pub(super) digest: Option<u128>,
    pub(super) next_tick: Option<u64>,
}

impl<M: StateMachine> Actor<M> {
    pub(super) fn new(parts: &Rc<Parts<M>>) -> Self {
        Self {
            machine: (parts.factory)(),
            parts: Rc::clone(parts),
            restored: false,
            version: 0,
            executor: None,
            has_ignored_result: false,
        }
    }

    /// Executes an operation and returns its observable results.
    pub(super) fn show(&mut self, entry: &Entry, index: usize) -> Result<Shown, Violation> {
        let reply = self.apply(entry, index)?;
        Ok(Shown { reply, digest: self.digest()?, next_tick: self.next_tick()? })
    }

    fn check_invariants(&self, when: impl Fn() -> String) -> Result<(), Violation> {
        for invariant in &self.parts.invariants {
            let held =
                called(|| invariant(&self.machine), || format!("the invariant, {}", when()))?;
            held.map_err(|what| Violation::new("invariant", format!("{}: {what}", when())))?;
        }
        Ok(())
    }

    /// Captures the current state for a snapshot.
    pub(super) fn freeze(&self, when: &str) -> Result<Frozen, Violation> {
        called(|| encoding::freeze(&self.machine, self.version), || format!("snapshot, {when}"))
    }

    /// Restores the state from the bytes of a snapshot.
    pub(super) fn restore_at(&mut self, mut state: &[u8], when: &str) -> Result<(), Violation> {
        self.restored = true;
        let machine = &mut self.machine;
        let restored =
            called(|| encoding::restore(machine, &mut state), || format!("restore, {when}"))?;
        restored.map_err(|error| {
            Violation::new("snapshot", format!("the snapshot cannot be restored ({when}): {error}"))
        })?;
        self.check_invariants(|| format!("after restore, {when}"))
    }
}

impl<M: StateMachine> Hosted for Actor<M> {
    fn apply(&mut self, entry: &Entry, index: usize) -> Result<Bytes, Violation> {
        let (version, commit) = (self.version, Commit::of(entry, index).in_version(self.version));
        let parts = Rc::clone(&self.parts);
        let whose = if self.restored { " on a machine restored from a snapshot" } else { "" };
        let what = || format!("{} {}{whose}", commit.op, parts.describe(entry, index));
        let machine = &mut self.machine;
        let mut reply = Vec::new();
        if let Some(hooks) = M::RESULT_HOOKS.filter(|_| parts.is_result(entry, index)) {
            let apply = || (hooks.apply)(machine, &commit, &entry.operation(index));
            let applied = called(apply, what)?
                .map_err(|why| Violation::new("results", format!("{}: {why}", what())))?;
            self.has_ignored_result |= matches!(applied, Applied::Ignored(_));
            if let (Applied::Result(replied) | Applied::Ignored(replied), Some(_)) =
                (applied, commit.request)
            {
                encoding::write_reply::<M>(&replied, version, &mut reply);
            }
        } else if commit.request.is_some() {
            if let Some(error) = &*parts.unreadable.borrow() {
                let what = format!(
                    "a client cannot send its operation of type {}: {}",
                    error.wanted, error.why
                );
                return Err(Violation::new("round trip", what));
            }
            let read =
                || encoding::read_operation::<M>(entry.run().body(), entry.run().part(index));
            let operation = decoded(read, "operation", &what)?;
            let replied = called(
                || machine.handle_commit(&commit, operation),
                || format!("handle_commit, {}", what()),
            )?;
            called(
                || encoding::write_reply::<M>(&replied, version, &mut reply),
                || format!("Payload::encode of the reply, {}", what()),
            )?;
        } else {
            called(|| machine.handle_tick(&commit), || format!("handle_tick, {}", commit.op))?;
        }
        self.check_invariants(|| format!("after {}", what()))?;
        Ok(reply.into())
    }

    fn execute(&mut self, work: &mut Work, count: usize) -> Result<(), Violation> {
        let hooks = M::RESULT_HOOKS.expect("only a state machine with hooks logs results");
        let executor = self.executor.take().filter(|_| !work.starts_over());
        let executor =
            self.executor.insert(executor.unwrap_or_else(|| (hooks.fork)(&self.machine)));
        let execute = || {
            for _ in 0..count {
                if work.next_request().is_none() {
                    return;
                }
                let read = executor.execute(
                    work,
                    (hooks.lend)(&self.machine),
                    &ExecutionBudget::default(),
                );
                read.expect("the simulated disk recovers within the attempts of a read");
            }
        };
        called(execute, || "the primary's executor".into())
    }

    fn has_ignored_result(&mut self) -> bool {
        std::mem::take(&mut self.has_ignored_result)
    }

    fn next_tick(&self) -> Result<Option<u64>, Violation> {
        called(|| self.machine.next_tick(), || "next_tick".into())
    }

    fn snapshot(&self) -> Result<Bytes, Violation> {
        write(self.freeze("taken by a replica")?, "taken by a replica")
    }

    fn restore(&mut self, state: &[u8]) -> Result<(), Violation> {
        self.restore_at(state, "loaded by a replica")
    }

    fn digest(&self) -> Result<Option<u128>, Violation> {
        called(|| self.machine.digest(), || "digest".into())
    }

    fn enter_version(&mut self, version: u32) {
        self.version = version;
    }

    fn is_restored(&self) -> bool {
        self.restored
    }

    fn as_any(&self) -> Option<&dyn Any> {
        Some(&self.machine)
    }

    fn describe_operation(&self, operation: &Bytes) -> String {
        self.parts.describe_operation(operation)
    }

    fn describe_reply(&self, reply: &Bytes) -> String {
        self.parts.describe_reply(reply)
    }
}

impl<M: StateMachine> fmt::Debug for Actor<M> {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(type_name::<M>())
    }
}

/// Serializes a captured state.
pub(super) fn write(frozen: Frozen, when: &str) -> Result<Bytes, Violation> {
    let mut bytes = Vec::new();
    let written = called(|| frozen.write(&mut bytes), || format!("Frozen::write, {when}"))?;
    written.map_err(|error| {
        Violation::new("snapshot", format!("the snapshot cannot be written ({when}): {error}"))
    })?;
    Ok(bytes.into())
}

/// Decodes a payload as clients and replicas do.
pub(super) fn decoded<P>(
    read: impl FnOnce() -> Result<P, PayloadError>,
    which: &str,
    what: &impl Fn() -> String,
) -> Result<P, Violation> {
    let decoded = called(read, || format!("Payload::decode of the {which}, {}", what()))?;
    decoded
        .map_err(|error| Violation::new("round trip", format!("{}, its {which}: {error}", what())))
}

/// Calls user code, and converts a panic into a violation that names the call.
pub(super) fn called<T>(
    code: impl FnOnce() -> T,
    place: impl FnOnce() -> String,
) -> Result<T, Violation> {
    catch_unwind(AssertUnwindSafe(code))
        .map_err(|panic| Violation::new("panic", format!("in {}: {}", place(), message(&*panic))))
}

/// Returns the message of a panic.
pub(crate) fn message(panic: &(dyn Any + Send)) -> String {
    let text = panic.downcast_ref::<String>().map(String::as_str);
    text.or_else(|| panic.downcast_ref::<&str>().copied())
        .unwrap_or("a panic without a message")
        .into()
}
