//! Connects a Redis port to a replica group. [`Front`] implements [`Backend`] for any [`Group`].

mod any;
mod in_process;
#[cfg(test)]
mod limit_tests;
mod member;
mod orders;
mod values;

pub use any::AnyGroup;
pub use in_process::InProcess;
pub use member::Member;

use crate::server::{
    Backend, Control, Freshness, MembersReport, Order, Progress, ReplicaLine, work,
};
use crate::store::{Operation, Reply, Store};
use std::{
    fmt::Debug,
    pin::Pin,
    sync::{
        Arc,
        atomic::{AtomicI64, Ordering},
    },
    task::{Context, Poll},
    time::{Duration, SystemTime, UNIX_EPOCH},
};
use tokio::{
    sync::{OwnedSemaphorePermit, Semaphore},
    task::JoinHandle,
    time::{Instant, timeout},
};
use values::{Growth, Values};
use vsr_actor::{Client, FaultTolerance, Handle, Outcome, ReplicaId, RequestError, Status, Ticket};
use vsr_server::members::state;

/// An operation that weighs more than this counts against [`LARGE_BYTES_MAX`]. The session's window limits
/// the number of smaller ones.
const LARGE_BYTES: usize = 512;
/// The weight of large operations that a port has in flight. Others wait here, because a replica may apply
/// all of them without sending a heartbeat in between.
const LARGE_BYTES_MAX: usize = 4 << 20;
/// This many bytes of a stored value weigh as much as one byte of a request, which must also be sent and
/// written to disk.
const VALUE_BYTES_PER_BYTE: usize = 4;

/// The status and the management of a replica group, as one Redis port sees it.
pub trait Group: Clone + Debug + Send + Sync + 'static {
    /// Returns the status of each replica, for `VSR.STATUS`.
    fn replicas(&self) -> Vec<ReplicaLine>;

    /// Returns the full status of the replicas in this process.
    fn statuses(&self) -> Vec<Status> {
        Vec::new()
    }

    /// Returns the injected fault that affects a replica, if any: `paused` or `cut off`.
    fn fault(&self, replica: ReplicaId) -> Option<&'static str> {
        let _ = replica;
        None
    }

    /// Returns the replicated time at `replica` in nanoseconds since 1970, and whether it is confirmed rather
    /// than estimated. With `None`, callers use the system clock.
    fn replicated_time(&self, replica: ReplicaId) -> Option<(u64, bool)> {
        let _ = replica;
        None
    }

    /// Returns whether dev mode is on, in which clients may crash and partition replicas.
    fn is_dev(&self) -> bool;

    /// Injects or repairs a fault. The error text is sent to the client.
    fn control(&self, order: Control) -> impl Future<Output = Result<(), String>> + Send;

    /// Returns the membership, as `replica` knows it.
    fn members(&self, replica: ReplicaId) -> impl Future<Output = MembersReport> + Send {
        let _ = replica;
        async { MembersReport::default() }
    }

    /// Returns how many more failures the group survives, if `replica` knows.
    fn fault_tolerance(&self, replica: ReplicaId) -> Option<FaultTolerance> {
        let _ = replica;
        None
    }

    /// Changes the membership or the primary. The error text starts with a Redis error code.
    fn order(
        &self,
        replica: ReplicaId,
        order: Order,
    ) -> impl Future<Output = Result<(), String>> + Send {
        let _ = (replica, order);
        async { Err("ERR this group does not support reconfiguration".to_owned()) }
    }
}

/// The [`Backend`] of one Redis port. It submits operations to the group at one replica.
#[derive(Clone, Debug)]
pub struct Front<G> {
    group: G,
    client: Client<Store>,
    replica: ReplicaId,
    deadline: Duration,
    large: Arc<Semaphore>,
    values: Values,
    ahead: Arc<ClockOffset>,
}

/// How far replicated time is ahead of the system clock, in milliseconds, as last reported to connections.
/// Small changes are ignored, so that a client reads back exactly the expiry time that it set.
#[derive(Debug, Default)]
struct ClockOffset(AtomicI64);

impl ClockOffset {
    /// Offsets up to this are ignored, because clocks and request latencies always differ slightly.
    const LITTLE: u64 = 500;

    fn update(&self, now: i64) -> i64 {
        let reported = self.0.load(Ordering::Relaxed);
        if now.unsigned_abs() <= Self::LITTLE {
            self.0.store(0, Ordering::Relaxed);
            0
        } else if reported != 0 && now.abs_diff(reported) <= Self::LITTLE {
            reported
        } else {
            self.0.store(now, Ordering::Relaxed);
            now
        }
    }
}

/// Returns the system time in nanoseconds since 1970.
fn time_of_day() -> u64 {
    let day = SystemTime::now().duration_since(UNIX_EPOCH).unwrap_or_default();
    u64::try_from(day.as_nanos()).unwrap_or(u64::MAX)
}

