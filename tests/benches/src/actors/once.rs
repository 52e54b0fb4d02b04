//! One measurement on a new group.

use super::{
    accounts::{Plain, PlainCustomer, Totals, WithTotals},
    bank::{Action, Bank, Customer, Watchers},
    carts::{Carts, Onlooker, Visitor},
    documents::{Documents, Reader},
    effects::{Mailer, Payer, Shops},
    measurement::{Options, Subject, named, wait},
    replicas::Replicas,
    restate,
    transactions::{self, Books},
    workflows::{self, STEPS},
};
use crate::{
    child,
    group::{Figures, said, seconds},
};
use std::time::{Duration, Instant, SystemTime};
use tokio::{runtime::Runtime, task::JoinSet};
use vsr_actor::{
    Handle,
    actors::{ActorSystem, Stats},
};
use vsr_benches::{
    callers::{self, Caller, WARM_UP, warm_up_for},
    deployment::Fallible,
    results::median,
};

/// The number of concurrent calls while the accounts are created.
const CREATORS: u64 = 1024;
/// The limit for a snapshot, for all timers to fire, and for the queue to drain. It is far above the targets,
/// so that a missed target still has a figure.
const PATIENCE: Duration = Duration::from_secs(180);

/// Measures once, checks the result on every replica, and prints the figures.
pub(crate) fn run(options: &Options) -> Fallible<()> {
    // Not spawned: questions to the backups block, and must not hold up a worker thread.
    let figures = Runtime::new()?.block_on(async {
        match options.subject {
            Subject::Plain => plain(options).await,
            Subject::Calls => calls(options, Action::Deposit, options.clients).await,
            Subject::OneCall => calls(options, Action::Deposit, 1).await,
            Subject::KeyedCalls => calls(options, Action::DepositOnce, options.clients).await,
            Subject::Transactions => transactions(options).await,
            Subject::Transfers => transfers(options).await,
            Subject::Large => large(options).await,
            Subject::TenItems => structured(options, 10).await,
            Subject::HundredItems => structured(options, 100).await,
            Subject::ReadsBesideItems => reads_beside_items(options).await,
            Subject::Workflows => workflows(options, options.clients).await,
            Subject::OneWorkflow => workflows(options, 1).await,
            Subject::Scale => scale(options).await,
            Subject::Timers => timers(options).await,
            Subject::Events => events(options).await,
            Subject::Effects => effects(options, options.clients, 0).await,
            Subject::OneEffect => effects(options, 1, 0).await,
            Subject::Outage => effects(options, options.clients, 100_000).await,
            Subject::RestateCalls | Subject::RestateTransfers | Subject::RestateWorkflows => {
                restate::measure(options).await
            }
        }
    })?;
    Ok(child::tell(&figures)?)
}

async fn plain(options: &Options) -> Fallible<Figures> {
    let (accounts, time) = (options.accounts, seconds(options.seconds)?);
    let mut replicas = Replicas::<Plain>::start(&options.directory).await?;
    let customer = PlainCustomer { client: replicas.client(), accounts };
    call_each(&customer, accounts).await?;
    let customers = vec![customer; options.clients];
    let (figures, calls) = load_for(&mut replicas, customers, time).await?;
    finish(replicas, figures, Totals::after_deposits(accounts, accounts + calls)).await
}

async fn calls(options: &Options, action: Action, callers: usize) -> Fallible<Figures> {
    let (accounts, time) = (options.accounts, seconds(options.seconds)?);
    let (mut replicas, customer) = start_bank(options, Action::Deposit).await?;
    let customers = vec![Customer { action, ..customer }; callers];
    let (figures, calls) = load_for(&mut replicas, customers, time).await?;
    finish(replicas, figures, Totals::after_deposits(accounts, accounts + calls)).await
}

async fn transfers(options: &Options) -> Fallible<Figures> {
    let (accounts, time) = (options.accounts, seconds(options.seconds)?);
    let (mut replicas, customer) = start_bank(options, Action::Deposit).await?;
    let system = customer.system.clone();
    let mut backlog = 0;
    let measurement = async |_: &mut _| {
        let before = system.stats().await.map_err(said)?.queued_messages;
        tokio::time::sleep(time).await;
        backlog = system.stats().await.map_err(said)?.queued_messages.saturating_sub(before);
        Ok(())
    };
    let payers = vec![Customer { action: Action::Transfer, ..customer }; options.clients];
    let (mut figures, transfers) =
        load(&mut replicas, payers, warm_up_for(time), measurement).await?;
    // The reply confirms only the debit. A transfer is complete when its deposit has left the queue.
    let completed = figures["operations"] - backlog as f64;
    figures.insert("operations_per_second".to_owned(), completed / figures["measured_seconds"]);
    figures.insert("operations".to_owned(), completed);
    wait_for(&system, "the queue has not drained", |stats| stats.queued_messages == 0).await?;
    let expected =
        Totals { changes: accounts + 2 * transfers, ..Totals::after_deposits(accounts, accounts) };
    finish(replicas, figures, expected).await
}

