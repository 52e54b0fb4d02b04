//! Code whose operations or outcomes could come in another order in a replay.

use super::*;
use futures_util::{StreamExt, stream};

#[test]
fn a_plain_step_in_a_loop_causes_a_warning() {
    let mut test = TestWorkflow::start("key", Flow(0), async |_, cx: Cx| {
        for payee in 0..3 {
            cx.step("pay", async move |_| Ok(payee)).await?;
        }
        done()
    });
    test.on_step("pay", |_| Ok(0));

    assert_eq!(
        test.warnings(),
        ["`step pay` repeats, and only its order tells one from another: use `step_with`"]
    );
}

/// The two orders stand for two iterations over a `HashMap`.
#[tokio::test(start_paused = true)]
async fn a_reordered_loop_is_stuck_before_it_repeats_a_call() {
    async fn book(cx: Cx, entries: [u64; 3]) -> Ended {
        for entry in entries {
            cx.call::<Probe>("ledger", vec![Note(entry)]).await?;
            cx.sleep(2 * SECOND).await?;
        }
        done()
    }

    let mut group = FlowGroup::start(|_, cx, _| book(cx, [1, 2, 3])).await;
    group.begin("key", 0).await;
    sleep(3 * SECOND).await;
    group.deploy(group.world.effects(|_, cx, _| book(cx, [3, 2, 1])));

    assert_contains(&group.stuck("key").await, "would repeat a message");
    assert_eq!(group.system.notes("ledger").await, [1, 2]);
}

#[tokio::test(start_paused = true)]
async fn a_step_beats_its_later_timeout_although_both_end_before_the_next_poll() {
    async fn code(_: u64, cx: Cx, world: World) -> Ended {
        let race = |_| {
            let deadline = cx.sleep(3 * SECOND);
            let payment = world.step(&cx, "pay", 1);
            async {
                tokio::select! { biased; _ = deadline => "late", _ = payment => "paid" }
            }
        };
        let mut races = stream::iter(0..6).map(race).buffer_unordered(3);
        while let Some(winner) = races.next().await {
            world.step(&cx, winner, 1).await?;
            cx.sleep(5 * SECOND).await?;
        }
        cx.signal(DAY).await.and(done())
    }

    let mut group = FlowGroup::start(code).await;
    let flow = group.begin("key", 0).await;
    sleep(60 * SECOND).await;

    group.deploy(group.world.effects(code));
    flow.signal("finish".into()).await.unwrap();
    assert_eq!(ended(&flow).await, done());
    assert_eq!(["pay", "paid", "late"].map(|name| group.world.keys(name).len()), [6, 6, 0]);
}
