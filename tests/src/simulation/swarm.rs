//! Generates each seed's own mix of latencies, faults and limits (swarm testing).

use super::{Options, storage::DiskFaults};
use crate::{faults::Faults, host::Storage, prng::Prng};
use std::time::Duration;
use vsr_core::{Config, Limits, ReplicaId, ReplicatedLimits};

/// Nanoseconds in a millisecond.
pub(super) const MS: u64 = 1_000_000;

/// How many times slower the worst disk of a group is, until everything is healed.
pub(super) const SLOWER: u64 = 8;

/// How many heartbeat intervals a snapshot takes at most, on average.
pub(super) const SNAPSHOT_INTERVALS_MAX: u64 = 12;

/// The parameters of one run. Times are nanoseconds, odds are per mille.
#[derive(Clone, Debug)]
pub(super) struct Swarm {
    pub(super) replicas: usize,
    /// Machines beside those of the first members.
    pub(super) newcomers: usize,
    /// Mean time between orders of an operator who changes the members; 0: there is none.
    pub(super) order_mean: u64,
    /// How many operations are executed at least.
    pub(super) operations: u64,
    pub(super) faults: Faults,
    pub(super) heartbeat_interval: u64,
    pub(super) heartbeat_timeout: u64,
    /// How often the primary of an idle group speaks at least, if it may become quieter.
    pub(super) idle_heartbeat_interval: Option<u64>,
    pub(super) limits: Limits,
    pub(super) log_memory_bytes: Option<u64>,
    pub(super) segment_bytes: u64,
    /// The machine that runs a release without flow control.
    pub(super) earlier_release: Option<usize>,
    pub(super) replicated: ReplicatedLimits,
    pub(super) storage: Storage,
    /// The run ends with drills, and its rollbacks may cross membership changes.
    pub(super) drills: bool,
    /// Every crash takes the log; the record stays (VIEW-DURABLE).
    pub(super) forgets: bool,
    /// At most a minority is without a log at one time.
    pub(super) spares: bool,
    pub(super) storage_mean: u64,
    /// The machine whose disk is [`SLOWER`] than the others.
    pub(super) slow_disk: Option<usize>,
    /// Replicas apply nothing while they write a snapshot.
    pub(super) pauses: bool,
    /// Whether the group logs results, if its subject can.
    pub(super) results: bool,
    pub(super) late_work: bool,
    /// How long a snapshot takes to be written out.
    pub(super) snapshot_mean: u64,
    /// Odds that there is no room for a state that is written out, or for a part of one that arrives.
    pub(super) no_room: u64,
    pub(super) delay_mean: u64,
    pub(super) turn_delay: u64,
    pub(super) drop: u64,
    pub(super) duplicate: u64,
    /// Odds that a piece of a snapshot is not what was sent.
    pub(super) damage: u64,
    /// Odds that a message takes very long.
    pub(super) straggler: u64,
    pub(super) lose_answer: u64,
    /// Mean time between faults; each lasts about as long as `outage_mean`.
    pub(super) fault_mean: u64,
    pub(super) outage_mean: u64,
    pub(super) clients: usize,
    pub(super) window: usize,
    pub(super) think_mean: u64,
    pub(super) client_timeout: u64,
    /// Odds that a client that is awake reads.
    pub(super) read: u64,
    pub(super) abandon: u64,
    /// Odds that a host hands in more requests than there is room for.
    pub(super) ignore_room: bool,
    /// Messages travel as bytes.
    pub(super) wire: bool,
    /// Clocks differ by at most this many millionths.
    pub(super) drift_ppm: u64,
    /// Clocks jump and stop; where there are leases only the time of day does.
    pub(super) clock_faults: bool,
    /// The only machine whose time of day is set. Its group compares clocks, and keeps its members.
    pub(super) wrong_clock: Option<usize>,
    /// Whether states are damaged apart from their logs.
    pub(super) has_records: bool,
    pub(super) disk: DiskFaults,
    /// The versions of the state machine that programs know before and after they are replaced, one machine
    /// after the other.
    pub(super) versions: Option<(u32, u32)>,
}

