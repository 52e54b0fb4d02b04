//! The `vsr-test` binary, which runs the protocol's simulations, scenarios, mutation tests, fault injection
//! on real processes, and measurements. See `vsr-test --help` for the commands.

mod chaos;
mod maelstrom;
mod measure;
mod resp_client;

use clap::{Parser, Subcommand};
use measure::{
    Load, failover, idle, linearizability, steps, storage, telemetry, throughput, transport, turns,
};
use std::{
    path::{Path, PathBuf},
    process::ExitCode,
    sync::Mutex,
    sync::atomic::{AtomicU64, Ordering},
    thread,
    time::Instant,
};
use vsr_test::{
    disk::Switches,
    explore, marks,
    mutants::{HEAD, HEAD_WITH_SEEDS, search_trials, trials},
    scenario::crashes,
    shrink::shrink,
    simulation::{Options, Report, Telling, Totals, picture, run},
};

#[derive(Parser)]
#[command(about = "Runs simulations, scenarios, mutation tests and measurements of the protocol")]
struct Arguments {
    #[command(subcommand)]
    command: Command,
}

#[derive(Subcommand)]
enum Command {
    /// Runs simulations with random faults, and checks the protocol's properties after every step.
    Simulate {
        /// The number of seeds to run.
        #[arg(long, default_value_t = 200)]
        seeds: u64,
        /// The first seed. Random by default, or 1 with --hashes.
        #[arg(long)]
        seed: Option<u64>,
        /// The number of replicas. By default each seed chooses.
        #[arg(long)]
        replicas: Option<usize>,
        /// Makes every crash lose the log and keep only the replica's metadata. By default each seed chooses.
        #[arg(long)]
        view_durable: bool,
        /// Lets any number of replicas lose their logs at once. The group is then not required to make
        /// progress.
        #[arg(long)]
        too_many_losses: bool,
        /// Whether to simulate reconfigurations and permanent loss of storage. By default each seed chooses.
        #[arg(long)]
        changes: Option<bool>,
        /// Disables a rule by the name of its switch, to test whether the simulation detects that.
        #[arg(long)]
        mutate: Option<String>,
        /// Prints how often each marked code path was taken.
        #[arg(long)]
        coverage: bool,
        /// Prints each seed's trace hash, for comparison with another run or build.
        #[arg(long)]
        hashes: bool,
        /// Also reduces the first failing seed to a short scenario.
        #[arg(long)]
        shrink: bool,
        /// Writes an HTML diagram of the first failing seed, or of the first seed if none fails. With
        /// --shrink, it shows the reduced scenario if there is one.
        #[arg(long, value_name = "FILE")]
        html: Option<PathBuf>,
    },
    /// Reduces a failing seed to a short scenario.
    Shrink {
        /// The failing seed.
        #[arg(long)]
        seed: u64,
        /// The value of --replicas in the failing run, if it was set.
        #[arg(long)]
        replicas: Option<usize>,
        /// Set this if the failing run used --view-durable.
        #[arg(long)]
        view_durable: bool,
        /// Set this if the failing run used --too-many-losses.
        #[arg(long)]
        too_many_losses: bool,
        /// The value of --changes in the failing run, if it was set.
        #[arg(long)]
        changes: Option<bool>,
        /// The value of --mutate in the failing run, if it was set.
        #[arg(long)]
        mutate: Option<String>,
        /// The file to write the scenario to. The default is standard output.
        #[arg(long)]
        out: Option<PathBuf>,
    },
    /// Searches the states of a small group exhaustively, within the given bounds.
    Explore(explore::Arguments),
    /// Disables each rule in turn, and checks that its test fails for the expected reason.
    Mutants {
        /// Tests only the switch with this name.
        #[arg(long)]
        only: Option<String>,
        /// Also runs up to SEEDS simulations per mutant, and reports how many it took to detect the mutant.
        #[arg(long, value_name = "SEEDS")]
        search: Option<u64>,
    },
    /// Checks that fixed seeds and the scenarios cover every marked code path that has no documented
    /// exemption.
    Marks {
        /// The number of seeds to run, starting at 1.
        #[arg(long, default_value_t = 300)]
        seeds: u64,
    },
    /// Measures the time from a crash of the primary to the next acknowledged write, in a busy in-process
    /// group.
    Failover {
        /// The number of crashes for each timer setting.
        #[arg(long, default_value_t = 20, value_parser = clap::value_parser!(u32).range(1..))]
        runs: u32,
    },
    /// Measures the throughput and memory use of an in-process group as its log grows.
    Bench {
        /// The number of operations.
        #[arg(long, default_value_t = 1_000_000, value_parser = clap::value_parser!(u64).range(10..))]
        operations: u64,
        /// The number of client tasks, each with one operation in flight.
        #[arg(long, default_value_t = 256, value_parser = clap::value_parser!(u64).range(1..))]
        clients: u64,
        /// Keeps one of the three replicas down.
        #[arg(long)]
        one_down: bool,
        /// Sends linearizable reads, which bypass the log, instead of writes.
        #[arg(long)]
        reads: bool,
    },
    /// Measures the overhead of telemetry by alternating the load of `bench` with and without it.
    Telemetry {
        /// The number of pairs of measurements for each kind of listener.
        #[arg(long, default_value_t = 400, value_parser = clap::value_parser!(u32).range(1..))]
        pairs: u32,
        /// The number of operations per measurement.
        #[arg(long, default_value_t = 5000, value_parser = clap::value_parser!(u64).range(10..))]
        operations: u64,
        /// Measures only the overhead when no listener is installed.
        #[arg(long)]
        disabled: bool,
    },
    /// Measures the file log on a given disk: fsync latency, throughput and startup time.
    Storage {
        /// The directory in which to create the test's data directory.
        #[arg(long, default_value = ".")]
        directory: PathBuf,
        /// The number of operations for each client count, and the length of the log at the restart.
        #[arg(long, default_value_t = 100_000, value_parser = clap::value_parser!(u64).range(1000..))]
        operations: u64,
    },
    /// Measures the resource use of idle groups, and their effect on a busy group in the same process.
    Idle {
        /// The number of idle groups, each with three replicas.
        #[arg(long, default_value_t = 1000, value_parser = clap::value_parser!(u64).range(1..))]
        groups: u64,
    },
    /// Measures the overhead of sockets by alternating between loopback TCP and the in-process transport.
    Transport {
        /// The number of operations per measurement.
        #[arg(long, default_value_t = 20_000, value_parser = clap::value_parser!(u64).range(256..))]
        operations: u64,
        /// The number of measurements for each client count and transport.
        #[arg(long, default_value_t = 10, value_parser = clap::value_parser!(u32).range(1..))]
        rounds: u32,
    },
    /// Measures the protocol core's steps per second on one thread, with and without invariant checks.
    Steps {
        /// The number of seeds to run, starting at 1.
        #[arg(long, default_value_t = 200, value_parser = clap::value_parser!(u64).range(1..))]
        seeds: u64,
    },
    /// Measures the longest turn (event loop iteration) of a replica's task under large workloads.
    Turns,
    /// Measures how long the linearizability checker takes for histories of 10 000 operations.
    Linearizability {
        /// The number of histories.
        #[arg(long, default_value_t = 10, value_parser = clap::value_parser!(u64).range(1..))]
        histories: u64,
    },
    /// Tests Maelstrom node processes with clients, latency and partitions, and checks linearizability.
    Maelstrom(maelstrom::Arguments),
    /// Kills, pauses and partitions real replica processes and corrupts their files, and checks what clients
    /// observe.
    Chaos(chaos::Arguments),
    #[command(flatten)]
    ChaosProcess(chaos::Process),
    /// Runs as a deliberately broken Maelstrom node, to test the checker.
    #[command(hide = true)]
    BrokenNode {
        /// The bug that the node has.
        #[arg(value_enum)]
        broken: maelstrom::Broken,
    },
    /// Runs a built-in scenario repeatedly, with a crash before each effect of each replica in turn.
    Crashes,
    /// Runs scenario files and prints their transcripts.
    Scenario {
        /// The scenario files.
        #[arg(required = true)]
        files: Vec<PathBuf>,
        /// Writes an HTML diagram of the first failing scenario, or of the first scenario if none fails.
        #[arg(long, value_name = "FILE")]
        html: Option<PathBuf>,
    },
}

