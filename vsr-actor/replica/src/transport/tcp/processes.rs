//! Decides which process may use a peer's connection when two run with the same replica id.
//!
//! A process that was restarted never connects again. So if a process returns after another one has
//! connected, both are running:
//!
//! - The later one runs on a copy of the directory, or on an empty directory while the earlier one is still
//!   the member. It is refused, because alternating connections would let each process miss what the other
//!   has acknowledged.
//! - The later one has replaced the earlier one in the membership. It is never refused. The replaced process
//!   may connect three more times, so that it learns of its removal.
//!
//! A refusal ends when the process that holds the connection has been disconnected for `retry_max`. Unless
//! the two run on copies of one directory, it also ends when that process has sent no message for three times
//! `keep_alive`.

use super::{TcpConfig, config::SILENT_INTERVALS};
use std::{
    collections::{BTreeMap, BTreeSet},
    time::Duration,
};
use tokio::time::Instant;
use vsr_core::{GroupId, Incarnation};

/// How many processes of one peer are remembered.
const REMEMBERED: usize = 16;

/// How often a replaced process may take the connection from its successor.
const RETURNS_MAX: u32 = 3;

#[derive(Debug)]
struct Process {
    /// The number that its transport drew at the start.
    boot: u64,
    /// Taken from its messages, because the hello of a node carries no incarnation.
    incarnations: BTreeMap<GroupId, Incarnation>,
    last_message: Option<Instant>,
    /// It connected while an earlier process was still running.
    is_second: bool,
    /// How often it has connected again after another process.
    returns: u32,
}

/// The processes of one peer that have connected.
#[derive(Debug)]
pub(super) struct PeerProcesses {
    /// In the order of their first connections.
    processes: Vec<Process>,
    /// The index of the process that connected last.
    current: usize,
    disconnected_at: Option<Instant>,
    /// The peer's incarnations in the memberships that the transport has received.
    members: BTreeSet<Incarnation>,
    /// How long a process that lost its connection may take to dial again.
    redial: Duration,
    /// How long a process may send no message before it no longer counts as a replica.
    silence: Duration,
}

impl PeerProcesses {
    pub(super) fn new(config: &TcpConfig) -> Self {
        Self {
            processes: Vec::new(),
            current: 0,
            disconnected_at: None,
            members: BTreeSet::new(),
            redial: config.retry_max,
            silence: config.keep_alive.saturating_mul(SILENT_INTERVALS),
        }
    }

    pub(super) fn connected(&mut self, boot: u64) {
        self.disconnected_at = None;
        if let Some(known) = self.processes.iter().position(|it| it.boot == boot) {
            if known != self.current {
                self.processes[known].returns += 1;
                self.processes[known + 1..].iter_mut().for_each(|later| later.is_second = true);
            }
            self.current = known;
            return;
        }
        if self.processes.len() == REMEMBERED {
            self.processes.remove(0);
        }
        self.current = self.processes.len();
        let incarnations = BTreeMap::new();
        self.processes.push(Process {
            boot,
            incarnations,
            last_message: None,
            is_second: false,
            returns: 0,
        });
    }

    pub(super) fn disconnected(&mut self) {
        self.disconnected_at = Some(Instant::now());
    }

    /// Records a message of the connected process.
    pub(super) fn heard(&mut self, group: GroupId, incarnation: Incarnation) {
        if let Some(process) = self.processes.get_mut(self.current) {
            process.incarnations.insert(group, incarnation);
            process.last_message = Some(Instant::now());
        }
    }

    /// Records that one group lists the peer as `now`, and no longer as `before`.
    pub(super) fn listed(&mut self, before: Option<Incarnation>, now: Incarnation) {
        if let Some(before) = before {
            self.members.remove(&before);
        }
        self.members.insert(now);
    }

    /// Returns whether this process must leave the connection to the one that has it.
    pub(super) fn is_refused(&self, boot: u64) -> bool {
        let Some(caller) = self.processes.iter().find(|it| it.boot == boot) else { return false };
        let holder = &self.processes[self.current];
        if holder.boot == boot
            || self.has_replaced(caller, holder)
            || !self.is_there(holder, caller)
        {
            return false;
        }
        if self.has_replaced(holder, caller) {
            caller.returns >= RETURNS_MAX
        } else {
            caller.is_second
        }
    }

    fn has_replaced(&self, new: &Process, old: &Process) -> bool {
        new.incarnations.iter().any(|(group, own)| {
            self.members.contains(own)
                && old.incarnations.get(group).is_some_and(|other| other != own)
        })
    }

    /// A transport can outlive its replicas, so a connection alone proves little. It is enough against a
    /// copy, which is a danger to the data.
    fn is_there(&self, holder: &Process, caller: &Process) -> bool {
        let is_connected = self.disconnected_at.is_none_or(|at| at.elapsed() < self.redial);
        let is_copy = caller
            .incarnations
            .iter()
            .any(|(group, it)| holder.incarnations.get(group) == Some(it));
        is_connected
            && (is_copy || holder.last_message.is_some_and(|at| at.elapsed() < self.silence))
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use tokio::time::advance;
    use vsr_core::ReplicaId;

    /// After these connections, each given as a boot number and the incarnation of its messages.
    fn after(connections: &[(u64, u64)]) -> PeerProcesses {
        let mut processes = PeerProcesses::new(&TcpConfig::new(ReplicaId(0), []));
        for (boot, incarnation) in connections {
            assert!(!processes.is_refused(*boot), "{boot} in {connections:?}");
            processes.connected(*boot);
            processes.heard(GroupId(0), Incarnation(*incarnation));
        }
        processes
    }

    #[test]
    fn restarts_are_never_refused_and_take_bounded_memory() {
        let restarts: Vec<_> = (0..100).flat_map(|boot| [(boot, 7); 2]).collect();
        assert_eq!(after(&restarts).processes.len(), REMEMBERED);
    }

    #[tokio::test(start_paused = true)]
    async fn a_copy_is_refused_while_the_original_or_its_restart_is_connected() {
        let mut processes = after(&[(1, 7), (2, 7), (1, 7)]);
        advance(Duration::from_secs(3600)).await;
        assert!(processes.is_refused(2) && !processes.is_refused(1));
        processes.disconnected();
        assert!(processes.is_refused(2), "the original may be dialling");
        assert!(after(&[(1, 7), (2, 7), (1, 7), (3, 7)]).is_refused(2));
        advance(processes.redial).await;
        assert!(!processes.is_refused(2));
    }

    #[tokio::test(start_paused = true)]
    async fn an_empty_storage_is_refused_only_while_the_member_sends_messages() {
        let mut processes = after(&[(1, 7), (2, 8), (1, 7)]);
        processes.listed(None, Incarnation(7));
        for _ in 0..RETURNS_MAX {
            processes.connected(2);
            processes.connected(1);
        }
        assert!(processes.is_refused(2));
        advance(processes.silence).await;
        assert!(!processes.is_refused(2));
    }

    #[test]
    fn a_replaced_process_may_disturb_its_successor_a_few_times() {
        let mut processes = after(&[(1, 7), (2, 8)]);
        processes.listed(None, Incarnation(7));
        processes.listed(Some(Incarnation(7)), Incarnation(8));
        for boot in [[1, 2]; RETURNS_MAX as usize].concat() {
            assert!(!processes.is_refused(boot));
            processes.connected(boot);
        }
        assert!(processes.is_refused(1));
    }
}