impl Swarm {
    pub(super) fn draw(prng: &mut Prng, options: &Options) -> Self {
        let faults = some_of(prng, options.faults);
        let replicas = options.replicas.unwrap_or_else(|| prng.pick(&[3, 3, 3, 3, 5, 5, 7]));
        let heartbeat_interval = prng.pick(&[10, 20, 50, 100]) * MS;
        let heartbeat_timeout = heartbeat_interval * prng.range(3, 6);
        let mut limits = Limits::default();
        limits.pipeline_ops_max = prng.pick(&[4, 8, 32, 256]);
        limits.entry_ops_max = limits.pipeline_ops_max.min(prng.pick(&[1, 2, 4, 64])) as usize;
        limits.entry_bytes_max = prng.pick(&[16, 64, 4096]);
        limits.operation_bytes_max = options.operation_bytes_max;
        limits.pipeline_bytes_max = prng.pick(&[4096, 65_536]).max(limits.operation_bytes_max);
        limits.queue_ops_max = prng.pick(&[2, 8, 64]);
        limits.forward_ops_max = prng.pick(&[2, 8, 64]);
        limits.reads_max = prng.pick(&[2, 16, 1000]);
        limits.turn_ops_max = prng.pick(&[1, 4, 64]);
        let interval = prng.pick(&[5, 20, 60, 200]);
        limits.snapshot_interval_ops = options.snapshot_interval_ops.unwrap_or(interval);
        limits.log_keep_ops = prng.pick(&[0, 5, 20, 100]);
        // Whose operations may be large has a large state: its pieces must not be too many.
        let piece_bytes_min = options.operation_bytes_max / 64;
        limits.transfer_bytes_max = prng.pick(&[64, 200, 1000, 1 << 20]).max(piece_bytes_min);
        // A full log stands still until a snapshot is done: some seeds get there.
        limits.log_ops_max =
            limits.log_keep_ops + limits.snapshot_interval_ops * prng.pick(&[1, 3, 1000]);
        // Drawn aside, so that the other settings of a seed stay as they are.
        limits.absent_keep_bytes = prng.clone().pick(&[0, 0, 3000, 30_000, 1 << 20]);
        limits.retransmit_bytes_max = prng.pick(&[1, 500, 1 << 20]);
        let mut replicated = ReplicatedLimits::default();
        let clients = prng.range(1, 6) as usize;
        let clients = options.clients.unwrap_or(clients);
        replicated.sessions_max = prng.pick(&[2, 4, 8, 64]);
        replicated.window = prng.pick(&[1, 4, 16]);
        replicated.session_reply_bytes_max = prng.pick(&[8, 64, 4096]);
        replicated.digest_interval_ops = prng.pick(&[1, 3, 10, 64]);
        let quick = prng.chance(250);
        let storage = if quick || !faults.disk { Storage::Immediate } else { Storage::Delayed };
        let calm = prng.chance(100);
        let every = faults.every.max(1);
        // Drawn aside: what else a seed draws stays as it was.
        let mut aside = prng.clone();
        let quiet = aside.chance(500);
        let idle_heartbeat_interval = quiet.then(|| heartbeat_interval * aside.pick(&[2, 5, 16]));
        let no_room = if faults.disk { aside.pick(&[0, 200, 500]) } else { 0 };
        let leases = aside.chance(500);
        if aside.chance(300) {
            // The log is full of bytes before it is full of operations.
            limits.snapshot_interval_bytes = aside.pick(&[100, 500, 4000]);
            limits.log_keep_bytes = aside.pick(&[0, 200]);
            let least = limits.snapshot_interval_bytes + limits.log_keep_bytes;
            limits.log_bytes_max = least * aside.pick(&[1, 3]);
        }
        if leases {
            // Longer than anybody waits for his primary: a group must hold them against votes, not only
            // against time.
            let timeout = heartbeat_timeout / MS;
            replicated.lease_ms = aside.pick(&[1, timeout / 2, timeout, timeout * 2]) as u32;
        }
        let even_or_alone = aside.chance(250).then(|| aside.pick(&[1, 2, 2, 4, 4, 4, 6]));
        let replicas = options.replicas.or(even_or_alone).unwrap_or(replicas);
        // Without leases clocks may do what they like.
        let drifts = if leases { [0, 20_000, 100_000] } else { [0, 100, 20_000] };
        let may_change = faults.crashes && faults.disk && !options.too_many_losses;
        let changes = options.changes.unwrap_or(may_change && aside.chance(600));
        let newcomers = if changes { aside.range(1, 3) as usize } else { 0 };
        let order_mean = if changes { heartbeat_timeout * aside.pick(&[2, 5, 20]) } else { 0 };
        let mut programs = aside.clone();
        let versions = (changes && programs.chance(250)).then_some((1, 2));
        // A log in memory, as most hosts of one have it.
        let at_once = storage == Storage::Immediate && programs.chance(500);
        let storage = if at_once { Storage::AtOnce } else { storage };
        // A quarter that has none of the seeds that tests name for a fault they once found: those must stay
        // the runs they were. So must the seeds that users have written down; their simulations are those
        // that choose the interval of snapshots.
        let may_differ = options.snapshot_interval_ops.is_none() && !programs.chance(750);
        if may_differ {
            limits.untold_ops_max = programs.pick(&[0, 1, 3]);
        }
        // A user's simulation, which always chooses the snapshot interval, has operations and invariants that
        // the drills know nothing of.
        let drills =
            options.snapshot_interval_ops.is_none() && Prng::new(programs.bits()).chance(500);
        let pauses = may_differ && programs.chance(600);
        let draws_results = may_differ && programs.chance(700);
        // Version 1 cannot log results, so that an upgrade from it is a switch.
        let upgrades = [None, Some((1, 2)), Some((2, 3))];
        let versions = if draws_results && changes { programs.pick(&upgrades) } else { versions };
        // Operations are tiny here, so windows must be too. In the other seeds all data counts as small.
        let mut flow = Prng::new(programs.clone().bits());
        let segment_bytes = if may_differ { flow.pick(&[128, 512, 4096]) } else { 1 << 40 };
        let earlier_release =
            (may_differ && flow.chance(200)).then(|| flow.index(replicas + newcomers));
        let mut harm = Prng::new(flow.bits());
        let may_set_clock = may_differ && drills && faults.clocks && !changes && replicas > 1;
        let wrong_clock = (may_set_clock && harm.chance(800)).then(|| harm.index(replicas));
        let has_records = may_differ && faults.crashes && faults.disk && harm.chance(600);
        Self {
            log_memory_bytes: may_differ
                .then(|| harm.pick(&[None, None, Some(6000), Some(30_000)]))
                .flatten(),
            wrong_clock,
            has_records,
            segment_bytes,
            earlier_release,
            drills,
            pauses,
            results: draws_results || options.snapshot_interval_ops.is_some(),
            late_work: programs.chance(800),
            versions,
            replicas,
            newcomers,
            order_mean,
            slow_disk: aside.chance(300).then(|| aside.index(replicas + newcomers)),
            operations: options.operations,
            faults,
            heartbeat_interval,
            heartbeat_timeout,
            idle_heartbeat_interval,
            storage,
            forgets: prng.chance(300) || options.view_durable,
            spares: !options.too_many_losses,
            snapshot_mean: heartbeat_interval * prng.pick(&[0, 1, 4, SNAPSHOT_INTERVALS_MAX]),
            no_room,
            storage_mean: heartbeat_interval / prng.pick(&[100, 20, 5, 1]),
            delay_mean: heartbeat_interval / prng.pick(&[100, 20, 5, 2]),
            turn_delay: heartbeat_interval / prng.pick(&[1000, 100, 20]),
            drop: share(prng, faults.drops, &[0, 25, 100, 500, 1000]),
            damage: share(prng, faults.drops, &[0, 250, 1000]),
            duplicate: share(prng, faults.duplicates, &[0, 50, 250, 1000]),
            straggler: share(prng, faults.delays, &[0, 250, 1000]),
            lose_answer: share(prng, faults.drops, &[0, 100, 500]),
            fault_mean: heartbeat_timeout
                * if calm { 20 * every } else { prng.range(every, 4 * every) },
            outage_mean: heartbeat_timeout * prng.range(1, 5) / 2,
            clients,
            window: prng.range(1, u64::from(replicated.window)) as usize,
            think_mean: heartbeat_interval / prng.pick(&[1, 2, 4]) * clients as u64 / 2 + 1,
            client_timeout: heartbeat_timeout * prng.range(1, 4) / 2,
            read: prng.pick(&[0, 100, 500]),
            abandon: prng.pick(&[0, 2, 10]),
            ignore_room: prng.chance(200),
            wire: prng.chance(50),
            drift_ppm: prng.pick(&drifts),
            clock_faults: prng.chance(500) && faults.clocks && wrong_clock.is_none(),
            disk: DiskFaults::draw(prng, heartbeat_timeout, every),
            limits,
            replicated,
        }
    }

