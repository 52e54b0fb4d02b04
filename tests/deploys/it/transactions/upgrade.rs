//! Groups in which some replicas have the library of an earlier release, and code without transactions.

use super::{
    WAIT,
    actors::{
        BuyVoucher, Deposit, DepositByTimer, GiveVoucher, Pay,
        stored::{ByValue, CENTS_MAX, Refused, Voucher, Wallet},
    },
    balances, open_wallet,
    servers::{Binary, WalletServers},
};
use crate::group::IDS;
use std::time::Duration;
use vsr_actor::{
    Outcome, RequestError,
    actors::{Actor, ActorError, ActorOverview, ActorSystem, Failure},
};

const LOWER_VERSION: Binary = Binary::Former { version: 0 };
const SAME_VERSION: Binary = Binary::Former { version: 1 };

#[tokio::test(flavor = "multi_thread")]
#[ignore = "needs a build of 0.1.5 or later: see .ci/run"]
async fn a_transaction_waits_for_its_version_and_allows_a_rollback_until_then() {
    let mut servers = WalletServers::new(LOWER_VERSION, "");
    let system = servers.connect().await;
    let ada = system.actor::<Wallet>("ada");
    open_wallet(&system, "ada", 100).await;

    servers.deploy(&[0, 1], Binary::Holding);
    assert_payment_is_not_in_force(&system).await;

    // Now the primary knows the method too. A transaction without `since` runs already.
    servers.deploy(&[2], Binary::Holding);
    assert_payment_is_not_in_force(&system).await;
    assert_eq!(ada.invoke(Deposit { cents: 20 }).await, Ok(Ok(120)));
    assert_eq!(ada.invoke(Deposit { cents: CENTS_MAX }).await, Ok(Err(Refused::Full)));

    servers.deploy(&IDS, LOWER_VERSION);
    assert_eq!(ada.invoke(Deposit { cents: 3 }).await, Ok(Ok(123)));

    let payment =
        tokio::spawn(async move { ada.invoke(Pay { to: "bob".into(), cents: 23 }).await });
    servers.deploy(&[0, 1], Binary::Current);
    assert_eq!(balances(&system).await, [("ada".into(), 123)]);
    assert!(!payment.is_finished(), "the payment has not waited: {:?}", payment.await);

    servers.deploy(&[2], Binary::Current);
    assert_eq!(payment.await.unwrap(), Ok(Ok(100)));
    assert_eq!(balances(&system).await, [("bob".into(), 23), ("ada".into(), 100)]);
}

async fn assert_payment_is_not_in_force(system: &ActorSystem) {
    let ada = system.with_deadline(Duration::from_millis(500)).actor::<Wallet>("ada");

    // The short deadline may also pass while the client reconnects.
    WAIT.until("the payment fails for its version", async || {
        let error = ada.invoke(Pay { to: "bob".into(), cents: 1 }).await.unwrap_err();
        assert_eq!(error.outcome(), Outcome::NotExecuted, "{error}");

        matches!(
            error,
            ActorError::Request(RequestError::NotInForce { needed: 1, in_force: 0, .. })
        )
    })
    .await;
}

#[tokio::test(flavor = "multi_thread")]
#[ignore = "needs a build of 0.1.5 or later: see .ci/run"]
async fn former_replicas_apply_transactions_and_take_over_with_the_same_state() {
    // A primary with a higher version would hand over its role, and one with a short timeout could lose it.
    let mut servers = WalletServers::new(SAME_VERSION, "--heartbeat-timeout 5s --hold-deliveries");
    servers.deploy(&[2], Binary::Current);
    servers.lead(2);

    let system = servers.connect().await;
    system.hold_effects(None).await.unwrap();
    trade(&system).await;
    assert_traded(&system).await;
    let before = overviews(&system).await;

    servers.kill(&[2]);
    assert_traded(&system).await;
    assert_eq!(overviews(&system).await, before);

    // The former replicas fire the timers and run the effects that the transactions have left.
    servers.restart_without_flags(&[0, 1], SAME_VERSION);
    system.resume_effects().await.unwrap();
    await_idle(&system).await;
    for (key, notices) in [("ada", 3), ("bob", 1), ("full", 0)] {
        assert_eq!(system.actor::<Wallet>(key).state().await.unwrap().0.notices, notices, "{key}");
    }
    assert_eq!(system.actor::<Voucher>("kept").state().await.unwrap().0.reminders, 1);

    // The results name their effects by id, so the new replica can follow only if it has the same ids.
    let finished = overviews(&system).await;
    servers.start(&[2], Binary::Current);
    servers.lead(2);
    assert_eq!(overviews(&servers.connect().await).await, finished);
}

