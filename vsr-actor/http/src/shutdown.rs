//! Tells the requests that wait that their server is about to stop.

use std::time::Duration;
use tokio::sync::watch;

const GRACE: Duration = Duration::from_secs(2);

/// Ends the streams and long polls of a router when its server stops, so that their callers ask another one. Requests
/// that still wait two seconds later get status 503. Add it with `router.layer(axum::Extension(shutdown))`.
#[derive(Clone, Debug)]
#[non_exhaustive]
pub struct Shutdown(watch::Receiver<bool>);

impl Shutdown {
    /// The stop begins when the value becomes `true`, or when its sender is dropped.
    #[must_use]
    pub fn new(is_stopping: watch::Receiver<bool>) -> Self {
        Self(is_stopping)
    }
}

pub(crate) async fn begun(shutdown: Option<Shutdown>) {
    match shutdown {
        Some(Shutdown(mut receiver)) => _ = receiver.wait_for(|is_stopping| *is_stopping).await,
        None => std::future::pending().await,
    }
}

/// Waits until the requests in flight have had their time.
pub(crate) async fn imminent(shutdown: Option<Shutdown>) {
    begun(shutdown).await;
    tokio::time::sleep(GRACE).await;
}
