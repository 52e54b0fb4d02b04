//! A crash counts against its culprit even after a timeout, and no longer once the culprit is deleted.

use crate::{
    application::{Account, Audit, Deposits, Message},
    fault::{self, Bug, Fault, Place},
    group::{SupervisedGroup, WAIT},
    scenario::set_aside,
    table::ENDED_PER_CULPRIT_MAX,
};
use vsr_actor::actors::{ActorSystem, EffectStatus, workflows::Workflow};
use vsr_test_support::PATIENCE;

#[tokio::test]
async fn effect_that_crashes_after_its_timeout_is_set_aside() {
    let group = SupervisedGroup::start(Some(Bug { place: Place::Effect, fault: Fault::Overflow }));

    let scenario = async {
        let system = group.connect().await;
        group.add_cause();
        system.actor::<Account>(fault::culprit(0)).request(Message::PrintStatement).await.unwrap();

        group.begin("the effect is set aside");
        let reason = WAIT
            .until_some("the effect is set aside", async || {
                match system.effects(None).await.ok()?.pop()?.status {
                    EffectStatus::Failed(reason) => Some(reason),
                    _ => None,
                }
            })
            .await;
        assert!(reason.contains("crashed"), "{reason}");

        await_all_replicas(&group, &system).await;
        assert_eq!(set_aside(&system).await, [fault::culprit(0)]);
    };

    // An attempt that has timed out may still be running when the effect is set aside.
    group.supervise(scenario, 2 * PATIENCE, ENDED_PER_CULPRIT_MAX + 1).await;
}

#[tokio::test]
async fn key_of_a_deleted_crashing_workflow_can_be_reused_after_a_failover() {
    let group =
        SupervisedGroup::start(Some(Bug { place: Place::WorkflowCode, fault: Fault::Overflow }));

    let scenario = async {
        let client = group.client().await;
        let system = ActorSystem::remote(client.clone());
        let key = fault::culprit(0);
        let workflow = system.workflow::<Audit>(&key);
        group.add_cause();
        workflow.start(Audit).await.unwrap();

        group.begin("the workflow is set aside");
        WAIT.until("the workflow is set aside", async || set_aside(&system).await.contains(&key))
            .await;
        await_all_replicas(&group, &system).await;

        group.begin("the workflow is deleted");
        assert_eq!(system.delete_actor(Audit::NAME, &key).await, Ok(true));
        group.remove_cause();

        // The reply tells the client which replica is the primary.
        system.actor::<Account>("bystander").request(Message::Deposit).await.unwrap();
        group.kill_and_restart(
            WAIT.until_some("the client knows the primary", async || client.primary_hint())
                .await
                .replica,
        );
        await_all_replicas(&group, &system).await;

        group.begin("a new workflow with the same key completes");
        workflow.start(Audit).await.unwrap();
        WAIT.until_some("the workflow ends", async || workflow.result().await.ok())
            .await
            .expect("the new workflow succeeds");
        assert!(set_aside(&system).await.is_empty(), "the new workflow is blamed");
    };

    group.supervise(scenario, PATIENCE, ENDED_PER_CULPRIT_MAX).await;
}

/// Calls a bystander until every replica has committed a new operation.
pub(crate) async fn await_all_replicas(group: &SupervisedGroup, system: &ActorSystem) {
    let bystander = system.actor::<Account>("bystander");
    let failure =
        WAIT.until_some("a call fails", async || bystander.request(Message::Deposit).await.err());

    tokio::select! {
        () = group.await_progress_of_all() => {}
        error = failure => panic!("a bystander's call has failed: {error}"),
    }
}

/// Runs `provoke`, which meets a bug twenty times.
async fn assert_paused(place: Place, name: &str, provoke: impl AsyncFn(&ActorSystem)) {
    let group = SupervisedGroup::start(Some(Bug { place, fault: Fault::Overflow }));

    let scenario = async {
        let system = group.connect().await;
        group.add_cause();
        provoke(&system).await;

        group.begin("the code is paused");
        let paused = WAIT
            .until_some("the code is paused", async || system.stats().await.ok()?.paused_code.pop())
            .await;
        assert!(paused.to_string().contains(name), "{paused}");
        await_all_replicas(&group, &system).await;
    };
    group.supervise(scenario, 3 * PATIENCE, 5 * ENDED_PER_CULPRIT_MAX).await;
}

#[tokio::test]
async fn a_handler_or_an_effect_that_crashes_for_many_actors_is_paused() {
    let send = async |system: &ActorSystem, message: fn() -> Message| {
        for key in (0..20).map(fault::culprit) {
            system.actor::<Account>(key).request(message()).await.unwrap();
        }
    };
    assert_paused(Place::Timer, "the message", async |system| {
        send(system, || Message::SetTimer).await
    })
    .await;
    assert_paused(Place::Effect, "the effect", async |system| {
        send(system, || Message::SendMail).await
    })
    .await;
}

#[tokio::test]
async fn a_query_that_crashes_for_many_actors_ends_few_processes() {
    let group = SupervisedGroup::start(Some(Bug { place: Place::Query, fault: Fault::Overflow }));

    let scenario = async {
        let system = group.connect().await;
        group.add_cause();
        for key in (0..30).map(fault::culprit) {
            let culprit = system.actor::<Account>(key);
            WAIT.until_some("the call succeeds", async || {
                culprit.request(Message::Deposit).await.ok()
            })
            .await;
            assert!(culprit.query(Deposits).await.is_err());
        }
        await_all_replicas(&group, &system).await;
    };
    group.supervise(scenario, 3 * PATIENCE, 15).await;
}
