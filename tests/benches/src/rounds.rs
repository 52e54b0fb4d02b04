//! Measures several systems, or two builds of this project, in interleaved rounds.
//!
//! Each measurement runs in a new process, so that it does not inherit a heap or threads.

use crate::{
    callers::Figures,
    report::{Table, cell},
    results::{Machine, Measured, Results, median, spread},
};
use std::{
    ffi::OsString,
    path::PathBuf,
    process::{Command, Stdio},
};

/// The name of this project in results.
pub(crate) const OURS: &str = "vsr";

#[derive(Debug, clap::Args)]
pub(crate) struct Rounds {
    /// Number of rounds.
    #[arg(long, default_value_t = 5)]
    rounds: usize,
    /// Duration of each measurement, after a warm-up of a quarter of that, and at least 0.4 s.
    #[arg(long, default_value_t = 1.5)]
    seconds: f64,
    /// Numbers of concurrent callers.
    #[arg(long, value_delimiter = ',', default_values_t = [1, 64, 256, 1024])]
    pub(crate) clients: Vec<usize>,
    /// Compare this project with another build of it, and with nothing else: the path of that build's
    /// `vsr-benches` binary.
    #[arg(long)]
    pub(crate) against: Option<PathBuf>,
    /// Write the results to this file as JSON.
    #[arg(long)]
    json: Option<PathBuf>,
}

/// A command that takes `--clients` and `--seconds`, measures once and prints [`Figures`] as JSON.
#[derive(Clone, Debug)]
pub(crate) struct Subject {
    pub(crate) name: &'static str,
    pub(crate) program: PathBuf,
    pub(crate) arguments: Vec<OsString>,
}

impl Subject {
    /// Returns a subject that runs the current binary.
    pub(crate) fn new(name: &'static str, arguments: Vec<OsString>) -> Result<Self, String> {
        Ok(Self { name, program: current_binary()?, arguments })
    }

    pub(crate) fn measure(&self, clients: usize, seconds: f64) -> Result<Figures, String> {
        let mut command = Command::new(&self.program);
        command
            .args(&self.arguments)
            .arg(format!("--clients={clients}"))
            .arg(format!("--seconds={seconds}"));
        let output = command.stderr(Stdio::inherit()).output();
        let output =
            output.map_err(|error| format!("cannot run {}: {error}", self.program.display()))?;
        if !output.status.success() {
            return Err(format!("{} with {clients} clients failed: {}", self.name, output.status));
        }
        serde_json::from_slice(&output.stdout)
            .map_err(|error| format!("{command:?} printed no figures: {error}"))
    }
}

pub(crate) fn current_binary() -> Result<PathBuf, String> {
    std::env::current_exe().map_err(|error| format!("cannot find the current binary: {error}"))
}

impl Rounds {
    /// Measures every subject with every number of callers. `--against` repeats the first subject with the
    /// other binary.
    pub(crate) fn measure(
        &self,
        bench: &str,
        mut subjects: Vec<Subject>,
        parameters: &[(&str, String)],
    ) -> Result<Vec<Measured>, String> {
        if let Some((program, ours)) = self.against.clone().zip(subjects.first().cloned()) {
            subjects.push(Subject { name: "other build", program, ..ours });
        }
        let mut measured = Vec::new();
        for round in 1..=self.rounds {
            for &clients in &self.clients {
                eprintln!("round {round} of {}: {clients} clients", self.rounds);
                let load =
                    [("clients", clients.to_string()), ("seconds", self.seconds.to_string())];
                for subject in &subjects {
                    let figures = subject.measure(clients, self.seconds)?;
                    let longest =
                        (figures.max_us > 0.0).then_some(("max_ms", figures.max_us / 1e3));
                    let figures = [
                        ("operations_per_second", figures.operations as f64 / figures.seconds),
                        ("p50_us", figures.p50_us),
                        ("p99_us", figures.p99_us),
                        ("cpu_ns_per_operation", figures.cpu_ns_per_operation),
                    ];
                    let figures = figures.into_iter().chain(longest);
                    let parameters = load.iter().chain(parameters).cloned();
                    measured.push(Measured {
                        bench: bench.to_owned(),
                        system: subject.name.to_owned(),
                        parameters: parameters
                            .map(|(name, value)| (name.to_owned(), value))
                            .collect(),
                        figures: figures.map(|(name, value)| (name.to_owned(), value)).collect(),
                        round,
                    });
                }
            }
            // Running first or last must not favour a subject.
            subjects.reverse();
        }
        Ok(measured)
    }

    /// Prints the medians and the per-round ratios, and writes the JSON file.
    pub(crate) fn report(&self, measured: Vec<Measured>) -> Result<(), String> {
        let machine = Machine::this();
        println!(
            "{machine}\nclosed loop, {} interleaved rounds of {} s",
            self.rounds, self.seconds
        );
        let table = Table::new(&measured, |it| format!("{} clients", it.parameters["clients"]));
        for load in table.loads() {
            println!(
                "\n{load:<24} {:>8} {:>17} {:>8} {:>8} {:>7} {:>9} {:>9}   {OURS} / it: ops/s (low–high)   p50   p99   CPU",
                "ops/s", "(low–high)", "p50 µs", "p99 µs", "max ms", "CPU ns/op", "allocs/op"
            );
            table.systems().iter().for_each(|system| print_row(&table, system, &load));
        }
        self.json.as_ref().map_or(Ok(()), |path| Results { machine, measured }.write(path))
    }
}

fn print_row(table: &Table, system: &str, load: &str) {
    let of = |figure| table.middle(system, load, figure);
    let rates: Vec<f64> =
        table.rounds(system, load, "operations_per_second").into_values().collect();
    let (low, high) = spread(&rates);
    print!(
        "{system:<24} {:>8.0} {:>17} {:>8.1} {:>8.1} {:>7} {:>9.0} {:>9}",
        median(rates),
        format!("({low:.0}–{high:.0})"),
        of("p50_us"),
        of("p99_us"),
        cell(of("max_ms"), 0),
        of("cpu_ns_per_operation"),
        cell(of("allocations_per_operation"), 2),
    );
    let ratios = table.ratios(OURS, system, load, "operations_per_second");
    if system != OURS && !ratios.is_empty() {
        let (low, high) = spread(&ratios);
        print!("{:>17.2} ({low:.2}–{high:.2})", median(ratios));
        for figure in ["p50_us", "p99_us", "cpu_ns_per_operation"] {
            print!(" {:>5.2}", table.ratio(OURS, system, load, figure));
        }
    }
    println!();
}
