//! The two ways in which time passes for the programs.

use std::time::Duration;

#[derive(Clone, Copy, Debug, Default, PartialEq)]
pub(crate) enum Clock {
    /// The product then runs all code on the test's thread, so a seed repeats its run.
    #[default]
    Paused,
    /// The product uses its threads, as in production. A seed repeats only the programs and the troubles.
    Running,
}

impl Clock {
    /// Shortens the waits of a run that cannot skip them.
    pub(crate) fn scale(self, time: Duration) -> Duration {
        match self {
            Self::Paused => time,
            Self::Running => time / 20,
        }
    }

    pub(crate) fn seconds(self, seconds: u64) -> Duration {
        self.scale(Duration::from_secs(seconds))
    }

    pub(crate) async fn sleep(self, time: Duration) {
        tokio::time::sleep(self.scale(time)).await;
    }
}
