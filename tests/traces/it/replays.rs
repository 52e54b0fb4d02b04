//! A workflow logs each line once, however often it is replayed.

use super::{
    log::{Log, field},
    *,
};
use std::time::Duration;
use tracing::info;
use vsr_actor::actors::workflows::{TestWorkflow, WorkflowContext, WorkflowError};
use vsr_test_support::Random;

type Cx = WorkflowContext<Payment>;

fn marks(log: &Log) -> Vec<usize> {
    let lines = log.lines_with("mark=");
    lines.iter().map(|line| line.rsplit_once('=').unwrap().1.parse().unwrap()).collect()
}

#[tokio::test(start_paused = true)]
async fn a_saga_logs_once_across_a_failover_and_names_its_workflow_but_no_step() {
    let log = Log::collect();
    let mut group = start(effects()).await;
    let payment = begin_payment(&group).await;
    refund_after_failover(&mut group, payment).await;

    for line in ["bank: began", "bank: charged", "bank: signalled"].map(|text| log.only(text)) {
        assert_eq!(field(&line, "vsr.actor.type"), "payment");
        assert_eq!(field(&line, "vsr.actor.key"), "p1");
        assert!(!line.contains("vsr.step"), "{line}");
    }
}

const OPERATIONS: usize = 12;

/// Runs drawn operations, and logs two consecutive marks for each.
async fn drawn(seed: u64, cx: Cx) -> Result<(), WorkflowError> {
    let mut random = Random(seed);
    let step =
        |succeeds_at| cx.step("step", move |attempt| call_provider("step", attempt, succeeds_at));

    for index in 0..OPERATIONS {
        let operation = random.pick(&["step", "retry", "time", "join", "sleep", "signal", "call"]);
        // Its outcome leads to no new operation, so the journal does not show that the code has seen it.
        let parallel = (operation == "join").then(|| cx.sleep(4 * SECOND));

        match operation {
            "retry" => step(2).await?,
            "sleep" => cx.sleep(2 * SECOND).await?,
            "signal" => _ = cx.signal(3 * SECOND).await?,
            "call" => cx.invoke("ada", Add { cents: 1 }).await?,
            _ => step(1).await?,
        }
        if operation == "time" {
            // This discards the turn that the step's job has taken ahead of its commit.
            _ = cx.now();
        }
        info!(mark = 2 * index);

        if let Some(sleep) = parallel {
            sleep.await?;
        }
        info!(mark = 2 * index + 1);
    }
    Ok(())
}

#[tokio::test(start_paused = true)]
async fn drawn_workflows_log_each_line_once_through_deploys_and_failovers() {
    for seed in 1..=40 {
        let log = Log::collect();
        let code = || Effects::new().workflow(move |_: Payment, cx| drawn(seed, cx));
        let mut group = start(code()).await;
        let payment = begin_payment(&group).await;

        let mut random = Random(!seed);
        while payment.status().await.unwrap().unwrap().ended_at.is_none() {
            sleep(Duration::from_millis(random.pick(&[313, 727, 1511]))).await;
            await_commit_of_turn(&log).await;

            match random.pick(&["deploy", "failover", "signal", "nothing"]) {
                "deploy" => group.deploy(code()),
                "failover" => {
                    group.crash_primary().await;
                    group.deploy(code());
                }
                "signal" => _ = payment.signal(()).await,
                _ => {}
            }
        }

        assert_eq!(marks(&log), Vec::from_iter(0..2 * OPERATIONS), "seed {seed}");
        group.shutdown().await;
    }
}

/// A turn that is lost before its commit is not replayed: it runs anew, and logs again.
async fn await_commit_of_turn(log: &Log) {
    loop {
        let before = marks(log);
        sleep(Duration::from_millis(20)).await;
        if marks(log) == before {
            return;
        }
    }
}

#[tokio::test(start_paused = true)]
#[expect(deprecated, reason = "only undo actions of this kind need trials")]
async fn the_trial_of_a_dropped_branch_logs_nothing() {
    let log = Log::collect();
    let code = async |_: Payment, cx: Cx| {
        info!(mark = 0);
        let branch = async {
            cx.step("charge", |attempt| call_provider("charge", attempt, 1)).await?;
            info!(mark = 99);
            cx.undo(|cx| cx.step("refund", |attempt| call_provider("refund", attempt, 1)));
            Ok::<_, WorkflowError>(())
        };
        tokio::select! {
            biased;
            _ = branch => {}
            _ = cx.sleep(SECOND / 2) => info!(mark = 1),
        }
        Err("too slow".into())
    };

    let group = start(Effects::new().workflow(code)).await;
    begin_payment(&group).await.result().await.unwrap().unwrap_err();
    log.only("called refund");
    assert_eq!(marks(&log), [0, 1]);
}

#[tokio::test(start_paused = true)]
async fn a_signal_that_overtakes_the_commit_of_a_step_repeats_no_line() {
    let log = Log::collect();
    let mut group = start(Effects::new()).await;
    let payment = group.system.workflow::<Payment>("p1");
    group.deploy(Effects::new().workflow(move |_: Payment, cx: Cx| {
        let payment = payment.clone();
        async move {
            let webhook = async move |_| {
                tokio::spawn(async move { payment.signal(()).await });
                Ok(())
            };
            cx.step("charge", webhook).await?;
            info!(mark = 0);
            cx.signal(MINUTE).await?;
            info!(mark = 1);
            cx.sleep(SECOND).await?;
            info!(mark = 2);
            Ok(())
        }
    }));

    begin_payment(&group).await.result().await.unwrap().unwrap();
    assert_eq!(marks(&log), [0, 1, 2]);
}

#[test]
fn a_unit_test_logs_each_line_once() {
    let log = Log::collect();
    let code = async |_: Payment, cx: Cx| {
        for mark in 0..3 {
            info!(mark);
            cx.sleep(SECOND).await?;
        }
        Ok(())
    };

    let mut test = TestWorkflow::start("p1", Payment { card: SECRET.into() }, code);
    test.advance(MINUTE);
    assert_eq!(marks(&log), [0, 1, 2]);
}
