//! Counts what N operations cost: the difference between a run of N and one of 2N.

use crate::{COUNTED, scenarios::Scenario};
use std::process::Command;

/// Enough for all that is done once in so many operations, too few for a snapshot, which other threads write out.
const OPERATIONS: u64 = 8192;

/// Bytes, ways and bytes of a line. Much smaller than a real one, so that it shows how much code an operation runs through, and not where that happens to lie.
const CODE_CACHE: &str = "--I1=4096,8,64";

/// What an operation of a scenario costs.
#[derive(Clone, Debug)]
pub(crate) struct Cost {
    pub(crate) scenario: Scenario,
    /// A vector that has to move counts, too.
    pub(crate) allocations: f64,
    /// Nothing where they cannot be counted.
    pub(crate) instructions: Option<f64>,
    /// Lines of code that are fetched into [`CODE_CACHE`]. Counted where instructions are.
    pub(crate) fetches: Option<f64>,
}

/// All scenarios.
///
/// # Errors
/// One fails, or valgrind does something unexpected.
pub(crate) fn all() -> Result<Vec<Cost>, String> {
    let counts =
        Command::new("valgrind").arg("--version").output().is_ok_and(|output| output.status.success());
    if !counts {
        println!("valgrind is not installed: instructions and fetches are not looked at.");
    }
    let one = |scenario| {
        let [allocations] = each(|operations| allocations(scenario, operations).map(|count| [count]))?;
        let code = counts.then(|| each(|operations| instructions_and_fetches(scenario, operations)));
        let (instructions, fetches) = code.transpose()?.map(<(_, _)>::from).unzip();
        Ok(Cost { scenario, allocations, instructions, fetches })
    };
    Scenario::ALL.into_iter().map(one).collect()
}

fn each<const N: usize>(count: impl Fn(u64) -> Result<[u64; N], String>) -> Result<[f64; N], String> {
    let (once, twice) = (count(OPERATIONS)?, count(2 * OPERATIONS)?);
    Ok(std::array::from_fn(|at| (twice[at] as f64 - once[at] as f64) / OPERATIONS as f64))
}

fn allocations(scenario: Scenario, operations: u64) -> Result<u64, String> {
    let count = || COUNTED.stats().allocations + COUNTED.stats().reallocations;
    let before = count();
    scenario.run(operations).map_err(|error| format!("{scenario}: {error}"))?;
    Ok((count() - before) as u64)
}

/// All of a process, under callgrind. It writes its profile nowhere: the sum is enough.
fn instructions_and_fetches(scenario: Scenario, operations: u64) -> Result<[u64; 2], String> {
    let program = std::env::current_exe().map_err(|error| format!("where is this program? {error}"))?;
    let mut command = Command::new("valgrind");
    command.args(["--tool=callgrind", "--callgrind-out-file=/dev/null", "--cache-sim=yes", CODE_CACHE]);
    // Nobody looks at these two. Those of the machine may be of a shape that it cannot simulate.
    command.args(["--D1=32768,8,64", "--LL=1048576,8,64"]).arg(program);
    command.args(["--scenario", &scenario.to_string(), "--operations", &operations.to_string()]);
    let output = command.output().map_err(|error| format!("cannot run valgrind: {error}"))?;
    let said = String::from_utf8_lossy(&output.stderr);
    let row =
        |name| said.lines().find_map(|line| line.split_once(name)).map(|(_, row)| row.split_whitespace());
    let count = |event| row("Events    :")?.zip(row("Collected :")?).find(|it| it.0 == event)?.1.parse().ok();
    match ["Ir", "I1mr"].map(count) {
        [Some(instructions), Some(fetches)] if output.status.success() => Ok([instructions, fetches]),
        _ => Err(format!("{scenario} under valgrind: {}\n{said}", output.status)),
    }
}