async fn transactions(options: &Options) -> Fallible<Figures> {
    let accounts = options.accounts;
    let time = seconds(options.seconds)?;
    let mut replicas = Replicas::<Books>::start(&options.directory).await?;
    let payer = transactions::payer(ActorSystem::new(replicas.client()), accounts).await?;

    let (figures, transfers) = load_for(&mut replicas, vec![payer; options.clients], time).await?;
    finish(replicas, figures, Totals::after_deposits(accounts, accounts + 2 * transfers)).await
}

async fn workflows(options: &Options, callers: usize) -> Fallible<Figures> {
    let time = seconds(options.seconds)?;
    let mut group = workflows::Group::start(&options.directory, STEPS).await?;

    let starters = vec![group.starter.clone(); callers];
    let (figures, count) = load_for(&mut group.replicas, starters, time).await?;
    finish(group.replicas, figures, Totals::after_deposits(count, count)).await
}

async fn large(options: &Options) -> Fallible<Figures> {
    let (documents, time) = (options.accounts, seconds(options.seconds)?);
    let mut replicas = Replicas::<Documents>::start(&options.directory).await?;
    let reader = Reader { system: ActorSystem::new(replicas.client()), documents };
    call_each(&reader, documents).await?;
    let readers = vec![reader; options.clients];
    let (figures, calls) = load_for(&mut replicas, readers, time).await?;
    finish(replicas, figures, Totals::after_deposits(documents, documents + calls)).await
}

async fn structured(options: &Options, items: u64) -> Fallible<Figures> {
    let carts = options.accounts;
    let time = seconds(options.seconds)?;
    let (mut replicas, visitor) = start_carts(options, items).await?;

    let visitors = vec![visitor; options.clients];
    let (figures, calls) = load_for(&mut replicas, visitors, time).await?;
    finish(replicas, figures, Totals::after_deposits(carts * items, carts + calls)).await
}

/// Measures one reader, while the callers keep the handlers busy with actors of 100 items.
async fn reads_beside_items(options: &Options) -> Fallible<Figures> {
    const ITEMS: u64 = 100;

    let carts = options.accounts;
    let time = seconds(options.seconds)?;
    let (replicas, visitor) = start_carts(options, ITEMS).await?;

    let reading = callers::run_for(vec![Onlooker(visitor.system.clone())], time);
    let calling = callers::run_for(vec![visitor; options.clients], time);
    let ((reads, _), (_, calls)) = tokio::try_join!(reading, calling)?;
    finish(replicas, named(&reads), Totals::after_deposits(carts * ITEMS, carts + calls)).await
}

/// Starts a group with filled carts, and returns a visitor who adds nothing to them.
async fn start_carts(options: &Options, items: u64) -> Fallible<(Replicas<Carts>, Visitor)> {
    let carts = options.accounts;
    let replicas = Replicas::<Carts>::start(&options.directory).await?;
    let buyer = Visitor { system: ActorSystem::new(replicas.client()), carts, new_items: items };
    call_each(&buyer, carts).await?;
    Ok((replicas, Visitor { new_items: 0, ..buyer }))
}

