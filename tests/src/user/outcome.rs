//! The results of a simulation: [`Report`] and [`Failure`].

use crate::{checkers::Violation, prng::mix, simulation};
use std::{collections::BTreeMap, env, error::Error, fmt, path::Path, process::Command, thread};

/// The environment variable that selects a single seed.
pub(super) const SEED_VARIABLE: &str = "VSR_SEED";

/// The environment variable that names the file for the diagram of a failure.
pub(super) const PICTURE_VARIABLE: &str = "VSR_PICTURE";

/// The checks that test the user's code rather than the protocol.
const USERS: [&str; 7] =
    ["determinism", "snapshot", "round trip", "panic", "tick", "invariant", "model"];

/// The number of trace lines that a failure shows.
const STORY_LINES: usize = 25;

/// Statistics of a successful simulation, summed over all seeds.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
#[non_exhaustive]
pub struct Report {
    /// The number of seeds that were run.
    pub seeds: u64,
    /// The number of operations that the group executed, including ticks. Each counts once, not once per
    /// replica.
    pub operations: u64,
    /// The number of inputs that replicas processed.
    pub steps: u64,
    /// The number of replica crashes.
    pub crashes: u64,
    /// The number of network partitions, one-way or two-way.
    pub partitions: u64,
    /// The number of views that started after the first.
    pub view_changes: u64,
    /// The number of times a group activated a later version of the state machine.
    pub change_overs: u64,
    /// The number of snapshots that replicas took.
    pub snapshots_taken: u64,
    /// The number of snapshots that replicas received from a peer and installed.
    pub snapshots_installed: u64,
    /// The number of requests whose outcome the client never learned.
    pub unknown: u64,
    /// A hash of all events. The same seeds, state machine and settings produce the same hash.
    pub trace_hash: u64,
    /// How often each situation of an [`ActorSimulation`](crate::ActorSimulation) occurred, such as
    /// `"timer fired"` or `"restore"`. Print it to see what a workload reaches. The names may change.
    pub situations: BTreeMap<&'static str, u64>,
}

impl Report {
    pub(super) fn add(&mut self, run: &simulation::Report) {
        let totals = &run.totals;
        self.seeds += totals.seeds;
        self.operations += totals.requests;
        self.steps += totals.steps;
        self.crashes += totals.crashes;
        self.partitions += totals.partitions;
        self.view_changes += totals.view_changes;
        self.change_overs += totals.change_overs;
        self.snapshots_taken += totals.coverage.of("SnapshotTaken");
        self.snapshots_installed += totals.coverage.of("SnapshotInstalled");
        self.unknown += totals.unknown;
        self.trace_hash = mix(self.trace_hash.rotate_left(5) ^ run.trace_hash);
    }
}

impl fmt::Display for Report {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(
            f,
            "{} seeds, {} operations; survived {} crashes, {} partitions, {} view changes; \
             {} snapshots taken, {} installed",
            self.seeds,
            self.operations,
            self.crashes,
            self.partitions,
            self.view_changes,
            self.snapshots_taken,
            self.snapshots_installed
        )
    }
}

/// A failed check. Both `Display` and `Debug` print the cause and the command that reproduces it.
///
/// ```
/// use vsr_actor::prelude::*;
/// use vsr_test::{Failure, Simulation};
///
/// #[derive(Default, Serialize, Deserialize)]
/// struct Debts(i64);
///
/// impl StateMachine for Debts {
///     type Operation = i64;
///     type Reply = i64;
///     fn handle_commit(&mut self, _commit: &Commit, add: i64) -> i64 {
///         self.0 += add;
///         self.0
///     }
/// }
///
/// let failure: Failure = Simulation::new(1, Debts::default)
///     .clients(2)
///     .operations(50)
///     .snapshot_interval(10)
///     .workload(|random, _client| random.range(0, 20) as i64 - 10)
///     .invariant(|debts| if debts.0 < 5 { Ok(()) } else { Err(format!("{} is too much", debts.0)) })
///     .seeds(5)
///     .run()
///     .expect_err("the debt reaches the limit");
/// assert_eq!(failure.property, "invariant");
/// println!("{failure}"); // includes the preceding events and the command to rerun the seed
/// ```
#[derive(Clone, PartialEq, Eq)]
#[non_exhaustive]
pub struct Failure {
    /// The seed that failed.
    pub seed: u64,
    /// The name of the check: `determinism`, `snapshot`, `round trip`, `panic`, `tick`, `invariant` or
    /// `model`, or one of the [checks of actors](crate::ActorSimulation#names-of-the-checks). Any other
    /// name is a property of the protocol or the simulator, and is unlikely to indicate a bug in the
    /// state machine.
    pub property: &'static str,
    /// The first operation at which the check failed, and what was observed.
    pub what: String,
    /// The result of rerunning the seed, or `None` if the rerun was identical. A different result means that
    /// the state machine or the workload depends on something other than the seed.
    pub again: Option<String>,
    /// The last lines of the run's trace.
    pub story: Box<[String]>,
    /// The command that reruns this seed.
    pub replay: Box<str>,
    /// The version of this crate and the git revision of the tested code. A second line gives the path of the
    /// [diagram](crate::Simulation::picture), or explains how to get one.
    pub setting: Box<str>,
}