fn main() -> ExitCode {
    match Arguments::parse().command {
        Command::Simulate {
            seeds,
            seed,
            replicas,
            view_durable,
            too_many_losses,
            changes,
            mutate,
            coverage,
            hashes,
            shrink,
            html,
        } => {
            let options =
                Options { replicas, view_durable, too_many_losses, changes, ..Options::default() };
            let Some(options) = switched_off(mutate.as_deref(), options) else {
                return ExitCode::from(2);
            };
            if hashes {
                return print_hashes(seed.unwrap_or(1), seeds, options);
            }
            simulate(
                seed.unwrap_or_else(entropy),
                seeds,
                options,
                coverage,
                shrink,
                mutate.as_deref(),
                html.as_deref(),
            )
        }
        Command::Shrink { seed, replicas, view_durable, too_many_losses, changes, mutate, out } => {
            let options =
                Options { replicas, view_durable, too_many_losses, changes, ..Options::default() };
            let Some(options) = switched_off(mutate.as_deref(), options) else {
                return ExitCode::from(2);
            };
            shrunk(seed, options, mutate.as_deref(), out).0
        }
        Command::Explore(arguments) => arguments.run(),
        Command::Steps { seeds } => printed(steps(seeds)),
        Command::Linearizability { histories } => printed(linearizability(histories)),
        Command::Mutants { only, search } => mutants(only.as_deref(), search),
        Command::Marks { seeds } => all_marks(seeds),
        Command::Maelstrom(arguments) => arguments.run(),
        Command::Chaos(arguments) => arguments.run(),
        Command::ChaosProcess(process) => process.run(),
        Command::BrokenNode { broken } => {
            printed(maelstrom::broken_node(broken).map_err(Into::into))
        }
        Command::Crashes => crash_everywhere(),
        Command::Scenario { files, html } => scenarios(&files, html.as_deref()),
        Command::Failover { runs } => measured(failover(runs)),
        Command::Storage { directory, operations } => measured(storage(directory, operations)),
        Command::Turns => measured(turns()),
        Command::Idle { groups } => measured(idle(groups)),
        Command::Transport { operations, rounds } => measured(transport(operations, rounds)),
        Command::Telemetry { pairs, operations, disabled } => {
            measured(telemetry(pairs, operations, disabled))
        }
        Command::Bench { operations, clients, one_down, reads } => {
            measured(throughput(Load { operations, clients, one_down, reads }))
        }
    }
}

