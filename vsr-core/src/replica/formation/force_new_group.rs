//! Starts a new history from one replica's data: a force, a restore or a seed (rule R10).
//!
//! The host executes the log to its end, and the resulting state is the first snapshot of a new group of one.
//! That group gets a random [`History`]. It reuses no op-number that the old group may have given out, and
//! forgets all sessions, because the old group may have answered requests that this replica never saw.

use super::restored::{restore_log, restore_replicated};
use crate::{
    config::{Config, ReplicatedLimits},
    effect::{Entries, Write},
    entry::Entry,
    heads::Origin,
    history::History,
    id::{EpochNumber, Hash, Incarnation, OpNumber, ReplicaId, ViewNumber, WriteId},
    input::{LogState, Restored},
    log::Point,
    membership::{Member, Membership, Record},
    membership_extras::Extras,
    mutation::{Mutation, RuleSwitch},
    rng::Rng,
    session::{Begin, Sessions},
    snapshot::{Replicated, Snapshot},
    stop::StartError,
};
use alloc::{
    boxed::Box,
    sync::Arc,
    vec,
    vec::{IntoIter, Vec},
};
use core::ops::Range;
use xxhash_rust::xxh3::xxh3_128;

/// A forced group skips this many epochs, so that its views are above any that its predecessor may have
/// reached.
const EPOCHS_LEFT_OUT: u64 = 1 << 16;

/// A new history skips this many op-numbers, so that it reuses no session id and no op-number that a reader
/// may wait for.
const OPS_LEFT_OUT: u64 = 1 << 40;

/// The surviving data of one replica, from which a new group can be created.
///
/// Restore the state machine from the [snapshot](Self::snapshot), if there is one, and apply every
/// [run](Self::next_run). Then [`found`](Self::found) returns the first write for a new storage.
#[derive(Clone, Debug)]
pub struct Remains {
    record: Record,
    membership: Membership,
    snapshot: Option<Arc<Snapshot>>,
    sessions: Sessions,
    entries: IntoIter<Entry>,
    /// The rest of a partly executed entry.
    rest: Option<(Entry, usize)>,
    end: Point,
    /// The state machine version of the last run, or of the snapshot.
    version: u32,
    /// Whether the last run consists of results.
    logs_results: bool,
    /// Whether there was no previous group.
    is_empty: bool,
    /// Whether a request was skipped because its session is not in the table.
    has_missed_session: bool,
}

/// Why a new group cannot be created from a storage.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
#[non_exhaustive]
pub enum RemainsError {
    /// The storage never belonged to a group.
    #[error("this storage never belonged to a group: use the storage of a member")]
    NeverUsed,
    /// The storage has a record, but its log is lost.
    #[error(
        "the log in this storage is lost or damaged: use another replica of the group that still has its log"
    )]
    LogLost,
    /// A forced group of an earlier release has stopped the replica, and overwritten its own
    /// group's limits.
    #[error(
        "a forced group has stopped this replica, and its log cannot be replayed because the limits of its own group are unknown: use another replica of that group, or a backup"
    )]
    LimitsUnknown,
    /// The contents of the storage are inconsistent.
    #[error(transparent)]
    Broken(#[from] StartError),
}

/// Returns the membership to which the log of a removed replica belongs. The record holds
/// `removed`, the membership that excluded it, which may be of another history or have a later
/// version than its data.
fn own_membership(record: &Record, removed: Membership, logged: Option<Membership>) -> Membership {
    let own = logged.unwrap_or_else(|| Membership {
        members: vec![Member { id: record.replica, incarnation: record.incarnation }],
        limits: ReplicatedLimits { extras: Extras::NONE, ..removed.limits },
        ..Membership::default()
    });

    let is_same_history =
        removed.history() == own.history() && removed.epoch.0 < own.epoch.0 + EPOCHS_LEFT_OUT / 2;
    // A force must name the later members of its own history, so that they stop.
    if is_same_history && removed.epoch > own.epoch {
        Membership { limits: own.limits, version: own.version, ..removed }
    } else {
        own
    }
}

