//! Durable actors as they are deployed: three processes, TCP, a log on disk and default settings.
//!
//! Each measurement starts a new group. The callers and watchers run in the primary's process.

mod accounts;
pub(crate) mod ageing;
mod backup;
mod bank;
pub(crate) mod bulk;
mod carts;
pub(crate) mod disk;
mod documents;
mod effects;
pub(crate) mod export;
pub(crate) mod gateway;
pub(crate) mod indexes;
pub(crate) mod measurement;
pub(crate) mod migration;
pub(crate) mod once;
mod replicas;
mod report;
mod restate;
pub(crate) mod restore;
pub(crate) mod rewrite;
pub(crate) mod stuck;
pub(crate) mod transactions;
pub(crate) mod verify;
pub(crate) mod workflows;

use crate::{child, options::Places};
use measurement::{Restate, Subject};
use std::{
    path::{Path, PathBuf},
    process::Command,
};
use vsr_benches::{
    archiving::{ARCHIVED, ARCHIVED_FIRST},
    results::{Machine, Measured, Results},
};

pub(crate) use backup::{Backup, backup};

#[derive(Clone, Copy, Debug, PartialEq, Eq, clap::ValueEnum)]
enum Mode {
    /// A plain state machine, calls to actors without and with idempotency keys, transfers with a message and in a
    /// transaction, and calls to actors with a text of 10 KB, with 10 items and with 100.
    Calls,
    /// The latency of one caller of actors, of one caller of workflows, and of one reader beside slow handlers.
    Waits,
    /// Workflows of three steps, to compare two builds. The command `workflows` measures more.
    Workflows,
    /// Memory, snapshots and throughput with millions of actors that have a timer each.
    Scale,
    /// Timers that are all due at one instant.
    Timers,
    /// Calls that publish an event, with and without watchers: to all accounts, and only to watched ones.
    Watchers,
    /// Effects from their call to the start of their attempt: for many callers, for one, and while 100 000 effects of
    /// another type keep failing.
    Effects,
    /// Transfers with and without an archive, and effects and workflows with and without waiting for it.
    Archive,
    /// Calls and transfers against Restate, if it is installed. It runs in a network namespace with only
    /// loopback, which needs `unshare` and `ip`.
    Restate,
}

#[derive(Debug, clap::Args)]
pub(crate) struct Options {
    /// The modes to run.
    #[arg(
        long,
        value_enum,
        value_delimiter = ',',
        default_value = "calls,waits,scale,timers,watchers,effects,restate"
    )]
    modes: Vec<Mode>,
    /// Number of rounds of the modes that have no option for that.
    #[arg(long, default_value_t = 5)]
    rounds: usize,
    /// Duration of each measurement, after a warm-up of a quarter of that. 100 000 actors take a checkpoint
    /// about every 650 000 operations. `timers` ends with the last timer instead.
    #[arg(long, default_value_t = 30.0)]
    seconds: f64,
    /// Number of concurrent callers.
    #[arg(long, default_value_t = 256)]
    clients: usize,
    /// Number of accounts in `calls`, `watchers` and `restate`.
    #[arg(long, default_value_t = 100_000)]
    accounts: u64,
    /// Number of actors with a text or with items in `calls`.
    #[arg(long, default_value_t = 5_000)]
    large_actors: u64,
    /// Numbers of accounts in `scale`. The first is the baseline.
    #[arg(long, value_delimiter = ',', default_values_t = [1_000_000, 5_000_000])]
    scale: Vec<u64>,
    /// Number of rounds of `scale`.
    #[arg(long, default_value_t = 1)]
    scale_rounds: usize,
    /// Shortest duration of each measurement in `scale`. It continues until every replica has begun and
    /// completed a snapshot.
    #[arg(long, default_value_t = 15.0)]
    scale_seconds: f64,
    /// Number of timers in `timers`, each of a different account.
    #[arg(long, default_value_t = 100_000)]
    timers: u64,
    /// Number of rounds of `timers`.
    #[arg(long, default_value_t = 3)]
    timer_rounds: usize,
    /// Number of watchers, each of a different account.
    #[arg(long, default_value_t = 10_000, value_parser = clap::value_parser!(u64).range(2..))]
    watchers: u64,
    /// Number of rounds of `restate`.
    #[arg(long, default_value_t = 2)]
    restate_rounds: usize,
    /// Duration of each measurement of Restate, whose calls take longer.
    #[arg(long, default_value_t = 30.0)]
    restate_seconds: f64,
    /// Compare this project with another build of it, and not with Restate: the path of that build's
    /// `vsr-benches` binary.
    #[arg(long)]
    against: Option<PathBuf>,
    #[command(flatten)]
    restate: Restate,
    #[command(flatten)]
    places: Places,
}

