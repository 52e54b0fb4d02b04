//! Reads and changes the members of a group through a handle.

use super::{Members, WatchMembers};
use crate::{
    Handle, StateMachine,
    replica::control::{Control, MembersCommand},
};
use std::time::Duration;
use tokio::sync::oneshot;
use vsr_core::{Change, ChangeError, HandOverError, Membership, ReplicaId, Unready};

/// How many heartbeat timeouts a proposed change waits for the quorum of the next epoch, and a handover for its view.
const PATIENCE_TIMEOUTS: u32 = 20;

/// After this many heartbeat timeouts, a handover has ended unless a link is slow.
const HAND_OVER_TIMEOUTS: u32 = 4;

/// How often a change is retried while answers of members are outstanding. The pauses grow to a fifth of a
/// timeout, and add up to about four timeouts. Retries are counted instead of timed: if the machine stalls,
/// the members have had no time to answer either.
const RETRIES_MAX: u32 = 25;

impl<M: StateMachine> Handle<M> {
    /// Returns the members of the group, as this replica knows them.
    #[must_use]
    pub fn members(&self) -> Members {
        self.members_cell().see(Members::clone)
    }

    /// Returns a watcher of the group's members.
    #[must_use]
    pub fn watch_members(&self) -> WatchMembers {
        WatchMembers(self.members_cell().watcher())
    }

    /// Changes the members of the group (a reconfiguration) while it keeps serving. Call this on the primary.
    ///
    /// Returns the new membership once a quorum of it has entered the new epoch. Removed replicas may then be
    /// switched off, and the next change is accepted. A change that is already in effect succeeds
    /// immediately, so it is safe to repeat one whose outcome is unknown. Cancel-safe: a proposed change
    /// continues.
    ///
    /// A change that activates a version of actors first waits until the primary has tried the migration on all of them.
    ///
    /// ```
    /// # use vsr_replica::prelude::*;
    /// # use vsr_replica::doc_example::Counter;
    /// # #[tokio::main(flavor = "current_thread", start_paused = true)]
    /// # async fn main() -> Result<(), Box<dyn std::error::Error>> {
    /// let cluster = Cluster::in_process(3, Counter::default).await?;
    /// let primary = cluster.handle(cluster.primary().await?)?;
    /// let now = primary.members().now;
    /// let next = primary.change(now.change().without(cluster.ids()[2])).await?;
    /// assert_eq!(next.members.len(), 2);
    /// # Ok(cluster.shutdown().await?)
    /// # }
    /// ```
    ///
    /// # Errors
    /// Returns why the change was refused. A change that was proposed can still be
    /// [`Dropped`](ChangeError::Dropped) by a failover, or have an [`Unknown`](ChangeError::Unknown) outcome.
    pub async fn change(&self, change: Change) -> Result<Membership, ChangeError> {
        let timeout = self.heartbeat_timeout();
        let proposed = self.propose(&change, timeout).await;
        // A refused change may have given the transport an address. Restore the members' addresses.
        if proposed.is_err() && !change.places().places.is_empty() {
            self.tell(Control::Members(MembersCommand::RepublishToTransport)).await;
        }
        let intended = proposed?;

        let epoch = intended.epoch;
        let mut watch = self.watch_members();
        let arrived = async {
            let mut members = watch.latest();
            while members.now.epoch < epoch || !members.settled {
                match watch.next().await {
                    Some(next) => members = next,
                    // The replica has removed itself, and stops only after the new epoch has a quorum.
                    None if members.now.epoch >= epoch => break,
                    None => return Err(ChangeError::Unknown),
                }
            }
            if change.holds_in(&intended, &members.now) {
                return Ok(members.now);
            }
            // In a later epoch the change may have been made and then undone.
            Err(if members.now.epoch == epoch {
                ChangeError::Dropped
            } else {
                ChangeError::Unknown
            })
        };

        self.timers()
            .timeout(timeout * PATIENCE_TIMEOUTS, arrived)
            .await
            .unwrap_or(Err(ChangeError::Unknown))
    }

