//! The routes of a workflow.

use crate::{
    Caller, Gateway, Problem,
    calls::{KEY_REUSED, once_sent, sending},
    events::{rfc3339, streams},
    parameters::{KEY, Kind, Parameter},
    problem::without_panic,
    request::Call,
    response::{Answer, json, ok},
    route::Route,
    shutdown,
};
use axum::http::StatusCode;
use schemars::JsonSchema;
use serde::{Serialize, de::DeserializeOwned};
use std::{
    sync::Arc,
    time::{Duration, UNIX_EPOCH},
};
use vsr_actor::actors::{
    ActorError, ActorLimits, Failure, Position,
    workflows::{Run, Workflow, WorkflowError, WorkflowInfo, WorkflowRef},
};

/// The default is below the timeouts of common proxies.
const WAIT: Parameter = Parameter {
    name: "wait",
    kind: Kind::Number { min: 0, default: 25, max: 60 },
    description: "How many seconds to wait for the end.",
};

/// nginx waits 60 seconds for an answer.
const WAIT_MAX: Duration = Duration::from_secs(55);

#[derive(Serialize, JsonSchema)]
pub(crate) struct Accepted {
    /// False if the workflow was started before, or for a cancellation if it has ended, has committed or was cancelled
    /// before. A repeat with the same Idempotency-Key gets the first answer.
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
    /// A stream that starts after this position has the workflow's end, if that is still to come.
    // Optional in the schema, because a server of 0.1.4 may answer during a deploy.
    #[serde(default, skip_serializing_if = "String::is_empty")]
    position: String,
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
    /// A start can be repeated without an `Idempotency-Key` for as long as the workflow or its key is kept. The result is a
    /// long poll that ends with status 202 while the workflow runs.
    pub fn workflow<W: Workflow<Signal: JsonSchema, Output: JsonSchema> + JsonSchema>(
        self,
    ) -> Self {
        let routes = [
            sending(
                [W::NAME, "cancel"],
                "Asks a workflow to stop and to undo its work.",
                cancel::<W>,
            )
            .counts_repeats(false)
            .returns::<Accepted>(200, "It may still complete, so read its result.")
            .of_workflow::<W>(),
            Route::new(
                [W::NAME, "status"],
                "Reads how far a workflow has got.",
                &[KEY],
                status::<W>,
            )
            .returns::<WorkflowStatus>(200, "Its status.")
            .of_workflow::<W>(),
            Route::new(
                [W::NAME, "result"],
                "Waits for the end of a workflow.",
                &[KEY, WAIT],
                result::<W>,
            )
            .long_poll()
            .returns::<W::Output>(200, "Its output.")
            .returns::<WorkflowStatus>(202, "It has not ended yet, so ask again.")
            .of_workflow::<W>()
            .returns::<Problem>(409, "It has ended with an error."),
        ];

        self.start_as::<W, W>("start", |_, input| input)
            .signal_as::<W, W::Signal>("signal", |_, signal| signal)
            .with_all(routes)
    }

    /// Adds `POST /TYPE/NAME`, which starts a workflow with an input that is made of its caller and the body `B`.
    ///
    /// Take the plain route away with [`without`](Self::without), or callers could name another caller there.
    pub fn start_as<W: Workflow, B: DeserializeOwned + JsonSchema>(
        self,
        name: &str,
        input: impl Fn(Caller, B) -> W + Send + Sync + 'static,
    ) -> Self {
        let input = Arc::new(input);
        let start = move |call: Call| {
            let input = input.clone();
            async move {
                let workflow = keyed::<W>(&call, "start:")?;
                let input = call.message(|body| input(call.sender(), body))?;
                once_sent(workflow.start(input), accepted).await
            }
        };

        self.with(
            sending([W::NAME, name], "Starts a workflow, once for each key.", start)
                .counts_repeats(is_forgotten_early::<W>())
                .takes::<B>()
                .returns::<Accepted>(200, "It was started, now or earlier.")
                .returns::<Problem>(422, "The key belongs to a workflow with another input."),
        )
    }

    /// Like [`start_as`](Self::start_as), for a signal, such as an approval that names its approver.
    pub fn signal_as<W: Workflow, B: DeserializeOwned + JsonSchema>(
        self,
        name: &str,
        signal: impl Fn(Caller, B) -> W::Signal + Send + Sync + 'static,
    ) -> Self {
        let send = move |call: Call| {
            let signal = call.message(|body| signal(call.sender(), body));
            async move {
                let workflow = keyed::<W>(&call, "")?;
                once_sent(workflow.signal(signal?), |()| accepted(true)).await
            }
        };

        self.with(
            sending([W::NAME, name], "Sends a signal to a workflow.", send)
                .takes::<B>()
                .returns::<Accepted>(200, "The signal is queued.")
                .of_workflow::<W>()
                .returns::<Problem>(409, "The workflow has ended, or has too many signals.")
                .returns::<Problem>(422, KEY_REUSED),
        )
    }

