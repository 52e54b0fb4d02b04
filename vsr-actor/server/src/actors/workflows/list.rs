//! Finds the workflows that match a filter, and answers `workflows list`.

use super::rows;
use crate::actors::{
    protocol::{
        Answer, Outcome, Request as ActorRequest,
        filter::{Filter, STATUSES},
        workflows::{Place, Request},
    },
    table::page_text,
};
use std::time::{Duration, UNIX_EPOCH};
use vsr_actor::actors::{
    ActorError, ActorSystem, Failure, Stats,
    workflows::{WorkflowInfo, WorkflowStatus},
};

pub(super) fn counts(stats: &Stats, as_json: bool) -> String {
    let header = [&["type"][..], &STATUSES].concat();
    let rows = stats.workflows.iter().map(|(name, counts)| rows::counts(name, counts)).collect();
    page_text(&header, rows, as_json)
}

pub(super) async fn page(
    system: &ActorSystem,
    name: String,
    after: Option<String>,
    filter: Filter,
    json: bool,
) -> Outcome {
    let (page, last) =
        candidates(system, &name, after.as_deref(), filter.is_within_index()).await?;

    let header = if after.is_none() { rows::WORKFLOW_HEADER } else { &[] };
    let rows =
        page.iter().filter(|info| filter.takes(info)).map(|info| rows::workflow(&name, info, &[]));
    let output = page_text(header, rows.collect(), json);

    let next = last.map(|last| Request::List { name, after: Some(last), filter, json });
    Ok(Answer { output, note: None, next: next.map(ActorRequest::Workflows) })
}

/// Returns a page of workflows, and the key behind which the next page begins. With `uses_index`, it may leave out those
/// that need no operator.
pub(super) async fn candidates(
    system: &ActorSystem,
    name: &str,
    after: Option<&str>,
    uses_index: bool,
) -> Result<(Vec<WorkflowInfo>, Option<String>), ActorError> {
    // A request continues behind a key, so the index must have all on one page. The scan also works while it is filled.
    if uses_index
        && after.is_none()
        && let Ok(page) = system.workflows_needing_operator(name, None).await
        && page.next.is_none()
    {
        return Ok((page.rows, None));
    }

    let page = system.workflows(name, after).await?;
    let last = page.last().map(|info| info.key.clone());
    Ok((page, last))
}

/// Returns the matches of one page, and where the search continues. Unlike [`candidates`], whose requests earlier
/// releases must understand, it can follow the index over several pages.
pub(super) async fn matches(
    system: &ActorSystem,
    name: &str,
    filter: &Filter,
    after: Option<Place>,
) -> Outcome<(Vec<WorkflowInfo>, Option<Place>)> {
    let from_index = async |cursor| {
        let page = system.workflows_needing_operator(name, cursor).await?;
        Ok((page.rows, page.next.map(|cursor| Place::Index(cursor.to_string()))))
    };
    let from_scan = async |key: Option<String>| {
        let page = candidates(system, name, key.as_deref(), false).await;
        page.map(|(rows, last)| (rows, last.map(Place::Key)))
    };

    let (mut rows, next) = match after {
        Some(Place::Index(cursor)) => from_index(Some(cursor.parse()?)).await,
        Some(Place::Key(key)) => from_scan(Some(key)).await,
        None if filter.is_within_index() => match from_index(None).await {
            Err(ActorError::Failed(Failure::IndexNotReady { .. })) => from_scan(None).await,
            page => page,
        },
        None => from_scan(None).await,
    }?;

    rows.retain(|info| filter.takes(info));
    Ok((rows, next))
}

pub(super) fn needs_operator(info: &WorkflowInfo) -> bool {
    matches!(info.status, WorkflowStatus::Stuck | WorkflowStatus::UndoFailed)
}

pub(super) fn is_unfinished(info: &WorkflowInfo) -> bool {
    info.ended_at.is_none() || needs_operator(info)
}

impl Filter {
    /// The rows of the index lack the errors of steps, so it cannot serve `failing`.
    fn is_within_index(&self) -> bool {
        !self.failing
            && !self.status.is_empty()
            && self.status.iter().all(|status| matches!(status.as_str(), "stuck" | "undo-failed"))
    }

    pub(super) fn takes(&self, info: &WorkflowInfo) -> bool {
        let age =
            (UNIX_EPOCH + Duration::from_nanos(info.started_at)).elapsed().unwrap_or_default();
        let is_failing = info.waits_for.as_ref().is_some_and(|wait| wait.error.is_some());
        let has_status = if self.status.is_empty() {
            self.older_than.is_none() || is_unfinished(info)
        } else {
            self.status.contains(&info.status.to_string())
        };

        has_status
            && self.version.is_none_or(|version| is_unfinished(info) && info.version <= version)
            && self.older_than.is_none_or(|least| age >= least)
            && (is_failing || !self.failing)
            && (info.committed || !self.committed)
            && (info.unread_signals > 0 || !self.unread)
    }
}
