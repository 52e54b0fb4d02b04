//! A step's job takes the next turn itself. That turn counts only if nothing has overtaken it.

use super::{parcel::*, *};
use crate::committed;
use std::sync::mpsc;
use vsr_actor::Verdict;

const TURNS: Option<&str> = Some("workflow-turn");
const NETWORK_DELAY: Duration = Duration::from_millis(20);

#[tokio::test(start_paused = true)]
async fn a_workflow_takes_two_operations_more_than_it_has_steps() {
    let group = FlowGroup::start(async |steps, cx, _| {
        for step in 0..steps {
            cx.step_with("work", step, async |_, _| Ok(())).await?;
        }
        done()
    })
    .await;
    // The first requests also open sessions.
    assert_eq!(group.result(2).await, done());
    sleep(SECOND).await;

    for steps in [0, 1, 3, 100] {
        let before = committed(&group.cluster).await;
        assert_eq!(group.result(steps).await, done());
        assert_eq!(committed(&group.cluster).await - before, steps + 2);
    }
}

/// Returns in the middle of a first step that takes a second.
async fn begin_step(group: &FlowGroup) -> WorkflowRef<Flow> {
    let flow = group.begin("key", 0).await;
    sleep(SECOND / 2).await;
    assert_eq!(group.world.names(), ["charge"]);
    flow
}

async fn charge_and_ship(_: u64, cx: Cx, world: World) -> Ended {
    world.charge(&cx).await?;
    world.step(&cx, "ship", 1).await.and(done())
}

#[tokio::test(start_paused = true)]
async fn a_cancellation_during_a_step_prevents_the_next() {
    let group = FlowGroup::start(charge_and_ship).await;
    let flow = begin_step(&group).await;

    assert_eq!(flow.cancel().await, Ok(true));
    assert_eq!(ended(&flow).await, Err(WorkflowError::Cancelled));
    assert_eq!(group.world.names(), ["charge", "refund"]);
}

#[tokio::test(start_paused = true)]
async fn a_hold_of_turns_during_a_step_delays_the_next() {
    let group = FlowGroup::start(charge_and_ship).await;
    let flow = begin_step(&group).await;

    group.system.hold_effects(TURNS).await.unwrap();
    sleep(10 * SECOND).await;
    assert_eq!(group.world.names(), ["charge"]);

    group.system.resume_effects().await.unwrap();
    assert_eq!(ended(&flow).await, done());
    assert_eq!(group.world.names(), ["charge", "ship"]);
}

#[tokio::test(start_paused = true)]
async fn no_code_behind_a_step_runs_while_turns_are_held() {
    for held in [TURNS, None] {
        let (passes, passed) = mpsc::channel();
        let group = FlowGroup::start(move |_, cx, world| {
            let passes = passes.clone();
            async move {
                world.charge(&cx).await?;
                passes.send(()).unwrap();
                done()
            }
        })
        .await;
        let flow = begin_step(&group).await;

        group.system.hold_effects(held).await.unwrap();
        sleep(10 * SECOND).await;
        assert_eq!(passed.try_iter().count(), 0);

        group.system.resume_effects().await.unwrap();
        assert_eq!(ended(&flow).await, done());
        assert_eq!(passed.try_iter().count(), 1);
    }
}

#[tokio::test(start_paused = true)]
async fn the_time_behind_a_slow_step_is_not_before_its_end() {
    let group = FlowGroup::start(async |_, cx, world| {
        let began = cx.now();
        world.charge(&cx).await?;
        Ok(cx.now().duration_since(began).unwrap().as_millis().to_string())
    })
    .await;
    sleep(SECOND).await;
    // Slow commits make the runner's estimate of the time lag.
    let _delay = group.cluster.rule(|_, _, _| Verdict::Delay(NETWORK_DELAY));

    let elapsed = Duration::from_millis(group.result(0).await.unwrap().parse().unwrap());
    // The start and the first turn each take a round trip before the step begins.
    assert!(elapsed >= 4 * NETWORK_DELAY + SECOND, "{elapsed:?}");
}

#[tokio::test(start_paused = true)]
async fn replays_stay_few_after_a_guessed_turn_was_refused() {
    const STEPS: u64 = 20;
    let (starts, started) = mpsc::channel();
    let step_end = Arc::new(tokio::sync::Notify::new());
    let gate = step_end.clone();
    let group = FlowGroup::start(move |steps, cx, _| {
        starts.send(()).unwrap();
        let gate = gate.clone();
        async move {
            for step in 0..steps {
                let gate = gate.clone();
                cx.step_with("work", step, async move |_, _| {
                    gate.notified().await;
                    Ok(())
                })
                .await?;
            }
            done()
        }
    })
    .await;
    let flow = group.begin("key", STEPS).await;

    // A signal overtakes the result of each step, so every guess would be refused.
    for _ in 0..STEPS {
        sleep(SECOND).await;
        let (sent, ()) = tokio::join!(flow.signal("news".into()), async { step_end.notify_one() });
        sent.unwrap();
    }

    assert_eq!(ended(&flow).await, done());
    assert_eq!(started.try_iter().count(), 2, "only the first refusal costs a replay");
}

