//! A link of the in-process network that has a rate and a delay.

use crate::util::timers::after;
use std::{sync::Arc, time::Duration};
use tokio::{
    sync::{OwnedSemaphorePermit, Semaphore, mpsc, watch},
    time::{Instant, sleep_until},
};
use vsr_core::Message;

/// The default queue of a TCP peer.
const QUEUE_BYTES: usize = 64 << 20;

/// The speed of a link between two replicas of a [`Cluster`](crate::Cluster). The default has no limit and no delay.
///
/// Like a TCP connection, a link keeps messages in order, even when its delay is shortened. It drops those that
/// exceed a queue of 64 MiB.
///
/// ```
/// # use std::time::Duration;
/// # use vsr_replica::{LinkSpeed, prelude::*};
/// # use vsr_replica::doc_example::Counter;
/// # #[tokio::main(flavor = "current_thread", start_paused = true)]
/// # async fn main() -> Result<(), Box<dyn std::error::Error>> {
/// # let cluster = Cluster::in_process(3, Counter::default).await?;
/// cluster.set_links(LinkSpeed::megabits(100).delay(Duration::from_millis(40)));
///
/// let start = tokio::time::Instant::now();
/// cluster.client().request(5).await?;
/// assert!(start.elapsed() >= Duration::from_millis(80));
/// # Ok(cluster.shutdown().await?)
/// # }
/// ```
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
#[non_exhaustive]
#[must_use]
pub struct LinkSpeed {
    megabits: Option<u32>,
    delay: Duration,
}

impl LinkSpeed {
    /// Returns a link that carries this many Mbit/s. With 0 it stalls: messages wait until it gets another rate.
    pub fn megabits(megabits: u32) -> Self {
        Self { megabits: Some(megabits), delay: Duration::ZERO }
    }

    /// Sets how long a message travels in one direction, which is half of the round trip.
    pub fn delay(self, delay: Duration) -> Self {
        Self { delay, ..self }
    }

    /// Returns `None` during a stall.
    fn time_for(self, bytes: usize) -> Option<Duration> {
        let Some(megabits) = self.megabits else { return Some(Duration::ZERO) };
        (bytes as u64 * 8000).checked_div(megabits.into()).map(Duration::from_nanos)
    }
}

struct Queued {
    message: Message,
    since: Instant,
    bytes: OwnedSemaphorePermit,
}

/// The sending end of a link.
#[derive(Clone)]
pub(super) struct Link {
    queue: mpsc::UnboundedSender<Queued>,
    room: Arc<Semaphore>,
    speed: watch::Sender<LinkSpeed>,
}

impl Link {
    /// Also returns the work that carries the messages to `deliver`.
    pub(super) fn new(
        speed: LinkSpeed,
        deliver: impl Fn(Message),
    ) -> (Self, impl Future<Output = ()>) {
        let (queue, queued) = mpsc::unbounded_channel();
        let (speed, speeds) = watch::channel(speed);
        let (departures, mut travelling) = mpsc::unbounded_channel();

        let arrive = async move {
            while let Some((arrival, message)) = travelling.recv().await {
                sleep_until(arrival).await;
                deliver(message);
            }
        };
        let work = async move {
            tokio::join!(biased; transmit(queued, speeds, departures), arrive);
        };
        (Self { queue, room: Arc::new(Semaphore::new(QUEUE_BYTES)), speed }, work)
    }

    pub(super) fn set_speed(&self, speed: LinkSpeed) {
        _ = self.speed.send_replace(speed);
    }

    pub(super) fn send(&self, message: Message) {
        let size = u32::try_from(message.size_hint()).unwrap_or(u32::MAX);
        if let Ok(bytes) = self.room.clone().try_acquire_many_owned(size) {
            _ = self.queue.send(Queued { message, since: Instant::now(), bytes });
        }
    }
}

async fn transmit(
    mut queued: mpsc::UnboundedReceiver<Queued>,
    mut speeds: watch::Receiver<LinkSpeed>,
    departures: mpsc::UnboundedSender<(Instant, Message)>,
) -> Option<()> {
    // Timers are coarser than a short message, so the link keeps its own time.
    let mut free_at = Instant::now();
    loop {
        let Queued { message, since, bytes } = queued.recv().await?;
        let (time, delay) = loop {
            let speed = *speeds.borrow_and_update();
            if let Some(time) = speed.time_for(bytes.num_permits()) {
                break (time, speed.delay);
            }
            speeds.changed().await.ok()?;
            free_at = Instant::now();
        };

        free_at = free_at.max(since) + time;
        sleep_until(free_at).await;
        departures.send((after(free_at, delay), message)).ok()?;
    }
}
