//! `verify`, and the proofs that the writers make by themselves.

use crate::{
    sample::{Sample, assert_says, flip_bit, notes_at},
    world::{ArchivedGroup, Bucket, Diary, MINUTE, Outage, SECOND, Settings, Weather},
};
use std::time::Duration;
use tokio::time::sleep;
use vsr_actor::archive::verify;
use vsr_test_support::{Random, Wait};

async fn damage(sample: &Sample) -> Vec<String> {
    let listing = sample.listing().await;
    let damage = verify(&listing.archive, &listing.catalog).await.unwrap();
    damage.iter().map(ToString::to_string).collect()
}

#[tokio::test(start_paused = true)]
async fn verify_finds_a_flipped_bit_in_each_object_that_a_restore_may_need() {
    let sample = Sample::new().await;
    assert_eq!(damage(&sample).await, [""; 0]);

    let line = sample.catalog.line;
    let start = sample.base(0).0.end.op;
    let chunks = sample.catalog.chunks.iter().filter(|chunk| chunk.end.op > start);
    let mut names: Vec<_> = chunks.map(|chunk| chunk.name(line)).collect();
    for base in &sample.catalog.bases {
        names.extend((0..base.parts).map(|index| base.part(line, index)));
    }
    assert!(names.len() >= 12);

    for name in names {
        flip_bit(&sample.bucket, &name);
        let [found] = &damage(&sample).await[..] else { panic!("{name} counts once") };
        assert_says(found, &[&name, "does not match its checksum"]);
        flip_bit(&sample.bucket, &name);
    }
}

#[tokio::test(start_paused = true)]
async fn verify_finds_a_deleted_chunk() {
    let sample = Sample::new().await;
    let (chunk, name) = sample.chunk_after(0);
    sample.bucket.set(&name, None);

    let place = format!("is missing the object after operation {} ", chunk.after);
    assert_says(&damage(&sample).await.concat(), &[&place, "lifecycle rule"]);
}

/// In an idle group the new base has the same operation as the damaged one, and must still count as the newer.
#[tokio::test(start_paused = true)]
async fn a_writer_reports_a_damaged_base_and_replaces_it_once() {
    const INTERVAL: Duration = Duration::from_secs(4 * 60);

    let mut settings = Settings::default();
    settings.writer.base_interval = INTERVAL;
    let mut group = ArchivedGroup::<Diary>::new(settings, Bucket::default(), Random(1));
    group.start_all().await;
    let primary = group.primary().await.id();
    // With so short an interval, the backup replicas would not wait for the primary's second opinion.
    let refuse_others = Weather { outage: Some(Outage::OfAllBut(primary)), ..Weather::default() };
    group.weather.send_replace(refuse_others);
    sleep(MINUTE).await;

    for count in 1..=5 {
        let before = group.archived().await.catalog;
        assert_eq!(before.bases.len(), count);
        let part = before.bases[count - 1].part(before.line, 0);
        flip_bit(&group.bucket, &part);
        sleep(INTERVAL + 2 * MINUTE + 10 * SECOND).await;

        assert_says(&group.report(primary).damage.unwrap(), &[&part]);
        assert!(group.archived().await.catalog.proved_at > before.proved_at);
    }
    assert_eq!(notes_at(&group.archived().await, group.commit()).await, []);
}

#[tokio::test(start_paused = true)]
async fn each_replica_of_an_idle_group_soon_knows_of_the_proof() {
    let group = ArchivedGroup::<Diary>::found(Settings::default()).await;
    sleep(2 * MINUTE).await;

    let proved_at = group.archived().await.catalog.proved_at.unwrap();
    for report in group.reports() {
        assert_eq!(report.proved_at, Some(proved_at));
    }
}

#[tokio::test(start_paused = true)]
async fn the_next_primary_proves_a_base_whose_writer_has_crashed() {
    let mut settings = Settings::default();
    settings.writer.base_log_bytes = 1;
    settings.config.idle_heartbeat_interval = None;
    let mut group = ArchivedGroup::<Diary>::found(settings).await;
    sleep(10 * SECOND).await;

    group.customers.set_active(true);
    let second_base = async || group.listing().await?.catalog.bases.get(1).copied();
    let base = Wait::every(SECOND / 100).until_some("there is a second base", second_base).await;
    group.customers.set_active(false);
    let primary = group.primary().await.id();
    group.crash(primary).await;
    assert!(group.listing().await.unwrap().catalog.proved_at < Some(base.end.time));

    sleep(MINUTE).await;
    assert!(group.archived().await.catalog.proved_at >= Some(base.end.time));
}

/// Founds a group whose store forbids deletions, and which takes a base every five minutes.
async fn group_that_cannot_prune() -> ArchivedGroup<Diary> {
    let mut settings = Settings::default();
    settings.writer.base_interval = 5 * MINUTE;

    let group = ArchivedGroup::found(settings).await;
    group.weather.send_replace(Weather { forbids_deletions: true, ..Weather::default() });
    group
}

#[tokio::test(start_paused = true)]
async fn a_store_that_forbids_deletions_still_gets_its_bases() {
    let group = group_that_cannot_prune().await;
    for _ in 0..33 {
        group.call().await;
        sleep(MINUTE).await;
    }

    let bases = group.archived().await.catalog.bases;
    let age = group.primary().await.replicated_time() - bases.last().unwrap().end.time;
    assert!(Duration::from_nanos(age) <= 6 * MINUTE, "{bases:?}");
}

#[tokio::test(start_paused = true)]
async fn an_idle_group_keeps_reporting_that_it_cannot_prune() {
    let group = group_that_cannot_prune().await;
    let primary = group.primary().await.id();
    sleep(7 * MINUTE).await;
    assert_eq!(group.report(primary).failure.as_deref(), Some("deletions are forbidden"));

    group.weather.send_replace(Weather::default());
    sleep(3 * MINUTE).await;
    assert_eq!(group.report(primary).failure, None);
}
