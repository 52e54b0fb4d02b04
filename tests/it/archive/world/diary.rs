//! A plain state machine. A restore runs its handler again, and must skip the requests that the group has skipped.

use super::{Note, Receiver, Subject, subject::VERSION};
use serde::{Deserialize, Serialize};
use vsr_actor::{Client, Commit, ReplicaBuilder, StateMachine};

#[derive(Default, Serialize, Deserialize)]
pub(crate) struct Diary<const BINARY: u32 = VERSION>(Vec<Note>);

impl<const BINARY: u32> StateMachine for Diary<BINARY> {
    type Operation = u64;
    type Reply = ();

    const VERSION: u32 = BINARY;

    fn handle_commit(&mut self, commit: &Commit, number: u64) {
        self.0.push(Note { time: commit.timestamp, number, version: commit.version });
    }
}

impl<const BINARY: u32> Subject for Diary<BINARY> {
    type Earlier = Diary<0>;

    const HAS_EFFECTS: bool = false;

    fn equip(builder: ReplicaBuilder<Self>, _: &Receiver) -> ReplicaBuilder<Self> {
        builder
    }

    async fn call(client: Client<Self>, number: u64) -> bool {
        client.request(number).await.is_ok()
    }

    fn effects_of(_: u64) -> usize {
        0
    }

    fn notes(&self) -> Vec<Note> {
        self.0.clone()
    }

    fn unfinished(&self) -> u64 {
        0
    }

    async fn resume(_: Client<Self>) {}
}