/// Returns how many milliseconds `time`, in nanoseconds since 1970, is ahead of the system clock.
fn ahead_of_the_day(time: u64) -> i64 {
    let ahead = (i128::from(time) - i128::from(time_of_day())) / 1_000_000;
    i64::try_from(ahead).unwrap_or(i64::MAX)
}

impl<G: Group> Front<G> {
    /// Creates the backend for `replica`, to which `client` must belong. All connections share the client's
    /// session, and their requests time out after `deadline`.
    #[must_use]
    pub fn new(group: G, replica: ReplicaId, client: &Client<Store>, deadline: Duration) -> Self {
        let client = client.with_deadline(deadline);
        let large = Arc::new(Semaphore::new(LARGE_BYTES_MAX));
        Self {
            group,
            client,
            replica,
            deadline,
            large,
            values: Values::default(),
            ahead: Arc::default(),
        }
    }

    /// Reserves capacity for a large operation.
    async fn room(&self, size: usize) -> Result<OwnedSemaphorePermit, RequestError> {
        let bytes = u32::try_from(size.min(LARGE_BYTES_MAX)).unwrap_or(u32::MAX);
        match timeout(self.deadline, self.large.clone().acquire_many_owned(bytes)).await {
            Ok(Ok(permit)) => Ok(permit),
            // The semaphore is never closed, so this is a timeout.
            Ok(Err(_)) | Err(_) => Err(RequestError::Overloaded { waited: self.deadline }),
        }
    }
}

/// A future that resolves to the reply to a submitted operation.
#[derive(Debug)]
pub struct FrontTicket(TicketKind);

#[derive(Debug)]
enum TicketKind {
    Small {
        ticket: Ticket<Reply>,
        _growth: Option<Growth>,
    },
    /// A task, so that the capacity is released when the reply arrives, not when a slow client reads it.
    Large(JoinHandle<Result<Reply, RequestError>>),
}

impl Future for FrontTicket {
    type Output = Result<Reply, RequestError>;

    fn poll(mut self: Pin<&mut Self>, context: &mut Context<'_>) -> Poll<Self::Output> {
        match &mut self.0 {
            TicketKind::Small { ticket, .. } => Pin::new(ticket).poll(context),
            TicketKind::Large(task) => Pin::new(task).poll(context).map(|ended| {
                // The task ends early only together with the runtime.
                ended.unwrap_or(Err(RequestError::Stopped { outcome: Outcome::Unknown }))
            }),
        }
    }
}

impl<G: Group> Backend for Front<G> {
    type Ticket = FrontTicket;

    async fn submit(&self, operation: Operation) -> Result<Self::Ticket, RequestError> {
        let (value_bytes, growth) = self.values.estimate(&operation, &self.client);
        let size = work::weight(&operation) + value_bytes / VALUE_BYTES_PER_BYTE;
        if size <= LARGE_BYTES {
            let ticket = self.client.submit(operation).await?;
            return Ok(FrontTicket(TicketKind::Small { ticket, _growth: growth }));
        }
        let began = Instant::now();
        let room = self.room(size).await?;
        // The wait for capacity counts against the request's deadline.
        let waited = began.elapsed();
        let client = self.client.with_deadline(self.deadline.saturating_sub(waited));
        let ticket = client.submit(operation).await.map_err(|error| after(waited, error))?;
        Ok(FrontTicket(TicketKind::Large(tokio::spawn(async move {
            let _held = (room, growth);
            ticket.await.map_err(|error| after(waited, error))
        }))))
    }

    fn read<T: Send + 'static>(
        &self,
        freshness: Freshness,
        read: impl Fn(&Store) -> T + Send + Sync + 'static,
    ) -> impl Future<Output = Result<T, RequestError>> + Send + 'static {
        let client = self.client.clone();
        async move { read_at(&client, freshness, read).await }
    }

    fn read_unexpired<T: Send + 'static>(
        &self,
        freshness: Freshness,
        read: impl Fn(&Store) -> (T, Option<u64>) + Send + Sync + 'static,
    ) -> impl Future<Output = Result<T, RequestError>> + Send + 'static {
        let (client, group, replica, read) =
            (self.client.clone(), self.group.clone(), self.replica, Arc::new(read));
        async move {
            let first = read.clone();
            let (value, deadline) = read_at(&client, freshness, move |store| first(store)).await?;
            let now = || group.replicated_time(replica).map_or_else(time_of_day, |(time, _)| time);
            if freshness == Freshness::Stale || deadline.is_none_or(|at| at > now() / 1_000_000) {
                return Ok(value);
            }
            // Only the log may expire a key: the clock here could be ahead of the primary's.
            advance_time(&client).await?;
            read_at(&client, freshness, move |store| read(store).0).await
        }
    }

    async fn time_ahead(&self, sure: bool) -> Result<i64, RequestError> {
        let known = || self.group.replicated_time(self.replica);
        let mut time = known();
        // A replica that has just started learns the replicated time from the next operation, so submit an
        // empty one. The first reply may arrive before the replica publishes the time, but the second cannot.
        for _ in 0..2 {
            if !sure || time.is_none_or(|(_, is_sure)| is_sure) {
                break;
            }
            advance_time(&self.client).await?;
            time = known();
        }
        Ok(time.map_or(0, |(time, _)| self.ahead.update(ahead_of_the_day(time))))
    }

    fn replica(&self) -> u64 {
        self.replica.0.into()
    }

    fn replicas(&self) -> Vec<ReplicaLine> {
        self.group.replicas()
    }

    fn is_dev(&self) -> bool {
        self.group.is_dev()
    }

    async fn control(&self, order: Control) -> Result<(), String> {
        self.group.control(order).await
    }

    async fn members(&self) -> MembersReport {
        self.group.members(self.replica).await
    }

    fn fault_tolerance(&self) -> Option<FaultTolerance> {
        self.group.fault_tolerance(self.replica)
    }

    async fn order(&self, order: Order) -> Result<(), String> {
        self.group.order(self.replica, order).await
    }
}