/// Measures until every replica has begun and completed a snapshot, so that the throughput includes its cost.
async fn scale(options: &Options) -> Fallible<Figures> {
    let (accounts, time) = (options.accounts, seconds(options.seconds)?);
    let tomorrow = SystemTime::now() + Duration::from_secs(24 * 3600);
    let (mut replicas, customer) = start_bank(options, Action::RemindAt(tomorrow)).await?;
    require_timers(&customer).await?;
    let filled = replicas.samples()?;

    let mut resident: [Vec<f64>; 3] = Default::default();
    let mut snapshots: [Vec<u64>; 3] = Default::default();
    let measurement = async |replicas: &mut Replicas<Bank>| {
        let (begun, first) = (Instant::now(), replicas.samples().map_err(said)?);
        while begun.elapsed() < time || snapshots.iter().any(Vec::is_empty) {
            if begun.elapsed() > time + PATIENCE {
                return Err(format!(
                    "a replica took no snapshot under load in {:.0?}",
                    begun.elapsed()
                ));
            }
            tokio::time::sleep(Duration::from_millis(100)).await;
            for (index, sample) in replicas.samples().map_err(said)?.into_iter().enumerate() {
                resident[index].push(sample.resident_mib);
                if sample.snapshot > *snapshots[index].last().unwrap_or(&first[index].applied) {
                    snapshots[index].push(sample.snapshot);
                }
            }
        }
        Ok(())
    };
    let customers = vec![Customer { action: Action::Deposit, ..customer }; options.clients];
    let (mut figures, calls) =
        load(&mut replicas, customers, warm_up_for(time), measurement).await?;

    let memory = [
        ("filled_mib", filled.map(|it| it.resident_mib)),
        ("steady_mib", resident.map(median)),
        ("peak_mib", replicas.samples()?.map(|it| it.peak_mib)),
    ];
    for (name, [first, second, third]) in memory {
        figures.insert(name.to_owned(), first.max(second).max(third));
        // Only the primary's process also has the callers and their client.
        figures.insert(format!("primary_{name}"), first);
        figures.insert(format!("backup_{name}"), second.max(third));
    }
    figures
        .insert("snapshots".to_owned(), snapshots.iter().map(Vec::len).min().unwrap_or(0) as f64);
    finish(replicas, figures, Totals::after_deposits(accounts, calls)).await
}

/// Measures from the instant at which the timers are due until the last one has fired.
async fn timers(options: &Options) -> Fallible<Figures> {
    let (accounts, begun) = (options.accounts, Instant::now());
    let (mut replicas, customer) = start_bank(options, Action::Deposit).await?;
    // Setting the timers takes about as long as creating the accounts did.
    let due = SystemTime::now() + 3 * begun.elapsed() + Duration::from_secs(1);
    let until_due = || {
        let late = "the timers were due before all were set; repeat the run on an idle machine";
        due.duration_since(SystemTime::now()).map_err(|_| late)
    };
    call_each(&Customer { action: Action::RemindAt(due), ..customer.clone() }, accounts).await?;
    until_due()?;
    require_timers(&customer).await?;
    tokio::time::sleep(until_due()?.saturating_sub(WARM_UP)).await;

    let (system, mut all_fired) = (customer.system.clone(), Duration::ZERO);
    let measurement = async |_: &mut _| {
        wait_for(&system, "timers have not fired", |stats| stats.timers == 0).await?;
        all_fired = due.elapsed().map_err(|_| "the timers fired early")?;
        Ok(())
    };
    let customers = vec![customer; options.clients];
    let (mut figures, calls) = load(&mut replicas, customers, until_due()?, measurement).await?;
    figures.insert("all_fired_seconds".to_owned(), all_fired.as_secs_f64());
    let expected =
        Totals { reminders: accounts, ..Totals::after_deposits(accounts, accounts + calls) };
    finish(replicas, figures, expected).await
}

async fn events(options: &Options) -> Fallible<Figures> {
    let (accounts, time) = (options.accounts, seconds(options.seconds)?);
    if options.watchers > accounts {
        return Err(
            "each watcher needs its own account: lower --watchers or raise --accounts".into()
        );
    }
    let (mut replicas, customer) = start_bank(options, Action::DepositAndPublish).await?;
    let system = customer.system.clone();
    let mut watchers = Watchers::start(&system, options.watchers).await?;
    // A watcher may read its first event by itself, and subscribes after that. Starting is not measured.
    let mut earlier = 0;
    for _ in 0..2 {
        call_each(&customer, options.watchers).await?;
        earlier = watchers.catch_up(&system).await?;
    }

    let customers = vec![customer; options.clients];
    let (mut figures, calls) = load_for(&mut replicas, customers, time).await?;
    let stopped = Instant::now();
    figures.insert("events".to_owned(), (watchers.catch_up(&system).await? - earlier) as f64);
    // A long time would mean that the watchers were cheap only because they fell behind.
    figures.insert("settled_ms".to_owned(), stopped.elapsed().as_secs_f64() * 1e3);
    finish(
        replicas,
        figures,
        Totals::after_deposits(accounts, accounts + 2 * options.watchers + calls),
    )
    .await
}

