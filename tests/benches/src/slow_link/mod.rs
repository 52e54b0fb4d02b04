//! A stall, an import and a new replica on a link of a limited rate.

mod group;
mod phases;
mod throttle;

use crate::{
    findings::{finding, rounded},
    options::Disk,
    processes::is_installed,
};
use group::{Group, System, VALUE_BYTES};
use phases::Figures;
use std::{collections::BTreeMap, path::PathBuf};
use throttle::Throttle;
use tokio::runtime::Builder;
use vsr_benches::{deployment::Fallible, results::Machine};

#[derive(Debug, clap::Args)]
pub(crate) struct Options {
    /// The rate that all connections between the servers share.
    #[arg(long, default_value_t = 200, value_parser = clap::value_parser!(u64).range(1..=10_000))]
    megabits: u64,
    /// The size of the import, and of the state that the new replica fetches.
    #[arg(long, default_value_t = 100, value_parser = clap::value_parser!(u64).range(1..=10_000))]
    megabytes: u64,
    /// Number of rounds.
    #[arg(long, default_value_t = 3)]
    rounds: usize,
    /// Also measures the servers of another build of this binary. Its file name labels the results.
    #[arg(long)]
    against: Option<PathBuf>,
    #[command(flatten)]
    disk: Disk,
}

#[derive(Clone, Copy)]
enum Phase {
    Stall,
    Import,
    NewReplica,
}

pub(crate) fn run(options: &Options) -> Fallible<()> {
    println!("{}", Machine::this());
    let systems = systems(options)?;

    let mut results: BTreeMap<_, Vec<String>> = BTreeMap::new();
    for _ in 0..options.rounds {
        for phase in [Phase::Stall, Phase::Import, Phase::NewReplica] {
            for (name, system) in &systems {
                let runtime = Builder::new_current_thread().enable_all().build()?;
                for (figure, value) in runtime.block_on(measure(phase, system, options))? {
                    eprintln!("{name}: {figure}: {value:.2}");
                    results.entry((figure, name)).or_default().push(rounded(value));
                }
            }
        }
    }

    // Each round is listed, because a median would hide one that has not finished.
    for ((figure, name), rounds) in results {
        finding(&format!("{figure}, {name}"), &rounds.join(", "));
    }
    println!("  target: the import uses 85 % of the link");
    Ok(())
}

fn systems(options: &Options) -> Fallible<Vec<(String, System)>> {
    let mut systems = vec![("vsr".to_owned(), System::Actors(std::env::current_exe()?))];
    if let Some(program) = &options.against {
        let name = program.file_name().ok_or("--against needs the path of a file")?;
        systems.push((name.display().to_string(), System::Actors(program.clone())));
    }

    if is_installed("etcd") {
        systems.push(("etcd".to_owned(), System::Etcd));
    } else {
        println!("etcd is skipped, because it is not installed");
    }
    Ok(systems)
}

async fn measure(phase: Phase, system: &System, options: &Options) -> Fallible<Figures> {
    let directory = options.disk.fresh()?;
    let throttle = Throttle::new(options.megabits);
    let mut group = Group::start(system, &throttle, directory.path()).await?;

    let values = options.megabytes * 1_000_000 / VALUE_BYTES as u64;
    match phase {
        Phase::Stall => phases::stall(&group, &throttle).await,
        Phase::Import => phases::import(&group, &throttle, values).await,
        Phase::NewReplica => phases::new_replica(&mut group, &throttle, values).await,
    }
}
