//! Workflows: their rate beside Restate's, the cost of a step in long journals, and the memory of sleeping ones.

use super::{
    accounts::{Totals, WithTotals},
    measurement::{Restate, Subject, wait},
    replicas::Replicas,
};
use crate::{
    findings::{finding, grouped, rounded, summary},
    group::said,
    options::Disk,
};
use serde::{Deserialize, Serialize};
use std::{
    path::Path,
    sync::{
        Arc,
        atomic::{AtomicU64, Ordering::Relaxed},
    },
    time::{Duration, Instant},
};
use tokio::{runtime::Runtime, task::JoinSet};
use vsr_actor::actors::{
    ActorSystem, Actors, Effects,
    workflows::{Run, Workflow, WorkflowContext, WorkflowError},
};
use vsr_benches::{
    callers::{self, Caller},
    deployment::Fallible,
    results::Machine,
};

/// The steps of a workflow in the comparison.
pub(super) const STEPS: u64 = 3;
const CALLERS: usize = 256;

/// The steps of the longest journal.
const LONGEST: u64 = 1000;

/// The number of workflows that a single caller runs, one after another.
const SEQUENTIAL: u64 = 100;

const RESTATE_DIFFERS: &str = "\
Restate has 3 nodes, replication 2, 4 partitions and otherwise default settings. It is a separate server, built for far
larger machines: its callers use HTTP, and its workflows run in a service process. Here callers and workflows run in the
primary's process. In both, a step returns a number at once, and a caller awaits the result.";

#[derive(Debug, clap::Args)]
pub(crate) struct Options {
    /// Number of interleaved rounds.
    #[arg(long, default_value_t = 3)]
    rounds: usize,
    /// Duration of each measurement of the rate.
    #[arg(long, default_value_t = 20)]
    seconds: u64,
    /// Number of sleeping workflows, or 0 to skip them.
    #[arg(long, default_value_t = 1_000_000)]
    sleepers: u64,
    /// Number of steps for each length of a journal. One workflow runs at a time for each thousand.
    #[arg(long, default_value_t = 64_000, value_parser = clap::value_parser!(u64).range(LONGEST..))]
    steps: u64,
    /// Measure Restate too, and leave out the journals and the sleepers.
    #[arg(long)]
    beside_restate: bool,
    #[command(flatten)]
    restate: Restate,
    #[command(flatten)]
    disk: Disk,
}

pub(super) type Chains = Actors<Run<Chain>>;

/// Takes this many steps, or for 0 sleeps for a month.
#[derive(Serialize, Deserialize)]
pub(super) struct Chain(pub(super) u64);

impl Workflow for Chain {
    const NAME: &str = "chain";
    type Signal = ();
    type Output = u64;
}

pub(super) async fn chain(
    Chain(steps): Chain,
    cx: WorkflowContext<Chain>,
) -> Result<u64, WorkflowError> {
    if steps == 0 {
        cx.sleep(Duration::from_secs(30 * 86_400)).await?;
    }
    let mut sum = 0;
    for _ in 0..steps {
        sum += cx.step("work", async |_| Ok(1)).await?;
    }
    Ok(sum)
}

impl WithTotals for Chains {
    const NAME: &str = "chains";

    /// Counts each workflow as an account, and each that has completed as a deposit.
    fn totals(&self) -> Totals {
        let stats = self.stats();
        Totals::after_deposits(stats.actors[Chain::NAME], stats.workflows[Chain::NAME].completed)
    }
}

#[derive(Clone)]
pub(super) struct Starter {
    system: ActorSystem,
    steps: u64,
    started: Arc<AtomicU64>,
}

impl Caller for Starter {
    async fn call(&mut self, _: u64) -> Result<(), String> {
        let workflow =
            self.system.workflow::<Chain>(self.started.fetch_add(1, Relaxed).to_string());
        if self.steps == 0 {
            return workflow.start(Chain(0)).await.map(drop).map_err(said);
        }

        let sum = workflow.run(Chain(self.steps)).await.map_err(said)?.map_err(said)?;
        if sum == self.steps {
            Ok(())
        } else {
            Err(format!("{} steps add up to {sum}", self.steps))
        }
    }
}

pub(super) struct Group {
    pub(super) replicas: Replicas<Chains>,
    pub(super) starter: Starter,
    _runner: JoinSet<()>,
}

impl Group {
    pub(super) async fn start(directory: &Path, steps: u64) -> Fallible<Self> {
        let replicas = Replicas::<Chains>::start(directory).await?;
        let starter =
            Starter { system: ActorSystem::new(replicas.client()), steps, started: Arc::default() };
        let runner = JoinSet::from_iter([Effects::new().workflow(chain).run(replicas.primary())]);
        Ok(Self { replicas, starter, _runner: runner })
    }

