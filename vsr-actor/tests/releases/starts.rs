//! An unreadable value may hold back a new version. It stops neither the active version nor a ready replica.

use crate::{
    SECOND, Types3, Types4, V1, V2, V3, V4,
    account::{Account, Message, Route},
    group::{Binary, Exit, FOUNDERS, MixedGroup},
    schemas::{v2, v3, v4},
};
use futures_util::future::try_join_all;
use std::{
    sync::atomic::{AtomicU32, Ordering},
    time::Duration,
};
use tokio::time::sleep;
use vsr_actor::actors::{prelude::*, workflows::Workflow};

/// The calendar of the one test that stores a `Card`.
static YEAR: AtomicU32 = AtomicU32::new(2030);

#[derive(Serialize, Deserialize)]
#[serde(try_from = "u32")]
struct Expiry(u32);

impl TryFrom<u32> for Expiry {
    type Error = &'static str;

    fn try_from(year: u32) -> Result<Self, Self::Error> {
        if year < YEAR.load(Ordering::SeqCst) {
            Err("the card has expired")
        } else {
            Ok(Self(year))
        }
    }
}

#[derive(Default, Serialize, Deserialize)]
pub(crate) struct Card {
    expiry: Option<Expiry>,
}

impl Actor for Card {
    const NAME: &str = "card";
    type Message = u32;
    type Reply = ();

    fn handle_commit(&mut self, _: &mut ActorContext<Self>, year: u32) {
        self.expiry = Some(Expiry(year));
    }
}

#[tokio::test(start_paused = true)]
async fn an_actor_that_no_longer_validates_fails_only_its_own_messages() {
    let mut group = MixedGroup::founded_by(V1).await;
    group.actor::<Card>("ada").request(2030).await.unwrap();

    YEAR.store(2031, Ordering::SeqCst);
    group.deploy(V1).await.expect("the unchanged binary starts");

    group.actor::<Card>("bob").request(2040).await.unwrap();
    let error = group.actor::<Card>("ada").request(2040).await.unwrap_err();
    assert!(matches!(error, ActorError::Failed(_)), "{error}");
}

/// The first message issues a coupon, and the second deletes it. Release 2 removes the type.
#[derive(Default, Serialize, Deserialize)]
pub(crate) struct Coupon {
    is_issued: bool,
}

impl Actor for Coupon {
    const NAME: &str = "coupon";
    type Message = ();
    type Reply = ();

    fn handle_commit(&mut self, cx: &mut ActorContext<Self>, (): ()) {
        if self.is_issued { cx.delete() } else { self.is_issued = true }
    }
}

async fn assert_that_release_2_takes_over(mut group: MixedGroup) {
    group.deploy(V2).await.expect("the removed type is not in use");
    group.actor::<Account<v2::State>>("ada").request(Message::Deposit(1)).await.unwrap();
    assert_eq!(group.active_version(), 2);
}

#[tokio::test(start_paused = true)]
async fn a_type_can_be_removed_while_the_checkpoint_has_a_deleted_actor() {
    let mut group = MixedGroup::founded_by(V1).await;
    group.actor::<Coupon>("spring").request(()).await.unwrap();
    group.deploy(V1).await.unwrap();

    group.actor::<Coupon>("spring").request(()).await.unwrap();
    assert_eq!(group.actor::<Coupon>("spring").exists().await, Ok(false));
    sleep(2 * SECOND).await;
    group.stop_all(Exit::Crash).await;

    assert_that_release_2_takes_over(group).await;
}

/// Release 2 removes this type.
#[derive(Serialize, Deserialize)]
pub(crate) struct Import;

impl Workflow for Import {
    const NAME: &str = "import";
    const RETENTION: Duration = Duration::from_secs(90 * 86_400);
    type Signal = ();
    type Output = ();
}

#[tokio::test(start_paused = true)]
async fn a_workflow_type_can_be_removed_while_ended_runs_are_retained() {
    let mut group = MixedGroup::founded_by(V1).await;
    group.run_effects(|| Effects::new().workflow(async |_: Import, _| Ok(())));

    let import = group.system().workflow::<Import>("once");
    import.start(Import).await.unwrap();
    import.result().await.unwrap().unwrap();

    assert_that_release_2_takes_over(group).await;
}

/// Stores a variant that release 4 cannot read, and lets the backups apply it.
async fn store_fax_shipping(group: &MixedGroup, key: &str) {
    let terms = v3::Terms { shipping: Some(v3::Shipping::Fax), ..Default::default() };
    group
        .actor::<Account<v3::State>>(key)
        .request(Message::Enter(0, Route::Call, terms))
        .await
        .unwrap();
    sleep(2 * SECOND).await;
}

