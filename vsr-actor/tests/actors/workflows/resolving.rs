//! What an operator learns before resolving a workflow, and what remains afterwards.

use super::*;

fn add_failing_undo(cx: &Cx, name: &'static str) {
    cx.undo(move |cx| cx.step::<(), _>(name, async |_| Err(Retry::never("down").into())));
}

async fn undo_error(group: &FlowGroup) -> String {
    let result = group.result(0).await;
    let Err(WorkflowError::UndoFailed(error)) = result else {
        panic!("expected a failed undo, got {result:?}")
    };
    error
}

#[tokio::test(start_paused = true)]
async fn the_error_names_each_undo_action_that_has_failed() {
    let group = FlowGroup::start(async |_, cx, _| {
        add_failing_undo(&cx, "refund");
        add_failing_undo(&cx, "release");
        Err("sold out".into())
    })
    .await;

    let error = undo_error(&group).await;
    assert_contains(&error, "refund");
    assert_contains(&error, "release");
}

#[tokio::test(start_paused = true)]
async fn the_error_of_a_failed_undo_also_names_a_dropped_step_that_needs_a_decision() {
    let group = FlowGroup::start(async |_, cx, world| {
        world.step(&cx, "charge", 1).await?;
        add_failing_undo(&cx, "refund");

        let book = async { world.step(&cx, "book", 1).await.map(|()| world.undo(&cx, "release")) };
        tokio::select! {
            biased;
            _ = book => {}
            _ = cx.sleep(SECOND / 2) => {}
        }

        world.step(&cx, "mail", 1).await?;
        Err("sold out".into())
    })
    .await;

    let error = undo_error(&group).await;
    assert_contains(&error, "refund");
    assert_contains(&error, "book");
    assert_eq!(group.world.names(), ["charge", "book", "mail"]);
}

#[tokio::test(start_paused = true)]
async fn a_resolved_workflow_keeps_its_unread_signals() {
    let group = FlowGroup::start(async |_, cx, _| {
        add_failing_undo(&cx, "refund");
        Err("sold out".into())
    })
    .await;
    let flow = group.system.workflow("key");
    flow.signal_with_start(Flow(0), "paid".into()).await.unwrap();
    ended(&flow).await.unwrap_err();

    assert_eq!(group.system.resolve_workflow("flow", "key", "refunded by hand").await, Ok(true));
    assert_eq!(flow.status().await.unwrap().unwrap().unread_signals, 1);
}

#[derive(Serialize, Deserialize)]
pub(super) enum Purchase {
    Order,
    Delivery,
}

impl Workflow for Purchase {
    const NAME: &str = "purchase";
    const UNIQUE_KEYS: bool = true;
    const RETENTION: Duration = Duration::from_secs(60);
    type Signal = ();
    type Output = String;
}

/// The delivery fails after its commit, so the order asks an operator whether to refund.
async fn purchase(input: Purchase, cx: WorkflowContext<Purchase>, world: World) -> Ended {
    if matches!(input, Purchase::Delivery) {
        cx.commit();
        return Err("lost".into());
    }

    let charge = cx.step("charge", async move |attempt| {
        world.0.lock().unwrap().push(("charge", attempt.key));
        Ok(())
    });
    charge.undo(&cx, |cx, _| cx.step("refund", async |_| Ok(()))).await?;
    cx.child("delivery", Purchase::Delivery).await
}

#[tokio::test(start_paused = true)]
async fn a_new_start_after_a_resolved_question_does_not_reuse_the_key_of_a_charge() {
    let cluster = Cluster::in_process(1, Actors::<OtherFlowTypes>::default).await.unwrap();
    let system = ActorSystem::new(cluster.client());
    let world = World::default();
    let bank = world.clone();
    tokio::spawn(
        Effects::new()
            .workflow(move |input, cx| purchase(input, cx, bank.clone()))
            .run_in(&cluster),
    );

    let order = system.workflow("key");
    order.start(Purchase::Order).await.unwrap();
    sleep(SECOND).await;
    assert!(order.status().await.unwrap().unwrap().needs_decision);
    assert_eq!(system.resolve_workflow("purchase", "key", "refunded by hand").await, Ok(true));

    sleep(2 * Purchase::RETENTION).await;
    assert_eq!(order.start(Purchase::Order).await, Ok(true));
    sleep(SECOND).await;
    let keys = world.keys("charge");
    assert_ne!(keys[0], keys[1]);
}
