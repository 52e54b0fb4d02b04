//! A group with one replica in this process. The other replicas are known only through its messages.

use super::{Group, line, orders};
use crate::server::{Control, MembersReport, Order, ReplicaLine};
use crate::store::Store;
use vsr_actor::{FaultTolerance, Handle, ReplicaId, Status, TcpConfig};
use vsr_server::{Running, members::Roster};

/// A group of which one replica runs in this process.
#[derive(Clone, Debug)]
pub struct Member {
    replica: Handle<Store>,
    /// The initial members. Once the replica is in a group, the group's membership applies.
    members: Vec<ReplicaId>,
    roster: Roster,
}

impl Member {
    /// Creates the group for a local replica. `members` are the group's members, in the group's order.
    #[must_use]
    pub fn new(replica: Handle<Store>, members: Vec<ReplicaId>) -> Self {
        let roster = Roster::new(replica.clone()).asking_as(TcpConfig::new(replica.id(), []));
        Self { replica, members, roster }
    }

    /// Creates the group for the replica of a server.
    pub(crate) fn of(running: &Running<Store>, members: Vec<ReplicaId>) -> Self {
        Self { replica: running.handle().clone(), members, roster: running.roster().clone() }
    }

    /// Sets the configured peer addresses. The group passes them on to replicas that join later.
    #[must_use]
    pub fn at(mut self, addresses: impl IntoIterator<Item = (ReplicaId, String)>) -> Self {
        self.roster = self.roster.at(addresses);
        self
    }

    /// Sets the TCP settings, including the credentials, that are used to identify the replica at an address.
    /// They should be those of the local replica.
    #[must_use]
    pub fn asking_as(mut self, config: TcpConfig) -> Self {
        self.roster = self.roster.asking_as(config);
        self
    }
}

impl Group for Member {
    fn replicas(&self) -> Vec<ReplicaLine> {
        let status = self.replica.status();
        let (own, protocol) = (line(&status), status.protocol);
        let of_member = |(place, id): (usize, &ReplicaId)| {
            if *id == protocol.replica {
                return own.clone();
            }
            let is_heard = status.health.is_running() && protocol.peers >> place & 1 == 1;
            ReplicaLine {
                id: id.0.into(),
                state: if is_heard { "heard" } else { "not heard" }.to_owned(),
                view: protocol.view.0,
                is_primary: is_heard && *id == protocol.primary,
                progress: None,
            }
        };
        let now = self.replica.members().now;
        let mut members: Vec<_> = now.everybody().map(|it| it.id).collect();
        if members.is_empty() {
            members.clone_from(&self.members);
        }
        members.iter().enumerate().map(of_member).collect()
    }

    fn statuses(&self) -> Vec<Status> {
        vec![self.replica.status()]
    }

    fn replicated_time(&self, _replica: ReplicaId) -> Option<(u64, bool)> {
        Some(super::time_of(&self.replica))
    }

    fn is_dev(&self) -> bool {
        false
    }

    async fn control(&self, _order: Control) -> Result<(), String> {
        Err("replicas can be crashed and partitioned in dev mode only".to_owned())
    }

    async fn members(&self, _replica: ReplicaId) -> MembersReport {
        self.roster.report().await
    }

    fn fault_tolerance(&self, _replica: ReplicaId) -> Option<FaultTolerance> {
        self.replica.members().fault_tolerance
    }

    async fn order(&self, _replica: ReplicaId, order: Order) -> Result<(), String> {
        orders::execute(&self.roster, order).await
    }
}