impl Remains {
    /// Takes the contents of a storage. The whole log is used, including entries that were not known to be
    /// committed.
    ///
    /// # Errors
    /// Returns an error if the storage was never used, has lost its log, or is inconsistent.
    pub fn new(restored: Restored) -> Result<Self, RemainsError> {
        let Restored { record, snapshot, entries, log, .. } = restored;
        let mut record = record.ok_or(RemainsError::NeverUsed)?;
        let mut membership = record.membership.clone().ok_or(RemainsError::NeverUsed)?;
        if log == LogState::Lost {
            return Err(RemainsError::LogLost);
        }

        let mut are_limits_in_doubt = false;
        if record.is_removed() {
            let in_snapshot = snapshot.as_ref().and_then(|snapshot| snapshot.membership());
            let logged = entries
                .iter()
                .filter_map(Entry::decides)
                .chain(in_snapshot)
                .max_by_key(|membership| membership.epoch);
            // Release 34a88bf announced a force with the default limits, whatever those of the group were.
            are_limits_in_doubt = logged.is_none()
                && membership.since.0 == 0
                && membership.limits == ReplicatedLimits::default();
            membership = own_membership(&record, membership, logged);
            record.membership = Some(membership.clone());
        }

        let base = snapshot.as_ref().map_or(Point::default(), |snapshot| snapshot.point());
        let end = restore_log(base, entries.clone())?.end();
        let (sessions, at_start) = match &snapshot {
            Some(snapshot) => {
                let replicated = restore_replicated(snapshot, Some(&membership))?;
                (replicated.sessions, replicated.membership)
            }
            None if entries.is_empty() => (Sessions::new(membership.limits), membership.clone()),
            None => (Sessions::new(membership.limits), Membership::default()),
        };

        let entries: Vec<Entry> =
            entries.into_iter().filter(|entry| entry.first() > base.op).collect();
        let remains = Self {
            record,
            membership,
            snapshot,
            sessions,
            entries: entries.into_iter(),
            rest: None,
            end,
            version: at_start.version,
            logs_results: at_start.logs_results(),
            is_empty: false,
            has_missed_session: false,
        };

        // A replay with the wrong limits could evict sessions that the group kept, and silently
        // skip their requests.
        if are_limits_in_doubt && remains.clone().misses_a_session() {
            return Err(RemainsError::LimitsUnknown);
        }
        Ok(remains)
    }

    fn misses_a_session(mut self) -> bool {
        while self.next_run().is_some() {}
        self.has_missed_session
    }

    /// Returns the starting point of a seeded group: no log and no predecessor, with the cluster, limits and
    /// version of `config`.
    #[must_use]
    pub fn empty(config: &Config) -> Self {
        let mut limits = config.replicated;
        limits.extras.logs_results = config.can_log_results;
        let membership = Membership { limits, version: config.version, ..Membership::default() };

        let record = Record {
            cluster: config.cluster,
            group: config.group,
            replica: config.replica,
            incarnation: Incarnation(0),
            membership: Some(membership.clone()),
            formed: true,
            view: ViewNumber(0),
            log_view: ViewNumber(0),
            start_op: OpNumber(0),
        };

        Self {
            record,
            membership,
            snapshot: None,
            sessions: Sessions::new(config.replicated),
            entries: Vec::new().into_iter(),
            rest: None,
            end: Point::default(),
            version: config.version,
            logs_results: config.can_log_results,
            is_empty: true,
            has_missed_session: false,
        }
    }

