//! Indexes and queries.

use super::*;
use crate::common::Directory;
use std::{
    cmp::Reverse,
    ops::{Bound, RangeInclusive},
    path::Path,
};
use vsr_actor::{
    Backup, Handle, ReplicaBuilder, ReplicaId, Snapshot,
    actors::{feed::FeedItem, reads::*},
};

const BACKUP: &str = concat!(env!("CARGO_MANIFEST_DIR"), "/tests/fixtures/actors_v5.backup");
const ID: ReplicaId = ReplicaId(0);

/// The build that indexes tags in upper case, but still has the `REVISION` of build 2.
const FORGETFUL: u32 = 3;

/// Build 0 has no index, and the index of build 1 panics for the tag `bug`.
#[derive(Debug, Default, Serialize, Deserialize)]
struct Post<const BUILD: u32> {
    tags: Vec<String>,
    score: i32,
}

impl<const BUILD: u32> Actor for Post<BUILD> {
    const NAME: &str = "post";
    type Message = Option<(Vec<String>, i32)>;
    type Reply = ();

    fn handle_commit(&mut self, cx: &mut ActorContext<Self>, message: Self::Message) {
        let Some(new) = message else { return cx.delete() };
        (self.tags, self.score) = new;
        cx.publish(());
    }

    fn upgrade(&mut self, _: RangeInclusive<u32>) {
        self.score = -self.score;
    }

    fn reads() -> Reads<Self> {
        if BUILD == 0 { Reads::new() } else { Reads::new().index::<ByTag<BUILD>>().query::<i32>() }
    }
}

impl<const BUILD: u32> vsr_actor::actors::Publish for Post<BUILD> {
    type Event = ();
}

struct ByTag<const BUILD: u32>;

impl<const BUILD: u32> Index for ByTag<BUILD> {
    const NAME: &str = "by-tag";
    const REVISION: u32 = if BUILD == FORGETFUL { 2 } else { BUILD };
    type Actor = Post<BUILD>;
    type Key = (String, Reverse<i32>);

    fn keys(_: &str, post: &Post<BUILD>) -> impl IntoIterator<Item = Self::Key> {
        assert!(BUILD > 1 || post.tags != ["bug"]);
        let tags = post
            .tags
            .iter()
            .map(|tag| if BUILD == FORGETFUL { tag.to_uppercase() } else { tag.clone() });
        tags.map(|tag| (tag, Reverse(post.score)))
    }
}

impl<const BUILD: u32> ActorQuery<i32> for Post<BUILD> {
    const QUERY: &str = "share";
    type Answer = i32;

    fn query(&self, divisor: i32) -> i32 {
        self.score / divisor
    }
}

/// Starts a group of one. It stays in version 0.
async fn deploy<const BUILD: u32, const VERSION: u32>(
    directory: &Directory,
) -> (Handle<Actors<Post<BUILD>, VERSION>>, ActorSystem) {
    let mut config = config();
    config.hold_version = true;
    let builder = ReplicaBuilder::new(ID, [ID], Actors::default()).config(config);
    let replica = builder.data_dir(&directory.0).start().await.unwrap();
    let system = ActorSystem::new(replica.client());
    (replica, system)
}

async fn put(system: &ActorSystem, key: impl ToString, tags: &str, score: i32) {
    let tags = tags.split(' ').map(String::from).collect();
    system.actor::<Post<1>>(key.to_string()).request(Some((tags, score))).await.unwrap();
}

async fn keys<A>(listing: Find<A>) -> Result<String, ActorError> {
    listing.keys().await.map(|page| page.rows.join(" "))
}

async fn tagged(system: &ActorSystem, tag: &str) -> Result<String, ActorError> {
    keys(system.find_equal::<ByTag<1>>(tag)).await
}

async fn filled(system: &ActorSystem) -> u64 {
    // The first result of a binary defines its indexes.
    system.resume_effects().await.unwrap();
    system.until(|it| it.indexes[0].visited.is_none()).await.indexes[0].entries
}

async fn put_four(system: &ActorSystem) {
    for (key, tags, score) in
        [("a", "go rust rust", 1), ("b", "rust", 9), ("c", "ruby", -3), ("d", "rust", 1)]
    {
        put(system, key, tags, score).await;
    }
}

