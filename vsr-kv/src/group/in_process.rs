//! A group whose replicas all run in this process, so that each can be inspected and controlled.

use super::{Group, line, orders};
use crate::server::{Control, MembersReport, Order, ReplicaLine};
use crate::store::Store;
use std::{sync::Arc, time::Duration};
use tokio::time::timeout;
use vsr_actor::{Cluster, ClusterError, FaultTolerance, Handle, ReplicaId, Status};
use vsr_server::members::{MembersError, Roster};

/// How long a management command waits for a primary.
const PATIENCE: Duration = Duration::from_secs(2);

/// A group whose replicas all run in this process.
#[derive(Clone, Debug)]
pub struct InProcess(pub Arc<Cluster<Store>>);

impl InProcess {
    /// Returns the replica that answers on behalf of this one, because the port of a stopped replica stays
    /// open.
    fn answering(&self, replica: ReplicaId) -> Option<Handle<Store>> {
        let others = self.0.ids().iter().copied();
        [replica].into_iter().chain(others).find_map(|id| self.0.handle(id).ok())
    }
}

impl Group for InProcess {
    fn replicas(&self) -> Vec<ReplicaLine> {
        self.0.statuses().iter().map(line).collect()
    }

    fn statuses(&self) -> Vec<Status> {
        self.0.statuses()
    }

    fn fault(&self, replica: ReplicaId) -> Option<&'static str> {
        let is = |faulty: Result<bool, ClusterError>| faulty.is_ok_and(|faulty| faulty);
        match (is(self.0.is_paused(replica)), is(self.0.is_isolated(replica))) {
            (true, _) => Some("paused"),
            (false, true) => Some("cut off"),
            (false, false) => None,
        }
    }

    fn replicated_time(&self, replica: ReplicaId) -> Option<(u64, bool)> {
        self.0.handle(replica).ok().as_ref().map(super::time_of)
    }

    fn is_dev(&self) -> bool {
        true
    }

    async fn control(&self, order: Control) -> Result<(), String> {
        control(&self.0, order).await
    }

    async fn members(&self, replica: ReplicaId) -> MembersReport {
        match self.answering(replica) {
            Some(handle) => Roster::new(handle).report().await,
            None => MembersReport::default(),
        }
    }

    fn fault_tolerance(&self, replica: ReplicaId) -> Option<FaultTolerance> {
        self.answering(replica)?.members().fault_tolerance
    }

    async fn order(&self, _replica: ReplicaId, order: Order) -> Result<(), String> {
        let text = |error: ClusterError| format!("ERR {error}");
        if let Order::Join(id) = order {
            return self.0.join(ReplicaId(orders::replica_id(id)?)).await.map_err(text);
        }
        // The primary is in this process, so any port can accept the command.
        let Ok(primary) = timeout(PATIENCE, self.0.primary()).await else {
            return Err(orders::reply(&MembersError::NoPrimary));
        };
        let handle = self.0.handle(primary.map_err(text)?).map_err(text)?;
        orders::execute(&Roster::new(handle), order).await
    }
}

async fn control(cluster: &Cluster<Store>, order: Control) -> Result<(), String> {
    let text = |error: ClusterError| error.to_string();
    match order {
        Control::Crash(id) => cluster.crash(known(cluster, id)?).await.map_err(text),
        Control::Restart(id) => cluster.restart(known(cluster, id)?).await.map_err(text),
        Control::IsolatePrimary => {
            cluster.isolate(cluster.primary().await.map_err(text)?).map_err(text)
        }
        Control::Heal => {
            cluster.heal();
            Ok(())
        }
        Control::Partition(sides) => {
            let side = |side: Vec<u64>| side.into_iter().map(|id| known(cluster, id)).collect();
            let sides: Vec<Vec<ReplicaId>> =
                sides.into_iter().map(side).collect::<Result<_, String>>()?;
            cluster.partition(&sides.iter().map(Vec::as_slice).collect::<Vec<_>>());
            Ok(())
        }
    }
}

fn known(cluster: &Cluster<Store>, id: u64) -> Result<ReplicaId, String> {
    let ids = cluster.ids();
    let found = ids.iter().find(|known| u64::from(known.0) == id);
    let names = || ids.iter().map(|id| id.0.to_string()).collect::<Vec<_>>().join(", ");
    found.copied().ok_or_else(|| format!("there is no replica {id}; the replicas are {}", names()))
}
