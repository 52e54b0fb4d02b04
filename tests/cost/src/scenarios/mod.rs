//! The measured workloads. Each executes the same operations in the same order on every run.

mod actors;
mod codec;
mod core;
mod group;

use actors::Work;
use std::fmt;

#[derive(Clone, Copy, Debug, PartialEq, Eq, clap::ValueEnum)]
pub(crate) enum Scenario {
    /// One client of three replicas in this process, each request after the reply to the one before.
    Group1,
    /// 64 such clients that share one session.
    Group64,
    /// 256 of them.
    Group256,
    /// Three replicas without a runtime, entries of one operation, logs in memory.
    Core1,
    /// Entries of 64 operations, whose writes are reported.
    Core64,
    /// A Prepare of 64 operations, encoded and decoded; what one operation of it costs.
    Codec64,
    /// A call to a small actor.
    Call,
    /// The same call with a new idempotency key.
    Keyed,
    /// The same call to a new actor.
    Create,
    /// The same call as a method.
    Invoke,
    /// A call to an actor with 100 items.
    Call100,
    /// A call that sends a message to another actor.
    Transfer,
    /// The same with methods, of which the first may refuse.
    Tell,
    /// The same as a transaction, whose callee may refuse too.
    Transaction,
    /// A call that requests an effect, whose result returns to the actor.
    Effect,
    /// A workflow of three steps, from its start to its result.
    Workflow3,
    /// The same, started and awaited with `run`.
    Run3,
    /// A workflow of three steps with inputs, two undo actions and a commit.
    Undo3,
    /// The same as a saga.
    Saga3,
}

impl Scenario {
    pub(crate) const ALL: [Self; 19] = [
        Self::Group1,
        Self::Group64,
        Self::Group256,
        Self::Core1,
        Self::Core64,
        Self::Codec64,
        Self::Call,
        Self::Keyed,
        Self::Create,
        Self::Invoke,
        Self::Call100,
        Self::Transfer,
        Self::Tell,
        Self::Transaction,
        Self::Effect,
        Self::Workflow3,
        Self::Run3,
        Self::Undo3,
        Self::Saga3,
    ];

    /// Returns how many operations are measured: enough for all periodic work, but too few for a snapshot, which other
    /// threads write.
    pub(crate) fn operations(self) -> u64 {
        match self {
            Self::Call100
            | Self::Effect
            | Self::Workflow3
            | Self::Run3
            | Self::Undo3
            | Self::Saga3 => 1024,
            _ => 8192,
        }
    }

    /// Returns how many counts of instructions are averaged. The seeds of hash functions and of tokio move a count of
    /// effects by about 1 %, and a single one would then pass or fail by chance.
    pub(crate) fn runs(self) -> u32 {
        match self {
            Self::Effect => 32,
            Self::Undo3 | Self::Saga3 => 4,
            _ => 1,
        }
    }

    /// Does so many operations, from nothing to the end.
    ///
    /// # Errors
    /// One of them fails.
    pub(crate) fn run(self, operations: u64) -> Result<(), String> {
        match self {
            Self::Group1 => group::run(1, operations),
            Self::Group64 => group::run(64, operations),
            Self::Group256 => group::run(256, operations),
            Self::Core1 => core::run(1, operations, true),
            Self::Core64 => core::run(64, operations, false),
            Self::Codec64 => codec::run(64, operations),
            Self::Call => actors::run(Work::Call { items: 0 }, operations),
            Self::Keyed => actors::run(Work::Keyed, operations),
            Self::Create => actors::run(Work::Create, operations),
            Self::Invoke => actors::run(Work::Invoke, operations),
            Self::Call100 => actors::run(Work::Call { items: 100 }, operations),
            Self::Transfer => actors::run(Work::Transfer, operations),
            Self::Tell => actors::run(Work::Tell, operations),
            Self::Transaction => actors::run(Work::Transaction, operations),
            Self::Effect => actors::run(Work::Effect, operations),
            Self::Workflow3 => actors::run(Work::Workflow, operations),
            Self::Run3 => actors::run(Work::Run, operations),
            Self::Undo3 => actors::run(Work::Undo, operations),
            Self::Saga3 => actors::run(Work::Saga, operations),
        }
    }
}

impl fmt::Display for Scenario {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(match self {
            Self::Group1 => "group1",
            Self::Group64 => "group64",
            Self::Group256 => "group256",
            Self::Core1 => "core1",
            Self::Core64 => "core64",
            Self::Codec64 => "codec64",
            Self::Call => "call",
            Self::Keyed => "keyed",
            Self::Create => "create",
            Self::Invoke => "invoke",
            Self::Call100 => "call100",
            Self::Transfer => "transfer",
            Self::Tell => "tell",
            Self::Transaction => "transaction",
            Self::Effect => "effect",
            Self::Workflow3 => "workflow3",
            Self::Run3 => "run3",
            Self::Undo3 => "undo3",
            Self::Saga3 => "saga3",
        })
    }
}
