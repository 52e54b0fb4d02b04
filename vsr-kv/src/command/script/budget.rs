//! The limits on instructions and time, and the flag that makes a stop final.

use crate::command::draft::Stop;
use std::{
    cell::Cell,
    time::{Duration, Instant},
};

const INSTRUCTIONS_MAX: u64 = 2_000_000;
const TIME_MAX: Duration = Duration::from_millis(250);

/// What a command or transaction may still use, for all its scripts and all their reruns.
#[derive(Clone, Copy, Debug)]
pub(crate) struct Budget {
    pub(super) instructions: u64,
    /// CPU time, so that a busy machine does not make a script fail.
    pub(super) time: Duration,
}

impl Budget {
    pub(crate) const FULL: Self = Self { instructions: INSTRUCTIONS_MAX, time: TIME_MAX };

    pub(crate) fn is_spent(&self) -> bool {
        self.instructions == 0 || self.time.is_zero()
    }
}

/// Charges the work of running scripts to a [`Budget`]. It must stay on one thread, because it reads that
/// thread's CPU time.
pub(super) struct BudgetMeter {
    instructions: Cell<u64>,
    time: Duration,
    stopwatch: Stopwatch,
    /// The time limit cannot be reached before this. Reading CPU time is a system call; reading the monotonic
    /// clock is not.
    next_check: Cell<Instant>,
    is_stopped: Cell<bool>,
    reason: Cell<Option<Stop>>,
}

impl BudgetMeter {
    pub(super) fn new(budget: Budget) -> Self {
        Self {
            instructions: Cell::new(budget.instructions),
            time: budget.time,
            stopwatch: Stopwatch::start(),
            next_check: Cell::new(Instant::now() + budget.time),
            is_stopped: Cell::new(false),
            reason: Cell::new(None),
        }
    }

    pub(super) fn budget(&self) -> Budget {
        Budget {
            instructions: self.instructions.get(),
            time: self.time.saturating_sub(self.stopwatch.elapsed()),
        }
    }

    /// Charges instructions and checks the time. Once the script is stopped every call fails, so `pcall`
    /// cannot resume it.
    pub(super) fn spend(&self, instructions: u64) -> mlua::Result<()> {
        if self.is_stopped.get() {
            return Err(stopped());
        }
        if instructions > self.instructions.get() {
            self.instructions.set(0);
            return Err(self.exceed(&format!("{INSTRUCTIONS_MAX} instructions")));
        }
        self.instructions.set(self.instructions.get() - instructions);
        let now = Instant::now();
        if now >= self.next_check.get() {
            let left = self.budget().time;
            if left.is_zero() {
                return Err(self.exceed(&format!("{} ms of CPU time", TIME_MAX.as_millis())));
            }
            self.next_check.set(now + left);
        }
        Ok(())
    }

    /// Stops the script because it has reached a limit.
    pub(super) fn exceed(&self, limit: &str) -> mlua::Error {
        self.stop(Stop::Refused(
            format!("ERR the script exceeds the limit of {limit}; nothing was executed").into(),
        ))
    }

    /// Stops the script, and returns the error that unwinds it. The first reason is kept.
    pub(super) fn stop(&self, reason: Stop) -> mlua::Error {
        if !self.is_stopped.replace(true) {
            self.reason.set(Some(reason));
        }
        stopped()
    }

    pub(super) fn take_reason(&self) -> Option<Stop> {
        self.reason.take()
    }
}

fn stopped() -> mlua::Error {
    mlua::Error::runtime("the script was stopped")
}

/// Measures the CPU time of this thread, or elapsed time on systems without such a clock.
struct Stopwatch {
    cpu: Option<Duration>,
    wall: Instant,
}

impl Stopwatch {
    fn start() -> Self {
        Self { cpu: cpu_time(), wall: Instant::now() }
    }

    fn elapsed(&self) -> Duration {
        self.cpu
            .zip(cpu_time())
            .map_or_else(|| self.wall.elapsed(), |(start, now)| now.saturating_sub(start))
    }
}

#[cfg(any(target_os = "linux", target_os = "macos"))]
fn cpu_time() -> Option<Duration> {
    nix::time::ClockId::CLOCK_THREAD_CPUTIME_ID.now().ok().map(Duration::from)
}

#[cfg(not(any(target_os = "linux", target_os = "macos")))]
fn cpu_time() -> Option<Duration> {
    None
}
