//! Changes of the code of running sagas.

use crate::bank::*;

#[tokio::test(start_paused = true)]
async fn a_deploy_corrects_the_input_of_a_refused_refund() {
    let code = |cents| {
        saga(move |mut cx| async move {
            cx.undoable(bank("charge", 100), move |_| bank("refund", cents)).await?;
            cx.abort("sold out")
        })
    };
    set("refund", Declines);
    let mut group = JobGroup::running(code(10_000), 10).await;

    set("refund", Takes(1));
    group.deploy(code(100));
    group.answer("1", Choice::Retry, None).await.unwrap();
    assert_eq!(group.result().await, Err("sold out".into()));
    assert_eq!(sum("refund"), 100);
}

#[tokio::test(start_paused = true)]
async fn another_role_or_kind_of_workflow_is_stuck_until_the_rollback() {
    let undoable = saga(async |mut cx| {
        charge(&mut cx).await?;
        cx.signal(HOUR).await.and(Ok(1))
    });
    let irreversible = saga(async |mut cx| cx.irreversible(bank("charge", 100)).await);
    let earlier = plain(async |cx| cx.signal(HOUR).await.and(Ok(1)));

    for (old, new, reason) in [
        (&undoable, &irreversible, "irreversible instead of undoable"),
        (&undoable, &earlier, "has begun as a saga"),
        (&earlier, &undoable, "has begun as a plain workflow"),
    ] {
        let mut group = JobGroup::running(old.clone(), 5).await;
        group.deploy(new.clone());
        group.job("1").signal(true).await.unwrap();
        assert!(group.later().await.stuck.unwrap().contains(reason), "{reason}");

        group.deploy(old.clone());
        assert_eq!(group.result().await, Ok(1));
    }
}
