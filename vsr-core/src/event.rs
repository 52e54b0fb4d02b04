//! The events that a replica reports, and the reasons for dropping a message.

use crate::{
    answer::{Asked, Refusal},
    id::{ClientId, EpochNumber, OpNumber, ReplicaId, SessionId, ViewNumber},
    message::MessageName,
    state::BlobError,
};
use core::time::Duration;
use serde::Serialize;

/// Something that happened in a replica.
///
/// Variants marked as *step events* occur for every message, turn or operation. They are only reported while
/// the replica [is observed](crate::Replica::set_observed).
#[derive(Clone, Debug, PartialEq, Eq)]
#[non_exhaustive]
#[expect(
    missing_docs,
    reason = "the fields are named after what they hold; each variant is documented"
)]
pub enum Event {
    /// This replica has bound itself to the initial membership.
    Bound,
    /// All members are bound to the same membership, so the group is formed.
    Formed,
    /// This replica entered a new epoch, which began with the operation at `since`.
    EpochEntered { epoch: EpochNumber, since: OpNumber },
    /// A quorum has entered the epoch, so the members that it removed are no longer needed.
    EpochFormed { epoch: EpochNumber },
    /// A replica that is not a member asked to join.
    Outside { replica: ReplicaId },
    /// This primary handed its role to another replica, which will lead `view`.
    HandedOver { to: ReplicaId, view: ViewNumber },
    /// The status changed.
    StatusChanged { from: StatusName, to: StatusName },
    /// This replica entered a higher view.
    ViewEntered { from: ViewNumber, to: ViewNumber },
    /// This replica is in a view that has started.
    ViewStarted { view: ViewNumber, primary: ReplicaId, start_op: OpNumber },
    /// This replica became primary.
    LeadershipStarted { view: ViewNumber },
    /// This replica is no longer the primary.
    LeadershipStopped { view: ViewNumber },
    /// The primary timed out.
    PrimaryTimedOut { view: ViewNumber, timeout: Duration },
    /// This replica voted to leave the view.
    VoteCast { view: ViewNumber },
    /// This replica withdrew its vote, usually because the primary is reachable again.
    VoteCancelled { view: ViewNumber },
    /// Another replica voted to leave the view.
    VoteReceived { from: ReplicaId, view: ViewNumber, votes: usize },
    /// This primary stepped down: it reaches too few backups, its storage is stalled, or it is shutting down.
    Abdicated { view: ViewNumber },
    /// This replica sent its log for a view change.
    DoViewChangeSent {
        to: ReplicaId,
        view: ViewNumber,
        log_view: ViewNumber,
        op: OpNumber,
        commit: OpNumber,
    },
    /// This replica is withholding its log, because the primary of an earlier view may still hold a lease.
    LogWithheld { view: ViewNumber },
    /// This replica, as the next primary, received another replica's log.
    DoViewChangeReceived { from: ReplicaId, log_view: ViewNumber, op: OpNumber, commit: OpNumber },
    /// The log for the new view was chosen.
    LogChosen {
        view: ViewNumber,
        of: ReplicaId,
        log_view: ViewNumber,
        op: OpNumber,
        commit: OpNumber,
    },
    /// This primary announced its new view to a backup.
    StartViewSent { to: ReplicaId, op: OpNumber },
    /// This replica received the announcement of a new view.
    StartViewReceived { from: ReplicaId, view: ViewNumber, op: OpNumber },
    /// An entry was appended to the log. A step event.
    Appended { first: OpNumber, last: OpNumber },
    /// Uncommitted entries were replaced by those of another view.
    Truncated { above: OpNumber, until: OpNumber },
    /// This primary proposed an entry. A step event.
    PrepareSent { first: OpNumber, last: OpNumber, commit: OpNumber },
    /// This backup received a proposal. A step event.
    PrepareReceived { from: ReplicaId, first: OpNumber, last: OpNumber, commit: OpNumber },
    /// Entries were resent to a backup that had not acknowledged them.
    Retransmitted { to: ReplicaId, after: OpNumber },
    /// An acknowledgement was sent. A step event.
    PrepareOkSent { to: ReplicaId, op: OpNumber },
    /// An acknowledgement was counted. A step event.
    PrepareOkReceived { from: ReplicaId, op: OpNumber },
    /// A quorum has the log up to `op`. A step event.
    QuorumReached { op: OpNumber },
    /// The commit-number was sent, as a heartbeat or as an early notification. A step event.
    CommitSent { commit: OpNumber, heartbeat: bool },
    /// The commit-number was received. Only a `fresh` message shows that the primary is alive. A step event.
    CommitReceived { from: ReplicaId, commit: OpNumber, fresh: bool },
    /// The commit-number advanced. A step event.
    CommitAdvanced { from: OpNumber, to: OpNumber },
    /// This replica requested a state transfer.
    GetStateSent { to: ReplicaId, view: ViewNumber, after: OpNumber },
    /// Another replica requested a state transfer.
    GetStateReceived { from: ReplicaId, view: ViewNumber, after: OpNumber },
    /// Entries were sent in a state transfer.
    NewStateSent { to: ReplicaId, after: OpNumber, op: OpNumber },
    /// Entries were received and accepted in a state transfer.
    NewStateReceived { from: ReplicaId, after: OpNumber, op: OpNumber },
    /// The snapshot chunk that begins at `offset` was sent.
    PieceSent { to: ReplicaId, op: OpNumber, offset: u64 },
    /// A snapshot chunk was received and stored. The replica now has `held` of `bytes` bytes.
    PieceReceived { from: ReplicaId, op: OpNumber, held: u64, bytes: u64 },
    /// A received snapshot failed its checks and was discarded.
    PiecesDiscarded { from: ReplicaId, op: OpNumber, reason: Ignored },
    /// A snapshot chunk could not be stored. The snapshot will be fetched again.
    StagingFailed { op: OpNumber, reason: BlobError },
    /// This replica adopted the log of a newer view (rule P4).
    ViewInstalled { view: ViewNumber, op: OpNumber },
    /// The storage was rolled back: according to the primary, this replica acknowledged the log up to `op`,
    /// but it no longer has those entries.
    RolledBack { view: ViewNumber, op: OpNumber },
    /// This replica has lost its log and began a round of recovery. If the round times out, another begins.
    RecoveryStarted { view: ViewNumber },
    /// Another replica has lost its log.
    RecoveryReceived { from: ReplicaId, view: ViewNumber },
    /// Another replica answered the recovery request.
    RecoveryResponseReceived { from: ReplicaId, view: ViewNumber, op: Option<OpNumber> },
    /// Enough replicas answered. Recovery needs the log of `view`, at least up to `op`.
    RecoveryTargetKnown { view: ViewNumber, op: OpNumber },
    /// This replica has recovered its log.
    Recovered { view: ViewNumber, op: OpNumber },
    /// Too many replicas have lost their logs at the same time, so the group cannot continue.
    MemoryLossProven { replicas: usize },
    /// A snapshot from another replica replaced the local state.
    SnapshotInstalled { op: OpNumber },
    /// A snapshot was taken.
    SnapshotTaken { op: OpNumber, bytes: u64 },
    /// A snapshot could not be written. It will be retried.
    SnapshotFailed { op: OpNumber, reason: BlobError },
    /// A snapshot was skipped, because the previous one was not durable yet or a new epoch was starting.
    SnapshotSkipped { op: OpNumber },
    /// The start of the log was trimmed.
    Trimmed { through: OpNumber },
    /// The entries that were kept for a replica that is catching up outgrew their limit, and were released.
    CatchUpAbandoned { replica: ReplicaId, bytes: u64 },
    /// A session was opened.
    SessionRegistered { client: ClientId, session: SessionId },
    /// A session was evicted to make space for a new one.
    SessionEvicted { session: SessionId },
    /// A request had already been executed. A step event.
    Duplicate { of: Asked },
    /// A request arrived out of order and waits for its predecessors. A step event.
    Held { of: Asked },
    /// Requests were forwarded to the primary. A step event.
    Forwarded { to: ReplicaId, requests: usize },
    /// A request was refused.
    Refused { of: Asked, reason: Refusal },
    /// A primary sent a probe, or a backup asked for a read index, for a batch of reads. A step event.
    ReadsAsked { round: u64, reads: usize },
    /// Reads were confirmed under a lease. A step event.
    ReadsLeased { reads: usize },
    /// A backup confirmed that it is still in this primary's view. A step event.
    ProbeOkReceived { from: ReplicaId, round: u64 },
    /// This backup received the op-number that its reads must reflect. A step event.
    ReadIndexReceived { from: ReplicaId, round: u64, index: OpNumber },
    /// A read was refused.
    ReadRefused { reason: Refusal },
    /// A client used one request number for two different operations.
    Conflict { of: Asked },
    /// Another replica's state machine diverged from this one between `after` and `until`, and no quorum
    /// contradicts this replica (rule P14).
    DigestsDiffer { from: ReplicaId, after: OpNumber, until: OpNumber },
    /// This primary's wall clock is ahead of replicated time. If a majority's clocks are, replicated time runs 1%
    /// faster until they match.
    ClockAhead { by: Duration },
    /// This primary's wall clock is behind replicated time. If a majority's clocks are, replicated time runs 1%
    /// slower until they match.
    ClockBehind { by: Duration },
    /// Replicated time jumped forward to the wall clock at the first operation after a start or a sleep, to
    /// account for the group's downtime.
    TimeSkipped { by: Duration },
    /// Another replica became reachable, directly or according to the primary.
    PeerUp { peer: ReplicaId },
    /// Another replica has been unreachable for a timeout.
    PeerDown { peer: ReplicaId },
    /// A message was dropped.
    Ignored { from: ReplicaId, message: MessageName, reason: Ignored },
    /// A replica of an unrelated history runs in this cluster (rule R15).
    RivalHeard { peer: ReplicaId },
    /// A member of the group that this forced group replaces is still running (rule R10).
    PredecessorHeard { peer: ReplicaId },
}

