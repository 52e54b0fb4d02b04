//! A type-erased [`Group`], so that the server is compiled only once for all kinds of group.

use super::Group;
use crate::server::{Control, MembersReport, Order, ReplicaLine};
use std::{fmt::Debug, pin::Pin, sync::Arc};
use vsr_actor::{FaultTolerance, ReplicaId, Status};

/// A type-erased [`Group`].
#[derive(Clone, Debug)]
pub struct AnyGroup(Arc<dyn Erased>);

impl AnyGroup {
    /// Wraps a group.
    pub fn new(group: impl Group) -> Self {
        Self(Arc::new(group))
    }
}

impl Group for AnyGroup {
    fn replicas(&self) -> Vec<ReplicaLine> {
        self.0.replicas()
    }

    fn statuses(&self) -> Vec<Status> {
        self.0.statuses()
    }

    fn fault(&self, replica: ReplicaId) -> Option<&'static str> {
        self.0.fault(replica)
    }

    fn replicated_time(&self, replica: ReplicaId) -> Option<(u64, bool)> {
        self.0.replicated_time(replica)
    }

    fn is_dev(&self) -> bool {
        self.0.is_dev()
    }

    async fn control(&self, order: Control) -> Result<(), String> {
        self.0.control(order).await
    }

    async fn members(&self, replica: ReplicaId) -> MembersReport {
        self.0.members(replica).await
    }

    fn fault_tolerance(&self, replica: ReplicaId) -> Option<FaultTolerance> {
        self.0.fault_tolerance(replica)
    }

    async fn order(&self, replica: ReplicaId, order: Order) -> Result<(), String> {
        self.0.order(replica, order).await
    }
}

type BoxFuture<'a, T> = Pin<Box<dyn Future<Output = T> + Send + 'a>>;
type Controlled<'a> = BoxFuture<'a, Result<(), String>>;

/// A dyn-compatible version of [`Group`].
trait Erased: Debug + Send + Sync {
    fn replicas(&self) -> Vec<ReplicaLine>;
    fn statuses(&self) -> Vec<Status>;
    fn fault(&self, replica: ReplicaId) -> Option<&'static str>;
    fn replicated_time(&self, replica: ReplicaId) -> Option<(u64, bool)>;
    fn is_dev(&self) -> bool;
    fn control(&self, order: Control) -> Controlled<'_>;
    fn members(&self, replica: ReplicaId) -> BoxFuture<'_, MembersReport>;
    fn fault_tolerance(&self, replica: ReplicaId) -> Option<FaultTolerance>;
    fn order(&self, replica: ReplicaId, order: Order) -> Controlled<'_>;
}

impl<G: Group> Erased for G {
    fn replicas(&self) -> Vec<ReplicaLine> {
        Group::replicas(self)
    }

    fn statuses(&self) -> Vec<Status> {
        Group::statuses(self)
    }

    fn fault(&self, replica: ReplicaId) -> Option<&'static str> {
        Group::fault(self, replica)
    }

    fn replicated_time(&self, replica: ReplicaId) -> Option<(u64, bool)> {
        Group::replicated_time(self, replica)
    }

    fn is_dev(&self) -> bool {
        Group::is_dev(self)
    }

    fn control(&self, order: Control) -> Controlled<'_> {
        Box::pin(Group::control(self, order))
    }

    fn members(&self, replica: ReplicaId) -> BoxFuture<'_, MembersReport> {
        Box::pin(Group::members(self, replica))
    }

    fn fault_tolerance(&self, replica: ReplicaId) -> Option<FaultTolerance> {
        Group::fault_tolerance(self, replica)
    }

    fn order(&self, replica: ReplicaId, order: Order) -> Controlled<'_> {
        Box::pin(Group::order(self, replica, order))
    }
}
