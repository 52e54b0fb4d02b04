//! The resources, the load and the faults of one run.

use super::faults::{Fault, Present};
use crate::prng::Prng;
use vsr_core::{Limits, Mutations};

/// A disk writes 125 MB a second.
pub(super) const DISK_BYTES_PER_MS: u64 = 125_000;

/// Each byte of the load is really copied and hashed, so faster links get no more than 20 MB a second.
const LOAD_BYTES_PER_MS_MAX: u64 = 20_000;

/// The settings of one run.
#[derive(Clone, Debug)]
#[non_exhaustive]
pub struct Plan {
    /// Decides about losses and the replicas' random numbers.
    pub seed: u64,
    /// The size of the group.
    pub replicas: usize,
    /// The rate of each link in Mbit/s.
    pub megabits: u64,
    /// Whether the links that leave one replica share that rate.
    pub shares_uplinks: bool,
    /// The round trip of each link.
    pub round_trip_ms: u64,
    /// How many of a thousand messages are lost, from the end of the last fault on.
    pub loss_per_mille: u64,
    /// The time of one flush.
    pub fsync_ms: u64,
    /// If it is above 0, the group has a snapshot of this size, and trims its log to it.
    pub state_bytes: usize,
    /// The size of each request.
    pub request_bytes: usize,
    /// The number of requests.
    pub requests: u64,
    /// The requests are spread evenly over this time.
    pub load_ms: u64,
    /// The replica that takes the requests while it is up. With `None`, the client follows the primary.
    pub via: Option<usize>,
    /// The fault, if there is one.
    pub fault: Option<Fault>,
    /// When the fault begins and ends, from the start of the load.
    pub fault_ms: std::ops::Range<u64>,
    /// Another fault, and when it begins and ends.
    pub second_fault: Option<(Fault, std::ops::Range<u64>)>,
    /// With `false`, the replicas send as release 0.1.4 does.
    pub has_windows: bool,
    /// The rules of the protocol that are switched off.
    pub mutations: Mutations,
}

impl Default for Plan {
    fn default() -> Self {
        Self {
            seed: 0,
            replicas: 3,
            megabits: 100,
            shares_uplinks: false,
            round_trip_ms: 2,
            loss_per_mille: 0,
            fsync_ms: 1,
            state_bytes: 0,
            request_bytes: 50_000,
            requests: 400,
            load_ms: 0,
            via: None,
            fault: None,
            fault_ms: 0..0,
            second_fault: None,
            has_windows: true,
            mutations: Mutations::default(),
        }
    }
}

impl Plan {
    /// Draws resources, a load of up to half of what they can carry, and usually a fault.
    #[must_use]
    pub fn draw(seed: u64) -> Self {
        let mut prng = Prng::new(seed);
        let replicas = prng.pick(&[3, 3, 5]);
        let victim = prng.index(3);
        let faults = [
            Fault::Stall,
            Fault::Slowdown,
            Fault::Cut(victim),
            Fault::Crash(victim),
            Fault::LostLog(victim),
        ];
        let start = prng.range(500, 2000);

        let mut plan = Self {
            seed,
            replicas,
            megabits: prng.pick(&[20, 20, 50, 100, 100, 300, 1000, 10_000]),
            shares_uplinks: prng.chance(500),
            round_trip_ms: prng.pick(&[2, 2, 30, 80, 150]),
            fsync_ms: prng.pick(&[1, 1, 10, 50, 200]),
            request_bytes: prng.pick(&[20_000, 50_000, 200_000]),
            load_ms: 12_000,
            via: prng.chance(300).then_some(1),
            fault: prng.chance(850).then(|| prng.pick(&faults)),
            fault_ms: start..start + prng.range(200, 2000),
            ..Self::default()
        };
        plan.set_load(prng.pick(&[10, 30, 50]));
        plan
    }

    /// Draws a run in which a long fault leaves one replica far behind. A second fault begins before that replica has
    /// caught up, and often hits the primary.
    #[must_use]
    pub fn draw_overlapping(seed: u64) -> Self {
        let mut plan = Self::draw(seed);
        let mut prng = Prng::new(!seed);

        // Replica 1 is the next primary.
        let behind = if prng.chance(400) { 1 } else { prng.index(plan.replicas) };
        let lasting = [Fault::Cut, Fault::Crash, Fault::LostLog, Fault::SlowLinks];
        let end = plan.fault_ms.start + prng.range(5000, 10_000);
        plan.fault = Some(prng.pick(&lasting)(behind));
        plan.fault_ms.end = end;

        // A second lost log is left out, because a group of three need not survive it.
        let victim = if prng.chance(600) { 0 } else { prng.index(plan.replicas) };
        let passing = [
            Fault::Stall,
            Fault::Slowdown,
            Fault::Cut(victim),
            Fault::Crash(victim),
            Fault::Pause(victim),
            Fault::SlowLinks(victim),
        ];
        let start = prng.range(end - 4000, end + 1000);
        plan.second_fault = Some((prng.pick(&passing), start..start + prng.range(200, 2000)));

        // On faster links, a replica catches up before a timeout has passed.
        plan.megabits = prng.pick(&[20, 20, 50, 100]);
        plan.load_ms = 16_000;
        plan.set_load(prng.pick(&[30, 50]));
        plan
    }

    fn set_load(&mut self, percent_of_capacity: u64) {
        let load = self.capacity() * percent_of_capacity / 100;
        self.requests = load.min(LOAD_BYTES_PER_MS_MAX) * self.load_ms / self.request_bytes as u64;
    }

    pub(super) fn link_bytes_per_ms(&self) -> u64 {
        self.megabits * 125
    }

    /// The bytes per millisecond that the primary can send to each backup at once.
    pub(super) fn share_bytes_per_ms(&self) -> u64 {
        self.link_bytes_per_ms() / if self.shares_uplinks { self.replicas as u64 - 1 } else { 1 }
    }

    /// The time from a request to its reply without the transmission. A write may wait for the flush before it.
    pub(super) fn latency_ms(&self) -> u64 {
        self.round_trip_ms * if self.via.is_some() { 2 } else { 1 } + 2 * self.fsync_ms
    }

    /// The bytes per millisecond that the links, the disks and the limits on open requests allow.
    pub(super) fn capacity(&self) -> u64 {
        let limits = Limits::default();
        let open =
            if self.via.is_some() { limits.forward_bytes_max } else { limits.pipeline_bytes_max };
        self.share_bytes_per_ms().min(DISK_BYTES_PER_MS).min(open as u64 / self.latency_ms())
    }

    pub(super) fn spare_capacity(&self) -> u64 {
        let load = self.requests * self.request_bytes as u64 / self.load_ms.max(1);
        self.capacity().saturating_sub(load).max(1)
    }

    /// When the request with this index is made.
    pub(super) fn made_at(&self, index: u64) -> u64 {
        self.load_ms * index / self.requests
    }

    pub(super) fn faults_at(&self, time: u64) -> Present {
        let first = self.fault.filter(|_| self.fault_ms.contains(&time));
        let second = self.second_fault.as_ref().filter(|(_, during)| during.contains(&time));
        Present([first, second.map(|(fault, _)| *fault)])
    }

    /// When the last fault ends.
    pub(super) fn healed_at(&self) -> u64 {
        let second_end = self.second_fault.as_ref().map_or(0, |(_, during)| during.end);
        self.fault_ms.end.max(second_end)
    }
}
