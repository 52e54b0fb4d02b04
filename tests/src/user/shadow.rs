//! The reference instance with which all replicas are compared.
//!
//! A second instance runs alongside it and is repeatedly restored from its own snapshots. Each snapshot is
//! serialized only after the state has changed again. The two instances must behave identically.

use super::{
    actor::{Actor, Shown, decoded, write},
    parts::{Parts, Specification},
};
use crate::{checkers::Violation, subject::Hosted};
use bytes::Bytes;
use std::{any::type_name, fmt, rc::Rc};
use vsr_actor::{Commit, Frozen, StateMachine, encoding};
use vsr_core::{Entry, OpNumber};

/// The number of operations between snapshots. A snapshot is serialized when the next one is taken.
const SNAPSHOT_EVERY: u64 = 5;
/// How many fresh instances replay the history to tell nondeterminism from a bad snapshot. One is not enough,
/// because two small maps may have the same order by chance.
const OPINIONS: usize = 8;

pub(super) struct Shadow<M: StateMachine> {
    parts: Rc<Parts<M>>,
    /// Never restored.
    first: Actor<M>,
    /// Absent until the first snapshot.
    second: Option<Actor<M>>,
    /// Has the state of the last snapshot but one.
    used: Option<Actor<M>>,
    restored_at: OpNumber,
    /// The latest snapshot, not written out yet.
    frozen: Option<Frozen>,
    frozen_at: OpNumber,
    specification: Option<Box<Specification<M>>>,
    /// Every executed operation, with the active version and the results.
    history: Vec<(Entry, usize, u32, Shown)>,
    version: u32,
}

impl<M: StateMachine> Shadow<M> {
    pub(super) fn new(parts: &Rc<Parts<M>>) -> Self {
        Self {
            first: Actor::new(parts),
            second: None,
            used: None,
            restored_at: OpNumber(0),
            frozen: None,
            frozen_at: OpNumber(0),
            specification: parts.specification.as_ref().map(|begin| begin()),
            history: Vec::new(),
            version: 0,
            parts: Rc::clone(parts),
        }
    }

    fn what(&self, entry: &Entry, index: usize) -> String {
        format!("{} {}", Commit::of(entry, index).op, self.parts.describe(entry, index))
    }

    /// Checks that the operation and the reply survive encoding and decoding, and that the model agrees.
    fn check_payloads(
        &mut self,
        entry: &Entry,
        index: usize,
        reply: &Bytes,
    ) -> Result<(), Violation> {
        let parts = Rc::clone(&self.parts);
        let what = || format!("{} {}", Commit::of(entry, index).op, parts.describe(entry, index));
        let bytes = entry.operation(index);
        let read = || encoding::read_operation::<M>(&bytes, 0..bytes.len());
        let operation = decoded(read, "operation", &what)?;
        let mut again = Vec::new();
        // The operation may have been sent before the version became active.
        for version in [self.version, 0] {
            again.clear();
            let written = encoding::write_operation::<M>(&operation, version, &mut again);
            written.map_err(|error| {
                Violation::new("round trip", format!("{}, its operation: {error}", what()))
            })?;
            if again.len() == bytes.len() {
                break;
            }
        }
        // A map among the arguments may come out in another order, but never longer or shorter.
        if again.len() != bytes.len() {
            let change =
                format!("{bytes:?} was decoded and re-encoded as {:?}", Bytes::from(again));
            return Err(Violation::new(
                "round trip",
                format!("{}, its operation: {change}", what()),
            ));
        }
        let value = decoded(|| encoding::read_reply::<M>(reply.clone()), "reply", &what)?;
        let mut again = Vec::new();
        encoding::write_reply::<M>(&value, self.version, &mut again);
        if again != *reply {
            let change =
                format!("{reply:?} was decoded and re-encoded as {:?}", Bytes::from(again));
            return Err(Violation::new("round trip", format!("{}, its reply: {change}", what())));
        }
        let Some(specification) = &mut self.specification else { return Ok(()) };
        let commit = Commit::of(entry, index).in_version(self.version);
        specification(&commit, &operation, &value).map_err(|wanted| {
            let (wanted, reply) =
                (self.parts.describe_reply(&wanted), self.parts.describe_reply(reply));
            Violation::new(
                "model",
                format!("{}: the reply is {reply}, but the model expects {wanted}", what()),
            )
        })
    }

    /// Checks that the restored instance produces the same results as the reference instance.
    fn check_restored(&mut self, position: usize) -> Result<(), Violation> {
        let Some(second) = &mut self.second else { return Ok(()) };
        let (entry, index, version, shown) = self.history[position].clone();
        second.enter_version(version);
        let other = second.show(&entry, index);
        if other.as_ref().is_ok_and(|other| *other == shown) {
            return Ok(());
        }
        let what = self.what(&entry, index);
        if let Some(other) = self.dissent(position)? {
            let difference = self.difference(&shown, &other);
            let what =
                format!("{what}, on two machines that executed the same operations: {difference}");
            return Err(Violation::new("determinism", what));
        }
        let difference = match other {
            Ok(other) => self.difference(&shown, &other),
            Err(violation) => violation.to_string(),
        };
        let text = format!(
            "the state restored from the snapshot of {} differs from the original; first difference at {what}, \
             without and with the snapshot: {difference}",
            self.restored_at
        );
        Err(Violation::new("snapshot", text))
    }

