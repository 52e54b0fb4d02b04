//! Indexes through upgrades and rollbacks. The new build keeps one, changes one, removes one and adds one.

use super::{SEEDS_MAX, assert_failure, assert_occurred};
use std::{cell::Cell, ops::RangeInclusive, time::Duration};
use vsr_actor::actors::{
    inject::{Bug, with_bug},
    prelude::*,
    reads::{Index, Reads},
};
use vsr_test::{ActorRequest, ActorSimulation};

thread_local! {
    static FORGETS_REVISION: Cell<bool> = const { Cell::new(false) };
}

#[derive(Default, Serialize, Deserialize)]
struct Item<const BUILD: u32> {
    value: u64,
    /// Only the upgrade sets it.
    offset: u64,
    padding: String,
}

impl<const BUILD: u32> Actor for Item<BUILD> {
    const NAME: &str = "item";
    type Message = u64;
    type Reply = ();

    fn handle_commit(&mut self, cx: &mut ActorContext<Self>, value: u64) {
        self.value = value;
        match value {
            0 => cx.delete(),
            1 => self.padding = "x".repeat(300),
            2 | 3 => cx.set_timer("later", Duration::from_millis(300), 7),
            _ => {}
        }
    }

    fn upgrade(&mut self, _: RangeInclusive<u32>) {
        self.offset = 100;
    }

    fn reads() -> Reads<Self> {
        let kept = Reads::new().index::<By<BUILD, 0, 0>>();
        match BUILD {
            0 => kept.index::<By<BUILD, 1, 0>>().index::<By<BUILD, 2, 0>>(),
            _ if FORGETS_REVISION.get() => kept.index::<By<BUILD, 1, 0>>(),
            _ => kept.index::<By<BUILD, 1, 1>>().index::<By<BUILD, 3, 0>>(),
        }
    }
}

struct By<const BUILD: u32, const WHICH: usize, const REVISION: u32>;

impl<const BUILD: u32, const WHICH: usize, const REVISION: u32> Index
    for By<BUILD, WHICH, REVISION>
{
    const NAME: &str = ["kept", "changed", "removed", "added"][WHICH];
    const REVISION: u32 = REVISION;
    type Actor = Item<BUILD>;
    type Key = u64;

    fn keys(_: &str, item: &Item<BUILD>) -> impl IntoIterator<Item = u64> {
        let first = item.value + if WHICH == 0 { 0 } else { item.offset };
        first..first + item.value % 3
    }
}

fn simulation() -> ActorSimulation<Item<1>, 1> {
    ActorSimulation::new(1, Actors::default).operations(50).workload(|random, _| {
        ActorRequest::new::<Item<1>>(random.below(12).to_string(), random.below(10))
    })
}

fn upgrade() -> ActorSimulation<Item<1>, 1> {
    simulation().upgraded_from(Actors::<Item<0>>::default).seeds(SEEDS_MAX)
}

#[test]
fn every_index_equals_a_scan_through_upgrades_and_rollbacks() {
    let seeds = std::env::var("ACTOR_SEEDS").map_or(12, |seeds| seeds.parse().unwrap());
    for simulation in [upgrade(), simulation().switched_from(Actors::<Item<0>>::default)] {
        let report = simulation.seeds(seeds).run().unwrap();
        assert_occurred(
            &report,
            &["index being filled", "index equal to a scan", "checkpoint flushed"],
        );
    }
}

#[test]
fn a_missing_pass_a_stale_entry_and_a_forgotten_revision_are_found() {
    assert_failure(
        with_bug(Bug::SkipIndexPass, || upgrade().run()),
        "index",
        "differs from a scan",
    );
    assert_failure(
        with_bug(Bug::KeepIndexEntry, || simulation().seeds(SEEDS_MAX).run()),
        "index",
        "differs from the entries",
    );
    FORGETS_REVISION.set(true);
    let result = upgrade().run();
    FORGETS_REVISION.set(false);
    // Either binary may notice it first.
    assert!(result.unwrap_err().what.contains("raise its REVISION"));
}
