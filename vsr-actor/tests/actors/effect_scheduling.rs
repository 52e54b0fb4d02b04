//! When attempts start: delays, rates, fairness, threads, stops and crashes.

use super::{
    effects::{run_beside_each_replica, until_done},
    gateway::Gateway,
    *,
};
use std::{
    future::pending,
    io,
    sync::atomic::{AtomicU64, Ordering::Relaxed},
};
use tokio::{
    sync::{mpsc, oneshot},
    time::Instant,
};
use vsr_actor::actors::{EffectConfig, EffectStatus, Retry};

/// Longer than any backoff.
const DELAY: Duration = Duration::from_secs(300);

#[tokio::test(start_paused = true)]
async fn effects_start_without_a_delay() {
    let (cluster, system) = start().await;
    let (mut gateway, effects) = Gateway::new(|_| ());
    run_beside_each_replica(&effects, &cluster);
    system.run("ada", [Note(0)]).await;
    sleep(SECOND).await;
    let began = Instant::now();
    for number in 0..10 {
        system.run("ada", [Charge(number)]).await;
        gateway.call().await.answer.send(number).unwrap();
    }
    assert_eq!(began.elapsed(), Duration::ZERO);
}

/// Hides the type of its source, as `anyhow::Error` does.
#[derive(Debug)]
struct Opaque(Retry);

impl std::fmt::Display for Opaque {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        self.0.fmt(f)
    }
}

impl std::error::Error for Opaque {
    fn source(&self) -> Option<&(dyn std::error::Error + 'static)> {
        self.0.source()
    }
}

#[tokio::test(start_paused = true)]
async fn a_requested_delay_and_the_count_of_attempts_outlast_a_failover() {
    let (cluster, system) = start().await;
    let (attempts, mut attempted) = mpsc::unbounded_channel();
    let effects =
        Effects::new().register(EffectConfig::new(), move |_: Payment, attempt: Attempt| {
            attempts.send((attempt.number, Instant::now())).unwrap();
            let retry =
                if attempt.number == 1 { Retry::after(DELAY, "429") } else { Retry::never("410") };
            async { Err::<u64, _>(Opaque(retry)) }
        });
    run_beside_each_replica(&effects, &cluster);
    system.run("ada", [Charge(1)]).await;
    let (_, first) = attempted.recv().await.unwrap();
    sleep(60 * SECOND).await;
    let progress = system.failing_effects(None).await.unwrap().remove(0).progress;
    assert_eq!(
        (progress.attempts, progress.last_error.as_deref()),
        (1, Some("retry after 300s: 429"))
    );

    cluster.crash(cluster.primary().await.unwrap()).await.unwrap();
    let (number, second) = attempted.recv().await.unwrap();
    assert!(
        number == 2 && (second - first).abs_diff(DELAY) < SECOND,
        "{number} after {:?}",
        second - first
    );
    until_done(&system).await;
    assert_eq!((system.notes("ada").await, attempted.len()), (vec![GAVE_UP], 0));
}

#[tokio::test(start_paused = true)]
async fn a_rate_limit_spaces_the_attempts_of_one_type() {
    let (cluster, system) = start().await;
    let (mut gateway, effects) = Gateway::new(|it| *it = it.rate_limit(4, SECOND));
    tokio::spawn(effects.on(async |_: Letter, _| Ok(())).run_in(&cluster));
    // An idle time saves no attempts for a burst.
    sleep(10 * SECOND).await;
    system.run("ada", [vec![Charge(1); 9], vec![Mail(1); 50]].concat()).await;
    let began = Instant::now();
    for number in 0..9 {
        gateway.call().await.answer.send(0).unwrap();
        assert_eq!(began.elapsed().as_millis() / 50, number * 5);
    }
    assert_eq!(
        system.stats().await.unwrap().effect_types.iter().find(|it| it.name == "letter"),
        None
    );
}

#[tokio::test(start_paused = true)]
async fn one_actor_with_hanging_effects_does_not_delay_another() {
    let (cluster, system) = start().await;
    let effects = Effects::new()
        .on(async |Payment(number), _| if number == 0 { pending().await } else { Ok(number) });
    tokio::spawn(effects.run_in(&cluster));
    system.run("ada", vec![Charge(0); 2000]).await;
    sleep(SECOND).await;
    system.run("bob", (1..=20).map(Charge).collect::<Vec<_>>()).await;
    sleep(SECOND).await;
    assert_eq!(system.notes("bob").await, numbers(1..21));
}

#[tokio::test(start_paused = true)]
async fn a_receiver_that_fails_at_once_gets_a_bounded_rate() {
    let ((cluster, system), count) = (start().await, Arc::new(AtomicU64::new(0)));
    let counted = count.clone();
    let effects =
        Effects::new().register(EffectConfig::new().concurrency(4), move |_: Letter, _| {
            counted.fetch_add(1, Relaxed);
            async { Err(io::Error::from(io::ErrorKind::ConnectionRefused)) }
        });
    tokio::spawn(effects.run_in(&cluster));
    system.run("ada", vec![Mail(0); 1000]).await;
    sleep(2 * SECOND).await;
    assert!((76..=84).contains(&count.load(Relaxed)), "{count:?}");
}

/// Like many transaction guards, it panics if it is dropped before it is finished.
struct Unfinished;

