//! Requests reach the core in all ways that there are: as a list, as a run of listed heads, and as one of a batch.

use vsr_core::{Batch, Effect, Head, Now, Origin, Replica, Request, Run};

pub(super) fn hand_in(core: &mut Replica, now: Now, requests: &[Request], effects: &mut Vec<Effect>) {
    for requests in ways(requests) {
        if is_for_run(&requests[0]) {
            core.step_run(now, run_of(requests), effects);
        } else {
            core.step_requests(now, requests, effects);
        }
    }
}

/// Those that go the same way, one after the other.
fn ways(requests: &[Request]) -> impl Iterator<Item = &[Request]> {
    requests.chunk_by(|one, next| is_for_run(one) == is_for_run(next))
}

/// The way depends on the request alone, so that a scenario takes the same as the seed that it was made of.
fn is_for_run(it: &Request) -> bool {
    it.trace.is_none()
        && matches!(it.origin, Origin::Request { request, .. } if !(4..8).contains(&(request.0 % 16)))
}

fn run_of(requests: &[Request]) -> Run {
    let (mut heads, mut body) = (Vec::new(), Vec::new());
    for request in requests {
        body.extend_from_slice(&request.operation);
        heads.push(Head { origin: request.origin, end: body.len() as u32 });
    }
    let listed = Run::from_parts(heads, body.into()).expect("the ends are those of the body");
    as_batch(&listed).unwrap_or(listed)
}

/// The same run as a batch, if it can be one.
fn as_batch(run: &Run) -> Option<Run> {
    let Origin::Request { session, request, acked_below, .. } = run.origin(0) else { return None };
    let mut batch = Batch::new(session, request, acked_below, run.len());
    let checksums = run.consecutive(0..run.len())?.checksums();
    checksums.zip(run.heads()).for_each(|(checksum, head)| batch.push(checksum, head.end));
    Run::from_batch(batch, run.body().clone()).filter(|batch| batch == run)
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::client::trace_of;
    use std::sync::Arc;
    use vsr_core::{OpNumber, RequestNumber, SessionId};

    #[test]
    fn some_requests_of_a_simulated_client_travel_in_batches_and_some_do_not() {
        let session = SessionId { slot: 0, number: OpNumber(1) };
        let request = |number| {
            let (request, acked_below) = (RequestNumber(number), RequestNumber(1));
            let origin = Origin::Request { session, request, acked_below, checksum: 0 };
            Request {
                trace: trace_of(session, request, 0).map(Arc::new),
                ..Request::new(origin, "put".into())
            }
        };
        let requests: Vec<_> = (1..=16).map(request).collect();
        let batches = ways(&requests).filter(|it| is_for_run(&it[0])).filter_map(|it| as_batch(&run_of(it)));
        assert_eq!(batches.map(|batch| batch.len()).collect::<Vec<_>>(), [1, 9]);
    }
}
