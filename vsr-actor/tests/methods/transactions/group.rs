//! Transactions in a running group.

use super::wallet::{Act::*, *};
use crate::{Bank, MINUTE};
use tokio::time::sleep;
use vsr_actor::actors::{Failure, feed::FeedItem, prelude::*};

struct Wallets {
    system: ActorSystem,
    _cluster: Cluster<Bank>,
}

impl Wallets {
    async fn start() -> Self {
        let cluster = Cluster::in_process(1, Bank::default).await.unwrap();
        Self { system: ActorSystem::new(cluster.client()), _cluster: cluster }
    }

    async fn commit(&self, key: &str, acts: impl Into<Vec<Act>>) {
        assert_eq!(self.system.actor(key).invoke(script(acts)).await, Ok(Ok(())));
    }

    /// Runs a transaction that has changed two actors before `acts`, and checks that it leaves nothing.
    async fn fail(&self, acts: impl Into<Vec<Act>>) -> Failure {
        let before = self.everything().await;
        let acts = [vec![Add(1), at("first", [Add(1)])], acts.into()].concat();
        let outcome = self.system.actor("ada").invoke(script(acts)).await;
        let Err(ActorError::Failed(failure)) = outcome else { panic!("{outcome:?}") };

        assert_eq!(self.everything().await, before);
        failure
    }

    async fn state(&self, key: &str) -> Wallet {
        self.system.actor(key).state().await.unwrap().0
    }

    async fn everything(&self) -> (Vec<(String, Wallet)>, [u64; 3]) {
        let stats = self.system.stats().await.unwrap();
        let wallets = self.system.find_all().states().await.unwrap();
        (wallets.rows, [stats.timers, stats.events, stats.pending_effects])
    }

    async fn limit_effects(&self, max: u64) {
        let mut limits = self.system.stats().await.unwrap().limits;
        limits.effects_max = max;
        self.system.set_limits(limits).await.unwrap();
    }
}

#[tokio::test(start_paused = true)]
async fn an_err_leaves_only_its_reply_under_the_idempotency_key() {
    let wallets = Wallets::start().await;
    wallets.commit("bob", [Add(1)]).await;
    let before = wallets.everything().await;

    let outputs = [Add(1), Announce(1, 0), Mail, Later(vec![])];
    let acts = [&outputs[..], &[at("new", outputs.clone()), at("bob", [Delete]), Add(-5)]].concat();
    let once = wallets.system.actor::<Wallet>("ada").with_idempotency_key("1");
    assert_eq!(once.invoke(script(acts.clone())).await, Ok(Err("overdrawn".into())));
    assert_eq!(wallets.everything().await, before);

    wallets.commit("ada", [Add(10)]).await;
    assert_eq!(once.invoke(script(acts)).await, Ok(Err("overdrawn".into())));
}

#[tokio::test(start_paused = true)]
async fn the_mark_of_a_callee_decides_what_its_ignored_err_leaves() {
    let wallets = Wallets::start().await;
    let refused = Try("transaction".into(), vec![at("bob", [Add(10)]), Add(-1)]);
    let acts =
        [TryMessage("message".into()), at("bob", [Add(1)]), refused, NoteCentsOf("bob".into())];
    wallets.commit("ada", acts).await;

    assert_eq!(wallets.state("message").await.cents, -1);
    assert_eq!(wallets.system.actor::<Wallet>("transaction").exists().await, Ok(false));
    assert_eq!(wallets.state("bob").await.cents, 1);
    assert_eq!(wallets.state("ada").await.notes, ["1"]);
}

