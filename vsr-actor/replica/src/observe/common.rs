//! The fields that all events of a replica have.

use super::{Value, value::status_name};
use std::cell::OnceCell;
use vsr_core::{GroupId, OpNumber, Replica, ReplicaId, Status, StatusName, ViewNumber};

/// The fields that all events of a replica have. They describe the replica at the end of the protocol step in
/// which the event occurred.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
#[non_exhaustive]
pub struct Common {
    /// The replica's group.
    pub group: GroupId,
    /// The replica's id.
    pub node_id: ReplicaId,
    /// The replica's view-number.
    pub view_number: ViewNumber,
    /// The replica's status.
    pub status: StatusName,
    /// Whether the replica is the primary of a started view.
    pub is_primary: bool,
    /// The number of replicas in the group.
    pub cluster_size: usize,
    /// The position of the last operation in the replica's log.
    pub op_number: OpNumber,
    /// The highest op that the replica knows to be committed.
    pub commit_number: OpNumber,
}

/// The names of the fields that all events have.
pub const COMMON_FIELDS: [&str; 8] = [
    "group",
    "node_id",
    "view_number",
    "status",
    "is_primary",
    "cluster_size",
    "op_number",
    "commit_number",
];

impl Common {
    pub(super) fn of(group: GroupId, status: &Status) -> Self {
        Self {
            group,
            node_id: status.replica,
            view_number: status.view,
            status: status.status,
            is_primary: status.is_primary,
            cluster_size: status.replicas,
            op_number: status.op,
            commit_number: status.commit,
        }
    }

    pub(super) fn values(&self) -> [Value<'static>; 8] {
        [
            self.group.0.into(),
            u64::from(self.node_id.0).into(),
            self.view_number.0.into(),
            status_name(self.status).into(),
            self.is_primary.into(),
            (self.cluster_size as u64).into(),
            self.op_number.0.into(),
            self.commit_number.0.into(),
        ]
    }
}

/// The common fields, computed when the first listener wants them.
pub(super) struct Lazy<'a> {
    group: GroupId,
    source: Source<'a>,
    common: OnceCell<Common>,
}

/// The source of the common fields.
#[derive(Clone, Copy)]
pub(super) enum Source<'a> {
    /// A running replica.
    Now(&'a Replica),
    /// The last status of a replica that has stopped.
    Last(&'a Status),
}

impl<'a> Lazy<'a> {
    pub(super) fn new(group: GroupId, source: Source<'a>) -> Self {
        Self { group, source, common: OnceCell::new() }
    }

    pub(super) fn get(&self) -> &Common {
        self.common.get_or_init(|| match self.source {
            Source::Now(replica) => Common::of(self.group, &replica.status()),
            Source::Last(status) => Common::of(self.group, status),
        })
    }
}