    /// All machines.
    pub(super) fn hosts(&self) -> usize {
        self.replicas + self.newcomers
    }

    pub(super) fn configs(&self, mutations: vsr_core::Mutations) -> Vec<Config> {
        let members: Vec<_> = (0..self.replicas as u32).map(ReplicaId).collect();
        let config = |id: &ReplicaId| {
            let mut config = Config::new(*id, members.clone());
            config.heartbeat_interval = Duration::from_nanos(self.heartbeat_interval);
            config.heartbeat_timeout = Duration::from_nanos(self.heartbeat_timeout);
            config.idle_heartbeat_interval = self.idle_heartbeat_interval.map(Duration::from_nanos);
            config.limits = self.limits.clone();
            config.log_memory_bytes = self.log_memory_bytes;
            config.segment_bytes =
                if self.earlier_release == Some(id.0 as usize) { 0 } else { self.segment_bytes };
            config.replicated = self.replicated;
            config.probes_links = self.drills;
            config.can_log_results = self.results;
            config.mutations = mutations;
            config.joins = !members.contains(id);
            // Whoever installs a machine takes the latest program.
            config.version =
                self.versions.map_or(0, |(old, new)| if config.joins { new } else { old });
            config
        };
        (0..self.hosts() as u32).map(|id| config(&ReplicaId(id))).collect()
    }
}

/// Faults hide each other: now and then a seed goes without one kind or the other.
fn some_of(prng: &mut Prng, most: Faults) -> Faults {
    let mut without = || prng.chance(150);
    Faults {
        crashes: most.crashes && !without(),
        partitions: most.partitions && !without(),
        pauses: most.pauses && !without(),
        clocks: most.clocks && !without(),
        ..most
    }
}

/// One of `shares`, thousandths of what there may be at most; a message has a thousand thousandths of a
/// chance, no more.
fn share(prng: &mut Prng, most: u64, shares: &[u64]) -> u64 {
    most.min(1000) * prng.pick(shares) / 1000
}
