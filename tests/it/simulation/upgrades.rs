//! Checks that `Simulation` detects incompatible upgrades, and accepts a compatible one.

use super::FEW;
use std::collections::BTreeMap;
use vsr_actor::prelude::*;
use vsr_test::{Failure, Prng, Simulation};

#[derive(Clone, Debug, Serialize, Deserialize)]
enum Ask {
    Add(u8, u64),
    Sum,
}

#[derive(Clone, Debug, Default, Serialize, Deserialize)]
struct Before {
    numbers: BTreeMap<u8, u64>,
}

impl StateMachine for Before {
    type Operation = Ask;
    type Reply = u64;
    const NAMED_SINCE: Option<u32> = Some(0);

    fn handle_commit(&mut self, _commit: &Commit, ask: Ask) -> u64 {
        match ask {
            Ask::Add(name, number) => {
                let value = self.numbers.entry(name).or_default();
                *value += number;
                *value
            }
            Ask::Sum => self.numbers.values().sum(),
        }
    }
}

#[derive(Clone, Debug, Serialize, Deserialize)]
enum AskNow {
    Forget(u8),
    Add(u8, u64),
    Sum,
}

/// The next program, which forgets to ask for the version where one of these says so.
#[derive(Clone, Debug, Default, Serialize, Deserialize)]
struct After<const ASKS: bool, const WAITS: bool> {
    #[serde(default)]
    forgotten: u64,
    numbers: BTreeMap<u8, u64>,
}

impl<const ASKS: bool, const WAITS: bool> StateMachine for After<ASKS, WAITS> {
    type Operation = AskNow;
    type Reply = u64;
    const VERSION: u32 = 1;
    const NAMED_SINCE: Option<u32> = Some(0);

    fn introduced_in(ask: &AskNow) -> u32 {
        u32::from(WAITS && matches!(ask, AskNow::Forget(_)))
    }

    fn handle_commit(&mut self, commit: &Commit, ask: AskNow) -> u64 {
        match ask {
            AskNow::Forget(name) => {
                self.forgotten += 1;
                self.numbers.remove(&name).unwrap_or_default()
            }
            AskNow::Add(name, number) => {
                let value = self.numbers.entry(name).or_default();
                *value += number;
                *value
            }
            // From the new version on what was forgotten counts, and one more.
            AskNow::Sum if !ASKS || commit.version >= 1 => {
                self.numbers.values().sum::<u64>() + self.forgotten + 1
            }
            AskNow::Sum => self.numbers.values().sum(),
        }
    }
}

fn ask(random: &mut Prng, _client: usize) -> AskNow {
    match random.below(5) {
        0 => AskNow::Forget(random.below(5) as u8),
        1 => AskNow::Sum,
        _ => AskNow::Add(random.below(5) as u8, random.range(1, 9)),
    }
}

fn upgrade<const ASKS: bool, const WAITS: bool>() -> Simulation<After<ASKS, WAITS>> {
    Simulation::new(1, After::default).upgraded_from(Before::default).workload(ask).readable()
}

fn wrong<const ASKS: bool, const WAITS: bool>() -> Failure {
    upgrade::<ASKS, WAITS>().seeds(FEW).run().expect_err("the bug is found")
}

#[test]
fn a_correct_upgrade_passes_with_version_activations_and_snapshot_installs() {
    let report = upgrade::<true, true>().seeds(4 * FEW).run().unwrap();
    assert!(report.change_overs > 0 && report.snapshots_installed > 0, "{report}");
}

#[test]
fn an_operation_that_does_not_wait_for_its_version_is_found() {
    let failure = wrong::<true, false>();
    assert_eq!(failure.property, "round trip", "{failure}");
    assert!(failure.what.contains("Forget"), "{failure}");
}

#[test]
fn behaviour_that_does_not_wait_for_its_version_is_found() {
    let failure = wrong::<false, true>();
    assert_eq!(failure.property, "determinism", "{failure}");
}
