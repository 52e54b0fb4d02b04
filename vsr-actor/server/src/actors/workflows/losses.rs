//! Answers `workflows resolve --all`. One bad deploy can mark thousands of sagas, and no mark expires.

use super::list::is_unfinished;
use crate::actors::{
    json,
    protocol::{Answer, Outcome, Request as ActorRequest, workflows::Request},
};
use crate::auth::Record;
use tokio::task::JoinSet;
use vsr_actor::actors::ActorSystem;

/// Answers [`Request::ResolveAll`].
pub(super) async fn resolve_page(
    system: &ActorSystem,
    record: &Record,
    name: String,
    note: String,
    after: Option<String>,
    mut count: usize,
) -> Outcome {
    let cursor = after.map(|cursor| cursor.parse()).transpose()?;
    let page = system.workflows_needing_operator(&name, cursor).await?;

    let mut losses = page.rows;
    losses.retain(|info| !is_unfinished(info) && info.possible_loss.is_some());
    record.announce(losses.iter().map(|info| (name.as_str(), info.key.as_str())));

    let mut output = String::new();
    let mut changes = JoinSet::new();
    for info in losses {
        let reason = info.possible_loss.as_deref().unwrap_or_default();
        output += &format!("{}: {}\n", json::word(&info.key), json::harmless(reason));

        let system = system.clone();
        let name = name.clone();
        let note = note.clone();
        changes.spawn(async move { system.resolve_workflow(&name, &info.key, &note).await });
    }
    for resolved in changes.join_all().await {
        count += usize::from(resolved?);
    }

    let after = page.next.map(|cursor| cursor.to_string());
    if after.is_none() {
        output +=
            &format!("resolved {count} possible loss{}\n", if count == 1 { "" } else { "es" });
    }
    let next = after.is_some().then_some(Request::ResolveAll { name, note, after, count });
    Ok(Answer { output, note: None, next: next.map(ActorRequest::Workflows) })
}
