//! Objects vanish under a running group, as when its archive is moved, or a volume is briefly not mounted.

use crate::{
    sample::{assert_says, call_slowly, notes_at},
    world::{ArchivedGroup, Bucket, Diary, HOUR, MINUTE, SECOND, Settings},
};
use tokio::time::sleep;

async fn found() -> ArchivedGroup<Diary> {
    let group = ArchivedGroup::found(Settings::default()).await;
    call_slowly(&group, 3).await;
    group
}

/// Gives `bucket` the objects of `other`, and no further ones.
fn replace_objects(bucket: &Bucket, other: &Bucket) {
    for name in bucket.names().into_iter().chain(other.names()) {
        bucket.set(&name, other.object(&name));
    }
}

/// Long before the next daily base, the present must be restorable again, and the loss reported.
async fn assert_recovers(group: &ArchivedGroup<Diary>) {
    let end = call_slowly(group, 10).await;
    sleep(10 * SECOND).await;

    let listing = group.listing().await.expect("the line has its marks");
    assert_eq!(listing.end(), end);
    assert_eq!(notes_at(&listing, end).await, group.notes().await);

    let report = group.report(group.primary().await.id());
    assert_says(&report.damage.expect("the loss is reported"), &["has vanished"]);
}

#[tokio::test(start_paused = true)]
async fn an_earlier_copy_that_takes_the_place_of_the_archive_gets_a_new_base() {
    let group = found().await;
    let copy = group.bucket.copy();
    call_slowly(&group, 10).await;

    replace_objects(&group.bucket, &copy);
    assert_recovers(&group).await;
}

#[tokio::test(start_paused = true)]
async fn an_archive_that_is_emptied_is_written_again() {
    let group = found().await;
    replace_objects(&group.bucket, &Bucket::default());
    assert_recovers(&group).await;
}

#[tokio::test(start_paused = true)]
async fn a_volume_that_returns_gets_a_new_base() {
    let group = found().await;
    let volume = group.bucket.copy();
    replace_objects(&group.bucket, &Bucket::default());
    call_slowly(&group, 10).await;

    replace_objects(&group.bucket, &volume);
    assert_recovers(&group).await;
}

/// Marks are the oldest objects, so a cleanup by age takes them first.
#[tokio::test(start_paused = true)]
async fn deleted_marks_return_within_the_interval_of_the_bases() {
    let mut settings = Settings::default();
    settings.writer.base_interval = 5 * MINUTE;
    let group = ArchivedGroup::<Diary>::found(settings).await;
    sleep(MINUTE).await;

    let marks = group.bucket.names().into_iter().filter(|name| name.starts_with("lines/"));
    marks.for_each(|name| group.bucket.set(&name, None));
    assert!(group.listing().await.is_none());

    sleep(5 * MINUTE).await;
    assert!(group.listing().await.is_some());
}

#[tokio::test(start_paused = true)]
async fn pruning_is_no_loss_and_leaves_no_log_below_the_base_of_an_idle_group() {
    let mut settings = Settings::default();
    settings.writer.base_interval = 5 * MINUTE;
    settings.writer.keep = MINUTE;
    let group = ArchivedGroup::<Diary>::found(settings).await;
    let end = call_slowly(&group, 3).await;
    sleep(HOUR + 10 * MINUTE).await;

    let listing = group.archived().await;
    assert_eq!((listing.catalog.bases.len(), listing.catalog.chunks.len()), (1, 0));
    assert_eq!(notes_at(&listing, end).await, group.notes().await);

    call_slowly(&group, 10).await;
    assert!(group.reports().iter().all(|report| report.damage.is_none()));
}
