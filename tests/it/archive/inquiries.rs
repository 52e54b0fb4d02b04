//! The history of an actor, and the effects that may have left after a cut.

use crate::world::{
    ArchivedGroup, Instruction, Listing, MINUTE, Mail, Order, SECOND, Settings, Shop, Wallet,
};
use std::sync::mpsc::channel;
use tokio::time::sleep;
use vsr_actor::{
    actors::{
        ActorSystem,
        inquiry::{Departure, Departures, History, Revision},
    },
    archive::{Cut, scan},
};

async fn found(settings: Settings) -> (ArchivedGroup<Shop>, ActorSystem) {
    let group = ArchivedGroup::<Shop>::found(settings).await;
    let system = ActorSystem::new(group.primary().await.client());
    (group, system)
}

async fn tell(system: &ActorSystem, key: &str, instruction: Instruction) {
    system.actor::<Wallet>(key).request(instruction).await.unwrap();
}

fn start_of(listing: &Listing) -> Cut {
    Cut::Op(listing.catalog.bases[0].end.op)
}

async fn history(listing: &Listing, key: &str, since: Cut) -> Vec<Revision> {
    let (sender, revisions) = channel();
    let history =
        History::new("wallet", key, since, move |revision| sender.send(revision).unwrap());
    scan(&listing.archive, &listing.catalog, since, history).await.unwrap().finish().unwrap();
    revisions.try_iter().collect()
}

async fn departures(listing: &Listing, cut: Cut) -> Vec<Departure> {
    let (sender, found) = channel();
    let departures = Departures::new(cut, move |departure| sender.send(departure).unwrap());
    scan(&listing.archive, &listing.catalog, cut, departures).await.unwrap().finish();
    found.try_iter().collect()
}

fn wallet_in(revision: &Revision) -> Option<Wallet> {
    revision.state.as_ref().map(|state| state.decode().unwrap())
}

/// Returns the numbers of the notes in each version.
fn numbers(revisions: &[Revision]) -> Vec<Option<Vec<u64>>> {
    let of_wallet = |wallet: Wallet| wallet.notes.iter().map(|note| note.number).collect();
    revisions.iter().map(|revision| wallet_in(revision).map(of_wallet)).collect()
}

async fn restored_wallet(listing: &Listing, key: &'static str, op: u64) -> Option<Wallet> {
    let restored = listing.restore::<Shop>(Cut::Op(op)).await.unwrap();
    let wallet = restored.replica.client().read_linearizable(|shop| shop.get(key)).await.unwrap();
    restored.finish().await;
    wallet
}

#[tokio::test(start_paused = true)]
async fn a_group_that_has_just_been_founded_can_be_scanned() {
    let group = ArchivedGroup::<Shop>::found(Settings::default()).await;
    let listing = group.archived().await;

    let revisions = history(&listing, "ada", start_of(&listing)).await;
    assert_eq!(numbers(&revisions), [None]);
    assert!(revisions[0].is_start);
    assert!(departures(&listing, start_of(&listing)).await.is_empty());
}

#[tokio::test(start_paused = true)]
async fn a_history_has_each_version_with_its_cause() {
    let (group, system) = found(Settings::default()).await;
    let keyed = system.actor::<Wallet>("ada").with_idempotency_key("first");
    keyed.request(Instruction::Note(1)).await.unwrap();
    tell(&system, "bob", Instruction::Note(2)).await;
    tell(&system, "bob", Instruction::Forward(3, "ada".into())).await;
    tell(&system, "ada", Instruction::Close).await;
    tell(&system, "ada", Instruction::Note(4)).await;

    let listing = group.archived().await;
    let revisions = history(&listing, "ada", start_of(&listing)).await;
    assert_eq!(numbers(&revisions), [None, Some(vec![1]), Some(vec![1, 3]), None, Some(vec![4])]);

    let keys: Vec<_> =
        revisions.iter().map(|revision| revision.idempotency_key.as_deref()).collect();
    assert_eq!(keys, [None, Some("first"), None, None, None]);
    let forwarded = &revisions[2];
    assert_eq!(forwarded.sender.as_ref().unwrap().key(), "bob");
    assert_eq!(forwarded.message.as_ref().unwrap().decode().ok(), Some(Instruction::Note(3)));

    for revision in &revisions {
        assert_eq!(restored_wallet(&listing, "ada", revision.op).await, wallet_in(revision));
    }
}

