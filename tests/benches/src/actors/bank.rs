//! The accounts as actors, and their callers and watchers.

use super::accounts::{Account, Totals, WithTotals, key, two_keys};
use crate::group::said;
use serde::{Deserialize, Serialize};
use std::{
    sync::{
        Arc,
        atomic::{AtomicU64, Ordering},
    },
    time::{Duration, Instant, SystemTime},
};
use tokio::task::JoinSet;
use vsr_actor::actors::{
    Actor, ActorContext, ActorSystem, Actors, Position, Publish, Watch, Watched,
};
use vsr_benches::{
    callers::Caller,
    deployment::{Fallible, TIMEOUT},
};

pub(super) type Bank = Actors<Account>;

#[derive(Serialize, Deserialize)]
pub(super) enum Message {
    Deposit(i64),
    DepositAndPublish(i64),
    Pay { to: String, cents: i64 },
    RemindAt(SystemTime),
    Remind,
}

#[derive(Serialize, Deserialize)]
pub(super) struct Changed {
    cents: i64,
    /// Consecutive for one account, so that a watcher can detect a gap.
    changes: u64,
}

impl Actor for Account {
    const NAME: &str = "account";
    type Message = Message;
    type Reply = i64;

    fn handle_commit(&mut self, cx: &mut ActorContext<Self>, message: Message) -> i64 {
        match message {
            Message::Deposit(cents) => self.add(cents),
            Message::DepositAndPublish(cents) => {
                self.add(cents);
                cx.publish(Changed { cents: self.cents, changes: self.changes });
            }
            Message::Pay { to, cents } => {
                self.add(-cents);
                cx.send::<Self>(to, Message::Deposit(cents));
            }
            Message::RemindAt(time) => cx.set_timer_at("reminder", time, Message::Remind),
            Message::Remind => self.reminders += 1,
        }
        self.cents
    }
}

impl Publish for Account {
    type Event = Changed;
}

impl WithTotals for Bank {
    const NAME: &str = "actors";

    fn totals(&self) -> Totals {
        self.iter::<Account>().fold(Totals::default(), |totals, (_, account)| totals.with(&account))
    }
}

/// What a [`Customer`] does. Deposits and transfers are of one cent.
#[derive(Clone, Copy)]
pub(super) enum Action {
    Deposit,
    /// With a new idempotency key.
    DepositOnce,
    DepositAndPublish,
    Transfer,
    RemindAt(SystemTime),
}

#[derive(Clone)]
pub(super) struct Customer {
    pub(super) system: ActorSystem,
    pub(super) accounts: u64,
    pub(super) action: Action,
}

impl Caller for Customer {
    async fn call(&mut self, random: u64) -> Result<(), String> {
        let one_key = || key(random % self.accounts);
        let (key, message) = match self.action {
            Action::Deposit | Action::DepositOnce => (one_key(), Message::Deposit(1)),
            Action::DepositAndPublish => (one_key(), Message::DepositAndPublish(1)),
            Action::RemindAt(time) => (one_key(), Message::RemindAt(time)),
            Action::Transfer => {
                let (from, to) = two_keys(random, self.accounts);
                (from, Message::Pay { to, cents: 1 })
            }
        };

        let mut account = self.system.actor::<Account>(key);
        if matches!(self.action, Action::DepositOnce) {
            account = account.with_idempotency_key(format!("{random:036x}"));
        }
        account.request(message).await.map(drop).map_err(said)
    }
}

/// One task for each of the first accounts, which checks that it receives every event in order.
pub(super) struct Watchers {
    /// A task ends only with an error.
    tasks: JoinSet<String>,
    /// The number of changes that each watcher knows of.
    seen: Vec<Arc<AtomicU64>>,
}

impl Watchers {
    pub(super) async fn start(system: &ActorSystem, count: u64) -> Fallible<Self> {
        let mut watchers = Self { tasks: JoinSet::new(), seen: Vec::new() };
        for (number, (account, position)) in (0..).zip(states(system, count).await?) {
            let seen = Arc::new(AtomicU64::new(account.changes));
            watchers
                .tasks
                .spawn(follow(system.actor::<Account>(key(number)).watch(position), seen.clone()));
            watchers.seen.push(seen);
        }
        Ok(watchers)
    }

    /// Waits until every watcher has received the last event of its account. Returns the number of all
    /// events of the watched accounts.
    pub(super) async fn catch_up(&mut self, system: &ActorSystem) -> Fallible<u64> {
        let (begun, states) = (Instant::now(), states(system, self.seen.len() as u64).await?);
        for (seen, (account, _)) in self.seen.iter().zip(&states) {
            loop {
                if let Some(ended) = self.tasks.try_join_next() {
                    return Err(ended?.into());
                }
                if seen.load(Ordering::Relaxed) == account.changes {
                    break;
                }
                if begun.elapsed() > TIMEOUT {
                    return Err(
                        format!("a watcher is at change {seen:?} of {}", account.changes).into()
                    );
                }
                tokio::time::sleep(Duration::from_millis(5)).await;
            }
        }
        Ok(states.iter().map(|(account, _)| account.changes).sum())
    }
}

/// Reads the first accounts, many at a time.
async fn states(system: &ActorSystem, count: u64) -> Fallible<Vec<(Account, Position)>> {
    const BATCH: u64 = 512;
    let mut states = Vec::new();
    for first in (0..count).step_by(BATCH as usize) {
        let actors =
            (first..count.min(first + BATCH)).map(|number| system.actor::<Account>(key(number)));
        let reads: Vec<_> =
            actors.map(|actor| tokio::spawn(async move { actor.state().await })).collect();
        for read in reads {
            states.push(read.await??);
        }
    }
    Ok(states)
}

/// Follows one account until something is wrong, and returns a description of it.
async fn follow(mut watch: Watch<Changed>, seen: Arc<AtomicU64>) -> String {
    loop {
        match watch.next().await {
            Some(Ok(Watched::Event { key, event, .. })) => {
                let previous = seen.load(Ordering::Relaxed);
                if event.changes != previous + 1 {
                    return format!(
                        "the watcher of {key} received change {} after {previous}",
                        event.changes
                    );
                }
                seen.store(event.changes, Ordering::Relaxed);
            }
            Some(Ok(Watched::Progress(_))) => {}
            Some(Ok(Watched::Reset)) => return "a watcher fell behind and was reset".to_owned(),
            Some(Err(error)) => return format!("a watch failed: {error}"),
            None => return "a watch ended".to_owned(),
        }
    }
}
