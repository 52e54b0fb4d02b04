//! Chapter 6 of the guide: state, updates and typed failures.

use std::{fmt, time::Duration};
use vsr_server::prelude::*;

#[derive(Serialize, Deserialize)]
struct Review;

#[derive(Clone, Copy, Debug, PartialEq, Serialize, Deserialize)]
enum Verdict {
    Approve,
    Reject,
}

#[derive(Default, Serialize, Deserialize)]
struct Case {
    verdict: Option<Verdict>,
}

#[saga(name = "review", state = Case)]
impl Review {
    /// A refusal has the verdict that came first.
    #[update]
    fn decide(case: &mut Case, verdict: Verdict) -> Result<(), Verdict> {
        if let Some(first) = case.verdict {
            return Err(first);
        }

        case.verdict = Some(verdict);
        Ok(())
    }

    async fn run(self, mut cx: Saga<Self>) -> Result<(), Aborted> {
        let hour = Duration::from_secs(3600);
        let is_decided = cx.wait_until(hour, |case| case.verdict.is_some()).await?;

        // This closes the case, so that `decide` refuses a verdict after the timeout.
        match cx.state(|case| *case.verdict.get_or_insert(Verdict::Reject)) {
            Verdict::Approve => cx.irreversible(step("wire", (), async |(), _| Ok(()))).await,
            Verdict::Reject if is_decided => cx.abort(Unpaid::Rejected),
            Verdict::Reject => cx.abort(Unpaid::Expired),
        }
    }
}

#[test]
fn a_rejection_after_the_approval_is_refused() {
    let mut test = TestWorkflow::start_saga("17", Review, Review::run);
    assert_eq!(test.update(Decide { verdict: Verdict::Approve }), Ok(Ok(())));
    assert_eq!(test.update(Decide { verdict: Verdict::Reject }), Ok(Err(Verdict::Approve)));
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
    let mut test = TestWorkflow::start_saga("17", Review, Review::run);
    test.advance(Duration::from_secs(3600));
    assert_eq!(test.result().unwrap().unwrap_err().reason(), Some(Unpaid::Expired));
    assert_eq!(test.state().unwrap().verdict, Some(Verdict::Reject));
}
