//! What the tests need from a state machine.

use super::Receiver;
use serde::{Deserialize, Serialize};
use vsr_actor::{Client, ReplicaBuilder, StateMachine};

/// The version of the binaries. They hold the active one, so that a test can raise it step by step.
pub(crate) const VERSION: u32 = 9;

/// One change of a state. A state is the list of its changes, so the last one tells all earlier states.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
pub(crate) struct Note {
    /// The replicated time, which differs for each operation.
    pub(crate) time: u64,
    pub(crate) number: u64,
    pub(crate) version: u32,
}

pub(crate) trait Subject: StateMachine + Default {
    /// The same state machine in a binary of version 0.
    type Earlier: Subject;

    const HAS_EFFECTS: bool;

    /// Adds its effects, which go to `receiver`.
    fn equip(builder: ReplicaBuilder<Self>, receiver: &Receiver) -> ReplicaBuilder<Self>;

    /// Makes the call with this number, and returns whether it was answered.
    fn call(client: Client<Self>, number: u64) -> impl Future<Output = bool> + Send;

    /// Returns the number of effects and steps to which that call leads.
    fn effects_of(number: u64) -> usize;

    /// Returns the state, oldest first.
    fn notes(&self) -> Vec<Note>;

    /// Returns the number of effects and steps that are still to be tried.
    fn unfinished(&self) -> u64;

    /// Ends the hold of the effects after a restore.
    async fn resume(client: Client<Self>);
}
