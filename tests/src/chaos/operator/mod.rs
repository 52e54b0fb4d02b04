//! `vsr-test chaos --operator`: a careless operator changes the group while clients work.
//!
//! The operator repeats and interrupts commands, leaves stale flags in place and forgets old processes, but
//! never destroys more than the group is documented to survive. So after every operation the group must again
//! survive the failure of any one replica.
//!
//! Replicas connect directly, without the proxies of the other faults, because the addresses themselves are
//! under test.

mod checks;
mod command;
mod delivery;
mod fleet;
mod plan;
mod recovery;
mod tasks;

pub(super) use plan::Origin;

use super::{
    Arguments, MIXED_FOR, REST_MAX,
    plan::Counts,
    verify::{self, Verdict},
    workload::{Clients, Workload},
};
use command::Command;
use fleet::{Fleet, Process};
use plan::{Circumstance, Operation};
use std::{error::Error, path::Path, sync::Arc, time::Duration};
use tokio::time::{Instant, sleep};
use vsr_test::Prng;

/// The timeout for anything that must succeed. It is long, so that a busy machine does not fail a run.
const TIMEOUT: Duration = Duration::from_secs(45);
const POLL_INTERVAL: Duration = Duration::from_millis(20);
/// The exit code of `vsr-kv serve` for a problem that a restart does not solve.
const NEEDS_OPERATOR: i32 = 78;

/// The error describes a violation, or the reason why the run cannot continue.
type Outcome<T = ()> = Result<T, String>;

struct Operator {
    fleet: Fleet,
    clients: Arc<Workload>,
    /// The number of voters between operations.
    size: usize,
    /// Seeded again for each operation, so that a retry in one operation does not change the next.
    random: Prng,
    /// Whether commands are delivered in a random manner. Off while the group is set up.
    careless: bool,
    /// The voter that is down during the current operation.
    absent: Option<Process>,
    /// Copies of directories for a rollback, if the current operation ends with one.
    copies: Option<Vec<recovery::DiskCopy>>,
    counts: Counts,
}

pub(super) async fn run(
    program: &Path,
    root: &Path,
    arguments: &Arguments,
    seed: u64,
) -> Result<Vec<String>, Box<dyn Error>> {
    let time = Duration::try_from_secs_f64(arguments.minutes * 60.0)?;
    let size = usize::from(arguments.replicas);
    let mut plan = Prng::new(seed);
    let drawn = plan.pick(&Origin::ALL);
    let origin = arguments.origin.unwrap_or(drawn);
    println!(
        "{size} replicas of {}, seed {seed}, {:.1} minutes",
        program.display(),
        arguments.minutes
    );
    println!("careless operator; origin of the group: {origin:?}");
    let fleet = Fleet::new(arguments.upgrade_from.as_deref().unwrap_or(program), root, size)?;
    let shared = Arc::new(Workload::new(fleet.client_addresses(), REST_MAX, false));
    let mut operator = Operator {
        fleet,
        clients: shared.clone(),
        size,
        random: Prng::new(plan.bits()),
        careless: false,
        absent: None,
        copies: None,
        counts: Counts::default(),
    };
    let mut outcome = operator.found(origin).await;
    let clients = Clients::start(&shared, usize::from(arguments.clients), seed);
    if outcome.is_ok() {
        outcome = operator.grow().await;
    }
    if outcome.is_ok() && arguments.upgrade_from.is_some() {
        outcome = operator.upgrade(program, origin).await;
    }
    if outcome.is_ok() {
        outcome = operator.work(plan, time).await;
    }
    clients.stop().await;
    let Operator { mut fleet, counts, clients, .. } = operator;
    drop(clients);
    let mut problems = Vec::new();
    let reads = match outcome {
        Ok(()) => Some(verify::final_reads(&fleet.voter_replicas(), &shared).await),
        Err(problem) => {
            problems.push(format!("{problem}\n{}", fleet.describe().await));
            None
        }
    };
    fleet.kill_all().await?;
    let shared = Arc::into_inner(shared).ok_or("a client is still running")?;
    println!("{}", Verdict::of(shared.history, reads.transpose(), &mut problems));
    println!("operator: {counts}");
    Ok(problems)
}

impl Operator {
    async fn work(&mut self, mut plan: Prng, time: Duration) -> Outcome {
        self.careless = true;
        let began = Instant::now();
        while began.elapsed() < time {
            let operation = Operation::draw(&mut plan);
            let name = format!(
                "{:?}, {:?}, at {:.0?}",
                operation.task,
                operation.circumstance,
                began.elapsed()
            );
            self.fleet.note(&format!("== {name}"));
            self.operate(operation).await.map_err(|problem| format!("{name}: {problem}"))?;
        }
        Ok(())
    }

    async fn operate(&mut self, operation: Operation) -> Outcome {
        self.random = Prng::new(operation.seed);
        self.counts.add(operation.task.name());
        match operation.circumstance {
            Circumstance::Calm => {}
            Circumstance::VoterDown => self.take_voter_down().await?,
            Circumstance::Rollback => self.copies = Some(Vec::new()),
        }
        self.perform(operation.task).await?;
        self.bring_voter_back().await?;
        self.roll_back().await?;
        self.survives_each_failure().await
    }

    /// Restarts one replica at a time with `program`, and tests each mix of versions.
    async fn upgrade(&mut self, program: &Path, origin: Origin) -> Outcome {
        for process in self.fleet.voters() {
            sleep(MIXED_FOR).await;
            self.fleet.upgrade(process, program).await?;
            let id = self.fleet[process].id;
            println!("replica {id} is upgraded");
            // A founded group is left unchanged, because the previous binary may not support membership
            // changes.
            if origin != Origin::Founded {
                for leader in self.fleet.voters() {
                    self.insist(&Command::Lead(self.fleet[leader].id)).await?;
                    let change = self.harmless_change(process).await?;
                    self.insist(&change).await?;
                }
            }
            self.survives_each_failure().await?;
        }
        Ok(())
    }
}
