//! Three replicas and their callers in one process, in memory: this project and other crates.

pub mod once;
mod systems;

use crate::{
    results::Measured,
    rounds::{Rounds, Subject, current_binary},
};
use std::{
    ffi::OsString,
    path::{Path, PathBuf},
    process::Command,
};
use systems::System;

/// How long allocations are counted. Their number per operation does not depend on it.
const COUNTED_SECONDS: f64 = 0.5;

#[derive(Debug, clap::Args)]
pub struct Options {
    #[command(flatten)]
    rounds: Rounds,
    /// Measure only these systems.
    #[arg(long, value_delimiter = ',', value_enum, default_values_t = System::DEFAULT)]
    #[arg(conflicts_with = "against")]
    only: Vec<System>,
    /// Worker threads of the runtime that all replicas and callers share.
    #[arg(long, default_value_t = 2)]
    workers: usize,
}

/// Measures all systems in interleaved rounds and prints the results.
///
/// # Errors
/// A system failed, or the results cannot be written.
pub fn run(options: &Options) -> Result<(), String> {
    let Options { rounds, only, workers } = options;
    println!("3 replicas and their callers on one runtime with {workers} workers, in memory");
    println!("Put {{ 16-byte key, 64-byte value }} over 16 384 keys");
    // The other build has no binary that counts allocations.
    let (systems, counting) = match rounds.against {
        Some(_) => (&[System::Vsr][..], None),
        None => (&only[..], Some(build_counting()?)),
    };
    let subject = |system: &System| {
        let arguments =
            ["memory-once", "--system", system.name(), "--workers", &workers.to_string()];
        Subject::new(system.name(), arguments.map(OsString::from).into())
    };
    let subjects = systems.iter().map(subject).collect::<Result<Vec<_>, _>>()?;
    let parameters = [("workers", workers.to_string()), ("window", "1024".to_owned())];
    let mut measured = rounds.measure("memory", subjects.clone(), &parameters)?;
    if let Some(program) = counting {
        for mut subject in subjects {
            // The counting binary has no subcommands.
            subject.arguments.remove(0);
            subject.program.clone_from(&program);
            add_allocations(&mut measured, &subject, &rounds.clients)?;
        }
    }
    rounds.report(measured)
}

/// Builds the binary that counts allocations, next to the current one.
fn build_counting() -> Result<PathBuf, String> {
    const NAME: &str = "vsr-benches-counting";
    let timed = current_binary()?;
    let manifest = concat!(env!("CARGO_MANIFEST_DIR"), "/Cargo.toml");
    let cargo = std::env::var_os("CARGO").unwrap_or_else(|| "cargo".into());
    let mut build = Command::new(cargo);
    build.args(["build", "--quiet", "--locked", "--bin", NAME, "--manifest-path", manifest]);
    if !cfg!(debug_assertions) {
        build.arg("--release");
    }
    let directory =
        timed.parent().and_then(Path::parent).ok_or("this program has no target directory")?;
    let built = build.arg("--target-dir").arg(directory).status();
    if !built.map_err(|error| format!("cannot run cargo to build {NAME}: {error}"))?.success() {
        return Err(format!("{NAME}, which counts allocations, does not build"));
    }
    Ok(timed.with_file_name(NAME))
}

/// Counts allocations once, and adds the count to every round.
fn add_allocations(
    measured: &mut [Measured],
    subject: &Subject,
    clients: &[usize],
) -> Result<(), String> {
    eprintln!("allocations: {}", subject.name);
    for &clients in clients {
        let count = subject
            .measure(clients, COUNTED_SECONDS)?
            .allocations_per_operation
            .unwrap_or(f64::NAN);
        for it in measured
            .iter_mut()
            .filter(|it| it.system == subject.name && it.with("clients", clients))
        {
            it.figures.insert("allocations_per_operation".to_owned(), count);
        }
    }
    Ok(())
}
