//! Carries out the commands that arrive on the control channel.

use super::{ReplicaTask, depths};
use crate::{
    AlreadyRunning, Dump, ErrorChain, ReplicaError,
    callbacks::Host,
    error::called,
    replica::{
        control::{Control, MembersCommand, PeerAddresses},
        members::tracker::propose_change,
    },
};
use vsr_core::{
    Change, ChangeError, HandOverError, Membership, Now, Replica, ReplicaId, StatusName,
};

impl ReplicaTask {
    /// Carries out one command. A caller that no longer waits for the answer is not an error.
    pub(super) fn handle_control(
        &mut self,
        now: Now,
        control: Control,
    ) -> Result<(), ReplicaError> {
        match control {
            Control::Shutdown { hand_over } => self.begin_shutdown(now, hand_over),
            Control::Fail(failed) => {
                self.requests.outbox.push_failed(Some(failed));
                self.send_replies()?;
            }
            Control::SetLog(_, done) => {
                drop(done.send(Err(AlreadyRunning { what: "the log" }.into())))
            }
            Control::SetCluster(_, _, done) => {
                drop(done.send(Err(AlreadyRunning { what: "the cluster" }.into())))
            }
            Control::Members(command) => self.handle_members_command(now, command)?,
            Control::Dump(result) => drop(result.send(self.dump())),
            Control::CheckpointForBackup(op, result) => {
                drop(result.send(self.checkpoint_for_backup(op)))
            }
            #[cfg(feature = "archive")]
            Control::SnapshotForArchive(op, result) => {
                let types = self.user.machine.types().description();
                drop(result.send(self.snapshot_through(op, &types)))
            }
            Control::FreezeForBackup(result) => self.freeze_for_backup(result)?,
        }

        Ok(())
    }

    fn handle_members_command(
        &mut self,
        now: Now,
        command: MembersCommand,
    ) -> Result<(), ReplicaError> {
        match command {
            MembersCommand::Change(change, result) => {
                drop(result.send(self.try_change(now, &change)?));
            }
            MembersCommand::Addresses(ids, result) => {
                let transport = &self.user.transport;
                let addresses = || PeerAddresses {
                    members: ids
                        .into_iter()
                        .filter_map(|id| Some((id, transport.address_of(id)?)))
                        .collect(),
                    own_port: transport.local_port(),
                };
                drop(result.send(called("address_of", addresses)?));
            }
            MembersCommand::Confirm => self.core.confirm_members(now, &mut self.effects),
            MembersCommand::RepublishToTransport => self.members.publish_again(),
            MembersCommand::HandOver(to, result) => {
                drop(result.send(self.core.hand_over(now, to, &mut self.effects)));
            }
            MembersCommand::HandOverFailure(successor, result) => {
                drop(result.send(hand_over_failure(&self.core, successor)));
            }
        }

        Ok(())
    }

    /// Proposes a change, or returns `None` if it must wait for the trial of its version.
    fn try_change(
        &mut self,
        now: Now,
        change: &Change,
    ) -> Result<Option<Result<Membership, ChangeError>>, ReplicaError> {
        if let Some(version) = self.version_activated_by(change) {
            if let Some(reason) = self.survey.obstacle() {
                return Ok(Some(Err(ChangeError::Unreadable(reason.clone()))));
            }

            // In all other cases the core refuses the change, which need not wait.
            let status = self.core.status();
            let is_possible = status.is_primary
                && status.status == StatusName::Normal
                && version <= self.user.machine.of_type.version;
            if is_possible && self.survey.is_outstanding() {
                return Ok(None);
            }
        }

        let Self { core, user, effects, .. } = self;
        propose_change(core, &mut *user.transport, now, change, effects).map(Some)
    }

    /// Returns the version to which a change would raise the active one.
    fn version_activated_by(&self, change: &Change) -> Option<u32> {
        let members = self.core.membership()?;
        let next = change.apply(members, &self.core.outsiders()).ok()?;
        (next.version > members.version).then_some(next.version)
    }

    fn dump(&self) -> Dump {
        Dump {
            cluster: self.config.cluster,
            group: self.config.group,
            members: self.members.ids().to_vec(),
            protocol: self.core.status(),
            behind: self.core.behind(),
            flows: self.core.flows().collect(),
            mailboxes: depths(&self.inbox.mailbox, self.user.host.as_deref()),
            waiting_requests: self.requests.pending.len(),
            waiting_registrations: self.requests.pending.registrations().len(),
            waiting_reads: self.reads.len(),
            pending_writes: self.writes.pending(),
            storage_stalled: self
                .writes
                .persisted
                .why_stalled()
                .or(self.checkpoint_stalled().cloned())
                .map(|error| ErrorChain(&error).to_string()),
            writing_snapshot: self.background.snapshots.is_writing() || self.loan.is_some(),
            snapshot_failed: self.background.snapshots.failed.as_ref().map(ToString::to_string),
            callbacks: self.user.host.as_deref().map(Host::dump),
        }
    }
}

/// The core's latest failure may be that of another caller's handover.
fn hand_over_failure(core: &Replica, successor: ReplicaId) -> Option<HandOverError> {
    let status = core.status();
    let is_missed = successor != status.replica
        && status.status == StatusName::Normal
        && !core.is_up(successor);
    if is_missed {
        return Some(HandOverError::NotHere { id: successor });
    }

    core.hand_over_failure().filter(|error| {
        matches!(error, HandOverError::NotHere { id } | HandOverError::Behind { id } | HandOverError::TimedOut { id } if *id == successor)
    })
}
