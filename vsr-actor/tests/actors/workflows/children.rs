//! Children that are shared, cancelled, undone, restored or not awaited.

use super::*;
use crate::common::Directory;
use vsr_actor::{FileLog, ReplicaBuilder, ReplicaId, vsr_core::ClusterId};

const CHILD: u64 = 0;
const PARENT: u64 = 1;
const FAILING_PARENT: u64 = 2;
const IMPATIENT_PARENT: u64 = 3;

/// All parents share one child, which charges after ten seconds.
async fn checkout(role: u64, cx: Cx, world: World) -> Ended {
    if role == CHILD {
        cx.sleep(10 * SECOND).await?;
        return world.step(&cx, "charge", 1).await.and(done());
    }

    let payment = cx.child("payment", Flow(CHILD));
    if role == IMPATIENT_PARENT {
        return cx.sleep(SECOND).await.and(Err("timed out".into()));
    }
    payment.await?;

    world.undo(&cx, "refund");
    if role == FAILING_PARENT {
        return Err("sold out".into());
    }
    world.step(&cx, "ship", 1).await.and(done())
}

#[tokio::test(start_paused = true)]
async fn a_later_parent_of_an_undone_child_is_stuck_until_an_operator_decides() {
    let group = FlowGroup::start(checkout).await;
    assert_eq!(group.result(FAILING_PARENT).await, Err("sold out".into()));

    let later = group.begin("later", PARENT).await;
    assert_contains(&group.stuck("later").await, "has run undo actions since");

    group.system.delete_workflow("flow", "payment").await.unwrap();
    group.system.retry_workflow("flow", "later").await.unwrap();
    assert_eq!(ended(&later).await, done());
    assert_eq!(group.world.names(), ["charge", "refund", "charge", "ship"]);
}

#[tokio::test(start_paused = true)]
async fn a_later_parent_of_a_cancelled_child_fails_and_is_not_cancelled() {
    let group = FlowGroup::start(checkout).await;
    let owner = group.begin("owner", PARENT).await;
    sleep(SECOND).await;
    owner.cancel().await.unwrap();
    assert_eq!(ended(&owner).await, Err(WorkflowError::Cancelled));

    let later = group.begin("later", PARENT).await;
    assert_eq!(
        ended(&later).await.unwrap_err().to_string(),
        r#"the child "payment" was cancelled"#
    );
    assert_eq!(later.status().await.unwrap().unwrap().status, WorkflowStatus::Failed);
}

