//! The messages between replicas, named as in the paper.
//!
//! Changing any variant or field changes the encoding, and requires new format versions in `codec.rs`, above
//! the highest existing one.

use crate::{
    entry::Entry,
    id::{
        ClusterId, EpochNumber, GroupId, Hash, Incarnation, Nonce, OpNumber, ReplicaId, ViewNumber,
    },
    membership::Membership,
    run::Run,
    snapshot::{Held, Piece},
    state::BlobError,
    suffix::Suffix,
};
use alloc::{boxed::Box, vec::Vec};
use serde::{Deserialize, Serialize};

/// A message between replicas. Cloning is cheap.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Message {
    /// The sender's cluster. Messages from another cluster are dropped.
    pub cluster: ClusterId,
    /// The sender's group.
    pub group: GroupId,
    /// The sender's epoch.
    pub epoch: EpochNumber,
    /// The sender's view, which is durable before the message is created (rule F1).
    pub view: ViewNumber,
    /// The sender.
    pub from: ReplicaId,
    /// The incarnation of the sender's storage (rule P12).
    pub incarnation: Incarnation,
    /// The contents.
    pub body: Body,
}

/// The contents of a message. "The view" below means [`Message::view`].
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub enum Body {
    /// Announces the sender, and the newest membership that it knows (rule P12).
    Bootstrap(Box<Bootstrap>),
    /// Forwards the requests of a backup's clients to the primary. They are never forwarded twice.
    Request(Run),
    /// The primary proposes an entry.
    Prepare {
        /// The entry.
        entry: Entry,
        /// The primary's commit-number; never above the entry.
        commit: OpNumber,
        /// Numbers the primary's broadcasts in this view. Only a new number shows that the primary is alive.
        beat: u64,
    },
    /// Acknowledges that the sender's log is durable and equals the primary's up to `op`.
    PrepareOk {
        /// The last acknowledged operation. It is 0 in response to a heartbeat if the log is empty.
        op: OpNumber,
        /// The hash of the entry that ends at `op`.
        hash: Hash,
    },
    /// The primary's heartbeat, which also carries its commit-number.
    Commit {
        /// The primary's commit-number.
        commit: OpNumber,
        /// The number of the broadcast, as in `Prepare`.
        beat: u64,
        /// The next heartbeat is due within 2^`pace` heartbeat intervals. It is above 0 only in an idle
        /// group.
        pace: u8,
        /// The members that the primary can reach. Bit i stands for the member at index i.
        heard: u64,
    },
    /// Votes to leave the view (rule P2). Sending it does not change the sender's view.
    StartViewChange,
    /// Sends the sender's log to the primary of the new view.
    DoViewChange(Box<DoViewChange>),
    /// Announces that the view has started, and with which log.
    StartView(Box<StartView>),
    /// Requests the entries after `after` in the log of `view`.
    GetState {
        /// The requested view. It may be higher than the sender's, and implies no promise.
        view: ViewNumber,
        /// The last operation that the sender has.
        after: OpNumber,
        /// The sender's hash at `after`.
        hash: Hash,
        /// Returned in the response.
        nonce: Nonce,
        /// The part of a snapshot that the sender already has, if it needs the rest.
        held: Option<Box<Held>>,
    },
    /// The response to `GetState`.
    NewState(Box<NewState>),
    /// The latest digests of the sender's state machine, for comparison (rule P14).
    Digests(Vec<Digest>),
    /// Reports that the sender has lost its log. The view is the highest that it has promised (rule F8).
    Recovery {
        /// Returned in the responses. Each round has a new nonce.
        nonce: Nonce,
        /// The random id of the sender's current start, which distinguishes one loss from another.
        boot: u64,
    },
    /// The response to `Recovery`.
    RecoveryResponse(Box<RecoveryResponse>),
    /// Asks whether a backup is still in the primary's view, to confirm pending reads (rule G2).
    Probe {
        /// The number of the round of reads.
        id: u64,
    },
    /// Confirms that the sender is a backup in the view. It also answers all earlier probes.
    ProbeOk {
        /// The id of the probe.
        id: u64,
    },
    /// Asks the primary which operation a backup's reads must reflect (rule G4).
    ReadIndex {
        /// Identifies the sender's current start.
        nonce: Nonce,
        /// The number of the sender's round of reads.
        id: u64,
        /// Whether the primary may answer under its lease (rule G3).
        leased: bool,
    },
    /// The response to `ReadIndex`. It also answers the backup's earlier rounds.
    ReadIndexOk {
        /// The nonce from the request.
        nonce: Nonce,
        /// The id from the request.
        id: u64,
        /// A committed op-number, at least as high as that of any operation answered before the request.
        index: OpNumber,
    },
    /// Returns an idle group to the normal heartbeat interval. A backup sends it when it has work, or does
    /// not know when the next heartbeat is due.
    Wake,
}

/// The sender's knowledge of the membership. It is used to form a group, to ask to join one, and to announce
/// a new epoch.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Bootstrap {
    /// The newest membership that the sender knows, or `None` if it is not bound to one.
    pub membership: Option<Membership>,
    /// Whether the group is formed or, in a later epoch, whether a quorum has entered that epoch.
    pub formed: bool,
}

/// The part of the sender's log that may be uncommitted.
#[derive(Clone, Debug, PartialEq, Eq, Hash, Serialize, Deserialize)]
pub struct DoViewChange {
    /// The latest view whose log the sender installed: the paper's v'.
    pub log_view: ViewNumber,
    /// The replicated time of the last operation in the sender's log.
    pub timestamp: u64,
    /// All entries above the sender's commit-number.
    pub suffix: Suffix,
}

