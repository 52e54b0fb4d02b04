//! Waits for one event of an actor, such as the end of a workflow.
//!
//! Unlike a watch, a waiter makes no read of its own. One task reads for all waiters of an `ActorSystem`, and exists only
//! while there are any.

mod waiters;

use super::{
    connection::{Commits, GroupClient, RETRY_DELAY, is_temporary, wrong_answer},
    watch::feed::{Pace, read_events},
};
use crate::{
    Outcome, RequestError,
    actors::{
        model::{ActorError, ActorId, Encoded, Position},
        state::events::Filter,
        wire::read::Read,
    },
};
use parking_lot::Mutex;
use std::{
    sync::{Arc, Weak},
    time::Duration,
};
use tokio::{
    select,
    sync::{Notify, oneshot},
    task::AbortHandle,
    time::{Instant, sleep},
};
use waiters::{Found, Waiters};

/// How long a position counts as recent. A wait from an older one would read many events of other actors.
const RECENT: Duration = Duration::from_millis(100);

/// A quiet group is read this often, so that an outage does not look like a quiet actor.
const CHECK_INTERVAL: Duration = Duration::from_secs(1);

pub(in crate::actors) struct NextEvents {
    connection: Arc<dyn GroupClient>,
    /// The latest position that a read has returned, and when.
    head: Arc<Mutex<Option<(Position, Instant)>>>,
    /// The waiters own it.
    reader: Mutex<Weak<Reader>>,
}

/// The task that reads for the current waiters. Dropping this ends it.
struct Reader {
    shared: Arc<Shared>,
    task: AbortHandle,
}

struct Shared {
    /// `None` once the task has ended.
    waiters: Mutex<Option<Waiters>>,
    arrival: Notify,
}

/// Dropping this withdraws a waiter.
struct Waiting {
    reader: Arc<Reader>,
    number: u64,
}

impl NextEvents {
    pub(super) fn new(connection: Arc<dyn GroupClient>) -> Self {
        Self { connection, head: Arc::default(), reader: Mutex::default() }
    }

    /// Returns the deadline of the reads, which is that of the original client.
    pub(in crate::actors) fn deadline(&self) -> Duration {
        self.connection.deadline()
    }

    /// Returns a position that is committed already. It is read through `connection` unless a recent one is known.
    pub(in crate::actors) async fn recent_position(
        &self,
        connection: &dyn GroupClient,
    ) -> Result<Position, ActorError> {
        let recent = self.head.lock().filter(|(_, seen_at)| seen_at.elapsed() < RECENT);
        if let Some((position, _)) = recent {
            return Ok(position);
        }

        let filter = Filter::Many { types: Vec::new(), buckets: Encoded(Arc::default()) };
        let batch = read_events(connection, Read::Events { after: None, filter }).await?;
        let position = batch.ok_or_else(wrong_answer)?.head;
        *self.head.lock() = Some((position, Instant::now()));
        Ok(position)
    }

    /// Waits for the first event of an actor behind a position. Returns `None` if it may have been missed, as after a
    /// failover or an outage. Cancel safe.
    pub(in crate::actors) async fn first_after(&self, actor: &ActorId, after: Position) -> Found {
        let stopped = || RequestError::Stopped { outcome: Outcome::NotExecuted };
        let (reply, found) = oneshot::channel();

        let reader = self.reader();
        let number = reader.shared.with(|waiters| waiters.add(actor.clone(), after, reply));
        reader.shared.arrival.notify_one();
        let _waiting = Waiting { reader, number: number.ok_or_else(stopped)? };

        found.await.map_err(|_| stopped())?
    }

    fn reader(&self) -> Arc<Reader> {
        let mut current = self.reader.lock();
        if let Some(reader) = current.upgrade() {
            return reader;
        }

        let waiters = Mutex::new(Some(Waiters::default()));
        let shared = Arc::new(Shared { waiters, arrival: Notify::new() });
        let reading = Reading {
            connection: self.connection.clone(),
            head: self.head.clone(),
            shared: shared.clone(),
        };
        // Every read depends on the client's runtime anyway, but that of the first waiter may become idle.
        let task = self.connection.runtime().spawn(reading.run()).abort_handle();

        let reader = Arc::new(Reader { shared, task });
        *current = Arc::downgrade(&reader);
        reader
    }
}

impl Shared {
    /// Returns `None` if the task has ended.
    fn with<T>(&self, action: impl FnOnce(&mut Waiters) -> T) -> Option<T> {
        self.waiters.lock().as_mut().map(action)
    }
}

impl Drop for Reader {
    fn drop(&mut self) {
        self.task.abort();
    }
}

impl Drop for Waiting {
    fn drop(&mut self) {
        self.reader.shared.with(|waiters| waiters.remove(self.number));
    }
}

/// The state of the reader's task.
struct Reading {
    connection: Arc<dyn GroupClient>,
    head: Arc<Mutex<Option<(Position, Instant)>>>,
    shared: Arc<Shared>,
}

impl Reading {
    async fn run(self) {
        let mut commits = Commits::new(self.connection.clone());
        let mut pace = Pace::default();

        loop {
            let Some(read) = self.shared.with(Waiters::next_read).flatten() else {
                self.shared.arrival.notified().await;
                continue;
            };

            let started = Instant::now();
            let head = self.read(read).await;
            if self.shared.with(|waiters| waiters.is_within_pass()) == Some(true) {
                continue;
            }

            pace.rest(started, head).await;
            select! {
                biased;
                () = self.new_waiter() => {}
                () = commits.next() => {}
                () = sleep(CHECK_INTERVAL) => {}
            }
        }
    }

    /// Passes the answer to the waiters, and returns the latest position if it has one.
    async fn read(&self, read: Read) -> Option<Position> {
        match read_events(&*self.connection, read).await {
            Ok(batch) => {
                let head = batch.as_ref().map(|batch| batch.head);
                *self.head.lock() = head.map(|position| (position, Instant::now()));
                self.shared.with(|waiters| waiters.on_batch(batch));
                head
            }
            Err(error) => {
                sleep(RETRY_DELAY).await;
                // If an outage lasts, each waiter gets the error from a read of its own.
                let found = if is_temporary(&error) { Ok(None) } else { Err(error) };
                self.shared.with(|waiters| waiters.answer_all(&found));
                None
            }
        }
    }

    async fn new_waiter(&self) {
        while self.shared.with(|waiters| waiters.has_new()) != Some(true) {
            self.shared.arrival.notified().await;
        }
    }
}

/// The waiters must not outwait a runtime that has shut down.
impl Drop for Reading {
    fn drop(&mut self) {
        self.shared.waiters.lock().take();
    }
}
