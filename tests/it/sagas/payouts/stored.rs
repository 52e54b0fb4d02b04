//! Backups with the keys of expired sagas: one of release 0.1.6, and one of format 8.
//!
//! That release has run `write_the_fixture` with version 0 of the application, and without the calls that it lacks.

use super::{Shop, code::*, outcomes::owed_after_question};
use crate::bank::{Declined, MINUTE, keys, sleep, sum};
use std::fs;
use vsr_actor::{
    Config, FileLog, Handle, ReplicaBuilder, ReplicaId, RequestError,
    actors::{ActorSystem, Failure, workflows::WorkflowStatus},
    vsr_core::ClusterId,
};
use vsr_test_support::Directory;

const RELEASED: &str = concat!(env!("CARGO_MANIFEST_DIR"), "/fixtures/kept_keys_0_1_6.bin");
const FORMAT_8: &str = concat!(env!("CARGO_MANIFEST_DIR"), "/fixtures/kept_keys_v8.bin");

/// What release 0.1.6 has sent when `deleted` was started again.
const NEXT_STEP_KEY: &str = "wire 889da339dbdc8c12-e4684c4f0fd784b4";

/// More than one tick of a pass visits.
const PAID: u64 = 300;

const ID: ReplicaId = ReplicaId(0);

#[ignore = "only for a new format"]
#[tokio::test(start_paused = true)]
async fn write_the_fixture() {
    let shop = Shop::open().await;
    for number in 0..PAID {
        shop.payout(&format!("paid {number}")).start(of_ada(1)).await.unwrap();
    }
    shop.payout("declined").run(of_ada(DECLINED)).await.unwrap().unwrap_err();
    shop.payout("deleted").run(of_ada(2)).await.unwrap().unwrap();
    shop.system.delete_workflow("payout", "deleted").await.unwrap();
    sleep(2 * MINUTE).await;

    let primary = shop.cluster.as_ref().unwrap().handle(ID).unwrap();
    primary.backup(FORMAT_8, |_| ()).await.unwrap();
}

/// A group of one, with the data of a fixture.
struct Restored {
    directory: Directory,
    replica: Handle<App>,
    shop: Shop,
}

impl Restored {
    async fn from(backup: &str, holds_version: bool) -> Self {
        let directory = Directory::default();
        let log = FileLog::new(directory.join("data"));
        log.force_from(backup, ID, ClusterId(9), App::default()).await.unwrap();

        let restored = Self::start(directory, holds_version).await;
        restored.shop.system.resume_effects().await.unwrap();
        restored.shop.system.release_sagas().await.unwrap();
        restored
    }

    async fn start(directory: Directory, holds_version: bool) -> Self {
        let mut config = Config::default();
        config.cluster = ClusterId(9);
        config.hold_version = holds_version;
        let builder = ReplicaBuilder::new(ID, [ID], App::default()).config(config);
        let replica = builder.storage(FileLog::new(directory.join("data"))).start().await.unwrap();
        tokio::spawn(App::workflows(()).run(replica.clone()));
        sleep(MINUTE).await;

        let shop = Shop { system: ActorSystem::new(replica.client()), cluster: None };
        Self { directory, replica, shop }
    }

    async fn restart_without_hold(self) -> Self {
        self.replica.shutdown().await.unwrap();
        Self::start(self.directory, false).await
    }

    async fn has_format_8(&self) -> bool {
        self.shop.system.stats().await.unwrap().has_format_8
    }

    /// Counts the warnings of the check before a deploy.
    async fn warnings(&self) -> usize {
        let file = self.directory.join("backup");
        self.replica.backup(&file, |_| ()).await.unwrap();
        let check = App::workflows(()).check_backup::<Types, 1>(&file, |_, _| ()).unwrap();
        fs::remove_file(file).unwrap();
        check.warnings.len()
    }

    /// Counts the workflows of format 5 in a backup.
    async fn compact_keys(&self) -> u64 {
        const FORMAT_5: &[u8] = b"\x93\x05\xc4\x00";

        let file = self.directory.join("backup");
        self.replica.backup(&file, |_| ()).await.unwrap();
        let bytes = fs::read(&file).unwrap();
        fs::remove_file(file).unwrap();
        bytes.windows(FORMAT_5.len()).filter(|window| *window == FORMAT_5).count() as u64
    }
}

