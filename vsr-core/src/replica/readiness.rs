//! Whether a replica can serve now, as a load balancer's readiness probe would ask. The protocol itself does
//! not use the result.

use super::{Mode, Replica};
use crate::id::{OpNumber, Time, ViewNumber};
use serde::Serialize;

/// Why a replica could not promptly answer a write or a linearizable read.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, thiserror::Error)]
#[serde(rename_all = "snake_case")]
#[non_exhaustive]
pub enum Unready {
    /// The group is not formed yet.
    #[error("forming: not all members of the group have been reached yet")]
    Forming,
    /// The replica has asked to join a group, and has not been added yet.
    #[error("outside: this replica is waiting to be added to the group")]
    Outside,
    /// A view change is in progress.
    #[error("no primary: a quorum of replicas has not agreed on one yet")]
    NoPrimary,
    /// This backup has received nothing from its primary since it started, or for a heartbeat timeout.
    #[error("no primary: the primary of the current view is unreachable")]
    PrimarySilent,
    /// This backup's messages do not reach the primary.
    #[error("not heard: the primary does not receive this replica's messages")]
    NotHeard,
    /// This primary has stepped down, because it cannot reach a quorum or its storage is stalled.
    #[error(
        "no quorum: this primary stepped down because it reached too few replicas, or its storage did not respond"
    )]
    Abdicated,
    /// The replica lags in applying committed operations.
    #[error("behind: {operations} committed operations have not been applied here yet")]
    Behind {
        /// The number of committed operations that it has not applied.
        operations: u64,
    },
    /// The replica has lost its log, and is recovering it.
    #[error("recovering: this replica is fetching its log from the others")]
    Recovering,
    /// A write to the storage has been pending for two heartbeat timeouts.
    #[error("the storage does not answer")]
    StorageSilent,
    /// The replica is shutting down.
    #[error("stopping")]
    Leaving,
    /// The protocol has stopped the replica.
    #[error("stopped")]
    Stopped,
    /// This replica is the only voter of its group, and receives messages from an unrelated group in the same
    /// cluster.
    #[error(
        "rival: another group runs in this cluster after a second restore, seed or force; stop the replicas of the one you do not want"
    )]
    Rival,
    /// The replica's stored state is damaged. It keeps its log and its vote, and fetches the state from another replica.
    #[error("damaged: this replica has its log, and is fetching its state from the others")]
    Damaged,
}

/// A replica whose log lacks more committed operations than this is behind immediately. Otherwise it gets a
/// timeout to apply them, because a busy group always has some lag.
const MISSING_MAX: u64 = 1000;

/// How a backup keeps up with the primary of its view.
#[derive(Clone, Copy, Debug, Default)]
pub(crate) struct Following {
    /// The view of the last message from a primary, or `None` if there was none since the start.
    view: Option<ViewNumber>,
    /// Whether the primary reports this replica as reachable.
    is_heard: bool,
    /// The replica counts as behind if it has not applied `until` by `late_at`.
    until: OpNumber,
    late_at: Time,
    /// When the last message from a primary arrived.
    heard_at: Time,
}

impl Replica {
    /// Records the primary's commit-number. A backup has one heartbeat timeout to apply up to it. It
    /// gets no such allowance when it joins a view, because it may have missed a lot.
    pub(super) fn follow(&mut self) {
        let now = self.now.monotonic;
        let applied = self.commits.last_applied();
        let target = self.mode.commit_target();

        let following = &mut self.following;
        following.heard_at = now;
        if following.view != Some(self.view) {
            *following =
                Following { view: Some(self.view), until: target, late_at: now, ..*following };
        } else if applied >= following.until {
            following.until = target;
            following.late_at = now.after(self.config.heartbeat_timeout);
        }
    }

    /// Records whether the primary reports this replica as reachable.
    pub(super) fn note_whether_heard(&mut self, is_heard: bool) {
        self.following.is_heard = is_heard;
    }

    /// Whether this replica is a backup with a working link to its primary, in both directions.
    pub(super) fn follows_a_primary(&self) -> bool {
        let Following { view, is_heard, .. } = self.following;
        matches!(self.mode, Mode::Backup(_))
            && view == Some(self.view)
            && is_heard
            && !self.votes.has(self.roles.me)
    }

    /// Whether the others have been silent for too long while applying is paused. The host may excuse that
    /// silence, which prevents a failover but does not let this replica serve.
    pub(super) fn is_cut_off_while_paused(&self) -> bool {
        if !self.pause.is_active {
            return false;
        }

        let patience = self.config.heartbeat_timeout * (2 << self.config.pace_max());
        let is_recent = |time: Time| self.now.monotonic < time.after(patience);
        match &self.mode {
            Mode::Primary(primary) => {
                let is_heard =
                    |place: &usize| primary.progress[*place].heard.is_some_and(is_recent);
                let heard = 1 + self.other_voters().filter(is_heard).count();
                2 * heard <= self.replicas() && !is_recent(self.timers.normal_since)
            }
            Mode::Backup(_) => !is_recent(self.following.heard_at),
            _ => false,
        }
    }

    /// Returns why the replica cannot serve, or `None` if it can.
    pub(super) fn unready(&self) -> Option<Unready> {
        let applied = self.commits.last_applied();
        let is_late = match &self.mode {
            _ if self.leaving => return Some(Unready::Leaving),
            Mode::Backup(_) | Mode::ViewChange(_) if !self.has_state() => {
                return Some(Unready::Damaged);
            }
            Mode::Bootstrapping(_) if self.config.joins => return Some(Unready::Outside),
            Mode::Bootstrapping(_) => return Some(Unready::Forming),
            Mode::ViewChange(_) if self.is_suspended() => return Some(Unready::Rival),
            Mode::ViewChange(_) => return Some(Unready::NoPrimary),
            Mode::Recovering(_) => return Some(Unready::Recovering),
            Mode::Stopped => return Some(Unready::Stopped),
            Mode::Primary(primary) if primary.abdicated => return Some(Unready::Abdicated),
            Mode::Primary(primary) if !primary.announced => return Some(Unready::NoPrimary),
            Mode::Primary(_) if self.is_cut_off_while_paused() => return Some(Unready::Abdicated),
            Mode::Backup(_) if self.is_cut_off_while_paused() => {
                return Some(Unready::PrimarySilent);
            }
            // Reads wait until the view's initial log is applied.
            Mode::Primary(_) => applied < self.start_op,
            Mode::Backup(_)
                if self.following.view != Some(self.view) || self.votes.has(self.roles.me) =>
            {
                return Some(Unready::PrimarySilent);
            }
            Mode::Backup(_) if !self.following.is_heard => return Some(Unready::NotHeard),
            Mode::Backup(_) => {
                let Following { until, late_at, .. } = self.following;
                applied < until && self.now.monotonic >= late_at
            }
        };

        let committed = self.commit.max(self.mode.commit_target()).max(self.start_op);
        let lacks_much = committed.0.saturating_sub(self.log.op().0) > MISSING_MAX;
        let fetches_snapshot = self.incoming.is_some() || self.arrived.is_some();
        if is_late || lacks_much || fetches_snapshot {
            return Some(Unready::Behind { operations: committed.0.saturating_sub(applied.0) });
        }

        self.storage_hangs().then_some(Unready::StorageSilent)
    }
}
