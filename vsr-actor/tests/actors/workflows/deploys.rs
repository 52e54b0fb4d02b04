//! Deploys that change the code of a running workflow.

use super::*;

async fn check(group: &FlowGroup, effects: Effects) -> WorkflowCheck {
    let replay = move |actors: &Flows| effects.check_workflows(actors);
    group.cluster.client().read_linearizable(replay).await.unwrap()
}

#[test]
fn a_call_inserted_before_the_last_one_does_not_repeat_it() {
    async fn code(cx: Cx, amounts: &[u64]) -> Ended {
        for amount in amounts {
            cx.call::<Counter>("debits", *amount).await?;
        }
        done()
    }

    let mut test = TestWorkflow::start("key", Flow(0), |_, cx| code(cx, &[30]));
    test.deploy(|_, cx| code(cx, &[0, 30]));
    test.on_call::<Counter>(|_, amount| amount);

    assert_contains(&test.timeline().info.stuck.unwrap(), "would repeat a message");
    assert_eq!(test.operations(), ["call counter debits"]);
}

#[tokio::test(start_paused = true)]
async fn the_check_warns_of_a_message_that_was_sent_with_another_value() {
    async fn code(cx: Cx, price: u64) -> Ended {
        cx.call::<Counter>("debits", price).await?;
        cx.sleep(DAY).await.and(done())
    }

    let group = FlowGroup::start(|_, cx, _| code(cx, 30)).await;
    group.begin("key", 0).await;
    sleep(SECOND).await;
    assert_eq!(check(&group, group.world.effects(|_, cx, _| code(cx, 30))).await.warnings, []);

    let report = check(&group, group.world.effects(|_, cx, _| code(cx, 35))).await;
    assert_eq!((report.stuck.len(), report.warnings.len()), (0, 1));
    assert_eq!(report.warnings[0].0.key(), "key");
    assert_contains(&report.warnings[0].1, "was sent with another message");
}

#[tokio::test(start_paused = true)]
async fn an_added_undo_action_does_not_shift_the_keys_of_running_ones() {
    async fn code(cx: Cx, world: World, actions: &[&'static str]) -> Ended {
        for action in actions {
            world.undo(&cx, action);
        }
        Err("declined".into())
    }

    let mut group = FlowGroup::start(|_, cx, world| code(cx, world, &["refund"; 2])).await;
    group.begin("key", 0).await;
    sleep(SECOND / 2).await;

    let changed =
        group.world.effects(|_, cx, world| code(cx, world, &["mail", "refund", "refund"]));
    let report = check(&group, changed.clone()).await;
    assert_contains(&report.stuck[0].1, "an undo action was added or removed");

    group.deploy(changed);
    assert_eq!(group.stuck("key").await, report.stuck[0].1);
    assert_eq!(group.world.names(), ["refund"]);
}

#[test]
fn an_added_random_number_makes_a_workflow_stuck() {
    let mut test = TestWorkflow::start("key", Flow(0), async |_, cx: Cx| {
        cx.sleep(HOUR).await?;
        Ok(cx.random().to_string())
    });
    test.deploy(async |_, cx: Cx| {
        cx.sleep(HOUR + Duration::from_secs(cx.random() % 60)).await?;
        Ok(cx.random().to_string())
    });

    assert_contains(&test.timeline().info.stuck.unwrap(), "calls `cx.random()` more or less often");
}

#[tokio::test(start_paused = true)]
async fn a_workflow_is_stuck_until_its_code_is_registered() {
    let mut group = FlowGroup::start(async |_, _, _| done()).await;
    group.deploy(Effects::new());
    let flow = group.begin("key", 0).await;
    assert_eq!(group.stuck("key").await, "it has no code: register that with `Effects::workflow`");

    group.deploy(group.world.effects(async |_, _, _| done()));
    assert_eq!(ended(&flow).await, done());
}
