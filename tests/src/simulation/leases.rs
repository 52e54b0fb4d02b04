//! Checks rule G3 across all replicas: no later view starts while a primary holds a lease by its own clock.

use super::Course;
use crate::checkers::Violation;

impl Course {
    /// `replica` has taken a turn.
    pub(super) fn check_leases(&self, replica: usize) -> Result<(), Violation> {
        let (hosts, now) = (&self.world.hosts, self.now);
        let Some(core) = &hosts[replica].core else { return Ok(()) };
        let later = core.status().log_view;
        for (other, site) in hosts.iter().zip(&self.sites) {
            let Some(primary) = &other.core else { continue };
            let holds =
                primary.leased_until().is_some_and(|until| site.clock.now(now).monotonic < until);
            // Another replica may have committed the end of the epoch that this view began with. Whoever has
            // a lease there cannot use it: by committing the same it would be in the next epoch.
            let view = primary.status().view;
            let ends = view.epoch() < later.epoch() && !primary.has_committed_the_start();
            if holds && !ends && view < later {
                let what = format!(
                    "{} is in {later} while {} holds a lease",
                    hosts[replica].id(),
                    other.id()
                );
                return Err(Violation::new("G3 lease", what));
            }
        }
        Ok(())
    }
}