#[tokio::test(start_paused = true)]
async fn ranges_select_keys_and_follow_changes_and_deletions() {
    let directory = Directory::new();
    let (_replica, system) = &deploy::<1, 0>(&directory).await;
    assert_eq!(tagged(system, "rust").await.unwrap(), "");
    put_four(system).await;
    let rust = |score| ("rust".to_owned(), Reverse(score));
    for (listing, expected) in [
        (system.find::<ByTag<1>>(..), "a c b a d"),
        (system.find::<ByTag<1>>(rust(9)..rust(1)), "b"),
        (system.find::<ByTag<1>>((Bound::Excluded(rust(9)), Bound::Included(rust(1)))), "a d"),
        (system.find::<ByTag<1>>(rust(1)..rust(9)), ""),
        (system.find_equal::<ByTag<1>>("ru"), ""),
        (system.find_prefix::<ByTag<1>>("ru"), "c b a d"),
    ] {
        assert_eq!(keys(listing).await.unwrap(), expected);
    }
    let mut range = TextRange::default();
    (range.equals, range.from, range.below) =
        (vec!["rust".into()], Some("1".into()), Some("9".into()));
    assert_eq!(keys(system.find_by_name("post", "by-tag", range)).await.unwrap(), "a d");

    // An actor that moves onto an earlier page is missed, but a watch reports it.
    let page = |after| system.find_equal::<ByTag<1>>("rust").limit(1).after(after).query(1);
    let first = page(None).await.unwrap();
    put(system, "a", "rust", 10).await;
    let second = page(first.next).await.unwrap();
    assert_eq!(
        ([first.rows, second.rows].concat(), second.next),
        (vec![("b".into(), 9), ("d".into(), 1)], None)
    );
    let event = system.watch::<Post<1>>(first.position).next().await;
    assert!(matches!(event, Some(Ok(Watched::Event { key, .. })) if key == "a"));

    system.actor::<Post<1>>("b").request(None).await.unwrap();
    assert_eq!(keys(system.find::<ByTag<1>>(..)).await.unwrap(), "c a d");
    assert_eq!(system.actor::<Post<1>>("a").query(0).await, Err(Failure::Panicked.into()));
    assert_eq!(system.actor::<Post<1>>("b").query(1).await, Ok(0));
}

#[tokio::test(start_paused = true)]
async fn long_texts_stay_distinct_and_large_actors_end_a_page() {
    let directory = Directory::new();
    let (_replica, system) = &deploy::<1, 0>(&directory).await;
    let long = |number| format!("{}{number}", "x".repeat(60_000));
    for number in 0..20 {
        put(system, number, &long(number), 0).await;
    }
    assert_eq!(tagged(system, &long(1)).await.unwrap(), "1");
    let first = system.find::<ByTag<1>>(..).query(1).await.unwrap();
    let cursor: Cursor = first.next.unwrap().to_string().parse().unwrap();
    let rest = system.find::<ByTag<1>>(..).after(cursor).states().await.unwrap();
    assert_eq!((first.rows.len(), rest.rows.len(), rest.next), (18, 2, None));
    let too_large = system.query_by_name("post", "1", "share", long(0).repeat(2)).await;
    assert!(matches!(too_large, Err(ActorError::Failed(Failure::TooLarge { .. }))));
    let too_many = keys(system.find::<ByTag<1>>(..).limit(1001)).await;
    assert!(matches!(too_many, Err(ActorError::Failed(Failure::InvalidRead { .. }))));
}

