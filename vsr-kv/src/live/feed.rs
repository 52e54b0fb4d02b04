//! News as the body of an answer that does not end.

use super::{Live, ReplicaInfo, Tolerance};
use crate::http::Patience;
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

/// How often somebody looks whether there is something new.
const INTERVAL: Duration = Duration::from_millis(200);

/// How long nothing is said.
const SILENCE_MAX: Duration = Duration::from_secs(3);

/// What somebody has been told.
#[derive(Clone, Debug, Default, PartialEq)]
pub(super) struct Seen {
    pub(super) seconds: usize,
    pub(super) events: usize,
    /// Nothing yet: he has just come.
    pub(super) replicas: Option<Vec<ReplicaInfo>>,
    pub(super) tolerance: Option<Tolerance>,
}

/// It does nothing between two polls, and leaves nothing behind.
pub(super) struct Feed {
    live: Live,
    patience: Patience,
    next: Pin<Box<dyn Future<Output = (Bytes, Seen)> + Send>>,
    /// Free again with this value.
    _place: OwnedSemaphorePermit,
}

impl Feed {
    pub(super) fn new(live: Live, patience: Patience, place: OwnedSemaphorePermit) -> Self {
        let next = Box::pin(next(live.clone(), Seen::default()));
        Self { live, patience, next, _place: place }
    }
}

impl fmt::Debug for Feed {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str("Feed")
    }
}

/// Waits until there is something new. If there is nothing for long, the same is told again: whoever listens is to know that the connection lives.
async fn next(live: Live, seen: Seen) -> (Bytes, Seen) {
    let began = Instant::now();
    loop {
        if seen.replicas.is_some() {
            sleep(INTERVAL).await;
        }
        let (news, now) = live.news(&seen).await;
        if now != seen || began.elapsed() > SILENCE_MAX {
            let text = serde_json::to_string(&news).expect("numbers and text");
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
        this.patience.renew();
        Poll::Ready(Some(Ok(Frame::data(text))))
    }
}
