//! A field that `upgrade` has computed survives the removal of its source.

use crate::{
    SECOND, V1, V2, V3,
    account::{Account, Message},
    group::MixedGroup,
    schemas::{v1, v2, v3},
};
use tokio::time::sleep;

#[tokio::test(start_paused = true)]
async fn a_dormant_actor_keeps_a_computed_field_when_its_source_is_removed() {
    let mut group = MixedGroup::founded_by(V1).await;
    group.actor::<Account<v1::State>>("ada").request(Message::Deposit(500)).await.unwrap();

    group.deploy(V2).await.unwrap();
    sleep(60 * SECOND).await;
    assert_eq!(group.state::<Account<v2::State>>("ada").await.0.cents, 50_000);

    group.deploy(V3).await.expect("the migration has had time to finish");
    group.actor::<Account<v3::State>>("ada").request(Message::Deposit(1)).await.unwrap();
    assert_eq!(group.state::<Account<v3::State>>("ada").await.0.cents, 50_100);
    assert_eq!(group.active_version(), 3);
}

#[tokio::test(start_paused = true)]
async fn the_release_after_a_held_one_does_not_skip_its_migration() {
    let mut group = MixedGroup::founded_by(V1).await;
    group.actor::<Account<v1::State>>("ada").request(Message::Deposit(500)).await.unwrap();
    group.try_out(V2).await;

    let refusal = group.deploy(V3).await.expect_err("release 3 cannot convert euros");
    assert!(refusal.contains("ada"), "{refusal}");

    group.deploy(V2).await.expect("the held release starts");
    group.deploy(V3).await.expect("the migration has had time to finish");
    assert_eq!(group.state::<Account<v3::State>>("ada").await.0.cents, 50_000);
}
