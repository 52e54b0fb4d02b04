//! The routes of a workflow.

use crate::{
    Access, Caller, Gateway, Problem,
    calls::{KEY_REUSED, once_sent, sending},
    events::{rfc3339, streams},
    parameters::{IDEMPOTENCY_KEY, KEY, Kind, Parameter},
    problem::without_panic,
    request::Call,
    response::{Answer, if_room, json, ok},
    route::Route,
    shutdown,
};
use axum::{body::Bytes, http::StatusCode, response::IntoResponse};
use schemars::JsonSchema;
use serde::{Serialize, de::DeserializeOwned};
use std::{
    sync::Arc,
    time::{Duration, UNIX_EPOCH},
};
use tokio::time::{Instant, timeout_at};
use vsr_actor::{
    RequestError,
    actors::{
        ActorError, ActorLimits, Failure, Position,
        workflows::{
            Run, Workflow, WorkflowError, WorkflowInfo, WorkflowRef, WorkflowStatus as Status,
        },
    },
};

/// The default is below the timeouts of common proxies.
const WAIT: Parameter = Parameter {
    name: "wait",
    kind: Kind::Number { min: 0, default: 25, max: 60 },
    description: "How many seconds to wait for the end.",
};

const START_WAIT: Parameter = Parameter {
    name: "wait",
    kind: Kind::Number { min: 0, default: 0, max: 60 },
    description: "How many seconds to wait for the end. Any but 0 also needs access to the route `result`.",
};

/// nginx waits 60 seconds for an answer.
const WAIT_MAX: Duration = Duration::from_secs(55);

