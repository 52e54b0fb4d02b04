//! Today's code finishes the work in the fixture.

use super::{actors::*, provider::take_requests};
use crate::{Bank, MINUTE};
use std::{fs, path::Path, process::Command, time::Duration};
use tokio::time::sleep;
use vsr_actor::{
    Config, FileLog, Handle, ReplicaBuilder, ReplicaId,
    actors::{
        Failure,
        prelude::*,
        workflows::{
            WorkflowStatus,
            saga::{Choice, OperatorAnswer},
        },
    },
    vsr_core::ClusterId,
};
use vsr_test_support::Directory;

pub(super) const ID: ReplicaId = ReplicaId(0);

/// The id that the restore in the fixture has given its group.
pub(super) const CLUSTER: ClusterId = ClusterId(8);

pub(super) const OPENING_CENTS: u64 = 5000;
pub(super) const AUTHOR: &str = "grace";

const APPROVED: [&str; 8] =
    ["asking", "crediting", "debiting", "insuring", "late", "shipping", "spent", "waiting"];
const REJECTED: [&str; 3] = ["refunding", "spent-late", "undoing"];

pub(super) fn fixture(file: &str) -> String {
    format!("{}/tests/fixtures/actors_bce76742/{file}", env!("CARGO_MANIFEST_DIR"))
}

pub(super) fn copy(from: impl AsRef<Path>, to: impl AsRef<Path>) {
    let status = Command::new("cp").arg("-R").args([from.as_ref(), to.as_ref()]).status();
    assert!(status.unwrap().success());
}

/// Small segments keep the fixture small.
pub(super) fn log_in(directory: &Path) -> FileLog {
    FileLog::new(directory.join("data")).segment_bytes(1 << 14)
}

pub(super) struct Shop {
    pub(super) system: ActorSystem,
    pub(super) replica: Handle<Bank>,
}

impl Shop {
    pub(super) async fn open(directory: &Path, configure: impl FnOnce(&mut Config)) -> Self {
        let mut config = Config::default();
        config.idle_heartbeat_interval = Some(Duration::from_secs(100));
        configure(&mut config);

        let builder = ReplicaBuilder::new(ID, [ID], Bank::default()).storage(log_in(directory));
        // A shutdown must not wait for the attempts that the provider never answers.
        let effects = Bank::workflows("unused").on(wire).shutdown_timeout(Duration::ZERO);
        let replica = builder.config(config).effects(effects).start().await.unwrap();
        Self { system: ActorSystem::new(replica.client()), replica }
    }

    pub(super) async fn from_directory(directory: &Path) -> Self {
        copy(fixture("data"), directory.join("data"));
        Self::open(directory, |config| config.cluster = CLUSTER).await
    }

    pub(super) async fn from_backup(directory: &Path) -> Self {
        let cluster = ClusterId(9);
        let log = log_in(directory);
        log.force_from(fixture("backup"), ID, cluster, Bank::default()).await.unwrap();
        Self::open(directory, |config| config.cluster = cluster).await
    }

    /// Brings all work to its end, checks the books, and returns the requests that the provider has received.
    pub(super) async fn finish(self) -> String {
        self.assert_replies_are_kept().await;

        self.system.resume_effects().await.unwrap();
        sleep(2 * MINUTE).await;
        let wires = take_requests();
        assert!(wires.lines().all(|line| line.starts_with("ada wire ")), "not held: {wires}");

        self.end_purchases().await;
        self.assert_money_adds_up().await;

        let stats = self.system.stats().await.unwrap();
        assert_eq!([stats.queued_messages, stats.pending_effects, stats.dead_letters], [0; 3]);
        self.replica.shutdown().await.unwrap();
        wires + &take_requests()
    }

    /// Repeats the calls with idempotency keys. The balances have changed since, so a second run would reply differently.
    async fn assert_replies_are_kept(&self) {
        let ada = |key| self.system.actor::<Purse>("ada").with_idempotency_key(key);
        let spend = |name: &str, cents| Spend { name: name.into(), cents };

        assert_eq!(ada("paid").invoke(payment("full", 1)).await, Ok(Ok(OPENING_CENTS - 1)));
        assert_eq!(ada("unpaid").invoke(payment("full", 2)).await, Ok(Err("full".into())));
        assert_eq!(ada("spent").invoke(spend("spent", 10)).await, Ok(Ok(SPENT_REPLY)));

        // A second run would refuse too, so only another message shows that the refusal was stored.
        let refusal = ada("overspent").invoke(spend("overspent", OPENING_CENTS)).await;
        assert_eq!(refusal, Ok(Err("not enough money".into())));
        let other_message = ada("overspent").invoke(spend("overspent", 1)).await;
        assert_eq!(other_message, Err(Failure::KeyReused.into()));
    }

