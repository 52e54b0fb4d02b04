//! The time to find the one stuck workflow among a thousand, and among many more.

use super::{
    accounts::Totals,
    replicas::Replicas,
    workflows::{Chain, Chains, chain},
};
use crate::{
    findings::{finding, grouped, summary},
    group::seconds,
    options::Disk,
};
use std::{
    path::Path,
    time::{Duration, Instant},
};
use tokio::{
    runtime::Runtime,
    task::JoinSet,
    time::{sleep, timeout},
};
use vsr_actor::actors::{
    ActorError, ActorSystem, Effects,
    workflows::{Workflow, WorkflowContext, WorkflowError},
};
use vsr_benches::{
    deployment::Fallible,
    results::{Machine, median},
};

const FEW: u64 = 1000;

/// It is odd, so that each starter alternates between the two kinds of workflow.
const STARTERS: usize = 255;
const PATIENCE: Duration = Duration::from_secs(600);

/// It sorts after all other keys, so a scan would find it last.
const STUCK_KEY: &str = "stuck";

#[derive(Debug, clap::Args)]
pub(crate) struct Options {
    /// Number of interleaved rounds.
    #[arg(long, default_value_t = 5, value_parser = clap::value_parser!(u64).range(1..))]
    rounds: u64,
    /// Duration of each measurement.
    #[arg(long, default_value_t = 2.0)]
    seconds: f64,
    /// Number of workflows in the large group. Half of them sleep, and half have completed.
    #[arg(long, default_value_t = 1_000_000, value_parser = clap::value_parser!(u64).range(FEW..))]
    workflows: u64,
    #[command(flatten)]
    disk: Disk,
}

async fn code(input: Chain, cx: WorkflowContext<Chain>) -> Result<u64, WorkflowError> {
    if cx.key() == STUCK_KEY {
        cx.step("too large", async |_| Ok("x".repeat(100_000))).await?;
    }
    chain(input, cx).await
}

async fn start_each(
    system: ActorSystem,
    numbers: impl Iterator<Item = u64>,
) -> Result<(), ActorError> {
    for number in numbers {
        let workflow = system.workflow(number.to_string());
        let steps = number % 2;
        workflow.start(Chain(steps)).await?;

        // Waiting keeps the starts from outrunning the turns. The totals show whether it has succeeded.
        if steps > 0 {
            _ = workflow.result().await?;
        }
    }
    Ok(())
}

struct Group {
    replicas: Replicas<Chains>,
    system: ActorSystem,
    _runner: JoinSet<()>,
}

impl Group {
    async fn start(directory: &Path, count: u64) -> Fallible<Self> {
        let replicas = Replicas::<Chains>::start(directory).await?;
        let system = ActorSystem::new(replicas.client()).with_deadline(PATIENCE);
        let runner = JoinSet::from_iter([Effects::new().workflow(code).run(replicas.primary())]);
        let mut group = Self { replicas, system, _runner: runner };

        group.fill(count).await?;
        timeout(PATIENCE, group.until_idle()).await??;
        group.replicas.check(Totals::after_deposits(count, count / 2)).await?;
        group.replicas.settle().await?;
        Ok(group)
    }

    async fn fill(&self, count: u64) -> Fallible<()> {
        // The stuck workflow is the oldest, so that it is not among the recent writes.
        self.system.workflow(STUCK_KEY).start(Chain(0)).await?;

        let starter =
            |first| start_each(self.system.clone(), (first as u64..count).step_by(STARTERS));
        for result in JoinSet::from_iter((1..=STARTERS).map(starter)).join_all().await {
            result?;
        }
        Ok(())
    }

    async fn until_idle(&self) -> Fallible<()> {
        while !self.system.effects(None).await?.is_empty() {
            sleep(Duration::from_millis(100)).await;
        }
        Ok(())
    }

    /// Returns the microseconds that one search takes.
    async fn search(&self) -> Fallible<f64> {
        let begun = Instant::now();
        let page = self.system.workflows_needing_operator(Chain::NAME, None).await?;
        let micros = begun.elapsed().as_secs_f64() * 1e6;

        match &page.rows[..] {
            [only] if only.key == STUCK_KEY && page.next.is_none() => Ok(micros),
            rows => Err(format!("expected only the stuck workflow, but found {rows:?}").into()),
        }
    }
}

/// Returns the median time of a search in each group. They alternate, so that both meet the same noise.
async fn round(small: &Group, large: &Group, duration: Duration) -> Fallible<(f64, f64)> {
    let begun = Instant::now();
    let mut in_small = Vec::new();
    let mut in_large = Vec::new();

    while in_small.is_empty() || begun.elapsed() < duration {
        in_small.push(small.search().await?);
        in_large.push(large.search().await?);
    }
    Ok((median(in_small), median(in_large)))
}

async fn compare(options: &Options) -> Fallible<()> {
    let duration = seconds(options.seconds)?;
    let many = options.workflows;
    let directories = [options.disk.fresh()?, options.disk.fresh()?];
    let large = Group::start(directories[0].path(), many).await?;
    let small = Group::start(directories[1].path(), FEW).await?;

    let (in_small, in_large) = round(&small, &large, Duration::ZERO).await?;
    finding("the first search", &format!("{in_large:.0} µs, against {in_small:.0} µs among {FEW}"));

    let mut micros = Vec::new();
    let mut ratios = Vec::new();
    for number in 1..=options.rounds {
        let (in_small, in_large) = round(&small, &large, duration).await?;
        println!("round {number}: {in_small:.0} µs among {FEW}, {in_large:.0} µs among {many}");
        micros.push(in_large);
        ratios.push(in_large / in_small);
    }

    finding(
        &format!("a search among {} workflows", grouped(many)),
        &format!("{} µs: {} times that among {FEW}", summary(&micros), summary(&ratios)),
    );
    println!("  target 2");
    Ok(())
}

pub(crate) fn run(options: &Options) -> Fallible<()> {
    println!(
        "{}\n3 processes, TCP, FileLog, default settings; medians of interleaved searches",
        Machine::this()
    );
    // Not spawned: questions to the backups block, and must not hold up a worker thread.
    Runtime::new()?.block_on(compare(options))
}