#[tokio::test(start_paused = true)]
async fn an_index_is_filled_after_a_deploy_and_a_rollback_but_not_after_a_restart() {
    let (directory, name) = (Directory::new(), || "by-tag".to_owned());
    for round in 0..2 {
        let (replica, system) = &deploy::<0, 0>(&directory).await;
        system.limit(|it| it.deliveries_per_tick = 1).await;
        for number in 0..50 {
            put(system, number, if number == round { "wanted" } else { "other" }, 0).await;
        }
        assert_eq!(
            tagged(system, "wanted").await,
            Err(Failure::UnknownIndex { name: name() }.into())
        );
        replica.shutdown().await.unwrap();

        // The pass starts without a call, and outlasts a restart.
        let (replica, system) = &deploy::<1, 0>(&directory).await;
        system.until(|it| it.indexes.iter().any(|index| index.visited > Some(9))).await;
        assert_eq!(
            tagged(system, "wanted").await,
            Err(Failure::IndexNotReady { name: name() }.into())
        );
        put(system, 7, "wanted", -1).await;
        replica.shutdown().await.unwrap();
        let (replica, system) = &deploy::<1, 0>(&directory).await;
        assert!(system.stats().await.unwrap().indexes[0].visited > Some(9));
        assert_eq!(filled(system).await, 50);
        replica.shutdown().await.unwrap();

        let (replica, system) = &deploy::<1, 0>(&directory).await;
        put(system, 8, "wanted", -2).await;
        assert_eq!(system.stats().await.unwrap().indexes[0].visited, None);
        assert_eq!(tagged(system, "wanted").await.unwrap(), format!("{round} 7 8"));
        replica.shutdown().await.unwrap();
    }
}

#[tokio::test(start_paused = true)]
async fn a_failing_index_loses_no_message_and_recovers_with_its_actor_or_its_code() {
    let directory = Directory::new();
    let (replica, system) = &deploy::<1, 0>(&directory).await;
    let many = |count: usize| Vec::from_iter((0..count).map(|it| it.to_string())).join(" ");
    for tags in [many(KEYS_MAX + 1), "bug".into()] {
        put(system, "a", &many(KEYS_MAX), 0).await;
        assert_eq!(tagged(system, "0").await.unwrap(), "a");
        put(system, "a", &tags, 5).await;
        assert_eq!(system.actor::<Post<1>>("a").query(1).await, Ok(5));
        assert_eq!(
            tagged(system, "0").await,
            Err(Failure::IndexFailed { name: "by-tag".into(), key: "a".into() }.into())
        );
        assert_eq!(system.stats().await.unwrap().indexes[0].failed_actors, 1);
    }
    replica.shutdown().await.unwrap();
    let (_replica, system) = &deploy::<2, 0>(&directory).await;
    assert_eq!((filled(system).await, tagged(system, "bug").await), (1, Ok("a".into())));
}

#[tokio::test(start_paused = true)]
async fn actors_are_indexed_as_the_binary_will_upgrade_them() {
    let directory = Directory::new();
    let (replica, system) = &deploy::<1, 0>(&directory).await;
    put_four(system).await;
    replica.shutdown().await.unwrap();
    let (replica, system) = &deploy::<1, 1>(&directory).await;
    assert_eq!(filled(system).await, 5);
    put(system, "e", "rust", 5).await;
    assert_eq!(tagged(system, "rust").await.unwrap(), "a d e b");
    replica.shutdown().await.unwrap();
    let (_replica, system) = &deploy::<1, 0>(&directory).await;
    assert_eq!((filled(system).await, tagged(system, "rust").await), (6, Ok("b e a d".into())));
}

#[tokio::test(start_paused = true)]
#[ignore = "writes the fixture for a new format"]
async fn write_the_fixture() {
    assert!(!Path::new(BACKUP).exists(), "a released fixture must not change");
    let directory = Directory::new();
    let (replica, system) = &deploy::<1, 0>(&directory).await;
    put_four(system).await;
    replica.backup(BACKUP, |_| ()).await.unwrap();
}

#[tokio::test(start_paused = true)]
async fn a_backup_of_format_5_has_its_index_and_the_times_of_its_events() {
    let mut snapshot = Vec::new();
    Backup::load(BACKUP, Actors::<Post<1>>::default())
        .unwrap()
        .1
        .snapshot()
        .write(&mut snapshot)
        .unwrap();
    let mut actors = Actors::<Post<1>>::default();
    actors.restore(&mut &snapshot[..]).unwrap();
    let replica = ReplicaBuilder::new(ID, [ID], actors).start().await.unwrap();
    let system = &ActorSystem::new(replica.client());
    assert_eq!(tagged(system, "rust").await.unwrap(), "b a d");
    let items = system
        .feed::<Post<1>>(Default::default())
        .without_earlier_actors()
        .next()
        .await
        .unwrap()
        .items;
    assert_eq!(
        items.iter().filter(|it| matches!(it, FeedItem::Event { time: Some(_), .. })).count(),
        4
    );
}

