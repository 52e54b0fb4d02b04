//! A restore reaches its cut exactly, or creates no group and names the nearest operation that it can reach (A6).

use crate::{
    sample::{Sample, assert_says, call_slowly, flip_bit, notes_at, refusal},
    world::{ArchivedGroup, Diary, Listing, Outage, SECOND, Settings, Weather, keys},
};
use tokio::time::sleep;
use vsr_actor::archive::{Catalog, Cut};

/// Checks that the end is refused for `reason`, and that the operation which the error names can be restored.
async fn assert_ends_at(sample: &Sample, nearest: u64, reason: &str) {
    let listing = sample.listing().await;
    let error = refusal(&listing, Cut::Op(sample.end)).await;
    let advice = format!("The nearest that can be restored is operation {nearest} (");
    assert_says(&error, &[reason, &advice, "give that number"]);

    let last = sample.catalog.chunks.iter().find(|chunk| chunk.end.op == nearest).unwrap();
    let count = sample.notes.partition_point(|note| note.time <= last.end.time);
    assert_eq!(notes_at(&listing, nearest).await, sample.notes[..count]);
}

#[tokio::test(start_paused = true)]
async fn a_damaged_chunk_fails_a_restore() {
    let sample = Sample::new().await;
    let (chunk, name) = sample.chunk_after(1);
    flip_bit(&sample.bucket, &name);

    assert_ends_at(&sample, chunk.after, &format!("{name} does not match its checksum")).await;
}

#[tokio::test(start_paused = true)]
async fn a_missing_chunk_fails_a_restore() {
    let sample = Sample::new().await;
    let (chunk, name) = sample.chunk_after(1);
    sample.bucket.set(&name, None);

    assert_ends_at(&sample, chunk.after, "an object of the log is missing").await;
}

#[tokio::test(start_paused = true)]
async fn an_oversized_chunk_fails_a_restore() {
    let sample = Sample::new().await;
    let (chunk, name) = sample.chunk_after(1);
    sample.bucket.set(&name, Some(vec![0; 273 << 20].into()));

    assert_ends_at(&sample, chunk.after, "is larger than the limit of 272 MiB").await;
}

#[tokio::test(start_paused = true)]
async fn a_chunk_under_the_name_of_another_fails_a_restore() {
    let sample = Sample::new().await;
    let (chunk, name) = sample.chunk_after(1);
    sample.bucket.set(&name, sample.bucket.object(&sample.chunk_after(0).1));

    assert_ends_at(&sample, chunk.after, "does not match its checksum").await;
}

#[tokio::test(start_paused = true)]
async fn a_damaged_newest_base_falls_back_to_the_one_before() {
    let sample = Sample::new().await;
    flip_bit(&sample.bucket, &sample.base(1).1);
    assert_eq!(notes_at(&sample.listing().await, sample.end).await, sample.notes);

    flip_bit(&sample.bucket, &sample.base(0).1);
    let error = refusal(&sample.listing().await, Cut::Op(sample.end)).await;
    assert_says(&error, &[&sample.base(1).1, "`archive verify` shows what can be restored"]);
}

#[tokio::test(start_paused = true)]
async fn a_damaged_missing_or_oversized_part_fails_a_restore_that_has_no_other_base() {
    let sample = Sample::new().await;
    let (_, part) = sample.base(0);
    let cut = Cut::Op(sample.chunk_after(0).0.end.op);
    let advice = format!("can be restored is {}: give that number", sample.base(1).0.end);

    let truncated = sample.bucket.object(&part).unwrap().slice(..30);
    for (object, reason) in [
        (Some(truncated), "does not match its checksum"),
        (None, "is missing"),
        (Some(vec![0; 1 << 20].into()), "is larger than it was written"),
    ] {
        sample.bucket.set(&part, object);
        let error = refusal(&sample.listing().await, cut).await;
        assert_says(&error, &[&format!("{part} {reason}"), &advice]);
    }
}

#[tokio::test(start_paused = true)]
async fn a_damaged_base_behind_a_missing_chunk_names_an_operation_that_can_be_restored() {
    let sample = Sample::new().await;
    let (chunk, name) = sample.chunk_after(0);
    sample.bucket.set(&name, None);
    flip_bit(&sample.bucket, &sample.base(1).1);

    assert_ends_at(&sample, chunk.after, "does not match its checksum").await;
}

#[tokio::test(start_paused = true)]
async fn a_wrong_key_fails_a_restore() {
    let sample = Sample::new().await;
    let needed = format!("encrypted with the key {}", sample.base(1).0.key);

    for (key, advice) in [(2, "add the missing key"), (0, "give its file with --archive-key-file")]
    {
        let listing = Listing::of(sample.bucket.clone(), keys(&[key])).await.unwrap();
        assert_says(&refusal(&listing, Cut::Op(sample.end)).await, &[&needed, advice]);
    }
}

#[tokio::test(start_paused = true)]
async fn a_cut_outside_the_archive_names_its_first_or_last_operation() {
    let sample = Sample::new().await;
    let listing = sample.listing().await;
    let range = sample.catalog.ranges()[0];

    let error = refusal(&listing, Cut::Time(range.start.time - 1)).await;
    assert_says(&error, &["begins later", &format!("is {}: give", range.start)]);

    let error = refusal(&listing, Cut::Op(range.end.op + 1)).await;
    assert_says(&error, &["no later operation", &format!("is {}: give", range.end)]);
}

/// Lets the tails overflow during an outage.
async fn make_gap(group: &ArchivedGroup<Diary>) {
    group.weather.send_replace(Weather { outage: Some(Outage::Refusing), ..Weather::default() });
    call_slowly(group, 10).await;

    for report in group.reports() {
        assert!(report.lag >= 15 * SECOND, "{report:?}");
        assert_eq!(report.failure.unwrap(), "the store has failed");
    }
    group.weather.send_replace(Weather::default());
    sleep(10 * SECOND).await;
}

async fn group_with_small_tails() -> ArchivedGroup<Diary> {
    let mut settings = Settings::default();
    settings.writer.tail_bytes = 1500;
    ArchivedGroup::found(settings).await
}

#[tokio::test(start_paused = true)]
async fn a_gap_fails_a_restore_and_a_new_base_ends_it() {
    let group = group_with_small_tails().await;
    let before = call_slowly(&group, 2).await;
    make_gap(&group).await;
    let end = call_slowly(&group, 2).await;

    let listing = group.archived().await;
    let [first, second] = listing.catalog.ranges()[..] else { panic!("{:?}", listing.catalog) };
    assert_eq!((first.end.op, second.end.op), (before, end));
    assert_eq!(notes_at(&listing, end).await, group.notes().await);

    let advice = format!("are {} and {}: give one of these numbers", first.end, second.start);
    for cut in [Cut::Op(before + 1), Cut::Time(second.start.time - 1)] {
        assert_says(&refusal(&listing, cut).await, &["the archive has a gap there", &advice]);
    }
}

#[tokio::test(start_paused = true)]
async fn a_line_without_a_base_says_so() {
    let sample = Sample::new().await;
    for base in &sample.catalog.bases {
        sample.bucket.set(&base.name(sample.catalog.line), None);
    }

    let archive = sample.listing().await.archive;
    let catalog = Catalog::read_around(&archive, sample.catalog.line, None).await.unwrap();
    assert_says(&catalog.resolve(None).unwrap_err().to_string(), &["has no base yet"]);
}
