//! Writes the tables of the page of figures, with their results and plots. Each benchmark runs in a separate
//! process.

mod page;
mod plan;
mod run;
mod tables;

use crate::plot;
use clap::builder::PossibleValuesParser;
use page::Page;
use plan::{BENCHES, Bench};
use run::Run;
use std::{fs, path::PathBuf, process::Command, time::Instant};
use vsr_benches::{deployment::Fallible, results::Machine};

/// The block of the page that names the commit and the machine.
const MACHINE: &str = "machine";

const RESTATE_SERVER: &str = "restate-server";

#[derive(Clone, Debug, clap::Args)]
pub(crate) struct Options {
    /// The directory for results and plots. The page has the same path with `.md`, and is created if it is missing.
    #[arg(long, default_value = "../../docs/reference/benchmarks")]
    directory: PathBuf,
    /// Run only these benchmarks, and keep the tables of the others.
    #[arg(long, value_delimiter = ',', value_parser = PossibleValuesParser::new(BENCHES.iter().map(|bench| bench.name)))]
    only: Vec<String>,
    /// Run each benchmark briefly, as a smoke test. Do not commit these results.
    #[arg(long)]
    quick: bool,
    /// Passed on to `slow-link`.
    #[arg(long)]
    against: Option<PathBuf>,
}

impl Options {
    fn includes(&self, bench: &Bench) -> bool {
        if self.only.is_empty() {
            !bench.needs_restate() || version_of(RESTATE_SERVER).is_some()
        } else {
            self.only.iter().any(|name| name == bench.name)
        }
    }
}

/// Continues after a failure, and reports all failures at the end.
pub(crate) fn run(options: &Options) -> Fallible<()> {
    let directory = &options.directory;
    fs::create_dir_all(directory)
        .map_err(|error| format!("cannot create {}: {error}", directory.display()))?;

    let machine = format!("Measured on {}.", Machine::this());
    let mut page = prepare_page(options, &machine)?;
    let is_same_machine = page.get(MACHINE).is_some_and(|block| block.contains(&machine));

    let mut failed = Vec::new();
    let mut incomplete = Vec::new();
    for bench in BENCHES.iter().filter(|bench| options.includes(bench)) {
        let run = measure(bench, options)?;
        let mut paragraphs = run.paragraphs(bench);
        if bench.needs_restate() {
            paragraphs.push(format!("{machine} With {}.", describe("Restate", RESTATE_SERVER)));
        } else if !is_same_machine {
            paragraphs.push(format!("**From another run.** {machine}"));
        }
        page.set(bench.name, &paragraphs.join("\n\n"))?;

        if !run.status.success() {
            failed.push(bench.name);
        } else if !run.warnings().is_empty() {
            incomplete.push(bench.name);
        }
    }
    plot::draw_all(directory)?;

    if !incomplete.is_empty() {
        eprintln!(
            "warning: some tables are incomplete; repeat them with --only {}",
            incomplete.join(",")
        );
    }
    if !failed.is_empty() {
        return Err(format!(
            "some benchmarks failed; repeat them with --only {}",
            failed.join(",")
        )
        .into());
    }
    Ok(())
}

/// Clears the tables first, so that an interrupted run leaves no old figures under the new commit.
fn prepare_page(options: &Options, machine: &str) -> Fallible<Page> {
    let mut page = Page::open(options.directory.with_extension("md"))?;
    if options.only.is_empty() || page.get(MACHINE).is_none_or(str::is_empty) {
        page.set(MACHINE, &format!("{machine}\nOther servers: {}.", server_versions()))?;
    }

    for bench in BENCHES.iter().filter(|bench| options.includes(bench)) {
        page.set(
            bench.name,
            &format!("**Not measured.** Run `benches all --only {}`.", bench.name),
        )?;
    }
    Ok(page)
}

fn measure(bench: &Bench, options: &Options) -> Fallible<Run> {
    let mut arguments = bench.arguments(options.quick);
    if let Some(program) = options.against.as_ref().filter(|_| bench.name == "slow-link") {
        arguments.push(format!("--against={}", program.display()));
    }

    println!("\n=== {}", bench.name);
    let begun = Instant::now();
    let run = Run::of(bench, arguments, &options.directory)
        .map_err(|error| format!("cannot run {}: {error}", bench.name))?;
    println!("=== {} took {} s, {}", bench.name, begun.elapsed().as_secs(), run.status);
    Ok(run)
}

fn server_versions() -> String {
    format!("{}, {}", describe("etcd", "etcd"), describe("Redis", "redis-server"))
}

fn describe(name: &str, program: &str) -> String {
    match version_of(program) {
        Some(version) => format!("{name} {version}"),
        None => format!("no {name}"),
    }
}

fn version_of(program: &str) -> Option<String> {
    let output = Command::new(program).arg("--version").output().ok()?;
    let text = String::from_utf8(output.stdout).ok()?;
    text.split([' ', '=', '\n']).find(|word| word.starts_with(char::is_numeric)).map(str::to_owned)
}
