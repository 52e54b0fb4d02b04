//! The queries of a remote client.

use super::{RemoteClient, connection::QueryResult};
use crate::{
    Payload, PayloadError, Query, RequestError, Stale, StateMachine, Token, TraceContext,
    client::{
        internals::ClientInternals,
        read_job::{Attempt, ReadJob, Work},
    },
};
use bytes::Bytes;
use std::{any::Any, sync::Arc, time::Duration};
use tokio::{runtime::Handle as Runtime, sync::oneshot};
use vsr_core::{OpNumber, ReadKind, Refusal};

impl<M: StateMachine> RemoteClient<M> {
    /// Runs a query on the current state. It is linearizable, like
    /// [`Client::read_linearizable`](crate::Client::read_linearizable).
    ///
    /// # Errors
    /// Those of `read_linearizable`, [`Rejected`](RequestError::Rejected) if the port does not know the query
    /// or cannot decode it, [`TooLarge`](RequestError::TooLarge) if it is larger than an operation may be,
    /// and [`Reply`](RequestError::Reply) if the answer cannot be decoded.
    pub async fn query<Q: Payload>(&self, query: Q) -> Result<M::Answer, RequestError>
    where
        M: Query<Q>,
    {
        self.ask(Some(ReadKind::Linearizable), query).await.map(|answer| answer.value)
    }

    /// Runs a query with the primary's lease, like [`Client::read_leased`](crate::Client::read_leased).
    ///
    /// # Errors
    /// The same as for [`query`](Self::query).
    pub async fn query_leased<Q: Payload>(&self, query: Q) -> Result<M::Answer, RequestError>
    where
        M: Query<Q>,
    {
        self.ask(Some(ReadKind::Leased), query).await.map(|answer| answer.value)
    }

    /// Runs a query on a state that reflects `token`, like [`Client::read_after`](crate::Client::read_after).
    ///
    /// # Errors
    /// The same as for [`query`](Self::query).
    pub async fn query_after<Q: Payload>(
        &self,
        token: Token,
        query: Q,
    ) -> Result<M::Answer, RequestError>
    where
        M: Query<Q>,
    {
        self.ask(Some(ReadKind::After(token.op())), query).await.map(|answer| answer.value)
    }

    /// Runs a query on one replica's state, like [`Client::read_stale`](crate::Client::read_stale).
    ///
    /// # Errors
    /// The same as for [`query`](Self::query), except that no quorum is needed.
    pub async fn query_stale<Q: Payload>(&self, query: Q) -> Result<Stale<M::Answer>, RequestError>
    where
        M: Query<Q>,
    {
        self.ask(None, query).await
    }

    async fn ask<Q: Payload>(
        &self,
        kind: Option<ReadKind>,
        query: Q,
    ) -> Result<Stale<M::Answer>, RequestError>
    where
        M: Query<Q>,
    {
        let timer = self.telemetry.start_query();
        let result = self.send_query(kind, OpNumber(0), query).await;
        timer.stop(result.as_ref().err());
        result
    }

    async fn send_query<Q: Payload>(
        &self,
        kind: Option<ReadKind>,
        waits_for: OpNumber,
        query: Q,
    ) -> Result<Stale<M::Answer>, RequestError>
    where
        M: Query<Q>,
    {
        let mut bytes = Vec::new();
        let unreadable =
            |PayloadError { wanted, why }| RequestError::Unreadable { operation: wanted, why };
        query.encode_named(&mut bytes).map_err(unreadable)?;
        let query = Bytes::from(bytes);
        let new_job = || {
            let (to, outcome) = oneshot::channel();
            let work = Box::new(EncodedQuery { name: M::NAME, query: query.clone(), to });
            (ReadJob { kind, waits_for, work }, outcome)
        };
        let (answer, op): (Bytes, _) = self.client.reader().run(&new_job).await?;
        Ok(Stale::new(M::Answer::decode_named(&answer, 0..answer.len())?, op))
    }
}

impl<M: StateMachine> ClientInternals<M> for RemoteClient<M> {
    fn own_deadline(&self) -> Duration {
        self.client.own_deadline()
    }

    fn own_trace(&self) -> Option<TraceContext> {
        self.client.own_trace()
    }

    fn runtime(&self) -> &Runtime {
        self.client.runtime()
    }

    fn active_version(&self) -> Option<u32> {
        self.client.active_version()
    }

    fn last_seen(&self) -> OpNumber {
        self.client.last_seen()
    }

    /// The port decides where a query runs.
    async fn query_off_task<Q>(&self, query: Q) -> Result<M::Answer, RequestError>
    where
        M: Query<Q>,
        Q: Payload + Clone + Sync,
    {
        self.query(query).await
    }

    /// Its duration is not a latency, so it is not measured.
    async fn query_once_applied<Q>(&self, op: OpNumber, query: Q) -> Result<OpNumber, RequestError>
    where
        M: Query<Q>,
        Q: Payload + Clone + Sync,
    {
        // The wait must not keep itself alive.
        let patient = Self { waits: Arc::default(), ..self.with_deadline(Duration::MAX) };
        let wait = async move { Ok(patient.send_query(None, op, query).await?.op) };
        self.waits.join(op, self.runtime(), wait).await
    }
}

struct EncodedQuery {
    name: &'static str,
    query: Bytes,
    to: oneshot::Sender<Attempt<Bytes>>,
}

impl Work for EncodedQuery {
    fn is_wanted(&self) -> bool {
        !self.to.is_closed()
    }

    fn query(&self) -> Option<(&'static str, &Bytes)> {
        Some((self.name, &self.query))
    }

    fn run(self: Box<Self>, result: &dyn Any, at: OpNumber) {
        let result: &QueryResult =
            result.downcast_ref().expect("only a connection receives this job");
        let _ = self
            .to
            .send(result.clone().map_or_else(Attempt::Failed, |answer| Attempt::Seen(answer, at)));
    }

    fn refuse(self: Box<Self>, reason: Refusal) {
        let _ = self.to.send(Attempt::Refused(reason));
    }
}
