//! The clients that start payments, and then approve, reject, cancel or abandon them.

use super::{
    application::{Payment, WALLETS},
    server::Command,
};
use crate::chaos::group::READY_WITHIN;
use std::{collections::BTreeMap, net::SocketAddr, time::Duration};
use tokio::{
    sync::watch,
    task::JoinSet,
    time::{sleep, timeout},
};
use vsr_test::Prng;

const PAYERS: usize = 6;
/// The longest pause before a decision. A cancellation must be able to meet each operation of the workflow.
const PAUSE_MILLIS_MAX: u64 = 150;
const RETRY_AFTER: Duration = Duration::from_millis(20);
/// Each payer makes this many payments even in the shortest run, so that the audit has something to judge.
const PAYMENTS_MIN: usize = 10;

/// The ids of the payments whose start was acknowledged, and whether an approval was sent.
pub(super) type Acknowledged = BTreeMap<u64, bool>;

/// Payers that work until they are told to stop.
pub(in crate::chaos) struct Payments {
    payers: JoinSet<Acknowledged>,
    stop: watch::Sender<bool>,
}

impl Payments {
    pub(in crate::chaos) fn start(addresses: &[SocketAddr], seed: u64) -> Self {
        let stop = watch::Sender::new(false);
        let mut seeds = Prng::new(seed ^ 3);
        let mut payers = JoinSet::new();

        for first_id in 0..PAYERS as u64 {
            let payer = Payer { addresses: addresses.to_vec(), random: Prng::new(seeds.bits()) };
            payers.spawn(payer.run(first_id, stop.subscribe()));
        }
        Self { payers, stop }
    }

    /// Waits until each payer has finished its last payment.
    pub(super) async fn stop(self) -> Result<Acknowledged, String> {
        self.stop.send_replace(true);

        match timeout(READY_WITHIN, self.payers.join_all()).await {
            Ok(lists) => Ok(lists.into_iter().flatten().collect()),
            Err(_) => {
                Err(format!("the healed group did not start a workflow within {READY_WITHIN:?}"))
            }
        }
    }
}

struct Payer {
    addresses: Vec<SocketAddr>,
    random: Prng,
}

impl Payer {
    async fn run(mut self, mut id: u64, stopped: watch::Receiver<bool>) -> Acknowledged {
        let mut acknowledged = Acknowledged::new();
        while !*stopped.borrow() || acknowledged.len() < PAYMENTS_MIN {
            self.start(id).await;
            acknowledged.insert(id, self.decide(id).await);
            id += PAYERS as u64;
        }
        acknowledged
    }

    /// Repeats a start until it is acknowledged, which must not run the workflow twice.
    async fn start(&mut self, id: u64) {
        let wallet = self.random.index(WALLETS);
        let cents = self.random.range(2, 100_000) as i64;
        let command = Command::Start(Payment { id, wallet, cents });

        while command.send(self.random.pick(&self.addresses)).await.is_err() {
            sleep(RETRY_AFTER).await;
        }
    }

    /// Returns whether an approval was sent.
    async fn decide(&mut self, id: u64) -> bool {
        let is_reviewed = self.random.chance(800);
        let is_approved = is_reviewed && self.random.chance(800);
        if is_reviewed {
            self.send_once(Command::Review { id, is_approved }).await;
        }

        if self.random.chance(250) {
            self.send_once(Command::Cancel { id }).await;
        }
        is_approved
    }

    async fn send_once(&mut self, command: Command) {
        sleep(Duration::from_millis(self.random.below(PAUSE_MILLIS_MAX))).await;
        // The workflow must end properly whether or not the command arrives.
        let _ = command.send(self.random.pick(&self.addresses)).await;
    }
}
