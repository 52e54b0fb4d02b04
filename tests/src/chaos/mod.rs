//! The `vsr-test chaos` command, which injects faults into replica processes with real disks and sockets.
//!
//! It checks that no acknowledged write is lost, and that the clients' history is linearizable.

mod actors;
mod disk;
mod front;
mod group;
mod history;
mod host;
mod kill_all;
mod members;
mod model;
mod nemesis;
mod operator;
mod plan;
mod ports;
mod process;
mod proxy;
mod remote;
mod replica;
mod shortages;
mod table;
#[cfg(test)]
mod tests;
mod verify;
mod workload;

use actors::Payments;
use group::{Group, Setting};
use nemesis::{FaultLog, Nemesis, weather};
use plan::{Counts, Plan};
pub(crate) use process::Process;
use proxy::{Link, Network};
use remote::RemoteClients;
use shortages::Timeline;
use std::{
    cell::Cell,
    error::Error,
    future::pending,
    io,
    path::{Path, PathBuf},
    process::ExitCode,
    sync::Arc,
    time::Duration,
};
use tokio::time::Instant;
use verify::Verdict;
use workload::{Clients, Workload};

type Fallible<T = ()> = Result<T, Box<dyn Error>>;

/// The command-line arguments of `vsr-test chaos`.
#[derive(Clone, Debug, clap::Args)]
pub(crate) struct Arguments {
    /// How long to run clients and inject faults, in minutes. Fractions are allowed.
    #[arg(long, default_value_t = 2.0)]
    minutes: f64,
    /// The seed of the fault plan. Random by default. A seed reproduces the plan, but not its exact timing.
    #[arg(long)]
    seed: Option<u64>,
    /// The number of replicas.
    #[arg(long, default_value_t = 3, value_parser = clap::value_parser!(u8).range(3..=9))]
    replicas: u8,
    /// The number of clients, each with one operation in flight.
    #[arg(long, default_value_t = 16, value_parser = clap::value_parser!(u8).range(1..))]
    clients: u8,
    /// Sends all operations through `RemoteClient`s in separate processes, which are also killed, paused and
    /// cut off. The replicas run a small state machine of this binary instead of `vsr-kv`.
    #[arg(long, conflicts_with_all = ["operator", "kill_all", "bin", "upgrade_from"])]
    #[arg(required_if_eq_any = [("broken", "resubmits"), ("broken", "false-refusals")])]
    remote: bool,
    /// With --remote: the clients connect with TLS, which a shared secret authenticates.
    #[arg(long, requires = "remote")]
    tls: bool,
    /// Runs actors on disk instead of `vsr-kv`, and adds workflows that pay through a mock bank. Each must end
    /// done once or undone once.
    #[arg(long, conflicts_with_all = ["remote", "tls", "operator", "kill_all", "bin", "upgrade_from"])]
    #[arg(required_if_eq_any = [("broken", "fresh-keys"), ("broken", "missing-undo")])]
    actors: bool,
    /// Runs a careless operator instead of the network and disk faults. After each operation, every replica
    /// is stopped in turn and the group must still accept writes.
    #[arg(long, conflicts_with_all = ["kill_all", "broken"])]
    operator: bool,
    /// With --operator: how the group is created. Drawn from the seed if absent.
    #[arg(long, value_enum, requires = "operator")]
    origin: Option<operator::Origin>,
    /// Instead of random faults, kills all processes at once TIMES times under load, and measures how long
    /// recovery takes.
    #[arg(long, value_name = "TIMES")]
    kill_all: Option<u32>,
    /// With --kill-all: the number of operations to execute first, without taking a snapshot.
    #[arg(long, requires = "kill_all", default_value_t = 0)]
    operations: u64,
    /// The server binary. The default is `vsr-kv` in the directory of this binary.
    #[arg(long)]
    bin: Option<PathBuf>,
    /// An older server binary with which all replicas start. They are upgraded one at a time under load,
    /// before the faults begin.
    #[arg(long, value_name = "PROGRAM", conflicts_with_all = ["kill_all", "broken"])]
    upgrade_from: Option<PathBuf>,
    /// The directory for the replicas' data and logs. The default is a temporary directory. It is removed
    /// after a successful run.
    #[arg(long, value_name = "DIR")]
    dir: Option<PathBuf>,
    /// Violates consistency on purpose. The command succeeds if the checks detect the violation.
    #[arg(long, value_enum, conflicts_with = "kill_all")]
    broken: Option<Broken>,
}

