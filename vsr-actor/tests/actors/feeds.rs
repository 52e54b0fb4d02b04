//! A feed into a database, which is a map here.

use super::*;
use std::collections::BTreeMap;
use vsr_actor::actors::feed::{FeedBatch, FeedCursor, FeedItem};
use vsr_test_support::Random;

/// Each probe's notes. An event adds one, so a gap and a repeat both show.
#[derive(Default)]
struct Database {
    cursor: String,
    notes: BTreeMap<String, Vec<u64>>,
    resets: u32,
    copies: u32,
}

impl Database {
    fn apply(&mut self, batch: FeedBatch<Probe>) -> bool {
        if batch.from.to_string() != self.cursor {
            return false;
        }
        self.cursor = batch.to.to_string();
        for item in batch.items {
            match item {
                FeedItem::Event { key, event, .. } => self.notes.entry(key).or_default().push(event),
                FeedItem::Actor { key, state, .. } => assert_eq!(self.notes.insert(key, state.notes), None),
                FeedItem::Reset => (self.notes, self.resets) = (BTreeMap::new(), self.resets + 1),
                _ => self.copies += 1,
            }
        }
        true
    }

    async fn catch_up(&mut self, system: &ActorSystem) {
        let mut feed = system.feed(self.cursor.parse().unwrap());
        while let Ok(batch) = timeout(5 * SECOND, feed.next()).await {
            assert!(self.apply(batch.unwrap()));
        }
    }
}

#[tokio::test(start_paused = true)]
async fn two_feeders_that_crash_and_fall_behind_keep_a_database_exact() {
    let ((cluster, system), mut random) = (start().await, Random(1));
    let (mut db, mut expected) = (Database::default(), BTreeMap::<_, Vec<u64>>::new());
    system.limit(|it| it.event_bytes_max = 4000).await;
    let mut feeds = [(); 2].map(|()| system.feed::<Probe>(FeedCursor::default()));
    let mut rounds_in_copies = 0;
    for round in 0..60 {
        for _ in 0..if round % 20 == 5 { 100 } else { 3 } {
            let (key, note) = (random.below(10 + round).to_string(), random.below(1 << 30));
            let notes = expected.entry(key.clone()).or_default();
            // A copy of such large actors takes several pages.
            system
                .run(&key, [Grow(if notes.is_empty() { 100_000 } else { 0 }), Note(note), Publish(note)])
                .await;
            notes.push(note);
        }
        if round % 20 == 7 {
            let primary = cluster.primary().await.unwrap();
            cluster.crash(primary).await.unwrap();
            cluster.restart(primary).await.unwrap();
        }
        let feed = &mut feeds[usize::from(random.below(4) == 0)];
        if !db.apply(feed.next().await.unwrap()) || random.below(3) == 0 {
            *feed = system.feed(db.cursor.parse().unwrap());
        }
        rounds_in_copies += db.resets - db.copies;
        assert!(db.notes.iter().all(|(key, notes)| expected[key].starts_with(notes)), "round {round}");
    }
    db.catch_up(&system).await;
    assert_eq!((db.notes, db.resets, db.copies), (expected, 3, 3));
    assert!(rounds_in_copies > 5);
}

#[tokio::test(start_paused = true)]
async fn a_feed_starts_over_after_a_restore_and_moves_on_while_it_is_quiet() {
    let (cluster, system) = start().await;
    system.run("kept", [Note(1), Publish(1)]).await;
    let (backup, mut db) = (restores::back_up(&cluster).await, Database::default());
    system.run("lost", [Note(2), Publish(2)]).await;
    db.catch_up(&system).await;
    assert_eq!(db.notes.len(), 2);
    let (_replica, system) = restores::restore(&backup, 8).await;
    db.catch_up(&system).await;
    system.actor::<Counter>("other").request(1).await.unwrap();
    db.catch_up(&system).await;
    assert_eq!(db.notes, [("kept".into(), vec![1])].into());
    assert_eq!(db.cursor, system.position().await.unwrap().to_string());
    assert!(["x", "01-1-1", "1-1-1.g", ".61"].iter().all(|text| text.parse::<FeedCursor>().is_err()));
}

#[tokio::test(start_paused = true)]
async fn a_feed_outlasts_an_outage_and_its_events_have_their_time() {
    let (cluster, system) = start().await;
    let mut feed = system.feed::<Probe>(FeedCursor::default());
    system.run("a", [NoteTime, Publish(1)]).await;
    for id in &cluster.ids()[..2] {
        cluster.crash(*id).await.unwrap();
    }
    assert!(timeout(100 * SECOND, feed.next()).await.is_err());
    cluster.restart(cluster.ids()[0]).await.unwrap();
    let [FeedItem::Event { time: Some(time), .. }] = feed.next().await.unwrap().items[..] else { panic!() };
    assert_eq!(system.notes("a").await, [time.duration_since(UNIX_EPOCH).unwrap().as_millis() as u64]);
}