async fn effects(options: &Options, callers: usize, failing: u64) -> Fallible<Figures> {
    let (time, mut replicas) =
        (seconds(options.seconds)?, Replicas::<Shops>::start(&options.directory).await?);
    let system = ActorSystem::new(replicas.client());
    let (payer, effects) = Payer::new(system.clone(), options.accounts);
    tokio::spawn(effects.run(replicas.primary()));
    call_each(&Mailer(system.clone()), failing).await?;
    let (figures, calls) = load_for(&mut replicas, vec![payer; callers], time).await?;
    wait_for(&system, "payouts have no result", |stats| {
        stats.pending_effects + stats.queued_messages == failing
    })
    .await?;
    finish(replicas, figures, Totals::after_deposits(0, calls)).await
}

/// Like [`load`], for a fixed time after its warm-up.
async fn load_for<M: WithTotals>(
    replicas: &mut Replicas<M>,
    callers: Vec<impl Caller>,
    time: Duration,
) -> Fallible<(Figures, u64)> {
    load(replicas, callers, warm_up_for(time), async |_| wait(time).await).await
}

/// Runs the callers until `measurement` completes. Returns their figures and the number of all their calls.
async fn load<M: WithTotals>(
    replicas: &mut Replicas<M>,
    callers: Vec<impl Caller>,
    warm_up: Duration,
    measurement: impl AsyncFnOnce(&mut Replicas<M>) -> Result<(), String>,
) -> Fallible<(Figures, u64)> {
    let before = replicas.cpu_seconds()?;
    let primary = replicas.primary();
    let mut checkpoints = 0;
    let counted = async {
        tokio::select! {
            result = measurement(replicas) => result,
            never = count_checkpoints(&primary, &mut checkpoints) => match never {},
        }
    };
    let (figures, calls) = callers::run_during(callers, warm_up, counted, None).await?;

    let mut figures = named(&figures);
    figures.insert("checkpoints".to_owned(), f64::from(checkpoints));
    figures.insert("cpu_us".to_owned(), (replicas.cpu_seconds()? - before) * 1e6 / calls as f64);
    Ok((figures, calls))
}

/// Counts the checkpoints or snapshots that a replica completes, until it is dropped.
async fn count_checkpoints<M: WithTotals>(replica: &Handle<M>, count: &mut u32) -> ! {
    let mut latest = replica.status().protocol.snapshot;
    loop {
        tokio::time::sleep(Duration::from_millis(50)).await;
        let snapshot = replica.status().protocol.snapshot;
        *count += u32::from(snapshot != latest);
        latest = snapshot;
    }
}

/// Starts a group of actors, and creates each account with `action`.
async fn start_bank(options: &Options, action: Action) -> Fallible<(Replicas<Bank>, Customer)> {
    let replicas = Replicas::<Bank>::start(&options.directory).await?;
    let customer = Customer {
        system: ActorSystem::new(replicas.client()),
        accounts: options.accounts,
        action,
    };
    call_each(&customer, options.accounts).await?;
    Ok((replicas, customer))
}

async fn require_timers(Customer { system, accounts, .. }: &Customer) -> Fallible<()> {
    let timers = system.stats().await?.timers;
    if timers == *accounts {
        Ok(())
    } else {
        Err(format!("{accounts} accounts have {timers} timers").into())
    }
}

async fn wait_for(
    system: &ActorSystem,
    failure: &str,
    is_done: impl Fn(&Stats) -> bool,
) -> Result<(), String> {
    let begun = Instant::now();
    while !is_done(&system.stats().await.map_err(said)?) {
        if begun.elapsed() > PATIENCE {
            return Err(format!("{failure} after {PATIENCE:?}"));
        }
        tokio::time::sleep(Duration::from_millis(10)).await;
    }
    Ok(())
}

/// Makes one call to each account.
async fn call_each(caller: &(impl Caller + Clone), accounts: u64) -> Fallible<()> {
    let mut tasks = JoinSet::new();
    for first in 0..CREATORS {
        let mut caller = caller.clone();
        tasks.spawn(async move {
            for account in (first..accounts).step_by(CREATORS as usize) {
                caller.call(account).await?;
            }
            Ok::<_, String>(())
        });
    }
    while let Some(ended) = tasks.join_next().await {
        ended??;
    }
    Ok(())
}

/// Adds the view changes to the figures, and checks the totals.
async fn finish<M: WithTotals>(
    mut replicas: Replicas<M>,
    mut figures: Figures,
    expected: Totals,
) -> Fallible<Figures> {
    // Before the check, which can block a replica long enough to change the view.
    let view_changes = replicas.samples()?.iter().map(|it| it.view_changes).max().unwrap_or(0);
    figures.insert("view_changes".to_owned(), view_changes as f64);
    replicas.check(expected).await?;
    Ok(figures)
}
