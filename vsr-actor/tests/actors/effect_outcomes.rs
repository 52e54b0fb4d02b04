//! An effect is repeated or given up only if its outcome is unknown.

use super::*;
use std::sync::atomic::{AtomicU64, Ordering::SeqCst};
use vsr_actor::actors::EffectConfig;

#[derive(Default, Serialize, Deserialize)]
pub(super) struct Payer;

impl Actor for Payer {
    const NAME: &str = "payer";
    type Message = bool;
    type Reply = ();

    fn handle_commit(&mut self, cx: &mut ActorContext<Self>, has_bug: bool) {
        cx.effect(Payout { has_bug });
    }
}

#[derive(Serialize, Deserialize)]
struct Payout {
    has_bug: bool,
}

impl Effect for Payout {
    const NAME: &str = "payout";
    type Actor = Payer;
    type Output = ();

    fn into_message(self, _: Result<(), GaveUp>) -> Option<bool> {
        assert!(!self.has_bug);
        None
    }
}

/// Also returns the number of payouts that the bank has seen.
async fn paying() -> (Cluster<Shared>, ActorSystem, Arc<AtomicU64>) {
    let cluster = Cluster::builder(3, Actors::default).seed(7).start().await.unwrap();
    let paid = Arc::new(AtomicU64::new(0));
    let bank = paid.clone();
    let config = EffectConfig::new().at_most_once().rate_limit(1, SECOND);
    let effects = Effects::new().on_with(config, move |_: Payout, _| {
        bank.fetch_add(1, SeqCst);
        async { Ok(()) }
    });
    for id in cluster.ids() {
        tokio::spawn(effects.clone().run(cluster.handle(*id).unwrap()));
    }

    let system = ActorSystem::new(cluster.client());
    (cluster, system, paid)
}

#[tokio::test(start_paused = true)]
async fn a_stall_does_not_give_up_a_payout_that_was_never_tried() {
    let (cluster, system, paid) = paying().await;
    for _ in 0..5 {
        system.actor::<Payer>("ada").request(false).await.unwrap();
    }
    sleep(SECOND * 19 / 10).await;

    let primary = cluster.primary().await.unwrap();
    let backups = || cluster.ids().iter().filter(|id| **id != primary);
    backups().for_each(|id| cluster.pause(*id).unwrap());
    sleep(15 * SECOND).await;
    backups().for_each(|id| cluster.resume(*id).unwrap());
    sleep(60 * SECOND).await;

    assert_eq!(paid.load(SeqCst), 5);
    assert_eq!(system.effects(None).await.unwrap(), []);
}

#[tokio::test(start_paused = true)]
async fn a_retry_skips_a_payout_that_has_succeeded() {
    let (_cluster, system, paid) = paying().await;
    system.actor::<Payer>("ada").request(true).await.unwrap();
    system.until(|stats| stats.failed_effects == 1).await;

    assert_eq!(system.retry_effects(None).await, Ok(0));
    sleep(10 * SECOND).await;
    assert_eq!(paid.load(SeqCst), 1);
}

#[tokio::test]
async fn attempts_time_out_although_their_spawned_tasks_block() {
    let mut config = Config::default();
    config.handler_timeout = 2 * SECOND;
    let cluster = Cluster::builder(1, Shared::default).config(config).start().await.unwrap();
    let limits = EffectConfig::new().timeout(SECOND / 2).attempts_max(1);
    let effects = Effects::new().on_with(limits, async |_: Payout, _| {
        Ok(tokio::spawn(async { std::thread::sleep(Duration::MAX) }).await?)
    });

    let system = ActorSystem::new(cluster.client());
    for key in 0..10 {
        system.actor::<Payer>(key.to_string()).request(false).await.unwrap();
    }
    tokio::spawn(effects.run_in(&cluster));
    system.until(|stats| stats.failed_effects == 10).await;
}
