//! A small encrypted archive with two bases, which the single cases damage.

use crate::world::{
    ArchivedGroup, Bucket, Diary, Listing, MINUTE, Note, SECOND, Settings, Subject, keys,
};
use tokio::time::sleep;
use vsr_actor::{
    FileLog,
    archive::{Base, Catalog, Chunk, Cut},
};
use vsr_test_support::Directory;

/// Makes some calls, which each get a chunk of their own. Returns the last operation.
pub(crate) async fn call_slowly<S: Subject>(group: &ArchivedGroup<S>, calls: usize) -> u64 {
    for _ in 0..calls {
        group.call().await;
        sleep(2 * SECOND).await;
    }
    group.commit()
}

/// Returns why a restore has failed, after checking that it has left nothing behind.
pub(crate) async fn refusal(listing: &Listing, cut: Cut) -> String {
    let directory = Directory::default();
    let log = FileLog::new(&*directory);
    let error = listing.restore_into::<Diary>(&log, cut).await.unwrap_err();

    assert!(log.record().unwrap().is_none() && !log.is_interrupted());
    let left = std::fs::read_dir(&*directory).unwrap().map(|file| file.unwrap().file_name());
    assert_eq!(left.filter(|name| name != "lock").collect::<Vec<_>>(), [""; 0]);
    error
}

pub(crate) async fn notes_at(listing: &Listing, op: u64) -> Vec<Note> {
    listing.restore::<Diary>(Cut::Op(op)).await.unwrap().finish().await.0
}

#[track_caller]
pub(crate) fn assert_says(text: &str, pieces: &[&str]) {
    for piece in pieces {
        assert!(text.contains(piece), "{piece:?} is not in {text:?}");
    }
}

pub(crate) fn flip_bit(bucket: &Bucket, name: &str) {
    let mut object = bucket.object(name).unwrap().to_vec();
    let middle = object.len() / 2;
    object[middle] ^= 1;
    bucket.set(name, Some(object.into()));
}

pub(crate) struct Sample {
    pub(crate) bucket: Bucket,
    /// The listing before any damage.
    pub(crate) catalog: Catalog,
    /// The last state.
    pub(crate) notes: Vec<Note>,
    pub(crate) end: u64,
}

impl Sample {
    pub(crate) async fn new() -> Self {
        let mut settings = Settings { keys: keys(&[1]), ..Settings::default() };
        settings.writer.base_interval = 5 * MINUTE;
        settings.writer.part_bytes = 600;
        let group = ArchivedGroup::<Diary>::found(settings).await;

        // A base is as old as its last operation, so the second one gets a recent call.
        call_slowly(&group, 3).await;
        sleep(4 * MINUTE).await;
        call_slowly(&group, 1).await;
        sleep(MINUTE).await;
        let end = call_slowly(&group, 4).await;

        let catalog = group.archived().await.catalog;
        assert_eq!((catalog.bases.len(), catalog.ranges().len()), (2, 1));
        Self { bucket: group.bucket.copy(), catalog, notes: group.notes().await, end }
    }

    pub(crate) async fn listing(&self) -> Listing {
        Listing::of(self.bucket.clone(), keys(&[1])).await.unwrap()
    }

    /// Returns the second chunk after a base, and its name.
    pub(crate) fn chunk_after(&self, base: usize) -> (Chunk, String) {
        let start = self.catalog.bases[base].end.op;
        let chunk = self.catalog.chunks.iter().filter(|chunk| chunk.after >= start).nth(1).unwrap();
        (*chunk, chunk.name(self.catalog.line))
    }

    /// Returns a base, and the name of its last part.
    pub(crate) fn base(&self, index: usize) -> (Base, String) {
        let base = self.catalog.bases[index];
        (base, base.part(self.catalog.line, base.parts - 1))
    }
}