    /// Like [`events`](Self::events), for the results of workflows. Each is `{"output": …}` or `{"error": …}`.
    pub fn workflow_events<W: Workflow<Output: JsonSchema>>(self) -> Self {
        let ended = |call: &Call, result: Result<W::Output, _>| match result {
            Ok(output) => Ended::Output(output),
            Err(error) => Ended::Error(failed::<W>(call, &error, None)),
        };
        self.with_all(streams::<Run<W>, _>(ended))
    }
}

/// `scope` lets a caller use one `Idempotency-Key` for the start, a signal and the cancellation.
pub(crate) fn keyed<W: Workflow>(call: &Call, scope: &str) -> Result<WorkflowRef<W>, Problem> {
    let workflow = call.system.workflow::<W>(call.key());
    Ok(match call.idempotency_key()? {
        Some(key) => workflow.with_idempotency_key(format!("{scope}{key}")),
        None => workflow,
    })
}

/// Whether the key of a workflow may expire before an `Idempotency-Key`, so that a late repeat starts it again.
fn is_forgotten_early<W: Workflow>() -> bool {
    W::RETENTION.max(W::KEY_RETENTION) < ActorLimits::default().idempotency_retention
}

pub(crate) fn accepted(changed: bool) -> Answer {
    ok(&Accepted { changed })
}

async fn cancel<W: Workflow>(call: Call) -> Answer {
    once_sent(keyed::<W>(&call, "cancel:")?.cancel(), accepted).await
}

async fn status<W: Workflow>(call: Call) -> Answer {
    let (info, position) = info::<W>(&call).await?;
    ok(&status_of(&info, position))
}

async fn result<W: Workflow>(call: Call) -> Answer {
    let wanted = Duration::from_secs(call.values.number(WAIT)? as u64);
    let wait = if call.is_brief { Duration::ZERO } else { wanted.min(WAIT_MAX) };
    let workflow = call.system.workflow::<W>(call.key());

    tokio::select! {
        biased;
        result = workflow.result() => match result? {
            // The status also has the error that the undo actions have followed.
            Err(WorkflowError::UndoFailed(_)) => {}
            Err(error) => return Err(failed::<W>(&call, &error, None)),
            Ok(output) => return ok(&output),
        },
        _ = tokio::time::timeout(wait, shutdown::begun(call.shutdown.clone())) => {}
    }

    let (info, position) = info::<W>(&call).await?;
    match info {
        WorkflowInfo { output: Some(output), .. } => {
            ok(&output.decode::<W::Output>().map_err(ActorError::from)?)
        }
        WorkflowInfo { error: Some(error), cause, .. } => {
            Err(failed::<W>(&call, &error, cause.as_ref()))
        }
        running => {
            // After a status 202 without the wait, the caller would ask again at once.
            if !wanted.is_zero() {
                call.check_may_wait()?;
            }
            json(StatusCode::ACCEPTED, &status_of(&running, position))
        }
    }
}

pub(crate) async fn info<W: Workflow>(call: &Call) -> Result<(WorkflowInfo, Position), ActorError> {
    let (info, position) = call.system.workflow::<W>(call.key()).status_with_position().await?;
    Ok((info.ok_or(Failure::NoWorkflow)?, position))
}

/// Leaves out why a workflow is stuck, which may be the text of a panic.
fn status_of(info: &WorkflowInfo, position: Position) -> WorkflowStatus {
    let time = |nanos| rfc3339(UNIX_EPOCH + Duration::from_nanos(nanos));
    WorkflowStatus {
        status: info.status.to_string(),
        started_at: time(info.started_at),
        ended_at: info.ended_at.map(time),
        committed: info.committed,
        position: position.to_string(),
    }
}

fn failed<W: Workflow>(
    call: &Call,
    error: &WorkflowError,
    cause: Option<&WorkflowError>,
) -> Problem {
    let code = match error {
        WorkflowError::Cancelled => "cancelled",
        WorkflowError::UndoFailed(_) => "undo-failed",
        _ => "failed",
    };

    let mut listed = call.shared.reasons.iter().filter(|reason| reason.workflow == W::NAME);
    let reason = listed.find_map(|reason| (reason.show)(cause.unwrap_or(error)));
    Problem { reason, ..Problem::new(StatusCode::CONFLICT, code, without_panic(error.to_string())) }
}
