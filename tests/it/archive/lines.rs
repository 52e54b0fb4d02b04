//! A group writes and prunes only its own line (A5).

use crate::{
    sample::{assert_says, call_slowly, notes_at},
    world::{
        ArchivedGroup, Bucket, Diary, HOUR, Listing, MINUTE, Outage, SECOND, Settings, Shop,
        Weather,
    },
};
use tokio::time::sleep;
use vsr_actor::archive::{Keys, forget};
use vsr_test_support::Random;

async fn found() -> ArchivedGroup<Diary> {
    let group = ArchivedGroup::found(Settings::default()).await;
    call_slowly(&group, 2).await;
    group
}

/// Starts a copy of all disks once the original group has gone on for some calls.
async fn run_copy(original_calls: usize, own_calls: usize) -> ArchivedGroup<Diary> {
    let original = found().await;
    let mut copy = original.on_copied_disks();
    let end = call_slowly(&original, original_calls).await;
    let moment = original.bucket.moment();

    copy.start_all().await;
    call_slowly(&copy, own_calls).await;
    sleep(2 * MINUTE).await;

    // A start repeats the marks, which are the same for both groups.
    let written = original.bucket.changes().split_off(moment);
    assert!(written.iter().all(|change| change.name.starts_with("lines/")));
    assert_eq!(notes_at(&original.archived().await, end).await, original.notes().await);
    assert!(original.reports().iter().all(|report| report.failure.is_none()));
    copy
}

#[tokio::test(start_paused = true)]
async fn a_copy_of_all_disks_that_has_diverged_writes_nothing_and_reports_it() {
    let copy = run_copy(2, 6).await;

    for report in copy.reports() {
        assert_says(
            &report.failure.unwrap(),
            &["has another operation", "a new path in --archive"],
        );
        assert!(report.lag >= 2 * MINUTE);
    }
}

#[tokio::test(start_paused = true)]
async fn a_copy_of_all_disks_that_is_behind_the_archive_writes_nothing_and_reports_it() {
    let copy = run_copy(6, 0).await;

    let report = copy.report(copy.primary().await.id());
    assert_says(&report.failure.unwrap(), &["has not reached", "a new path in --archive"]);
}

#[tokio::test(start_paused = true)]
async fn a_group_keeps_its_line_while_all_its_disks_are_replaced() {
    let mut group = found().await;
    for id in group.ids() {
        group.replace_disk(id).await;
        call_slowly(&group, 1).await;
    }
    group.roll().await;
    let end = call_slowly(&group, 1).await;

    let listing = group.archived().await;
    assert_eq!(listing.archive.lines().await.unwrap().len(), 1);
    assert_eq!(listing.catalog.ranges().len(), 1);
    assert_eq!(notes_at(&listing, end).await, group.notes().await);
}

/// Listings then show none of the group's objects.
fn outdated_listings() -> Weather {
    Weather { staleness: 1000 * HOUR, ..Weather::default() }
}

async fn start_in(weather: Weather) -> ArchivedGroup<Diary> {
    let mut group = ArchivedGroup::new(Settings::default(), Bucket::default(), Random(1));
    group.weather.send_replace(weather);
    group.start_all().await;
    group
}

/// A new line is named after the lowest incarnation, so it differs once that has gone.
async fn replace_lowest_incarnation(group: &mut ArchivedGroup<Diary>) {
    let members = group.primary().await.members().now.members;
    let lowest = members.iter().min_by_key(|member| member.incarnation.0).unwrap();
    group.replace_disk(lowest.id).await;
}

async fn assert_one_line_once_the_store_works(group: &ArchivedGroup<Diary>) {
    group.weather.send_replace(Weather::default());
    call_slowly(group, 2).await;
    sleep(MINUTE).await;

    let listing = group.archived().await;
    assert_eq!(listing.archive.lines().await.unwrap().len(), 1);
    assert!(group.reports().iter().all(|report| report.line == Some(listing.catalog.line)));
}

#[tokio::test(start_paused = true)]
async fn a_newcomer_whose_listing_lacks_the_marks_starts_no_second_line() {
    let mut group = found().await;
    group.weather.send_replace(outdated_listings());

    replace_lowest_incarnation(&mut group).await;
    sleep(10 * SECOND).await;
    assert_one_line_once_the_store_works(&group).await;
}

#[tokio::test(start_paused = true)]
async fn a_primary_whose_first_listing_lacks_the_marks_starts_no_second_line() {
    let mut group = found().await;
    replace_lowest_incarnation(&mut group).await;

    group.weather.send_replace(outdated_listings());
    for id in group.running() {
        group.crash(id).await;
    }
    group.start_all().await;
    sleep(10 * SECOND).await;
    assert_one_line_once_the_store_works(&group).await;
}