#[tokio::test(start_paused = true)]
async fn a_parent_continues_after_one_of_its_children_is_cancelled() {
    let group = FlowGroup::start(async |role, cx, _| {
        if role == CHILD {
            return cx.sleep(10 * SECOND).await.and(done());
        }
        let first = cx.child("may", Flow(CHILD)).await.unwrap_err();
        Ok(format!("{first}, {}", cx.child("june", Flow(CHILD)).await?))
    })
    .await;
    let parent = group.begin("parent", PARENT).await;
    sleep(SECOND).await;

    group.system.workflow::<Flow>("may").cancel().await.unwrap();
    assert_eq!(ended(&parent).await.unwrap(), r#"the child "may" was cancelled, done"#);
}

#[tokio::test(start_paused = true)]
async fn a_failing_parent_does_not_cancel_the_child_of_another() {
    let group = FlowGroup::start(checkout).await;
    let owner = group.begin("owner", PARENT).await;
    sleep(SECOND).await;

    assert_eq!(group.result(IMPATIENT_PARENT).await, Err("timed out".into()));
    assert_eq!(ended(&owner).await, done());
    assert_eq!(group.world.names(), ["charge", "ship"]);
}

#[tokio::test(start_paused = true)]
async fn a_workflow_cannot_be_its_own_child() {
    let group = FlowGroup::start(|input, cx, _| cx.child(cx.key(), Flow(input))).await;
    assert_eq!(group.result(0).await, Err(Failure::OwnChild.into()));
}

#[tokio::test(start_paused = true)]
async fn a_refused_start_that_is_not_awaited_leaves_a_dead_letter() {
    let group = FlowGroup::start(async |input, cx, _| {
        drop(cx.child("taken", Flow(input + 1)));
        done()
    })
    .await;
    for (input, key) in [(0, "taken"), (1, "other")] {
        assert_eq!(ended(&group.begin(key, input).await).await, done());
        sleep(SECOND).await;
    }

    let letters = group.system.dead_letters(None).await.unwrap();
    assert_eq!(letters.len(), 2);
    for letter in letters {
        assert_contains(&letter.reason, &Failure::WorkflowKeyReused.to_string());
    }
}

#[tokio::test(start_paused = true)]
async fn running_children_do_not_count_as_operations_in_flight() {
    let group = FlowGroup::start(async |role, cx, _| {
        if role == CHILD {
            return cx.sleep(DAY).await.and(done());
        }
        for index in 0..25 {
            drop(cx.child(format!("child {index}"), Flow(CHILD)));
        }
        done()
    })
    .await;
    // This allows ten operations in flight.
    group.system.limit(|limits| limits.outputs_max = 40).await;

    assert_eq!(group.result(PARENT).await, done());
    assert_eq!(group.system.stats().await.unwrap().workflows["flow"].running, 25);
}

#[tokio::test(start_paused = true)]
async fn a_child_that_starts_again_after_a_restore_has_the_same_step_keys() {
    let group = FlowGroup::start(checkout).await;
    let directory = Directory::new();
    std::fs::create_dir_all(&directory.0).unwrap();
    let backup = directory.0.join("backup");
    let primary = group.cluster.handle(group.cluster.primary().await.unwrap()).unwrap();

    // The hold keeps the child out of the backup.
    group.system.hold_effects(None).await.unwrap();
    let parent = group.begin("parent", PARENT).await;
    primary.backup(&backup, |_| ()).await.unwrap();
    group.system.resume_effects().await.unwrap();
    assert_eq!(ended(&parent).await, done());

    let id = ReplicaId(0);
    let mut config = patient();
    config.cluster = ClusterId(2);
    let log = FileLog::new(directory.0.join("restored"));
    log.force_from(&backup, id, config.cluster, Flows::default()).await.unwrap();
    let replica = ReplicaBuilder::new(id, [id], Flows::default())
        .config(config)
        .storage(log)
        .start()
        .await
        .unwrap();
    let restored = ActorSystem::new(replica.client());
    assert_eq!(restored.workflow::<Flow>("payment").status().await, Ok(None));

    let world = World::default();
    tokio::spawn(world.effects(checkout).run(replica.clone()));
    restored.resume_effects().await.unwrap();
    assert_eq!(ended(&restored.workflow("parent")).await, done());
    assert_eq!(world.keys("charge"), group.world.keys("charge"));
    replica.shutdown().await.unwrap();
}

#[tokio::test(start_paused = true)]
async fn a_shared_child_is_cancelled_when_its_last_parent_is_cancelled() {
    let group = FlowGroup::start(checkout).await;
    let owner = group.begin("owner", PARENT).await;
    sleep(SECOND).await;
    let later = group.begin("later", PARENT).await;
    sleep(SECOND).await;

    for parent in [owner, later] {
        assert_eq!(parent.cancel().await, Ok(true));
        assert_eq!(ended(&parent).await, Err(WorkflowError::Cancelled));
    }

    assert_eq!(ended(&group.system.workflow("payment")).await, Err(WorkflowError::Cancelled));
    assert_eq!(group.world.names(), [""; 0]);
}

#[tokio::test(start_paused = true)]
async fn a_later_parent_of_an_undone_grandchild_is_stuck() {
    let group = FlowGroup::start(async |role, cx, world| match role {
        CHILD => world.charge(&cx).await.and(done()),
        PARENT => cx.child("payment", Flow(CHILD)).await,
        _ => {
            cx.child("middle", Flow(PARENT))
                .undo(&cx, move |cx, _| world.step(&cx, "refund", 1))
                .await?;
            Err("sold out".into())
        }
    })
    .await;
    assert_eq!(group.result(FAILING_PARENT).await, Err("sold out".into()));

    group.begin("later", PARENT).await;
    assert_contains(&group.stuck("later").await, "has run undo actions since");
    assert_eq!(group.world.names(), ["charge", "refund"]);
}

#[tokio::test(start_paused = true)]
async fn a_parent_beyond_the_limit_of_parents_is_stuck_and_completes_after_the_child() {
    let group = FlowGroup::start(checkout).await;
    // This allows one parent.
    group.system.limit(|limits| limits.outputs_max = 40).await;
    let owner = group.begin("owner", PARENT).await;
    sleep(SECOND).await;

    let later = group.begin("later", PARENT).await;
    assert_contains(&group.stuck("later").await, "has too many parents");

    assert_eq!(ended(&owner).await, done());
    assert_eq!(ended(&later).await, done());
    assert_eq!(group.world.names(), ["charge", "ship", "ship"]);
}

#[tokio::test(start_paused = true)]
async fn an_undone_child_does_not_expire_until_an_operator_accepts_its_result() {
    let group = FlowGroup::start(checkout).await;
    assert_eq!(group.result(FAILING_PARENT).await, Err("sold out".into()));

    let later = group.begin("later", PARENT).await;
    sleep(2 * Flow::RETENTION).await;
    assert_contains(&group.stuck("later").await, "has run undo actions since");

    group.system.retry_workflow("flow", "later").await.unwrap();
    assert_eq!(ended(&later).await, done());
    assert_eq!(group.world.names(), ["charge", "refund", "ship"]);

    sleep(SECOND).await;
    assert_eq!(group.system.workflow::<Flow>("payment").status().await, Ok(None));
}

/// The parent charges, starts a child that ships after ten seconds, and mails without awaiting the child.
async fn ship_in_background(role: u64, cx: Cx, world: World) -> Ended {
    if role == CHILD {
        cx.sleep(10 * SECOND).await?;
        return world.step(&cx, "ship", 1).await.and(done());
    }

    world.charge(&cx).await?;
    drop(cx.child("shipment", Flow(CHILD)));

    if role == FAILING_PARENT {
        cx.commit();
        return world.step(&cx, "mail", 1).await.and(Err("bounced".into()));
    }
    world.step(&cx, "mail", 1).await.and(done())
}

#[tokio::test(start_paused = true)]
async fn a_background_child_continues_if_its_parent_completes_without_noticing_a_cancellation() {
    let group = FlowGroup::start(ship_in_background).await;
    let parent = group.begin("parent", PARENT).await;
    sleep(3 * SECOND / 2).await;

    assert_eq!(parent.cancel().await, Ok(true));
    assert_eq!(ended(&parent).await, done());

    assert_eq!(ended(&group.system.workflow("shipment")).await, done());
    assert_eq!(group.world.names(), ["charge", "mail", "ship"]);
}

#[tokio::test(start_paused = true)]
async fn a_background_child_continues_if_its_parent_fails_after_a_commit() {
    let group = FlowGroup::start(ship_in_background).await;
    assert_eq!(group.result(FAILING_PARENT).await, Err("bounced".into()));

    assert_eq!(ended(&group.system.workflow("shipment")).await, done());
    assert_eq!(group.world.names(), ["charge", "mail", "ship"]);
}

#[tokio::test(start_paused = true)]
async fn undoing_a_call_that_follows_a_shared_child_does_not_block_a_later_parent() {
    const DEBIT: u64 = 1;
    const CREDIT: u64 = 2;

    let group = FlowGroup::start(async |role, cx, world| {
        if role == CHILD {
            return world.step(&cx, "check", 1).await.and(done());
        }

        cx.child("identity", Flow(CHILD)).await?;
        cx.call::<Probe>("ada", vec![Note(DEBIT)]).await?;
        cx.undo(|cx| cx.call::<Probe>("ada", vec![Note(CREDIT)]));

        if role == FAILING_PARENT {
            return Err("sold out".into());
        }
        world.step(&cx, "ship", 1).await.and(done())
    })
    .await;
    assert_eq!(group.result(FAILING_PARENT).await, Err("sold out".into()));

    assert_eq!(group.result(PARENT).await, done());
    assert_eq!(group.world.names(), ["check", "ship"]);
    assert_eq!(group.system.notes("ada").await, [DEBIT, CREDIT, DEBIT]);
}

/// Like `checkout`, but each parent except "receipt" ties a refund to the child.
async fn tied_checkout(role: u64, cx: Cx, world: World) -> Ended {
    if role == CHILD {
        return checkout(role, cx, world).await;
    }

    let payment = cx.child("payment", Flow(CHILD));
    if cx.key() == "receipt" {
        return payment.await;
    }

    let bank = world.clone();
    payment.undo(&cx, move |cx, _| bank.step(&cx, "refund", 1)).await?;
    world.step(&cx, "ship", 1).await.and(done())
}

#[tokio::test(start_paused = true)]
async fn a_cancelled_owner_awaits_its_shared_child_and_runs_the_tied_action() {
    let group = FlowGroup::start(tied_checkout).await;
    let owner = group.begin("owner", PARENT).await;
    sleep(SECOND).await;
    let receipt = group.begin("receipt", PARENT).await;
    sleep(SECOND).await;

    assert_eq!(owner.cancel().await, Ok(true));
    assert_eq!(ended(&owner).await, Err(WorkflowError::Cancelled));
    assert_eq!(ended(&receipt).await, done());
    assert_eq!(group.world.names(), ["charge", "refund"]);
}

#[tokio::test(start_paused = true)]
async fn a_shared_child_is_cancelled_when_both_parents_with_tied_actions_are_cancelled() {
    for order in [["owner", "later"], ["later", "owner"]] {
        let group = FlowGroup::start(tied_checkout).await;
        for key in ["owner", "later"] {
            group.begin(key, PARENT).await;
            sleep(SECOND).await;
        }

        for key in order {
            assert_eq!(group.system.workflow::<Flow>(key).cancel().await, Ok(true));
            sleep(SECOND).await;
        }

        for key in ["owner", "later", "payment"] {
            let result = ended(&group.system.workflow(key)).await;
            assert_eq!(result, Err(WorkflowError::Cancelled), "{key} after cancelling {order:?}");
        }
        assert_eq!(group.world.names(), [""; 0]);
    }
}
