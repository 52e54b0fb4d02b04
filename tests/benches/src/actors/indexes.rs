//! Indexes: what they cost a call, and what a page costs among many actors.

use super::{
    accounts::{Totals, WithTotals, key},
    replicas::Replicas,
};
use crate::{
    findings::{finding, grouped, summary},
    group::{said, seconds},
    options::Disk,
};
use serde::{Deserialize, Serialize};
use std::{path::Path, time::Duration};
use tokio::{runtime::Runtime, task::JoinSet};
use vsr_actor::actors::{
    Actor, ActorContext, ActorSystem, Actors,
    reads::{ActorQuery, Index, Reads},
};
use vsr_benches::{
    callers::{self, Caller},
    deployment::Fallible,
    results::Machine,
};

const FEW: u64 = 100_000;
const PAGE: u64 = 50;
const CALLERS: usize = 256;

#[derive(Debug, clap::Args)]
pub(crate) struct Options {
    /// Number of interleaved rounds.
    #[arg(long, default_value_t = 3)]
    rounds: usize,
    /// Number of actors in the large group, or 0 to skip the pages.
    #[arg(long, default_value_t = 10_000_000)]
    actors: u64,
    /// Duration of each measurement of calls. Pages cause no checkpoints, so they get a quarter of that.
    #[arg(long, default_value_t = 12.0)]
    seconds: f64,
    #[command(flatten)]
    disk: Disk,
}

pub(super) type Tickets = Actors<(Ticket<false>, Ticket<true>)>;

/// The first field is the customer. Each index has one of the first two.
#[derive(Default, Serialize, Deserialize)]
pub(super) struct Ticket<const IS_INDEXED: bool>([u64; 3]);

impl<const IS_INDEXED: bool> Actor for Ticket<IS_INDEXED> {
    const NAME: &str = if IS_INDEXED { "indexed" } else { "regular" };
    /// Sets so many of the last fields to this value.
    type Message = (usize, u64);
    type Reply = ();

    fn handle_commit(&mut self, _: &mut ActorContext<Self>, (count, value): (usize, u64)) {
        self.0[3 - count..].fill(value);
    }

    fn reads() -> Reads<Self> {
        let reads = Reads::new().query::<()>();
        if IS_INDEXED {
            reads.index::<By<0, IS_INDEXED>>().index::<By<1, IS_INDEXED>>()
        } else {
            reads
        }
    }
}

impl<const IS_INDEXED: bool> ActorQuery<()> for Ticket<IS_INDEXED> {
    const QUERY: &str = "customer";
    type Answer = u64;

    fn query(&self, (): ()) -> u64 {
        self.0[0]
    }
}

struct By<const FIELD: usize, const IS_INDEXED: bool>;

impl<const FIELD: usize, const IS_INDEXED: bool> Index for By<FIELD, IS_INDEXED> {
    const NAME: &str = ["by-customer", "by-rank"][FIELD];
    type Actor = Ticket<IS_INDEXED>;
    type Key = u64;

    fn keys(_: &str, ticket: &Self::Actor) -> impl IntoIterator<Item = u64> {
        [ticket.0[FIELD]]
    }
}

/// Counts the entries as deposits.
impl WithTotals for Tickets {
    const NAME: &str = "tickets";

    fn totals(&self) -> Totals {
        let stats = self.stats();
        Totals::after_deposits(
            stats.actors.values().sum(),
            stats.indexes.iter().map(|it| it.entries).sum(),
        )
    }
}

#[derive(Clone, Copy)]
enum Load {
    Regular,
    /// Calls that move an actor to a random place in so many indexes.
    Moves(usize),
    /// Pages of one of so many customers.
    Keys(u64),
    Answers(u64),
}

#[derive(Clone)]
struct Clerk(ActorSystem, Load);

impl Caller for Clerk {
    async fn call(&mut self, random: u64) -> Result<(), String> {
        let (Self(system, load), key) = (&*self, key(random % FEW));
        let page =
            |customers| system.find_equal::<By<0, true>>(random % customers).limit(PAGE as usize);
        let rows = match *load {
            Load::Regular => {
                return system.actor::<Ticket<false>>(key).request((1, random)).await.map_err(said);
            }
            Load::Moves(count) => {
                return system
                    .actor::<Ticket<true>>(key)
                    .request((count + 1, random))
                    .await
                    .map_err(said);
            }
            Load::Keys(customers) => page(customers).keys().await.map_err(said)?.rows.len(),
            Load::Answers(customers) => {
                let rows = page(customers).query(()).await.map_err(said)?.rows;
                rows.iter().filter(|(_, customer)| *customer == random % customers).count()
            }
        };
        if rows as u64 == PAGE { Ok(()) } else { Err(format!("a page has {rows} correct rows")) }
    }
}