    /// Continues the log with one entry, once all runs before it were taken. The data then ends at `through`,
    /// which may be inside that entry.
    ///
    /// # Errors
    /// Returns an error if the entry is damaged, does not follow the previous one, or lacks `through`.
    #[doc(hidden)]
    pub fn extend(&mut self, entry: Entry, through: OpNumber) -> Result<(), RemainsError> {
        assert!(self.rest.is_none() && self.entries.len() == 0, "the earlier runs were taken");

        let follows = entry.first() == self.end.op.next() && entry.parent() == self.end.hash;
        if !follows || !entry.is_intact() || !(entry.first()..=entry.last()).contains(&through) {
            let what = "the entry does not follow the one before it";
            return Err(StartError::Broken { at: entry.first(), what }.into());
        }

        let timestamp = entry.timestamp((through.0 - entry.first().0) as usize);
        self.end = Point { op: through, hash: entry.hash(), timestamp };
        self.rest = Some((entry, 0));
        Ok(())
    }

    /// Takes the membership that an entry of [`extend`](Self::extend) has decided. The new group gets its
    /// version and its limits.
    #[doc(hidden)]
    pub fn reconfigure(&mut self, next: Membership) {
        self.record.membership = Some(next.clone());
        self.membership = next;
    }

    /// Keeps the new group from contacting the old members at their stored addresses. After a restore, those may
    /// belong to a group that is still in service.
    #[doc(hidden)]
    pub fn forget_addresses(&mut self) {
        self.membership.places.clear();
    }

    /// Returns the record of the old replica.
    #[must_use]
    pub fn record(&self) -> &Record {
        &self.record
    }

    /// Returns the snapshot that the log continues from, if any.
    #[must_use]
    pub fn snapshot(&self) -> Option<&Arc<Snapshot>> {
        self.snapshot.as_ref()
    }

    /// Returns the op-number of the last operation in the log.
    #[must_use]
    pub fn op(&self) -> OpNumber {
        self.end.op
    }

    /// Returns the version of the state machine that must execute the most recent [run](Self::next_run).
    /// Before the first run, this is the snapshot's version (rule R14).
    #[must_use]
    pub fn version(&self) -> u32 {
        self.version
    }

    /// Returns whether the most recent [run](Self::next_run) consists of results rather than requests.
    #[must_use]
    pub fn logs_results(&self) -> bool {
        self.logs_results
    }

    /// Returns the next operations that the state machine must apply, or `None` at the end of the log.
    pub fn next_run(&mut self) -> Option<(Entry, Range<usize>)> {
        loop {
            let (entry, from) = self.rest.take().or_else(|| Some((self.entries.next()?, 0)))?;
            let len = entry.len().min((self.end.op.0 + 1 - entry.first().0) as usize);

            // A run is a stretch of operations that the state machine executes. `executes` updates
            // the session table, so it is called exactly once for each operation.
            let Some(begin) = (from..len).find(|index| self.executes(&entry, *index)) else {
                continue;
            };

            let skipped = (begin + 1..len).find(|index| !self.executes(&entry, *index));
            self.rest = skipped.map(|skipped| (entry.clone(), skipped + 1));
            let end = skipped.unwrap_or(len);
            return Some((entry, begin..end));
        }
    }

    /// Updates the session table as a commit would, and returns whether the state machine must execute the
    /// operation (rule H3).
    fn executes(&mut self, entry: &Entry, index: usize) -> bool {
        match entry.origin(index) {
            Origin::Change => {
                if let Some(next) = entry.decides() {
                    (self.version, self.logs_results) = (next.version, next.logs_results());
                }
                false
            }
            Origin::Tick => true,
            Origin::Register { client } => {
                self.sessions.register(client, entry.op(index));
                false
            }
            Origin::Request { session, request, acked_below, checksum } => {
                let begun =
                    self.sessions.begin(session, request, acked_below, checksum, entry.op(index));
                self.has_missed_session |= matches!(begun, Begin::NoSession);
                matches!(begun, Begin::Execute)
            }
        }
    }

    /// Returns the last operation of the data from which a group was [founded](Self::found), given its first snapshot's.
    #[doc(hidden)]
    #[must_use]
    pub fn op_before_founding(first: OpNumber) -> OpNumber {
        OpNumber(first.0.saturating_sub(OPS_LEFT_OUT))
    }

