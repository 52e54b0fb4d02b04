//! Transactions: appends to a long and to a short ledger, and transfers with and without the cache.

use super::{
    accounts::{Totals, WithTotals, key, two_keys},
    bulk::{call_each, noise},
    disk::measure,
    replicas::Replicas,
};
use crate::{
    findings::{finding, grouped, summary},
    group::{said, seconds},
    options::Disk,
};
use std::sync::{
    Arc,
    atomic::{AtomicU64, Ordering::Relaxed},
};
use tempfile::TempDir;
use vsr_actor::actors::prelude::*;
use vsr_benches::{
    callers::{self, Caller},
    deployment::Fallible,
};

const CALLERS: usize = 256;
const SHORT_LEDGER_LINES: u64 = 1000;

/// Few enough that the warm-up of each round brings them back into the cache.
const HOT_ACCOUNTS: u64 = 1000;

/// Makes an account about 130 bytes long, like the other actors on disk.
const OWNER_BYTES: usize = 110;

/// So much that no transfer is refused.
const OPENING_CENTS: u64 = 1_000_000_000;

#[derive(Debug, clap::Args)]
pub(crate) struct Options {
    /// Number of lines in the long ledger before the first round.
    #[arg(long, default_value_t = 1_000_000)]
    lines: u64,
    /// Number of accounts that are used in turn. It must be far above the 200 000 that the cache holds.
    #[arg(long, default_value_t = 2_000_000, value_parser = clap::value_parser!(u64).range(2..))]
    accounts: u64,
    /// Number of interleaved rounds.
    #[arg(long, default_value_t = 7)]
    rounds: usize,
    /// Duration of each measurement.
    #[arg(long, default_value_t = 3.0)]
    seconds: f64,
    #[command(flatten)]
    disk: Disk,
}

pub(super) type Books = Actors<(Ledger, Line, Account)>;

#[derive(Default, Serialize, Deserialize)]
pub(super) struct Ledger {
    lines: u64,
    cents: u64,
}

#[vsr_actor::actor(name = "ledger")]
impl Ledger {
    #[transaction]
    fn append(&mut self, tx: &mut Transaction<Self>, cents: u64) -> Result<(), String> {
        self.lines += 1;
        self.cents = self.cents.checked_add(cents).ok_or("too much money")?;

        let line = format!("{}/{}", tx.key(), self.lines);
        tx.invoke(&line, Record { cents, balance: self.cents });
        Ok(())
    }
}

#[derive(Default, Serialize, Deserialize)]
pub(super) struct Line {
    cents: u64,
    balance: u64,
}

#[vsr_actor::actor(name = "line")]
impl Line {
    #[message]
    fn record(&mut self, cents: u64, balance: u64) {
        *self = Self { cents, balance };
    }
}

#[derive(Default, Serialize, Deserialize)]
pub(super) struct Account {
    cents: u64,
    owner: String,
}

#[vsr_actor::actor(name = "account")]
impl Account {
    #[message]
    fn open(&mut self, owner: String) {
        *self = Self { cents: OPENING_CENTS, owner };
    }

    #[message]
    fn deposit(&mut self, cents: u64) {
        self.cents += cents;
    }

    #[transaction]
    fn pay(&mut self, tx: &mut Transaction<Self>, to: String, cents: u64) -> Result<(), String> {
        self.cents = self.cents.checked_sub(cents).ok_or("not enough money")?;
        tx.invoke(&to, Deposit { cents });
        Ok(())
    }
}

impl WithTotals for Books {
    const NAME: &str = "books";

    /// Reads no actor, because that would block the replica for minutes.
    fn totals(&self) -> Totals {
        let stats = self.stats();
        Totals::after_deposits(stats.actors.values().sum(), stats.messages_total)
    }
}

#[derive(Clone, Copy)]
enum Load {
    /// Appends to one ledger until it has this many lines, and then begins the next.
    Appends {
        lines_max: u64,
    },
    RandomTransfers {
        accounts: u64,
    },
    /// Uses the accounts in the order of their creation, so that the next is always the least recently used.
    ColdTransfers {
        accounts: u64,
    },
}

#[derive(Clone)]
struct Clerk {
    system: ActorSystem,
    load: Load,
    /// Counts the calls of all clones.
    calls: Arc<AtomicU64>,
}

impl Clerk {
    fn calls(&self) -> u64 {
        self.calls.load(Relaxed)
    }

    async fn append(&self, ledger: u64) -> Result<(), String> {
        let ledger = self.system.actor::<Ledger>(key(ledger));
        ledger.invoke(Append { cents: 1 }).await.map_err(said)?
    }

    async fn pay(&self, (from, to): (String, String)) -> Result<(), String> {
        self.system.actor::<Account>(from).invoke(Pay { to, cents: 1 }).await.map_err(said)?
    }
}

impl Caller for Clerk {
    async fn call(&mut self, random: u64) -> Result<(), String> {
        let number = self.calls.fetch_add(1, Relaxed);

        match self.load {
            Load::Appends { lines_max } => self.append(number / lines_max).await,
            Load::RandomTransfers { accounts } => self.pay(two_keys(random, accounts)).await,
            Load::ColdTransfers { accounts } => {
                let keys = [2 * number, 2 * number + 1].map(|turn| cold_key(turn % accounts));
                self.pay(keys.into()).await
            }
        }
    }
}

/// Scatters the keys, so that consecutive accounts do not share a block on disk.
fn cold_key(number: u64) -> String {
    format!("{:016x}", number.wrapping_mul(0x9e37_79b9_7f4a_7c15))
}

struct Group {
    replicas: Replicas<Books>,
    system: ActorSystem,
    // Last, so that the backups have ended before it is removed.
    _directory: TempDir,
}

