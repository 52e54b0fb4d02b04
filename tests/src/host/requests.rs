//! Requests reach the core in both ways that the runtime has: as a list, and as a run.

use vsr_core::{Effect, Head, Now, Origin, Replica, Request, Run};

/// The way depends on the requests alone, so that a scenario takes the same as the seed that it was made of.
pub(super) fn hand_in(core: &mut Replica, now: Now, requests: &[Request], effects: &mut Vec<Effect>) {
    let is_for_run = |it: &Request| {
        it.trace.is_none() && matches!(it.origin, Origin::Request { request, .. } if request.0 % 8 < 4)
    };
    for requests in requests.chunk_by(|one, next| is_for_run(one) == is_for_run(next)) {
        if is_for_run(&requests[0]) {
            core.step_run(now, run_of(requests), effects);
        } else {
            core.step_requests(now, requests, effects);
        }
    }
}

fn run_of(requests: &[Request]) -> Run {
    let (mut heads, mut body) = (Vec::new(), Vec::new());
    for request in requests {
        body.extend_from_slice(&request.operation);
        heads.push(Head { origin: request.origin, end: body.len() as u32 });
    }
    Run::from_parts(heads, body.into()).expect("the ends are those of the body")
}
