//! The routes of a workflow.

use crate::{
    Gateway, Problem,
    calls::KEY_REUSED,
    events::{rfc3339, streams},
    request::{Call, IDEMPOTENCY_KEY, KEY, Kind, Parameter},
    route::{Answer, Route, json, ok},
    shutdown,
};
use axum::http::StatusCode;
use schemars::JsonSchema;
use serde::Serialize;
use std::time::{Duration, UNIX_EPOCH};
use vsr_actor::actors::{
    ActorError, Failure,
    workflows::{Run, Workflow, WorkflowError, WorkflowInfo},
};

/// The default is below the timeouts of common proxies.
const WAIT: Parameter = Parameter {
    name: "wait",
    kind: Kind::Number { min: 0, default: 25, max: 60 },
    description: "How many seconds to wait for the end.",
};

const MISSING: &str = "No workflow has this key.";

#[derive(Serialize, JsonSchema)]
struct Accepted {
    /// False if the workflow was started before, or for a cancellation if it has ended, has committed or was cancelled
    /// before.
    changed: bool,
}

#[derive(Serialize, JsonSchema)]
struct WorkflowStatus {
    /// One of running, stuck, undo-failed, completed, failed and cancelled.
    status: String,
    /// In RFC 3339.
    started_at: String,
    ended_at: Option<String>,
    /// Present and true once it can no longer be cancelled.
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    committed: bool,
}

#[derive(Serialize, JsonSchema)]
#[serde(rename_all = "lowercase")]
#[schemars(rename = "{T}Result")]
enum Ended<T> {
    Output(T),
    Error(Problem),
}

impl Gateway {
    /// Adds `POST` routes for `/TYPE/start`, `signal` and `cancel`, and `GET` routes for `status` and `result`.
    ///
    /// A start can be repeated without an `Idempotency-Key`. The result is a long poll that ends with status 202 while
    /// the workflow runs.
    pub fn workflow<W: Workflow<Signal: JsonSchema, Output: JsonSchema> + JsonSchema>(self) -> Self {
        let start = async |call: Call| {
            ok(&Accepted { changed: call.system.workflow::<W>(call.key()).start(call.json()?).await? })
        };
        let cancel = async |call: Call| {
            ok(&Accepted { changed: call.system.workflow::<W>(call.key()).cancel().await? })
        };
        let status = async |call: Call| ok(&status_of(&info::<W>(&call).await?));
        let routes = [
            Route::new([W::NAME, "start"], "Starts a workflow, once for each key.", &[KEY], start)
                .post()
                .takes::<W>()
                .returns::<Accepted>(200, "It was started, now or earlier.")
                .returns::<Problem>(422, "The key belongs to a workflow with another input."),
            Route::new(
                [W::NAME, "signal"],
                "Sends a signal to a workflow.",
                &[KEY, IDEMPOTENCY_KEY],
                signal::<W>,
            )
            .post()
            .takes::<W::Signal>()
            .returns::<Accepted>(200, "The signal is queued.")
            .returns::<Problem>(404, MISSING)
            .returns::<Problem>(409, "The workflow has ended, or has too many signals.")
            .returns::<Problem>(422, KEY_REUSED),
            Route::new([W::NAME, "cancel"], "Asks a workflow to stop and to undo its work.", &[KEY], cancel)
                .post()
                .returns::<Accepted>(200, "It may still complete, so read its result.")
                .returns::<Problem>(404, MISSING),
            Route::new([W::NAME, "status"], "Reads how far a workflow has got.", &[KEY], status)
                .returns::<WorkflowStatus>(200, "Its status.")
                .returns::<Problem>(404, MISSING),
            Route::new([W::NAME, "result"], "Waits for the end of a workflow.", &[KEY, WAIT], result::<W>)
                .returns::<W::Output>(200, "Its output.")
                .returns::<WorkflowStatus>(202, "It has not ended yet, so ask again.")
                .returns::<Problem>(404, MISSING)
                .returns::<Problem>(409, "It has ended with an error."),
        ];
        routes.into_iter().fold(self, Self::with)
    }

    /// Like [`events`](Self::events), for the results of workflows. Each is `{"output": …}` or `{"error": …}`.
    pub fn workflow_events<W: Workflow<Output: JsonSchema>>(self) -> Self {
        let ended =
            |result: Result<W::Output, _>| result.map_err(failed).map_or_else(Ended::Error, Ended::Output);
        streams::<Run<W>, _>(ended).into_iter().fold(self, Self::with)
    }
}

async fn signal<W: Workflow>(call: Call) -> Answer {
    let mut workflow = call.system.workflow::<W>(call.key());
    if let Some(key) = call.idempotency_key()? {
        workflow = workflow.with_idempotency_key(key);
    }
    workflow.signal(call.json()?).await?;
    ok(&Accepted { changed: true })
}

async fn result<W: Workflow>(call: Call) -> Answer {
    let wait = Duration::from_secs(call.values.number(WAIT)? as u64);
    let workflow = call.system.workflow::<W>(call.key());
    tokio::select! {
        biased;
        result = workflow.result() => return ok(&result?.map_err(failed)?),
        _ = tokio::time::timeout(wait, shutdown::begun(call.shutdown.clone())) => {}
    }

    match info::<W>(&call).await? {
        WorkflowInfo { output: Some(output), .. } => {
            ok(&output.decode::<W::Output>().map_err(ActorError::from)?)
        }
        WorkflowInfo { error: Some(error), .. } => Err(failed(error)),
        running => json(StatusCode::ACCEPTED, &status_of(&running)),
    }
}

async fn info<W: Workflow>(call: &Call) -> Result<WorkflowInfo, ActorError> {
    Ok(call.system.workflow::<W>(call.key()).status().await?.ok_or(Failure::NoWorkflow)?)
}

/// Leaves out why a workflow is stuck, which may be the text of a panic.
fn status_of(info: &WorkflowInfo) -> WorkflowStatus {
    let time = |nanos| rfc3339(UNIX_EPOCH + Duration::from_nanos(nanos));
    WorkflowStatus {
        status: info.status.to_string(),
        started_at: time(info.started_at),
        ended_at: info.ended_at.map(time),
        committed: info.committed,
    }
}

fn failed(error: WorkflowError) -> Problem {
    let code = match error {
        WorkflowError::Cancelled => "cancelled",
        WorkflowError::UndoFailed(_) => "undo-failed",
        _ => "failed",
    };
    Problem::new(StatusCode::CONFLICT, code, error.to_string())
}