impl Group {
    async fn start(disk: &Disk) -> Fallible<Self> {
        let directory = disk.fresh()?;
        let replicas = Replicas::start(directory.path()).await?;
        Ok(Self { system: ActorSystem::new(replicas.client()), replicas, _directory: directory })
    }

    fn clerk(&self, load: Load) -> Clerk {
        Clerk { system: self.system.clone(), load, calls: Arc::default() }
    }

    /// Ignores refusals, because [`Self::finish`] counts the lines.
    async fn fill_ledger(&self, lines: u64) -> Fallible<()> {
        call_each(&self.system, 0..lines, |system, _| async move {
            system.actor::<Ledger>(key(0)).invoke(Append { cents: 1 }).await.map(drop)
        })
        .await
    }

    async fn open_accounts(&self, count: u64, key_of: fn(u64) -> String) -> Fallible<()> {
        call_each(&self.system, 0..count, |system, number| async move {
            let owner = noise(number, OWNER_BYTES);
            system.actor::<Account>(key_of(number)).invoke(Open { owner }).await
        })
        .await
    }

    /// Returns the calls per second, once the group is idle again.
    async fn rate(&mut self, clerk: &Clerk, options: &Options) -> Fallible<f64> {
        let time = seconds(options.seconds)?;
        let (figures, _) = callers::run_for(vec![clerk.clone(); CALLERS], time).await?;

        self.replicas.settle().await?;
        Ok(figures.operations as f64 / figures.seconds)
    }

    /// Checks that every replica has this many actors and has handled this many messages, and stops the group.
    async fn finish(mut self, actors: u64, messages: u64) -> Fallible<()> {
        self.replicas.check(Totals::after_deposits(actors, messages)).await?;
        self.replicas.primary().shutdown().await?;
        Ok(())
    }
}

/// Opens the accounts, and returns a caller that makes transfers between random ones.
pub(super) async fn payer(system: ActorSystem, accounts: u64) -> Fallible<impl Caller + Clone> {
    call_each(&system, 0..accounts, |system, number| async move {
        system.actor::<Account>(key(number)).invoke(Open { owner: String::new() }).await
    })
    .await?;
    Ok(Clerk { system, load: Load::RandomTransfers { accounts }, calls: Arc::default() })
}

pub(crate) fn run(options: &Options) -> Fallible<()> {
    measure(async {
        ledgers(options).await?;
        transfers(options).await
    })
}

async fn ledgers(options: &Options) -> Fallible<()> {
    let mut group = Group::start(&options.disk).await?;
    let clerk = group.clerk(Load::Appends { lines_max: u64::MAX });
    group.fill_ledger(options.lines).await?;
    group.replicas.settle().await?;

    let mut long_rates = Vec::new();
    let mut short_rates = Vec::new();
    for _ in 0..options.rounds {
        long_rates.push(group.rate(&clerk, options).await?);
        short_rates.push(rate_of_short_ledgers(options).await?);
    }

    let lines = options.lines + clerk.calls();
    let health = group.replicas.health()?;
    group.finish(1 + lines, 2 * lines).await?;

    let short = format!("at most {} lines", grouped(SHORT_LEDGER_LINES));
    let long = format!("{} to {} lines", grouped(options.lines), grouped(lines));
    finding(&format!("appends to a ledger of {short}, a second"), &summary(&short_rates));
    finding(&format!("appends to a ledger of {long}, a second"), &summary(&long_rates));
    finding("the long ledger ÷ the short one", &ratios(&long_rates, &short_rates));
    println!("  target 0.7; {health}");
    Ok(())
}

/// Uses a new group, so that the lines of earlier rounds and of the long ledger do not slow down the short ones.
async fn rate_of_short_ledgers(options: &Options) -> Fallible<f64> {
    let mut group = Group::start(&options.disk).await?;
    let clerk = group.clerk(Load::Appends { lines_max: SHORT_LEDGER_LINES });
    let rate = group.rate(&clerk, options).await?;

    let lines = clerk.calls();
    group.finish(lines.div_ceil(SHORT_LEDGER_LINES) + lines, 2 * lines).await?;
    println!("a group with short ledgers has ended with {} lines in all", grouped(lines));
    Ok(rate)
}

async fn transfers(options: &Options) -> Fallible<()> {
    let mut group = Group::start(&options.disk).await?;
    group.open_accounts(options.accounts, cold_key).await?;
    group.open_accounts(HOT_ACCOUNTS, key).await?;
    group.replicas.settle().await?;

    let hot = group.clerk(Load::RandomTransfers { accounts: HOT_ACCOUNTS });
    let cold = group.clerk(Load::ColdTransfers { accounts: options.accounts });
    let mut hot_rates = Vec::new();
    let mut cold_rates = Vec::new();
    for _ in 0..options.rounds {
        hot_rates.push(group.rate(&hot, options).await?);
        cold_rates.push(group.rate(&cold, options).await?);
    }

    let accounts = options.accounts + HOT_ACCOUNTS;
    let health = group.replicas.health()?;
    group.finish(accounts, accounts + 2 * (hot.calls() + cold.calls())).await?;

    finding(
        &format!("transfers among {} cached accounts, a second", grouped(HOT_ACCOUNTS)),
        &summary(&hot_rates),
    );
    finding(
        &format!("transfers among {} uncached accounts, a second", grouped(options.accounts)),
        &summary(&cold_rates),
    );
    finding("uncached ÷ cached", &ratios(&cold_rates, &hot_rates));
    println!("  {health}");
    Ok(())
}

/// Summarises the ratios within each round.
fn ratios(rates: &[f64], baselines: &[f64]) -> String {
    summary(&Vec::from_iter(rates.iter().zip(baselines).map(|(rate, baseline)| rate / baseline)))
}
