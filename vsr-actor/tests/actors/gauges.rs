//! The metrics of durable actors.

use std::{future::pending, time::Duration};
use vsr_actor::{
    ReplicaId,
    actors::{
        Attempt, EffectConfig,
        doc_example::*,
        prelude::*,
        reads::{Index, Reads},
    },
    observe::{ACTOR_METRICS, ACTOR_PROCESS_METRICS},
};
use vsr_test_support::Metrics;

/// Waits for a condition on the paused clock.
async fn until(is_met: impl Fn() -> bool) {
    let mut times = tokio::time::interval(Duration::from_millis(100));
    for _ in 0..100 {
        if is_met() {
            return;
        }
        times.tick().await;
    }
    panic!("the metrics did not change");
}

#[tokio::test(start_paused = true)]
async fn every_replica_reports_its_actors_and_attempts_and_resets_are_counted() {
    let capture = Metrics::default();
    let _recorder = metrics::set_default_local_recorder(&capture);
    let cluster = Cluster::in_process(2, Actors::<Account>::default).await.unwrap();
    let mut config = EffectConfig::default();
    config.attempts_max = Some(3);
    config.timeout = Duration::from_secs(1);
    let effects = Effects::new().on_with(config, |mail: Mail, attempt: Attempt| async move {
        match (mail.to.as_str(), attempt.number) {
            ("ada", _) => Ok(()),
            (_, 1) => Err("refused".into()),
            (_, 2) => panic!("asked to"),
            _ => pending().await,
        }
    });
    for id in cluster.ids() {
        tokio::spawn(effects.clone().run(cluster.handle(*id).unwrap()));
    }
    let system = ActorSystem::new(cluster.client());
    for key in ["ada", "bob"] {
        system.actor::<Account>(key).request(Message::Remind).await.unwrap();
    }
    for replica in ["0", "1"] {
        let labels = [("group", "0"), ("replica", replica), ("type", "account")];
        until(|| capture.gauge("vsr_actor_failed_effects", &labels[..2]) == Some(1.0)).await;
        assert_eq!(capture.gauge("vsr_actor_pending_effects", &labels[..2]), Some(1.0));
        assert_eq!(capture.gauge("vsr_actor_effects_held", &labels[..2]), Some(0.0));
        assert_eq!(capture.gauge("vsr_actors", &labels), Some(2.0));
        assert_eq!(
            capture.gauge("vsr_catch_up_limit_bytes", &labels[..2]),
            Some(f64::from(512 << 20))
        );
    }
    system.hold_effects(None).await.unwrap();
    system.actor::<Account>("cy").request(Message::Remind).await.unwrap();
    let mail = [("group", "0"), ("replica", "1"), ("effect", "mail")];
    until(|| {
        capture
            .gauge("vsr_actor_oldest_effect_age", &mail)
            .is_some_and(|age| (4.0..5.1).contains(&age))
    })
    .await;
    assert_eq!(capture.gauge("vsr_actor_effects", &mail), Some(2.0));
    assert_eq!(capture.gauge("vsr_actor_effect_type_held", &mail), Some(0.0));
    system.hold_effects(Some("mail")).await.unwrap();
    until(|| capture.gauge("vsr_actor_effect_type_held", &mail) == Some(1.0)).await;
    let usage =
        capture.gauge("vsr_actor_limit_usage", &[mail[0], mail[1], ("limit", "effects_max")]);
    assert_eq!(usage, Some(1.0 / 100_000.0), "the failed effect counts apart");
    let series = capture.series();
    for outcome in ["succeeded", "failed", "panicked", "timed_out"] {
        let labels = [("outcome".into(), outcome.into())].into();
        assert_eq!(series[&("vsr_actor_effect_attempts_total".to_owned(), labels)], 1, "{outcome}");
    }

    let mut watch = system.watch::<Account>("1-1-0".parse().unwrap());
    assert!(matches!(watch.next().await, Some(Ok(Watched::Reset))));
    assert_eq!(capture.total("vsr_actor_watch_resets_total"), 1);
    let described = capture.described();
    assert!(
        ACTOR_METRICS.iter().chain(ACTOR_PROCESS_METRICS).all(|it| described.contains(it.name))
    );
}

#[tokio::test(start_paused = true)]
async fn a_failed_index_is_reported_until_its_actor_has_changed() {
    #[derive(Default, serde::Serialize, serde::Deserialize)]
    struct Divisor(u32);

    impl Actor for Divisor {
        const NAME: &str = "divisor";
        type Message = u32;
        type Reply = ();

        fn handle_commit(&mut self, _: &mut ActorContext<Self>, divisor: u32) {
            self.0 = divisor;
        }

        fn reads() -> Reads<Self> {
            Reads::new().index::<ByShare>()
        }
    }

    struct ByShare;

    impl Index for ByShare {
        const NAME: &str = "by-share";
        type Actor = Divisor;
        type Key = u32;

        fn keys(_: &str, divisor: &Divisor) -> impl IntoIterator<Item = u32> {
            [100 / divisor.0]
        }
    }

    let capture = Metrics::default();
    let _recorder = metrics::set_default_local_recorder(&capture);
    let cluster = Cluster::in_process(2, Actors::<Divisor>::default).await.unwrap();
    tokio::spawn(Effects::new().run(cluster.handle(ReplicaId(1)).unwrap()));
    let actor = ActorSystem::new(cluster.client()).actor::<Divisor>("a");
    for (divisor, failed) in [(1, 0.0), (0, 1.0), (2, 0.0)] {
        actor.request(divisor).await.unwrap();
        until(|| {
            capture.gauge("vsr_actor_indexes_failed", &[("group", "0"), ("replica", "1")])
                == Some(failed)
        })
        .await;
    }
}
