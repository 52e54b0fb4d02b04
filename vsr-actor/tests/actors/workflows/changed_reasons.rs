//! A typed failure whose type changes while a journal holds it.

use super::*;

#[derive(Debug, Serialize, Deserialize, thiserror::Error)]
#[error("declined")]
struct Original {
    advice: String,
}

#[derive(Debug, Serialize, Deserialize, thiserror::Error)]
#[error("declined")]
struct Renamed {
    hint: Option<String>,
}

impl FailureReason for Original {
    const REASON: &str = "declined";
}

impl FailureReason for Renamed {
    const REASON: &str = "declined";
}

async fn read_later<R: FailureReason>(_: u64, cx: Cx, _: World) -> Ended {
    let charge = cx.step::<(), _>("charge", async |_| {
        Err(Retry::reject(Original { advice: "call".into() }).into())
    });
    let error = charge.await.unwrap_err();

    cx.signal(DAY).await?;
    Ok(error.reason::<R>().is_some().to_string())
}

#[tokio::test(start_paused = true)]
async fn a_renamed_field_makes_the_workflow_stuck_until_a_rollback() {
    let mut group = FlowGroup::start(read_later::<Original>).await;
    let flow = group.begin("key", 0).await;
    sleep(SECOND).await;

    group.deploy(group.world.effects(read_later::<Renamed>));
    flow.signal("go".into()).await.unwrap();
    assert_contains(&group.stuck("key").await, "advice");

    group.deploy(group.world.effects(read_later::<Original>));
    assert_eq!(ended(&flow).await, Ok("true".into()));
}