/// Lets each kind of transaction commit, and lets each be refused.
async fn trade(system: &ActorSystem) {
    let ada = system.actor::<Wallet>("ada");
    open_wallet(system, "ada", 500).await;
    open_wallet(system, "full", CENTS_MAX).await;

    let pay = |to: &str| ada.invoke(Pay { to: to.into(), cents: 100 });
    assert_eq!(pay("full").await, Ok(Err(Refused::Full)));
    assert_eq!(pay("bob").await, Ok(Ok(400)));

    let buy = |code: &str, cents| ada.invoke(BuyVoucher { code: code.into(), cents });
    assert_eq!(buy("refused", 401).await, Ok(Err(Refused::NoMoney)));
    assert_eq!(buy("given", 200).await, Ok(Ok(())));

    let give = |code: &str, to: &str| ada.invoke(GiveVoucher { code: code.into(), to: to.into() });
    assert_eq!(give("given", "bob").await, Ok(Ok(300)));
    assert_eq!(buy("kept", 30).await, Ok(Ok(())));
    assert_eq!(give("kept", "full").await, Ok(Err(Refused::Full)));
}

async fn assert_traded(system: &ActorSystem) {
    let expected = [("ada".into(), 170), ("bob".into(), 300), ("full".into(), CENTS_MAX)];
    assert_eq!(balances(system).await, expected);
    assert_eq!(system.list::<Voucher>(None).await.unwrap(), ["kept"]);
    assert_eq!(system.find::<ByValue>(..).keys().await.unwrap().rows, ["kept"]);

    let stats = system.stats().await.unwrap();
    assert_eq!((stats.timers, stats.pending_effects), (1, 4));
}

/// Returns the stored state, the timers and the effects of each actor that [`trade`] touches.
async fn overviews(system: &ActorSystem) -> Vec<ActorOverview> {
    let wallets = ["ada", "bob", "full"].map(|key| (Wallet::NAME, key));
    let vouchers = ["refused", "given", "kept"].map(|key| (Voucher::NAME, key));

    let mut overviews = Vec::new();
    for (type_name, key) in wallets.into_iter().chain(vouchers) {
        overviews.push(system.overview(type_name, key).await.unwrap());
    }
    overviews
}

#[tokio::test(flavor = "multi_thread")]
#[ignore = "needs a build of 0.1.5 or later: see .ci/run"]
async fn a_message_that_becomes_a_transaction_keeps_its_timers_and_idempotency_keys() {
    assert_deploy_keeps_timers_and_keys(SAME_VERSION, Binary::Current).await;
}

#[tokio::test(flavor = "multi_thread")]
#[ignore = "needs a build of 0.1.5 or later: see .ci/run"]
async fn a_transaction_that_becomes_a_message_keeps_its_timers_and_idempotency_keys() {
    assert_deploy_keeps_timers_and_keys(Binary::Current, SAME_VERSION).await;
}

async fn assert_deploy_keeps_timers_and_keys(first: Binary, second: Binary) {
    // The timer is due at once, but only the second binary may fire it.
    let mut servers = WalletServers::new(SAME_VERSION, "--hold-deliveries");
    let system = servers.connect().await;

    // The release founds the group, because it could not read the format of one that today's binary has founded.
    open_wallet(&system, "ada", 0).await;
    servers.deploy(&IDS, first);

    let ada = system.actor::<Wallet>("ada");
    let deposit =
        async |key: &str, cents| ada.with_idempotency_key(key).invoke(Deposit { cents }).await;

    ada.invoke(DepositByTimer { cents: 5 }).await.unwrap();
    assert_eq!(deposit("accepted", 100).await, Ok(Ok(100)));
    assert_eq!(deposit("refused", CENTS_MAX).await, Ok(Err(Refused::Full)));

    servers.deploy(&IDS, second);
    assert_eq!(deposit("accepted", 100).await, Ok(Ok(100)));

    // A second run would refuse too, so only another message shows that the refusal was stored.
    assert_eq!(deposit("refused", 1).await, Err(Failure::KeyReused.into()));
    assert_eq!(deposit("refused", CENTS_MAX).await, Ok(Err(Refused::Full)));
    assert_eq!(balances(&system).await, [("ada".into(), 100)]);

    servers.restart_without_flags(&IDS, second);
    await_idle(&system).await;
    assert_eq!(balances(&system).await, [("ada".into(), 105)]);
}

/// Waits until all timers and effects are done, and checks that none has left a dead letter.
async fn await_idle(system: &ActorSystem) {
    WAIT.until("no work is left", async || {
        let stats = system.stats().await.unwrap();
        stats.timers + stats.queued_messages + stats.pending_effects == 0
    })
    .await;

    assert_eq!(system.dead_letters(None).await.unwrap(), []);
}
