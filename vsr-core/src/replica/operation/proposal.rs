//! Forms batches: the primary proposes queued requests as log entries (rules B1, B8 and B12), and proposes
//! the ticks of replicated time (rule P16).

use super::normal::Primary;
use crate::{
    entry::Entry,
    event::Event,
    id::{OpNumber, Time},
    mutation::Mutation,
    replica::{Mode, Replica},
    run::Run,
    time::ReplicatedTime,
};
use core::{cmp::Ordering, time::Duration};

impl Primary {
    /// Whether the primary may add entries: its view is announced (rule C7), and it is not stepping
    /// down, ending its epoch (rule R1) or handing over (rule R12).
    pub(crate) fn may_propose(&self) -> bool {
        self.announced && !self.abdicated && !self.closing && !self.hand_over.is_pending()
    }
}

impl Replica {
    /// Proposes the queued requests in as few entries as the limits allow. Each `Prepare` also carries the
    /// commit-number (rules B1 and B12).
    pub(crate) fn propose(&mut self) {
        self.ask_for_clocks();
        self.want_tick();
        if self.log.op() == OpNumber(0) {
            self.advance_version();
        }

        if self.logs_results() {
            return self.propose_results();
        }
        while let Some(run) = self.build_run() {
            self.propose_run(run);
            // An entry advances replicated time by at least a nanosecond, which may make a tick due.
            self.want_tick();
        }
    }

    pub(crate) fn propose_run(&mut self, run: Run) {
        let timestamp = self.replicated_now();
        self.compare_clocks(timestamp);
        self.time.follow(timestamp.saturating_add(run.len() as u64 - 1), self.now.monotonic);
        self.propose_run_at(run, timestamp);
    }

    /// Appends `run` as the next entry, and sends it to the backups without waiting for the local
    /// write. That is safe because the primary's own copy counts only once it is durable (rule A4),
    /// and a primary that crashes never resumes its view (rule C10).
    pub(crate) fn propose_run_at(&mut self, run: Run, timestamp: u64) {
        let end = self.log.end();
        let Mode::Primary(primary) = &mut self.mode else { return };
        let entry = Entry::new(end.op.next(), self.view, timestamp, end.hash, run);
        primary.pipeline_bytes += entry.bytes();
        primary.beat += 1;
        primary.commit_sent = self.commit;
        let beat = primary.beat;

        self.append(entry.clone());
        let first = entry.first();
        let last = entry.last();
        let commit = self.commit;
        self.observe_step(Event::PrepareSent { first, last, commit });
        for to in self.others() {
            self.send_entry(to, &entry, beat);
        }
    }

    /// Takes as many queued requests as the entry, the pipeline, the log and the storage have capacity for.
    pub(crate) fn build_run(&mut self) -> Option<Run> {
        let wanted = match &self.mode {
            Mode::Primary(primary) => primary.may_propose() && primary.queue.has_admitted(),
            _ => false,
        };
        if !wanted || self.has_no_room() || self.awaits_version() || self.awaits_clocks() {
            return None;
        }
        self.take_admitted_run().or_else(|| self.take_ready())
    }

    fn take_ready(&mut self) -> Option<Run> {
        let me = self.roles.me;
        let first = self.log.op().next();
        let (ops, bytes) = self.room_for_run();
        let Mode::Primary(primary) = &mut self.mode else { return None };
        if ops == 0 {
            return None;
        }

        let (body, taken) = primary.queue.take(ops, bytes);
        let operations = (first.0..).zip(taken).map(|(op, ready)| {
            // A backup answers its own clients, so it must learn of this commit at once (rule P17).
            if ready.from != me {
                primary.forwarded_through = OpNumber(op);
            }
            (ready.origin, ready.bytes, ready.trace.as_deref().copied())
        });
        Some(Run::new(body, operations))
    }

    /// Takes the whole queue if it is a single run and the pipeline has capacity for it.
    fn take_admitted_run(&mut self) -> Option<Run> {
        let Mode::Primary(primary) = &mut self.mode else { return None };
        let limits = &self.config.limits;
        primary.queue.take_run(|run| {
            self.log.op().0 - self.commit.0 + run.len() as u64 <= limits.pipeline_ops_max
                && primary.pipeline_bytes + run.body().len() <= limits.pipeline_bytes_max
        })
    }

