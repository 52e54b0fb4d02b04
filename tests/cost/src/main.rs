//! Measures the allocations and instructions per operation, and checks them against committed bounds:
//! `cargo run --profile dist -p vsr-cost`.
//!
//! Neither figure depends on the speed or load of the machine. Each scenario runs once with N operations and
//! once with 2N. The difference is the cost of N operations, because startup, bootstrap and shutdown cancel
//! out. Instructions are counted by running this binary under valgrind. If valgrind is not installed, they
//! are skipped with a notice.

mod bounds;
mod measure;
mod scenarios;

use bounds::Bounds;
use clap::Parser;
use measure::Cost;
use scenarios::Scenario;
use stats_alloc::{INSTRUMENTED_SYSTEM, StatsAlloc};
use std::{alloc::System, process::ExitCode};

#[global_allocator]
static COUNTED: &StatsAlloc<System> = &INSTRUMENTED_SYSTEM;

#[derive(Debug, Parser)]
#[command(
    about = "Measures allocations and instructions per operation, and checks them against the committed bounds"
)]
struct Arguments {
    /// Prints the measurements, plus a margin, as a new table of bounds instead of checking them. The reasons
    /// are kept.
    #[arg(long)]
    print: bool,
    /// Writes the new table to bounds.toml. Use this after a change that is expected to alter the cost.
    #[arg(long, conflicts_with = "print")]
    update: bool,
    /// Runs one scenario without output. This is the mode that runs under valgrind.
    #[arg(long, hide = true, requires = "operations")]
    scenario: Option<Scenario>,
    #[arg(long, hide = true)]
    operations: Option<u64>,
}

fn main() -> ExitCode {
    match run(&Arguments::parse()) {
        Ok(true) => ExitCode::SUCCESS,
        Ok(false) => ExitCode::FAILURE,
        Err(error) => {
            eprintln!("error: {error}");
            ExitCode::FAILURE
        }
    }
}

/// Returns whether all measurements are within their bounds.
fn run(arguments: &Arguments) -> Result<bool, String> {
    if let (Some(scenario), Some(operations)) = (arguments.scenario, arguments.operations) {
        return scenario.run(operations).map(|()| true);
    }
    if cfg!(debug_assertions) {
        return Err(
            "instruction counts need an optimised build: run cargo run --profile dist -p vsr-cost"
                .to_owned(),
        );
    }
    let bounds = Bounds::committed()?;
    let measured = measure::all()?;
    if arguments.print || arguments.update {
        let text = bounds.of(&measured).to_string();
        if arguments.update {
            bounds::write(&text)?;
        } else {
            print!("{text}");
        }
        return Ok(true);
    }
    let (text, holds) = bounds.judge(&measured);
    print!("{text}");
    Ok(holds
        & is_within(&measured, Scenario::Invoke, Scenario::Call, 1.02)
        & is_within(&measured, Scenario::Transaction, Scenario::Tell, 1.1)
        & is_within(&measured, Scenario::Saga3, Scenario::Undo3, 1.02))
}

/// Compares two ways to do the same work, if instructions are counted.
fn is_within(measured: &[Cost], new: Scenario, old: Scenario, ratio_max: f64) -> bool {
    let instructions =
        |scenario| measured.iter().find(|cost| cost.scenario == scenario)?.instructions;
    instructions(new).zip(instructions(old)).is_none_or(|(of_new, of_old)| {
        let ratio = of_new / of_old;
        println!(
            "{new} takes {ratio:.3} times the instructions of {old}; the bound is {ratio_max}"
        );
        ratio <= ratio_max
    })
}