    /// Proposes a change, and retries refusals that may be temporary, such as a member that has not answered
    /// yet.
    async fn propose(&self, change: &Change, timeout: Duration) -> Result<Membership, ChangeError> {
        let mut retries = 0..RETRIES_MAX;
        let mut pause = timeout / 200;

        self.tell(Control::Members(MembersCommand::Confirm)).await;
        loop {
            let (sender, receiver) = oneshot::channel();
            self.tell(Control::Members(MembersCommand::Change(change.clone(), sender))).await;
            // A stopped replica knows no primary.
            let Ok(answer) = receiver.await else {
                return Err(ChangeError::NotPrimary { primary: None });
            };
            let Some(answer) = answer else {
                // A trial takes as long as the data needs, so it uses up no retries. The members' confirmations age meanwhile.
                self.timers().sleep(timeout / 5).await;
                self.tell(Control::Members(MembersCommand::Confirm)).await;
                continue;
            };

            let is_temporary = matches!(
                answer,
                Err(ChangeError::OldVersion { .. }
                    | ChangeError::OldBuild { .. }
                    | ChangeError::NotHeard { .. }
                    | ChangeError::InItsSeat { .. }
                    | ChangeError::UnderWay
                    | ChangeError::Unconfirmed { .. }
                    | ChangeError::MissingLink { .. }
                    | ChangeError::NoRoom
                    | ChangeError::NotPrimary { primary: None })
            );
            if !is_temporary || retries.next().is_none() {
                return answer;
            }

            self.timers().sleep(pause).await;
            pause = (pause * 2).min(timeout / 5);
        }
    }

    /// Transfers the primary's role to `to`, or with `None` to the backup replica with the longest log.
    /// Returns the new primary once it leads. Requests pause for two message delays and one fsync, and before that
    /// for up to a heartbeat timeout while the writes in flight commit. Clients resend those that take longer.
    /// Cancel-safe: once begun, the handover continues.
    ///
    /// ```
    /// # use vsr_replica::prelude::*;
    /// # use vsr_replica::doc_example::Counter;
    /// # #[tokio::main(flavor = "current_thread", start_paused = true)]
    /// # async fn main() -> Result<(), Box<dyn std::error::Error>> {
    /// let cluster = Cluster::in_process(3, Counter::default).await?;
    /// let primary = cluster.handle(cluster.primary().await?)?;
    /// let next = cluster.ids()[2];
    /// assert_eq!(primary.hand_over(Some(next)).await?, next);
    /// assert_eq!(cluster.primary().await?, next);
    /// # Ok(cluster.shutdown().await?)
    /// # }
    /// ```
    ///
    /// # Errors
    /// Returns an error if this replica is not the primary, no suitable successor is reachable, the
    /// successor is behind or would give way to an older binary, or it does not take over in time. That is four heartbeat timeouts, or up to twenty while a
    /// primary that has left its view has no news of the next.
    pub async fn hand_over(&self, to: Option<ReplicaId>) -> Result<ReplicaId, HandOverError> {
        let (sender, receiver) = oneshot::channel();
        self.tell(Control::Members(MembersCommand::HandOver(to, sender))).await;
        let successor = receiver.await.unwrap_or(Err(HandOverError::Nobody))?;

        for _ in 0..PATIENCE_TIMEOUTS / HAND_OVER_TIMEOUTS {
            if self.await_primary(successor).await {
                return Ok(successor);
            }
            if let Some(error) = self.hand_over_failure(successor).await {
                return Err(error);
            }

            // A slow link delays the news of the next view.
            let status = self.status().protocol;
            if status.status != vsr_core::StatusName::ViewChange || status.primary != successor {
                break;
            }
        }
        Err(HandOverError::TimedOut { id: successor })
    }

    /// Returns whether `primary` leads within the time of an ordinary handover.
    async fn await_primary(&self, primary: ReplicaId) -> bool {
        let mut watch = self.watch_status();
        let leads = async {
            let mut status = watch.latest();
            while status.protocol.primary != primary
                || status.protocol.status != vsr_core::StatusName::Normal
            {
                status = watch.next().await?;
            }
            Some(())
        };

        let patience = self.heartbeat_timeout() * HAND_OVER_TIMEOUTS;
        self.timers().timeout(patience, leads).await.flatten().is_some()
    }

    async fn hand_over_failure(&self, successor: ReplicaId) -> Option<HandOverError> {
        // Only the primary knows its reason. A backup that has asked for the role can tell whether it lags.
        let is_behind = matches!(
            self.status().protocol.unready,
            Some(Unready::Behind { .. } | Unready::Damaged)
        );
        if successor == self.id() && is_behind {
            return Some(HandOverError::Behind { id: successor });
        }

        let (sender, receiver) = oneshot::channel();
        self.tell(Control::Members(MembersCommand::HandOverFailure(successor, sender))).await;
        receiver.await.ok().flatten()
    }
}
