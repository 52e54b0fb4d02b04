//! Chapter 6 of the guide: state, updates and typed failures.

use std::{fmt, time::Duration};
use vsr_actor::actors::{prelude::*, reads::Reads, workflows::*};

#[derive(Serialize, Deserialize)]
struct Review;

impl Workflow for Review {
    const NAME: &str = "review";
    type Signal = ();
    type Output = ();

    fn reads() -> Reads<Run<Self>> {
        Reads::new().update::<Verdict>()
    }
}

#[derive(Clone, Copy, Debug, PartialEq, Serialize, Deserialize)]
enum Verdict {
    Approve,
    Reject,
}

#[derive(Default, Serialize, Deserialize)]
struct Case {
    verdict: Option<Verdict>,
}

impl WorkflowState for Review {
    type State = Case;
}

impl WorkflowUpdate<Verdict> for Review {
    const UPDATE: &str = "decide";
    type Accepted = ();
    type Refused = Verdict; // the one that came first

    fn update(case: &mut Case, verdict: Verdict) -> Result<(), Verdict> {
        if let Some(first) = case.verdict {
            return Err(first);
        }

        case.verdict = Some(verdict);
        Ok(())
    }
}

async fn review(_: Review, cx: WorkflowContext<Review>) -> Result<(), WorkflowError> {
    cx.wait_until(Duration::from_secs(3600), |case| case.verdict.is_some()).await?;

    match cx.state(|case| case.verdict) {
        Some(Verdict::Approve) => cx.step("wire", async |_| Ok(())).await,
        Some(Verdict::Reject) => Err(Unpaid::Rejected.into()),
        None => Err(Unpaid::Expired.into()),
    }
}

#[test]
fn a_rejection_after_the_approval_is_refused() {
    let mut test = TestWorkflow::start("17", Review, review);
    assert_eq!(test.update(Verdict::Approve), Ok(Ok(())));
    assert_eq!(test.update(Verdict::Reject), Ok(Err(Verdict::Approve)));
    assert_eq!(test.state().unwrap().verdict, Some(Verdict::Approve));
}

#[derive(Debug, PartialEq, Serialize, Deserialize)]
enum Unpaid {
    Rejected,
    Expired,
}

impl FailureReason for Unpaid {
    const REASON: &str = "unpaid";
}

impl fmt::Display for Unpaid {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "not paid: {self:?}")
    }
}

#[test]
fn a_review_without_a_verdict_expires() {
    let mut test = TestWorkflow::start("17", Review, review);
    test.advance(Duration::from_secs(3600));
    assert_eq!(test.result().unwrap().unwrap_err().reason(), Some(Unpaid::Expired));
}
