//! A signal that may overtake the start of its workflow.

use super::*;

async fn collect(_: u64, cx: Cx, _: World) -> Ended {
    let mut text = cx.signal(Duration::ZERO).await?.ok_or("it has started without its signal")?;
    while let Some(signal) = cx.signal(SECOND).await? {
        text += &signal;
    }
    Ok(text)
}

#[tokio::test(start_paused = true)]
async fn the_first_signal_starts_the_workflow_and_later_ones_are_queued() {
    let group = FlowGroup::start(collect).await;
    let flow = group.system.workflow("key");
    for _ in 0..2 {
        assert_eq!(
            flow.with_idempotency_key("once").signal_with_start(Flow(0), "a".into()).await,
            Ok(true)
        );
    }
    assert_eq!(flow.start(Flow(0)).await, Ok(false));
    assert_eq!(flow.signal_with_start(Flow(0), "b".into()).await, Ok(false));
    assert_eq!(
        flow.signal_with_start(Flow(1), "c".into()).await,
        Err(Failure::WorkflowKeyReused.into())
    );

    assert_eq!(ended(&flow).await.unwrap(), "ab");
    assert_eq!(
        flow.signal_with_start(Flow(0), "d".into()).await,
        Err(Failure::WorkflowEnded.into())
    );
}

#[tokio::test(start_paused = true)]
async fn a_signal_that_is_refused_starts_nothing() {
    let group = FlowGroup::start(collect).await;
    group.system.limit(|limits| limits.state_bytes_max = 10_000).await;
    let flow = group.system.workflow("key");

    assert_eq!(
        flow.signal_with_start(Flow(0), "x".repeat(9000)).await,
        Err(Failure::TooManySignals.into())
    );
    assert_eq!(flow.status().await, Ok(None));
}
