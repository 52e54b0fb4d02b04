//! The table of all metrics of a replica, and their handles. Each handle is looked up once, because a lookup
//! is too slow to do for every operation.

use metrics::{
    IntoF64, Unit, counter, describe_counter, describe_gauge, describe_histogram, gauge, histogram,
};
use std::{cell::Cell, sync::Arc, time::Duration};
use vsr_core::{GroupId, OpNumber, ReplicaId};

/// The definition of a metric.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
#[non_exhaustive]
pub struct Metric {
    /// The name. It starts with `vsr_`, uses base units, and ends with `_total` for a counter.
    pub name: &'static str,
    /// Whether it is a counter, a gauge or a histogram.
    pub kind: MetricKind,
    /// The metric's additional label, besides those that all metrics of its table have.
    pub label: Option<&'static str>,
    /// The description, which is also the metric's help text.
    pub meaning: &'static str,
}

/// The type of a metric.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
#[non_exhaustive]
pub enum MetricKind {
    /// A value that only increases.
    Counter,
    /// A current value.
    Gauge,
    /// A distribution of durations, in seconds.
    Histogram,
}

impl MetricKind {
    /// Returns the type's name in lower case, such as `counter`.
    #[must_use]
    pub const fn name(self) -> &'static str {
        match self {
            Self::Counter => "counter",
            Self::Gauge => "gauge",
            Self::Histogram => "histogram",
        }
    }
}

/// Recorders may filter by this target, so it does not follow the module's path.
const TARGET: &str = "vsr_actor::observe::meters";

/// The labels that all metrics of a table have.
pub(super) type Labels = Arc<[(&'static str, String)]>;

/// A kind of handle.
pub trait Handle {
    const KIND: MetricKind;
    fn register(name: &'static str, labels: &[(&'static str, String)]) -> Self;
    fn describe(name: &'static str, meaning: &'static str);
}

#[derive(Clone, Debug)]
pub struct Counter(metrics::Counter);

impl Counter {
    pub fn take(&self, count: u64) {
        self.0.increment(count);
    }
}

impl Handle for Counter {
    const KIND: MetricKind = MetricKind::Counter;
    fn register(name: &'static str, labels: &[(&'static str, String)]) -> Self {
        Self(counter!(target: TARGET, name, labels))
    }
    fn describe(name: &'static str, meaning: &'static str) {
        describe_counter!(name, meaning);
    }
}

#[derive(Debug)]
pub struct Gauge(metrics::Gauge);

impl Gauge {
    pub fn take(&self, value: impl IntoF64) {
        self.0.set(value);
    }
}

impl Handle for Gauge {
    const KIND: MetricKind = MetricKind::Gauge;
    fn register(name: &'static str, labels: &[(&'static str, String)]) -> Self {
        Self(gauge!(target: TARGET, name, labels))
    }
    fn describe(name: &'static str, meaning: &'static str) {
        describe_gauge!(name, meaning);
    }
}

#[derive(Clone, Debug)]
pub(crate) struct Histogram(metrics::Histogram);

impl Histogram {
    pub(super) fn take(&self, duration: impl Into<Option<Duration>>) {
        if let Some(duration) = duration.into() {
            self.0.record(duration);
        }
    }

    /// Records `duration` `count` times.
    pub(super) fn take_many(&self, duration: Duration, count: usize) {
        self.0.record_many(duration, count);
    }
}

impl Handle for Histogram {
    const KIND: MetricKind = MetricKind::Histogram;
    fn register(name: &'static str, labels: &[(&'static str, String)]) -> Self {
        Self(histogram!(target: TARGET, name, labels))
    }
    fn describe(name: &'static str, meaning: &'static str) {
        describe_histogram!(name, Unit::Seconds, meaning);
    }
}

/// Handles that differ in one more label; each is registered when it is first needed.
#[derive(Debug)]
pub struct By<K, H> {
    name: &'static str,
    label: &'static str,
    labels: Labels,
    handles: Vec<(K, H)>,
}

impl<K: Copy + PartialEq + Label, H: Handle> By<K, H> {
    pub(super) fn new(name: &'static str, label: &'static str, labels: &Labels) -> Self {
        Self { name, label, labels: labels.clone(), handles: Vec::new() }
    }

    fn of(&mut self, key: K) -> &H {
        let known = self.handles.iter().position(|(known, _)| *known == key);
        let index = known.unwrap_or_else(|| {
            let mut labels = self.labels.to_vec();
            labels.push((self.label, key.label()));
            self.handles.push((key, H::register(self.name, &labels)));
            self.handles.len() - 1
        });
        &self.handles[index].1
    }
}