/// Sends a request so close to the end of a step that the code runs on without it.
async fn assert_overtakes(request: impl AsyncFnOnce(&WorkflowRef<Parcel>), expected: Ended) {
    let step_end = Arc::new(tokio::sync::Notify::new());
    let gate = step_end.clone();
    let (passes, passed) = mpsc::channel();
    let depot = Depot::start(move |_, cx| {
        let gate = gate.clone();
        let passes = passes.clone();
        async move {
            cx.step("pack", async move |_| {
                gate.notified().await;
                Ok(())
            })
            .await?;

            passes.send(()).unwrap();
            let address = cx.state(|tracking| tracking.address.clone());
            Ok(cx.signal(SECOND).await?.map_or(address, |()| "signalled".into()))
        }
    })
    .await;

    // A client's first update also reads the format of the group, and would lose the race.
    depot.system.workflow::<Parcel>("missing").update(to("home")).await.unwrap_err();

    tokio::join!(request(&depot.parcel), async { step_end.notify_one() });
    assert_eq!(timeout(10 * SECOND, depot.parcel.result()).await.unwrap(), Ok(expected));
    assert_eq!(
        passed.try_iter().count(),
        2,
        "the code runs for the guess, and again with the request"
    );
}

#[tokio::test(start_paused = true)]
async fn a_signal_wins_against_a_guessed_turn() {
    assert_overtakes(async |parcel| parcel.signal(()).await.unwrap(), Ok("signalled".into())).await;
}

#[tokio::test(start_paused = true)]
async fn an_update_wins_against_a_guessed_turn() {
    let update = async |parcel: &WorkflowRef<Parcel>| {
        assert_eq!(parcel.update(to("home")).await, Ok(Ok(String::new())))
    };
    assert_overtakes(update, Ok("home".into())).await;
}

#[tokio::test(start_paused = true)]
async fn a_cancellation_wins_against_a_guessed_turn() {
    assert_overtakes(
        async |parcel| assert_eq!(parcel.cancel().await, Ok(true)),
        Err(WorkflowError::Cancelled),
    )
    .await;
}

#[tokio::test(start_paused = true)]
async fn an_update_of_an_idle_workflow_is_not_executed_while_turns_are_held() {
    let depot = Depot::start(deliver).await;
    for held in [TURNS, None] {
        depot.system.hold_effects(held).await.unwrap();
        let reply = depot.parcel.update(to("office")).await;
        assert!(
            matches!(reply, Err(ActorError::Failed(Failure::WorkflowBusy { .. }))),
            "{reply:?}"
        );
        depot.system.resume_effects().await.unwrap();
    }

    assert_eq!(depot.parcel.update(to("home")).await, Ok(Ok(String::new())));
}

#[tokio::test(start_paused = true)]
async fn a_panic_behind_a_step_neither_repeats_nor_loses_it() {
    let mut group = FlowGroup::start(async |_, cx, world| {
        world.charge(&cx).await?;
        panic!("a bug")
    })
    .await;
    let flow = group.begin("key", 0).await;
    assert_contains(&group.stuck("key").await, "panic");

    group.deploy(group.world.effects(charge_and_ship));
    assert_eq!(ended(&flow).await, done());
    assert_eq!(group.world.names(), ["charge", "ship"]);
}

/// Only real time has a watchdog.
#[tokio::test]
async fn a_hang_behind_a_step_neither_repeats_nor_loses_it() {
    let mut config = config();
    config.handler_timeout = SECOND;
    let mut group = Group::start(1, config).await;

    let (release, released) = mpsc::channel::<()>();
    let released = Arc::new(Mutex::new(released));
    let world = World::default();
    let effects = world.effects(move |_, cx, world| {
        let released = released.clone();
        async move {
            world.charge(&cx).await?;
            _ = released.lock().unwrap().recv();
            done()
        }
    });
    group.deploy(effects);
    let group = FlowGroup { group, world };
    let flow = group.begin("key", 0).await;
    group.stuck("key").await;

    drop(release);
    group.system.retry_workflow("flow", "key").await.unwrap();
    assert_eq!(timeout(30 * SECOND, ended(&flow)).await.unwrap(), done());
    assert_eq!(group.world.names(), ["charge"]);
}