/// One row of a mode's table.
#[derive(Clone, Debug)]
struct Case {
    name: String,
    subject: Subject,
    accounts: u64,
    watchers: u64,
    /// The name of the group's directory, which selects its archive.
    place: &'static str,
    /// The binary that measures it, if that is not the current one.
    program: Option<PathBuf>,
}

impl Mode {
    fn name(self) -> &'static str {
        match self {
            Self::Calls => "calls",
            Self::Waits => "waits",
            Self::Workflows => "workflows",
            Self::Scale => "scale",
            Self::Timers => "timers",
            Self::Watchers => "watchers",
            Self::Effects => "effects",
            Self::Archive => "archive",
            Self::Restate => "restate",
        }
    }
}

impl Options {
    /// Returns the number of rounds and the cases of a mode.
    fn plan(&self, mode: Mode) -> (usize, Vec<Case>) {
        let case = |name: &str, subject| Case {
            name: name.to_owned(),
            subject,
            accounts: self.accounts,
            watchers: 0,
            place: "",
            program: None,
        };
        let large = |name, subject| Case { accounts: self.large_actors, ..case(name, subject) };
        let calls = case("actor calls", Subject::Calls);
        let transfers = case("actor transfers", Subject::Transfers);
        let transactions = case("transactions", Subject::Transactions);

        match mode {
            Mode::Calls => {
                let cases = vec![
                    case("plain state machine", Subject::Plain),
                    calls,
                    transfers,
                    transactions,
                    case("calls with idempotency keys", Subject::KeyedCalls),
                    large("actors with a text of 10 KB", Subject::Large),
                    large("actors with 10 items", Subject::TenItems),
                    large("actors with 100 items", Subject::HundredItems),
                ];
                (self.rounds, cases)
            }
            Mode::Waits => {
                let cases = vec![
                    large("calls of one caller", Subject::OneCall),
                    case("workflows of one caller", Subject::OneWorkflow),
                    large("reads beside calls to actors with 100 items", Subject::ReadsBesideItems),
                ];
                (self.rounds, cases)
            }
            Mode::Workflows => {
                (self.rounds, vec![case("workflows of three steps", Subject::Workflows)])
            }
            Mode::Scale => {
                let sized = |&accounts| Case {
                    accounts,
                    ..case(&format!("{accounts} actors"), Subject::Scale)
                };
                (self.scale_rounds, self.scale.iter().map(sized).collect())
            }
            Mode::Timers => {
                let timers = case(&format!("{} timers", self.timers), Subject::Timers);
                (self.timer_rounds, vec![Case { accounts: self.timers, ..timers }])
            }
            Mode::Watchers => {
                let sized = |accounts, watchers| Case {
                    accounts,
                    watchers,
                    ..case(&format!("{watchers} of {accounts} watched"), Subject::Events)
                };
                let mut sizes = vec![self.accounts, self.watchers];
                sizes.dedup();
                let pair = |accounts| [sized(accounts, 0), sized(accounts, self.watchers)];
                (self.rounds, sizes.into_iter().flat_map(pair).collect())
            }
            Mode::Effects => {
                let alone = case("effects of one caller", Subject::OneEffect);
                (
                    self.rounds,
                    vec![
                        case("effects", Subject::Effects),
                        alone,
                        case("effects beside an outage", Subject::Outage),
                    ],
                )
            }
            Mode::Archive => {
                let placed = |name, subject, place| Case { place, ..case(name, subject) };
                let cases = vec![
                    transfers,
                    placed("actor transfers with an archive", Subject::Transfers, ARCHIVED),
                    placed("effects of one caller", Subject::OneEffect, ARCHIVED),
                    placed("effects of one caller that wait", Subject::OneEffect, ARCHIVED_FIRST),
                    placed("workflows of three steps", Subject::Workflows, ARCHIVED),
                    placed(
                        "workflows of three steps that wait",
                        Subject::Workflows,
                        ARCHIVED_FIRST,
                    ),
                ];
                (self.rounds, cases)
            }
            Mode::Restate => {
                let their_calls = case("Restate calls", Subject::RestateCalls);
                let their_transfers = case("Restate transfers", Subject::RestateTransfers);
                (
                    self.restate_rounds,
                    vec![their_calls, calls, their_transfers, transfers, transactions],
                )
            }
        }
    }

