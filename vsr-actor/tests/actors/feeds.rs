//! A feed into a database, which is a map here.

use super::*;
use crate::common::Directory;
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
    deleted: Vec<String>,
}

impl Database {
    fn apply(&mut self, batch: FeedBatch<Probe>) -> bool {
        if batch.from.to_string() != self.cursor {
            return false;
        }
        self.cursor = batch.to.to_string();
        for item in batch.items {
            match item {
                FeedItem::Event { key, event, .. } => {
                    self.notes.entry(key).or_default().push(event)
                }
                FeedItem::Actor { key, state, .. } => {
                    assert_eq!(self.notes.insert(key, state.notes), None)
                }
                FeedItem::Reset => (self.notes, self.resets) = (BTreeMap::new(), self.resets + 1),
                FeedItem::Copied => self.copies += 1,
                FeedItem::Deleted { key, time, .. } => {
                    assert!(time.is_some());
                    self.notes.remove(&key);
                    self.deleted.push(key);
                }
                other => panic!("unknown item {other:?}"),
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
                .run(
                    &key,
                    [Grow(if notes.is_empty() { 100_000 } else { 0 }), Note(note), Publish(note)],
                )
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
        assert!(
            db.notes.iter().all(|(key, notes)| expected[key].starts_with(notes)),
            "round {round}"
        );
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
    assert!(
        ["x", "01-1-1", "1-1-1.g", ".61"].iter().all(|text| text.parse::<FeedCursor>().is_err())
    );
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
    let [FeedItem::Event { time: Some(time), .. }] = feed.next().await.unwrap().items[..] else {
        panic!()
    };
    assert_eq!(
        system.notes("a").await,
        [time.duration_since(UNIX_EPOCH).unwrap().as_millis() as u64]
    );
}

/// Starts a group of one, or starts it again.
async fn start_in(directory: &Directory) -> (Cluster<Machine>, ActorSystem) {
    let builder = Cluster::builder(1, Machine::default).config(config());
    let cluster = builder.data_dir(&directory.0).start().await.unwrap();
    let system = ActorSystem::new(cluster.client());
    (cluster, system)
}

/// Commits enough for a snapshot, so that a restart does not replay what came before.
async fn pass_a_snapshot(system: &ActorSystem) {
    for _ in 0..3 * config().limits.snapshot_interval_ops {
        system.actor::<Counter>("other").request(1).await.unwrap();
    }
}

async fn new_database(system: &ActorSystem) -> Database {
    let mut db = Database::default();
    db.catch_up(system).await;
    db
}

#[tokio::test(start_paused = true)]
async fn a_new_feed_copies_the_actors_from_before_the_first_event_unless_it_declines() {
    let directory = Directory::new();
    let (cluster, system) = start_in(&directory).await;
    system.run("early", [Note(1)]).await;
    pass_a_snapshot(&system).await;
    cluster.shutdown().await.unwrap();

    let (_cluster, system) = start_in(&directory).await;
    system.run("late", [Note(2), Publish(2)]).await;
    let db = new_database(&system).await;
    assert_eq!(db.notes, [("early".into(), vec![1]), ("late".into(), vec![2])].into());
    assert_eq!((db.resets, db.copies), (1, 1));

    let mut feed = system.feed::<Probe>(FeedCursor::default()).without_earlier_actors();
    assert!(matches!(feed.next().await.unwrap().items[..], [FeedItem::Event { event: 2, .. }]));
}

#[tokio::test(start_paused = true)]
async fn a_new_feed_copies_an_actor_that_is_older_than_its_own_first_event() {
    let (_cluster, system) = start().await;
    system.run("a", [Note(1)]).await;
    system.run("a", [Note(2), Publish(2)]).await;

    assert_eq!(new_database(&system).await.notes["a"], [1, 2]);
}

#[tokio::test(start_paused = true)]
async fn a_type_that_has_never_published_is_copied_and_reports_deletions() {
    let (_cluster, system) = start().await;
    system.run("a", [Note(1)]).await;
    let mut db = new_database(&system).await;
    assert_eq!(db.notes["a"], [1]);

    system.run("a", [Delete]).await;
    db.catch_up(&system).await;
    assert_eq!(db.deleted, ["a"]);
}

#[tokio::test(start_paused = true)]
async fn deletions_by_handlers_and_commands_arrive_in_order_with_the_events() {
    let (_cluster, system) = start().await;
    for key in ["handler", "command", "kept"] {
        system.run(key, [Note(1), Publish(1)]).await;
    }

    system.run("handler", [Delete, Publish(2)]).await;
    system.run("handler", [Note(3), Publish(3)]).await;
    system.failure("kept", [Delete, Panic]).await;
    assert_eq!(system.delete_actor("probe", "command").await, Ok(true));
    assert_eq!(system.delete_actor("probe", "absent").await, Ok(false));

    let mut db = new_database(&system).await;
    assert_eq!(db.deleted, ["handler", "command"]);
    assert_eq!(db.notes, [("handler".into(), vec![3]), ("kept".into(), vec![1])].into());

    assert_eq!(system.delete_actors("probe").await, Ok(2));
    db.catch_up(&system).await;
    assert_eq!((db.notes.len(), db.resets), (0, 0));
}

#[tokio::test(start_paused = true)]
async fn an_actor_that_publishes_and_is_deleted_in_its_first_message_leaves_no_row() {
    let (_cluster, system) = start().await;
    system.run("brief", [Publish(1), Delete]).await;

    assert_eq!(new_database(&system).await.notes, BTreeMap::new());
}

#[tokio::test(start_paused = true)]
async fn deletions_are_read_from_disk_and_still_recorded_after_a_restart() {
    let directory = Directory::new();
    let (cluster, system) = start_in(&directory).await;
    system.run("before", [Note(1), Publish(1)]).await;
    system.run("after", [Note(2), Publish(2)]).await;
    system.run("before", [Delete]).await;
    pass_a_snapshot(&system).await;
    cluster.shutdown().await.unwrap();

    let (_cluster, system) = start_in(&directory).await;
    system.run("after", [Delete]).await;
    let db = new_database(&system).await;
    assert_eq!(db.deleted, ["before", "after"]);
    assert_eq!(db.resets, 0);

    system.run("before", [Publish(3)]).await;
    assert_eq!(take(&mut system.probe("before").watch(Position::START), 2).await.0, [1, 3]);
}

#[tokio::test(start_paused = true)]
async fn during_a_copy_only_the_copied_actors_are_reported_as_deleted() {
    let (_cluster, system) = start().await;
    let keys = ["a", "b", "c", "d", "e"];
    for key in keys {
        // Two of these fill a page.
        system.run(key, [Grow(600_000)]).await;
    }

    let mut db = Database::default();
    assert!(db.apply(system.feed(FeedCursor::default()).next().await.unwrap()));
    let copied = db.notes.keys().next_back().unwrap().clone();
    let pending = keys.into_iter().find(|key| !db.notes.contains_key(*key)).unwrap();

    system.run(&copied, [Delete]).await;
    system.run(pending, [Delete]).await;
    db.catch_up(&system).await;

    assert!(db.notes.keys().eq(keys.into_iter().filter(|key| *key != copied && *key != pending)));
    assert_eq!((db.deleted, db.resets, db.copies), (vec![copied], 1, 1));
}

#[tokio::test(start_paused = true)]
async fn a_restore_undoes_a_deletion_and_later_ones_arrive() {
    let (cluster, system) = start().await;
    system.run("a", [Note(1)]).await;
    // The backup is older than the feed, so it does not record deletions yet.
    let backup = restores::back_up(&cluster).await;
    let mut db = new_database(&system).await;
    system.run("a", [Delete]).await;
    db.catch_up(&system).await;

    let (_replica, system) = restores::restore(&backup, 8).await;
    db.catch_up(&system).await;
    assert_eq!(db.notes["a"], [1]);

    system.run("a", [Delete]).await;
    db.catch_up(&system).await;
    assert_eq!(db.deleted, ["a", "a"]);
}

#[tokio::test(start_paused = true)]
async fn watchers_see_no_deletion_whether_they_are_live_or_behind() {
    let (_cluster, system) = start().await;
    let watches =
        || [system.probe("a").watch(Position::START), system.watch::<Probe>(Position::START)];
    let live = watches().map(|mut watch| tokio::spawn(async move { take(&mut watch, 2).await.0 }));

    for step in [Publish(1), Delete, Publish(2)] {
        sleep(SECOND).await;
        system.run("a", [Note(0), step]).await;
    }

    assert_eq!(new_database(&system).await.deleted, ["a"]);
    for (live, mut behind) in live.into_iter().zip(watches()) {
        assert_eq!(live.await.unwrap(), [1, 2]);
        assert_eq!(take(&mut behind, 2).await.0, [1, 2]);
    }
}
