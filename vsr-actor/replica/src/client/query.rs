//! Typed reads, which can travel to another process.

use super::Client;
use crate::{Payload, RequestError, Stale, StateMachine, Token, encoding::on_disk::Answering};

/// A read of type `Q` that a state machine answers.
///
/// A closure cannot be sent to another process, so a [`RemoteClient`](crate::RemoteClient) reads with
/// queries. A [`Client`] has the same methods. Queries and answers are sent with the names of their fields,
/// so their types can evolve as described for [`NAMED_SINCE`](StateMachine::NAMED_SINCE).
///
/// ```
/// use vsr_replica::{Query, prelude::*};
///
/// # #[derive(Default, Serialize, Deserialize)]
/// # struct Counter(i64);
/// # impl StateMachine for Counter {
/// #     type Operation = i64;
/// #     type Reply = ();
/// #     fn handle_commit(&mut self, _: &Commit, add: i64) { self.0 += add }
/// # }
/// #[derive(Clone, Serialize, Deserialize)]
/// struct Total;
///
/// impl Query<Total> for Counter {
///     type Answer = i64;
///     const NAME: &str = "total";
///     fn query(&self, _: Total) -> i64 {
///         self.0
///     }
/// }
///
/// # #[tokio::main(flavor = "current_thread", start_paused = true)]
/// # async fn main() -> Result<(), Box<dyn std::error::Error>> {
/// let cluster = Cluster::in_process(3, Counter::default).await?;
/// let counter = cluster.client();
/// counter.request(5).await?;
/// assert_eq!(counter.query(Total).await?, 5);
/// assert_eq!(counter.query_leased(Total).await?, 5);
/// assert_eq!(counter.query_after(counter.token(), Total).await?, 5);
/// assert!(counter.query_stale(Total).await?.value <= 5);
/// # Ok(cluster.shutdown().await?)
/// # }
/// ```
pub trait Query<Q>: StateMachine {
    /// The result of the query.
    type Answer: Payload;

    /// The name under which clients send the query. Each query of a state machine needs its own.
    const NAME: &'static str;

    /// Answers the query. This runs on a replica's task between two operations, so it must not block.
    fn query(&self, query: Q) -> Self::Answer;

    /// Like [`query`](Self::query), but leaves reading the disk to another thread.
    #[doc(hidden)]
    fn start_query(&self, query: Q) -> Answering<Self::Answer> {
        Answering::Now(self.query(query))
    }

    /// Whether a remote client must not repeat the query after its replica has gone away with it.
    #[doc(hidden)]
    fn may_end_process(_query: &Q) -> bool {
        false
    }
}

impl<M: StateMachine> Client<M> {
    /// Runs a query as [`read_linearizable`](Self::read_linearizable) runs a closure.
    ///
    /// # Errors
    /// The same as for [`read_linearizable`](Self::read_linearizable).
    pub async fn query<Q>(&self, query: Q) -> Result<M::Answer, RequestError>
    where
        M: Query<Q>,
        Q: Clone + Send + Sync + 'static,
    {
        self.read_linearizable(move |machine| machine.query(query.clone())).await
    }

    /// Runs a query as [`read_leased`](Self::read_leased) runs a closure.
    ///
    /// # Errors
    /// The same as for [`read_leased`](Self::read_leased).
    pub async fn query_leased<Q>(&self, query: Q) -> Result<M::Answer, RequestError>
    where
        M: Query<Q>,
        Q: Clone + Send + Sync + 'static,
    {
        self.read_leased(move |machine| machine.query(query.clone())).await
    }

    /// Runs a query as [`read_after`](Self::read_after) runs a closure.
    ///
    /// # Errors
    /// The same as for [`read_after`](Self::read_after).
    pub async fn query_after<Q>(&self, token: Token, query: Q) -> Result<M::Answer, RequestError>
    where
        M: Query<Q>,
        Q: Clone + Send + Sync + 'static,
    {
        self.read_after(token, move |machine| machine.query(query.clone())).await
    }

    /// Runs a query as [`read_stale`](Self::read_stale) runs a closure.
    ///
    /// # Errors
    /// The same as for [`read_stale`](Self::read_stale).
    pub async fn query_stale<Q>(&self, query: Q) -> Result<Stale<M::Answer>, RequestError>
    where
        M: Query<Q>,
        Q: Clone + Send + Sync + 'static,
    {
        self.read_stale(move |machine| machine.query(query.clone())).await
    }
}
