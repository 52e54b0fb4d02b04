//! Whether a replica would serve now: what a probe of a load balancer asks. No rule of the protocol looks at it.

use super::{Mode, Replica};
use crate::id::{OpNumber, Time, ViewNumber};
use serde::Serialize;

/// Why a linearizable read and a write that come to a replica now would not be answered soon.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, thiserror::Error)]
#[serde(rename_all = "snake_case")]
#[non_exhaustive]
pub enum Unready {
    /// The group does not exist yet.
    #[error("forming: not all members of the group were heard yet")]
    Forming,
    /// It asks to join a group, and nobody has made it a member yet.
    #[error("outside: this replica waits to be made a member of the group")]
    Outside,
    /// Between two views.
    #[error("no primary: a quorum of replicas does not agree on one yet")]
    NoPrimary,
    /// A backup that has not heard its primary since it started, or for a heartbeat time-out.
    #[error("no primary: that of the view is not heard")]
    PrimarySilent,
    /// A backup whose messages do not arrive.
    #[error("not heard: the primary gets no answers of this replica")]
    NotHeard,
    /// A primary that cannot commit: it hears less than a quorum, or its storage does not answer. It has given up its view.
    #[error(
        "no quorum: this primary heard too few of the others, or nothing of its storage, and gave up its view"
    )]
    Abdicated,
    /// Operations that are committed are not executed here yet.
    #[error("behind: {operations} committed operations are not executed here yet")]
    Behind {
        /// How many.
        operations: u64,
    },
    /// The log was lost.
    #[error("recovering: the log comes from the others")]
    Recovering,
    /// A write to the storage takes longer than two heartbeat time-outs.
    #[error("the storage does not answer")]
    StorageSilent,
    /// It hands its view over before it ends.
    #[error("stopping")]
    Leaving,
    /// The protocol fenced it off.
    #[error("stopped")]
    Stopped,
    /// This replica is the only voter of its group, and hears an unrelated group in the same cluster.
    #[error(
        "rival: another group runs in this cluster after a second restore, seed or force; stop the replicas of the one you do not want"
    )]
    Rival,
}

/// A replica whose log lacks more operations that are committed is behind at once. To execute what it has it gets a time-out, for in a busy
/// group there is always something.
const MISSING_MAX: u64 = 1000;

/// How a backup keeps up with the primary of its view.
#[derive(Clone, Copy, Debug, Default)]
pub(crate) struct Following {
    /// The view whose primary was heard last. None: none since the start.
    view: Option<ViewNumber>,
    /// The primary hears this replica, as far as it said.
    is_heard: bool,
    /// What is to be executed, and by when: later than that the replica is behind.
    until: OpNumber,
    late_at: Time,
}

impl Replica {
    /// The primary of the view told how much is committed. A backup has a heartbeat time-out to execute it, as a read has to be served,
    /// and none where it begins: what it has missed may be much.
    pub(super) fn follow(&mut self) {
        let (now, applied, target) =
            (self.now.monotonic, self.commits.last_applied(), self.mode.commit_target());
        let following = &mut self.following;
        if following.view != Some(self.view) {
            *following = Following { view: Some(self.view), until: target, late_at: now, ..*following };
        } else if applied >= following.until {
            following.until = target;
            following.late_at = now.after(self.config.heartbeat_timeout);
        }
    }

    /// The primary told whom it hears.
    pub(super) fn note_whether_heard(&mut self, is_heard: bool) {
        self.following.is_heard = is_heard;
    }

    /// Whether this replica is a backup that hears the primary of its view, and is heard by it.
    pub(super) fn follows_a_primary(&self) -> bool {
        let Following { view, is_heard, .. } = self.following;
        matches!(self.mode, Mode::Backup(_))
            && view == Some(self.view)
            && is_heard
            && !self.votes.has(self.roles.me)
    }

    /// `None`: it would serve.
    pub(super) fn unready(&self) -> Option<Unready> {
        let applied = self.commits.last_applied();
        let is_late = match &self.mode {
            _ if self.leaving => return Some(Unready::Leaving),
            Mode::Bootstrapping(_) if self.config.joins => return Some(Unready::Outside),
            Mode::Bootstrapping(_) => return Some(Unready::Forming),
            Mode::ViewChange(_) if self.is_suspended() => return Some(Unready::Rival),
            Mode::ViewChange(_) => return Some(Unready::NoPrimary),
            Mode::Recovering(_) => return Some(Unready::Recovering),
            Mode::Stopped => return Some(Unready::Stopped),
            Mode::Primary(primary) if primary.abdicated => return Some(Unready::Abdicated),
            Mode::Primary(primary) if !primary.announced => return Some(Unready::NoPrimary),
            // Reads wait for all that the view started with.
            Mode::Primary(_) => applied < self.start_op,
            Mode::Backup(_) if self.following.view != Some(self.view) || self.votes.has(self.roles.me) => {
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