/// The log that a view starts with.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct StartView {
    /// The op-number at which the view started (rule P4).
    pub start_op: OpNumber,
    /// The primary's commit-number.
    pub commit: OpNumber,
    /// The entries above `suffix.base`, as many as fit in one message.
    pub suffix: Suffix,
}

/// One response in a state transfer.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct NewState {
    /// The view whose log is being transferred.
    pub view: ViewNumber,
    /// The nonce from the request.
    pub nonce: Nonce,
    /// Whether the sender is in normal operation in exactly that view. Otherwise it sends only committed
    /// entries (rule P5).
    pub normal: bool,
    /// The op-number at which that view started, if `normal` is set.
    pub start_op: OpNumber,
    /// The sender's commit-number.
    pub commit: OpNumber,
    /// The requested data, or as much of it as fits in one message.
    pub part: Part,
}

/// The data in a state transfer response.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub enum Part {
    /// A snapshot chunk, sent if the sender has trimmed the requested entries.
    Snapshot(Piece),
    /// The requested entries.
    Entries(Suffix),
}

/// A digest of a replica's state machine after one operation.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Digest {
    /// The op-number. All replicas take digests at the same op-numbers.
    pub op: OpNumber,
    /// The digest of all replies up to `op`.
    pub replies: u64,
    /// The digest of the state, if the state machine provides one.
    pub state: Option<u128>,
}

/// A response to a replica that has lost its log.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct RecoveryResponse {
    /// The nonce from the request.
    pub nonce: Nonce,
    /// The sender's role.
    pub standing: Standing,
}

/// The role of the sender of a recovery response, in the message's view.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub enum Standing {
    /// The primary of a started view.
    Primary {
        /// The primary's op-number. The recovering replica cannot have acknowledged anything higher in this
        /// view.
        op: OpNumber,
    },
    /// A backup that has installed the log of the view.
    Backup,
    /// A replica that has also lost its log.
    Recovering {
        /// The random id of its current start.
        boot: u64,
        /// The other replicas that it knows to be recovering, each with its boot id.
        heard: Vec<(ReplicaId, u64)>,
    },
}

impl Message {
    /// Returns whether the whole message is in memory. Only a snapshot chunk can still be on disk.
    #[must_use]
    pub fn is_loaded(&self) -> bool {
        self.body.piece().is_none_or(|piece| piece.bytes.is_here())
    }

    /// Reads a snapshot chunk into memory. This may block on the disk, so do not call it on the replica's
    /// task. Then report it with [`Replica::chunk_loaded`](crate::Replica::chunk_loaded). A later
    /// [mark or segment](Self::flow_kind) for the same peer should not overtake it, or it is sent twice.
    ///
    /// # Errors
    /// Returns an error if the chunk cannot be read. Drop the message in that case, and the receiver will ask
    /// again.
    pub fn load(&mut self) -> Result<(), BlobError> {
        self.body.piece_mut().map_or(Ok(()), |piece| piece.bytes.load())
    }
}

impl Body {
    pub(crate) fn piece(&self) -> Option<&Piece> {
        match self {
            Self::NewState(body) => match &body.part {
                Part::Snapshot(piece) => Some(piece),
                Part::Entries(_) => None,
            },
            _ => None,
        }
    }

    pub(crate) fn piece_mut(&mut self) -> Option<&mut Piece> {
        match self {
            Self::NewState(body) => match &mut body.part {
                Part::Snapshot(piece) => Some(piece),
                Part::Entries(_) => None,
            },
            _ => None,
        }
    }

    /// Returns whether only voters exchange this message (rule R5).
    pub(crate) fn is_for_voters(&self) -> bool {
        matches!(
            self,
            Self::StartViewChange
                | Self::DoViewChange(_)
                | Self::Probe { .. }
                | Self::ProbeOk { .. }
                | Self::Recovery { .. }
                | Self::RecoveryResponse(_)
        )
    }

    /// Returns the name of the message, for transcripts, traces and metrics.
    #[must_use]
    pub fn name(&self) -> MessageName {
        match self {
            Self::Bootstrap(_) => MessageName::Bootstrap,
            Self::Request(_) => MessageName::Request,
            Self::Prepare { .. } => MessageName::Prepare,
            Self::PrepareOk { .. } => MessageName::PrepareOk,
            Self::Commit { .. } => MessageName::Commit,
            Self::StartViewChange => MessageName::StartViewChange,
            Self::DoViewChange(_) => MessageName::DoViewChange,
            Self::StartView(_) => MessageName::StartView,
            Self::GetState { .. } => MessageName::GetState,
            Self::NewState(_) => MessageName::NewState,
            Self::Digests(_) => MessageName::Digests,
            Self::Recovery { .. } => MessageName::Recovery,
            Self::RecoveryResponse(_) => MessageName::RecoveryResponse,
            Self::Probe { .. } => MessageName::Probe,
            Self::ProbeOk { .. } => MessageName::ProbeOk,
            Self::ReadIndex { .. } => MessageName::ReadIndex,
            Self::ReadIndexOk { .. } => MessageName::ReadIndexOk,
            Self::Wake => MessageName::Wake,
        }
    }
}

/// The name of a message.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Hash)]
#[expect(missing_docs, reason = "each is the name of a variant of `Body`")]
pub enum MessageName {
    Bootstrap,
    Request,
    Prepare,
    PrepareOk,
    Commit,
    StartViewChange,
    DoViewChange,
    StartView,
    GetState,
    NewState,
    Digests,
    Recovery,
    RecoveryResponse,
    Probe,
    ProbeOk,
    ReadIndex,
    ReadIndexOk,
    Wake,
}