/// A deliberate violation of consistency.
#[derive(Clone, Copy, Debug, PartialEq, Eq, clap::ValueEnum)]
pub(crate) enum Broken {
    /// All disks are rolled back to an earlier state.
    RolledBack,
    /// Clients use stale reads, which are checked as if they were linearizable.
    StaleReads,
    /// With --remote: a client sends a write again after an unknown outcome, instead of resolving it.
    Resubmits,
    /// With --remote: a client reports an unknown outcome as not executed.
    FalseRefusals,
    /// With --actors: each attempt of a step sends the bank a new idempotency key.
    FreshKeys,
    /// With --actors: a workflow that fails leaves its deposit in the wallet.
    MissingUndo,
}

impl Broken {
    /// Returns the value of `--broken`.
    fn name(self) -> String {
        clap::ValueEnum::to_possible_value(&self)
            .map(|value| value.get_name().to_owned())
            .unwrap_or_default()
    }
}

/// A client's longest pause between operations, in microseconds. Clients pause because the test needs
/// coverage of the faults, not throughput.
const REST_MAX: u64 = 20_000;
/// The number of operations between snapshots. It is low so that many snapshots are taken, sent and damaged.
const SNAPSHOT_INTERVAL: u64 = 2000;

impl Arguments {
    pub(crate) fn run(self) -> ExitCode {
        let runtime = match tokio::runtime::Runtime::new() {
            Ok(runtime) => runtime,
            Err(error) => return failed(&error),
        };
        match runtime.block_on(self.chaos()) {
            Ok(true) => ExitCode::SUCCESS,
            Ok(false) => ExitCode::FAILURE,
            Err(error) => failed(&*error),
        }
    }

    async fn chaos(self) -> Result<bool, Box<dyn Error>> {
        if (self.remote || self.actors) && self.broken == Some(Broken::StaleReads) {
            return Err("--broken stale-reads cannot be used with --remote or --actors".into());
        }
        let program = match &self.bin {
            Some(path) => path.clone(),
            None if self.remote || self.actors => std::env::current_exe()?,
            None => beside_this_program()?,
        };
        let seed = self.seed.unwrap_or_else(crate::entropy);
        let temporary =
            || std::env::temp_dir().join(format!("vsr-chaos-{seed}-{}", std::process::id()));
        let root = self.dir.clone().unwrap_or_else(temporary);
        if root.exists() {
            return Err(format!(
                "{} already exists: remove it, or choose another --dir",
                root.display()
            )
            .into());
        }
        let problems = match self.kill_all {
            Some(times) => kill_all::run(&program, &root, &self, times, seed).await?,
            None if self.operator => operator::run(&program, &root, &self, seed).await?,
            None => self.anything_may_break(&program, &root, seed).await?,
        };
        for problem in &problems {
            println!("FAILED: {problem}");
        }
        if self.broken.is_some() {
            println!(
                "{}",
                if problems.is_empty() {
                    "FAILED: the violation was not detected"
                } else {
                    "detected, as expected"
                }
            );
        }
        if problems.is_empty() || self.broken.is_some() {
            // Small disks are gone by now.
            std::fs::remove_dir_all(&root)?;
        } else {
            println!("directories and logs: {}", root.display());
            println!("again: {}", self.command(seed));
        }
        Ok(problems.is_empty() != self.broken.is_some())
    }

    fn command(&self, seed: u64) -> String {
        let mut command = format!(
            "cargo run --release -p vsr-test -- chaos --replicas {} --clients {} --seed {seed}",
            self.replicas, self.clients
        );
        command += &match self.kill_all {
            Some(times) => format!(" --kill-all {times} --operations {}", self.operations),
            None => format!(" --minutes {}", self.minutes),
        };
        if self.operator {
            command += " --operator";
        }
        if self.remote {
            command += " --remote";
        }
        if self.actors {
            command += " --actors";
        }
        if self.tls {
            command += " --tls";
        }
        if let Some(origin) = self.origin {
            command += &format!(" --origin {origin:?}").to_lowercase();
        }
        if let Some(former) = &self.upgrade_from {
            command += &format!(" --upgrade-from {}", former.display());
        }
        command
    }