impl Drop for Unfinished {
    fn drop(&mut self) {
        assert!(std::thread::panicking(), "the transaction is still open");
    }
}

#[tokio::test(start_paused = true)]
async fn a_panic_while_an_attempt_is_dropped_is_a_failed_attempt() {
    let (cluster, system) = start().await;
    let effects = Effects::new().on(async |_: Payment, attempt: Attempt| {
        if attempt.number == 1 {
            let _transaction = Unfinished;
            pending::<()>().await;
        }
        Ok(attempt.number.into())
    });
    run_beside_each_replica(&effects, &cluster);
    system.run("ada", [Charge(1)]).await;
    until_done(&system).await;
    assert_eq!(system.notes("ada").await, [2]);
}

/// Uses the real clock, and the one thread of a test's runtime.
#[tokio::test]
async fn attempts_that_block_stall_neither_the_replica_nor_other_types() {
    let (cluster, system) = start().await;
    let (gate, (started, mut blocking)) =
        (Arc::new(std::sync::RwLock::new(())), mpsc::unbounded_channel());
    let (shared, test_thread) = (gate.clone(), std::thread::current().id());
    let effects =
        Effects::new().on(async |Payment(number), _| Ok(number)).on(move |_: Letter, _| {
            assert_ne!(std::thread::current().id(), test_thread);
            started.send(()).unwrap();
            drop(shared.read());
            async { Ok(()) }
        });
    let (open, opened) = std::sync::mpsc::channel::<()>();
    let (closed, is_closed) = oneshot::channel();
    std::thread::spawn(move || {
        gate.write().is_ok_and(|_guard| closed.send(()).is_ok() && opened.recv().is_err())
    });
    is_closed.await.unwrap();
    run_beside_each_replica(&effects, &cluster);
    system.run("ada", vec![Mail(1); 20]).await;
    timeout(30 * SECOND, blocking.recv()).await.unwrap();
    system.run("bob", [Charge(7)]).await;
    system.until(|stats| stats.pending_effects == 20).await;
    drop(open);
    until_done(&system).await;
    assert_eq!(system.notes("bob").await, [7]);
}

#[tokio::test(start_paused = true)]
async fn a_graceful_stop_waits_for_attempts_in_flight_for_a_bounded_time() {
    let (cluster, system) = start().await;
    let ((mut gateway, effects), (stop, stopped)) =
        (Gateway::new(|_| ()), oneshot::channel::<()>());
    let replica = cluster.handle(cluster.primary().await.unwrap()).unwrap();
    let runner = tokio::spawn(
        effects.shutdown_timeout(8 * SECOND).run_until(replica, async { _ = stopped.await }),
    );
    system.run("ada", [Charge(1), Charge(2)]).await;
    let (quick, slow) = (gateway.call().await, gateway.call().await);
    drop(stop);
    let began = Instant::now();
    system.run("ada", [Charge(3)]).await;
    gateway.assert_quiet().await;
    quick.answer.send(7).unwrap();
    runner.await.unwrap();
    assert!(began.elapsed().as_secs() == 8 && slow.answer.is_closed(), "{:?}", began.elapsed());
    assert_eq!(system.notes("ada").await, [7]);
    assert!(system.effects(None).await.unwrap().iter().map(|it| it.progress.attempts).eq([0, 0]));
}

#[tokio::test(start_paused = true)]
async fn an_attempt_in_flight_outlasts_a_handover() {
    let (cluster, system) = start().await;
    let (mut gateway, effects) = Gateway::new(|_| ());
    let replica = cluster.handle(cluster.primary().await.unwrap()).unwrap();
    tokio::spawn(effects.run(replica.clone()));
    system.run("ada", [Charge(1)]).await;
    let call = gateway.call().await;
    replica.hand_over(None).await.unwrap();
    system.run("ada", [Charge(2)]).await;
    gateway.assert_quiet().await;
    call.answer.send(7).unwrap();
    system.until(|stats| stats.pending_effects == 1).await;
    assert_eq!(system.notes("ada").await, [7]);
}

#[tokio::test(start_paused = true)]
async fn an_effect_that_keeps_ending_its_runner_is_set_aside_and_its_neighbours_are_not() {
    let (cluster, system) = start().await;
    let (crash, mut crashed) = mpsc::unbounded_channel();
    let effects = Effects::new().on(move |Payment(number), _| {
        let crash = crash.clone();
        async move {
            sleep(if number == 2 { SECOND } else { 20 * SECOND }).await;
            if number == 2 {
                crash.send(()).unwrap();
                pending::<()>().await;
            }
            Ok(number)
        }
    });
    system.run("ada", [Charge(1), Charge(2), Charge(3)]).await;
    let mut crashes = 0;
    loop {
        let runner = tokio::spawn(effects.clone().run_in(&cluster));
        if timeout(100 * SECOND, crashed.recv()).await.is_err() || crashes == 10 {
            break;
        }
        runner.abort();
        crashes += 1;
    }
    assert_eq!((crashes, system.notes("ada").await), (4, vec![1, 3]));
    let status = system.effects(None).await.unwrap().remove(0).status;
    assert!(
        matches!(&status, EffectStatus::Failed(why) if why.contains("set aside")),
        "{status:?}"
    );
}