/// Returns `options` with the named rule disabled. Prints an error and returns `None` if the name is unknown.
fn switched_off(name: Option<&str>, mut options: Options) -> Option<Options> {
    if name.is_none_or(|name| switch_off(name, &mut options)) {
        return Some(options);
    }
    let mut names: Vec<_> = trials().map(|it| it.switch).collect();
    names.sort_unstable();
    names.dedup();
    eprintln!("unknown switch for --mutate; the valid names are: {}", names.join(", "));
    None
}

fn written(file: &Path, page: &str) -> ExitCode {
    match std::fs::write(file, page) {
        Ok(()) => {
            println!("picture: {}", file.display());
            ExitCode::SUCCESS
        }
        Err(error) => {
            eprintln!("{}: {error}", file.display());
            ExitCode::FAILURE
        }
    }
}

/// Shrinks a failing seed. Returns the exit code and, on success, the lines of the scenario.
fn shrunk(
    seed: u64,
    options: Options,
    mutate: Option<&str>,
    out: Option<PathBuf>,
) -> (ExitCode, Option<Vec<String>>) {
    std::panic::set_hook(Box::new(|_| {}));
    let started = Instant::now();
    let shrunk = match shrink(seed, options, mutate) {
        Ok(shrunk) => shrunk,
        Err(error) => {
            eprintln!("seed {seed}: {error}");
            return (ExitCode::FAILURE, None);
        }
    };
    eprintln!("seed {seed}: {}", shrunk.violation);
    eprintln!(
        "{} steps, {} commands recorded, {} left after {} replays in {:.1} s",
        shrunk.steps,
        shrunk.recorded,
        shrunk.lines.len(),
        shrunk.replays,
        started.elapsed().as_secs_f64()
    );
    let Some(out) = out else {
        if mutate.is_some() {
            println!("The scenario, with its transcript when the rule is enabled:");
        }
        println!("{}", shrunk.text);
        return (ExitCode::SUCCESS, Some(shrunk.lines));
    };
    let code = match std::fs::write(&out, shrunk.text) {
        Ok(()) => ExitCode::SUCCESS,
        Err(error) => {
            eprintln!("{}: {error}", out.display());
            ExitCode::FAILURE
        }
    };
    (code, Some(shrunk.lines))
}

fn measured(work: impl Future<Output = Result<(), Box<dyn std::error::Error>>>) -> ExitCode {
    match tokio::runtime::Runtime::new() {
        Ok(runtime) => printed(runtime.block_on(work)),
        Err(error) => printed(Err(error.into())),
    }
}

fn printed(result: Result<(), Box<dyn std::error::Error>>) -> ExitCode {
    match result {
        Ok(()) => ExitCode::SUCCESS,
        Err(error) => {
            eprintln!("{error}");
            ExitCode::FAILURE
        }
    }
}

