//! A new field that has its default keeps a rollback free, whatever that default is.

use super::{
    fields::{Cell, once},
    *,
};
use crate::common::Directory;
use std::collections::HashMap;
use vsr_actor::Handle;

#[derive(Clone, Debug, Default, PartialEq, Serialize, Deserialize)]
struct Old {
    cents: u64,
}

#[derive(Clone, Debug, Default, PartialEq, Serialize, Deserialize)]
struct New {
    cents: u64,
    #[serde(default)]
    tier: Tier,
    #[serde(default)]
    hours: Hours,
}

#[derive(Clone, Debug, Default, PartialEq, Serialize, Deserialize)]
enum Tier {
    #[default]
    Basic,
    Gold,
}

#[derive(Clone, Debug, PartialEq, Serialize, Deserialize)]
struct Hours {
    from: u8,
    to: u8,
    pause: Option<u8>,
}

impl Default for Hours {
    fn default() -> Self {
        Self { from: 9, to: 17, pause: Some(0) }
    }
}

/// Each comes with the field that it sets. The second has the same bytes as the default, in another order.
fn set_values() -> [(New, &'static str); 2] {
    let night = Hours { from: 17, to: 9, ..Hours::default() };
    [
        (New { tier: Tier::Gold, ..New::default() }, "`tier`"),
        (New { hours: night, ..New::default() }, "`hours`"),
    ]
}

fn many<T: Clone>(value: T) -> HashMap<String, T> {
    (0..300).map(|number| (format!("line-{number}"), value.clone())).collect()
}

#[tokio::test(start_paused = true)]
async fn unset_fields_in_a_large_map_survive_a_rollback() {
    let directory = Directory::new();
    once::<_, 0>(&directory, false, Some(many(Old::default()))).await.unwrap();
    for _ in 0..2 {
        assert_eq!(once::<_, 1>(&directory, true, None).await, Ok(many(New::default())));
    }

    for cents in [1, 2] {
        once::<_, 0>(&directory, false, Some(many(Old { cents }))).await.unwrap();
    }
    assert_eq!(
        once::<_, 1>(&directory, false, None).await,
        Ok(many(New { cents: 2, ..New::default() }))
    );
}

#[tokio::test(start_paused = true)]
async fn a_set_field_is_refused_after_a_rollback_until_it_is_reset() {
    for (value, field) in set_values() {
        let directory = Directory::new();
        once::<Old, 0>(&directory, false, None).await.unwrap();
        once::<New, 1>(&directory, true, Some(value.clone())).await.unwrap();

        let error = once::<Old, 0>(&directory, false, None).await.unwrap_err();
        assert!(error.contains(field), "{error}");
        assert_eq!(once::<New, 1>(&directory, true, None).await, Ok(value));

        once::<New, 1>(&directory, true, Some(New::default())).await.unwrap();
        assert_eq!(once::<Old, 0>(&directory, false, None).await, Ok(Old::default()));
    }
}

#[tokio::test(start_paused = true)]
async fn a_renamed_field_with_its_default_is_served_while_the_version_is_held() {
    #[derive(Clone, Debug, Default, PartialEq, Serialize, Deserialize)]
    struct Renamed {
        cents: u64,
        #[serde(default, alias = "tier")]
        level: Tier,
        hours: Hours,
    }

    let directory = Directory::new();
    once::<New, 1>(&directory, false, None).await.unwrap();
    assert_eq!(once::<Renamed, 2>(&directory, true, None).await, Ok(Renamed::default()));
}

/// Passes its message on to a timer, which a [`Cell`] handles after the rollback.
#[derive(Default, Serialize, Deserialize)]
struct Delay(Old);

impl Actor for Delay {
    const NAME: &str = Cell::<Old>::NAME;
    type Message = New;
    type Reply = ();

    fn handle_commit(&mut self, cx: &mut ActorContext<Self>, value: New) {
        cx.set_timer("later", 60 * SECOND, New { cents: 7, ..value });
    }
}

#[tokio::test(start_paused = true)]
async fn an_older_binary_handles_a_message_only_if_its_new_fields_are_unset() {
    let refused = set_values().map(|(value, _)| (value, 0));
    for (value, cents) in refused.into_iter().chain([(New::default(), 7)]) {
        let directory = Directory::new();
        once::<Old, 0>(&directory, false, None).await.unwrap();
        let newer: Handle<Actors<Delay, 1>> = started(&directory, true).await;
        ActorSystem::new(newer.client()).actor::<Delay>("ada").request(value).await.unwrap();
        newer.shutdown().await.unwrap();

        let older: Handle<Actors<Cell<Old>, 0>> = started(&directory, false).await;
        sleep(200 * SECOND).await;
        let cell = ActorSystem::new(older.client()).actor::<Cell<Old>>("ada");
        assert_eq!(cell.request(None).await, Ok(Old { cents }));
    }
}