    /// Replays the history on fresh instances, and returns the first result that differs from the reference.
    fn dissent(&self, position: usize) -> Result<Option<Shown>, Violation> {
        let (.., shown) = &self.history[position];
        for _ in 0..OPINIONS {
            let mut other = Actor::new(&self.parts);
            let mut last = None;
            for (entry, index, version, _) in &self.history[..=position] {
                other.enter_version(*version);
                last = Some(other.show(entry, *index)?);
            }
            if last.as_ref() != Some(shown) {
                return Ok(last);
            }
        }
        Ok(None)
    }

    fn difference(&self, one: &Shown, other: &Shown) -> String {
        if one.reply != other.reply {
            let reply = |shown: &Shown| self.parts.describe_reply(&shown.reply);
            format!("the replies are {} and {}", reply(one), reply(other))
        } else if one.next_tick != other.next_tick {
            format!("the values of next_tick are {:?} and {:?}", one.next_tick, other.next_tick)
        } else {
            format!("the digests are {:x?} and {:x?}", one.digest, other.digest)
        }
    }

    /// Restores the second instance from the latest snapshot, and replays the operations since then.
    fn restore_second(&mut self) -> Result<(), Violation> {
        let Some(frozen) = self.frozen.take() else { return Ok(()) };
        let when = format!("taken at {}", self.frozen_at);
        let state = write(frozen, &when)?;
        let restored = |mut machine: Actor<M>| {
            machine.restore_at(&state, &when)?;
            Ok(machine)
        };
        // Into a fresh machine, and the next time into one that still has an older state: a replica does
        // both.
        let second = if let Some(used) = self.used.take() {
            restored(used)?
        } else {
            self.used = Some(restored(Actor::new(&self.parts))?);
            restored(Actor::new(&self.parts))?
        };
        self.second = Some(second);
        self.restored_at = self.frozen_at;
        let before = |(entry, index, ..): &(Entry, usize, u32, Shown)| {
            Commit::of(entry, *index).op <= self.restored_at
        };
        let since = self.history.partition_point(before);
        (since..self.history.len()).try_for_each(|position| self.check_restored(position))
    }
}

impl<M: StateMachine> Hosted for Shadow<M> {
    fn apply(&mut self, entry: &Entry, index: usize) -> Result<Bytes, Violation> {
        let wanted = self.first.next_tick()?;
        let shown = self.first.show(entry, index)?;
        if let Some(observer) = &self.parts.observer {
            observer(&self.first.machine).map_err(|Violation { property, what }| {
                Violation::new(property, format!("{}: {what}", self.what(entry, index)))
            })?;
        }
        let commit = Commit::of(entry, index);
        if self.parts.is_result(entry, index) {
            // No replica decodes a request, and a part of a result is no tick.
        } else if commit.request.is_some() {
            self.check_payloads(entry, index, &shown.reply)?;
        } else if wanted == shown.next_tick && wanted.is_some_and(|at| at <= commit.timestamp) {
            // The protocol clears a deadline once a tick has reached it, and an unchanged deadline is not set
            // again.
            let text = format!(
                "{}: handle_tick leaves next_tick at {wanted:?}, so no further tick will come",
                commit.op
            );
            return Err(Violation::new("tick", text));
        }
        let reply = shown.reply.clone();
        self.history.push((entry.clone(), index, self.version, shown));
        self.check_restored(self.history.len() - 1)?;
        if commit.op.0 >= self.frozen_at.0 + SNAPSHOT_EVERY {
            self.restore_second()?;
            let when = format!("after {}", commit.op);
            self.frozen = Some(self.second.as_ref().unwrap_or(&self.first).freeze(&when)?);
            self.frozen_at = commit.op;
        }
        Ok(reply)
    }

    fn enter_version(&mut self, version: u32) {
        self.version = version;
        self.first.enter_version(version);
    }

    fn next_tick(&self) -> Result<Option<u64>, Violation> {
        self.first.next_tick()
    }

    fn snapshot(&self) -> Result<Bytes, Violation> {
        self.first.snapshot()
    }

    fn restore(&mut self, state: &[u8]) -> Result<(), Violation> {
        self.first.restore(state)
    }

    fn digest(&self) -> Result<Option<u128>, Violation> {
        self.first.digest()
    }

    fn describe_operation(&self, operation: &Bytes) -> String {
        self.parts.describe_operation(operation)
    }

    fn describe_reply(&self, reply: &Bytes) -> String {
        self.parts.describe_reply(reply)
    }
}

impl<M: StateMachine> fmt::Debug for Shadow<M> {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "model of {}", type_name::<M>())
    }
}