async fn assert_keys_are_taken(shop: &Shop) {
    assert_eq!(shop.system.stats().await.unwrap().actors["payout"], PAID + 2);
    for number in 0..PAID {
        assert_eq!(shop.payout(&format!("paid {number}")).start(of_ada(1)).await, Ok(false));
    }

    let other_input = shop.payout("declined").start(of_ada(1)).await;
    assert_eq!(other_input, Err(Failure::WorkflowKeyReused.into()));
    assert_eq!(sum("wire"), 0);
}

async fn assert_outcomes_are_unknown(shop: &Shop) {
    for (key, cents) in [("paid 0", 1), ("declined", DECLINED)] {
        let info = shop.info(key).await;
        assert_eq!((info.status, info.ended_at > Some(0)), (WorkflowStatus::Unknown, true));
        assert_eq!(shop.payout(key).result().await, Err(RequestError::ReplyGone.into()));
        assert_eq!(shop.payout(key).run(of_ada(cents)).await, Err(RequestError::ReplyGone.into()));
    }
}

async fn assert_deleted_key_is_new_work(shop: &Shop) {
    assert_eq!(shop.payout("deleted").status().await, Ok(None));
    shop.payout("deleted").run(of_ada(2)).await.unwrap().unwrap();
    assert_eq!(keys(), [NEXT_STEP_KEY]);
}

#[tokio::test(start_paused = true)]
async fn released_keys_stay_taken_and_unknown_through_their_migration() {
    let held = Restored::from(RELEASED, true).await;
    assert!(!held.has_format_8().await);
    assert_keys_are_taken(&held.shop).await;
    assert_outcomes_are_unknown(&held.shop).await;
    assert_eq!(held.compact_keys().await, 0);

    // No message has reached the keys since format 8 began, so the pass has moved them.
    let migrated = held.restart_without_hold().await;
    assert!(migrated.has_format_8().await);
    assert_eq!(migrated.compact_keys().await, PAID + 2);

    let restarted = migrated.restart_without_hold().await;
    assert_keys_are_taken(&restarted.shop).await;
    assert_outcomes_are_unknown(&restarted.shop).await;
    assert_deleted_key_is_new_work(&restarted.shop).await;
}

#[tokio::test(start_paused = true)]
async fn a_batch_asks_about_a_payout_that_the_release_has_kept() {
    let restored = Restored::from(RELEASED, false).await;
    restored.shop.system.workflow("1").start(batch(&[("paid 0", 1)])).await.unwrap();
    assert!(owed_after_question(&restored.shop).await.is_empty());
}

/// The release could not replay a question here, and may still return.
#[tokio::test(start_paused = true)]
async fn before_format_8_that_batch_is_a_possible_loss() {
    let held = Restored::from(RELEASED, true).await;
    let workflow = held.shop.system.workflow("1");
    assert_eq!(workflow.run(batch(&[("paid 0", 1)])).await, Ok(Ok(vec!["paid 0".into()])));

    let reason = workflow.status().await.unwrap().unwrap().possible_loss.unwrap();
    assert!(reason.contains("the outcome of that is unknown"), "{reason}");
}

#[tokio::test(start_paused = true)]
async fn before_format_8_a_deleted_saga_has_not_failed_either() {
    let held = Restored::from(RELEASED, true).await;
    let deletion = async {
        sleep(MINUTE).await;
        held.shop.system.delete_workflow("payout", "17").await.unwrap();
    };

    let payout = held.shop.payout("17");
    let (result, ()) = tokio::join!(payout.run(of_ada(NEEDS_APPROVAL)), deletion);
    assert_eq!(result, Err(RequestError::ReplyGone.into()));
}

#[tokio::test(start_paused = true)]
async fn keys_of_format_8_have_their_outcomes() {
    let restored = Restored::from(FORMAT_8, false).await;
    let shop = &restored.shop;
    assert_keys_are_taken(shop).await;

    assert_eq!(shop.payout("paid 0").result().await, Ok(Ok("wired 1".into())));
    assert_eq!(shop.payout("declined").result().await, Ok(Err(Declined.into())));
    assert_deleted_key_is_new_work(shop).await;
}

/// So the guard for that version can be removed at once.
#[tokio::test(start_paused = true)]
async fn the_check_ignores_an_ended_workflow_once_no_other_can_have_its_version() {
    let held = Restored::from(RELEASED, true).await;
    held.shop.system.workflow("may").run(Rent).await.unwrap().unwrap();
    RENT_FEE.set(1);
    assert_eq!(held.warnings().await, 1);

    assert_eq!(held.restart_without_hold().await.warnings().await, 0);
}
