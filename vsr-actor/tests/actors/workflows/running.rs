//! `run`, which starts a workflow and waits for its result.

use super::*;
use futures_util::future::join_all;
use std::pin::pin;
use tokio::{runtime::Handle as Runtime, task::JoinSet, time::Instant};
use vsr_actor::{ClientPort, Outcome, RemoteClient, ReplicaId, RequestError};

/// A workflow that expires as soon as it has ended.
#[derive(Serialize, Deserialize)]
pub(super) struct Lookup(u64);

impl Workflow for Lookup {
    const NAME: &str = "lookup";
    const RETENTION: Duration = Duration::ZERO;
    type Signal = ();
    type Output = u64;
}

/// Takes a step, sleeps for as many seconds as its input says, and returns that number.
async fn work(seconds: u64, cx: Cx, world: World) -> Ended {
    world.step(&cx, "work", 1).await?;
    cx.sleep(Duration::from_secs(seconds)).await?;
    Ok(seconds.to_string())
}

async fn remote_system(cluster: &Cluster<Flows>) -> ActorSystem {
    let replicas = Vec::from_iter(cluster.ids().iter().map(|id| cluster.handle(*id).unwrap()));
    let client = RemoteClient::<Flows>::over(cluster.ids().to_vec(), move |id: ReplicaId| {
        let (ours, theirs) = tokio::io::duplex(1 << 16);
        tokio::spawn(ClientPort::new(&replicas[id.0 as usize]).serve(theirs));
        async { Ok(ours) }
    });
    ActorSystem::remote(client.await.unwrap())
}

async fn lookups() -> Group<OtherFlowTypes> {
    let mut group = seeded_group().await;
    group.deploy(Effects::new().workflow(async |Lookup(number), cx| {
        cx.sleep(Duration::from_millis(number % 50)).await?;
        Ok(number)
    }));
    group
}

#[tokio::test(start_paused = true)]
async fn every_caller_of_a_key_gets_the_one_result() {
    let group = FlowGroup::start(work).await;
    let flow = group.system.workflow::<Flow>("key");
    let done = Ok(Ok("5".into()));

    let (first, second) = tokio::join!(flow.run(Flow(5)), flow.run(Flow(5)));
    assert_eq!((&first, &second), (&done, &done));
    assert_eq!(flow.run(Flow(5)).await, done);
    assert_eq!(flow.run(Flow(6)).await, Err(Failure::WorkflowKeyReused.into()));
    assert_eq!(group.world.names(), ["work"]);
}

#[tokio::test(start_paused = true)]
async fn a_repeat_with_an_idempotency_key_does_not_wait_for_an_end_that_has_passed() {
    let group = FlowGroup::start(work).await;
    let flow = group.system.workflow::<Flow>("key").with_idempotency_key("once");
    for _ in 0..2 {
        assert_eq!(timeout(HOUR, flow.run(Flow(0))).await, Ok(Ok(Ok("0".into()))));
        sleep(SECOND).await;
    }
}

#[tokio::test(start_paused = true)]
async fn a_cancellation_and_a_deletion_end_the_wait() {
    let group = FlowGroup::start(work).await;
    let [cancelled, deleted] = ["a", "b"].map(|key| group.system.workflow::<Flow>(key));
    let operator = async {
        sleep(10 * SECOND).await;
        cancelled.cancel().await.unwrap();
        group.system.delete_workflow("flow", "b").await.unwrap();
    };

    let (first, second, ()) =
        tokio::join!(cancelled.run(Flow(99)), deleted.run(Flow(99)), operator);
    assert_eq!(first, Ok(Err(WorkflowError::Cancelled)));
    assert_eq!(second, Ok(Err("an operator has deleted the workflow".into())));
}

#[tokio::test(start_paused = true)]
async fn a_remote_caller_waits_beyond_its_deadline_and_through_a_failover() {
    let group = FlowGroup::start(work).await;
    let flow = remote_system(&group.cluster).await.with_deadline(3 * SECOND).workflow("key");
    let failover = async {
        sleep(20 * SECOND).await;
        group.cluster.crash(group.cluster.primary().await.unwrap()).await.unwrap();
    };

    let (result, ()) = tokio::join!(timeout(HOUR, flow.run(Flow(60))), failover);
    assert_eq!(result, Ok(Ok(Ok("60".into()))));
}

#[tokio::test(start_paused = true)]
async fn an_outage_after_the_start_does_not_claim_that_nothing_has_happened() {
    let group = FlowGroup::start(work).await;
    let flow = group.system.workflow::<Flow>("key");
    let mut running = pin!(flow.run(Flow(60)));
    assert!(timeout(5 * SECOND, &mut running).await.is_err());

    group.cluster.ids().iter().for_each(|id| group.cluster.isolate(*id).unwrap());
    let error = timeout(30 * SECOND, running).await.unwrap().unwrap_err();
    assert!(matches!(error, ActorError::Request(RequestError::WorkflowUnanswered { .. })));
    assert_eq!(error.outcome(), Outcome::Unknown);

    group.cluster.heal();
    assert_eq!(flow.run(Flow(60)).await, Ok(Ok("60".into())));
    assert_eq!(group.world.names(), ["work"]);
}