#[tokio::test(start_paused = true)]
async fn a_refused_binary_starts_once_the_unreadable_actor_is_deleted() {
    let mut group = MixedGroup::founded_by(V3).await;
    store_fax_shipping(&group, "ada").await;

    let refusal =
        group.restart(FOUNDERS[2], V4, Exit::Graceful).await.expect_err("an actor is unreadable");
    assert!(refusal.contains("ada"), "{refusal}");

    // The stopped replica misses the deletion, so its own files still have the actor.
    assert_eq!(group.system().delete_actor(Account::<v3::State>::NAME, "ada").await, Ok(true));
    sleep(5 * SECOND).await;

    group.restart(FOUNDERS[2], V4, Exit::Graceful).await.expect("the unreadable actor is deleted");
}

#[tokio::test(start_paused = true)]
async fn an_upgraded_backup_restarts_after_the_old_primary_stores_an_unreadable_value() {
    let mut group = MixedGroup::founded_by(V3).await;
    group.actor::<Account<v3::State>>("ada").request(Message::Deposit(1)).await.unwrap();

    for &backup in &FOUNDERS[1..] {
        group.restart(backup, V4, Exit::Graceful).await.unwrap();
    }
    sleep(5 * SECOND).await;

    store_fax_shipping(&group, "ada").await;
    group
        .restart(FOUNDERS[1], V4, Exit::Crash)
        .await
        .expect("a binary that has served starts again");
}

/// A start decodes 50 000 actors, which the stored types share equally. With nine of these, few accounts are too many.
#[derive(Default, Serialize, Deserialize)]
struct Bystander<const INDEX: usize> {
    is_created: bool,
}

impl<const INDEX: usize> Actor for Bystander<INDEX> {
    const NAME: &str = ["b0", "b1", "b2", "b3", "b4", "b5", "b6", "b7", "b8"][INDEX];
    type Message = ();
    type Reply = ();

    fn handle_commit(&mut self, _: &mut ActorContext<Self>, (): ()) {
        self.is_created = true;
    }
}

type Bystanders = (
    (Bystander<0>, Bystander<1>, Bystander<2>),
    (Bystander<3>, Bystander<4>, Bystander<5>),
    (Bystander<6>, Bystander<7>, Bystander<8>),
);

const CROWDED_V3: Binary = Binary::of::<(Types3, Bystanders), 3>();
const CROWDED_V4: Binary = Binary::of::<(Types4, Bystanders), 4>();

/// Opens more accounts than a start decodes, and returns the key that is stored last.
async fn open_many_accounts(group: &MixedGroup) -> String {
    let system = group.system();
    tokio::try_join!(
        create_bystander::<0>(&system),
        create_bystander::<1>(&system),
        create_bystander::<2>(&system),
        create_bystander::<3>(&system),
        create_bystander::<4>(&system),
        create_bystander::<5>(&system),
        create_bystander::<6>(&system),
        create_bystander::<7>(&system),
        create_bystander::<8>(&system),
    )
    .unwrap();
    assert_eq!(system.stats().await.unwrap().actors.values().sum::<u64>(), 9);

    let open = async |number: u32| {
        system.actor::<Account<v3::State>>(number.to_string()).request(Message::Deposit(1)).await
    };
    for first in (0..5_200).step_by(200) {
        try_join_all((first..first + 200).map(&open)).await.unwrap();
    }

    let mut last = None;
    while let Some(key) = system.list::<Account<v3::State>>(last.as_deref()).await.unwrap().pop() {
        last = Some(key);
    }
    last.expect("there are accounts")
}

async fn create_bystander<const INDEX: usize>(system: &ActorSystem) -> Result<(), ActorError> {
    system.actor::<Bystander<INDEX>>("only").request(()).await
}

#[tokio::test(start_paused = true)]
async fn an_unreadable_actor_that_only_the_background_scan_finds_holds_back_the_version() {
    let mut group = MixedGroup::founded_by(CROWDED_V3).await;
    let last = open_many_accounts(&group).await;
    store_fax_shipping(&group, &last).await;

    // In virtual time the scan can end before the replica is ready, so no stop counts as a refusal here.
    for id in group.voters {
        group.restart(id, CROWDED_V4, Exit::Graceful).await.expect("the scan stops no replica");
    }
    sleep(60 * SECOND).await;
    group.until_ready().await.unwrap();
    assert_eq!(group.active_version(), 3);

    group.actor::<Account<v4::State>>("ada").request(Message::Deposit(1)).await.unwrap();
    group.actor::<Account<v4::State>>(&last).request(Message::Deposit(1)).await.unwrap_err();

    group.deploy(CROWDED_V3).await.expect("the active version starts");
    let Account(account) = group.state::<Account<v3::State>>(&last).await;
    assert_eq!(account.entries[&0].as_ref().unwrap().shipping, Some(v3::Shipping::Fax));
}