    /// Returns the number and total size of the queued requests that fit in the next entry.
    fn room_for_run(&self) -> (usize, usize) {
        let Mode::Primary(primary) = &self.mode else { return (0, 0) };
        let limits = &self.config.limits;
        let no_bounds = self.mutated(Mutation::UnboundedPipeline);
        let uncommitted = self.log.op().0 - self.commit.0;

        let mut ops = 0;
        let mut bytes = 0;
        for next in primary.queue.ready() {
            let with_next = bytes + next.bytes;
            // Each byte limit lets at least one operation pass, or a large one would wait forever.
            let entry_full =
                ops >= limits.entry_ops_max || (ops > 0 && with_next > limits.entry_bytes_max);
            let pipeline_ops = uncommitted + ops as u64;
            let pipeline_full = pipeline_ops >= limits.pipeline_ops_max
                || (pipeline_ops > 0
                    && primary.pipeline_bytes + with_next > limits.pipeline_bytes_max);
            if entry_full || pipeline_full && !no_bounds {
                break;
            }
            ops += 1;
            bytes = with_next;
        }
        (ops, bytes)
    }

    /// Returns the timestamp for an operation proposed now. It follows the group's clock, and is later
    /// than all earlier ones (rule B8).
    pub(crate) fn replicated_now(&self) -> u64 {
        let Mode::Primary(primary) = &self.mode else { return 0 };
        let floor = self.log.end().timestamp.saturating_add(1).max(primary.timestamp_floor);

        let unix = self.now.unix;
        let time = if self.mutated(Mutation::TimeGoesBack) {
            return unix;
        } else if self.mutated(Mutation::TimeStandsStill) {
            unix
        } else if self.mutated(Mutation::FollowAnyClock) {
            self.known_time().at(self.now).max(unix)
        } else {
            self.known_time().at(self.now)
        };
        time.max(floor)
    }

    fn known_time(&self) -> ReplicatedTime {
        if self.mutated(Mutation::ForgetStandstill) {
            self.time.running()
        } else {
            self.agreed_time()
        }
    }

    /// Reports once when this primary's wall clock is far from replicated time, so that an operator can
    /// correct it.
    pub(crate) fn compare_clocks(&mut self, timestamp: u64) {
        const FAR: Duration = Duration::from_secs(10);
        let skipped = self.agreed_time().skipped(self.now).map(Duration::from_nanos);
        let by = Duration::from_nanos(timestamp.abs_diff(self.now.unix));
        let clock = if by > FAR { self.now.unix.cmp(&timestamp) } else { Ordering::Equal };

        let Mode::Primary(primary) = &mut self.mode else { return };
        let is_news = core::mem::replace(&mut primary.clock_reported, clock) != clock;
        if let Some(by) = skipped.filter(|by| *by > FAR && self.log.op() > OpNumber(0)) {
            self.observe(Event::TimeSkipped { by });
        }
        match clock {
            Ordering::Greater if is_news => self.observe(Event::ClockAhead { by }),
            Ordering::Less if is_news => self.observe(Event::ClockBehind { by }),
            _ => {}
        }
    }

    /// Queues a tick if the time that the state machine asked for has come (rule P16).
    fn want_tick(&mut self) {
        let Some(at) = self.wanted_tick() else { return };
        let me = self.roles.me;
        let due = at <= self.replicated_now();
        if let Mode::Primary(primary) = &mut self.mode
            && due
            && primary.announced
            && !primary.tick_in_flight
        {
            primary.tick_in_flight = true;
            primary.queue.push_tick(me);
        }
    }

    fn wanted_tick(&self) -> Option<u64> {
        self.next_tick.filter(|_| !self.mutated(Mutation::NoTicks))
    }

    /// Returns the monotonic time at which the next tick is due.
    pub(crate) fn tick_at(&self) -> Time {
        match (&self.mode, self.wanted_tick()) {
            (Mode::Primary(primary), Some(at)) if primary.announced && !primary.tick_in_flight => {
                let left = if self.mutated(Mutation::TimeStandsStill) {
                    at.saturating_sub(self.now.unix)
                } else {
                    self.known_time().until(at, self.now)
                };
                Time(self.now.monotonic.0.saturating_add(left))
            }
            _ => Time(u64::MAX),
        }
    }

    pub(crate) fn tick_committed(&mut self) {
        if let Mode::Primary(primary) = &mut self.mode {
            primary.tick_in_flight = false;
        }
    }
}