    async fn end_purchases(&self) {
        let purchase = |key| self.system.workflow::<Purchase>(key);
        self.system.release_sagas().await.unwrap();

        for key in ["debiting", "insuring", "late", "spent", "waiting"] {
            purchase(key).signal(true).await.unwrap();
        }
        purchase("spent-late").signal(false).await.unwrap();

        let timeline = self.system.workflow_timeline("purchase", "asking").await.unwrap().unwrap();
        let authors = timeline.entries.iter().filter_map(|entry| entry.author.as_deref());
        assert_eq!(Vec::from_iter(authors), [AUTHOR]);
        self.retry("asking", "linus").await;

        for key in APPROVED {
            assert_eq!(purchase(key).result().await, Ok(Ok(PRICE)), "{key}");
        }
        for key in REJECTED {
            assert_eq!(purchase(key).result().await, Ok(Err("not approved".into())), "{key}");
        }
        assert_eq!(purchase("overspent").status().await, Ok(None));
    }

    /// Answers the open question of a purchase.
    pub(super) async fn retry(&self, key: &str, author: &str) {
        let timeline = self.system.workflow_timeline("purchase", key).await.unwrap().unwrap();
        let answer = OperatorAnswer::new(timeline.question.unwrap().number, Choice::Retry);
        let answer = answer.with_note("the carrier is back").with_author(author);
        self.system.answer_saga("purchase", key, answer).await.unwrap();
    }

    async fn assert_money_adds_up(&self) {
        let parcels = APPROVED.len() as u64;
        // Two calls of `spend` have committed.
        let share = 10 + 20;

        for (key, cents, wired) in [
            ("ada", OPENING_CENTS - 1 - 4 * share - parcels * PRICE, share),
            ("by-call", share, 0),
            ("by-message", share, 0),
            ("by-timer", share, 0),
            ("carrier", parcels * POSTAGE, 0),
            ("early", 0, 50),
            ("full", CENTS_MAX - 2, 0),
            ("shop", parcels * (PRICE - POSTAGE), 0),
        ] {
            let (purse, _) = self.system.actor::<Purse>(key).state().await.unwrap();
            assert_eq!((purse.cents, purse.wired), (cents, wired), "{key}");
        }
    }
}

/// Ada's balance after the first `spend`, when seven purchases had debited her.
pub(super) const SPENT_REPLY: u64 = OPENING_CENTS - 1 - 7 * PRICE - 3 * 10;

fn released_requests() -> String {
    fs::read_to_string(fixture("requests.txt")).unwrap()
}

#[tokio::test(start_paused = true)]
async fn the_work_in_the_directory_finishes_with_its_keys() {
    let directory = Directory::default();
    assert_eq!(Shop::from_directory(&directory).await.finish().await, released_requests());
}

#[tokio::test(start_paused = true)]
async fn the_work_in_the_backup_finishes_with_its_keys() {
    let directory = Directory::default();
    assert_eq!(Shop::from_backup(&directory).await.finish().await, released_requests());
}

/// A saga of 0.1.5 would continue. The journal of `waiting` has only the fingerprint of its debit.
#[tokio::test(start_paused = true)]
async fn a_changed_debit_makes_its_saga_stuck() {
    SURCHARGE.set(1);
    let directory = Directory::default();
    let Shop { system, replica } = Shop::from_directory(&directory).await;

    system.resume_effects().await.unwrap();
    system.release_sagas().await.unwrap();
    system.workflow::<Purchase>("waiting").signal(true).await.unwrap();
    sleep(MINUTE).await;

    for key in ["insuring", "waiting"] {
        let info = system.workflow::<Purchase>(key).status().await.unwrap().unwrap();
        assert_eq!(info.status, WorkflowStatus::Stuck, "{key}");
    }
    assert!(!take_requests().contains("waiting ship"));
    replica.shutdown().await.unwrap();
}
