//! The callbacks of a [`VsrServer`] as the replica's task sees them, without the server's type. A plain state
//! machine has none, and compiles none of their code.

use super::{Joining, PeerState, ServerRef};
use crate::{
    Callbacks, ReplicaError, Replies, ReplyTo, RequestError, StateMachine, Transport,
    observe::Telemetry,
    replica::local_client::LocalClient,
    util::{clock::Clock, tasks::Boxed},
};
use std::{any::Any, sync::Arc, task};
use vsr_core::{Message, ReplicaId, Status, Time};

/// What a builder needs to know that its state machine is a server.
pub(crate) struct Hooks<M: StateMachine> {
    pub(crate) init: Init<M>,
    pub(crate) send_reply: SendReply<M::Reply>,
}

/// Creates the server's mailbox, and runs its `init`.
type Init<M> = fn(
    M,
    ReplicaId,
    Clock,
    Arc<LocalClient<M>>,
) -> Boxed<'static, Result<Started<M>, ReplicaError>>;

/// Calls the server's `send_reply`, and returns whether it overrides the default.
pub(crate) type SendReply<R> =
    fn(&mut dyn Any, ReplyTo<R>, Result<R, RequestError>, &mut dyn Replies<R>) -> bool;

/// A server whose `init` has succeeded.
pub(crate) struct Started<M: StateMachine> {
    pub(crate) server: M,
    pub(crate) host: Box<dyn Host>,
    pub(crate) server_ref: ServerRef<M>,
    pub(crate) joining: Joining,
}

/// Runs a server's callbacks for the messages from its mailbox, its timers and its spawned work.
pub(crate) trait Host: Send {
    /// Another replica went up or down.
    fn monitor(&mut self, peer: ReplicaId, state: PeerState);

    /// Returns the number of messages that are waiting.
    fn waiting(&self) -> usize;

    /// Refuses messages from other tasks, and fires no more timers. Messages that were accepted are still handled.
    fn stop_accepting(&mut self);

    /// Returns whether no message and no outcome of a request is left to handle. None can follow then.
    fn close_if_idle(&mut self) -> bool;

    fn dump(&self) -> Callbacks;

    /// Is ready when a message or the result of spawned work has arrived. Both stay here.
    fn poll_next(&mut self, context: &mut task::Context<'_>) -> task::Poll<()>;

    /// Returns when the host must run next, even if no message arrives.
    fn deadline(&self) -> Option<Time>;

    /// Runs the callbacks that are due, and returns whether one has asked to stop.
    ///
    /// # Errors
    /// A callback panicked or returned a failure. The replica must stop.
    fn run(
        &mut self,
        server: &mut dyn Any,
        now: Time,
        status: Status,
        telemetry: &mut Telemetry,
    ) -> Result<bool, ReplicaError>;

    /// Returns whether the server has the default `send_vsr`.
    fn send_vsr(
        &self,
        server: &mut dyn Any,
        to: ReplicaId,
        message: Message,
        default: &mut dyn Transport,
    ) -> bool;

    /// Stops the server. Drops the queued messages, which fails their calls, aborts and awaits spawned work,
    /// and then runs `terminate`.
    fn terminate<'a>(
        &'a mut self,
        server: &'a mut (dyn Any + Send),
        error: Option<&'a ReplicaError>,
        telemetry: &'a mut Telemetry,
    ) -> Boxed<'a, ()>;
}
