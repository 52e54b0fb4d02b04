//! Looks a payout up as a client would, and requires the same outcome before and after its expiry.

use crate::{
    books::Books,
    judge::{Verdict, ensure},
    observations::Observation,
    payout_contents::Stored,
    payouts::{Payout, PayoutResult},
    script::Place,
};
use vsr_actor::{
    RequestError,
    actors::{ActorError, ActorSystem, Failure, workflows::WorkflowStatus},
};

/// What a client has learned of a payout between two positions.
#[derive(Debug)]
pub(crate) struct Lookup {
    number: u32,
    from: Place,
    to: Place,
    status: Option<WorkflowStatus>,
    /// `None` unless the status is an end, and the group still has the result.
    result: Option<PayoutResult>,
}

pub(crate) async fn look_up(system: ActorSystem, number: u32) -> Option<Observation> {
    let payout = system.workflow::<Payout>(number.to_string());
    let from = system.position().await.ok()?.into();
    let status = payout.status().await.ok()?.map(|info| info.status);
    let to = system.position().await.ok()?.into();

    let result = match status {
        None | Some(WorkflowStatus::Running) => None,
        Some(_) => match payout.result().await {
            Err(error) if says_gone(&error) => None,
            result => Some(result.ok()?),
        },
    };
    Some(Observation::Lookup(Lookup { number, from, to, status, result }))
}

fn says_gone(error: &ActorError) -> bool {
    matches!(
        error,
        ActorError::Failed(Failure::NoWorkflow) | ActorError::Request(RequestError::ReplyGone)
    )
}

/// A payout only moves forward, so the model's states at the two positions bound the answer.
pub(crate) fn check(lookup: &Lookup, books: &Books<'_>) -> Verdict {
    let stored_at = |place: Place| books.contents_at(place.op).payouts.stored.get(&lookup.number);
    let before = stored_at(lookup.from);
    let after = stored_at(lookup.to);
    let has_ended = |stored| matches!(stored, Some(&Stored::Ended(_) | &Stored::OnlyKey));

    let expected = books.payout(lookup.number).map(Payout::expected_result);
    let is_right = match lookup.status {
        None => before.is_none(),
        Some(WorkflowStatus::Running) => after.is_some() && !has_ended(before),
        status => {
            has_ended(after)
                && status == expected.as_ref().map(status_of)
                && lookup.result == expected
        }
    };

    if before == Some(&Stored::OnlyKey) {
        let ending = if matches!(expected, Some(Ok(_))) { "paid" } else { "declined" };
        books.stage.count(format!("lookup after expiry: {ending}"));
    }
    ensure(is_right, "lookup", (lookup, before, after, expected))
}

fn status_of(result: &PayoutResult) -> WorkflowStatus {
    if result.is_ok() { WorkflowStatus::Completed } else { WorkflowStatus::Failed }
}
