//! Finds the newest workflows for the live page. No index orders them by their starts, because every workflow would pay for it.

use super::{list, rows};
use crate::actors::{
    json,
    protocol::{
        Answer, Outcome, Request as ActorRequest,
        filter::Filter,
        workflows::{Place, Request},
    },
};
use std::cmp::Reverse;
use vsr_actor::actors::ActorSystem;

const ROWS_MAX: usize = 50;

/// A request is short, so that the page can show progress, and stops when its user leaves the list.
const PAGES_PER_REQUEST: usize = 4;

pub(super) async fn page(
    system: &ActorSystem,
    name: String,
    filter: Filter,
    mut after: Option<Place>,
) -> Outcome {
    let mut found = Vec::new();
    for _ in 0..PAGES_PER_REQUEST {
        let (matches, next) = list::matches(system, &name, &filter, after).await?;
        found.extend(matches);
        after = next;
        if after.is_none() {
            break;
        }
    }

    found.sort_by_key(|info| Reverse(info.started_at));
    let newest = found.iter().take(ROWS_MAX).map(|info| rows::workflow(&name, info, &[]).json);
    let output =
        json::object(&[("count", found.len().to_string()), ("newest", json::array(newest))]);

    let next = after.is_some().then_some(Request::Recent { name, filter, after });
    Ok(Answer { output, note: None, next: next.map(ActorRequest::Workflows) })
}
