//! What the actors need from a client, beyond its public methods.

use super::{Client, read_job::ReadJob, version};
use crate::{Payload, Query, RequestError, StateMachine};
use std::{sync::Arc, time::Duration};
use tokio::runtime::Handle as Runtime;
use vsr_core::{OpNumber, ReadKind, TraceContext};

/// The private methods of [`Client`] and [`RemoteClient`](crate::RemoteClient).
#[doc(hidden)]
pub trait ClientInternals<M: StateMachine> {
    /// Returns the deadline of this clone of the client.
    fn own_deadline(&self) -> Duration;

    /// Returns the trace that `with_trace` has given this clone.
    fn own_trace(&self) -> Option<TraceContext>;

    /// Returns the runtime on which the client's own tasks run.
    fn runtime(&self) -> &Runtime;

    /// Returns the group's active version, if the client knows it.
    fn active_version(&self) -> Option<u32>;

    /// Returns the op-number in [`Client::token`].
    fn last_seen(&self) -> OpNumber;

    /// Like [`Client::query`], for a query that may read the disk.
    fn query_off_task<Q>(
        &self,
        query: Q,
    ) -> impl Future<Output = Result<M::Answer, RequestError>> + Send
    where
        M: Query<Q>,
        Q: Payload + Clone + Sync;

    /// Runs a query at the first replica that has applied `op`, and returns that replica's last operation.
    /// Unlike `query_after`, it costs an idle group no messages, however long it waits. It has no deadline, and
    /// callers that wait for the same operation may share one query.
    fn query_once_applied<Q>(
        &self,
        op: OpNumber,
        query: Q,
    ) -> impl Future<Output = Result<OpNumber, RequestError>> + Send
    where
        M: Query<Q>,
        Q: Payload + Clone + Sync;
}

impl<M: StateMachine> ClientInternals<M> for Client<M> {
    fn own_deadline(&self) -> Duration {
        self.deadline
    }

    fn own_trace(&self) -> Option<TraceContext> {
        self.trace.as_deref().copied()
    }

    fn runtime(&self) -> &Runtime {
        &self.owner.timers.0
    }

    fn active_version(&self) -> Option<u32> {
        version(&self.route.endpoints.borrow())
    }

    fn last_seen(&self) -> OpNumber {
        self.owner.session.seen()
    }

    async fn query_off_task<Q>(&self, query: Q) -> Result<M::Answer, RequestError>
    where
        M: Query<Q>,
        Q: Payload + Clone + Sync,
    {
        let read = Arc::new(move |machine: &M| machine.start_query(query.clone()));
        self.reader()
            .run(&|| ReadJob::off_task(Some(ReadKind::Linearizable), read.clone()))
            .await
            .map(|(answer, _)| answer)
    }

    async fn query_once_applied<Q>(&self, op: OpNumber, query: Q) -> Result<OpNumber, RequestError>
    where
        M: Query<Q>,
        Q: Payload + Clone + Sync,
    {
        let read = Arc::new(move |machine: &M| drop(machine.query(query.clone())));
        let new_job = || {
            let (job, outcome) = ReadJob::new(None, read.clone());
            (ReadJob { waits_for: op, ..job }, outcome)
        };
        self.with_deadline(Duration::MAX).reader().run(&new_job).await.map(|((), op)| op)
    }
}
