//! Damages the states of replicas whose logs stay intact (rule F14), and says which faults a group bears meanwhile.
//!
//! Any number of states may be damaged at once, beside lost logs, lost disks and lag. One voter must keep its state, with
//! enough of the log that the others' logs continue it. Otherwise the data exists nowhere.

use super::Course;
use crate::disk::Rot;

impl Course {
    /// Damages the state of some replicas, and restarts them so that they find it.
    pub(super) fn damage_states(&mut self) {
        let hosts = self.swarm.hosts();
        let first = self.damage.index(hosts);
        let count = self.damage.pick(&[1, 2, hosts]);

        for victim in (first..first + count).map(|victim| victim % hosts) {
            let is_spared = !self.world.hosts[victim].is_out() && self.can_spare(victim);
            if !is_spared || !self.world.can_bear_damage(victim) {
                continue;
            }
            self.crash(victim);
            // The crash may have kept or lost writes that were pending.
            if self.world.can_bear_damage(victim) {
                self.world.rot(victim, Rot::Snapshot);
            }
        }
    }
}
