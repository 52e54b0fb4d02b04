//! No code and no reader gets a default in place of a value that was written under another name.

use super::*;
use crate::common::Directory;
use std::{fmt::Debug, sync::Mutex};
use vsr_actor::{
    ChangeError, ClientPort, ErrorChain, Handle, RemoteClient, ReplicaBuilder, ReplicaId, actor,
    actors::MigrationRules,
};

#[derive(Debug, Default, Serialize, Deserialize)]
enum Tier {
    #[default]
    Basic,
    Gold,
}

/// Declares one build of a service. `$only` and `$credit` are the names that a refactoring changes.
macro_rules! build {
    ($name:ident, $only:ident, $credit:ident, { $($fields:tt)* }, { $($items:tt)* }) => {
        mod $name {
            use super::*;

            pub(super) type Binary<const VERSION: u32> = Actors<(Account, Wallet), VERSION>;

            #[derive(Default, Serialize, Deserialize)]
            pub(super) struct Account { pub(super) refunded: u64, $($fields)* }

            #[actor(name = "account", event = Amount)]
            impl Account {
                /// Without an amount, it refunds the whole order.
                #[message]
                pub(super) fn refund(&mut self, $only: Option<u64>) -> u64 {
                    self.refunded += $only.unwrap_or(10_000);
                    self.refunded
                }

                #[message]
                pub(super) fn refund_later(&mut self, cx: &mut ActorContext<Self>) {
                    cx.set_timer("refund", 100 * SECOND, Refund { $only: Some(500) }.into());
                }

                #[message]
                pub(super) fn refund_card(&mut self, cx: &mut ActorContext<Self>) {
                    cx.effect(Amount { $only: Some(500) });
                }

                #[message]
                pub(super) fn announce(&mut self, cx: &mut ActorContext<Self>) -> Amount {
                    cx.publish(Amount { $only: Some(500) });
                    Amount { $only: Some(500) }
                }

                #[query]
                pub(super) fn quote(&self, $only: Option<u64>) -> u64 { $only.unwrap_or(10_000) }

                #[query]
                pub(super) fn offer(&self) -> Amount { Amount { $only: Some(500) } }

                $($items)*
            }

            #[derive(Debug, Serialize, Deserialize)]
            pub(super) struct Amount { pub(super) $only: Option<u64> }

            impl Effect for Amount {
                const NAME: &str = "card-refund";
                type Actor = Account;
                type Output = ();
            }

            #[derive(Debug, Default, Serialize, Deserialize)]
            pub(super) struct Wallet { #[serde(default)] $credit: u64 }

            #[actor(name = "wallet")]
            impl Wallet {
                #[message]
                pub(super) fn grant(&mut self) { self.$credit += 500; }

                #[query]
                pub(super) fn balance(&self) -> u64 { self.$credit }
            }
        }
    };
}

build!(first, only, credit, {}, {
    #[message]
    pub(super) fn touch(&mut self, _reason: String) {}
});

build!(abandoned, only, credit, { #[serde(default)] tier: Tier }, {
    #[message]
    pub(super) fn set_tier(&mut self, tier: Tier) {
        self.tier = tier;
    }

    #[message(since = 2)]
    pub(super) fn confirm(&mut self) {}
});

build!(renamed, part, store_credit, { nickname: Option<String> }, {
    const MIGRATION: MigrationRules = MigrationRules::CHECKED.removes(&["tier"]);

    #[message]
    pub(super) fn touch(&mut self) {}
});

const HOLD: bool = true;
const ACTIVATE: bool = false;
const ID: ReplicaId = ReplicaId(0);

/// Starts a binary, and returns it with its actors.
macro_rules! serve {
    ($binary:ty, $directory:expr, $holds:expr) => {{
        let replica = started::<$binary>($directory, $holds).await;
        let system = ActorSystem::new(replica.client());
        (replica, system)
    }};
}

/// Returns a directory in which version 1 has handled one call for "ada".
async fn after<M: vsr_actor::actors::ActorMethod>(method: M) -> Directory {
    let directory = Directory::new();
    let (replica, system) = serve!(first::Binary<1>, &directory, ACTIVATE);
    system.actor::<M::Actor>("ada").invoke(method).await.unwrap();
    replica.shutdown().await.unwrap();
    directory
}

#[track_caller]
fn assert_refused(outcome: Result<impl Debug, impl std::error::Error + 'static>, text: &str) {
    let error = ErrorChain(&outcome.unwrap_err()).to_string();
    assert!(error.contains(text), "{error}");
}

async fn older_client(replica: Handle<renamed::Binary<2>>) -> ActorSystem {
    let client = RemoteClient::<first::Binary<1>>::over([ID], move |_| {
        let (ours, theirs) = tokio::io::duplex(1 << 16);
        tokio::spawn(ClientPort::new(&replica).serve(theirs));
        async { Ok(ours) }
    });
    ActorSystem::remote(client.await.unwrap())
}

#[tokio::test(start_paused = true)]
async fn an_older_client_may_set_a_removed_parameter_but_no_renamed_one() {
    for holds in [HOLD, ACTIVATE] {
        let directory = after(first::Announce).await;
        let replica = started(&directory, holds).await;
        let ada = older_client(replica).await.actor::<first::Account>("ada");

        for only in [Some(500), Some(0)] {
            assert_refused(ada.invoke(first::Refund { only }).await, "`Refund.only`");
            assert_refused(ada.query(first::Quote { only }).await, "`only`");
        }
        assert_eq!(ada.invoke(first::Refund { only: None }).await, Ok(10_000));
        assert_eq!(ada.invoke(first::Touch { reason: "audit".into() }).await, Ok(()));
    }
}

#[tokio::test(start_paused = true)]
async fn a_reply_or_an_event_with_a_renamed_field_is_unreadable() {
    let directory = Directory::new();
    let (_replica, system) = serve!(first::Binary<1>, &directory, ACTIVATE);
    let ada = system.actor::<renamed::Account>("ada");
    let position = system.position().await.unwrap();

    assert_refused(ada.invoke(renamed::Announce).await, "`only`");
    assert_refused(ada.query(renamed::Offer).await, "`only`");
    assert_refused(ada.watch(position).next().await.unwrap(), "`only`");
    assert_refused(system.feed::<renamed::Account>(position.into()).next().await, "`only`");
}

/// It cannot tell this from a declared removal, and its call has already committed.
#[tokio::test(start_paused = true)]
async fn an_older_client_reads_the_replies_and_events_of_the_active_version() {
    let directory = after(first::Announce).await;
    let system = older_client(started(&directory, ACTIVATE).await).await;
    let ada = system.actor::<first::Account>("ada");
    let position = system.position().await.unwrap();

    assert_eq!(ada.invoke(first::Announce).await.unwrap().only, None);
    assert_eq!(ada.query(first::Offer).await.unwrap().only, None);
    assert!(matches!(ada.watch(position).next().await, Some(Ok(Watched::Event { .. }))));
}

#[tokio::test(start_paused = true)]
async fn a_timer_keeps_its_parameter_through_a_second_build_of_a_held_version() {
    let directory = after(first::RefundLater).await;
    started::<abandoned::Binary<2>>(&directory, HOLD).await.shutdown().await.unwrap();

    let replica = started::<renamed::Binary<2>>(&directory, HOLD).await;
    sleep(200 * SECOND).await;
    replica.shutdown().await.unwrap();

    let (_replica, system) = serve!(first::Binary<1>, &directory, ACTIVATE);
    system.retry_dead_letters(None).await.unwrap();
    sleep(SECOND).await;
    assert_eq!(system.actor::<first::Account>("ada").state().await.unwrap().0.refunded, 500);
}

#[tokio::test(start_paused = true)]
async fn a_second_build_of_a_held_version_runs_no_handler_on_a_renamed_field() {
    let directory = after(first::Grant).await;
    started::<abandoned::Binary<2>>(&directory, HOLD).await.shutdown().await.unwrap();

    let (_replica, system) = serve!(renamed::Binary<2>, &directory, HOLD);
    assert_refused(system.actor::<renamed::Wallet>("ada").invoke(renamed::Grant).await, "`credit`");
}

#[tokio::test(start_paused = true)]
async fn an_actor_with_a_renamed_field_is_unreadable_instead_of_empty() {
    let directory = after(first::Grant).await;
    let (_replica, system) = serve!(renamed::Binary<1>, &directory, ACTIVATE);
    let ada = system.actor::<renamed::Wallet>("ada");

    assert_refused(ada.query(renamed::Balance).await, "`credit`");
    assert_refused(ada.state().await, "`credit`");
    assert_eq!(system.stats().await.unwrap().unreadable_values, 1);
}

/// Returns a directory in which a build of version 2 has stored `tier`, and was never active.
async fn abandoned_with(tier: Tier) -> Directory {
    let directory = after(first::Announce).await;
    let (replica, system) = serve!(abandoned::Binary<2>, &directory, HOLD);
    system.actor::<abandoned::Account>("ada").invoke(abandoned::SetTier { tier }).await.unwrap();
    replica.shutdown().await.unwrap();
    directory
}

#[tokio::test(start_paused = true)]
async fn an_unset_field_of_an_abandoned_build_can_be_removed() {
    for holds in [HOLD, ACTIVATE] {
        let directory = abandoned_with(Tier::Basic).await;
        let (replica, system) = serve!(renamed::Binary<2>, &directory, holds);
        let ada = system.actor::<renamed::Account>("ada");

        for total in [1, 2] {
            assert_eq!(ada.invoke(renamed::Refund { part: Some(1) }).await, Ok(total));
        }
        assert_eq!(replica.members().now.version, if holds { 1 } else { 2 });
    }
}

#[tokio::test(start_paused = true)]
async fn a_set_field_of_an_abandoned_build_needs_a_higher_version() {
    let directory = abandoned_with(Tier::Gold).await;
    let (_replica, system) = serve!(renamed::Binary<2>, &directory, ACTIVATE);
    assert_refused(system.actor::<renamed::Account>("ada").invoke(renamed::Touch).await, "`tier`");
}

#[tokio::test(start_paused = true)]
async fn an_effect_with_a_renamed_field_waits_and_holds_back_the_version() {
    let directory = after(first::RefundCard).await;
    let (replica, system) = serve!(renamed::Binary<2>, &directory, HOLD);

    let amounts = Arc::new(Mutex::new(Vec::new()));
    let seen = amounts.clone();
    let effects = Effects::new().on(move |amount: renamed::Amount, _| {
        seen.lock().unwrap().push(amount.part);
        async { Ok(()) }
    });
    tokio::spawn(effects.run(replica.clone()));
    sleep(10 * SECOND).await;

    assert_eq!(*amounts.lock().unwrap(), []);
    assert_eq!(system.stats().await.unwrap().pending_effects, 1);
    assert_refused(replica.change(replica.members().now.change().version(2)).await, "`only`");
}

/// The effect of the first build, with other fields.
#[derive(Serialize, Deserialize)]
struct Changed<T>(T);

impl<T: Serialize + serde::de::DeserializeOwned + std::marker::Send + 'static> Effect
    for Changed<T>
{
    const NAME: &str = first::Amount::NAME;
    type Actor = renamed::Account;
    type Output = ();
}

fn builder(directory: &Directory) -> ReplicaBuilder<renamed::Binary<2>> {
    ReplicaBuilder::new(ID, [ID], Actors::default()).data_dir(&directory.0)
}

#[tokio::test(start_paused = true)]
async fn the_trial_covers_pending_effects() {
    #[derive(Serialize, Deserialize)]
    struct Longer {
        only: Option<u64>,
        currency: String,
    }

    #[derive(Serialize, Deserialize)]
    struct Shorter {}

    let directory = after(first::RefundCard).await;
    let backups = vsr_test_support::Directory::default();
    let replica = started::<first::Binary<1>>(&directory, ACTIVATE).await;
    replica.backup(backups.join("before"), |_| ()).await.unwrap();
    replica.shutdown().await.unwrap();

    let longer = Effects::new().on(async |_: Changed<Longer>, _| Ok(()));
    let offline = longer
        .check_backup::<(renamed::Account, renamed::Wallet), 2>(backups.join("before"), |_, _| ());
    assert_refused(offline, "`currency`");

    let run = async { builder(&directory).effects(longer).start().await?.join().await };
    assert_refused(timeout(5 * SECOND, run).await.unwrap(), "`currency`");

    let shorter = Effects::new().on(async |_: Changed<Shorter>, _| Ok(()));
    let replica = builder(&directory).effects(shorter).start().await.unwrap();
    sleep(5 * SECOND).await;
    assert_eq!(replica.members().now.version, 2);
    assert_eq!(ActorSystem::new(replica.client()).stats().await.unwrap().pending_effects, 0);
}

/// Asks for version 2 as soon as the replica has started.
async fn activate_at_once(directory: &Directory) -> Result<u32, ChangeError> {
    let mut config = Config::default();
    config.hold_version = true;
    let replica = builder(directory).config(config).start().await.unwrap();

    let mut statuses = replica.watch_status();
    while !statuses.latest().is_ready() {
        statuses.next().await.unwrap();
    }
    let members = replica.change(replica.members().now.change().version(2)).await?;
    Ok(members.version)
}

#[tokio::test(start_paused = true)]
async fn an_activation_waits_for_the_trial() {
    // The trial needs more than one job to reach the wallet, which follows the accounts.
    let directory = after(first::Grant).await;
    let (replica, system) = serve!(first::Binary<1>, &directory, ACTIVATE);
    let open = async |key: u32| {
        let account = system.actor::<first::Account>(key.to_string());
        account.invoke(first::Refund { only: None }).await
    };
    for first in (0..4_200).step_by(200) {
        futures_util::future::try_join_all((first..first + 200).map(&open)).await.unwrap();
    }
    replica.shutdown().await.unwrap();

    // After this build, the next one starts despite a finding.
    started::<abandoned::Binary<2>>(&directory, HOLD).await.shutdown().await.unwrap();
    assert_refused(activate_at_once(&directory).await, "`credit`");
    assert_eq!(activate_at_once(&after(first::Announce).await).await, Ok(2));
}

#[tokio::test(start_paused = true)]
async fn the_trial_covers_a_result_that_waits_for_the_version() {
    #[derive(Serialize, Deserialize)]
    struct Confirmed(first::Amount);

    impl Effect for Confirmed {
        const NAME: &str = first::Amount::NAME;
        type Actor = abandoned::Account;
        type Output = ();

        fn into_message(self, _: Result<(), GaveUp>) -> Option<abandoned::AccountMessage> {
            Some(abandoned::Confirm.into())
        }
    }

    let directory = after(first::RefundCard).await;
    let replica = started::<abandoned::Binary<2>>(&directory, HOLD).await;
    tokio::spawn(Effects::new().on(async |_: Confirmed, _| Ok(())).run(replica.clone()));
    sleep(SECOND).await;
    replica.shutdown().await.unwrap();

    assert_refused(activate_at_once(&directory).await, "(early-result)");
}