/// The protocol status of a replica.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Hash, Serialize)]
pub enum StatusName {
    /// The group is not formed yet.
    Bootstrapping,
    /// The replica is in a view that has started.
    Normal,
    /// The replica is in a view change.
    ViewChange,
    /// The replica has lost its log, and does not take part until it has recovered it.
    Recovering,
    /// The protocol has stopped the replica: see [`StopReason`](crate::StopReason).
    Stopped,
}

/// Why a message was dropped.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Hash)]
#[non_exhaustive]
pub enum Ignored {
    /// The sender belongs to another cluster.
    OtherCluster,
    /// The sender belongs to another group.
    OtherGroup,
    /// The sender is in another epoch.
    OtherEpoch(EpochNumber),
    /// The sender is not a member, or is this replica.
    NotAMember,
    /// The sender or this replica is not a voter.
    NoVote,
    /// The sender's incarnation is not the one in the membership.
    OtherIncarnation,
    /// The view number is out of range (rule A5).
    ViewTooHigh,
    /// The group is not formed yet.
    Bootstrapping,
    /// The message contains no newer membership.
    AlreadyFormed,
    /// This replica or the sender is recovering its log (rule F8).
    Recovering,
    /// Only a replica in a view that has started can answer the message.
    NotNormal,
    /// Only the primary of the view may send the message (rule A2).
    NotFromPrimary,
    /// Only the primary can handle the message.
    NotPrimary,
    /// The message belongs to an earlier view.
    OldView,
    /// The message belongs to a view that has not started at this replica.
    NewerView,
    /// The view has already started at this replica.
    AlreadyStarted,
    /// This replica cannot respond until its view is durable.
    NotDurable,
    /// The message is damaged or inconsistent.
    Malformed,
    /// The message does not match the hash chain of the local log (rule P13).
    ChainBroken,
    /// The message acknowledges an entry or a probe that this primary did not send.
    UnknownOp,
    /// The message answers a request that is no longer pending (rule P5).
    StaleNonce,
    /// The sender is not in a state to serve this log (rule P5).
    NotServable,
    /// The message contains nothing new.
    NothingNew,
    /// The chunk belongs to a different snapshot than the one being received.
    OtherSnapshot,
    /// The snapshot belongs to another membership.
    OtherMembership,
    /// The operation or snapshot exceeds this replica's size limit.
    TooLarge,
    /// The log, the request queue or the read queue is full.
    Full,
}
