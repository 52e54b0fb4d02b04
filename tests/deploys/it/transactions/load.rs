//! Callers who transfer money concurrently, and the audit of their wallets.

use super::{
    WAIT,
    actors::{
        Pay,
        stored::{Refused, Wallet},
    },
    balances, open_wallet,
    servers::{Binary, WalletServers},
};
use crate::group::IDS;
use std::{
    collections::BTreeMap,
    sync::{
        Arc,
        atomic::{AtomicBool, AtomicU64, Ordering::Relaxed},
    },
    time::{Duration, Instant},
};
use tokio::task::JoinSet;
use vsr_actor::actors::{ActorError, ActorSystem};
use vsr_test_support::{PATIENCE, Random};

const CALLERS: usize = 8;
const WALLETS: u64 = 6;

/// Near enough to the limit of a wallet that receivers often refuse.
const OPENING_CENTS: u64 = 700;

/// Each caller gets at least this many replies between two disturbances.
const TRANSFERS_PER_ROUND: u64 = 20;

/// Frequent checkpoints, so that replicas restart from a checkpoint and a log.
pub(super) const FLAGS: &str = "--snapshot-interval 500";

type Reply = Result<u64, Refused>;

/// The transfers of one caller.
type History = Vec<(Transfer, Reply)>;

#[derive(Debug)]
struct Transfer {
    idempotency_key: String,
    from: String,
    to: String,
    cents: u64,
}

#[derive(Default)]
pub(super) struct Progress {
    replies: [AtomicU64; CALLERS],
    pub(super) retries: AtomicU64,
    is_stopping: AtomicBool,
}

/// Lets the callers transfer money while `disturb` runs, and then checks the balances and the stored replies.
pub(super) async fn assert_every_cent_is_kept(
    mut servers: WalletServers,
    disturb: impl AsyncFnOnce(&mut WalletServers, &ActorSystem, &Progress),
) {
    let system = servers.connect().await;
    for number in 0..WALLETS {
        open_wallet(&system, &wallet(number), OPENING_CENTS).await;
    }

    let progress = Arc::new(Progress::default());
    let callers: JoinSet<_> =
        (0..CALLERS).map(|caller| keep_paying(system.clone(), caller, progress.clone())).collect();
    await_transfers(&system, &progress).await;
    disturb(&mut servers, &system, &progress).await;
    progress.is_stopping.store(true, Relaxed);
    let histories = callers.join_all().await;

    let expected = expected_balances(&histories);
    assert_eq!(BTreeMap::from_iter(balances(&system).await), expected);
    assert_eventful(&histories, &progress);

    servers.kill(&IDS);
    servers.start(&IDS, Binary::Current);
    let repeats = histories.into_iter().map(|history| assert_same_replies(system.clone(), history));
    JoinSet::from_iter(repeats).join_all().await;

    for id in IDS {
        servers.lead(id);
        let found = balances(&servers.connect().await).await;
        assert_eq!(BTreeMap::from_iter(found), expected, "with replica {id} as the primary");
    }
}

fn wallet(number: u64) -> String {
    format!("wallet-{number}")
}

/// Waits until every caller has new replies, and checks meanwhile that no page shows half of a transfer.
pub(super) async fn await_transfers(system: &ActorSystem, progress: &Progress) {
    let goals = progress.replies.each_ref().map(|count| count.load(Relaxed) + TRANSFERS_PER_ROUND);

    WAIT.until("every caller has new replies", async || {
        let page = balances(system).await;
        let total: u64 = page.iter().map(|(_, cents)| cents).sum();
        assert_eq!(total, WALLETS * OPENING_CENTS, "{page:?}");

        progress.replies.iter().zip(goals).all(|(count, goal)| count.load(Relaxed) >= goal)
    })
    .await;
}

async fn keep_paying(system: ActorSystem, caller: usize, progress: Arc<Progress>) -> History {
    let system = system.with_deadline(Duration::from_secs(1));
    let mut random = Random(caller as u64);
    let mut history = Vec::new();

    while !progress.is_stopping.load(Relaxed) {
        let transfer = Transfer::draw(&mut random, format!("{caller}-{}", history.len()));
        let reply = transfer.send_until_answered(&system, &progress).await;

        history.push((transfer, reply));
        progress.replies[caller].fetch_add(1, Relaxed);
    }
    history
}

impl Transfer {
    fn draw(random: &mut Random, idempotency_key: String) -> Self {
        let from = random.below(WALLETS);
        let to = (from + 1 + random.below(WALLETS - 1)) % WALLETS;

        Self { idempotency_key, from: wallet(from), to: wallet(to), cents: 1 + random.below(300) }
    }

    async fn send(&self, system: &ActorSystem) -> Result<Reply, ActorError> {
        let payer = system.actor::<Wallet>(&self.from).with_idempotency_key(&self.idempotency_key);
        payer.invoke(Pay { to: self.to.clone(), cents: self.cents }).await
    }

    async fn send_until_answered(&self, system: &ActorSystem, progress: &Progress) -> Reply {
        let began = Instant::now();

        loop {
            match self.send(system).await {
                Ok(reply) => return reply,
                Err(ActorError::Request(_)) if began.elapsed() < PATIENCE => {
                    progress.retries.fetch_add(1, Relaxed)
                }
                Err(error) => panic!("{self:?} has failed: {error}"),
            };
        }
    }
}

/// Returns the balances that follow from the callers' replies.
fn expected_balances(histories: &[History]) -> BTreeMap<String, u64> {
    let balance_of = |key: String| {
        let paid = histories
            .iter()
            .flatten()
            .filter_map(|(transfer, reply)| reply.is_ok().then_some(transfer));
        let received: u64 =
            paid.clone().filter(|transfer| transfer.to == key).map(|transfer| transfer.cents).sum();
        let sent: u64 =
            paid.filter(|transfer| transfer.from == key).map(|transfer| transfer.cents).sum();

        (key, (OPENING_CENTS + received).checked_sub(sent).expect("no wallet is overdrawn"))
    };

    (0..WALLETS).map(wallet).map(balance_of).collect()
}

/// Fails if too little has happened for the balances to prove anything.
fn assert_eventful(histories: &[History], progress: &Progress) {
    let replies = histories.iter().flatten().map(|(_, reply)| *reply);
    let paid = replies.clone().filter(Reply::is_ok).count();
    let refused = replies.filter(|reply| *reply == Err(Refused::Full)).count();
    let retries = progress.retries.load(Relaxed);

    println!(
        "{paid} transfers were made, {refused} were refused by the receiver, and {retries} calls were retried"
    );
    assert!(paid > 0 && refused > 0);
}

/// Repeats each transfer under its key. The balances have changed since, so a second run would reply differently.
async fn assert_same_replies(system: ActorSystem, history: History) {
    for (transfer, reply) in history {
        assert_eq!(transfer.send(&system).await, Ok(reply), "{transfer:?}");
    }
}