    async fn anything_may_break(
        &self,
        program: &Path,
        root: &Path,
        seed: u64,
    ) -> Result<Vec<String>, Box<dyn Error>> {
        let replicas = usize::from(self.replicas);
        let time = Duration::try_from_secs_f64(self.minutes * 60.0)?;
        // The last ones, a minority: where room runs out at more, nothing is acknowledged anyway.
        let small: Vec<_> = (replicas - (replicas - 1) / 2..replicas).collect();
        let snapshot_interval = SNAPSHOT_INTERVAL;
        let first = self.upgrade_from.as_deref().unwrap_or(program);
        let setting = Setting {
            program: first,
            root,
            replicas,
            seed,
            snapshot_interval,
            small_disks: &small,
        };
        let (mut group, why_not) = Group::new(setting).await?;
        println!(
            "{replicas} replicas of {}, seed {seed}, {:.1} minutes",
            program.display(),
            self.minutes
        );
        println!("network: a proxy in front of each replica; no privileges needed");
        match why_not {
            None => println!("full disks: replicas {small:?} each use a small tmpfs"),
            Some(reason) => {
                println!(
                    "full disks: skipped, because a small file system cannot be mounted here: {reason}"
                )
            }
        }
        let disks: Vec<_> = group.small_disks.keys().copied().collect();
        let plan = Plan::new(seed, replicas, time, &disks);
        let mut remote = None;
        if self.remote {
            remote = Some(RemoteClients::attach(&mut group, seed, self.broken, self.tls).await?);
        }
        if self.actors {
            actors::attach(&mut group, self.broken)?;
        }
        group.start_all()?;
        group.all_ready().await?;
        let stale = self.broken == Some(Broken::StaleReads);
        let addresses = match &mut remote {
            Some(remote) => remote.start().await?,
            None => group.replicas.iter().map(|replica| replica.redis).collect(),
        };
        let admins: Vec<_> = group.replicas.iter().map(|replica| replica.admin).collect();
        let shared = Arc::new(Workload::new(addresses, REST_MAX, stale));
        let clients = Clients::start(&shared, usize::from(self.clients), seed);
        let payments = self.actors.then(|| Payments::start(&shared.addresses, seed));
        if self.upgrade_from.is_some() {
            upgrade(&mut group, program).await?;
        }
        let network = group.network.clone();
        if stale {
            read_stale(&network, &shared).await?;
        }

        let timeline = Timeline::default();
        let mut problems = Vec::new();
        if self.actors && self.broken.is_none() && !disks.is_empty() {
            problems.extend(shortages::provoke(&mut group, &shared, &timeline).await.err());
        }

        // The first problem ends the run.
        let time = if problems.is_empty() { time } else { Duration::ZERO };
        let (end, mut storms) = (Instant::now() + time, Counts::default());
        let fault_log = if self.broken == Some(Broken::RolledBack) {
            roll_back(&mut group, time).await?
        } else {
            let mut nemesis =
                Nemesis { group: &mut group, fault_log: FaultLog::default(), timeline: &timeline };
            let storm = async {
                match weather(&network, &admins, &plan.weather, end, &mut storms, &timeline).await {
                    Ok(()) => pending().await,
                    Err(problem) => problem,
                }
            };
            let is_over = Cell::new(false);
            let at_replicas = async {
                // The first problem ends the run, including the network faults.
                tokio::select! {
                    () = nemesis.run(&plan.faults, end) => {}
                    problem = storm => nemesis.fault_log.problems.push(problem),
                }
                is_over.set(true);
            };
            let at_clients = async { remote.as_mut()?.inject_faults(&is_over).await.err() };
            let ((), problem) = tokio::join!(at_replicas, at_clients);
            nemesis.fault_log.problems.extend(problem);
            nemesis.fault_log
        };
        problems.extend(fault_log.problems.clone());
        let mut converged = None;
        if problems.is_empty() {
            match verify::converge(&mut group).await {
                Ok(time) => converged = Some(time),
                Err(problem) => problems.push(problem),
            }
        }
        clients.stop().await;
        if let Some(remote) = remote.as_ref().filter(|_| problems.is_empty()) {
            problems.extend(remote.check(&shared).await.err());
        }
        let mut audit = None;
        if let Some(payments) = payments.filter(|_| problems.is_empty()) {
            match actors::check(&group, payments).await {
                Ok(report) => audit = Some(report),
                Err(problem) => problems.push(problem),
            }
        }
        let verdict = if problems.is_empty() {
            Some(verify::final_reads(&Vec::from_iter(&group.replicas), &shared).await)
        } else {
            None
        };
        group.kill_all().await?;
        let carried = network.bytes();
        drop(group);
        let shared = Arc::into_inner(shared).ok_or("clients have ended")?;
        let refusals = shared.history.refusals_for_space();
        problems.extend(timeline.problem(&refusals));
        let verdict = Verdict::of(shared.history, verdict.transpose(), &mut problems);
        println!("{verdict}");
        println!("processes and disks: {}", fault_log.counts);
        println!("network: {storms}; {} MiB carried", carried >> 20);
        if let Some(remote) = remote {
            println!("{remote}");
        }
        if let Some(audit) = audit {
            println!("{}", audit.summary);
            println!("refusals for lack of space: {}", refusals.len());
            problems.extend(audit.problems);
        } else if self.actors && self.broken.is_some() {
            // Another failure must not pass for the detection of the deliberate one.
            return Err(format!("the run failed before the audit: {}", problems.join("\n")).into());
        }
        println!(
            "damaged files: {}; rejected at startup and restored: {}",
            fault_log.damages.iter().filter(|message| !message.starts_with(' ')).count(),
            fault_log.refused
        );
        if !problems.is_empty() {
            fault_log.damages.iter().for_each(|message| println!("  {message}"));
        }
        if let Some(time) = converged {
            println!(
                "all replicas ready {:.0} ms after everything was healed",
                time.as_secs_f64() * 1e3
            );
        }
        Ok(problems)
    }
}

