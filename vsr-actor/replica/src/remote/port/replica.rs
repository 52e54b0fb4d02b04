//! What a connection needs from its replica: its queues, and its knowledge of the group.

use super::checks::Role;
use crate::{
    Handle, Members, StateMachine, WatchMembers,
    client::{SessionReady, endpoints::EndpointsView, read_job::ReadJob},
    guard::Guard,
    remote::wire::{CloseReason, GroupStatus, MemberInfo, Welcome},
    replica::control::{Control, MembersCommand, PeerAddresses},
};
use std::sync::Arc;
use tokio::sync::{mpsc, oneshot};
use vsr_core::{Member, ReplicaId};

pub(super) type AddressOf = Arc<dyn Fn(ReplicaId) -> Option<String> + Send + Sync>;

/// How a port finds the client addresses of the members.
#[derive(Clone, Default)]
pub(super) struct Addresses {
    pub(super) given: Option<AddressOf>,
    /// The port number of this TCP listener.
    pub(super) own_port: Option<u16>,
}

/// One run of a replica. It does not keep the replica alive.
pub(super) struct Replica {
    pub(super) requests: mpsc::Sender<SessionReady>,
    pub(super) reads: mpsc::Sender<ReadJob>,
    pub(super) welcome: Welcome,
    pub(super) watcher: StatusWatcher,
}

pub(super) struct StatusWatcher {
    endpoints: EndpointsView,
    index: usize,
    members: WatchMembers,
    control: mpsc::Sender<Control>,
    addresses: Addresses,
}

impl Replica {
    pub(super) fn of<M: StateMachine>(
        handle: &Handle<M>,
        addresses: Addresses,
    ) -> Result<Self, CloseReason> {
        let local = handle.local_client();
        let (requests, reads) = {
            let endpoint = &local.endpoints.borrow()[local.index];
            endpoint.queue.clone().zip(endpoint.reads.clone())
        }
        .filter(|_| !handle.has_ended())
        .ok_or_else(|| CloseReason::temporary("the replica has stopped"))?;
        let mut watcher = StatusWatcher {
            endpoints: local.endpoints.clone(),
            index: local.index,
            members: handle.watch_members(),
            control: local.control.clone(),
            addresses,
        };
        let members = watcher.members.latest();
        if members.now.members.is_empty() {
            return Err(CloseReason::temporary("the replica has not joined a group yet"));
        }
        let welcome = Welcome {
            cluster: local.config.cluster,
            group: local.config.group,
            replica: handle.id(),
            window: members.now.limits.window,
            operation_bytes_max: local.config.limits.operation_bytes_max,
            session_reply_bytes_max: members.now.limits.session_reply_bytes_max,
            status: watcher.status(&members, None),
        };
        Ok(Self { requests, reads, welcome, watcher })
    }
}

impl StatusWatcher {
    /// Returns a function that reads the active version of the state machine.
    pub(super) fn version(&self) -> impl Fn() -> u32 + use<> {
        let members = self.members.clone();
        move || members.0.see(|members| members.now.version)
    }

    pub(super) fn role(&self) -> impl Fn() -> Role + use<> {
        let members = self.members.clone();
        let endpoints = self.endpoints.clone();
        let index = self.index;
        move || {
            let logs_results = members.0.see(|members| members.now.logs_results());
            let own = &endpoints.borrow()[index];
            Role {
                is_primary: own.started.is_some_and(|(_, primary)| primary == own.id),
                logs_results,
            }
        }
    }

    pub(super) fn guard(&self) -> Option<Arc<Guard>> {
        self.endpoints.borrow()[self.index].guard.upgrade()
    }

    /// Calls `changed` with each status that differs from the previous one, until the replica stops.
    pub(super) async fn watch(mut self, mut last: GroupStatus, changed: impl Fn(&GroupStatus)) {
        loop {
            let members = self.members.latest();
            let (asked, answer) = oneshot::channel();
            let ids = members.now.everybody().map(|member| member.id).collect();
            let _ =
                self.control.send(Control::Members(MembersCommand::Addresses(ids, asked))).await;
            let Ok(peers) = answer.await else { return };
            let status = self.status(&members, Some(&peers));
            if status != last {
                changed(&status);
                last = status;
            }
            let is_running = tokio::select! {
                biased;
                changed = self.endpoints.changed() => changed.is_ok(),
                members = self.members.next() => members.is_some(),
            };
            if !is_running {
                return;
            }
        }
    }

    /// No address is guessed until the transport has told its `peers`.
    fn status(&mut self, members: &Members, peers: Option<&PeerAddresses>) -> GroupStatus {
        let started = self.endpoints.borrow_and_update()[self.index].started;
        let now = &members.now;
        let describe = |Member { id, incarnation }| {
            let place = now.place(id).cloned().unwrap_or_default();
            let peer = Some(&place.replicas)
                .filter(|it| !it.is_empty())
                .or_else(|| peers?.members.get(&id));
            let address = (!place.clients.is_empty())
                .then(|| place.clients.clone())
                .or_else(|| self.addresses.given.as_ref()?(id))
                .or_else(|| shifted(peer?, peers?.own_port, self.addresses.own_port?));
            MemberInfo { id, incarnation, address }
        };
        GroupStatus {
            started,
            version: now.version,
            history: now.history(),
            epoch: now.epoch.0,
            members: now.everybody().map(describe).collect(),
        }
    }
}

/// Guesses a member's client address from its peer address. Its two ports are assumed to be as far apart as
/// this replica's, or the client port to be the same if that distance is not known.
fn shifted(peer: &str, own_peer_port: Option<u16>, own_client_port: u16) -> Option<String> {
    let (host, port) = peer.rsplit_once(':')?;
    let port: u16 = port.parse().ok()?;
    let distance = i32::from(own_client_port) - i32::from(own_peer_port.unwrap_or(port));
    Some(format!("{host}:{}", u16::try_from(i32::from(port) + distance).ok()?))
}

#[cfg(test)]
mod tests {
    use super::shifted;

    #[test]
    fn a_client_address_follows_from_the_peer_address() {
        assert_eq!(shifted("b:7400", Some(7400), 7500).as_deref(), Some("b:7500"));
        assert_eq!(shifted("[::1]:7402", Some(7401), 6001).as_deref(), Some("[::1]:6002"));
        assert_eq!(shifted("b:7402", None, 7500).as_deref(), Some("b:7500"));
        assert_eq!((shifted("b:65000", Some(1), 7500), shifted("b", None, 7500)), (None, None));
    }
}
