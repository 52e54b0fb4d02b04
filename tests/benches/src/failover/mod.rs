//! Measures the time from `kill -9` of the leader under load to the next acknowledged write. Each system runs
//! as three processes and fsyncs every write.

mod writers;

use crate::{
    options::{Build, Places},
    servers::{self, Group, System, Timers},
};
use std::{collections::BTreeMap, fmt::Write};
use vsr_benches::results::{Machine, Measured, Results, median, spread};
use writers::Writers;

#[derive(Debug, clap::Args)]
pub(crate) struct Options {
    #[command(flatten)]
    build: Build,
    /// Number of kills for each system and preset.
    #[arg(long, default_value_t = 20)]
    times: usize,
    /// Measure only these systems.
    #[arg(long, value_delimiter = ',', default_values = ["vsr-kv", "etcd"])]
    only: Vec<String>,
    /// Measure only these timer presets.
    #[arg(long, value_delimiter = ',', default_values = ["fast", "default", "slow"])]
    presets: Vec<String>,
    #[arg(long, default_value_t = 16)]
    writers: usize,
    #[command(flatten)]
    places: Places,
}

/// The timer presets, which apply to all systems. etcd requires a timeout of at least five intervals.
const PRESETS: [(&str, Timers); 3] = [
    ("fast", Timers { heartbeat_ms: 30, timeout_ms: 150 }),
    ("default", Timers { heartbeat_ms: 100, timeout_ms: 500 }),
    ("slow", Timers { heartbeat_ms: 200, timeout_ms: 1000 }),
];
/// etcd's default timers.
const ETCD_DEFAULT: (&str, Timers) =
    ("etcd's default", Timers { heartbeat_ms: 100, timeout_ms: 1000 });
/// The number of writes before each kill.
const WRITES: u64 = 1000;

pub(crate) async fn run(options: Options) -> Result<(), String> {
    let all = [System::VsrKv { program: options.build.vsr_kv.clone() }, System::Etcd];
    let wanted = |system: &&System| options.only.contains(&system.key().to_owned());
    let (systems, absent) = servers::installed(all.iter().filter(wanted))?;
    let mut measured = Vec::new();
    for system in &systems {
        let presets =
            PRESETS.into_iter().filter(|(name, _)| options.presets.contains(&(*name).to_owned()));
        let own = (*system == System::Etcd).then_some(ETCD_DEFAULT);
        for (name, timers) in presets.chain(own) {
            eprintln!("{system}, {name}: {} times", options.times);
            measured.extend(measure(system, name, timers, &options).await?);
        }
    }
    let results = Results { machine: Machine::this(), measured };
    println!("{}", results.machine);
    println!(
        "kill -9 of the leader under {} writers, all at the leader; a writer retries at the next member 5 ms after a disconnect, or after 50 to 200 ms without a reply; measured from the kill to the first acknowledged write that began after it",
        options.writers
    );
    println!("timeouts: vsr-kv waits for the given timeout, and etcd for 1 to 2 times that");
    absent.iter().for_each(|absent| println!("{absent}"));
    print!("{}", table(&results.measured));
    options.places.write(&results)
}

/// Starts one group, and repeatedly kills and restarts its leader.
async fn measure(
    system: &System,
    preset: &str,
    timers: Timers,
    options: &Options,
) -> Result<Vec<Measured>, String> {
    let wrong = |error: String| format!("{system}, {preset}: {error}");
    let directory = options.places.disk.fresh()?;
    let mut group = Group::start(system, directory.path(), timers).await?;
    let mut all = Vec::new();
    for round in 1..=options.times {
        let gap_ms = kill(&mut group, options.writers).await.map_err(wrong)?;
        let parameters = [
            ("preset", preset.to_owned()),
            ("heartbeat_ms", timers.heartbeat_ms.to_string()),
            ("timeout_ms", timers.timeout_ms.to_string()),
            ("writers", options.writers.to_string()),
        ];
        let beyond_ms = gap_ms - timers.timeout_ms as f64;
        let figures = [("gap_ms", gap_ms), ("beyond_timeout_ms", beyond_ms)];
        all.push(Measured {
            bench: "failover".to_owned(),
            system: system.to_string(),
            parameters: parameters
                .into_iter()
                .map(|(name, value)| (name.to_owned(), value))
                .collect(),
            figures: figures.into_iter().map(|(name, value)| (name.to_owned(), value)).collect(),
            round,
        });
    }
    Ok(all)
}

/// Kills the leader, and returns the milliseconds until another member acknowledges a write. Then restores
/// the group.
async fn kill(group: &mut Group, count: usize) -> Result<f64, String> {
    loop {
        let leader = group.leader().await?;
        let mut writers = Writers::start(&group.endpoints(), leader, count);
        writers.acknowledged(WRITES).await?;
        if group.leader().await? != leader {
            // On an overloaded machine the leader may have changed already, and the kill would then cause no
            // failover.
            continue;
        }
        let killed = writers.killing(leader);
        group.kill(leader).await?;
        let first = writers.first_after().await?;
        drop(writers);
        group.restart(leader).await?;
        return Ok((first - killed).as_secs_f64() * 1e3);
    }
}

fn table(measured: &[Measured]) -> String {
    let mut by: BTreeMap<(u64, String, String), Vec<f64>> = BTreeMap::new();
    for it in measured {
        let timeout = it.parameters["timeout_ms"].parse().unwrap_or(0);
        let preset = it.parameters["preset"].clone();
        by.entry((timeout, preset, it.system.clone())).or_default().push(it.figure("gap_ms"));
    }
    let mut text = format!(
        "\n{:<16} {:>11} {:<20} {:>3} {:>9} {:>17} {:>17}\n",
        "preset", "timeout ms", "system", "n", "median ms", "(low–high)", "beyond timeout"
    );
    for ((timeout, preset, system), gaps) in &by {
        let (low, high) = spread(gaps);
        let (count, middle) = (gaps.len(), median(gaps.clone()));
        let beyond = middle - *timeout as f64;
        let _ = writeln!(
            text,
            "{preset:<16} {timeout:>11} {system:<20} {count:>3} {middle:>9.0} {:>17} {beyond:>14.0} ms",
            format!("({low:.0}–{high:.0})")
        );
    }
    text
}
