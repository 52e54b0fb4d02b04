//! The task that runs the effects of a cluster: when it crashes, and when it is missing.

use super::{gateway::Gateway, logs::Warnings, *};

const NO_RUNNER: &str = "nothing runs them";

#[tokio::test(start_paused = true)]
async fn only_a_crash_of_the_primary_cuts_off_the_attempts() {
    let (cluster, system) = start().await;
    let (mut gateway, effects) = Gateway::new(|_| ());
    let runner = tokio::spawn(effects.run_in(&cluster));
    system.run("ada", [Charge(1)]).await;
    let mut call = gateway.call().await;

    for _ in 0..2 {
        let primary = cluster.primary().await.unwrap();
        let backup = *cluster.ids().iter().find(|id| **id != primary).unwrap();
        cluster.crash(backup).await.unwrap();
        cluster.restart(backup).await.unwrap();
        gateway.assert_quiet().await;
        assert!(!call.answer.is_closed());

        cluster.crash(primary).await.unwrap();
        cluster.restart(primary).await.unwrap();
        let repeat = gateway.call().await;
        assert!(call.answer.is_closed());
        assert_eq!(repeat.attempt, call.attempt);
        call = repeat;
    }

    call.answer.send(7).unwrap();
    sleep(SECOND).await;
    assert_eq!(system.notes("ada").await, [7]);

    Arc::into_inner(cluster).unwrap().shutdown().await.unwrap();
    timeout(SECOND, runner).await.unwrap().unwrap();
}

#[tokio::test(start_paused = true)]
async fn a_crash_of_an_isolated_former_primary_cuts_off_its_attempts() {
    let (cluster, system) = start().await;
    let (mut gateway, effects) = Gateway::new(|_| ());
    tokio::spawn(effects.run_in(&cluster));
    system.run("ada", [Charge(1)]).await;
    let call = gateway.call().await;

    let former = cluster.primary().await.unwrap();
    cluster.isolate(former).unwrap();
    sleep(5 * SECOND).await;
    assert_ne!(cluster.primary().await.unwrap(), former);

    cluster.crash(former).await.unwrap();
    sleep(SECOND).await;
    assert!(call.answer.is_closed());
    assert_eq!(gateway.call().await.attempt, call.attempt);
}

#[tokio::test(start_paused = true)]
async fn effects_without_a_runner_cause_one_warning_and_can_still_run() {
    let warnings = Warnings::collect();
    let (cluster, system) = start().await;
    sleep(60 * SECOND).await;
    assert_eq!(warnings.count(NO_RUNNER), 0);

    system.run("ada", [Charge(1)]).await;
    sleep(60 * SECOND).await;
    assert_eq!(warnings.count(NO_RUNNER), 1);

    let (mut gateway, effects) = Gateway::new(|_| ());
    tokio::spawn(effects.run_in(&cluster));
    let _hanging = gateway.call().await;
    cluster.crash(cluster.primary().await.unwrap()).await.unwrap();
    sleep(60 * SECOND).await;
    assert_eq!(warnings.count(NO_RUNNER), 1);
}
