//! Timeouts that also work on threads without a tokio runtime.

use crate::util::tasks::Tasks;
use std::time::Duration;
use tokio::{runtime::Handle as Runtime, time::Instant};

/// Returns `now + wait`, capped so that `Duration::MAX` does not overflow.
pub fn after(now: Instant, wait: Duration) -> Instant {
    const NEVER: Duration = Duration::from_secs(30 * 365 * 86_400);
    now + wait.min(NEVER)
}

/// The timers of one runtime. Tokio's own timers panic when they are created outside of a runtime, or
/// polled after it has shut down.
#[derive(Clone, Debug)]
pub struct Timers(pub Runtime);

impl Timers {
    /// Waits for `time`, or until the runtime shuts down.
    pub async fn sleep(&self, time: Duration) {
        // The timer runs in a task, because the runtime drops its tasks before it shuts its timers down.
        let mut timer = Tasks::new();
        {
            let _entered = self.0.enter();
            timer.spawn(tokio::time::sleep(time));
        }
        timer.join_next().await;
    }

    /// Runs `future` for at most `time`. Returns `None` on timeout.
    pub async fn timeout<T>(&self, time: Duration, future: impl Future<Output = T>) -> Option<T> {
        tokio::select! {
            biased;
            output = future => Some(output),
            () = self.sleep(time) => None,
        }
    }

    /// Runs `future` until `deadline` at most. Returns `None` on timeout.
    pub(crate) async fn timeout_at<T>(
        &self,
        deadline: Instant,
        future: impl Future<Output = T>,
    ) -> Option<T> {
        self.timeout(deadline.saturating_duration_since(Instant::now()), future).await
    }
}
