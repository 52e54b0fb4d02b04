//! Errors as HTTP responses.

use crate::{NULL_NUMBERS, finite::is_finite};
use axum::{
    Json,
    http::{
        HeaderValue, StatusCode,
        header::{RETRY_AFTER, WWW_AUTHENTICATE},
    },
    response::{IntoResponse, Response},
};
use parking_lot::Mutex;
use schemars::JsonSchema;
use serde::{Serialize, Serializer, ser::Error};
use serde_json::value::RawValue;
use std::{
    fmt,
    time::{Duration, Instant},
};
use vsr_actor::{
    ErrorChain, Outcome, RequestError,
    actors::{ActorError, Failure},
};

/// Why a request has failed.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, JsonSchema)]
#[non_exhaustive]
pub struct Problem {
    /// The status of the response.
    #[serde(skip)]
    pub status: StatusCode,
    /// The kind of the error, for programs.
    pub code: &'static str,
    /// The cause and the next step, for people.
    pub message: String,
    /// The application's own reason. Only the routes that have one describe it.
    #[serde(skip_serializing_if = "Option::is_none")]
    #[schemars(skip)]
    pub(crate) reason: Option<Box<ShownReason>>,
}

/// An application's reason as JSON, in which NaN and the infinities have become `null`.
#[derive(Clone, Debug, PartialEq, Eq, Serialize)]
#[serde(transparent)]
pub(crate) struct ShownReason {
    /// A `Value` could not hold a number of 128 bits.
    #[serde(serialize_with = "as_json")]
    text: String,
    #[serde(skip)]
    has_null_numbers: bool,
}

fn as_json<S: Serializer>(text: &str, serializer: S) -> Result<S::Ok, S::Error> {
    serde_json::from_str::<&RawValue>(text).map_err(S::Error::custom)?.serialize(serializer)
}

impl ShownReason {
    pub(crate) fn of(reason: &impl Serialize) -> serde_json::Result<Box<Self>> {
        Ok(Box::new(Self {
            text: serde_json::to_string(reason)?,
            has_null_numbers: !is_finite(reason),
        }))
    }
}

impl Problem {
    /// Creates an error response.
    pub fn new(status: StatusCode, code: &'static str, message: impl Into<String>) -> Self {
        Self { status, code, message: message.into(), reason: None }
    }

    /// Returns status 401, for a caller who is unknown.
    pub fn unauthenticated(message: impl Into<String>) -> Self {
        Self::new(StatusCode::UNAUTHORIZED, "unauthenticated", message)
    }

    /// Returns status 403, for a known caller who may not do this.
    pub fn forbidden(message: impl Into<String>) -> Self {
        Self::new(StatusCode::FORBIDDEN, "forbidden", message)
    }

    pub(crate) fn bad_request(message: impl Into<String>) -> Self {
        Self::new(StatusCode::BAD_REQUEST, "bad-request", message)
    }

    pub(crate) fn unavailable(message: impl Into<String>) -> Self {
        Self::new(StatusCode::SERVICE_UNAVAILABLE, "unavailable", message)
    }

    pub(crate) fn outcome_unknown(reason: impl fmt::Display) -> Self {
        let message = format!("retry with the same Idempotency-Key: {reason}");
        Self::new(StatusCode::SERVICE_UNAVAILABLE, "outcome-unknown", message).logged()
    }

    pub(crate) fn expired() -> Self {
        let message = "the workflow has ended, and its result has expired, so its outcome is unknown: do not start it again under another key";
        Self::new(StatusCode::GONE, "workflow-expired", message)
    }

    pub(crate) fn panicked() -> Self {
        let message =
            "the route has panicked, and sent no message: the server's log has the details";
        Self::new(StatusCode::INTERNAL_SERVER_ERROR, "internal", message)
    }

    /// Clients repeat a request after a status from 500 on, so a message that has committed must get another.
    pub(crate) fn handled(reason: impl fmt::Display) -> Self {
        let message = format!(
            "the message was handled, so do not send it again, but there is no reply: {reason}"
        );
        Self::new(StatusCode::NOT_ACCEPTABLE, "handled-without-reply", message).logged()
    }

    pub(crate) fn no_json(error: serde_json::Error) -> Self {
        let message = format!("the answer cannot be written as JSON: {error}");
        Self::new(StatusCode::INTERNAL_SERVER_ERROR, "internal", message).logged()
    }