/// How long a mixed-version group runs before the next replica is upgraded.
const MIXED_FOR: Duration = Duration::from_secs(5);

/// Restarts the replicas with another binary, one at a time, as an operator would.
async fn upgrade(group: &mut Group, program: &Path) -> Result<(), Box<dyn Error>> {
    for id in 0..group.replicas.len() {
        tokio::time::sleep(MIXED_FOR).await;
        println!("replica {id} is upgraded");
        group.replicas[id].program = program.to_owned();
        group.restart(id).await?;
    }
    Ok(())
}

/// Reads at a replica that has missed a write. Random faults do not always cause that in a short run.
async fn read_stale(network: &Network, workload: &Workload) -> Result<(), Box<dyn Error>> {
    let (writer, reader) = (0, 1);
    network.set(|from, to| (from == reader || to == reader).then_some(Link::Cut));
    let read =
        tokio::time::timeout(Duration::from_secs(60), workload.write_then_read(writer, reader))
            .await;
    network.heal();
    Ok(read.map_err(|_| "no write and stale read within a minute while one replica is cut off")?)
}

/// Rolls back the disks of all replicas, which loses the writes acknowledged in the meantime.
async fn roll_back(group: &mut Group, time: Duration) -> Result<FaultLog, Box<dyn Error>> {
    for lasts in [time / 2, time / 2] {
        tokio::time::sleep(lasts).await;
        group.kill_all().await?;
        for id in 0..group.replicas.len() {
            let (data, copy) =
                (group.replicas[id].data.clone(), group.root.join(format!("copy-{id}")));
            if copy.exists() {
                disk::copy(&copy, &data)?;
            } else {
                disk::copy(&data, &copy)?;
            }
        }
        group.start_all()?;
        group.all_ready().await?;
    }
    Ok(FaultLog::default())
}

fn beside_this_program() -> io::Result<PathBuf> {
    let path =
        std::env::current_exe()?.with_file_name(format!("vsr-kv{}", std::env::consts::EXE_SUFFIX));
    if path.exists() {
        return Ok(path);
    }
    let text = format!(
        "{} not found: run `cargo build --release -p vsr-kv`, or pass --bin",
        path.display()
    );
    Err(io::Error::new(io::ErrorKind::NotFound, text))
}

fn failed(error: &dyn Error) -> ExitCode {
    eprintln!("{error}");
    ExitCode::FAILURE
}
