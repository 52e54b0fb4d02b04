//! The mistakes that the compiler misses. `tests/docs/mistakes` has those that it finds.

use crate::bank::*;
use futures_util::FutureExt;

#[expect(deprecated, reason = "a saga refuses these")]
#[tokio::test(start_paused = true)]
async fn each_mistake_makes_the_saga_stuck() {
    let beside = |mistake: fn(&WorkflowContext<Job>)| {
        plain(move |cx| {
            cx.clone().saga(cx, move |cx, saga| {
                mistake(&cx);
                payout(saga)
            })
        })
    };
    let unawaited = saga(async |mut cx| {
        _ = charge(&mut cx);
        Ok(0)
    });
    let polled_once = saga(async |mut cx| cx.irreversible(book(1)).now_or_never().unwrap_or(Ok(0)));
    let changed = plain(async |cx| cx.saga((), async |(), cx| cx.abort("no")).await.or(Ok(0)));
    let late = plain(async |cx| {
        cx.undo(async |_| Ok(()));
        cx.saga((), |(), cx| payout(cx)).await
    });

    for (code, reason) in [
        (unawaited, "has dropped an undoable"),
        (polled_once, "has dropped an undoable"),
        (beside(|cx| cx.commit()), "plain context"),
        (beside(|cx| cx.undo(async |_| Ok(()))), "plain context"),
        (beside(|cx| _ = cx.send::<Account>("ada", 1)), "plain context"),
        (changed, "changed its result"),
        (late, "call it first"),
    ] {
        let group = JobGroup::running(code, 0).await;
        let stuck = group.later().await.stuck.expect(reason);
        assert!(stuck.contains(reason), "{stuck}");
        assert_eq!([sum("charge"), group.balance().await], [0, 0]);
    }
}

#[test]
fn an_output_that_is_an_error_makes_the_saga_stuck() {
    #[derive(Serialize, Deserialize)]
    struct Fallible;

    impl Workflow for Fallible {
        const NAME: &str = "fallible";
        type Signal = ();
        type Output = Result<(), Declined>;
    }

    let test = TestWorkflow::start_saga("1", Fallible, async |_, _| Ok(Err(Declined)));
    assert!(test.timeline().info.stuck.unwrap().contains("use `cx.abort`"));
}
