//! Streams updates as server-sent events.

use super::{
    Live,
    update::{ReplicaInfo, Tolerance},
};
use crate::http::IdleTimer;
use hyper::body::{Body, Bytes, Frame};
use std::{
    fmt, io,
    pin::Pin,
    task::{Context, Poll, ready},
    time::Duration,
};
use tokio::{
    sync::OwnedSemaphorePermit,
    time::{Instant, sleep},
};

/// How often the feed checks for changes.
const INTERVAL: Duration = Duration::from_millis(200);

/// The longest pause between two updates.
const SILENCE_MAX: Duration = Duration::from_secs(3);

/// What a watcher has already received.
#[derive(Clone, Debug, Default, PartialEq)]
pub(super) struct Cursor {
    pub(super) seconds: usize,
    pub(super) events: usize,
    /// `None` before the first update.
    pub(super) replicas: Option<Vec<ReplicaInfo>>,
    pub(super) tolerance: Option<Tolerance>,
}

/// The response body of `/live`. It spawns no task, so dropping it stops all of its work.
pub(super) struct Feed {
    live: Live,
    timer: IdleTimer,
    next: Pin<Box<dyn Future<Output = (Bytes, Cursor)> + Send>>,
    /// Released when the feed is dropped.
    _place: OwnedSemaphorePermit,
}

impl Feed {
    pub(super) fn new(live: Live, timer: IdleTimer, place: OwnedSemaphorePermit) -> Self {
        let next = Box::pin(next(live.clone(), Cursor::default()));
        Self { live, timer, next, _place: place }
    }
}

impl fmt::Debug for Feed {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str("Feed")
    }
}

/// Waits for a change. After [`SILENCE_MAX`] it returns an update anyway, as a keep-alive.
async fn next(live: Live, seen: Cursor) -> (Bytes, Cursor) {
    let began = Instant::now();
    loop {
        if seen.replicas.is_some() {
            sleep(INTERVAL).await;
        }
        let (update, now) = live.update(&seen).await;
        if now != seen || began.elapsed() > SILENCE_MAX {
            let text = serde_json::to_string(&update).expect("numbers and text");
            return (format!("data: {text}\n\n").into(), now);
        }
    }
}

impl Body for Feed {
    type Data = Bytes;
    type Error = io::Error;

    fn poll_frame(
        self: Pin<&mut Self>,
        context: &mut Context<'_>,
    ) -> Poll<Option<Result<Frame<Bytes>, io::Error>>> {
        let this = self.get_mut();
        let (text, seen) = ready!(this.next.as_mut().poll(context));
        this.next = Box::pin(next(this.live.clone(), seen));
        this.timer.renew();
        Poll::Ready(Some(Ok(Frame::data(text))))
    }
}
