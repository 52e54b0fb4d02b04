//! Callers that read at every replica, and retry there as the local client of `vsr-actor` does.

use super::Millis;
use crate::{
    checkers::Violation,
    host::{Host, Reader, Seen},
};
use std::collections::BTreeMap;
use vsr_core::{Input, OpNumber, ReadKind, Refusal};

/// The time between two new reads at one replica.
const INTERVAL: Millis = 250;
const RETRY: Millis = 100;

struct Read {
    /// The read must reflect all that was committed before it was made.
    floor: OpNumber,
    /// `None` while the replica has it.
    ask_at: Option<Millis>,
}

/// The open reads at one replica, by the time at which they were made.
#[derive(Default)]
pub(super) struct Readers {
    open: BTreeMap<Millis, Read>,
}

impl Readers {
    pub(super) fn make_read_if_due(&mut self, now: Millis, committed: OpNumber) {
        if now.is_multiple_of(INTERVAL) {
            self.open.insert(now, Read { floor: committed, ask_at: Some(now) });
        }
    }

    pub(super) fn submit(&mut self, now: Millis, host: &mut Host, inputs: &mut Vec<Input>) {
        for (made_at, read) in &mut self.open {
            if read.ask_at.take_if(|ask_at| *ask_at <= now).is_some() {
                let id = host.ask(Reader { client: 0, number: *made_at, name: String::new() });
                inputs.push(Input::Read { id, kind: ReadKind::Linearizable });
            }
        }
    }

    pub(super) fn hear(
        &mut self,
        now: Millis,
        reader: &Reader,
        result: &Result<Seen, Refusal>,
    ) -> Result<(), Violation> {
        let Some(read) = self.open.get_mut(&reader.number) else { return Ok(()) };
        match result {
            Err(_) => read.ask_at = Some(now + RETRY),
            Ok(seen) if seen.at < read.floor => {
                let what = format!("a read saw {}, but {} was committed", seen.at, read.floor);
                return Err(Violation::new("W reads", what));
            }
            Ok(_) => drop(self.open.remove(&reader.number)),
        }
        Ok(())
    }

    /// Returns when the oldest open read was made.
    pub(super) fn oldest(&self) -> Option<Millis> {
        self.open.keys().next().copied()
    }

    /// The callers are in the replica's process, so they end with it.
    pub(super) fn crash(&mut self) {
        self.open.clear();
    }
}
