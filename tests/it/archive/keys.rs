//! Encryption, and the rotation of keys.

use crate::{
    sample::{assert_says, call_slowly, notes_at, refusal},
    world::{ArchivedGroup, Diary, Instruction, Listing, MINUTE, Settings, Shop, Wallet, keys},
};
use tokio::time::sleep;
use vsr_actor::{actors::ActorSystem, archive::Cut};

async fn group_with_key(key: u64) -> ArchivedGroup<Diary> {
    let mut settings = Settings { keys: keys(&[key]), ..Settings::default() };
    settings.writer.base_interval = MINUTE;
    ArchivedGroup::found(settings).await
}

#[tokio::test(start_paused = true)]
async fn a_rotation_keeps_the_older_part() {
    for old in [0, 1] {
        let mut group = group_with_key(old).await;
        let before = call_slowly(&group, 2).await;
        let earlier_notes = group.notes().await;

        for file in [[old, 2], [2, old]] {
            group.settings.keys = keys(&file);
            group.roll().await;
        }
        let between = call_slowly(&group, 2).await;
        let notes_between = group.notes().await;
        sleep(MINUTE).await;
        let end = call_slowly(&group, 2).await;

        let listing = group.archived().await;
        assert_eq!(notes_at(&listing, before).await, earlier_notes);
        assert_eq!(notes_at(&listing, between).await, notes_between);

        // The new key gets a base at once, from which on it suffices.
        let listing = Listing::of(group.bucket.copy(), keys(&[2])).await.unwrap();
        assert_eq!(notes_at(&listing, between).await, notes_between);
        assert_eq!(notes_at(&listing, end).await, group.notes().await);
        assert_says(&refusal(&listing, Cut::Op(before - 1)).await, &["--archive-key-file"]);
    }
}

#[tokio::test(start_paused = true)]
async fn replicas_with_another_key_write_nothing_and_report_it() {
    let mut group = group_with_key(1).await;
    let end = call_slowly(&group, 2).await;
    let bases = group.archived().await.catalog.bases;

    group.settings.keys = keys(&[2]);
    group.roll().await;
    call_slowly(&group, 40).await;

    let catalog = group.listing().await.unwrap().catalog;
    assert_eq!((catalog.end().unwrap().op, catalog.bases), (end, bases));
    for report in group.reports() {
        assert_says(&report.failure.unwrap(), &["which --archive-key-file lacks"]);
    }
}

#[tokio::test(start_paused = true)]
async fn only_a_key_hides_the_data() {
    const SECRET: &str = "Wx8-qL3_Zp0";

    for key in [0, 1] {
        let mut settings = Settings { keys: keys(&[key]), ..Settings::default() };
        settings.writer.base_interval = MINUTE;
        let group = ArchivedGroup::<Shop>::found(settings).await;
        let wallet = ActorSystem::new(group.primary().await.client()).actor::<Wallet>("ada");
        wallet.request(Instruction::Picture(SECRET.into())).await.unwrap();
        sleep(2 * MINUTE).await;

        let shows_secret = |name: &str| {
            String::from_utf8_lossy(&group.bucket.object(name).unwrap()).contains(SECRET)
        };
        for folder in ["/log/", "/part/"] {
            let names = group.bucket.names();
            assert_eq!(
                names.iter().any(|name| name.contains(folder) && shows_secret(name)),
                key == 0
            );
        }
    }
}
