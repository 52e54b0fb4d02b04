//! Many seeds of the archive's simulation, and the requests of an hour of effects.
//!
//! `VSR_SEED` sets the first seed, and `VSR_SEEDS` their number.

#[allow(dead_code, unused_imports, reason = "`main.rs` uses the rest")]
mod simulation;
#[allow(dead_code, unused_imports, reason = "`main.rs` uses the rest")]
mod world;

use simulation::explore;
use world::{Diary, HOUR, Load, Shop};

const SEEDS: u64 = 60;

/// What the troubles must have led to, or else the checks prove little.
const COMMON: &[&str] = &[
    "Crash",
    "Blackout",
    "Restart",
    "Isolation",
    "NewDisk",
    "NewMember",
    "Learner",
    "Activation",
    "KeyRotation",
    "Outage",
    "FlakyStore",
    "StaleListings",
    "a gap",
    "a pruned base",
    "overlapping chunks",
    "a dropped entry",
    "a retried call",
    "a cut inside an entry",
    "a cut at an activation",
    "an idle group",
    "only troubles of the store",
];

#[test]
fn a_state_machine_can_be_restored_through_all_troubles() {
    explore::<Diary>(SEEDS, &[COMMON, &["a cut at a skipped request"]].concat());
}

#[test]
fn actors_can_be_restored_through_all_troubles() {
    explore::<Shop>(SEEDS, &[COMMON, &["a disaster during an only attempt"]].concat());
}

#[tokio::test(start_paused = true)]
async fn an_hour_with_a_held_effect_each_second_costs_at_most_two_writes_each_second() {
    Load { time: HOUR, calls: 3600 }.requests_with_held_effects().await.assert_at_most(7210, 2530);
}
