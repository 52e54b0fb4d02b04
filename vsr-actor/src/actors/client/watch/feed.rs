//! The task that reads new events for all watchers of one `ActorSystem`.

use super::fanout::{Fanout, NOTICES_MAX, Notice};
use crate::actors::{
    client::connection::{Commits, GroupClient, READ_INTERVAL, RETRY_DELAY, wrong_answer},
    model::{ActorError, Position},
    state::events::{Batch, Filter},
    wire::read::{Read, ReadAnswer},
};
use parking_lot::Mutex;
use std::{sync::Arc, time::Duration};
use tokio::{
    select,
    sync::mpsc,
    time::{Instant, sleep, sleep_until},
};

const PROGRESS_INTERVAL: Duration = Duration::from_secs(1);

/// A group that commits at most this many operations between two reads gains little from reading them in batches.
const QUIET_OPERATIONS: u64 = 6;

type Subscription = (Filter, mpsc::Sender<Notice>);

/// Spaces out the reads of a task that follows the events, so that those of a busy group come in batches.
#[derive(Default)]
pub(in crate::actors) struct Pace {
    last_op: u64,
}

impl Pace {
    /// Waits after a read that began at `started`, and has returned `head` as the latest position.
    pub(in crate::actors) async fn rest(&mut self, started: Instant, head: Option<Position>) {
        let is_quiet = head.is_some_and(|head| head.op.abs_diff(self.last_op) <= QUIET_OPERATIONS);
        self.last_op = head.map_or(self.last_op, |head| head.op);
        if !is_quiet {
            sleep_until(started + READ_INTERVAL).await;
        }
    }
}

pub(in crate::actors) struct Feed {
    pub(super) connection: Arc<dyn GroupClient>,
    /// The task starts with the first subscription, and ends when this sender is dropped.
    task: Mutex<Option<mpsc::UnboundedSender<Subscription>>>,
}

impl Feed {
    pub(in crate::actors) fn new(connection: Arc<dyn GroupClient>) -> Self {
        Self { connection, task: Mutex::default() }
    }

    pub(super) fn subscribe(&self, filter: Filter) -> mpsc::Receiver<Notice> {
        let (sender, notices) = mpsc::channel(NOTICES_MAX);
        let mut task = self.task.lock();
        let task = task.get_or_insert_with(|| {
            let (task, subscriptions) = mpsc::unbounded_channel();
            // Every watch depends on the client's runtime anyway, but that of another watcher may be idle.
            self.connection.runtime().spawn(run(self.connection.clone(), subscriptions));
            task
        });

        // If that runtime has shut down, the watcher sees a closed queue, and its own read has the error.
        let _ = task.send((filter, sender));
        notices
    }
}

/// Reads events. Returns `None` if some may be missing.
pub(in crate::actors) async fn read_events(
    connection: &dyn GroupClient,
    read: Read,
) -> Result<Option<Batch>, ActorError> {
    match connection.read(read).await? {
        ReadAnswer::Events(batch) => Ok(batch.map(Batch::with_times)),
        _ => Err(wrong_answer()),
    }
}

async fn run(
    connection: Arc<dyn GroupClient>,
    mut subscriptions: mpsc::UnboundedReceiver<Subscription>,
) {
    let mut fanout = Fanout::default();
    let mut commits = Commits::new(connection.clone());
    let mut has_more = false;
    let mut progress_at = Instant::now();
    let mut pace = Pace::default();

    loop {
        if fanout.is_empty() {
            // The next watcher starts at the head, and not where the last one has left.
            fanout = Fanout::default();
            has_more = false;
        }

        select! {
            biased;
            subscription = subscriptions.recv() => {
                let Some((filter, notices)) = subscription else { return };
                fanout.subscribe(filter, notices);
            }
            () = async {}, if has_more => {}
            () = commits.next(), if !fanout.is_empty() => {}
            () = sleep_until(progress_at), if !fanout.is_empty() => {}
        }
        while let Ok((filter, notices)) = subscriptions.try_recv() {
            fanout.subscribe(filter, notices);
        }

        // The read is linearizable, so a replica that is cut off cannot make the group look quiet.
        let started = Instant::now();
        let mut head = None;
        has_more = match read_events(&*connection, fanout.next_read()).await {
            Ok(batch) => {
                head = batch.as_ref().map(|batch| batch.head);
                fanout.on_batch(batch)
            }
            Err(_) => {
                // The watchers get the error from their own reads.
                fanout = Fanout::default();
                sleep(RETRY_DELAY).await;
                false
            }
        };

        if started >= progress_at {
            fanout.report_progress();
            progress_at = started + PROGRESS_INTERVAL;
        }
        if !has_more {
            pace.rest(started, head).await;
        }
    }
}
