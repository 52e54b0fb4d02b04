//! Prints the table of each mode, with its targets.

use super::{Case, Mode, counterpart_in, interleaved};
use crate::findings::{finding, summary};
use vsr_benches::{
    report::{Table, cell},
    results::{Measured, median, spread},
};

const RATE: &str = "operations_per_second";

const RESTATE_DIFFERS: &str = "\
Restate has 3 nodes, replication 2, 4 partitions and otherwise default settings. The systems differ:
- Restate is a separate server, and its callers use the HTTP ingress. The actors' callers run in the primary.
- Each Restate call makes another hop to the service process, and leaves a journal that can be queried.
- Restate is built for far larger machines. Here its nodes, the service and the callers share all cores.
- Its accounts are not created in advance, and a transfer counts when the debit is acknowledged.";

/// `others` has the counterparts of `cases` in the other build, or is empty.
pub(super) fn print(mode: Mode, cases: &[Case], others: &[Case], measured: &[Measured]) {
    let rows = interleaved(cases, others);
    let width = rows.iter().map(|case| case.name.len()).fold(24, usize::max);
    let table = Table::new(measured, |_| String::new());
    let rounds = |case: &Case, figure| {
        table.rounds(&case.name, "", figure).into_values().collect::<Vec<_>>()
    };
    let middle = |case: &Case, figure| table.middle(&case.name, "", figure);
    let highest = |case: &Case, figure| spread(&rounds(case, figure)).1;
    let ratio = |case: &Case, baseline: &Case, note: &str| {
        let ratios = table.ratios(&case.name, &baseline.name, "", RATE);
        finding(&format!("{} ÷ {}", case.name, baseline.name), &summary(&ratios));
        if !note.is_empty() {
            println!("  {note}");
        }
    };

    println!(
        "\n{:<width$} {:>24} {:>8} {:>8} {:>9} {:>10} {:>13}",
        mode.name(),
        "ops/s (low–high)",
        "p50 ms",
        "p99 ms",
        "worst ms",
        "CPU µs/op",
        "view changes"
    );
    for case in &rows {
        println!(
            "{:<width$} {:>24} {:>8} {:>8} {:>9} {:>10} {:>13}",
            case.name,
            with_range(rounds(case, RATE), 0),
            cell(middle(case, "p50_us") / 1e3, 2),
            cell(middle(case, "p99_us") / 1e3, 2),
            cell(highest(case, "max_us") / 1e3, 1),
            cell(middle(case, "cpu_us"), 2),
            cell(
                rounds(case, "view_changes").into_iter().reduce(|a, b| a + b).unwrap_or(f64::NAN),
                0
            ),
        );
    }
    match (mode, cases) {
        (Mode::Calls, [plain, calls, transfers, transactions, further @ ..]) => {
            ratio(calls, plain, "target at least 0.5");
            ratio(transfers, plain, "target at least 0.3");
            ratio(transactions, transfers, "");
            for case in further {
                ratio(case, calls, "");
            }
        }
        (Mode::Scale, [baseline, larger @ ..]) => {
            println!(
                "resident MiB of the largest replica, target at most 400 for one million actors:"
            );
            for case in &rows {
                let of = |figure| cell(highest(case, figure), 0);
                println!(
                    "  {}: {} after creation, {} under load, {} at the peak",
                    case.name,
                    of("filled_mib"),
                    of("steady_mib"),
                    of("peak_mib"),
                );
            }
            println!(
                "peak MiB by role, target at most 1.3 times a backup's for one million actors:"
            );
            for case in &rows {
                let [primary, backup] =
                    ["primary_peak_mib", "backup_peak_mib"].map(|it| rounds(case, it));
                let ratios =
                    primary.iter().zip(&backup).map(|(primary, backup)| primary / backup).collect();
                println!(
                    "  {}: primary with the callers {}, larger backup {}, ratio {}",
                    case.name,
                    with_range(primary, 0),
                    with_range(backup, 0),
                    with_range(ratios, 2),
                );
            }
            println!("snapshots under load, target no view change:");
            for case in &rows {
                let snapshots = cell(spread(&rounds(case, "snapshots")).0, 0);
                let seconds = cell(middle(case, "measured_seconds"), 1);
                println!("  {}: at least {snapshots} per replica in {seconds} s", case.name);
            }
            for case in larger {
                ratio(case, baseline, "target at least 0.5 for five million / one million");
            }
        }
        (Mode::Timers, [timers]) => println!(
            "all fired after {} s, target at most 5; calls served meanwhile: {}",
            with_range(rounds(timers, "all_fired_seconds"), 2),
            with_range(rounds(timers, "operations"), 0),
        ),
        (Mode::Watchers, _) => {
            for [unwatched, watched] in cases.as_chunks().0 {
                ratio(watched, unwatched, "target at least 0.8");
                println!(
                    "  events received without a gap: {}; confirmed {} ms after the last reply",
                    with_range(rounds(watched, "events"), 0),
                    with_range(rounds(watched, "settled_ms"), 0),
                );
            }
        }
        (Mode::Effects, [effects, _, outage]) => ratio(outage, effects, "target at least 0.8"),
        (Mode::Archive, [without, with, ..]) => ratio(with, without, "target at least 0.9"),
        (Mode::Restate, [their_calls, calls, their_transfers, transfers, transactions]) => {
            ratio(calls, their_calls, "");
            ratio(transfers, their_transfers, "");
            ratio(transactions, their_transfers, "");
            println!("{RESTATE_DIFFERS}");
        }
        _ => {}
    }
    for ours in cases {
        let Some(theirs) = counterpart_in(others, ours) else { continue };
        let [rate, p99, cpu] = [RATE, "p99_us", "cpu_us"]
            .map(|figure| table.ratios(&ours.name, &theirs.name, "", figure));
        println!(
            "{} / other build: ops/s {}, p99 {}, CPU {}",
            ours.name,
            with_range(rate, 2),
            with_range(p99, 2),
            with_range(cpu, 2)
        );
    }
}

/// Formats the median, the lowest and the highest value.
fn with_range(values: Vec<f64>, decimals: usize) -> String {
    let (low, high) = spread(&values);
    format!("{} ({}–{})", cell(median(values), decimals), cell(low, decimals), cell(high, decimals))
}