fn mutants(only: Option<&str>, seeds: Option<u64>) -> ExitCode {
    // A mutant may be detected through a panic, which is then reported in its row.
    std::panic::set_hook(Box::new(|_| {}));
    let chosen: Vec<_> =
        trials().filter(|trial| only.is_none_or(|name| trial.switch == name)).collect();
    let by_chance = seeds.map(|seeds| search_trials(&chosen, seeds));
    println!("{}", if by_chance.is_some() { HEAD_WITH_SEEDS } else { HEAD });
    let mut survivors = 0;
    for (index, mutant) in chosen.iter().enumerate() {
        let (row, killed) = match mutant.row() {
            Ok(row) => row,
            Err(error) => {
                eprintln!("{}: {error}", mutant.scenario);
                return ExitCode::from(2);
            }
        };
        survivors += usize::from(!killed);
        match by_chance.as_ref().map(|found| found[index]) {
            None => println!("{row}"),
            Some(None) => println!("{row} not found |"),
            Some(Some(seeds)) => println!("{row} {seeds} |"),
        }
    }
    println!("\n{} mutants, {survivors} survived or failed for the wrong reason", chosen.len());
    if survivors == 0 { ExitCode::SUCCESS } else { ExitCode::FAILURE }
}

fn crash_everywhere() -> ExitCode {
    for replica in 0..3 {
        match crashes::everywhere(crashes::STORY, replica) {
            Ok(effects) => {
                println!("R{replica}: a crash before each of {effects} effects, all survived")
            }
            Err(failure) => {
                println!("{failure}");
                return ExitCode::FAILURE;
            }
        }
    }
    ExitCode::SUCCESS
}

fn scenarios(files: &[PathBuf], html: Option<&Path>) -> ExitCode {
    let mut code = ExitCode::SUCCESS;
    let mut shown = None;
    for file in files {
        let text = match std::fs::read_to_string(file) {
            Ok(text) => text,
            Err(error) => {
                eprintln!("{}: {error}", file.display());
                return ExitCode::from(2);
            }
        };
        let fails = match vsr_test::scenario::run(&text, Switches::default()) {
            Ok(output) => {
                print!("{output}");
                false
            }
            Err(failure) => {
                println!("{}, {failure}", file.display());
                true
            }
        };
        if shown.is_none() || fails && code == ExitCode::SUCCESS {
            shown = Some((file, text));
        }
        if fails {
            code = ExitCode::FAILURE;
        }
    }
    if let (Some(html), Some((file, text))) = (html, shown) {
        let title = file.file_stem().unwrap_or_default().to_string_lossy().replace('_', " ");
        match vsr_test::scenario::picture(&title, &text, Switches::default()) {
            Ok(page) if written(html, &page) == ExitCode::SUCCESS => {}
            Ok(_) => code = ExitCode::FAILURE,
            Err(failure) => {
                eprintln!("cannot draw the scenario: {failure}");
                code = ExitCode::FAILURE;
            }
        }
    }
    code
}

/// Disables the named rule. Returns `false` if the name is unknown.
fn switch_off(name: &str, options: &mut Options) -> bool {
    let Some(trial) = trials().find(|it| it.switch == name) else { return false };
    (options.mutations, options.storage) = (trial.off.core, trial.off.storage);
    true
}

/// Returns a random seed of 40 bits, which is short enough to type.
fn entropy() -> u64 {
    use std::hash::{BuildHasher, RandomState};
    RandomState::new().hash_one(0) >> 24
}

fn simulate(
    first: u64,
    seeds: u64,
    options: Options,
    coverage: bool,
    shrinks: bool,
    mutate: Option<&str>,
    html: Option<&Path>,
) -> ExitCode {
    println!("{seeds} seeds from {first}");
    // A panic counts as a failure, and is reported with its seed below.
    std::panic::set_hook(Box::new(|_| {}));
    let started = Instant::now();
    let (totals, failure) = run_all(first, seeds, options);
    print_totals(&totals, started.elapsed().as_secs_f64(), coverage);
    let Some(failure) = failure else {
        return html.map_or(ExitCode::SUCCESS, |html| written(html, &picture(first, options).1));
    };
    // Rerun the seed with tracing enabled.
    let told = run(failure.seed, Options { telling: Telling::Details, ..options });
    for line in &told.trace {
        println!("{line}");
    }
    if let Some(violation) = &failure.violation {
        println!("\nseed {}: {violation}", failure.seed);
    }
    let mut which = format!("--seed {}", failure.seed);
    if let Some(replicas) = options.replicas {
        which += &format!(" --replicas {replicas}");
    }
    if options.too_many_losses {
        which += " --too-many-losses";
    }
    if options.view_durable {
        which += " --view-durable";
    }
    if let Some(changes) = options.changes {
        which += &format!(" --changes {changes}");
    }
    if let Some(name) = mutate {
        which += &format!(" --mutate {name}");
    }
    println!("again: cargo run --release -p vsr-test -- simulate --seeds 1 {which}");
    println!("shrink: cargo run --release -p vsr-test -- shrink {which}");
    let short = if shrinks { shrunk(failure.seed, options, mutate, None).1 } else { None };
    if let Some(html) = html {
        let title = format!("Seed {}, shrunk", failure.seed);
        let switches = Switches { core: options.mutations, storage: options.storage };
        let short = short.and_then(|lines| {
            vsr_test::scenario::picture(&title, &lines.join("\n"), switches).ok()
        });
        // The run has failed, whether or not its picture can be written.
        _ = written(html, &short.unwrap_or_else(|| picture(failure.seed, options).1));
    }
    ExitCode::FAILURE
}

