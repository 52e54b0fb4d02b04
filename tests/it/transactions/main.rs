//! Runs generated transactions in a real group under faults, and judges them by a sequential model.
//!
//! [`draw`] writes [scripts](script), which the real [`actors`] follow in a [`history`], or in one with [`hangs`]. The
//! [`judge`] then reads the order of the messages from the committed log, and gives them to the [`model`].
//! Scripts also start [`payouts`], whose keys follow the rules in [`starts`], and which clients [look up](lookups).
//!
//! `VSR_SEED` sets the first seed, and `VSR_SEEDS` their number. A seed repeats the scripts and the faults. Their
//! order can differ slightly, because replicas read the wall clock and write checkpoints on other threads.

mod actors;
mod books;
mod clients;
mod contents;
mod disk;
mod draw;
mod group;
mod hangs;
mod history;
mod judge;
mod lookups;
mod model;
mod observations;
mod payout_contents;
mod payouts;
mod planted;
mod script;
mod stage;
mod starts;
mod workflows;

use hangs::Delay::*;
use judge::Verdict;
use stage::Situations;

/// Plays seeds, and requires these situations unless there are fewer seeds than usual.
fn assert_right(usual_count: u64, expected: &[String], play: impl Fn(u64) -> Verdict<Situations>) {
    let variable =
        |name| std::env::var(name).ok().map(|value| value.parse::<u64>().expect("it is a number"));
    let first = variable("VSR_SEED").unwrap_or(0);
    let count = variable("VSR_SEEDS").unwrap_or(usual_count);

    let mut totals = Situations::new();
    for seed in first..first + count {
        let situations = play(seed)
            .unwrap_or_else(|found| panic!("seed {seed}: {}: {}", found.property, found.details));
        for (situation, count) in situations {
            *totals.entry(situation).or_default() += count;
        }
    }

    println!("{totals:#?}");
    let missing: Vec<_> =
        expected.iter().filter(|situation| !totals.contains_key(*situation)).collect();
    assert!(missing.is_empty() || count < usual_count, "{missing:?} did not occur");
}

/// Returns each beginning with each ending.
fn combined(beginnings: &[&str], endings: &[&str]) -> Vec<String> {
    let with_endings =
        |beginning| endings.iter().map(move |ending| format!("{beginning} {ending}"));
    beginnings.iter().flat_map(with_endings).collect()
}

const IN_SCRIPTS: &[&str] = &[
    "nested rollback of callees",
    "direct call rolls back callees",
    "refusal of a transaction caught",
    "refusal of a message caught",
    "failure inside catch_unwind",
    "callee panics",
    "callee paused",
    "callee deleted",
    "deleted actor invoked",
    "effect behind a deletion",
    "re-entrancy",
    "queued message overtaken",
    "due timer of a callee cancelled",
    "TRANSACTION_CALLS_MAX",
    "TRANSACTION_BYTES_MAX",
    "TRANSACTION_DEPTH_MAX",
    "outputs_max",
    "exists sees a creation",
    "exists sees a deletion",
    "exists of a running actor",
    "exists of a new running actor",
];

/// The reasons for which `try_start` refuses a key.
const OBSTACLES: &[&str] = &[
    "a workflow",
    "an earlier try_start",
    "a kept key",
    "a start in the queue",
    "a start among its outputs",
];

const AROUND_SCRIPTS: &[&str] = &[
    "reply repeated",
    "refusal repeated",
    "dead letter retried",
    "call executed again",
    "refusal required by a full disk",
    "failover",
    "result lost in a failover",
    "restart from a checkpoint",
    "failed read of a callee",
    "new version active",
    "restore",
];

#[test]
fn transactions_are_right_in_virtual_time() {
    let origins = ["call", "timer", "result", "message", "ask", "answer", "saga", "workflow"];
    let reads =
        ["reply", "attempt", "state", "listing", "index page", "feed batch", "replica", "backup"];
    let on_disk = ["checkpoint durable", "crash after a checkpoint", "backup from disk"];
    let mut expected = [
        combined(&origins, &["commits", "refuses", "fails"]),
        combined(&["saga", "workflow"], &["undoes"]),
        combined(
            &["call refused for", "message waits for"],
            &["effects_max", "disk_reserve_bytes"],
        ),
        combined(&["message waits for"], &["a pause"]),
        combined(&["between parts:"], &on_disk),
        combined(&reads, &["judged"]),
        combined(&["try_start meets"], OBSTACLES),
        combined(&["try_start"], &["commits", "before a failure", "before a refusal"]),
        combined(&["try_start"], &["before a nested refusal", "before a direct refusal"]),
        combined(&["queued start"], &["takes its key"]),
        combined(&["queued start meets"], &["an equal input", "another input", "a kept key"]),
        combined(&["lookup after expiry:"], &["paid", "declined"]),
    ]
    .concat();
    expected.extend(IN_SCRIPTS.iter().chain(AROUND_SCRIPTS).map(ToString::to_string));

    assert_right(24, &expected, |seed| history::play(seed, None));
}

#[test]
fn hangs_are_right_on_real_threads() {
    let delays = [
        "callee hangs",
        "outer handler hangs",
        "slow in sum",
        "slow read of a callee",
        "retry after a hang",
    ];
    let mut expected = combined(&["call", "timer", "result", "ask"], &["times out"]);
    expected.extend(delays.map(String::from));

    assert_right(4, &expected, |seed| {
        hangs::play(seed, &[CalleeHangs, SlowInSum, OuterHangs, SlowDisk], None)
    });
}
