//! Keeps idle clients from filling the admin port, because a probe that waits behind them gets the replica restarted.

use std::{
    future::pending,
    sync::{
        Arc,
        atomic::{AtomicBool, Ordering::Relaxed},
    },
    time::Duration,
};
use tokio::{sync::watch, time::sleep};

/// How long a client has for its request while the port is full.
const GRACE: Duration = Duration::from_millis(250);

/// Whether a connection is being answered, and so keeps its place.
#[derive(Clone, Debug, Default)]
pub(crate) struct Admission(Arc<AtomicBool>);

impl Admission {
    pub(crate) fn grant(&self) {
        self.0.store(true, Relaxed);
    }
}

/// Counts as an open connection until it is dropped.
pub(super) struct Place(watch::Sender<usize>);

impl Place {
    pub(super) fn take(open: &watch::Sender<usize>) -> Self {
        open.send_modify(|count| *count += 1);
        Self(open.clone())
    }

    /// Returns when the connection must make room for others.
    pub(super) async fn lost(&self, capacity: usize, admission: &Admission) {
        sleep(GRACE).await;
        _ = self.0.subscribe().wait_for(|count| *count >= capacity).await;
        if admission.0.load(Relaxed) {
            pending().await
        }
    }
}

impl Drop for Place {
    fn drop(&mut self) {
        self.0.send_modify(|count| *count -= 1);
    }
}
