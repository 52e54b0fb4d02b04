//! Replicas, their links and their disks, one millisecond at a time.

use super::{
    Millis,
    documents::Documents,
    faults::{Fault, Present},
    links::{self, Link},
    plan::{DISK_BYTES_PER_MS, Plan},
    readers::Readers,
    writer::Writer,
};
use crate::{
    checkers::Violation,
    host::{Outbox, Storage},
    prng::Prng,
    simulation::UNIX_START,
    subject::Subject,
    trace::Trace,
    world::World,
};
use bytes::Bytes;
use std::{any::Any, mem, rc::Rc};
use vsr_core::{Config, Input, MessageName, Now, OpNumber, ReplicaId, Time, ViewNumber, WriteId};

/// Flushes all waiting writes together.
#[derive(Clone, Default)]
struct Disk {
    waiting: Option<WriteId>,
    flushing: Option<(WriteId, Millis)>,
    /// The end of the log at the start of the last flush.
    written: OpNumber,
}

pub(super) struct Group<'a> {
    plan: &'a Plan,
    pub(super) world: World,
    pub(super) writer: Writer,
    /// By replica.
    pub(super) readers: Vec<Readers>,
    pub(super) now: Millis,
    /// The bytes of all messages that can carry data, including marks and receipts.
    pub(super) sent_bytes: u64,
    pub(super) loss_per_mille: u64,
    pub(super) faults: Present,
    /// By sender and receiver.
    links: Vec<Vec<Link>>,
    disks: Vec<Disk>,
    prng: Prng,
}

fn config(plan: &Plan, replica: usize) -> Config {
    let members = (0..plan.replicas as u32).map(ReplicaId).collect();
    let mut config = Config::new(ReplicaId(replica as u32), members);
    config.probes_links = true;
    config.mutations = plan.mutations;
    if !plan.has_windows {
        config.segment_bytes = 0;
    }
    if plan.state_bytes > 0 {
        config.limits.snapshot_interval_ops = plan.requests + 1;
        config.limits.log_keep_ops = 0;
    }
    config
}

impl<'a> Group<'a> {
    pub(super) fn start(plan: &'a Plan) -> Result<Self, Violation> {
        let document = Bytes::from(vec![b'x'; plan.request_bytes]);
        let subject: Rc<dyn Subject> = Rc::new(Documents {
            count: 0,
            state_bytes: plan.state_bytes,
            document: document.clone(),
        });
        let configs = (0..plan.replicas).map(|replica| config(plan, replica)).collect();

        let mut group = Self {
            plan,
            world: World::new(configs, Storage::Delayed, Trace::default(), plan.seed, &subject),
            writer: Writer::new(document),
            readers: (0..plan.replicas).map(|_| Readers::default()).collect(),
            now: 0,
            sent_bytes: 0,
            loss_per_mille: 0,
            faults: Present::default(),
            links: vec![vec![Link::default(); plan.replicas]; plan.replicas],
            disks: vec![Disk::default(); plan.replicas],
            prng: Prng::new(plan.seed),
        };
        for replica in 0..plan.replicas {
            group.world.hosts[replica].snapshots = Storage::Immediate;
            group.start_replica(replica)?;
        }
        Ok(group)
    }

    fn clock(&self) -> Now {
        let nanos = self.now * 1_000_000;
        Now { monotonic: Time(nanos), unix: UNIX_START + nanos }
    }

    fn start_replica(&mut self, replica: usize) -> Result<(), Violation> {
        let mut out = Outbox::default();
        self.world.start(replica, self.clock(), &mut out)?;
        self.disks[replica] =
            Disk { written: self.world.hosts[replica].disk().op(), ..Disk::default() };
        self.dispatch(replica, out)
    }

    pub(super) fn set_faults(&mut self, faults: Present) -> Result<(), Violation> {
        let before = mem::replace(&mut self.faults, faults);
        for replica in (0..self.plan.replicas).filter(|_| faults != before) {
            let loss = Fault::LostLog(replica);
            if faults.has(loss) && !before.has(loss) {
                self.world.lose(replica);
            } else if faults.is_down(replica) && !before.is_down(replica) {
                self.world.crash(replica);
            }

            if faults.is_down(replica) {
                self.readers[replica].crash();
            } else if before.is_down(replica) {
                self.start_replica(replica)?;
            }
        }
        Ok(())
    }

    /// Returns how many of the client's requests a replica has applied.
    pub(super) fn documents_at(&self, replica: usize) -> u64 {
        let machine = self.world.hosts[replica].machine().as_any();
        machine.and_then(<dyn Any>::downcast_ref).map_or(0, |documents: &Documents| documents.count)
    }

