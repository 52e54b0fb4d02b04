//! First attempts and retries share the places of their type.

use super::*;
use std::future::pending;
use vsr_actor::actors::EffectConfig;

const HANGS: u64 = 0;
const TIMEOUT: Duration = Duration::from_secs(30);

/// Returns a group in which each of these customers has one payment that keeps timing out.
async fn with_old_retries(
    config: EffectConfig,
    customers: u32,
) -> (Arc<Cluster<Machine>>, ActorSystem) {
    let (cluster, system) = start().await;
    let pay = async |Payment(number), _| {
        sleep(SECOND).await;
        if number == HANGS { pending().await } else { Ok(number) }
    };
    tokio::spawn(Effects::new().on_with(config, pay).run_in(&cluster));

    for customer in 0..customers {
        system.run(&customer.to_string(), [Charge(HANGS)]).await;
    }
    sleep(400 * SECOND).await;
    (cluster, system)
}

#[tokio::test(start_paused = true)]
async fn first_attempts_do_not_wait_behind_old_retries() {
    let (_cluster, system) = with_old_retries(EffectConfig::new(), 600).await;

    system.run("healthy", vec![Charge(1); 100]).await;
    sleep(TIMEOUT + 5 * SECOND).await;
    assert_eq!(system.notes("healthy").await.len(), 100);
}

#[tokio::test(start_paused = true)]
async fn a_first_attempt_gets_the_next_start_under_tight_limits() {
    let usual = EffectConfig::new();
    for config in [usual.concurrency(1), usual.concurrency(2), usual.rate_limit(1, TIMEOUT)] {
        let (_cluster, system) = with_old_retries(config, 10).await;

        system.run("healthy", [Charge(1)]).await;
        sleep(TIMEOUT + 2 * SECOND).await;
        assert_eq!(system.notes("healthy").await, [1], "{config:?}");
    }
}

#[tokio::test(start_paused = true)]
async fn a_stream_of_first_attempts_does_not_starve_a_retry() {
    let (cluster, system) = start().await;
    let pay = async |Payment(number), attempt: Attempt| {
        sleep(SECOND).await;
        if u64::from(attempt.number) < number { Err("down".into()) } else { Ok(number) }
    };
    tokio::spawn(Effects::new().on_with(EffectConfig::new().concurrency(1), pay).run_in(&cluster));

    system.run("unlucky", [Charge(2)]).await;
    system.run("busy", vec![Charge(1); 100]).await;
    sleep(10 * SECOND).await;
    assert_eq!(system.notes("unlucky").await, [2]);
}