#[tokio::test(start_paused = true)]
async fn a_history_begins_with_the_version_of_its_moment() {
    let mut settings = Settings::default();
    settings.writer.base_interval = MINUTE;
    let (group, system) = found(settings).await;
    tell(&system, "ada", Instruction::Note(1)).await;
    sleep(MINUTE + 10 * SECOND).await;
    tell(&system, "ada", Instruction::Note(2)).await;
    tell(&system, "ada", Instruction::Note(3)).await;

    let listing = group.archived().await;
    let of_base = Cut::Op(listing.catalog.bases[1].end.op);
    let revisions = history(&listing, "ada", of_base).await;
    assert_eq!(numbers(&revisions), [Some(vec![1]), Some(vec![1, 2]), Some(vec![1, 2, 3])]);

    let later = history(&listing, "ada", Cut::Time(revisions[1].time)).await;
    assert_eq!(numbers(&later), numbers(&revisions[1..]));
    assert_eq!((later[0].op, later[0].is_start, later[1].is_start), (revisions[1].op, true, false));
}

#[tokio::test(start_paused = true)]
async fn a_result_in_several_parts_counts_at_its_last_operation() {
    let mut settings = Settings::default();
    settings.config.limits.operation_bytes_max = 4000;
    let (group, system) = found(settings).await;
    tell(&system, "ada", Instruction::Paint(3000)).await;
    let before = group.commit();
    tell(&system, "ada", Instruction::Paint(12_000)).await;
    let last = group.commit();
    assert!(last >= before + 3, "the result has several parts");

    let listing = group.archived().await;
    let revisions = history(&listing, "ada", Cut::Op(last - 1)).await;
    let size = |wallet: Option<Wallet>| wallet.unwrap().picture.len();
    let sizes: Vec<_> =
        revisions.iter().map(|revision| (revision.op, size(wallet_in(revision)))).collect();
    assert_eq!(sizes, [(last - 1, 3000), (last, 12_000)]);
    assert_eq!(revisions[1].time, listing.catalog.end().unwrap().time);

    for (op, expected) in sizes {
        assert_eq!(size(restored_wallet(&listing, "ada", op).await), expected);
    }
}

#[tokio::test(start_paused = true)]
async fn departures_are_the_attempts_that_the_receiver_may_have_seen_after_the_cut() {
    let (group, system) = found(Settings::default()).await;
    tell(&system, "ada", Instruction::Mail(1)).await;
    sleep(SECOND).await;
    tell(&system, "ada", Instruction::Mail(2)).await;
    let cut = Cut::Op(group.commit());
    sleep(SECOND).await;
    tell(&system, "bob", Instruction::Charge(3)).await;
    sleep(SECOND).await;
    system.workflow("order").start(Order).await.unwrap();
    sleep(SECOND).await;

    let departures = departures(&group.archived().await, cut).await;
    let found: Vec<_> = departures
        .iter()
        .map(|departure| (departure.actor.key(), &*departure.name, departure.was_pending))
        .collect();
    let steps = [("order", "reserve", false), ("order", "pay", false)];
    assert_eq!(found, [[("ada", "mail", true), ("bob", "charge", false)], steps].concat());

    let arrivals = group.receiver.arrivals();
    let seen = arrivals[1..].iter().map(|arrival| &arrival.key);
    assert!(
        departures.iter().map(|departure| &departure.key).eq(seen),
        "{departures:?} {arrivals:?}"
    );

    let mail = departures[0].value.as_ref().unwrap().decode().ok();
    assert_eq!(mail, Some(Mail("<mail 2>".into())));
    assert!(departures[2].value.is_none());
    assert!(departures.iter().map(|departure| departure.time.unwrap()).is_sorted());
}
