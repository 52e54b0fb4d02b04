//! Finds out the outcome of a request that timed out, or whose ticket was dropped.

use super::{Client, Ticket, late_replies::Found, owner::SessionOwner};
use crate::{
    Outcome, ReplyTo, RequestError, RequestId, StateMachine, state_machine::replies::Waiting,
};
use std::sync::Arc;

impl<M: StateMachine> Client<M> {
    /// Waits for the outcome of an earlier request of this client or of one of its clones.
    ///
    /// Use this after a request returned [`Deadline`](RequestError::Deadline), or after you called
    /// [`Ticket::id`] and dropped the ticket. The client keeps resending such a request until it is answered.
    /// This method only waits for that answer, up to the client's deadline. It submits nothing, so the
    /// operation is still committed at most once.
    ///
    /// The client keeps the newest [`window`](crate::ReplicatedLimits::window) replies that no caller has
    /// received. Each reply is returned only once.
    ///
    /// # Cancel safety
    /// If the future is dropped, the request can be resolved again.
    ///
    /// ```
    /// # use std::time::Duration;
    /// # use vsr_replica::{RequestError, Verdict, prelude::*};
    /// # use vsr_replica::doc_example::Counter;
    /// # #[tokio::main(flavor = "current_thread", start_paused = true)]
    /// # async fn main() -> Result<(), Box<dyn std::error::Error>> {
    /// let cluster = Cluster::in_process(3, Counter::default).await?;
    /// let counter = cluster.client();
    /// counter.request(5).await?;
    /// let cut = cluster.rule(|_from, _to, _message| Verdict::Drop);
    /// let asked = counter.with_deadline(Duration::from_millis(50)).request(7).await;
    /// let Err(RequestError::Deadline { request, .. }) = asked else { panic!("{asked:?}") };
    /// drop(cut); // heal the network
    /// assert_eq!(counter.resolve(request).await?, 12); // committed exactly once
    /// # Ok(cluster.shutdown().await?)
    /// # }
    /// ```
    ///
    /// # Errors
    /// Returns the error of the request itself, such as:
    ///
    /// - [`Deadline`](RequestError::Deadline) if the outcome is still unknown. Call `resolve` again.
    /// - [`SessionEvicted`](RequestError::SessionEvicted) if the outcome will never be known.
    /// - An error whose outcome is [`NotExecuted`](Outcome::NotExecuted).
    ///
    /// Or returns the reason why the request cannot be resolved:
    ///
    /// - [`ReplyGone`](RequestError::ReplyGone) if it was executed, but its reply was already returned or is
    ///   too old.
    /// - [`Awaited`](RequestError::Awaited) if another caller is waiting for the reply.
    /// - [`Forgotten`](RequestError::Forgotten) if the request is too old.
    /// - [`Foreign`](RequestError::Foreign) if another client sent it.
    pub async fn resolve(&self, request: RequestId) -> Result<M::Reply, RequestError> {
        let mut ticket = self.owner.reclaim(request)?;
        // On a timeout the ticket is dropped, which keeps the reply for the next call.
        let told = self.owner.timers.timeout(self.deadline, &mut ticket).await;
        told.unwrap_or(Err(RequestError::Deadline { waited: self.deadline, request }))
    }
}

impl<R> SessionOwner<R> {
    /// Returns a new ticket for a request whose reply no caller is waiting for.
    fn reclaim(self: &Arc<Self>, request: RequestId) -> Result<Ticket<R>, RequestError> {
        let reply = {
            let mut state = self.session.state();
            let serial =
                request.serial_at(state.queue.client()).ok_or(RequestError::Foreign { request })?;
            match state.queue.late_replies.find(serial) {
                Found::Reply(reply) => reply,
                Found::Error(error) => return Err(error),
                Found::Forgotten => return Err(RequestError::Forgotten { request }),
                Found::Nothing if state.is_closed() => {
                    return Err(RequestError::Stopped { outcome: Outcome::Unknown });
                }
                Found::Nothing => {
                    let to = state.queue.caller_of(serial).ok_or(RequestError::ReplyGone)?;
                    if to.as_ref().is_some_and(ReplyTo::is_awaited) {
                        return Err(RequestError::Awaited { request });
                    }
                    let (waiting, reply) = Waiting::caller();
                    *to = Some(ReplyTo::Waiter(waiting));
                    reply
                }
            }
        };
        Ok(Ticket::new(reply, request, true, self.clone()))
    }
}