impl<K: Copy + PartialEq + Label, H: Handle + Clone> By<K, H> {
    /// Returns the handle for `key`, for callers that update it too often to look it up each time.
    pub(super) fn handle(&mut self, key: K) -> H {
        self.of(key).clone()
    }
}

impl<K: Copy + PartialEq + Label> By<K, Counter> {
    pub fn take(&mut self, key: K, count: u64) {
        self.of(key).take(count);
    }
}

impl<K: Copy + PartialEq + Label> By<K, Gauge> {
    pub fn take(&mut self, key: K, value: impl IntoF64) {
        self.of(key).take(value);
    }

    /// Sets these keys to 1 and all others to 0. A key that stays is never 0 in between, so a scrape cannot
    /// reset an alert.
    pub(super) fn keep_only(&mut self, keys: &[K]) {
        self.handles
            .iter()
            .filter(|(key, _)| !keys.contains(key))
            .for_each(|(_, handle)| handle.take(0.0));
        keys.iter().for_each(|key| self.take(*key, 1.0));
    }

    /// Sets all keys but these to NaN, because a series cannot be removed from a recorder.
    pub(super) fn forget_others(&self, keys: &[K]) {
        self.handles
            .iter()
            .filter(|(key, _)| !keys.contains(key))
            .for_each(|(_, handle)| handle.take(f64::NAN));
    }

    /// Sets every known key to `value`.
    pub(super) fn take_all(&self, value: f64) {
        self.handles.iter().for_each(|(_, handle)| handle.take(value));
    }
}

/// The value of a label. There must be few possible values, because each costs memory in the recorder.
pub trait Label {
    fn label(self) -> String;
}

impl Label for &'static str {
    fn label(self) -> String {
        self.to_owned()
    }
}

impl Label for ReplicaId {
    fn label(self) -> String {
        self.0.to_string()
    }
}

/// The link between two replicas.
impl Label for (ReplicaId, ReplicaId) {
    fn label(self) -> String {
        format!("{}-{}", self.0, self.1)
    }
}

/// Converts an op-number to the value of a gauge.
pub(super) fn number(op: OpNumber) -> f64 {
    op.0 as f64
}

/// Detects whether a recorder is installed: a handle converts its value only if there is one.
struct Asked<'a> {
    value: f64,
    asked: &'a Cell<bool>,
}

impl IntoF64 for Asked<'_> {
    fn into_f64(self) -> f64 {
        self.asked.set(true);
        self.value
    }
}

macro_rules! handle {
    ($handle:ident, $name:expr, $labels:expr) => {
        $handle::register($name, &**$labels)
    };
    ($handle:ident, $name:expr, $labels:expr, $label:literal, $key:ty) => {
        By::<$key, $handle>::new($name, $label, $labels)
    };
}

macro_rules! handle_type {
    ($handle:ident) => { $handle };
    ($handle:ident, $key:ty) => { By<$key, $handle> };
}