/// Runs seeds on all cores, until one fails.
fn run_all(first: u64, seeds: u64, options: Options) -> (Totals, Option<Report>) {
    let next = AtomicU64::new(0);
    let result = Mutex::new((Totals::default(), None::<Report>));
    let worker = || loop {
        let index = next.fetch_add(1, Ordering::Relaxed);
        if index >= seeds {
            break;
        }
        let report = run(first.wrapping_add(index), options);
        let mut result = result.lock().expect("no worker panics");
        result.0.merge(&report.totals);
        if report.violation.is_some()
            && result.1.as_ref().is_none_or(|known| report.seed < known.seed)
        {
            next.store(seeds, Ordering::Relaxed);
            result.1 = Some(report);
        }
    };
    thread::scope(|scope| {
        for _ in 0..thread::available_parallelism().map_or(1, usize::from) {
            scope.spawn(worker);
        }
    });
    result.into_inner().expect("no worker panics")
}

fn all_marks(seeds: u64) -> ExitCode {
    let (totals, failure) = run_all(1, seeds, Options::default());
    if let Some(Report { seed, violation: Some(violation), .. }) = failure {
        eprintln!("seed {seed}: {violation}");
        return ExitCode::FAILURE;
    }
    let scenarios = match marks::of_scenarios() {
        Ok(scenarios) => scenarios,
        Err(error) => {
            eprintln!("{error}");
            return ExitCode::FAILURE;
        }
    };
    let rows = marks::rows(&totals.coverage, &scenarios);
    println!("{:32} {:>12} {:>12}", "mark", "in seeds", "in scenarios");
    for row in &rows {
        let notes = [row.fault(), row.explanation];
        let notes = notes.into_iter().flatten().collect::<Vec<_>>().join(": ");
        let line = format!("{:32} {:>12} {:>12}  {notes}", row.mark, row.seeds, row.scenarios);
        println!("{}", line.trim_end());
    }
    let hit = rows.iter().filter(|row| row.is_hit()).count();
    let faults = rows.iter().filter(|row| row.fault().is_some()).count();
    println!(
        "\n{} marks, {hit} hit, {} explained, {faults} failed",
        rows.len(),
        marks::EXPLAINED.len()
    );
    if faults == 0 { ExitCode::SUCCESS } else { ExitCode::FAILURE }
}

fn print_hashes(first: u64, seeds: u64, options: Options) -> ExitCode {
    let mut code = ExitCode::SUCCESS;
    for seed in first..first.saturating_add(seeds) {
        let report = run(seed, options);
        println!("{seed} {:016x}", report.trace_hash);
        if let Some(violation) = report.violation {
            println!("seed {seed}: {violation}");
            code = ExitCode::FAILURE;
        }
    }
    code
}

fn print_totals(totals: &Totals, elapsed: f64, coverage: bool) {
    println!(
        "{} seeds, {} steps, {} requests, {} reads, {} crashes, {} partitions, {} view changes, {} epochs, {} evictions, {} snapshots installed, {} unknown outcomes",
        totals.seeds,
        totals.steps,
        totals.requests,
        totals.reads,
        totals.crashes,
        totals.partitions,
        totals.view_changes,
        totals.epochs,
        totals.coverage.of("SessionEvicted"),
        totals.coverage.of("SnapshotInstalled"),
        totals.unknown,
    );
    println!("{elapsed:.1} s, {:.0} steps/s with all invariants", totals.steps as f64 / elapsed);
    if coverage {
        for (name, count) in totals.coverage.iter() {
            println!("  {name:32} {count}");
        }
    }
}