#[tokio::test(start_paused = true)]
async fn the_wait_for_marks_begins_again_when_the_members_change() {
    let mut group = start_in(outdated_listings()).await;
    sleep(20 * SECOND).await;

    replace_lowest_incarnation(&mut group).await;
    sleep(20 * SECOND).await;
    assert_one_line_once_the_store_works(&group).await;
}

#[tokio::test(start_paused = true)]
async fn a_line_whose_marks_could_not_be_written_is_not_started_after_a_change_of_members() {
    let mut group = start_in(Weather { forbids_writes: true, ..Weather::default() }).await;
    sleep(MINUTE).await;

    replace_lowest_incarnation(&mut group).await;
    sleep(MINUTE).await;
    assert_one_line_once_the_store_works(&group).await;
}

#[tokio::test(start_paused = true)]
async fn a_new_group_starts_its_line_at_once() {
    let group = start_in(Weather::default()).await;
    let end = group.call().await;

    sleep(2 * SECOND).await;
    assert_eq!(group.listing().await.unwrap().end(), end);
}

/// Their first operation is a reconfiguration too, which makes the log carry results.
#[tokio::test(start_paused = true)]
async fn new_actors_of_version_0_start_their_line_at_once() {
    let mut group =
        ArchivedGroup::<Shop<0>>::new(Settings::default(), Bucket::default(), Random(1));
    group.start_all().await;
    let end = group.call().await;
    assert_eq!(group.primary().await.members().now.since.0, 1);

    sleep(2 * SECOND).await;
    assert!(group.listing().await.is_some_and(|listing| listing.end() >= end));
}

#[tokio::test(start_paused = true)]
async fn an_outage_of_the_store_counts_towards_the_wait_for_marks() {
    let mut group =
        start_in(Weather { outage: Some(Outage::Refusing), ..Weather::default() }).await;
    replace_lowest_incarnation(&mut group).await;
    let end = group.call().await;
    sleep(MINUTE).await;

    group.weather.send_replace(Weather::default());
    sleep(10 * SECOND).await;
    assert_eq!(group.listing().await.unwrap().end(), end);
}

#[tokio::test(start_paused = true)]
async fn the_backup_replicas_start_the_line_if_the_primary_cannot() {
    let group = start_in(Weather { outage: Some(Outage::Refusing), ..Weather::default() }).await;

    let outage = Some(Outage::Of(group.primary().await.id()));
    group.weather.send_replace(Weather { outage, ..Weather::default() });
    let end = call_slowly(&group, 30).await;
    assert_eq!(notes_at(&group.archived().await, end).await, group.notes().await);
}

#[tokio::test(start_paused = true)]
async fn forget_deletes_one_line_and_leaves_the_other() {
    let retired = found().await;
    let bucket = retired.bucket.clone();
    let line = retired.archived().await.catalog.line;
    drop(retired);

    let mut group = ArchivedGroup::<Diary>::new(Settings::default(), bucket.clone(), Random(3));
    group.start_all().await;
    let end = call_slowly(&group, 3).await;
    let mut others = bucket.names();
    others.retain(|name| !name.contains(&line.to_string()));

    let listings = Listing::all(bucket.clone(), Keys::default()).await;
    assert_eq!(listings.len(), 2);
    forget(&listings[0].archive, line).await.unwrap();

    assert_eq!(bucket.names(), others);
    assert_eq!(notes_at(&group.archived().await, end).await, group.notes().await);
}

#[tokio::test(start_paused = true)]
async fn a_running_group_whose_line_was_forgotten_writes_it_again() {
    let group = found().await;
    let listing = Listing::of(group.bucket.clone(), Keys::default()).await.unwrap();
    forget(&listing.archive, listing.catalog.line).await.unwrap();

    sleep(30 * SECOND).await;
    let end = call_slowly(&group, 25).await;
    assert_eq!(notes_at(&group.archived().await, end).await, group.notes().await);
}

#[tokio::test(start_paused = true)]
async fn a_graceful_stop_writes_the_last_entries() {
    let mut group = found().await;
    let end = group.call().await;
    assert!(group.listing().await.unwrap().end() < end);

    let primary = group.primary().await.id();
    group.stop(primary).await;
    assert_eq!(group.listing().await.unwrap().end(), end);
}

#[tokio::test(start_paused = true)]
async fn a_group_that_is_founded_without_an_operation_begins_its_line_with_the_first_call() {
    let mut group =
        ArchivedGroup::<Diary<0>>::new(Settings::default(), Bucket::default(), Random(1));
    group.start_all().await;
    sleep(MINUTE).await;
    assert_eq!(group.commit(), 0);
    assert!(group.reports().iter().all(|report| report.failure.is_none() && report.lag.is_zero()));

    let end = call_slowly(&group, 1).await;
    assert_eq!(notes_at(&group.listing().await.unwrap(), end).await, group.notes().await);
}