    /// Makes the reads that are due.
    pub(super) fn read(&mut self) {
        let committed = self.world.checkers.committed();
        for (readers, host) in self.readers.iter_mut().zip(&self.world.hosts) {
            if host.is_up() {
                readers.make_read_if_due(self.now, committed);
            }
        }
    }

    pub(super) fn pass_a_millisecond(&mut self) -> Result<(), Violation> {
        self.transmit();
        self.now += 1;

        let target = self.target();
        for replica in 0..self.plan.replicas {
            if self.world.hosts[replica].is_up() && !self.faults.has(Fault::Pause(replica)) {
                self.turn(replica, target == Some(replica))?;
            }
        }
        Ok(())
    }

    fn transmit(&mut self) {
        let rate = self.plan.link_bytes_per_ms();
        let arrival = self.now + self.plan.round_trip_ms / 2;

        for (from, uplink) in self.links.iter_mut().enumerate() {
            for (to, link) in uplink.iter_mut().enumerate() {
                if self.faults.loses_messages_of(from) || self.faults.loses_messages_of(to) {
                    *link = Link::default();
                }
                link.budget = self.faults.rate_of(to, rate);
            }

            let budget = self.faults.rate_of(from, rate);
            links::transmit(uplink, budget, self.plan.shares_uplinks, arrival);
        }
    }

    /// Returns the replica that the client uses.
    fn target(&self) -> Option<usize> {
        let via = self.plan.via.filter(|via| self.world.hosts[*via].is_up());
        via.or_else(|| self.primary().map(|(_, replica)| replica))
    }

    /// Returns the latest view that has a primary, and that primary.
    pub(super) fn primary(&self) -> Option<(ViewNumber, usize)> {
        let primaries = self.world.hosts.iter().filter_map(|host| {
            Some((host.core.as_ref().filter(|core| core.is_primary())?.view(), host.index))
        });
        primaries.max()
    }

    fn turn(&mut self, replica: usize, has_client: bool) -> Result<(), Violation> {
        let mut inputs = Vec::new();
        inputs.extend(self.flush(replica)?.map(Input::Persisted));
        inputs.extend(self.world.hosts[replica].states.finish_part(true));
        for uplink in &mut self.links {
            let arrived = uplink[replica].receive(self.now);
            inputs.extend(
                arrived.filter(|_| !self.prng.chance(self.loss_per_mille)).map(Input::Message),
            );
        }

        let now = self.clock();
        if self.world.hosts[replica].deadline() <= Some(now.monotonic) {
            inputs.push(Input::Timer);
        }
        if has_client {
            self.writer.submit(self.now, &mut self.world.hosts[replica], &mut inputs);
        }
        self.readers[replica].submit(self.now, &mut self.world.hosts[replica], &mut inputs);

        if !inputs.is_empty() {
            let mut out = Outbox::default();
            self.world.turn(replica, now, &mut inputs, &mut out)?;
            self.dispatch(replica, out)?;
        }
        Ok(())
    }

    /// Returns the write that has become durable, and begins the next flush.
    fn flush(&mut self, replica: usize) -> Result<Option<WriteId>, Violation> {
        let disk = &mut self.disks[replica];
        let done = disk.flushing.take_if(|(_, until)| *until <= self.now).map(|(write, _)| write);

        if disk.flushing.is_none()
            && let Some(write) = disk.waiting.take()
            && let Some(status) = self.world.hosts[replica].status()
        {
            let before = mem::replace(&mut disk.written, status.op).max(status.snapshot);
            let bytes = status.op.0.saturating_sub(before.0) * self.plan.request_bytes as u64;
            disk.flushing =
                Some((write, self.now + self.plan.fsync_ms + bytes / DISK_BYTES_PER_MS));
        }

        if let Some(write) = done {
            self.world.persist(replica, write)?;
        }
        Ok(done)
    }

    fn dispatch(&mut self, replica: usize, out: Outbox) -> Result<(), Violation> {
        use MessageName::{DoViewChange, NewState, Prepare, Request, StartView};

        for (to, message) in out.sent {
            if matches!(
                message.body.name(),
                Request | Prepare | DoViewChange | StartView | NewState
            ) {
                self.sent_bytes += links::size_of(&message);
            }
            self.links[replica][to.0 as usize].send(message);
        }
        if let Some(write) = out.writes.last() {
            self.disks[replica].waiting = Some(*write);
        }
        for (_, of, heard) in &out.answers {
            self.writer.hear(self.now, *of, heard);
        }
        for (reader, result) in &out.reads {
            self.readers[replica].hear(self.now, reader, result)?;
        }
        Ok(())
    }
}
