//! Gives one machine a clock that is far off, among restarts, and checks that replicated time ignores it (rule B8).

use super::{Course, UNIX_START};
use crate::checkers::Violation;

/// A replica takes its own clock for right within this many nanoseconds of the others'.
const AGREEMENT: u64 = 2_000_000_000;

impl Course {
    /// Sets the wrong clock anew. Before the first operation, a group has no time that it could keep.
    pub(super) fn set_wrong_clock(&mut self) {
        let has_time = self.world.hosts.iter().all(|host| host.disk().op().0 > 0);
        let Some(machine) = self.swarm.wrong_clock.filter(|_| has_time) else { return };

        let now = self.now;
        self.sites[machine].clock.set_anew(now, &mut self.damage);
        self.world.trace.tell(|| format!("{now}: the clock of R{machine} is set"));
        self.schedule_timer(machine);
    }

    /// Checks that the log of a replica is not ahead of the right clocks, beyond their skew and drift.
    pub(super) fn check_time(&self, replica: usize) -> Result<(), Violation> {
        if self.swarm.wrong_clock.is_none() || self.world.checkers.unchecked {
            return Ok(());
        }
        let Some(entry) = self.world.hosts[replica].disk().entries().last() else { return Ok(()) };

        let drift = self.now / 1_000_000 * self.swarm.drift_ppm;
        let allowed = self.swarm.heartbeat_timeout + drift + AGREEMENT;
        let ahead = entry.last_timestamp().saturating_sub(UNIX_START + self.now);
        if ahead <= allowed {
            return Ok(());
        }
        let what = format!("{} is {ahead} ns ahead of the right clocks", entry.last());
        Err(Violation::new("B8 one wrong clock", what))
    }
}