#[tokio::test(start_paused = true)]
async fn each_misuse_fails_the_whole_transaction_even_if_it_is_caught() {
    let wallets = Wallets::start().await;
    let cases = [
        (vec![Panic], "the actor panicked"),
        (
            vec![at("bob", [])],
            r#"invoked or read wallet "bob", whose own handler is still running"#,
        ),
        (vec![NoteCentsOf("ada".into())], r#"invoked or read wallet "ada", whose own handler"#),
        (vec![at("cy", [Delete]), at("cy", [])], r#"invoked wallet "cy" after deleting it"#),
        (vec![ReadUnlistedType], r#"there is no actor type "unlisted""#),
        (vec![InvokeNextVersion], "needs version 2, but 1 is active"),
        (vec![at(&"k".repeat(1025), [])], "KEY_BYTES_MAX is 1024"),
        (vec![Announce(0, 70_000), Add(-1)], "message_bytes_max is 65536"),
    ];
    for (acts, text) in cases {
        let failure = wallets.fail([Try("bob".into(), acts)]).await.to_string();
        assert!(failure.contains(text), "{failure}");
    }
}

#[tokio::test(start_paused = true)]
async fn all_handlers_share_one_budget() {
    let wallets = Wallets::start().await;
    let nested = |depth: u32| (0..depth).fold(vec![], |acts, key| vec![at(&key.to_string(), acts)]);
    let all_outputs = AtMany(4, vec![CancelLater; 1024]);
    let cases = [
        (vec![AtMany(1000, vec![])], "TRANSACTION_CALLS_MAX is 1000, but the message needs 1001"),
        (vec![NoteCentsOf("bob".into()); 1000], "TRANSACTION_CALLS_MAX"),
        (vec![AtMany(17, vec![Grow(1_000_000)])], "TRANSACTION_BYTES_MAX is 16777216"),
        (nested(9), "TRANSACTION_DEPTH_MAX is 8, but the message needs 9"),
        (vec![CancelLater, all_outputs.clone()], "outputs_max is 4096, but the message needs 4097"),
        (vec![all_outputs.clone(), CancelLater], "outputs_max is 4096, but the message needs 4097"),
        ([vec![at("bob", [CancelLater])], vec![CancelLater; 5000]].concat(), "needs 5001"),
    ];
    for (acts, text) in cases {
        let failure = wallets.fail(acts).await.to_string();
        assert!(failure.contains(text), "{failure}");
    }

    for acts in [vec![AtMany(1000, vec![])], nested(8), vec![all_outputs]] {
        wallets.commit("ada", acts).await;
    }
}

#[tokio::test(start_paused = true)]
async fn a_dead_letter_shows_the_err_or_names_the_failed_callee() {
    let wallets = Wallets::start().await;
    wallets.commit("ada", [Later(vec![at("cy", [Add(5)]), Add(-5)])]).await;
    wallets.commit("bob", [Later(vec![at("cy", [at("dan", [Panic])])])]).await;
    sleep(2 * MINUTE).await;

    let letters = wallets.system.dead_letters(None).await.unwrap();
    assert!(letters[0].reason.ends_with(r#"has returned {"Err": "overdrawn"}"#), "{letters:?}");
    assert_eq!(letters[1].reason, r#"in wallet "dan": panic: a bug"#);

    wallets.commit("ada", [Add(5)]).await;
    wallets.system.retry_dead_letters(None).await.unwrap();
    assert_eq!(wallets.state("cy").await.cents, 5);
}

#[tokio::test(start_paused = true)]
async fn a_timer_does_not_fire_if_another_in_its_tick_has_removed_or_moved_it() {
    for change in [CancelLater, Delete, Later(vec![Add(1)])] {
        let wallets = Wallets::start().await;
        let first = Later(vec![Add(1), at("bob", [change])]);
        wallets.commit("ada", [first, at("bob", [Later(vec![Add(1)])])]).await;
        sleep(MINUTE + MINUTE / 2).await;

        assert_eq!(wallets.state("ada").await.cents, 1);
        assert_eq!(wallets.state("bob").await.cents, 0);
    }
}

#[tokio::test(start_paused = true)]
async fn only_effects_that_would_commit_need_room() {
    let wallets = Wallets::start().await;
    wallets.limit_effects(1).await;
    wallets.commit("other", [Mail]).await;
    assert!(matches!(wallets.fail([at("bob", [Mail])]).await, Failure::Overloaded { .. }));
    wallets.commit("ada", [Try("bob".into(), vec![at("cy", [Mail]), Add(-1)])]).await;

    for key in ["ada", "bob"] {
        wallets.commit(key, [Later(vec![at("cy", [Add(1), Mail])])]).await;
    }
    sleep(2 * MINUTE).await;
    assert_eq!(wallets.system.stats().await.unwrap().waiting_actors, 2);

    wallets.commit("other", [at("bob", [CancelLater])]).await;
    assert_eq!(wallets.system.stats().await.unwrap().waiting_actors, 1);

    wallets.limit_effects(10).await;
    sleep(MINUTE).await;
    assert_eq!(wallets.state("cy").await.cents, 1);
}

#[tokio::test(start_paused = true)]
async fn a_batch_of_a_feed_never_ends_inside_a_transaction() {
    let wallets = Wallets::start().await;
    let mut feed = wallets.system.feed::<Wallet>(Default::default());

    // One read returns five such events, so some transactions need several.
    let payees = [1, 2, 3, 17, 1, 5, 9, 2];
    for count in payees {
        let credits = AtMany(count, vec![Announce(1, 60_000)]);
        wallets.commit("ada", [Announce(-(count as i64), 0), credits]).await;
    }

    let mut credited = 0;
    let mut batches = 0;
    while credited < payees.iter().sum() {
        let mut balance = 0;
        for item in feed.next().await.unwrap().items {
            let FeedItem::Event { event, .. } = item else { panic!("no copy is needed") };
            balance += event.0;
            credited += u64::from(event.0 > 0);
        }
        assert_eq!(balance, 0);
        batches += 1;
    }
    assert_eq!(credited, payees.iter().sum::<u64>());
    assert!(batches > 3, "only {batches} batches");
}

#[tokio::test(start_paused = true)]
async fn a_feed_gets_the_first_event_of_a_type_from_a_callee() {
    let wallets = Wallets::start().await;
    wallets.commit("ada", [at("bob", [Announce(1, 0)])]).await;

    let batch = wallets.system.feed::<Wallet>(Default::default()).next().await.unwrap();
    assert!(matches!(batch.items[..], [FeedItem::Event { .. }]));
}

#[tokio::test(start_paused = true)]
async fn a_direct_call_is_rolled_back_by_its_err() {
    let wallets = Wallets::start().await;
    let payment = [Add(1), Mail, at("bob", [Add(1), Mail]), Mail];
    let refused =
        TryDirectly([&payment[..], &[Later(vec![]), Announce(1, 0), Delete, Add(-9)]].concat());
    wallets
        .commit("ada", [Mail, refused.clone(), TryDirectly(payment.into()), refused, Mail])
        .await;

    let (actors, [timers, events, effects]) = wallets.everything().await;
    assert_eq!((actors.len(), timers, events, effects), (2, 0, 0, 5));

    let pending = wallets.system.effects(None).await.unwrap();
    for (key, wallet) in actors {
        let own = pending.iter().filter(|effect| effect.actor.key() == key);
        let notes = own.map(|effect| effect.id.to_string()).collect();
        assert_eq!(wallet, Wallet { cents: 1, notes });
    }
}
