//! Effects: retries, keys, failovers and results.

use super::{gateway::*, *};
use std::collections::BTreeSet;
use tokio::{sync::mpsc, time::Instant};
use vsr_actor::actors::{EffectConfig, EffectError, EffectStatus};

pub(super) fn run_beside_each_replica(effects: &Effects, cluster: &Cluster<Machine>) {
    for id in cluster.ids() {
        tokio::spawn(effects.clone().run(cluster.handle(*id).unwrap()));
    }
}

pub(super) async fn until_done(system: &ActorSystem) {
    system.until(|stats| stats.pending_effects + stats.queued_messages == 0).await;
}

#[tokio::test(start_paused = true)]
async fn an_effect_runs_once_beside_the_primary_and_its_result_reaches_the_actor() {
    let (cluster, system) = start().await;
    let (mut gateway, effects) = Gateway::new(|_| ());
    run_beside_each_replica(&effects, &cluster);
    system.run("ada", [Charge(1), Charge(1)]).await;
    let calls = [gateway.call().await, gateway.call().await];
    assert_ne!(calls[0].attempt.key, calls[1].attempt.key);
    for Call { number, attempt, answer } in calls {
        assert_eq!((number, attempt.number, attempt.actor.key()), (1, 1, "ada"));
        answer.send(7).unwrap();
    }
    gateway.assert_quiet().await;
    assert_eq!(system.notes("ada").await, [7, 7]);
    assert_eq!(system.effects(None).await, Ok(vec![]));
}

#[tokio::test(start_paused = true)]
async fn after_a_failover_an_effect_runs_again_with_the_same_key() {
    let (cluster, system) = start().await;
    let (mut gateway, effects) = Gateway::new(|_| ());
    run_beside_each_replica(&effects, &cluster);
    system.run("ada", [Charge(1)]).await;
    let first = gateway.call().await;
    cluster.crash(cluster.primary().await.unwrap()).await.unwrap();
    let second = gateway.call().await;
    assert_eq!(first.attempt.key, second.attempt.key);
    assert!(first.answer.is_closed(), "the attempt of a stopped replica is cancelled");
    second.answer.send(7).unwrap();
    until_done(&system).await;
    assert_eq!(system.notes("ada").await, [7]);
}

#[tokio::test(start_paused = true)]
async fn only_the_first_of_two_results_reaches_the_actor() {
    let (cluster, system) = start().await;
    let (mut gateway, effects) = Gateway::new(|_| ());
    // The second runner is like that of a deposed primary which has not noticed yet.
    tokio::spawn(effects.clone().run_in(&cluster));
    tokio::spawn(effects.run_in(&cluster));
    system.run("ada", [Charge(1)]).await;
    let (first, second) = (gateway.call().await, gateway.call().await);
    first.answer.send(7).unwrap();
    until_done(&system).await;
    let position = system.position().await.unwrap();
    second.answer.send(8).unwrap();
    system.until(|stats| stats.position > position).await;
    assert_eq!(system.notes("ada").await, [7]);
}

#[tokio::test(start_paused = true)]
async fn a_runner_beside_a_lagging_replica_does_not_repeat_finished_effects() {
    let (cluster, system) = start().await;
    let (mut gateway, effects) = Gateway::new(|_| ());
    let runner = tokio::spawn(effects.clone().run_in(&cluster));
    system.run("ada", [Charge(1)]).await;
    let call = gateway.call().await;
    cluster.await_convergence().await.unwrap();

    // The old primary still has the effect, and takes itself for the primary.
    let old = cluster.primary().await.unwrap();
    cluster.isolate(old).unwrap();
    tokio::spawn(effects.run(cluster.handle(old).unwrap()));
    call.answer.send(7).unwrap();
    until_done(&system).await;
    runner.abort();
    cluster.heal();
    gateway.assert_quiet().await;

    for id in cluster.ids() {
        cluster.crash(*id).await.unwrap();
    }
    for id in cluster.ids() {
        cluster.restart(*id).await.unwrap();
    }
    let (mut gateway, effects) = Gateway::new(|_| ());
    run_beside_each_replica(&effects, &cluster);
    gateway.assert_quiet().await;
    assert_eq!(system.notes("ada").await, [7]);
}