    /// Returns the first write of an empty storage, which makes the replica of `config` a group of one.
    /// `state` is the state after the last [run](Self::next_run).
    ///
    /// If `config` names the old group's cluster, the new group is its successor: old members stop when they
    /// learn of it. The host must then wait until any lease of the last primary is over. With another cluster
    /// the old group is not affected. `_unix` is ignored.
    ///
    /// # Panics
    /// Panics if [`next_run`](Self::next_run) has operations left.
    #[must_use]
    pub fn found(mut self, config: &Config, _unix: u64, state: impl Into<crate::State>) -> Write {
        assert!(self.next_run().is_none(), "the state is that after all operations");

        // With a new incarnation, the old members cannot mistake this storage for one of theirs.
        let mut identities = Rng::new(config.identity_seed.unwrap_or(config.seed));
        let boot = identities.next();
        let mut incarnation = Incarnation(identities.next());
        let Self { membership: former, end, .. } = self;
        let same_cluster = config.mutated(Mutation::ForceSameCluster);
        let cluster = if same_cluster { self.record.cluster } else { config.cluster };
        let is_successor = cluster == self.record.cluster && !self.is_empty;

        // A successor names its predecessor, so that the old members stop when they learn of it
        // (rule R10).
        let mut limits = former.limits;
        limits.extras.set_history(Some(
            if is_successor && !config.switched_off(RuleSwitch::ForceWithoutPredecessor) {
                former.forced_history(identities.next(), self.record.incarnation)
            } else {
                History::new(identities.next())
            },
        ));

        let mut epoch =
            EpochNumber(former.epoch.0 + if is_successor { EPOCHS_LEFT_OUT } else { 1 });
        let mut since = OpNumber(end.op.0 + OPS_LEFT_OUT);
        if config.mutated(Mutation::ForceSameLife) {
            incarnation = self.record.incarnation;
        }
        if config.mutated(Mutation::ForceSameOps) {
            since = end.op.next();
        }
        if config.mutated(Mutation::ForceNextEpoch) {
            epoch = EpochNumber(former.epoch.0 + 1);
        }

        // The skipped op-numbers have no entries, so the hash chain continues from a hash of the
        // old end and the new identity.
        let mut chain = [0; 32];
        chain[..16].copy_from_slice(&end.hash.0.to_le_bytes());
        chain[16..24].copy_from_slice(&incarnation.0.to_le_bytes());
        chain[24..].copy_from_slice(&since.0.to_le_bytes());
        let since_hash = Hash(xxh3_128(&chain));

        // A successor keeps the addresses of the old members, so that it can contact them while it has one
        // voter.
        let known = former.everybody().map(|member| member.id).chain([config.replica]);
        let place = |id: ReplicaId| (id, former.place(id).cloned().unwrap_or_default());
        let mut places: Vec<_> = known.filter(|_| is_successor).map(place).collect();
        places.sort_by_key(|(id, _)| *id);
        places.dedup_by_key(|(id, _)| *id);

        let membership = Membership {
            epoch,
            members: vec![Member { id: config.replica, incarnation }],
            limits,
            learners: Vec::new(),
            since,
            since_hash,
            places,
            version: former.version,
        };

        // The sessions are dropped, because the old group may have answered requests that this
        // replica never saw.
        let at = Point { op: since, hash: since_hash, timestamp: end.timestamp };
        let sessions = Sessions::new(former.limits);
        let replicated = Replicated { membership: membership.clone(), sessions, replies: 0 };
        let view = ViewNumber::first_of(epoch);

        let record = Record {
            cluster,
            group: config.group,
            replica: config.replica,
            incarnation,
            membership: Some(membership),
            formed: true,
            view,
            log_view: view,
            start_op: since,
        };

        Write {
            id: WriteId { boot, sequence: 1 },
            record: Some(Box::new(record)),
            reset: false,
            snapshot: Some(Arc::new(Snapshot::new(at, replicated.encode(), state.into()))),
            truncate_above: None,
            entries: Entries::new(),
            trim_through: None,
            commit: since,
        }
    }
}