/// Generates the table and the handles from one list, so that they cannot differ.
macro_rules! meters {
    (
        $(#[doc = $about:literal])+ $vis:vis $struct:ident in $table:ident;
        $($(#[doc = $meaning:literal])+ $name:ident: $handle:ident $(by $label:literal: $key:ty)?;)+
    ) => {
        $(#[doc = $about])+
        #[derive(Debug)]
        $vis struct $struct {
            $($(#[doc = $meaning])+ $vis $name: handle_type!($handle $(, $key)?),)+
        }

        impl $struct {
            /// Registers the metrics with the current recorder.
            $vis fn register(labels: &Labels) -> Self {
                $($handle::describe(concat!("vsr_", stringify!($name)), concat!($($meaning),+).trim_ascii());)+
                Self {
                    $($name: handle!($handle, concat!("vsr_", stringify!($name)), labels $(, $label, $key)?),)+
                }
            }
        }

        /// The definitions of all metrics, ordered by topic.
        pub static $table: &[Metric] = &[
            $(Metric {
                name: concat!("vsr_", stringify!($name)),
                kind: <$handle as Handle>::KIND,
                label: [$(Some($label),)? None][0],
                meaning: concat!($($meaning),+).trim_ascii(),
            },)+
        ];
    };
}

pub(super) use {handle, handle_type, meters};

impl Meters {
    /// Registers the metrics with the current recorder, and returns whether there is one.
    pub(super) fn new(group: GroupId, replica: ReplicaId) -> (Self, bool) {
        let labels: Labels =
            Arc::new([("group", group.0.to_string()), ("replica", replica.0.to_string())]);
        let meters = Self::register(&labels);
        let asked = Cell::new(false);
        meters.up.take(Asked { value: 1.0, asked: &asked });
        (meters, asked.get())
    }

    /// Resets the gauges that only apply to a running replica. The log positions keep their last values.
    pub(super) fn end(&self) {
        let Self {
            up, ready, is_primary, storage_stalled, reads_waiting, requests_waiting, ..
        } = self;
        for gauge in [up, ready, is_primary, storage_stalled, reads_waiting, requests_waiting] {
            gauge.take(0.0);
        }
        self.status.take_all(0.0);
        self.peer_up.take_all(0.0);
        self.peer_in_flight_bytes.take_all(0.0);
        self.link_missing.take_all(0.0);
        self.tolerated_failures.take(f64::NAN);
        self.forget_acknowledgements();
    }

    /// Clears the acknowledgements at the end of a view, so that stale values do not trigger the lag alert.
    pub(super) fn forget_acknowledgements(&self) {
        self.peer_acknowledged_number.take_all(f64::NAN);
    }
}

meters! {
    /// The metrics of one replica.
    pub(crate) Meters in METRICS;

    /// 1 while the replica is running, 0 after it has stopped.
    up: Gauge;
    /// 1 while the replica can promptly serve a write and a linearizable read, otherwise 0. The same as
    /// `Status::is_ready`.
    ready: Gauge;
    /// How many more voters can fail before the group becomes unavailable, taking missing links between
    /// backups into account. NaN while no primary is known.
    tolerated_failures: Gauge;
    /// 1 while two voters, such as `R1-R2`, both reach the primary but not each other, and 0 afterwards.
    link_missing: Gauge by "link": (ReplicaId, ReplicaId);
    /// The number of voting members.
    voters: Gauge;
    /// 1 for the replica's current status, 0 for its earlier ones.
    status: Gauge by "status": &'static str;
    /// The view-number, with the epoch in its upper 32 bits. It loses precision from epoch 2097152, so prefer
    /// `vsr_epoch` and `vsr_view_in_epoch`.
    view: Gauge;
    /// The epoch of the view: 4 in `e4v7`.
    epoch: Gauge;
    /// The number of the view within its epoch: 7 in `e4v7`.
    view_in_epoch: Gauge;
    /// 1 while the replica is the primary of a started view and has not stepped down, otherwise 0.
    is_primary: Gauge;
    /// The op-number, which is the position of the last operation in the log.
    op_number: Gauge;
    /// The commit-number, which is the highest op known to be committed.
    commit_number: Gauge;
    /// The highest op that the state machine has applied.
    applied_number: Gauge;
    /// The op of the latest durable snapshot.
    snapshot_number: Gauge;
    /// Operations held in the log.
    log_operations: Gauge;
    /// Memory of the trimmed entries that are kept for replicas that are catching up or unreachable.
    catch_up_bytes: Gauge;
    /// The value of `vsr_catch_up_bytes` above which a transfer to another replica starts again.
    catch_up_limit_bytes: Gauge;
    /// The replicated time of the last operation that this replica knows of, in seconds since 1970.
    replicated_unix_time: Gauge;
    /// Open sessions.
    sessions: Gauge;
    /// Pending reads that bypass the log.
    reads_waiting: Gauge;
    /// Clients that still had requests queued when the replica last read its mailboxes.
    requests_waiting: Gauge;
    /// On the primary, the highest op that each backup has acknowledged. Subtract it from `vsr_op_number` to
    /// get the lag. NaN on other replicas.
    peer_acknowledged_number: Gauge by "peer": ReplicaId;

    /// Times this replica became primary.
    leaderships_total: Counter;
    /// The length of each period as primary.
    leadership_duration_seconds: Histogram;

    /// Requests received from local clients, including retries.
    requests_total: Counter;
    /// Time from the arrival of a request at this replica to its reply.
    request_duration_seconds: Histogram;
    /// Requests that this replica answered with an error, by reason. Clients retry most of them.
    request_exceptions_total: Counter by "reason": &'static str;
    /// Requests that the protocol refused, by reason, including those forwarded by other replicas.
    requests_refused_total: Counter by "reason": &'static str;
    /// Duplicates of requests that were already executed.
    requests_duplicate_total: Counter;
    /// Requests that arrived before an earlier one of their session.
    requests_held_total: Counter;
    /// Requests forwarded to the primary.
    requests_forwarded_total: Counter;
    /// Requests whose number was already used for a different operation.
    requests_conflicting_total: Counter;

    /// Entries proposed.
    prepares_sent_total: Counter;
    /// Proposed entries received.
    prepares_received_total: Counter;
    /// Acknowledgements sent.
    prepare_oks_sent_total: Counter;
    /// Acknowledgements counted.
    prepare_oks_received_total: Counter;
    /// Commit messages sent, each to all backups.
    commits_sent_total: Counter;
    /// Commit messages received.
    commits_received_total: Counter;
    /// Retransmissions of entries.
    retransmissions_total: Counter;
    /// Messages dropped, by reason.
    messages_ignored_total: Counter by "reason": &'static str;

    /// Status changes.
    status_changes_total: Counter;
    /// Changes of the view-number.
    view_number_changes_total: Counter;
    /// Role changes between primary and backup.
    role_changes_total: Counter;
    /// Operations that this replica learned are committed.
    operations_committed_total: Counter;

    /// Membership changes that this replica took part in.
    epochs_total: Counter;
    /// Membership changes completed, which means that a quorum entered the new epoch.
    epochs_formed_total: Counter;
    /// Times a new replica asked to join the group.
    outsiders_heard_total: Counter;
    /// Times this primary handed its role to a chosen replica.
    roles_given_total: Counter;
    /// Reports that a replica of a rival group is running in this cluster.
    rivals_heard_total: Counter;
    /// Reports that a member of the group that this forced group replaces is still running.
    predecessors_heard_total: Counter;

    /// View changes started.
    view_changes_started_total: Counter;
    /// Views that started on this replica.
    view_changes_total: Counter;
    /// Time from leaving a view until a later one started on this replica.
    view_change_duration_seconds: Histogram;
    /// Votes for a view change that this replica cast.
    view_change_votes_cast_total: Counter;
    /// Votes for a view change that this replica withdrew.
    view_change_votes_cancelled_total: Counter;
    /// Votes for a view change received from other replicas.
    view_change_votes_received_total: Counter;
    /// Times this replica stepped down as primary.
    abdications_total: Counter;
    /// Times this primary handed over before shutting down.
    hand_overs_total: Counter;
    /// Logs sent to the primary of a new view.
    do_view_changes_sent_total: Counter;
    /// Times that sending the log was delayed by a lease.
    logs_withheld_total: Counter;
    /// Logs received as the primary of a new view.
    do_view_changes_received_total: Counter;
    /// Logs chosen for a new view.
    view_change_logs_chosen_total: Counter;
    /// Announcements of new views sent, one for each backup.
    start_views_sent_total: Counter;
    /// Announcements of new views received.
    start_views_received_total: Counter;
    /// Logs adopted from newer views.
    views_installed_total: Counter;

    /// Operations passed to the state machine.
    operations_started_total: Counter;
    /// Time the state machine took per operation. This is the mean of each committed batch, unless an
    /// observer or subscriber receives TRACE events.
    operation_duration_seconds: Histogram;
    /// Operations that could not be applied. Such a failure stops the replica.
    operation_exceptions_total: Counter;
    /// Duration of those iterations of the replica's loop that took at least 1 ms. The replica neither sends
    /// nor receives heartbeats during an iteration.
    long_turn_duration_seconds: Histogram;
    /// Slow callbacks, by name.
    callbacks_slow_total: Counter by "callback": &'static str;

    /// State transfer requests sent.
    state_requests_sent_total: Counter;
    /// State transfer requests received.
    state_requests_received_total: Counter;
    /// Batches of log entries sent in state transfers.
    state_entries_sent_total: Counter;
    /// Batches of log entries received and used in state transfers.
    state_entries_received_total: Counter;
    /// Snapshot chunks sent.
    snapshot_pieces_sent_total: Counter;
    /// Snapshot chunks received and stored.
    snapshot_pieces_received_total: Counter;
    /// Received snapshots that failed verification, by reason.
    snapshots_discarded_total: Counter by "reason": &'static str;
    /// Snapshot chunks that were not sent because they could not be read.
    snapshot_pieces_unreadable_total: Counter;
    /// Received snapshots that could not be stored.
    snapshots_not_kept_total: Counter;
    /// Snapshots from other replicas installed.
    snapshots_installed_total: Counter;
    /// Times that another replica had to start its catch-up again, because clients wrote too much meanwhile.
    catch_ups_abandoned_total: Counter;

    /// Snapshots started.
    snapshots_begun_total: Counter;
    /// Snapshots and backups for which operations waited longer than `slow_callback`.
    snapshots_slow_total: Counter;
    /// Snapshots taken.
    snapshots_taken_total: Counter;
    /// Total bytes of the snapshots taken.
    snapshot_bytes_total: Counter;
    /// Time from freezing the state until the snapshot is written.
    snapshot_duration_seconds: Histogram;
    /// Snapshots skipped because the previous one was not durable yet, or a new epoch was starting.
    snapshots_skipped_total: Counter;
    /// Snapshots that could not be written.
    snapshots_failed_total: Counter;
    /// Times the log was trimmed.
    log_trims_total: Counter;

    /// Entries appended to the log.
    entries_appended_total: Counter;
    /// Times uncommitted entries were replaced by those of another view.
    log_conflicts_total: Counter;
    /// Times a quorum acknowledged a higher op.
    quorums_reached_total: Counter;

    /// Heartbeats sent, which are `Commit` messages that the timer triggers.
    heartbeats_sent_total: Counter;
    /// Heartbeats received, which are `Commit` messages newer than the primary's previous message.
    heartbeats_received_total: Counter;
    /// Times the primary timed out.
    primary_timeouts_total: Counter;
    /// Times this primary found its clock far ahead of replicated time.
    clocks_ahead_total: Counter;
    /// Times this primary found its clock far behind replicated time.
    clocks_behind_total: Counter;
    /// Times replicated time jumped ahead after a pause of the group.
    time_skips_total: Counter;

    /// Recovery rounds started.
    recoveries_started_total: Counter;
    /// Recovery requests received from replicas that lost their logs.
    recovery_requests_received_total: Counter;
    /// Responses to recovery requests received.
    recovery_responses_received_total: Counter;
    /// Times a recovery determined which log it needs.
    recovery_targets_total: Counter;
    /// Recoveries completed.
    recoveries_total: Counter;
    /// Times this replica found that its storage had lost acknowledged entries.
    rollbacks_total: Counter;
    /// Times this replica found that too many replicas have lost their logs.
    memory_losses_proven_total: Counter;
    /// Times the state of another replica differed from this one's.
    digests_differ_total: Counter;

    /// Sessions opened.
    sessions_registered_total: Counter;
    /// Sessions evicted.
    sessions_evicted_total: Counter;
    /// Confirmation rounds started for reads.
    read_rounds_total: Counter;
    /// Reads served, or given a read index, under a lease.
    leased_reads_total: Counter;
    /// Responses to this primary's read probes.
    read_probe_oks_received_total: Counter;
    /// Read indexes received from the primary.
    read_indexes_received_total: Counter;
    /// Reads refused, by reason.
    reads_refused_total: Counter by "reason": &'static str;

    /// Traced requests received from local clients.
    traced_requests_total: Counter;
    /// Traced requests that backups forwarded to this replica.
    traced_forwards_total: Counter;
    /// Traced operations executed.
    traced_commits_total: Counter;

    /// 1 while this replica or its primary receives messages from the peer, otherwise 0. NaN once the peer is
    /// no longer a member.
    peer_up: Gauge by "peer": ReplicaId;
    /// Bytes of entries, snapshots and requests that were sent to a peer, and that it has not confirmed.
    peer_in_flight_bytes: Gauge by "peer": ReplicaId;
    /// The limit for `vsr_peer_in_flight_bytes`, which follows the measured rate of the link.
    peer_window_bytes: Gauge by "peer": ReplicaId;
    /// Bytes of entries, snapshots and requests that were sent to a peer again.
    peer_resent_bytes_total: Counter by "peer": ReplicaId;
    /// Times a peer became unreachable.
    peers_lost_total: Counter;

    /// Flushes (fsync) of the log.
    storage_flushes_total: Counter;
    /// Bytes flushed to the log.
    storage_flushed_bytes_total: Counter;
    /// Duration of each flush of the log.
    storage_flush_duration_seconds: Histogram;
    /// 1 while the storage waits for disk space, memory or file descriptors, otherwise 0.
    storage_stalled: Gauge;
    /// Times the storage stalled.
    storage_stalls_total: Counter;
    /// Times the storage found and handled something unexpected.
    storage_notices_total: Counter;

    /// Times the replica started.
    replica_starts_total: Counter;
    /// Times the replica stopped, by reason: `shutdown`, `failure` or `abort`.
    replica_ends_total: Counter by "reason": &'static str;
    /// Times the replica committed itself to an initial membership.
    bound_total: Counter;
    /// Times the replica saw its group form.
    formed_total: Counter;
    /// Peer messages, client requests and reads taken from the mailboxes.
    mailbox_messages_total: Counter;
}