    /// Lets each caller run this many workflows, and returns the seconds that this takes.
    async fn run_each(&self, callers: u64, count: u64) -> Fallible<f64> {
        let caller = |_| {
            let mut starter = self.starter.clone();
            async move {
                for _ in 0..count {
                    starter.call(0).await?;
                }
                Ok::<_, String>(())
            }
        };
        let begun = Instant::now();
        (0..callers)
            .map(caller)
            .collect::<JoinSet<_>>()
            .join_all()
            .await
            .into_iter()
            .collect::<Result<(), _>>()?;
        Ok(begun.elapsed().as_secs_f64())
    }

    /// Checks that every replica has every workflow.
    async fn finish(mut self) -> Fallible<()> {
        let started = self.starter.started.load(Relaxed);
        self.replicas
            .check(Totals::after_deposits(
                started,
                if self.starter.steps > 0 { started } else { 0 },
            ))
            .await
    }
}

pub(crate) fn run(options: &Options) -> Fallible<()> {
    println!(
        "{}\n3 processes, TCP, FileLog, default settings; medians of interleaved rounds",
        Machine::this()
    );
    // Not spawned: questions to the backups block, and must not hold up a worker thread.
    Runtime::new()?.block_on(async {
        if options.beside_restate {
            options.restate.check()?;
            return rates(options).await;
        }

        if options.rounds > 0 {
            rates(options).await?;
            lengths(options).await?;
        }
        if options.sleepers > 0 {
            sleepers(options.disk.fresh()?.path(), options.sleepers).await?;
        }
        Ok(())
    })
}

async fn rates(options: &Options) -> Fallible<()> {
    let time = Duration::from_secs(options.seconds);
    let mut ours = Vec::new();
    let mut theirs = Vec::new();
    let mut latencies = Vec::new();

    for _ in 0..options.rounds {
        let directory = options.disk.fresh()?;
        let group = Group::start(directory.path(), STEPS).await?;
        latencies.push(group.run_each(1, SEQUENTIAL).await? * 1e3 / SEQUENTIAL as f64);

        let (figures, _) = callers::run_for(vec![group.starter.clone(); CALLERS], time).await?;
        ours.push(figures.operations as f64 / figures.seconds);
        group.finish().await?;
        if options.beside_restate {
            let directory = options.disk.fresh()?;
            theirs.push(options.restate.rate(
                Subject::RestateWorkflows,
                (2, CALLERS),
                time,
                directory.path(),
            )?);
        }
    }

    finding(&format!("a workflow of {STEPS} steps for one caller, mean ms"), &summary(&latencies));
    finding(
        &format!("workflows of {STEPS} steps for {CALLERS} callers, a second"),
        &summary(&ours),
    );
    if options.beside_restate {
        let ratios: Vec<_> = ours.iter().zip(&theirs).map(|(ours, theirs)| ours / theirs).collect();
        finding("Restate, a second", &summary(&theirs));
        finding("times the rate of Restate", &summary(&ratios));
        println!("  target 10\n{RESTATE_DIFFERS}");
    }
    Ok(())
}

async fn lengths(options: &Options) -> Fallible<()> {
    let chains = options.steps / LONGEST;
    let all_steps = (chains * LONGEST) as f64;

    let mut costs = [10, 100, LONGEST].map(|steps| (steps, Vec::new(), Vec::new()));
    for _ in 0..options.rounds {
        for (steps, rates, micros) in &mut costs {
            let directory = options.disk.fresh()?;
            let mut group = Group::start(directory.path(), *steps).await?;
            let before = group.replicas.cpu_seconds()?;
            rates.push(all_steps / group.run_each(chains, LONGEST / *steps).await?);
            micros.push((group.replicas.cpu_seconds()? - before) * 1e6 / all_steps);
            group.finish().await?;
        }
    }
    for (steps, rates, micros) in costs {
        finding(
            &format!("{chains} workflows of {steps} steps at once"),
            &format!("{} steps/s, with {} µs of CPU each", summary(&rates), summary(&micros)),
        );
    }
    Ok(())
}

async fn sleepers(directory: &Path, count: u64) -> Fallible<()> {
    const STARTERS: u64 = 250;
    let mut group = Group::start(directory, 0).await?;
    let (seconds, count) =
        (group.run_each(STARTERS, count / STARTERS).await?, count / STARTERS * STARTERS);
    while group.starter.system.stats().await?.timers < count {
        wait(Duration::from_millis(100)).await?;
    }

    finding(
        &format!("{} sleeping workflows", grouped(count)),
        &format!("started at {}/s; {}", rounded(count as f64 / seconds), group.replicas.health()?),
    );
    group.finish().await
}
