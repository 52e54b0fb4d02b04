//! Warns if a primary has effects that nothing runs. That is no error, because a program may start its runner later.

use super::ReplicaTask;
use std::{
    io::{self, Write},
    time::{Duration, Instant},
};
use tracing::Level;
use vsr_core::Time;

const PATIENCE: Duration = Duration::from_secs(10);

const ADVICE: &str = "workflows or effects are waiting, but nothing runs them: for a `Cluster`, add \
    `tokio::spawn(App::workflows(resources).run_in(&cluster))`, and otherwise pass the `Effects` to the server or to \
    `ReplicaBuilder::effects`";

#[derive(Clone, Copy)]
pub(super) enum RunnerCheck {
    NotNeeded,
    WarnsAt(Time),
    /// The test harness shows what was printed only when the test ends. So a test that still waits at this real time
    /// gets the advice again, past the harness.
    RepeatsAt(Instant),
    Done,
}

impl ReplicaTask {
    pub(super) fn check_runner(&mut self, now: Time) {
        let so_far = self.runner_check;
        self.runner_check = match so_far {
            RunnerCheck::Done => return,
            _ if !self.needs_runner() => RunnerCheck::NotNeeded,
            _ if self.endpoint.has_runner() => RunnerCheck::Done,
            RunnerCheck::NotNeeded => RunnerCheck::WarnsAt(now.after(PATIENCE)),
            RunnerCheck::WarnsAt(time) if now >= time => warn(),
            RunnerCheck::RepeatsAt(time) if Instant::now() >= time => {
                _ = writeln!(io::stderr(), "warning: {ADVICE}");
                RunnerCheck::Done
            }
            waiting => waiting,
        };
    }

    fn needs_runner(&mut self) -> bool {
        self.user.machine.guarded().is_some_and(|machine| machine.has_effects())
            && self.core.status().is_primary
    }
}

fn warn() -> RunnerCheck {
    if tracing::enabled!(target: "vsr::actors", Level::WARN) {
        tracing::warn!(target: "vsr::actors", "{ADVICE}");
        return RunnerCheck::Done;
    }

    // Few tests set up logging. Printing panics if the stream is closed.
    _ = std::panic::catch_unwind(|| eprintln!("warning: {ADVICE}"));
    RunnerCheck::RepeatsAt(Instant::now() + PATIENCE)
}