    /// Returns the same case for the other build, if there is one and it knows the subject.
    fn counterpart(&self, case: &Case) -> Option<Case> {
        let program = self.against.clone().filter(|program| knows(program, case.subject))?;
        let name = format!("{}, other build", case.name);
        Some(Case { name, program: Some(program), ..case.clone() })
    }

    /// Measures a case in a new process.
    fn measure(&self, mode: Mode, case: &Case, round: usize) -> Result<Measured, String> {
        let is_restate = matches!(case.subject, Subject::RestateCalls | Subject::RestateTransfers);
        let seconds = match case.subject {
            _ if is_restate => self.restate_seconds,
            Subject::Scale => self.scale_seconds,
            _ => self.seconds,
        };
        let parameters = [
            ("subject", case.subject.name()),
            ("accounts", case.accounts.to_string()),
            ("watchers", case.watchers.to_string()),
            ("clients", self.clients.to_string()),
            ("seconds", seconds.to_string()),
        ];
        let directory = self.places.disk.fresh()?;
        let place = directory.path().join(case.place);
        let mut arguments =
            vec!["actors-once".to_owned(), format!("--directory={}", place.display())];
        arguments.extend(parameters.iter().map(|(name, value)| format!("--{name}={value}")));
        let figures = match &case.program {
            Some(program) => child::figures_of(program, &arguments)?,
            None if is_restate => self.restate.figures(arguments)?,
            None => child::figures(&arguments)?,
        };
        let parameters = parameters.into_iter().chain([("mode", mode.name().to_owned())]);
        Ok(Measured {
            bench: "actors".to_owned(),
            system: case.name.clone(),
            parameters: parameters.map(|(name, value)| (name.to_owned(), value)).collect(),
            figures,
            round,
        })
    }
}

/// Returns whether another build can measure a subject. One that cannot be run fails at its first measurement.
fn knows(program: &Path, subject: Subject) -> bool {
    let arguments = ["actors-once", "--subject", &subject.name(), "--help"];
    Command::new(program).args(arguments).output().map_or(true, |output| output.status.success())
}

/// Returns the case of the other build that corresponds to one of this build.
fn counterpart_in<'a>(others: &'a [Case], case: &Case) -> Option<&'a Case> {
    let key = |case: &Case| (case.subject, case.accounts, case.watchers, case.place);
    others.iter().find(|other| key(other) == key(case))
}

/// Puts each case of the other build next to its counterpart, so that the machine is about equally busy for
/// both.
fn interleaved<'a>(cases: &'a [Case], others: &'a [Case]) -> Vec<&'a Case> {
    cases.iter().flat_map(|case| [Some(case), counterpart_in(others, case)]).flatten().collect()
}

/// Continues after a failed measurement, so that it does not cost the rest of a long run, and fails at the
/// end.
pub(crate) fn run(options: &Options) -> Result<(), String> {
    let mut results = Results { machine: Machine::this(), measured: Vec::new() };
    println!("{}", results.machine);
    println!(
        "3 processes, TCP, FileLog; {} callers in a closed loop, in the primary's process",
        options.clients
    );
    println!("Medians of interleaved rounds; ratios are taken within each round");
    let mut failures = 0;
    for &mode in &options.modes {
        if mode == Mode::Restate && options.against.is_some() {
            println!("\nRestate is skipped: --against compares only the two builds");
            continue;
        }
        if mode == Mode::Restate
            && let Err(reason) = options.restate.check()
        {
            println!("\nRestate is skipped: {reason}");
            continue;
        }
        let (rounds, cases) = options.plan(mode);
        let others: Vec<_> = cases.iter().filter_map(|case| options.counterpart(case)).collect();
        let (mut order, mut measured) = (interleaved(&cases, &others), Vec::new());
        for round in 1..=rounds {
            eprintln!("{}: round {round} of {rounds}", mode.name());
            for case in &order {
                match options.measure(mode, case, round) {
                    Ok(one) => measured.push(one),
                    Err(error) => {
                        eprintln!("error: {error}");
                        failures += 1;
                    }
                }
            }
            // Running first or last must not favour a case.
            order.reverse();
        }
        report::print(mode, &cases, &others, &measured);
        results.measured.append(&mut measured);
        options.places.write(&results)?;
    }
    if failures == 0 {
        Ok(())
    } else {
        Err(format!("{failures} measurements failed and are not in the results"))
    }
}
