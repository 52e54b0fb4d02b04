//! What a timeline says about the end of a wait.

use super::*;

#[derive(Serialize, Deserialize)]
struct Gate;

impl Workflow for Gate {
    const NAME: &str = "gate";
    type Signal = ();
    type Output = ();
}

impl WorkflowState for Gate {
    type State = bool;
}

/// Waits for a signal, and beside that for the state which the signal sets.
async fn wait_twice(_: Gate, cx: WorkflowContext<Gate>) -> Result<(), WorkflowError> {
    let signal = cx.signal(HOUR);
    let opening = cx.wait_until(2 * HOUR, |is_open| *is_open);

    let is_signalled = signal.await?.is_some();
    cx.state(|is_open| *is_open = is_signalled);
    opening.await.map(drop)
}

fn statuses_after(act: impl FnOnce(&mut TestWorkflow<Gate>)) -> [String; 2] {
    let mut test = TestWorkflow::start("key", Gate, wait_twice);
    act(&mut test);
    [0, 1].map(|index| test.timeline().entries[index].status.to_string())
}

#[test]
fn a_wait_that_is_over_claims_no_outcome() {
    assert_eq!(statuses_after(|_| ()), ["pending"; 2]);
    assert_eq!(statuses_after(|test| test.signal(()).unwrap()), ["ended"; 2]);
    assert_eq!(statuses_after(|test| test.advance(DAY)), ["ended"; 2]);
    assert_eq!(statuses_after(TestWorkflow::cancel), ["ended"; 2]);
}
