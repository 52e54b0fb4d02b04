//! Simulated clients, which vary in speed and window size, retry, switch replicas and crash.

use super::{Course, Event, reads::Reading, swarm::Swarm};
use crate::{
    checkers::Violation,
    client::{Client, Outcome},
    host::Heard,
    prng::Prng,
};
use bytes::Bytes;
use vsr_core::{Asked, ClientId, Request};

#[derive(Debug)]
pub(super) struct Person {
    pub(super) client: Client,
    home: usize,
    /// When it loses patience.
    retry_at: u64,
    pub(super) reading: Option<Reading>,
    /// Counts its reads.
    pub(super) reads: u64,
    /// Those that were answered.
    pub(super) reads_served: u64,
    /// How often it went to the next replica for one.
    pub(super) reads_tried: usize,
    /// What it asked for and was replied, if the subject heeds that.
    answered: Vec<(Bytes, Bytes)>,
}

#[derive(Debug)]
pub(super) struct Workload {
    pub(super) people: Vec<Person>,
    next_id: u128,
    /// Ask for nothing new.
    pub(super) draining: bool,
    /// Only so many are active: more clients than sessions evict each other for ever.
    pub(super) active: usize,
    /// Whoever is awake reads.
    pub(super) all_read: bool,
}

impl Workload {
    pub(super) fn new(swarm: &Swarm, prng: &mut Prng) -> Self {
        let person = |i: usize| Person {
            client: Client::new(ClientId(i as u128 + 1)),
            home: prng.index(swarm.hosts()),
            retry_at: 0,
            reading: None,
            reads: 0,
            reads_served: 0,
            reads_tried: 0,
            answered: Vec::new(),
        };
        let people = (0..swarm.clients).map(person).collect();
        Self {
            people,
            next_id: swarm.clients as u128 + 1,
            draining: false,
            active: swarm.clients,
            all_read: false,
        }
    }

    pub(super) fn len(&self) -> usize {
        self.people.len()
    }

    pub(super) fn unknown(&self) -> u64 {
        self.people.iter().map(|person| person.client.unknown).sum()
    }

    /// How many answers each client has.
    pub(super) fn answered(&self) -> impl Iterator<Item = u64> {
        self.people[..self.active].iter().map(|person| person.client.answered)
    }

    /// How many reads of each client were answered.
    pub(super) fn reads_served(&self) -> impl Iterator<Item = u64> {
        self.people[..self.active].iter().map(|person| person.reads_served)
    }

    pub(super) fn is_idle(&self) -> bool {
        self.people[..self.active]
            .iter()
            .all(|person| person.client.outstanding() == 0 && person.reading.is_none())
    }

    fn fresh_id(&mut self) -> ClientId {
        self.next_id += 1;
        ClientId(self.next_id)
    }
}

impl Course {
    pub(super) fn wake_client(&mut self, client: usize) {
        if client >= self.workload.active {
            return;
        }
        let pause = self.prng.delay(self.swarm.think_mean) + 1;
        self.queue.at(self.now + pause, Event::Client { client });
        self.wake_reader(client);
        if self.faults && self.prng.chance(self.swarm.abandon) {
            let id = self.workload.fresh_id();
            self.workload.people[client].client.reincarnate(id);
        }
        let replicas = self.swarm.hosts();
        let (now, timeout, draining) =
            (self.now, self.swarm.client_timeout, self.workload.draining);
        let floor = self.world.checkers.answered();
        let person = &mut self.workload.people[client];
        let impatient = now >= person.retry_at;
        let mut requests = Vec::new();
        if person.client.session().is_none() {
            if draining || !impatient {
                return;
            }
            requests.push(person.client.registration());
        } else if person.client.outstanding() > 0 && impatient {
            requests = person.client.unanswered();
        }
        if impatient {
            if !requests.is_empty() && !self.faults {
                // One after the other: some may stay dead, and others may serve nobody, for they were told to
                // leave.
                person.home = (person.home + 1) % replicas;
            } else if !requests.is_empty() && self.prng.chance(600) {
                person.home = self.prng.index(replicas);
            }
            person.retry_at = now + timeout + self.prng.below(timeout);
        }
        self.subject.is_in_version(self.world.version());
        let burst = if draining { 0 } else { self.prng.range(1, 3) };
        for _ in 0..burst {
            if person.client.outstanding() < self.swarm.window {
                let operation = match &mut self.tasks {
                    Some(_) if person.client.session().is_none() => break,
                    Some(running) => match running.tasks.next_operation() {
                        None if running.is_ending => break,
                        operation => operation,
                    },
                    None => None,
                };
                let operation = operation.unwrap_or_else(|| {
                    self.subject.next_operation(&mut self.prng, client, &person.answered)
                });
                requests.extend(person.client.invoke(operation, floor));
            }
        }
        let home = person.home;
        self.call(client, home, requests);
    }

    fn call(&mut self, client: usize, replica: usize, requests: Vec<Request>) {
        if requests.is_empty() || (self.faults && self.prng.chance(self.swarm.drop / 2)) {
            return;
        }
        let delay = self.prng.delay(self.swarm.delay_mean / 2);
        self.queue.at(self.now + delay, Event::Requests { replica, client, requests });
    }

    pub(super) fn answer(
        &mut self,
        client: usize,
        of: Asked,
        heard: &Heard,
    ) -> Result<(), Violation> {
        let person = &mut self.workload.people[client];
        let now = self.now;
        self.world.trace.fold(now ^ client as u64);
        self.world
            .trace
            .note(|| format!("{now}: client {client} receives the answer to {of:?}: {heard:?}"));
        let asked = match of {
            Asked::Request(_, number) if self.subject.heeds_replies() => {
                person.client.request(number.0)
            }
            _ => None,
        };
        let outcome = person.client.hear(of, heard, &mut self.world.checkers)?;
        if let (Some(asked), Outcome::Replied(_, reply)) = (asked, &outcome) {
            person.answered.push((asked.operation, reply.clone()));
        }
        match outcome {
            Outcome::Registered | Outcome::Replied(..) | Outcome::Executed(_) => {
                person.retry_at = now + self.swarm.client_timeout;
            }
            Outcome::Evicted => {
                let id = self.workload.fresh_id();
                let person = &mut self.workload.people[client];
                person.client.reincarnate(id);
                person.retry_at = now;
            }
            Outcome::Refused(_) => {
                // Soon again, and perhaps elsewhere.
                person.retry_at = person.retry_at.min(now + self.swarm.client_timeout / 4);
            }
            Outcome::Stale => {}
        }
        Ok(())
    }
}
