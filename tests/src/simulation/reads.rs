//! Simulated readers, which send any kind of read to any replica and retry until it is answered.

use super::{Course, Event};
use crate::{checkers::Violation, host::Reader};
use vsr_core::{Input, OpNumber, ReadKind, Refusal};

/// A read that is not answered yet.
#[derive(Clone, Copy, Debug)]
pub(super) struct Reading {
    number: u64,
    /// What the protocol is asked for; nothing for a stale read.
    kind: Option<ReadKind>,
    /// The least op it must reflect.
    floor: OpNumber,
    retry_at: u64,
}

impl Course {
    /// A client that is awake begins to read, or asks again.
    pub(super) fn wake_reader(&mut self, client: usize) {
        let (draining, all_read) = (self.workload.draining, self.workload.all_read);
        let answered = self.world.checkers.answered();
        let person = &mut self.workload.people[client];
        if person.reading.is_none() && !draining && (all_read || self.prng.chance(self.swarm.read))
        {
            let (kind, floor) = match self.prng.below(4) {
                0 => (None, OpNumber(0)),
                1 => (Some(ReadKind::After(person.client.seen)), person.client.seen),
                _ if person.reads.is_multiple_of(2) => (Some(ReadKind::Leased), answered),
                _ => (Some(ReadKind::Linearizable), answered),
            };
            person.reads += 1;
            person.reading = Some(Reading { number: person.reads, kind, floor, retry_at: 0 });
        }
        let Some(reading) = &mut person.reading else { return };
        if self.now < reading.retry_at {
            return;
        }
        reading.retry_at = self.now + self.swarm.client_timeout;
        let number = reading.number;
        let replica = self.choose_replica(client);
        let delay = self.prng.delay(self.swarm.delay_mean / 2);
        self.queue.at(self.now + delay, Event::Read { replica, client, number });
    }

    /// Any one. Where all is healed clients are told who is a member; and where some cannot serve, they ask
    /// one after the other.
    fn choose_replica(&mut self, client: usize) -> usize {
        if !self.workload.all_read && (self.faults || !self.world.has_changed_members()) {
            return self.prng.index(self.swarm.hosts());
        }
        let members: Vec<usize> = self.members().map(|host| host.index).collect();
        let person = &mut self.workload.people[client];
        person.reads_tried += 1;
        members[(client + person.reads_tried) % members.len()]
    }

    pub(super) fn read_arrives(
        &mut self,
        replica: usize,
        client: usize,
        number: u64,
    ) -> Result<(), Violation> {
        let reading =
            self.workload.people[client].reading.filter(|reading| reading.number == number);
        let Some(reading) = reading.filter(|_| self.world.hosts[replica].is_up()) else {
            return Ok(());
        };
        let host = &mut self.world.hosts[replica];
        if let Some(kind) = reading.kind {
            let id = host.ask(Reader { client, number, name: String::new() });
            self.sites[replica].inbox.push(Input::Read { id, kind });
            self.schedule_turn(replica);
            return Ok(());
        }
        match host.read_stale("", &self.world.checkers)? {
            Some(seen) => self.read_ends(client, number, Ok(seen.at)),
            None => Ok(()),
        }
    }

    pub(super) fn read_ends(
        &mut self,
        client: usize,
        number: u64,
        outcome: Result<OpNumber, Refusal>,
    ) -> Result<(), Violation> {
        let now = self.now;
        self.world
            .trace
            .note(|| format!("{now}: read {number} of client {client} ends: {outcome:?}"));
        let person = &mut self.workload.people[client];
        let Some(reading) = person.reading.as_mut().filter(|reading| reading.number == number)
        else {
            return Ok(());
        };
        match outcome {
            Ok(at) => {
                self.world.checkers.on_read_answered(reading.floor, at)?;
                person.client.seen = person.client.seen.max(at);
                person.reading = None;
                person.reads_served += 1;
                self.totals.reads += 1;
            }
            Err(_) => reading.retry_at = reading.retry_at.min(now + self.swarm.client_timeout / 4),
        }
        Ok(())
    }
}
