//! The replicas of this process, as the admin port and the live page see them.

use crate::{
    members::Roster,
    replica::{AnyCluster, AnyReplica},
};
use vsr_actor::{ReplicaId, Status};

#[derive(Clone, Debug)]
pub(crate) enum Group {
    /// One replica runs here, and knows the others only from their messages.
    Member(Box<Roster>),
    /// All replicas run here, and the live page may crash and partition them.
    Dev(AnyCluster),
}

impl Group {
    pub(crate) fn statuses(&self) -> Vec<Status> {
        match self {
            Self::Member(roster) => vec![roster.replica.status()],
            Self::Dev(cluster) => cluster.statuses(),
        }
    }

    /// Returns the replicas that have not crashed.
    pub(crate) fn replicas(&self) -> Vec<AnyReplica> {
        match self {
            Self::Member(roster) => vec![roster.replica.clone()],
            Self::Dev(cluster) => {
                cluster.ids().into_iter().filter_map(|id| cluster.replica(id)).collect()
            }
        }
    }

    pub(crate) fn fault(&self, id: ReplicaId) -> Option<&'static str> {
        match self {
            Self::Member(_) => None,
            Self::Dev(cluster) => cluster.fault(id),
        }
    }

    /// Returns the members as the best-informed local replica knows them, or `None` if all have crashed.
    pub(crate) fn roster(&self) -> Option<Roster> {
        match self {
            Self::Member(roster) => Some(Roster::clone(roster)),
            Self::Dev(cluster) => best_informed(cluster).map(Roster::of),
        }
    }
}

/// Returns the replica in the latest view, preferably its primary.
fn best_informed(cluster: &AnyCluster) -> Option<AnyReplica> {
    let running =
        cluster.statuses().into_iter().filter(|it| it.health.is_running()).map(|it| it.protocol);
    let is_awake = |id| cluster.fault(id) != Some("paused");
    cluster
        .replica(running.max_by_key(|it| (is_awake(it.replica), it.view, it.is_primary))?.replica)
}