/// Starts a group in which each customer has a page of tickets, which were created far apart.
async fn group<const IS_INDEXED: bool>(
    directory: &Path,
    count: u64,
) -> Fallible<Replicas<Tickets>> {
    const CREATORS: usize = 1024;
    let mut replicas = Replicas::<Tickets>::start(directory).await?;
    let system = ActorSystem::new(replicas.client());
    let create = async move |system: ActorSystem, first| {
        for number in (first as u64..count).step_by(CREATORS) {
            system
                .actor::<Ticket<IS_INDEXED>>(key(number))
                .request((3, number % (count / PAGE)))
                .await
                .map_err(said)?;
        }
        Ok::<_, String>(())
    };
    let creators = JoinSet::from_iter((0..CREATORS).map(|first| {
        let system = system.clone();
        async move { create(system, first).await }
    }));
    creators.join_all().await.into_iter().collect::<Result<(), _>>()?;
    replicas.check(Totals::after_deposits(count, if IS_INDEXED { 2 * count } else { 0 })).await?;
    replicas.settle().await?;
    Ok(replicas)
}

async fn rate(
    replicas: &Replicas<Tickets>,
    load: Load,
    callers: usize,
    time: Duration,
) -> Fallible<f64> {
    let clerks = vec![Clerk(ActorSystem::new(replicas.client()), load); callers];
    let (figures, _) = callers::run_for(clerks, time).await?;
    Ok(figures.operations as f64 / figures.seconds)
}

pub(crate) fn run(options: &Options) -> Fallible<()> {
    println!(
        "{}\n3 processes, TCP, FileLog, default settings; interleaved rounds",
        Machine::this()
    );
    // Not spawned: questions to the backups block, and must not hold up a worker thread.
    Runtime::new()?.block_on(async {
        calls(options).await?;
        if options.actors > 0 { pages(options, options.actors.max(FEW)).await } else { Ok(()) }
    })
}

async fn calls(options: &Options) -> Fallible<()> {
    let time = seconds(options.seconds)?;
    let directories = [options.disk.fresh()?, options.disk.fresh()?];
    let mut regular = group::<false>(directories[0].path(), FEW).await?;
    let mut indexed = group::<true>(directories[1].path(), FEW).await?;

    for moves in 0..=2 {
        let (mut rates, mut ratios) = (Vec::new(), Vec::new());
        for _ in 0..options.rounds {
            // The compaction of one group must not slow the calls to the other.
            let with = rate(&indexed, Load::Moves(moves), CALLERS, time).await?;
            indexed.settle().await?;
            let without = rate(&regular, Load::Regular, CALLERS, time).await?;
            regular.settle().await?;

            ratios.push(with / without);
            rates.push(with);
        }
        finding(
            &format!("calls that change {moves} of two indexes"),
            &format!("{} a second: {} of those without indexes", summary(&rates), summary(&ratios)),
        );
        println!("  target 0.5");
    }
    Ok(())
}

async fn pages(options: &Options, count: u64) -> Fallible<()> {
    let time = seconds(options.seconds)? / 4;
    let directories = [options.disk.fresh()?, options.disk.fresh()?];
    let (large, small) = (
        group::<true>(directories[0].path(), count).await?,
        group::<true>(directories[1].path(), FEW).await?,
    );
    let (few, all) = (FEW / PAGE, count / PAGE);
    for (name, in_large, in_small) in [
        ("keys", Load::Keys(all), Load::Keys(few)),
        ("answers of any actors", Load::Answers(all), Load::Answers(few)),
        ("answers of a hot set", Load::Answers(few), Load::Answers(few)),
    ] {
        // Fills the caches, as far as this load can.
        rate(&large, in_large, 2, time).await?;
        rate(&small, in_small, 2, time).await?;
        let (mut micros, mut ratios) = (Vec::new(), Vec::new());
        for _ in 0..options.rounds {
            let pages = rate(&large, in_large, 1, time).await?;
            ratios.push(rate(&small, in_small, 1, time).await? / pages);
            micros.push(1e6 / pages);
        }
        finding(
            &format!("a page of {PAGE} {name} among {}", grouped(count)),
            &format!(
                "{} µs: {} times that among {}",
                summary(&micros),
                summary(&ratios),
                grouped(FEW)
            ),
        );
        println!("  target 2");
    }
    Ok(())
}