#[tokio::test(start_paused = true)]
async fn a_failing_effect_backs_off_until_it_is_given_up() {
    let (cluster, system) = start().await;
    let (mut gateway, effects) = Gateway::new(|config| {
        (config.backoff_min, config.backoff_max, config.attempts_max) =
            (SECOND, 4 * SECOND, Some(5));
    });
    tokio::spawn(effects.run_in(&cluster));
    system.run("ada", [Charge(1)]).await;
    let key = gateway.call().await.attempt.key;
    let mut failed = Instant::now();
    for (number, seconds) in [(2, 1), (3, 2), (4, 4), (5, 4)] {
        let call = gateway.call().await;
        let share = failed.elapsed().div_duration_f64(seconds * SECOND);
        assert!((0.74..1.01).contains(&share), "attempt {number} came after {share} of its delay");
        assert_eq!((&call.attempt.key, call.attempt.number), (&key, number));
        assert_eq!(system.effects(None).await.unwrap()[0].progress.attempts, number - 1);
        failed = Instant::now();
    }
    gateway.assert_quiet().await;
    assert_eq!(system.notes("ada").await, [GAVE_UP]);
}

#[tokio::test(start_paused = true)]
async fn hanging_effects_time_out_and_hold_up_only_their_own_kind() {
    let (cluster, system) = start().await;
    let (mut gateway, effects) = Gateway::new(|it| (it.concurrency, it.timeout) = (2, 10 * SECOND));
    tokio::spawn(effects.on(async |_: Letter, _| Ok(())).run_in(&cluster));
    system.run("ada", [Charge(1), Charge(2), Charge(3), Mail(4)]).await;
    let hanging = [gateway.call().await, gateway.call().await];
    gateway.assert_quiet().await;
    assert_eq!(system.stats().await.unwrap().pending_effects, 3);

    let mut done = BTreeSet::new();
    for _ in 0..3 {
        let call = gateway.call().await;
        call.answer.send(call.number).unwrap();
        done.insert((call.number, call.attempt.number));
    }
    assert_eq!(done, [(1, 2), (2, 2), (3, 1)].into());
    assert!(hanging.iter().all(|call| call.answer.is_closed()));
    until_done(&system).await;
}

#[tokio::test(start_paused = true)]
async fn an_effect_that_is_given_up_without_a_message_waits_for_an_operator() {
    let (cluster, system) = start().await;
    let (mut config, (attempts, mut attempted)) =
        (EffectConfig::default(), mpsc::unbounded_channel());
    config.attempts_max = Some(2);
    let effects = Effects::new().on_with(config, move |Letter(number), _| {
        attempts.send(number).unwrap();
        async move {
            assert!(number != 1, "out of paper");
            Err(EffectError::from("no such street"))
        }
    });
    tokio::spawn(effects.run_in(&cluster));
    system.run("ada", [Mail(1), Mail(2)]).await;
    system.until(|stats| stats.failed_effects == 2).await;
    let failed = system.effects(None).await.unwrap();
    let expected =
        ["panic: out of paper", "no such street"].map(|text| EffectStatus::Failed(text.into()));
    assert!(failed.iter().map(|effect| &effect.status).eq(&expected), "{failed:?}");
    assert_eq!(attempted.recv_many(&mut Vec::new(), 100).await, 4);

    assert_eq!(system.retry_effects(Some(failed[1].id)).await, Ok(1));
    assert_eq!([attempted.recv().await, attempted.recv().await], [Some(2); 2]);
    system.until(|stats| stats.failed_effects == 2).await;
    assert_eq!(system.discard_effects(None).await, Ok(2));
    until_done(&system).await;
    assert!(attempted.is_empty() && system.stats().await.unwrap().failed_effects == 0);
}

#[tokio::test(start_paused = true)]
async fn an_effect_without_a_function_is_kept_and_a_discarded_one_is_reported_to_its_actor() {
    let (cluster, system) = start().await;
    let (mut gateway, effects) = Gateway::new(|_| ());
    tokio::spawn(effects.run_in(&cluster));
    system.run("ada", [Mail(1), Charge(2)]).await;
    let key = gateway.call().await.attempt.key;
    assert_eq!(system.discard_effects(None).await, Ok(0), "active effects need their id");
    assert_eq!(system.discard_effects(Some(key.parse().unwrap())).await, Ok(1));
    gateway.assert_quiet().await;
    assert_eq!(system.notes("ada").await, [GAVE_UP]);
    let pending = system.effects(None).await.unwrap();
    assert!(pending.len() == 1 && pending[0].name() == "letter", "{pending:?}");
}

#[tokio::test(start_paused = true)]
async fn an_effect_whose_result_is_too_large_waits_for_an_operator() {
    let (cluster, system) = start().await;
    let (mut gateway, effects) = Gateway::new(|_| ());
    tokio::spawn(effects.run_in(&cluster));
    system.run("ada", [Charge(1)]).await;
    system.limit(|it| it.message_bytes_max = 2).await;
    gateway.call().await.answer.send(7).unwrap();
    system.until(|stats| stats.failed_effects == 1).await;
    let status = system.effects(None).await.unwrap().remove(0).status;
    assert!(
        matches!(&status, EffectStatus::Failed(why) if why.contains("message_bytes_max")),
        "{status:?}"
    );
}
