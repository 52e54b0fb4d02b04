//! The errors of nodes and registries.

use crate::{ErrorChain, ReplicaError, StorageError};
use std::path::PathBuf;
use vsr_core::{ChangeError, GroupId, ReplicaId};

/// The reason why a method of a [`Node`](crate::Node) failed.
#[derive(Clone, Debug, thiserror::Error)]
#[non_exhaustive]
pub enum NodeError {
    /// The node already runs a replica of this group.
    #[error("{node} already hosts {group}: stop it first, or give the new group another id")]
    AlreadyHosted {
        /// The node.
        node: ReplicaId,
        /// The group.
        group: GroupId,
    },
    /// The node runs no replica of this group.
    #[error("{node} does not host {group}: it was not started here, or has stopped")]
    NotHosted {
        /// The node.
        node: ReplicaId,
        /// The group.
        group: GroupId,
    },
    /// The replica's id differs from the node's, so its messages would be routed to another node.
    #[error("{replica} of {group} cannot run on {node}: a replica must have the id of its node")]
    OtherId {
        /// The node.
        node: ReplicaId,
        /// The group.
        group: GroupId,
        /// The id in the builder.
        replica: ReplicaId,
    },
    /// The node is shutting down, or has shut down.
    #[error("{node} is shutting down and accepts no new groups")]
    ShuttingDown {
        /// The node.
        node: ReplicaId,
    },
    /// A replica failed to start, or failed later.
    #[error("the replica of {group} failed: {error}")]
    Replica {
        /// The replica's group.
        group: GroupId,
        /// Why the replica failed.
        error: ReplicaError,
    },
    /// The reconfiguration of a group failed.
    #[error("the reconfiguration of {group} failed: {error}")]
    Change {
        /// The group.
        group: GroupId,
        /// Why the reconfiguration failed.
        error: ChangeError,
    },
    /// The node has no data directory, or cannot list it.
    #[error("{node} cannot list its groups: {}", ErrorChain(error))]
    #[non_exhaustive]
    DataDir {
        /// The node.
        node: ReplicaId,
        /// Why the directory cannot be listed.
        error: StorageError,
    },
    /// An entry of the data directory has a name that starts with `group-`, but does not hold this node's
    /// replica of that group.
    #[error(
        "{} is not a group of this node, because {reason}: check the node's id and data directory, and \
         if both are right, move it out of the data directory",
        path.display()
    )]
    #[non_exhaustive]
    Foreign {
        /// The file or directory.
        path: PathBuf,
        /// What is wrong with it.
        reason: String,
    },
    /// The replica stopped before it had stored the members of its group. It holds no operations.
    #[error(
        "the members of {group} are unknown, because the replica in {} stopped before it had formed or \
         joined the group: repeat the `Node::start` that created it, or remove the directory",
        path.display()
    )]
    #[non_exhaustive]
    Incomplete {
        /// The group.
        group: GroupId,
        /// The group's directory.
        path: PathBuf,
    },
}

/// The reason why a method of a [`Registry`](crate::Registry) failed.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
#[non_exhaustive]
pub enum RegistryError {
    /// A running replica is already registered under this name.
    #[error("the name {name:?} is taken by a running replica")]
    NameTaken {
        /// The name.
        name: String,
    },
    /// No running replica is registered under this name.
    #[error("no running replica is registered as {name:?}")]
    NotRegistered {
        /// The name.
        name: String,
    },
    /// The replica with this name runs a different type of state machine.
    #[error("{name:?} is a replica of {found}, not of {wanted}")]
    OtherType {
        /// The name.
        name: String,
        /// The type that was requested.
        wanted: &'static str,
        /// The type that is registered.
        found: &'static str,
    },
}
