//! An old binary may fail a message that needs a newer value. It changes no value, and always starts.

use crate::{
    SECOND, UNRAISED, V1, V2,
    account::{Account, Message, Route, parcel_service},
    group::{Exit, FOUNDERS, MixedGroup},
    schemas::{v1, v2},
};
use tokio::time::sleep;

type Old = Account<v1::State>;
type New = Account<v2::State>;

fn overdraft(cents: u64) -> v2::Terms {
    v2::Terms { overdraft: Some(cents), ..Default::default() }
}

async fn rolled_back_after(message: Message<v2::Terms>) -> MixedGroup {
    let mut group = MixedGroup::founded_by(V1).await;
    group.try_out(V2).await;
    group.actor::<New>("ada").request(message).await.expect("a group on trial serves");

    group.deploy(V1).await.expect("the active version starts");
    group
}

/// Sets `field` in a trial, and returns the account after the old binary has received a deposit for it.
async fn after_a_deposit_in_a_rollback(field: &str, terms: v2::Terms) -> v2::State {
    let mut group = rolled_back_after(Message::Set(terms)).await;
    let outcome = group.actor::<Old>("ada").request(Message::Deposit(1)).await;
    if let Err(error) = &outcome {
        assert!(error.to_string().contains(field), "{error}");
    }

    group.deploy(V2).await.unwrap();
    let Account(account) = group.state::<New>("ada").await;
    assert_eq!(account.cents, if outcome.is_ok() { 100 } else { 0 });
    account
}

#[tokio::test(start_paused = true)]
async fn a_rollback_keeps_some_zero_in_a_new_field() {
    assert_eq!(after_a_deposit_in_a_rollback("overdraft", overdraft(0)).await.overdraft, Some(0));
}

#[tokio::test(start_paused = true)]
async fn a_rollback_keeps_a_new_variant_despite_serde_other() {
    let terms = v2::Terms { standing: Some(v2::Standing::Stolen), ..Default::default() };
    assert_eq!(
        after_a_deposit_in_a_rollback("standing", terms).await.standing,
        Some(v2::Standing::Stolen)
    );
}

#[tokio::test(start_paused = true)]
async fn an_unreadable_timer_of_the_same_version_does_not_prevent_a_rollback() {
    let mut group = MixedGroup::founded_by(V1).await;
    group.deploy(UNRAISED).await.unwrap();
    let terms = v2::Terms { shipping: Some(v2::Shipping::Courier), ..Default::default() };
    group
        .actor::<New>("ada")
        .request(Message::Enter(0, Route::Timer { seconds: 30 }, terms))
        .await
        .unwrap();

    group.deploy(V1).await.expect("the active version starts");
    group.actor::<Old>("bob").request(Message::Deposit(1)).await.unwrap();

    sleep(30 * SECOND).await;
    let letters = group.system().dead_letters(None).await.unwrap();
    assert!(matches!(&letters[..], [letter] if letter.reason.contains("Courier")), "{letters:?}");
}

#[tokio::test(start_paused = true)]
async fn an_old_primary_does_not_acknowledge_a_call_without_its_new_field() {
    let mut group = MixedGroup::founded_by(V1).await;
    group.restart(FOUNDERS[2], V2, Exit::Graceful).await.unwrap();

    let ada = group.through(FOUNDERS[2]).actor::<New>("ada");
    ada.request(Message::Set(v2::Terms::default())).await.expect("an unset field loses nothing");
    let outcome = ada.request(Message::Set(overdraft(500))).await;

    group.deploy(V2).await.unwrap();
    assert_eq!(
        group.state::<New>("ada").await.0.overdraft,
        outcome.is_ok().then_some(500),
        "{outcome:?}"
    );
}

/// Lets first the old and then the new binary run effects, and returns the overdraft that `into_message` has seen.
async fn overdraft_of_the_parcel(mut group: MixedGroup) -> Option<u64> {
    group.run_effects(parcel_service::<v1::State>);
    sleep(30 * SECOND).await;

    group.deploy(V2).await.unwrap();
    group.run_effects(parcel_service::<v2::State>);
    group.system().retry_effects(None).await.unwrap();
    sleep(60 * SECOND).await;

    let entry = group.state::<New>("ada").await.0.entries.remove(&0);
    entry.expect("the actor receives an outcome").unwrap().overdraft
}

#[tokio::test(start_paused = true)]
async fn an_effect_that_is_cancelled_after_a_rollback_keeps_its_new_field() {
    let group = rolled_back_after(Message::Enter(0, Route::Effect, overdraft(500))).await;
    let effect = group.system().effects(None).await.unwrap()[0].id;
    group.actor::<Old>("ada").request(Message::Cancel(effect)).await.unwrap();

    assert_eq!(overdraft_of_the_parcel(group).await, Some(500));
}

#[tokio::test(start_paused = true)]
async fn an_effect_that_is_discarded_after_a_rollback_keeps_its_new_field() {
    let group = rolled_back_after(Message::Enter(0, Route::Effect, overdraft(500))).await;
    let effect = group.system().effects(None).await.unwrap()[0].id;
    assert_eq!(group.system().discard_effects(Some(effect)).await, Ok(1));

    assert_eq!(overdraft_of_the_parcel(group).await, Some(500));
}
