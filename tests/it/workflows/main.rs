//! Generates the code of workflows, runs it through failures, limits, deploys and commands, and asks the bank what has
//! happened: each workflow must end with its work done once, or undone once.
//!
//! `VSR_SEED` sets the first seed, and `VSR_SEEDS` their number. Each seed has eight programs.

mod bank;
mod clock;
mod code;
mod group;
mod judge;
mod program;
mod released;
mod wishes;

use clock::Clock;
use futures_util::{StreamExt, stream};
use group::{PROGRAMS, TroubledGroup};
use judge::Case;
use program::Style;
use std::collections::BTreeMap;
use vsr_actor::actors::workflows::WorkflowError;

#[derive(Default)]
struct Report {
    /// How often each trouble and each status has occurred.
    situations: BTreeMap<String, u64>,
    /// The seeds that have broken each rule.
    faults: BTreeMap<&'static str, Vec<u64>>,
}

fn variable(name: &str) -> Option<u64> {
    std::env::var(name).ok().map(|value| value.parse().expect("it is a number"))
}

#[tokio::main(flavor = "current_thread", start_paused = true)]
async fn run(seed: u64, style: Style, report: &mut Report) {
    judge(seed, TroubledGroup::run(seed, style, Clock::Paused).await, report).await;
}

async fn judge(seed: u64, group: TroubledGroup, report: &mut Report) {
    let troubles: Vec<_> =
        group.troubles.iter().map(|(trouble, _)| format!("{trouble:?}")).collect();
    let mut situations = troubles.clone();
    for index in 0..PROGRAMS {
        let Some(case) = Case::of(&group, index).await else { continue };
        situations.push(case.info.status.to_string());
        situations.extend(case.treatment.receipts.iter().map(|receipt| receipt.situation().into()));
        situations.extend(case.treatment.resolved.as_ref().map(|_| "resolved".into()));
        if matches!(case.info.error, Some(WorkflowError::Rejected { .. })) {
            situations.push("rejected".into());
        }

        let Err(fault) = case.judge() else { continue };

        let seeds = report.faults.entry(fault).or_default();
        seeds.push(seed);
        if seeds.len() == 1 {
            println!("seed {seed}, order {index}: {fault}, after {troubles:?}");
            describe(&group, &case).await;
        }
    }

    for situation in situations {
        *report.situations.entry(situation).or_default() += 1;
    }
    group.stop().await;
}

async fn describe(group: &TroubledGroup, case: &Case<'_>) {
    let bookings: Vec<_> = case.bookings.iter().map(|(booking, _)| booking).collect();
    println!(
        "{:?}\n{:?}\n{:?}\n{bookings:?}\n{:?}",
        case.program, case.treatment, case.info, case.copies
    );
    for entry in
        group.system.workflow_timeline("job", &case.info.key).await.unwrap().unwrap().entries
    {
        let [began, ended] = [Some(entry.started_at), entry.ended_at]
            .map(|time| Some((time? - case.info.started_at) / 1_000_000));
        println!(
            "  {began:?} to {ended:?} ms: {entry} {}",
            entry.error.as_deref().unwrap_or_default()
        );
    }
}

fn explore(style: Style, expected: &[&str]) {
    let seeds = variable("VSR_SEEDS").unwrap_or(50);
    let mut report = Report::default();
    for seed in (variable("VSR_SEED").unwrap_or(0)..).take(seeds as usize) {
        run(seed, style, &mut report);
    }

    println!("{} programs: {:?}", seeds * PROGRAMS as u64, report.situations);
    assert!(report.faults.is_empty(), "{:?}", report.faults);

    let common =
        ["completed", "failed", "cancelled", "Failover", "SmallLimits", "Deploy", "Restore"];
    for &situation in common.iter().chain(expected) {
        assert!(
            seeds < 50 || report.situations.contains_key(situation),
            "{situation} has not occurred"
        );
    }
}

#[test]
fn generated_programs_do_their_work_once_or_undo_it_once() {
    explore(Style::Plain, &[]);
}

#[test]
fn generated_programs_keep_accepted_updates_and_discard_refused_ones() {
    explore(
        Style::Steered,
        &[
            "update accepted",
            "update refused",
            "update not executed",
            "rejected",
            "resolved",
            "Eviction",
        ],
    );
}

#[tokio::test(flavor = "multi_thread")]
async fn programs_on_real_threads_do_their_work_once_or_undo_it_once() {
    const GROUPS_AT_ONCE: usize = 6;

    let first = variable("VSR_SEED").unwrap_or(0);
    let seeds = first..first + variable("VSR_SEEDS").unwrap_or(18);
    let runs = stream::iter(seeds).map(|seed| {
        let style = if seed % 2 == 0 { Style::Plain } else { Style::Steered };
        tokio::spawn(async move { (seed, TroubledGroup::run(seed, style, Clock::Running).await) })
    });

    let mut report = Report::default();
    let mut runs = runs.buffer_unordered(GROUPS_AT_ONCE);
    while let Some(run) = runs.next().await {
        let (seed, group) = run.unwrap();
        judge(seed, group, &mut report).await;
    }

    println!("{:?}", report.situations);
    assert!(report.faults.is_empty(), "{:?}", report.faults);
}

#[test]
fn seeds_that_have_found_faults_pass() {
    let mut report = Report::default();
    // Too many parents; a full journal while a branch waits; and dropped branches whose neighbours register undo actions too.
    for seed in [108, 298, 1311, 1503] {
        run(seed, Style::Plain, &mut report);
    }
    // A cleanup at the start makes each later action look as if it preceded its operation.
    for seed in [543, 1234] {
        run(seed, Style::Steered, &mut report);
    }
    // The step right after that cleanup is dropped with an unknown outcome, which must be marked as a possible loss.
    for seed in [1462, 1538, 1575, 2366] {
        run(seed, Style::Steered, &mut report);
    }
    assert!(report.faults.is_empty(), "{:?}", report.faults);
}