#[derive(Serialize, JsonSchema)]
#[schemars(rename = "Accepted")]
pub(crate) struct Accepted<T = serde_json::Value> {
    /// False if the workflow was started before, or for a cancellation if it has ended, has committed or was cancelled
    /// before. A repeat with the same Idempotency-Key gets the first answer.
    changed: bool,
    /// The workflow's output, as the route `result` has it. Only a start that has waited for the end returns it.
    #[serde(skip_serializing_if = "Option::is_none")]
    output: Option<T>,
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
    /// Adds five routes that start, signal, cancel and await a workflow.
    ///
    /// | Route | Response |
    /// |---|---|
    /// | `POST /TYPE/start` | `{changed}`, which is false if it was started before. |
    /// | `POST /TYPE/signal` | `{changed}`, once the signal is queued. |
    /// | `POST /TYPE/cancel` | `{changed}`, which is false if it has ended, has committed or was already cancelled. |
    /// | `GET /TYPE/status` | `{status, started_at, ended_at, position}`, and `committed` once a saga has committed. |
    /// | `GET /TYPE/result` | The output, once the workflow has ended. |
    ///
    /// A start can be repeated without an `Idempotency-Key` for as long as the workflow or its
    /// workflow key is kept.
    ///
    /// # Wait for the result
    ///
    /// `result` waits for 25 s, or for `?wait=SECONDS` up to 55. If the workflow is then still
    /// running or is stuck, the status is 202, and the caller asks again. If the workflow has
    /// failed, the status is 409, and the message includes a step's last error. A cancelled one has
    /// 409 with the code `cancelled`. Status 410 means that the result is gone, and not that the workflow has failed.
    ///
    /// `POST /TYPE/start?wait=SECONDS` starts the workflow and waits for its end in one request. It
    /// returns `{changed, output}`, or status 409 as `result` does. If the wait ends first, the
    /// status is 202, and the caller continues with `result`. The caller needs access to both
    /// routes.
    ///
    /// # Further routes
    ///
    /// - [`workflow_state`](Self::workflow_state) reads the state, and [`update`](Self::update)
    ///   changes it.
    /// - [`signal_with_start`](Self::signal_with_start) signals a workflow that may not exist yet.
    /// - [`workflow_events`](Self::workflow_events) streams the ends of workflows.
    /// - [`workflow_reason`](Self::workflow_reason) adds a typed failure to the responses.
    pub fn workflow<W: Workflow<Signal: JsonSchema, Output: JsonSchema> + JsonSchema>(
        self,
    ) -> Self {
        let routes = [
            sending(
                [W::NAME, "cancel"],
                "Asks a workflow to stop, and a saga to undo its work.",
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
            .shows_output_of::<W>()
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
                match wait_of(&call, START_WAIT)? {
                    Duration::ZERO => once_sent(workflow.start(input), accepted).await,
                    wait => start_and_wait(call, workflow, input, wait).await,
                }
            }
        };

        self.with(
            sending([W::NAME, name], "Starts a workflow, once for each key.", start)
                .with_parameters(&[KEY, IDEMPOTENCY_KEY, START_WAIT])
                .counts_repeats(is_forgotten_early::<W>())
                .takes::<B>()
                .returns::<Accepted>(
                    200,
                    "It was started, now or earlier. After a wait, it has completed.",
                )
                .returns::<Accepted>(202, "It was started, but has no output yet: ask `result`.")
                .returns::<Problem>(409, "It has ended with an error during the wait.")
                .returns::<Problem>(410, "It was started, but its result is no longer stored.")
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
    ///
    /// A workflow's only event is its end.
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
    ok(&Accepted::<()> { changed, output: None })
}

fn wait_of(call: &Call, parameter: Parameter) -> Result<Duration, Problem> {
    Ok(Duration::from_secs(call.values.number(parameter)? as u64).min(WAIT_MAX))
}

/// Ends when the wait is over, or when the server begins to stop.
async fn end_of_wait(call: &Call, until: Instant) {
    _ = timeout_at(until, shutdown::begun(call.shutdown.clone())).await;
}

async fn start_and_wait<W: Workflow>(
    mut call: Call,
    workflow: WorkflowRef<W>,
    input: W,
    wait: Duration,
) -> Answer {
    let until = Instant::now() + wait;
    check_access_to_result::<W>(&call).await?;
    call.check_may_wait()?;

    let run = async {
        // The start may outlast the wait, so that status 202 never stands for a start that has failed.
        let (changed, result) = workflow.start_with_result(input).await?;
        // A large body would keep its share of the budget.
        call.body = Bytes::new();

        let result = tokio::select! {
            biased;
            result = result => result,
            () = end_of_wait(&call, until) => return Ok(ask_again(changed)),
        };
        Ok(match result {
            Ok(Ok(output)) => completed(&call, changed, output).await,
            Ok(Err(error)) => ended_with::<W>(&call, error).await,
            Err(ActorError::Request(RequestError::ReplyGone)) => {
                Ok(result_gone::<W>(&call).await.into_response())
            }
            Err(error) => unanswered(changed, error),
        })
    };
    once_sent(run, |answer| answer).await
}

fn ask_again(changed: bool) -> Answer {
    json(StatusCode::ACCEPTED, &Accepted::<()> { changed, output: None })
}

async fn completed(call: &Call, changed: bool, output: impl Serialize) -> Answer {
    let response = ok(&Accepted { changed, output: Some(output) })?;
    // Unlike a start, `result` can wait for room and then be repeated.
    if_room(response, &call.shared.answers).await.or_else(|_| ask_again(changed))
}

/// Answers a start that has succeeded, but whose result could not be read.
fn unanswered(changed: bool, error: ActorError) -> Answer {
    match error {
        ActorError::Unreadable(error) => Err(Problem::handled(error)),
        _ => ask_again(changed),
    }
}

/// Says what is known about a workflow that was started, but has no result.
async fn result_gone<W: Workflow>(call: &Call) -> Problem {
    match info::<W>(call).await {
        Ok((info, _)) if info.status == Status::Completed => {
            gone("the saga has completed, but its output was not kept")
        }
        _ => gone(
            "the workflow was started, but its result is no longer stored, so its outcome is unknown",
        ),
    }
}

fn gone(reason: &str) -> Problem {
    let message = format!("{reason}: do not start it again under another key");
    Problem { message, ..Problem::expired() }
}

async fn ended_with<W: Workflow>(call: &Call, error: WorkflowError) -> Answer {
    // The status also has the error that the undo actions have followed.
    let cause = match error {
        WorkflowError::UndoFailed(_) => info::<W>(call).await.ok().and_then(|(info, _)| info.cause),
        _ => None,
    };
    Ok(failed::<W>(call, &error, cause.as_ref()).into_response())
}

/// A start must not show a result that its caller could not read otherwise.
async fn check_access_to_result<W: Workflow>(call: &Call) -> Result<(), Problem> {
    let route = format!("{}/result", W::NAME);
    if !call.shared.shown_outputs.contains(&W::NAME) {
        let message =
            format!("a start cannot wait, because there is no route {route}: remove `wait`");
        return Err(Problem::forbidden(message));
    }
    (call.shared.authorize)(Access { route, ..call.access.clone() }).await.map(drop)
}

async fn cancel<W: Workflow>(call: Call) -> Answer {
    once_sent(keyed::<W>(&call, "cancel:")?.cancel(), accepted).await
}

async fn status<W: Workflow>(call: Call) -> Answer {
    let (info, position) = info::<W>(&call).await?;
    ok(&status_of(&info, position))
}

async fn result<W: Workflow>(call: Call) -> Answer {
    let wanted = wait_of(&call, WAIT)?;
    let wait = if call.is_brief { Duration::ZERO } else { wanted };
    let workflow = call.system.workflow::<W>(call.key());

    tokio::select! {
        biased;
        result = workflow.result() => match result {
            // The status also has the error that the undo actions have followed.
            Ok(Err(WorkflowError::UndoFailed(_))) => {}
            Ok(Err(error)) => return Err(failed::<W>(&call, &error, None)),
            Ok(Ok(output)) => return ok(&output),
            Err(ActorError::Request(RequestError::ReplyGone)) => return Err(result_gone::<W>(&call).await),
            Err(error) => return Err(error.into()),
        },
        () = end_of_wait(&call, Instant::now() + wait) => {}
    }

    let (info, position) = info::<W>(&call).await?;
    match info {
        WorkflowInfo { output: Some(output), .. } => {
            ok(&output.decode::<W::Output>().map_err(ActorError::from)?)
        }
        WorkflowInfo { error: Some(error), cause, .. } => {
            Err(failed::<W>(&call, &error, cause.as_ref()))
        }
        WorkflowInfo { status: Status::Completed, .. } => Err(result_gone::<W>(&call).await),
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
    // An unknown status has no times to show. The route turns this error into status 410, because the key is taken.
    let known = info.filter(|info| info.status != Status::Unknown);
    Ok((known.ok_or(Failure::NoWorkflow)?, position))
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
        WorkflowError::Unknown { .. } => return gone(&error.to_string()),
        WorkflowError::Cancelled => "cancelled",
        WorkflowError::UndoFailed(_) => "undo-failed",
        _ => "failed",
    };

    let mut listed = call.shared.reasons.iter().filter(|reason| reason.workflow == W::NAME);
    let reason = listed.find_map(|reason| (reason.show)(cause.unwrap_or(error)));
    Problem { reason, ..Problem::new(StatusCode::CONFLICT, code, without_panic(error.to_string())) }
}