impl Failure {
    /// `told` is a rerun of the seed with tracing enabled. `picture` is the line about the diagram.
    pub(super) fn new(
        seed: u64,
        violation: Violation,
        told: simulation::Report,
        same_run: bool,
        picture: &str,
    ) -> Self {
        let again = match told.violation {
            Some(again) if same_run && again == violation => None,
            Some(again) => Some(again.to_string()),
            None => Some("no failure".into()),
        };
        let from = told.trace.len().saturating_sub(STORY_LINES);
        Self {
            seed,
            property: violation.property,
            what: violation.what,
            again,
            story: told.trace[from..].into(),
            replay: replay(seed).into(),
            setting: format!("{}\n{picture}", setting()).into(),
        }
    }
}

impl fmt::Display for Failure {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        writeln!(f, "seed {}: {}: {}", self.seed, self.property, self.what)?;
        if !USERS.contains(&self.property) {
            writeln!(
                f,
                "this check tests vsr itself: unless your digest() differs for equal states, please report a bug in vsr"
            )?;
        }
        if let Some(again) = &self.again {
            writeln!(f, "a rerun of this seed differed: {again}")?;
            writeln!(
                f,
                "the run is not reproducible: check for HashMap iteration order, clocks, statics and memory addresses"
            )?;
        }
        writeln!(f, "last events before the failure:")?;
        for line in &self.story {
            writeln!(f, "  {line}")?;
        }
        writeln!(f, "setting: {}", self.setting)?;
        write!(f, "again: {}", self.replay)
    }
}

impl fmt::Debug for Failure {
    /// Same as `Display`, because `unwrap` and `main` print errors with `Debug`.
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "\n{self}")
    }
}

impl Error for Failure {}

/// Returns the command that reruns `seed`, inferred from the path of the running binary.
fn replay(seed: u64) -> String {
    let program = env::current_exe().unwrap_or_default();
    let name =
        program.file_stem().and_then(|name| name.to_str()).unwrap_or("the program").to_owned();
    let directory = program.parent().and_then(Path::file_name).and_then(|name| name.to_str());
    let package =
        env::var("CARGO_PKG_NAME").map_or(String::new(), |package| format!(" -p {package}"));
    let command = match directory {
        // The test harness names each thread after its test.
        _ if is_test_program(&name) => {
            let current = thread::current();
            let test = current.name().filter(|name| *name != "main");
            let test = test.map_or(String::new(), |test| format!(" {test} -- --exact"));
            format!("cargo test{package}{test}")
        }
        Some("examples") => format!("cargo run{package} --example {name}"),
        _ => format!("cargo run{package}"),
    };
    format!("{SEED_VARIABLE}={seed} {command}")
}

/// Cargo ends a test program's name with a hash. Its directory depends on the layout of the build.
fn is_test_program(name: &str) -> bool {
    let Some((_, hash)) = name.rsplit_once('-') else { return false };
    hash.len() == 16 && hash.bytes().all(|digit| digit.is_ascii_hexdigit())
}

fn setting() -> String {
    let git = Command::new("git")
        .args(["--no-optional-locks", "describe", "--always", "--dirty"])
        .output();
    let tree = git.ok().filter(|output| output.status.success());
    let tree = tree.map_or("unknown".into(), |output| {
        String::from_utf8_lossy(&output.stdout).trim().to_owned()
    });
    format!("vsr-test {}, tested code at revision {tree}", env!("CARGO_PKG_VERSION"))
}
