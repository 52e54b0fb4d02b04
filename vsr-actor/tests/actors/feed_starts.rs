//! Whether a new feed begins with a copy.

use super::*;
use vsr_actor::actors::feed::{FeedCursor, FeedItem};

async fn items_of_new_feed(system: &ActorSystem) -> Vec<FeedItem<Probe, u64>> {
    let mut feed = system.feed(FeedCursor::default());
    let mut items = Vec::new();
    while let Ok(batch) = timeout(5 * SECOND, feed.next()).await {
        items.extend(batch.unwrap().items);
    }
    items
}

#[tokio::test(start_paused = true)]
async fn an_actor_from_before_the_first_event_is_copied_although_another_feed_has_started_earlier()
{
    let (_cluster, system) = start().await;
    items_of_new_feed(&system).await;
    system.run("silent", [Note(7)]).await;
    system.run("later", [Note(1), Publish(1)]).await;

    let items = items_of_new_feed(&system).await;
    assert!(matches!(items[0], FeedItem::Reset), "{items:?}");
    assert!(
        items.iter().any(|item| matches!(item, FeedItem::Actor { key, .. } if key == "silent")),
        "{items:?}"
    );
}

#[tokio::test(start_paused = true)]
async fn a_feed_from_before_the_first_event_copies_again_once() {
    for restarts in [false, true] {
        let (_cluster, system) = start().await;
        system.run("ada", [Note(100)]).await;
        let mut feed = system.feed::<Probe>(FeedCursor::default());
        let stored = feed.next().await.unwrap().to.to_string();

        system.run("ada", [Note(20)]).await;
        system.run("ada", [Note(3), Publish(3)]).await;
        if restarts {
            feed = system.feed(stored.parse().unwrap());
        }
        let items = feed.next().await.unwrap().items;
        assert!(
            matches!(&items[..], [FeedItem::Reset, FeedItem::Actor { state, .. }, _] if state.notes == [100, 20, 3]),
            "{items:?}"
        );

        system.run("ada", [Publish(4)]).await;
        assert!(matches!(feed.next().await.unwrap().items[..], [FeedItem::Event { event: 4, .. }]));
    }
}