/// The client's deadline is 10 seconds.
#[tokio::test(start_paused = true)]
async fn a_short_deadline_does_not_shorten_the_outage_that_a_wait_survives() {
    let group = FlowGroup::start(work).await;
    group.begin("begun", 60).await;
    let hurried = group.system.with_deadline(2 * SECOND);
    let [begun, new] = ["begun", "new"].map(|key| hurried.workflow::<Flow>(key));
    let outage = async {
        sleep(5 * SECOND).await;
        group.cluster.ids().iter().for_each(|id| group.cluster.isolate(*id).unwrap());
        sleep(16 * SECOND).await;
        group.cluster.heal();
    };

    let (of_result, of_run, ()) = tokio::join!(begun.result(), new.run(Flow(60)), outage);
    assert_eq!((of_result, of_run), (Ok(Ok("60".into())), Ok(Ok("60".into()))));
}

#[tokio::test(start_paused = true)]
async fn callers_share_one_reader_which_ends_when_they_give_up() {
    let group = FlowGroup::start(work).await;
    let flows = Vec::from_iter((0..50).map(|key| group.system.workflow::<Flow>(key.to_string())));
    let tasks = || Runtime::current().metrics().num_alive_tasks();
    group.begin("earlier", 600).await;
    sleep(60 * SECOND).await;
    let idle = tasks();

    let mut running = Box::pin(join_all(flows.iter().map(|flow| flow.run(Flow(600)))));
    assert!(timeout(60 * SECOND, &mut running).await.is_err());
    assert_eq!(tasks(), idle + 2, "the reader, and the timer of its read");

    drop(running);
    sleep(Duration::from_millis(1)).await;
    assert_eq!(tasks(), idle);
    assert_eq!(ended(&flows[0]).await, Ok("600".into()), "the workflows run on");
}

#[tokio::test(start_paused = true)]
async fn a_key_that_is_used_again_at_once_never_gets_the_earlier_result() {
    let group = lookups().await;
    let lookup = group.system.workflow::<Lookup>("key");
    for number in 0..20 {
        assert_eq!(lookup.run(Lookup(number)).await, Ok(Ok(number)));
        Wait::every(Duration::from_millis(1))
            .until("it has expired", async || lookup.status().await.unwrap().is_none())
            .await;
    }
}

#[tokio::test(start_paused = true)]
async fn a_result_that_has_expired_is_not_reported_as_a_workflow_that_never_ran() {
    let group = FlowGroup::start(work).await;
    let flow = group.system.workflow::<Flow>("key").with_idempotency_key("once");
    flow.run(Flow(0)).await.unwrap().unwrap();

    sleep(2 * HOUR).await;
    assert_eq!(flow.run(Flow(0)).await, Err(RequestError::ReplyGone.into()));
}

/// Callers come and give up at random, while primaries fail and the group keeps few or many events.
#[tokio::test(start_paused = true)]
async fn seeded_callers_get_their_own_results_through_failovers() {
    for seed in 0..8 {
        let group = FlowGroup::start(work).await;
        let mut limits = group.system.stats().await.unwrap().limits;
        limits.event_bytes_max = if seed % 2 == 0 { 300 } else { limits.event_bytes_max };
        group.system.set_limits(limits).await.unwrap();

        let draw = |number: u64, below: u64| {
            vsr_actor::vsr_core::checksum(format!("{seed} {number}").as_bytes()) % below
        };
        let mut callers = JoinSet::new();
        for caller in 0..60 {
            let seconds = draw(caller, 12);
            let flow = group.system.workflow::<Flow>(format!("{seconds}/{}", caller % 3));
            let patience = if caller % 5 == 0 { SECOND } else { HOUR };
            let begins_at = Instant::now() + Duration::from_millis(draw(100 + caller, 10_000));
            callers.spawn(async move {
                tokio::time::sleep_until(begins_at).await;
                match timeout(patience, flow.run(Flow(seconds))).await {
                    Ok(result) => assert_eq!(result, Ok(Ok(seconds.to_string())), "seed {seed}"),
                    Err(_) => assert_eq!(patience, SECOND, "seed {seed}: a caller hangs"),
                }
            });
        }

        for failover in 0..3 {
            sleep(2 * SECOND + Duration::from_millis(draw(200 + failover, 3000))).await;
            let primary = group.cluster.primary().await.unwrap();
            group.cluster.crash(primary).await.unwrap();
            group.cluster.restart(primary).await.unwrap();
        }
        callers.join_all().await;
    }
}