#[tokio::test(start_paused = true)]
async fn an_index_is_filled_after_the_switch_to_format_2_without_a_call() {
    let mut machines = super::format_1::founded::<Actors<Post<1>>>().await;
    let olds = machines.start_all::<Actors<Post<1>>>().await;
    let system = &ActorSystem::new(olds[0].client());
    put_four(system).await;
    assert!(matches!(
        tagged(system, "go").await,
        Err(ActorError::Failed(Failure::NeedsFormat2 { .. }))
    ));
    let mut news = Vec::new();
    for old in olds {
        old.shutdown().await.unwrap();
        news.push(machines.start::<Actors<Post<1>, 1>>(old.id()).await);
        sleep(5 * SECOND).await;
    }
    assert!(news.iter().all(|replica| replica.members().now.logs_results()));
    let system = &ActorSystem::new(news[0].client());
    // The first read may find that the index is not ready.
    _ = tagged(system, "go").await;
    sleep(10 * SECOND).await;
    assert_eq!(tagged(system, "go").await, Ok("a".into()));
}

#[tokio::test(start_paused = true)]
async fn the_ticks_of_timers_do_not_speed_up_a_pass() {
    let directory = Directory::new();
    let (replica, system) = &deploy::<0, 0>(&directory).await;
    system.limit(|it| it.deliveries_per_tick = 1).await;
    for number in 0..300 {
        put(system, number, "any", 0).await;
    }
    replica.shutdown().await.unwrap();

    let builder =
        ReplicaBuilder::new(ID, [ID], Actors::<(Post<1>, Probe)>::default()).config(config());
    let replica = builder.data_dir(&directory.0).start().await.unwrap();
    let system = &ActorSystem::new(replica.client());
    system.resume_effects().await.unwrap();
    let visited = async || system.stats().await.unwrap().indexes[0].visited.unwrap_or(300);
    let (began, before) = (tokio::time::Instant::now(), visited().await);
    for delay in 1..=50 {
        system.run(&delay.to_string(), [timer("t", delay, [Note(1)])]).await;
    }
    system.until(|it| it.timers == 0).await;
    let (slices, millis) = (visited().await - before, began.elapsed().as_millis() as u64);
    assert!((1..=millis / 10 + 2).contains(&slices), "{slices} slices of the pass in {millis} ms");
}

#[tokio::test(start_paused = true)]
async fn a_pass_waits_while_deliveries_are_held() {
    let directory = Directory::new();
    let (replica, system) = &deploy::<0, 0>(&directory).await;
    put_four(system).await;
    replica.shutdown().await.unwrap();

    let mut config = config();
    config.hold_deliveries = true;
    let builder = ReplicaBuilder::new(ID, [ID], Actors::<Post<1>>::default()).config(config);
    let replica = builder.data_dir(&directory.0).start().await.unwrap();
    let system = &ActorSystem::new(replica.client());
    put(system, "e", "go", 2).await;
    sleep(60 * SECOND).await;
    assert_eq!(
        tagged(system, "go").await,
        Err(Failure::IndexNotReady { name: "by-tag".into() }.into())
    );
    replica.shutdown().await.unwrap();

    let (_replica, system) = &deploy::<1, 0>(&directory).await;
    assert_eq!((filled(system).await, tagged(system, "go").await), (6, Ok("e a".into())));
}

#[tokio::test(start_paused = true)]
async fn keys_that_change_without_a_higher_revision_are_corrected_once_without_a_call() {
    let directory = Directory::new();
    let (replica, system) = &deploy::<2, 0>(&directory).await;
    put_four(system).await;
    replica.shutdown().await.unwrap();

    let (_replica, system) = &deploy::<FORGETFUL, 0>(&directory).await;
    let is_corrected = async || tagged(system, "RUST").await.unwrap() == "b a d";
    Wait::every(SECOND).until("a pass corrects the keys", is_corrected).await;
    assert_eq!(tagged(system, "rust").await.unwrap(), "");
    assert_eq!(filled(system).await, 5);

    let position = system.position().await.unwrap();
    sleep(30 * SECOND).await;
    assert_eq!(system.position().await.unwrap(), position, "the pass is repeated");
}