    /// Logs a server error, but once a second at most, because every request fails during an outage.
    fn logged(self) -> Self {
        static LOGGED: Mutex<Option<Instant>> = Mutex::new(None);

        let mut logged = LOGGED.lock();
        let is_own_fault =
            self.status.is_server_error() || self.status == StatusCode::NOT_ACCEPTABLE;
        if is_own_fault && logged.is_none_or(|time| time.elapsed() >= Duration::from_secs(1)) {
            *logged = Some(Instant::now());
            tracing::warn!(
                error = self.message,
                "requests fail with status {}",
                self.status.as_u16()
            );
        }
        self
    }
}

/// Chooses the status, and logs a server error.
impl From<ActorError> for Problem {
    fn from(error: ActorError) -> Self {
        use Failure::*;
        let (status, code) = match &error {
            ActorError::Failed(InvalidRead { .. } | EmptyKey) => {
                (StatusCode::BAD_REQUEST, "bad-request")
            }
            ActorError::Failed(NoWorkflow) => (StatusCode::NOT_FOUND, "no-workflow"),
            ActorError::Failed(WorkflowEnded) => (StatusCode::CONFLICT, "workflow-ended"),
            ActorError::Failed(NotUpdatable { .. }) => (StatusCode::CONFLICT, "not-updatable"),
            ActorError::Failed(TooManySignals) => (StatusCode::CONFLICT, "too-many-signals"),
            ActorError::Failed(TooLarge { .. })
            | ActorError::Request(RequestError::TooLarge { .. }) => {
                (StatusCode::PAYLOAD_TOO_LARGE, "too-large")
            }
            ActorError::Failed(KeyReused | KeyOfOtherVersion | WorkflowKeyReused) => {
                (StatusCode::UNPROCESSABLE_ENTITY, "key-reused")
            }
            // Status 409 would have to carry the method's own `Err`.
            ActorError::Failed(NotApplicable { .. }) => {
                (StatusCode::UNPROCESSABLE_ENTITY, "not-applicable")
            }
            ActorError::Request(RequestError::ReadPanicked { .. }) => {
                let message = "a read has panicked: the server's log has the details";
                return Self::new(StatusCode::INTERNAL_SERVER_ERROR, "internal", message).logged();
            }
            ActorError::Request(RequestError::ReplyGone) => {
                return Self::handled(ErrorChain(&error));
            }
            ActorError::Request(_) if error.outcome() != Outcome::NotExecuted => {
                return Self::outcome_unknown(ErrorChain(&error));
            }
            // During a deploy, the answering replica may be older than this gateway.
            ActorError::Request(_)
            | ActorError::Failed(
                Overloaded { .. }
                | WorkflowBusy { .. }
                | TooManyUpdates
                | Paused { .. }
                | UnknownUpdate { .. }
                | NotActive { .. }
                | IndexNotReady { .. }
                | UnknownType { .. }
                | UnknownIndex { .. }
                | UnknownQuery { .. },
            ) => (StatusCode::SERVICE_UNAVAILABLE, "unavailable"),
            _ => (StatusCode::INTERNAL_SERVER_ERROR, "internal"),
        };

        Self::new(status, code, without_panic(ErrorChain(&error).to_string())).logged()
    }
}

/// Cuts off the text of a panic, which may have private data. Stored errors have it behind one of these words.
pub(crate) fn without_panic(text: String) -> String {
    const MARKS: [&str; 3] = ["panic: ", "panicked: ", "panicked with message "];

    match MARKS.into_iter().filter_map(|mark| text.find(mark)).min() {
        Some(start) => format!("{}panic: the server's log has the details", &text[..start]),
        None => text,
    }
}

impl IntoResponse for Problem {
    fn into_response(self) -> Response {
        let header = match self.status {
            StatusCode::UNAUTHORIZED => Some((WWW_AUTHENTICATE, "Bearer")),
            StatusCode::SERVICE_UNAVAILABLE => Some((RETRY_AFTER, "1")),
            _ => None,
        };
        let header = header.map(|(name, value)| [(name, HeaderValue::from_static(value))]);

        let has_null_numbers = self.reason.as_ref().is_some_and(|reason| reason.has_null_numbers);
        let warning = has_null_numbers.then_some([(NULL_NUMBERS, "true")]);
        (self.status, header, warning, Json(self)).into_response()
    }
}

impl fmt::Display for Problem {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(&self.message)
    }
}

impl std::error::Error for Problem {}
