//! A value that the journal cannot take neither undoes nor loses any work.

use super::*;
use futures_util::future::try_join_all;

async fn raise_the_limit_once_stuck(group: &Group) {
    assert_contains(&group.stuck("key").await, "raise state_bytes_max");
    group.system.limit(|limits| limits.state_bytes_max = 1 << 20).await;
}

#[tokio::test(start_paused = true)]
async fn a_result_that_cannot_be_encoded_makes_the_workflow_stuck() {
    let group = Group::start(async |_, cx, world| {
        world.undo(&cx, "release");
        // This value would be decoded as `None`.
        cx.step("charge", async |_| Ok(Some(serde_json::Value::Null))).await.and(done())
    })
    .await;
    group.begin("key", 0).await;

    assert_contains(&group.stuck("key").await, "Deploy code with another result");
    assert_eq!(group.operations("key").await, ["step charge"]);
}

#[tokio::test(start_paused = true)]
async fn a_workflow_with_a_full_journal_completes_once_the_limit_is_raised() {
    let group = Group::start(async |_, cx, world| {
        world.undo(&cx, "refund");
        world.step(&cx, "ship", 1).await?;
        for _ in 0..10 {
            cx.step("locate", async |_| Ok("x".repeat(200))).await?;
        }
        done()
    })
    .await;
    group.system.limit(|limits| limits.state_bytes_max = 4000).await;
    let flow = group.begin("key", 0).await;

    raise_the_limit_once_stuck(&group).await;
    assert_eq!(ended(&flow).await, done());
    assert_eq!(group.world.names(), ["ship"]);
}

/// Replies with as many bytes as the message says.
#[derive(Default, Serialize, Deserialize)]
struct Archive;

impl Actor for Archive {
    const NAME: &str = "archive";
    type Message = usize;
    type Reply = String;

    fn handle_commit(&mut self, _: &mut ActorContext<Self>, bytes: usize) -> String {
        "x".repeat(bytes)
    }
}

#[test]
fn replies_are_stored_beyond_the_room_for_results_of_steps() {
    let mut test = TestWorkflow::start("key", Flow(0), async |_, cx: Cx| {
        let replies = try_join_all((0..15).map(|_| cx.call::<Archive>("files", 60_000))).await?;
        Ok(replies.concat().len().to_string())
    });
    test.on_call::<Archive>(|_, bytes| "x".repeat(bytes));

    assert_eq!(test.result(), Some(Ok("900000".into())));
}

#[tokio::test(start_paused = true)]
async fn messages_that_are_not_awaited_outlast_a_full_journal() {
    let group = Group::start(async |count, cx, _| {
        for note in 0..count {
            drop(cx.send::<Probe>("ledger", vec![Note(note)]));
        }
        done()
    })
    .await;
    group.system.limit(|limits| limits.state_bytes_max = 4000).await;
    let flow = group.begin("key", 100).await;

    raise_the_limit_once_stuck(&group).await;
    assert_eq!(ended(&flow).await, done());
    sleep(SECOND).await;
    assert_eq!(group.system.notes("ledger").await, numbers(0..100));
}

#[tokio::test(start_paused = true)]
async fn queued_signals_outlast_a_full_journal() {
    let group = Group::start(async |_, cx, _| {
        cx.sleep(5 * SECOND).await?;
        let mut handled = String::new();
        while let Some(signal) = cx.signal(SECOND).await? {
            cx.step("receipt", async |_| Ok("x".repeat(200))).await?;
            handled += &signal;
        }
        Ok(handled)
    })
    .await;
    group.system.limit(|limits| limits.state_bytes_max = 4000).await;
    let flow = group.begin("key", 0).await;
    for digit in 0..10 {
        flow.signal(digit.to_string()).await.unwrap();
    }

    raise_the_limit_once_stuck(&group).await;
    assert_eq!(ended(&flow).await, Ok("0123456789".into()));
}
