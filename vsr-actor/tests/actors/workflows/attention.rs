//! The list of the workflows that need an operator, and resolving a failed undo.

use super::{reasons::NO_FUNDS, *};

const SLEEPS: u64 = 0;
const GETS_STUCK: u64 = 1;
const CANNOT_UNDO: u64 = 2;
const FAILS: u64 = 3;

async fn code(input: u64, cx: Cx, _: World) -> Ended {
    match input {
        SLEEPS => cx.sleep(DAY).await?,
        GETS_STUCK => panic!("a bug"),
        CANNOT_UNDO => {
            cx.undo(|cx| cx.step::<(), _>("refund", async |_| Err(Retry::never("closed").into())))
        }
        _ => {}
    }
    Err(NO_FUNDS)?
}

/// Starts the workflows a second apart.
async fn group_with(flows: &[(&str, u64)]) -> FlowGroup {
    let group = FlowGroup::start(code).await;
    for (key, input) in flows {
        group.begin(key, *input).await;
        sleep(SECOND).await;
    }
    group
}

async fn listed(group: &FlowGroup) -> Vec<String> {
    let page = group.system.workflows_needing_operator("flow", None).await.unwrap();
    page.rows.into_iter().map(|info| info.key).collect()
}

#[tokio::test(start_paused = true)]
async fn stuck_workflows_and_failed_undos_are_listed_oldest_first_until_they_are_dealt_with() {
    let mut group = group_with(&[
        ("e", GETS_STUCK),
        ("d", SLEEPS),
        ("c", CANNOT_UNDO),
        ("b", FAILS),
        ("a", GETS_STUCK),
    ])
    .await;
    assert_eq!(listed(&group).await, ["e", "c", "a"]);

    group.system.resolve_workflow("flow", "c", "refunded").await.unwrap();
    group.system.delete_workflow("flow", "a").await.unwrap();
    assert_eq!(listed(&group).await, ["e"]);

    group.deploy(group.world.effects(async |_, _, _| done()));
    assert_eq!(ended(&group.system.workflow("e")).await, done());
    assert!(listed(&group).await.is_empty());
}

#[tokio::test(start_paused = true)]
async fn a_workflow_that_stays_stuck_keeps_its_place_in_the_list() {
    let group = group_with(&[("old", GETS_STUCK), ("new", CANNOT_UNDO)]).await;
    sleep(120 * SECOND).await;
    assert_eq!(listed(&group).await, ["old", "new"]);

    group.system.retry_workflow("flow", "old").await.unwrap();
    sleep(SECOND).await;
    assert_eq!(listed(&group).await, ["old", "new"]);
}

#[tokio::test(start_paused = true)]
async fn the_list_continues_on_the_next_page() {
    let group = FlowGroup::start(code).await;
    let keys: Vec<_> = (100..205).map(|number| number.to_string()).collect();
    for key in &keys {
        group.begin(key, GETS_STUCK).await;
    }
    sleep(SECOND).await;

    let first = group.system.workflows_needing_operator("flow", None).await.unwrap();
    let second = group.system.workflows_needing_operator("flow", first.next).await.unwrap();
    assert!(second.next.is_none());
    assert!(first.rows.iter().chain(&second.rows).map(|info| &info.key).eq(&keys));
}

#[tokio::test(start_paused = true)]
async fn resolving_ends_a_workflow_with_its_first_error_and_keeps_its_key_and_the_note() {
    let group = group_with(&[("key", CANNOT_UNDO)]).await;
    let flow = group.system.workflow("key");
    assert_eq!(group.system.resolve_workflow("flow", "key", "refunded by hand").await, Ok(true));
    assert_eq!(ended(&flow).await, Err(NO_FUNDS.into()));

    assert_eq!(group.system.resolve_workflow("flow", "key", "again").await, Ok(false));
    assert_eq!(group.system.retry_workflow("flow", "key").await, Ok(false));
    assert_eq!(flow.start(Flow(CANNOT_UNDO)).await, Ok(false));
    assert_eq!(group.operations("key").await, ["undo: step refund", "resolved by an operator"]);

    let timeline = group.system.workflow_timeline("flow", "key").await.unwrap().unwrap();
    assert_eq!(
        timeline.entries[1].value.as_ref().unwrap().decode::<String>().unwrap(),
        "refunded by hand"
    );
    assert_eq!((timeline.info.status, timeline.info.undoing), (WorkflowStatus::Failed, false));

    let counts = &group.system.stats().await.unwrap().workflows["flow"];
    assert_eq!((counts.failed, counts.undo_failed), (1, 0));
}

#[tokio::test(start_paused = true)]
async fn resolving_needs_a_failed_undo_and_a_short_note() {
    let group =
        group_with(&[("asleep", SLEEPS), ("stuck", GETS_STUCK), ("undo", CANNOT_UNDO)]).await;
    let resolve = async |key, note: &str| group.system.resolve_workflow("flow", key, note).await;

    assert_eq!(resolve("asleep", "note").await, Ok(false));
    assert_eq!(resolve("stuck", "note").await, Ok(false));
    assert_eq!(resolve("missing", "note").await, Err(Failure::NoWorkflow.into()));
    assert!(matches!(
        resolve("undo", &"x".repeat(4097)).await,
        Err(ActorError::Failed(Failure::TooLarge { .. }))
    ));
    assert_eq!(listed(&group).await, ["stuck", "undo"]);
}
