//! Reads with a closure, at each level of consistency.

use super::{Client, read_job::ReadJob, reader::Reader};
use crate::{RequestError, Stale, StateMachine, Token};
use std::sync::Arc;
use vsr_core::{OpNumber, ReadKind};

impl<M: StateMachine> Client<M> {
    /// Runs `read` on the current state and returns its result.
    ///
    /// The read is linearizable: it reflects every operation and every read, from any client, that completed
    /// before this call. It adds no entry to the log. Instead a quorum of replicas confirms it, and reads
    /// that arrive together share one round trip. Both the primary and backup replicas can serve it.
    ///
    /// `read` runs on a replica's task between two operations, so it must not block and should return a small
    /// value. It may run more than once, on different replicas, if a replica fails or becomes unreachable.
    ///
    /// This method is cancel safe, because a read changes nothing.
    ///
    /// ```
    /// # use vsr_replica::prelude::*;
    /// # use vsr_replica::doc_example::Counter;
    /// # #[tokio::main(flavor = "current_thread", start_paused = true)]
    /// # async fn main() -> Result<(), Box<dyn std::error::Error>> {
    /// let cluster = Cluster::in_process(3, Counter::default).await?;
    /// cluster.client().request(5).await?;
    /// assert_eq!(cluster.client().read_linearizable(|counter| counter.total).await?, 5);
    /// # Ok(cluster.shutdown().await?)
    /// # }
    /// ```
    ///
    /// # Errors
    /// [`NoPrimary`](RequestError::NoPrimary) if no quorum was reachable before the deadline,
    /// [`Overloaded`](RequestError::Overloaded), [`Behind`](RequestError::Behind),
    /// [`Stopped`](RequestError::Stopped) and [`ReadPanicked`](RequestError::ReadPanicked). The outcome is
    /// always [`NotExecuted`](crate::Outcome::NotExecuted).
    pub async fn read_linearizable<T: Send + 'static>(
        &self,
        read: impl Fn(&M) -> T + Send + Sync + 'static,
    ) -> Result<T, RequestError> {
        self.read(Some(ReadKind::Linearizable), read).await.map(|(value, _)| value)
    }

    /// Like [`read_linearizable`](Self::read_linearizable), but uses the primary's lease to skip the round
    /// trip to a quorum.
    ///
    /// A primary that holds a lease answers without contacting other replicas, and a backup replica contacts
    /// only the primary. The primary renews its lease while it receives leased reads. Leases require
    /// [`lease_ms`](crate::vsr_core::ReplicatedLimits::lease_ms), with the same value on all replicas.
    /// Without that setting, or while the primary holds no lease, this is an ordinary linearizable read.
    ///
    /// The read is linearizable only if no replica's clock runs more than 10% faster than another's during a
    /// lease. The clock includes the time that Linux, macOS or Windows is suspended, but may miss the time
    /// that a hypervisor pauses a virtual machine.
    ///
    /// ```
    /// # use vsr_replica::prelude::*;
    /// # use vsr_replica::doc_example::Counter;
    /// # #[tokio::main(flavor = "current_thread", start_paused = true)]
    /// # async fn main() -> Result<(), Box<dyn std::error::Error>> {
    /// let mut config = vsr_replica::Config::default();
    /// config.replicated.lease_ms = 400; // at most heartbeat_timeout - heartbeat_interval
    /// let cluster = Cluster::builder(3, Counter::default).config(config).start().await?;
    /// cluster.client().request(5).await?;
    /// assert_eq!(cluster.client().read_leased(|counter| counter.total).await?, 5);
    /// # Ok(cluster.shutdown().await?)
    /// # }
    /// ```
    ///
    /// # Errors
    /// The same as for [`read_linearizable`](Self::read_linearizable).
    pub async fn read_leased<T: Send + 'static>(
        &self,
        read: impl Fn(&M) -> T + Send + Sync + 'static,
    ) -> Result<T, RequestError> {
        self.read(Some(ReadKind::Leased), read).await.map(|(value, _)| value)
    }

    /// Runs `read` on a state that reflects at least the writes and reads that `token` covers.
    ///
    /// With the client's own [`token`](Self::token), this gives read-your-writes consistency. The read may
    /// miss later writes of other clients. A replica that has reached the token answers without contacting
    /// the others. A backup replica that is behind first asks the primary for the commit number.
    ///
    /// ```
    /// # use vsr_replica::prelude::*;
    /// # use vsr_replica::doc_example::Counter;
    /// # #[tokio::main(flavor = "current_thread", start_paused = true)]
    /// # async fn main() -> Result<(), Box<dyn std::error::Error>> {
    /// let cluster = Cluster::in_process(3, Counter::default).await?;
    /// let writer = cluster.client();
    /// writer.request(5).await?;
    /// let token = writer.token(); // serializable, so it can be sent to another process
    /// let reader = cluster.client_at(cluster.ids()[2])?;
    /// assert_eq!(reader.read_after(token, |counter| counter.total).await?, 5);
    /// # Ok(cluster.shutdown().await?)
    /// # }
    /// ```
    ///
    /// # Errors
    /// The same as for [`read_linearizable`](Self::read_linearizable). [`Behind`](RequestError::Behind) means
    /// that no replica reached the token before the deadline.
    pub async fn read_after<T: Send + 'static>(
        &self,
        token: Token,
        read: impl Fn(&M) -> T + Send + Sync + 'static,
    ) -> Result<T, RequestError> {
        self.read(Some(ReadKind::After(token.op())), read).await.map(|(value, _)| value)
    }

    /// Runs `read` on the local state of one replica, and returns the result with the op number that it
    /// reflects.
    ///
    /// No other replica is contacted, so a partitioned replica answers with outdated state. Stale reads are
    /// not monotonic: a later one may reflect an earlier op if another replica serves it, or if the replica
    /// has restarted.
    ///
    /// # Errors
    /// The same as for [`read_linearizable`](Self::read_linearizable), except that no quorum is needed.
    pub async fn read_stale<T: Send + 'static>(
        &self,
        read: impl Fn(&M) -> T + Send + Sync + 'static,
    ) -> Result<Stale<T>, RequestError> {
        self.read(None, read).await.map(|(value, op)| Stale::new(value, op))
    }

    /// Returns a token for [`read_after`](Self::read_after) that covers every reply and every read result
    /// that this client and its clones have received.
    #[must_use]
    pub fn token(&self) -> Token {
        Token::new(self.owner.session.seen())
    }

    async fn read<T: Send + 'static>(
        &self,
        kind: Option<ReadKind>,
        read: impl Fn(&M) -> T + Send + Sync + 'static,
    ) -> Result<(T, OpNumber), RequestError> {
        let read = Arc::new(read);
        self.reader().run(&|| ReadJob::new(kind, read.clone())).await
    }

    pub(crate) fn reader(&self) -> Reader<'_> {
        Reader {
            session: &*self.owner.session,
            timers: &self.owner.timers,
            route: &self.route,
            deadline: self.deadline,
        }
    }
}
