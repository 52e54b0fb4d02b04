//! The table of all events of a replica. The tables in docs/reference/telemetry.md are generated from it.

use super::{
    common::Lazy,
    definition::{Definition, FieldDefinition},
    macros::{table, traced},
    meters::{Meters, number},
    value::{Field, Role, SpanId, TraceId, Value},
};
use std::time::Duration;
use tracing::Level;
use vsr_core::{
    Asked, ClientId, Ignored, MessageName, OpNumber, Refusal, ReplicaId, RequestNumber, SessionId,
    StatusName, ViewNumber,
};

// A row has: the description, the variant, the level, the name, the corresponding event of the Elixir
// library, the fields, and the metrics. INFO and above is for operators, DEBUG is for troubleshooting, and
// TRACE is for events that occur with every operation or heartbeat. The live page and `vsr-kv top` show the
// first clause of a description, so it must stand alone.
table! {
    /// An event of a replica, with its specific fields. The fields that all events share are in
    /// [`Common`](crate::observe::Common).
    Event<'a> in EVENTS, Meters, |common: &Lazy<'_>| {
        group = common.get().group.plain(),
        node_id = common.get().node_id.plain(),
        view_number = common.get().view_number.plain(),
        status = common.get().status.plain(),
        is_primary = common.get().is_primary,
        cluster_size = common.get().cluster_size.plain(),
        op_number = common.get().op_number.plain(),
        commit_number = common.get().commit_number.plain(),
    }
    "vsr::leadership" {
        /// This replica became primary.
        LeadershipStarted INFO "vsr.leadership.start" for "leadership start"
            { view: ViewNumber } [leaderships_total(1)];
        /// This replica is no longer primary. `duration` is how long it was primary.
        LeadershipStopped INFO "vsr.leadership.stop" for "leadership stop"
            { view: ViewNumber, duration: Duration } [leadership_duration_seconds(*duration)];
    }
    "vsr::protocol" {
        /// Received a request from a local client. It may be a retry.
        RequestStarted TRACE "vsr.protocol.client_request.start" for "protocol client_request start"
            { session: SessionId, request: RequestNumber } [requests_total(1)];
        /// Replied to a local client whose request was executed.
        RequestStopped TRACE "vsr.protocol.client_request.stop" for "protocol client_request stop"
            { session: SessionId, request: RequestNumber, duration: Duration } [request_duration_seconds(*duration)];
        /// Refused a request of a local client, or has no reply for it. The client retries if the error is
        /// temporary.
        RequestFailed DEBUG "vsr.protocol.client_request.exception" for "protocol client_request exception"
            { session: SessionId, request: RequestNumber, reason: &'static str, duration: Duration }
            [request_exceptions_total(*reason, 1)];
        /// Proposed an entry to all backups.
        PrepareSent TRACE "vsr.protocol.prepare.sent" for "protocol prepare sent"
            { first: OpNumber, last: OpNumber, commit: OpNumber } [prepares_sent_total(1)];
        /// Received a proposed entry from the primary.
        PrepareReceived TRACE "vsr.protocol.prepare.received" for "protocol prepare received"
            { from: ReplicaId, first: OpNumber, last: OpNumber, commit: OpNumber } [prepares_received_total(1)];
        /// Sent an acknowledgement to the primary.
        PrepareOkSent TRACE "vsr.protocol.prepare_ok.sent" for "protocol prepare_ok sent"
            { to: ReplicaId, op: OpNumber } [prepare_oks_sent_total(1)];
        /// Counted an acknowledgement from a backup.
        PrepareOkReceived TRACE "vsr.protocol.prepare_ok.received" for "protocol prepare_ok received"
            { from: ReplicaId, op: OpNumber }
            [prepare_oks_received_total(1), peer_acknowledged_number(*from, number(*op))];
        /// Sent the commit-number to all backups, without an entry.
        CommitSent TRACE "vsr.protocol.commit.sent" for "protocol commit sent"
            { commit: OpNumber } [commits_sent_total(1)];
        /// Received the commit-number from the primary, without an entry.
        CommitReceived TRACE "vsr.protocol.commit.received" for "protocol commit received"
            { from: ReplicaId, commit: OpNumber } [commits_received_total(1)];
        /// Resent entries to a backup that has not acknowledged them.
        Retransmitted TRACE "vsr.protocol.prepare.retransmitted"
            { to: ReplicaId, after: OpNumber } [retransmissions_total(1)];
        /// Forwarded requests to the primary.
        RequestsForwarded TRACE "vsr.protocol.request.forwarded"
            { to: ReplicaId, requests: usize } [requests_forwarded_total(*requests as u64)];
        /// Held back a request that arrived before an earlier one of its session.
        RequestHeld TRACE "vsr.protocol.request.held"
            { of: Asked } [requests_held_total(1)];
        /// Received a request that was already executed.
        RequestDuplicate TRACE "vsr.protocol.request.duplicate"
            { of: Asked } [requests_duplicate_total(1)];
        /// The protocol refused a request, from a local client or from a client of another replica.
        RequestRefused TRACE "vsr.protocol.request.refused"
            { of: Asked, reason: Refusal } [requests_refused_total(reason.name(), 1)];
        /// A client used the same request number for two different operations.
        RequestConflict WARN "vsr.protocol.request.conflict"
            { of: Asked } [requests_conflicting_total(1)];
        /// Dropped a message.
        MessageIgnored DEBUG "vsr.protocol.message.ignored"
            { from: ReplicaId, message: MessageName, reason: Ignored } [messages_ignored_total(reason.name(), 1)];
    }
    "vsr::state" {
        /// The replica's status changed.
        StatusChanged DEBUG "vsr.state.status_change" for "state status_change"
            { old_status: StatusName, new_status: StatusName } [status_changes_total(1)];
        /// The view-number changed.
        ViewNumberChanged DEBUG "vsr.state.view_change" for "state view_change"
            { old_view: ViewNumber, new_view: ViewNumber } [view_number_changes_total(1)];
        /// The replica became primary, or stopped being primary.
        RoleChanged DEBUG "vsr.state.role_change" for "state role_change"
            { old_role: Role, new_role: Role } [role_changes_total(1)];
        /// The commit-number advanced.
        CommitAdvanced TRACE "vsr.state.commit_advance" for "state commit_advance"
            { operations_committed: u64, old_commit_number: OpNumber, new_commit_number: OpNumber }
            [operations_committed_total(*operations_committed)];
    }
    "vsr::view_change" {
        /// Started a view change. The log is frozen until the new view starts.
        ViewChangeStarted DEBUG "vsr.view_change.start" for "view_change start"
            { old_view: ViewNumber, new_view: ViewNumber } [view_changes_started_total(1)];
        /// Voted for a view change.
        VoteCast DEBUG "vsr.view_change.vote_cast"
            { view: ViewNumber } [view_change_votes_cast_total(1)];
        /// Withdrew the vote for a view change, because the primary is reachable again.
        VoteCancelled DEBUG "vsr.view_change.vote_cancelled"
            { view: ViewNumber } [view_change_votes_cancelled_total(1)];
        /// Received another replica's vote for a view change.
        VoteReceived DEBUG "vsr.view_change.vote_received" for "view_change vote_received"
            { from: ReplicaId, view: ViewNumber, total_votes: usize } [view_change_votes_received_total(1)];
        /// The primary stepped down. It reaches too few backups, its storage hangs, or it is giving up its
        /// role on request.
        Abdicated WARN "vsr.view_change.abdicated"
            { view: ViewNumber } [abdications_total(1)];
        /// The primary is handing over before it shuts down.
        HandingOver INFO "vsr.view_change.handing_over"
            { view: ViewNumber } [hand_overs_total(1)];
        /// Sent the log to the primary of the new view.
        DoViewChangeSent DEBUG "vsr.view_change.do_view_change.sent" for "view_change do_view_change sent"
            { to: ReplicaId, view: ViewNumber, log_view: ViewNumber, sender_op_number: OpNumber, sender_commit_number: OpNumber }
            [do_view_changes_sent_total(1)];
        /// Delayed sending the log, because the primary of an earlier view may still hold a lease.
        LogWithheld DEBUG "vsr.view_change.log_withheld"
            { view: ViewNumber } [logs_withheld_total(1)];
        /// Received a replica's log, as the primary of the new view.
        DoViewChangeReceived DEBUG "vsr.view_change.do_view_change.received" for "view_change do_view_change received"
            { from: ReplicaId, log_view: ViewNumber, sender_op_number: OpNumber, sender_commit_number: OpNumber }
            [do_view_changes_received_total(1)];
        /// Chose the log for the new view.
        LogChosen DEBUG "vsr.view_change.log_chosen"
            { view: ViewNumber, of: ReplicaId, log_view: ViewNumber, op: OpNumber, commit: OpNumber }
            [view_change_logs_chosen_total(1)];
        /// Announced the new view to a backup.
        StartViewSent DEBUG "vsr.view_change.start_view.sent"
            { to: ReplicaId, op: OpNumber } [start_views_sent_total(1)];
        /// Received the announcement of a new view.
        StartViewReceived DEBUG "vsr.view_change.start_view.received"
            { from: ReplicaId, view: ViewNumber, op: OpNumber } [start_views_received_total(1)];
        /// Adopted the log of a newer view.
        ViewInstalled INFO "vsr.view_change.installed"
            { view: ViewNumber, op: OpNumber } [views_installed_total(1)];
        /// A new view started. `duration` is the length of the view change, if this replica took part in it.
        ViewChangeComplete INFO "vsr.view_change.complete" for "view_change complete"
            { view: ViewNumber, primary: ReplicaId, start_op: OpNumber, duration: Option<Duration> }
            [view_changes_total(1), view_change_duration_seconds(*duration)];
    }
    "vsr::state_machine" {
        /// Passed a committed operation to the state machine.
        OperationStarted TRACE "vsr.state_machine.operation.start" for "state_machine operation start"
            { op: OpNumber } [operations_started_total(1)];
        /// The state machine finished an operation.
        OperationStopped TRACE "vsr.state_machine.operation.stop" for "state_machine operation stop"
            { op: OpNumber, duration: Duration } [operation_duration_seconds(*duration)];
        /// The state machine failed to apply an operation. It panicked, or could not decode the operation.
        /// The replica stops.
        OperationFailed ERROR "vsr.state_machine.operation.exception" for "state_machine operation exception"
            { op: OpNumber, reason: &'a str } [operation_exceptions_total(1)];
    }
    "vsr::callback" {
        /// A slow callback blocked the replica.
        CallbackSlow WARN "vsr.callback.slow"
            { callback: &'static str, message: &'static str, duration: Duration } [callbacks_slow_total(*callback, 1)];
    }
    "vsr::state_transfer" {
        /// Requested a state transfer.
        GetStateSent DEBUG "vsr.state_transfer.request_sent" for "state_transfer request_sent"
            { to: ReplicaId, view: ViewNumber, after: OpNumber } [state_requests_sent_total(1)];
        /// Received a request for a state transfer.
        GetStateReceived DEBUG "vsr.state_transfer.request_received" for "state_transfer request_received"
            { from: ReplicaId, view: ViewNumber, after: OpNumber } [state_requests_received_total(1)];
        /// Sent log entries in a state transfer.
        EntriesSent DEBUG "vsr.state_transfer.entries_sent"
            { to: ReplicaId, after: OpNumber, op: OpNumber } [state_entries_sent_total(1)];
        /// Received and used log entries in a state transfer.
        EntriesReceived DEBUG "vsr.state_transfer.entries_received"
            { from: ReplicaId, after: OpNumber, op: OpNumber } [state_entries_received_total(1)];
        /// Sent the snapshot chunk that starts at byte `offset`.
        PieceSent DEBUG "vsr.state_transfer.snapshot_sent" for "state_transfer snapshot_sent"
            { to: ReplicaId, op: OpNumber, offset: u64 } [snapshot_pieces_sent_total(1)];
        /// Received and stored a snapshot chunk. The replica now has `held` of `bytes` bytes.
        PieceReceived DEBUG "vsr.state_transfer.snapshot_received" for "state_transfer snapshot_received"
            { from: ReplicaId, op: OpNumber, held: u64, bytes: u64 } [snapshot_pieces_received_total(1)];
        /// Discarded a received snapshot that failed verification.
        PiecesDiscarded WARN "vsr.state_transfer.snapshot_discarded"
            { from: ReplicaId, op: OpNumber, reason: Ignored } [snapshots_discarded_total(reason.name(), 1)];
        /// Failed to read a snapshot chunk that another replica requested. That replica will ask a different
        /// one.
        PieceUnreadable ERROR "vsr.state_transfer.snapshot_unreadable"
            { to: ReplicaId, reason: &'a str } [snapshot_pieces_unreadable_total(1)];
        /// Failed to store a received snapshot chunk. The usual cause is a full disk. The snapshot is fetched
        /// again.
        StagingFailed WARN "vsr.state_transfer.snapshot_not_kept"
            { op: OpNumber, reason: &'a str } [snapshots_not_kept_total(1)];
        /// Installed a snapshot from another replica.
        SnapshotInstalled INFO "vsr.state_transfer.snapshot_installed"
            { op: OpNumber } [snapshots_installed_total(1)];
        /// Released the entries that a replica needs to catch up, because they outgrew
        /// `vsr_catch_up_limit_bytes`. That replica starts again with a newer snapshot. Clients write faster than it
        /// receives data.
        CatchUpAbandoned WARN "vsr.state_transfer.abandoned"
            { to: ReplicaId, bytes: u64 } [catch_ups_abandoned_total(1)];
    }
    "vsr::replication" {
        /// Appended an entry to the log.
        Appended TRACE "vsr.replication.log_append" for "replication log_append"
            { first: OpNumber, last: OpNumber } [entries_appended_total(1)];
        /// Replaced uncommitted entries with those of another view.
        Truncated DEBUG "vsr.replication.log_conflict" for "replication log_conflict"
            { above: OpNumber, until: OpNumber } [log_conflicts_total(1)];
        /// A quorum has the log up to `op`.
        QuorumReached TRACE "vsr.replication.quorum_reached" for "replication quorum_reached"
            { op: OpNumber } [quorums_reached_total(1)];
    }
    "vsr::timer" {
        /// Sent a heartbeat to all backups. A heartbeat is a `Commit` message that the timer triggers.
        HeartbeatSent TRACE "vsr.timer.heartbeat_sent" for "timer heartbeat_sent"
            { commit: OpNumber } [heartbeats_sent_total(1)];
        /// Received a `Commit` message that is newer than the primary's previous message. A `Prepare` also
        /// counts as a sign of life, but does not cause this event.
        HeartbeatReceived TRACE "vsr.timer.heartbeat_received" for "timer heartbeat_received"
            { from: ReplicaId, commit: OpNumber } [heartbeats_received_total(1)];
        /// Primary timed out. No message arrived from it for `timeout_ms` milliseconds.
        PrimaryTimedOut WARN "vsr.timer.primary_timeout" for "timer primary_timeout"
            { view: ViewNumber, timeout_ms: u64 } [primary_timeouts_total(1)];
        /// The primary's clock is far ahead of replicated time. If the clock is wrong, correct it. If most
        /// clocks agree with it, replicated time runs 1% faster until it catches up. Stopping and
        /// restarting all replicas then corrects it at once, if it is at most five years behind.
        ClockAhead WARN "vsr.timer.clock_ahead"
            { by: Duration } [clocks_ahead_total(1)];
        /// The primary's clock is far behind replicated time. If the clock is wrong, correct it. If most
        /// clocks agree with it, the group's time is ahead, and runs 1% slower until they catch up. See the
        /// runbook of `VsrTimeAhead`.
        ClockBehind WARN "vsr.timer.clock_behind"
            { by: Duration } [clocks_behind_total(1)];
        /// Replicated time jumped ahead after a pause. This happens with the first operation after the
        /// primary starts or wakes up. If its clock is right, `by` is how long the group was paused.
        TimeSkipped INFO "vsr.timer.time_skipped"
            { by: Duration } [time_skips_total(1)];
    }
    "vsr::snapshot" {
        /// Froze the state, to write a snapshot on another thread.
        SnapshotBegun DEBUG "vsr.snapshot.begun"
            { op: OpNumber } [snapshots_begun_total(1)];
        /// Operations waited longer than `slow_callback` while the state was encoded or cloned.
        SnapshotSlow WARN "vsr.snapshot.slow"
            { duration: Duration, advice: &'static str } [snapshots_slow_total(1)];
        /// Took a snapshot. `duration` is measured from freezing the state.
        SnapshotTaken DEBUG "vsr.snapshot.taken"
            { op: OpNumber, bytes: u64, duration: Option<Duration> }
            [snapshots_taken_total(1), snapshot_bytes_total(*bytes), snapshot_duration_seconds(*duration)];
        /// Failed to write a snapshot. The usual cause is a full disk. The replica retries after ten
        /// heartbeat timeouts, or when the next snapshot is due. The log is not trimmed until a snapshot
        /// succeeds.
        SnapshotFailed WARN "vsr.snapshot.failed"
            { op: OpNumber, reason: &'a str } [snapshots_failed_total(1)];
        /// Skipped a snapshot, because the previous one is not durable yet or a new epoch is starting.
        SnapshotSkipped DEBUG "vsr.snapshot.skipped"
            { op: OpNumber } [snapshots_skipped_total(1)];
        /// Trimmed the start of the log.
        Trimmed DEBUG "vsr.snapshot.log_trimmed"
            { through: OpNumber } [log_trims_total(1)];
    }
    "vsr::recovery" {
        /// The storage lost acknowledged entries. According to the primary, this replica acknowledged the log
        /// up to `op`. The cause is an older copy of the directory, a machine that was reverted to an earlier
        /// state, or a disk that lost data after fsync. The replica fetches the log from the others.
        RolledBack WARN "vsr.recovery.rolled_back"
            { view: ViewNumber, op: OpNumber } [rollbacks_total(1)];
        /// Started recovering a lost log from the other replicas. The event repeats for each round that times
        /// out.
        RecoveryStarted INFO "vsr.recovery.start"
            { view: ViewNumber } [recoveries_started_total(1)];
        /// Received a recovery request from a replica that lost its log.
        RecoveryReceived DEBUG "vsr.recovery.request_received"
            { from: ReplicaId, view: ViewNumber } [recovery_requests_received_total(1)];
        /// Received a response to a recovery request.
        RecoveryResponseReceived DEBUG "vsr.recovery.response_received"
            { from: ReplicaId, view: ViewNumber, op: Option<OpNumber> } [recovery_responses_received_total(1)];
        /// Received enough recovery responses. The replica needs the log of `view`, at least up to `op`.
        RecoveryTargetKnown DEBUG "vsr.recovery.target_known"
            { view: ViewNumber, op: OpNumber } [recovery_targets_total(1)];
        /// Recovered the log.
        Recovered INFO "vsr.recovery.complete"
            { view: ViewNumber, op: OpNumber } [recoveries_total(1)];
        /// Too many replicas lost their logs at once. The group cannot continue.
        MemoryLossProven ERROR "vsr.recovery.memory_loss_proven"
            { replicas: usize } [memory_losses_proven_total(1)];
        /// The state of another replica differs from this one's. They diverged between the ops `after` and
        /// `until`, and no quorum shows which is right.
        DigestsDiffer ERROR "vsr.recovery.digests_differ"
            { from: ReplicaId, after: OpNumber, until: OpNumber } [digests_differ_total(1)];
    }
    "vsr::session" {
        /// Opened a session.
        SessionRegistered DEBUG "vsr.session.registered"
            { client: ClientId, session: SessionId } [sessions_registered_total(1)];
        /// Evicted a session.
        SessionEvicted DEBUG "vsr.session.evicted"
            { session: SessionId } [sessions_evicted_total(1)];
    }
    "vsr::read" {
        /// Started a confirmation round for a batch of reads. The primary sends a probe, and a backup
        /// requests a read index.
        ReadsAsked TRACE "vsr.read.asked"
            { round: u64, reads: usize } [read_rounds_total(1)];
        /// Served reads, or returned their read index, under a lease and without a confirmation round.
        ReadsLeased TRACE "vsr.read.leased"
            { reads: usize } [leased_reads_total(*reads as u64)];
        /// A backup confirmed that it is still in this primary's view.
        ProbeOkReceived TRACE "vsr.read.probe_ok_received"
            { from: ReplicaId, round: u64 } [read_probe_oks_received_total(1)];
        /// Received a read index from the primary. This backup serves the reads once it has applied the log
        /// up to `index`.
        ReadIndexReceived TRACE "vsr.read.index_received"
            { from: ReplicaId, round: u64, index: OpNumber } [read_indexes_received_total(1)];
        /// Refused a read.
        ReadRefused TRACE "vsr.read.refused"
            { reason: Refusal } [reads_refused_total(reason.name(), 1)];
    }
    "vsr::trace" {
        /// Received a traced request from a local client.
        TracedRequest DEBUG "vsr.trace.request"
            { trace_id: TraceId, span_id: SpanId, session: SessionId, request: RequestNumber } [traced_requests_total(1)];
        /// Received a traced request that a backup forwarded.
        TracedForward DEBUG "vsr.trace.forwarded"
            { trace_id: TraceId, span_id: SpanId, from: ReplicaId } [traced_forwards_total(1)];
        /// Executed a traced operation. `proposed_in` is the view in which it was proposed.
        TracedCommit DEBUG "vsr.trace.commit"
            { trace_id: TraceId, span_id: SpanId, op: OpNumber, proposed_in: ViewNumber } [traced_commits_total(1)];
    }
    "vsr::members" {
        /// The membership changed. This replica entered the epoch that starts at op `since`.
        EpochEntered INFO "vsr.members.changed"
            { epoch: u64, since: OpNumber } [epochs_total(1)];
        /// The membership change is complete. A quorum has entered the new epoch, so removed replicas are no
        /// longer needed.
        EpochFormed INFO "vsr.members.formed"
            { epoch: u64 } [epochs_formed_total(1)];
        /// A replica asks to join the group.
        Outside INFO "vsr.members.outside"
            { replica: ReplicaId } [outsiders_heard_total(1)];
        /// Handed the primary role to another replica.
        HandedOver INFO "vsr.members.handed_over"
            { to: ReplicaId, view: ViewNumber } [roles_given_total(1)];
        /// A replica of a rival group is running in this cluster. The cause is a second restore, seed or
        /// force. Stop the group that you do not want.
        RivalHeard ERROR "vsr.members.rival_group"
            { peer: ReplicaId } [rivals_heard_total(1)];
        /// A member of the group that this forced group replaces is still running. If this event repeats,
        /// that member runs a release that cannot be stopped remotely, so stop it yourself.
        PredecessorHeard WARN "vsr.members.replaced_group_running"
            { peer: ReplicaId } [predecessors_heard_total(1)];
    }
    "vsr::peer" {
        /// A peer is reachable. This replica or the primary receives its messages.
        PeerUp INFO "vsr.peer.up"
            { peer: ReplicaId } [peer_up(*peer, 1.0)];
        /// A peer is unreachable. No message arrived from it within the timeout.
        PeerDown WARN "vsr.peer.down"
            { peer: ReplicaId } [peer_up(*peer, 0.0), peers_lost_total(1)];
    }
    "vsr::storage" {
        /// Flushed all pending writes to disk with one fsync.
        StorageFlushed TRACE "vsr.storage.flushed"
            { bytes: u64, duration: Duration }
            [storage_flushes_total(1), storage_flushed_bytes_total(*bytes), storage_flush_duration_seconds(*duration)];
        /// The storage is out of disk space, memory or file descriptors. The replica acknowledges nothing and
        /// enters no new view. It resumes automatically once the resource is available.
        StorageStalled ERROR "vsr.storage.stalled"
            { reason: &'a str } [storage_stalled(1.0), storage_stalls_total(1)];
        /// The storage resumed after a stall.
        StorageResumed INFO "vsr.storage.resumed"
            { } [storage_stalled(0.0)];
        /// The storage found something unexpected. `what` describes it, and what was done about it.
        StorageNoticed WARN "vsr.storage.noticed"
            { what: &'a str } [storage_notices_total(1)];
    }
    "vsr::replica" {
        /// The replica started.
        ReplicaStarted INFO "vsr.replica.start"
            { } [replica_starts_total(1)];
        /// The replica shut down.
        ReplicaStopped INFO "vsr.replica.stop"
            { } [up(0.0), replica_ends_total("shutdown", 1)];
        /// The replica stopped with an error.
        ReplicaFailed ERROR "vsr.replica.failed"
            { reason: &'a str } [up(0.0), replica_ends_total("failure", 1)];
        /// The replica's task was aborted. Its last handle was dropped, a test crashed it, or its runtime
        /// shut down.
        ReplicaAborted WARN "vsr.replica.aborted"
            { } [up(0.0), replica_ends_total("abort", 1)];
        /// The replica committed itself to an initial membership.
        Bound DEBUG "vsr.replica.bound"
            { } [bound_total(1)];
        /// The group has formed. All members agree on the initial membership.
        Formed INFO "vsr.replica.formed"
            { } [formed_total(1)];
        /// Took messages, requests and reads from the mailboxes. `requests_waiting` clients still have
        /// requests queued.
        MailboxTaken TRACE "vsr.replica.mailbox_taken"
            { messages: usize, requests: usize, reads: usize, requests_waiting: usize }
            [mailbox_messages_total((messages + requests + reads) as u64), requests_waiting(*requests_waiting as f64)];
    }
}
