//! Failures that have a type of the application.

use super::*;
use std::fmt;

#[derive(Debug, PartialEq, Serialize, Deserialize)]
pub(super) struct Declined<T>(pub(super) T);

impl<T: fmt::Display> fmt::Display for Declined<T> {
    fn fmt(&self, formatter: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(formatter, "declined: {}", self.0)
    }
}

impl FailureReason for Declined<u8> {
    const REASON: &str = "declined";
}

/// The same reason after a careless change of its type.
impl FailureReason for Declined<String> {
    const REASON: &str = "declined";
}

/// Another reason, which could decode the values of the first.
impl FailureReason for Declined<u64> {
    const REASON: &str = "other";
}

pub(super) const NO_FUNDS: Declined<u8> = Declined(51);

struct OwnError;

impl From<OwnError> for WorkflowError {
    fn from(_: OwnError) -> Self {
        "own".into()
    }
}

fn charge(cx: &Cx) -> Pending<()> {
    cx.step("charge", async |_| Err(Retry::reject(NO_FUNDS).into()))
}

#[test]
fn a_caller_gets_a_reason_only_with_its_name_and_its_type() {
    let error = WorkflowError::from(NO_FUNDS);
    assert_eq!(error.to_string(), "declined: 51");
    assert_eq!(error.reason(), Some(NO_FUNDS));

    assert_eq!(error.reason::<Declined<u64>>(), None);
    assert_eq!(error.reason::<Declined<String>>(), None);
    assert_eq!(WorkflowError::from(OwnError).reason::<Declined<u8>>(), None);
}

#[test]
fn a_long_reason_is_not_cut_and_one_above_the_limit_becomes_its_text() {
    let long = |bytes| Declined("x".repeat(bytes as usize));
    let error = |bytes| {
        let test = TestWorkflow::start("key", Flow(bytes), move |Flow(bytes), _| async move {
            Err(long(bytes))?
        });
        test.result().unwrap().unwrap_err()
    };

    assert_eq!(error(4000).reason(), Some(long(4000)));
    assert!(matches!(error(5000), WorkflowError::Failed(text) if text.starts_with("declined: x")));
}

#[tokio::test(start_paused = true)]
async fn a_rejection_is_final_and_undoes_all_but_its_own_step() {
    let group = FlowGroup::start(async |_, cx, world| {
        world.undo(&cx, "restock");
        charge(&cx).undo(&cx, move |cx, _| world.step(&cx, "refund", 1)).await.and(done())
    })
    .await;
    assert_eq!(group.result(0).await.unwrap_err().reason(), Some(NO_FUNDS));
    assert_eq!(group.world.names(), ["restock"]);

    let timeline = group.system.workflow_timeline("flow", "0").await.unwrap().unwrap();
    assert_eq!((timeline.info.status, timeline.entries[0].attempts), (WorkflowStatus::Failed, 1));
}

#[tokio::test(start_paused = true)]
async fn the_reason_of_a_child_reaches_its_parent_and_its_watchers() {
    let group = FlowGroup::start(async |input, cx, _| match input {
        0 => charge(&cx).await.and(done()),
        _ => Ok(format!(
            "{:?}",
            cx.child("child", Flow(0)).await.unwrap_err().reason::<Declined<u8>>()
        )),
    })
    .await;
    let mut watch = group.system.watch::<Run<Flow>>(group.system.position().await.unwrap());
    assert_eq!(group.result(1).await.unwrap(), "Some(Declined(51))");

    let first_event = async {
        loop {
            if let Watched::Event { event, .. } = watch.next().await.unwrap().unwrap() {
                return event;
            }
        }
    };
    assert_eq!(
        timeout(60 * SECOND, first_event).await.unwrap().unwrap_err().reason(),
        Some(NO_FUNDS)
    );
}

#[test]
fn a_reason_that_no_longer_decodes_makes_a_replay_stuck_until_a_rollback() {
    async fn code<E: FailureReason>(_: Flow, cx: Cx) -> Ended {
        let is_declined = charge(&cx).await.is_err_and(|error| error.reason::<E>().is_some());
        cx.sleep(HOUR).await.map(|()| is_declined.to_string())
    }

    let mut test = TestWorkflow::start("key", Flow(0), code::<Declined<u8>>);
    test.reject_step("charge", NO_FUNDS);
    test.deploy(code::<Declined<String>>);
    assert_contains(&test.timeline().info.stuck.unwrap(), "another type");
    // The failed replay must not make callers on its thread panic.
    assert_eq!(WorkflowError::from(NO_FUNDS).reason::<Declined<String>>(), None);

    test.deploy(code::<Declined<u8>>);
    test.advance(HOUR);
    assert_eq!(test.result(), Some(Ok("true".into())));
}

#[test]
fn a_rejected_refund_fails_the_undo_and_keeps_the_first_error_as_its_cause() {
    let mut test = TestWorkflow::start("key", Flow(0), async |_, cx: Cx| {
        cx.undo(|cx| cx.step("refund", async |_| Ok(())));
        Err(NO_FUNDS)?
    });
    test.reject_step("refund", Declined(7_u8));
    assert_eq!(test.status(), WorkflowStatus::UndoFailed);
    assert_eq!(test.timeline().info.cause, Some(NO_FUNDS.into()));

    test.on_step("refund", |_| Ok(())).retry();
    assert_eq!(test.result(), Some(Err(NO_FUNDS.into())));
    assert!(!test.timeline().info.undoing);
}

#[tokio::test(start_paused = true)]
async fn a_rejection_gives_up_the_effect_of_an_actor() {
    let (cluster, system) = start().await;
    let effects = Effects::new().on(async |_: Payment, _| Err(Retry::reject(NO_FUNDS).into()));
    tokio::spawn(effects.run_in(&cluster));
    system.run("ada", [Charge(1)]).await;
    sleep(SECOND).await;

    assert_eq!(system.notes("ada").await, [GAVE_UP]);
}
