//! The code that the user gives a replica. Only the replica's task calls it.

use super::{
    control::Control,
    machine::Machine,
    outbox::Outbox,
    own_session::{self, OwnSession},
    small_frames::SmallFrames,
};
use crate::{
    ReplicaError, Transport, callbacks::Host, error::called, observe::Telemetry,
    transport::missing::Sends,
};
use std::sync::Arc;
use tokio::sync::mpsc;
use vsr_core::{Message, ReplicaId, Status, Time};

pub(crate) struct UserCode {
    pub(crate) machine: Machine,
    /// The callbacks of a [`VsrServer`](crate::VsrServer). A plain state machine has none.
    pub(crate) host: Option<Box<dyn Host>>,
    pub(crate) own_session: Arc<dyn OwnSession>,
    pub(crate) transport: Box<dyn Transport>,
    pub(super) sends: Arc<Sends>,
    pub(super) small_frames: Option<SmallFrames>,
    /// Whether messages go straight to the transport. For a server, that is known after its first message.
    pub(crate) sends_without_machine: bool,
}

impl UserCode {
    pub(super) fn send_vsr(&mut self, to: ReplicaId, message: Message) -> Result<(), ReplicaError> {
        if let Some(small_frames) = &mut self.small_frames {
            small_frames.check(&message);
        }

        let Self { machine, host, transport, sends, sends_without_machine, .. } = self;
        called("send_vsr", || match host {
            Some(host) if !*sends_without_machine => {
                *sends_without_machine =
                    host.send_vsr(machine.get_mut().state_mut(), to, message, &mut **transport);
                if !*sends_without_machine {
                    sends.count_overridden();
                }
            }
            _ => transport.send_vsr(to, message),
        })
    }

    /// Empties the outbox. A server's replies stay there while it is lent.
    pub(super) fn send_replies(&mut self, outbox: &mut Outbox) -> Result<(), ReplicaError> {
        match self.host {
            None => outbox.send(None),
            Some(_) if self.machine.is_lent() => Ok(()),
            Some(_) => outbox.send(Some(self.machine.get_mut().state_mut())),
        }
    }

    /// Runs the server's callbacks that are due. Returns whether the server asks to stop.
    pub(super) fn run_callbacks(
        &mut self,
        now: Time,
        status: impl FnOnce() -> Status,
        telemetry: &mut Telemetry,
    ) -> Result<bool, ReplicaError> {
        let Some(host) = &mut self.host else { return Ok(false) };
        host.run(self.machine.get_mut().state_mut(), now, status(), telemetry)
    }

    /// Refuses new calls, casts, infos and operations.
    pub(super) fn stop_accepting(&mut self) {
        self.own_session.stop_accepting();
        if let Some(host) = &mut self.host {
            host.stop_accepting();
        }
    }

    /// Returns whether all accepted messages and requests are handled and answered. If so, the
    /// server's mailbox is closed.
    pub(super) fn close_if_idle(&mut self) -> bool {
        self.own_session.is_idle() && self.host.as_deref_mut().is_none_or(Host::close_if_idle)
    }

    /// Sends an error for each unanswered request of a replica that has `ended`, and returns its final result.
    pub(super) async fn fail_unanswered(
        &mut self,
        ended: Result<(), ReplicaError>,
        commands: &mut mpsc::Receiver<Control>,
        outbox: &mut Outbox,
    ) -> Result<(), ReplicaError> {
        use ReplicaError::{Fenced, Stopped, Storage};

        // After a panic, the server and the outbox may be in any state.
        if !matches!(ended, Ok(()) | Err(Fenced(_) | Stopped { .. } | Storage(_))) {
            return ended;
        }

        for failed in own_session::close(&*self.own_session, commands).await {
            outbox.push_failed(Some(failed));
        }
        ended.and(self.send_replies(outbox))
    }

    pub(super) async fn terminate(
        &mut self,
        error: Option<&ReplicaError>,
        telemetry: &mut Telemetry,
    ) {
        if let Some(host) = &mut self.host {
            host.terminate(self.machine.get_mut().state_mut(), error, telemetry).await;
        }
    }
}
