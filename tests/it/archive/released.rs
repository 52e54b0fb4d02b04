//! An archive of format 1, which every later release must restore. Never write it again.
//!
//! A group of [`Diary`] has made the calls 1 to 3, taken a base, activated version 1, and made the calls 4 to 6.

use crate::world::{Diary, Listing};
use vsr_actor::archive::{Cut, DirectoryStore, Keys, verify};

const FIXTURE: &str = concat!(env!("CARGO_MANIFEST_DIR"), "/fixtures/archive_v1");

/// The content of its key file.
const KEY: &[u8] = b"0000000000000000000000000000000000000000000000000000000000000001\n";

#[tokio::test(start_paused = true)]
async fn an_archive_of_format_1_is_restored() {
    let listing =
        Listing::of(DirectoryStore::new(FIXTURE), Keys::parse(KEY).unwrap()).await.unwrap();
    assert_eq!(verify(&listing.archive, &listing.catalog).await.unwrap(), []);
    assert!(listing.catalog.proved_at.is_some());

    let [range] = listing.catalog.ranges()[..] else { panic!("{:?}", listing.catalog) };
    let all = [(1, 0), (2, 0), (3, 0), (4, 1), (5, 1), (6, 1)];
    for (op, expected) in [(range.start.op, &all[..3]), (range.end.op, &all[..])] {
        let (notes, version) = listing.restore::<Diary>(Cut::Op(op)).await.unwrap().finish().await;

        let found: Vec<_> = notes.iter().map(|note| (note.number, note.version)).collect();
        assert_eq!((&found[..], version), (expected, expected.last().unwrap().1));
    }
}