async fn read_at<T: Send + 'static>(
    client: &Client<Store>,
    freshness: Freshness,
    read: impl Fn(&Store) -> T + Send + Sync + 'static,
) -> Result<T, RequestError> {
    match freshness {
        Freshness::Linearizable => client.read_linearizable(read).await,
        Freshness::Leased => client.read_leased(read).await,
        Freshness::Stale => client.read_stale(read).await.map(|seen| seen.value),
    }
}

/// Commits an operation that does nothing but carry the primary's time.
async fn advance_time(client: &Client<Store>) -> Result<(), RequestError> {
    match client.request(Operation::Exists { keys: Vec::new() }).await {
        // The client's own command was not executed, whatever became of this operation.
        Err(RequestError::Deadline { waited, .. }) => {
            Err(RequestError::NoPrimary { waited, hint: None })
        }
        result => result.map(drop),
    }
}

/// Adds the time that a request waited here to the duration in its error.
fn after(before: Duration, mut error: RequestError) -> RequestError {
    if let RequestError::NoPrimary { waited, .. }
    | RequestError::Overloaded { waited }
    | RequestError::Deadline { waited, .. }
    | RequestError::ReplicaFailed { waited, .. } = &mut error
    {
        *waited = waited.saturating_add(before);
    }
    error
}

fn time_of(replica: &Handle<Store>) -> (u64, bool) {
    (replica.replicated_time(), replica.status().protocol.time.is_followed())
}

fn line(status: &Status) -> ReplicaLine {
    let protocol = &status.protocol;
    ReplicaLine {
        id: protocol.replica.0.into(),
        state: state(status),
        view: protocol.view.0,
        is_primary: status.health.is_running() && protocol.is_primary,
        progress: Some(Progress {
            op: protocol.op.0,
            commit: protocol.commit.0,
            applied: protocol.applied.0,
        }),
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::store::{Condition, Expiry};
    use vsr_actor::Cluster;

    #[test]
    fn small_differences_of_clocks_do_not_count_and_large_ones_stay_until_they_have_changed() {
        let ahead = ClockOffset::default();
        let steps = [
            (400, 0),
            (-500, 0),
            (501, 501),
            (900, 501),
            (1002, 1002),
            (600, 1002),
            (3, 0),
            (-9000, -9000),
        ];
        for (now, reported) in steps {
            assert_eq!(ahead.update(now), reported, "{now}");
        }
    }

    #[tokio::test(start_paused = true)]
    async fn the_deadline_of_a_large_operation_counts_from_its_beginning() {
        let deadline = Duration::from_secs(10);
        let cluster =
            Cluster::builder(3, Store::default).start().await.expect("a valid configuration");
        let cluster = Arc::new(cluster);
        cluster.primary().await.expect("a primary");
        let client = cluster.client_at(ReplicaId(0)).expect("it is there");
        let front = Front::new(InProcess(cluster.clone()), ReplicaId(0), &client, deadline);
        let value = vec![b'v'; 2 * LARGE_BYTES].into();
        let set = Operation::Set {
            key: "k".into(),
            value,
            condition: Condition::Always,
            get: false,
            expiry: Expiry::Clear,
        };
        let reply = front.submit(set.clone()).await.expect("room").await;
        assert_eq!(reply, Ok(Reply::Ok));
        for id in cluster.ids() {
            cluster.crash(*id).await.expect("it runs");
        }
        let all = front
            .large
            .clone()
            .acquire_many_owned(LARGE_BYTES_MAX as u32)
            .await
            .expect("never closed");
        let began = Instant::now();
        let mut waiting = Box::pin(front.submit(set));
        assert!(timeout(deadline * 3 / 4, &mut waiting).await.is_err(), "there was no room");
        drop(all);
        let error = waiting.await.expect("room at last").await.expect_err("there is no replica");
        assert_eq!(error, RequestError::NoPrimary { waited: deadline, hint: None });
        assert!(began.elapsed() < deadline * 5 / 4, "{:?}", began.elapsed());
    }
}
