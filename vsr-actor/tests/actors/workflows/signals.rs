//! Signals that arrive near the end of a workflow, or after a deadline.

use super::*;
use futures_util::future::join_all;

#[test]
fn an_unread_signal_stays_in_the_timeline_with_its_value() {
    let mut test = TestWorkflow::start("key", Flow(0), async |_, cx: Cx| {
        cx.signal(DAY).await?;
        cx.sleep(SECOND).await.and(done())
    });
    test.signal("first".into()).unwrap();
    test.signal("second".into()).unwrap();
    test.advance(SECOND);
    assert_eq!(test.result(), Some(done()));

    let timeline = test.timeline();
    let unread =
        timeline.entries.iter().find(|entry| entry.to_string() == "unread signal").unwrap();
    assert_eq!(timeline.info.unread_signals, 1);
    assert_eq!(unread.value.as_ref().unwrap().decode(), Ok("second".to_owned()));
}

#[tokio::test(start_paused = true)]
async fn code_that_drains_its_signals_receives_each_one_that_was_accepted() {
    const MILLISECOND: Duration = Duration::from_millis(1);

    let group = Group::start(async |_, cx, _| {
        cx.sleep(SECOND).await?;
        let mut received = String::new();
        while let Some(signal) = cx.signal(Duration::ZERO).await? {
            received += &signal;
        }
        Ok(received)
    })
    .await;
    let _delay = group.cluster.rule(|_, _, _| vsr_actor::Verdict::Delay(2 * MILLISECOND));

    // Each signal comes a little later, so that some arrive during the last turn.
    for offset in 0..200 {
        let flow = group.begin(&offset.to_string(), 0).await;
        sleep(SECOND + offset * MILLISECOND).await;
        if let Err(error) = flow.signal("paid".into()).await {
            assert_eq!(error, Failure::WorkflowEnded.into());
            assert_ne!(offset, 0, "the first signal must precede the end");
            return;
        }
        assert_eq!(ended(&flow).await, Ok("paid".into()), "after {offset} ms");
    }
    panic!("the last signal must follow the end");
}

#[tokio::test(start_paused = true)]
async fn a_late_signal_loses_against_a_timeout_that_waits_behind_other_timers() {
    let group =
        Group::start(async |_, cx, _| cx.signal(10 * SECOND).await?.ok_or("expired".into())).await;
    join_all((0..30).map(async |key| group.begin(&key.to_string(), 0).await)).await;
    sleep(SECOND).await;
    let flow = group.begin("last", 0).await;
    sleep(SECOND).await;
    group.system.limit(|limits| limits.deliveries_per_tick = 1).await;

    for id in group.cluster.ids() {
        group.cluster.pause(*id).unwrap();
    }
    sleep(30 * SECOND).await;
    for id in group.cluster.ids() {
        group.cluster.resume(*id).unwrap();
    }

    assert_eq!(flow.signal("accepted".into()).await, Ok(()));
    assert_eq!(ended(&flow).await, Err("expired".into()));
    assert_eq!(flow.status().await.unwrap().unwrap().unread_signals, 1);
}
