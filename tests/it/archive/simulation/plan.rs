//! What a seed draws before its run: the settings, and the kinds of troubles.

use super::troubles::Trouble;
use crate::world::{HOUR, SECOND, Settings, Subject, keys};
use vsr_test_support::Random;

pub(super) struct Plan {
    pub(super) settings: Settings,
    /// The [keys](crate::world::keys) with which the replicas start.
    pub(super) first_key: u64,
    /// Each run has only some kinds, so that those occur often enough to overlap.
    pub(super) troubles: Vec<Trouble>,
    pub(super) spares_group: bool,
}

impl Plan {
    pub(super) fn draw<S: Subject>(random: &mut Random) -> Self {
        let spares_group = random.below(6) == 0;
        let of_group = Trouble::OF_GROUP.iter().filter(|_| !spares_group);

        let mut troubles = vec![random.pick(Trouble::OF_STORE)];
        troubles.extend(Trouble::OF_STORE.iter().chain(of_group).filter(|_| random.below(2) == 0));

        let first_key = random.below(2);
        let mut settings = Settings { keys: keys(&[first_key]), ..settings::<S>(random) };

        // The customers then evict each other's sessions, sometimes with requests in flight.
        if !S::HAS_EFFECTS && !spares_group && random.below(2) == 0 {
            settings.config.replicated.sessions_max = 2;
        }
        Self { settings, first_key, troubles, spares_group }
    }
}

/// The sizes and intervals are so small that a minute has several bases, and an outage can overflow a tail.
fn settings<S: Subject>(random: &mut Random) -> Settings {
    let mut settings = Settings::default();

    let writer = &mut settings.writer;
    writer.holds_effects = S::HAS_EFFECTS && random.below(4) > 0;
    writer.keep = random.pick(&[20 * SECOND, 45 * SECOND, HOUR]);
    writer.tail_bytes = random.pick(&[1, 1, 100]) * if S::HAS_EFFECTS { 24_000 } else { 8000 };
    writer.chunk_bytes = random.pick(&[1500, 4000, 1 << 20]);
    writer.part_bytes = random.pick(&[2000, 8000, 1 << 20]);
    writer.base_interval = random.pick(&[15 * SECOND, 40 * SECOND, 24 * HOUR]);
    writer.base_log_bytes = random.pick(&[20_000, 1 << 30]);

    // With a short log, a replica that returns needs a snapshot, and its tail starts over.
    let config = &mut settings.config;
    if random.below(2) == 0 {
        config.limits.snapshot_interval_ops = 40;
        config.limits.log_keep_ops = random.pick(&[0, 10]);
    }
    config.idle_heartbeat_interval = Some(SECOND);
    settings
}
