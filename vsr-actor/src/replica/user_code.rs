//! The code that the user gives a replica. Only the replica's task calls it.

use super::{outbox::Outbox, state_machine::Machine};
use crate::{
    ReplicaError, Replies, StateMachine, Transport, observe::Telemetry, server::Host, util::panics::called,
};
use vsr_core::{Message, ReplicaId, Status, Time};

pub(crate) struct UserCode<M: StateMachine> {
    pub(crate) machine: Machine<M>,
    /// The callbacks of a [`VsrServer`](crate::VsrServer). A plain state machine has none.
    pub(crate) host: Option<Host<M>>,
    pub(crate) transport: Box<dyn Transport>,
    pub(crate) replies: Box<dyn Replies<M::Reply>>,
}

impl<M: StateMachine> UserCode<M> {
    pub(super) fn send_vsr(&mut self, to: ReplicaId, message: Message) -> Result<(), ReplicaError> {
        let Self { machine, host, transport, .. } = self;
        called("send_vsr", || match host {
            Some(host) if !host.has_default_send_vsr => {
                let is_default = host.hooks().send_vsr(machine.state_mut(), to, message, &mut **transport);
                host.has_default_send_vsr = is_default;
            }
            _ => transport.send_vsr(to, message),
        })
    }

    /// Whether messages go straight to the transport. For a server, that is known after its first message.
    pub(super) fn can_send_without_machine(&self) -> bool {
        self.host.as_ref().is_none_or(|host| host.has_default_send_vsr)
    }

    /// Empties the outbox. Every reply leaves the replica here. A panic stops the replica, and the
    /// remaining replies are not sent. A server's replies stay in the outbox while it is lent.
    pub(super) fn send_replies(&mut self, outbox: &mut Outbox<M::Reply>) -> Result<(), ReplicaError> {
        let Self { machine, host, replies, .. } = self;
        if host.is_some() && machine.is_lent() {
            return Ok(());
        }
        let mut outgoing = outbox.drain();
        // By reference, so that the user's values are not dropped while a panic unwinds.
        called("send_reply", || {
            for (to, reply) in outgoing.by_ref() {
                match host {
                    None => replies.send_reply(to, reply),
                    Some(host) => host.hooks().send_reply(machine.state_mut(), to, reply, &mut **replies),
                }
            }
        })
    }

    /// Runs the server's callbacks that are due. Returns whether the server asks to stop.
    pub(super) fn run_callbacks(
        &mut self,
        now: Time,
        status: impl FnOnce() -> Status,
        telemetry: &mut Telemetry,
    ) -> Result<bool, ReplicaError> {
        let Some(host) = &mut self.host else { return Ok(false) };
        host.run(self.machine.state_mut(), now, status(), telemetry)?;
        Ok(host.wants_to_stop())
    }

    pub(super) async fn terminate(&mut self, error: Option<&ReplicaError>, telemetry: &mut Telemetry) {
        if let Some(host) = &mut self.host {
            host.terminate(self.machine.state_mut(), error, telemetry).await;
        }
    }
}
