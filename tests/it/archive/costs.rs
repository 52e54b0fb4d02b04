//! The requests that a group makes to its store (A10). `slow.rs` has a whole hour of effects.

use crate::world::{ArchivedGroup, Diary, HOUR, Load, MINUTE, Settings, Shop};

#[tokio::test(start_paused = true)]
async fn an_idle_hour_costs_three_listings_for_each_replica() {
    let group = ArchivedGroup::<Shop>::found(Settings::default()).await;

    let requests = Load { time: HOUR, calls: 1 }.requests(&group, async |_| ()).await;
    requests.assert_at_most(0, 9);
}

#[tokio::test(start_paused = true)]
async fn a_busy_hour_costs_a_write_each_second() {
    let group = ArchivedGroup::<Diary>::found(Settings::default()).await;
    let client = group.primary().await.client();
    let call = async |number| client.request(number).await.unwrap();

    let requests = Load { time: HOUR, calls: 4000 }.requests(&group, call).await;
    requests.assert_at_most(3610, 2530);
    assert!(requests.puts >= 3500);
}

#[tokio::test(start_paused = true)]
async fn effects_that_wait_for_the_archive_cost_at_most_ten_writes_each_second() {
    let requests = Load { time: MINUTE / 2, calls: 600 }.requests_with_held_effects().await;
    requests.assert_at_most(302, 30);
}
