//! Errors as HTTP responses.

use axum::{
    Json,
    http::{
        HeaderValue, StatusCode,
        header::{RETRY_AFTER, WWW_AUTHENTICATE},
    },
    response::{IntoResponse, Response},
};
use schemars::JsonSchema;
use serde::Serialize;
use std::{
    fmt,
    sync::{Mutex, PoisonError},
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
}

impl Problem {
    /// Creates an error response.
    pub fn new(status: StatusCode, code: &'static str, message: impl Into<String>) -> Self {
        Self { status, code, message: message.into() }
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

    pub(crate) fn no_json(error: serde_json::Error) -> Self {
        let message = format!("the request was handled, but its answer cannot be written as JSON: {error}");
        Self::new(StatusCode::INTERNAL_SERVER_ERROR, "internal", message).logged()
    }

    /// Logs a server error, but once a second at most, because every request fails during an outage.
    fn logged(self) -> Self {
        static LOGGED: Mutex<Option<Instant>> = Mutex::new(None);
        let mut logged = LOGGED.lock().unwrap_or_else(PoisonError::into_inner);
        if self.status.is_server_error() && logged.is_none_or(|at| at.elapsed() >= Duration::from_secs(1)) {
            *logged = Some(Instant::now());
            tracing::warn!(error = self.message, "requests fail with status {}", self.status.as_u16());
        }
        self
    }
}

/// Chooses the status, and logs a server error.
impl From<ActorError> for Problem {
    fn from(error: ActorError) -> Self {
        use Failure::*;
        let (status, code) = match &error {
            ActorError::Failed(InvalidRead { .. } | EmptyKey) => (StatusCode::BAD_REQUEST, "bad-request"),
            ActorError::Failed(NoWorkflow) => (StatusCode::NOT_FOUND, "no-workflow"),
            ActorError::Failed(WorkflowEnded) => (StatusCode::CONFLICT, "workflow-ended"),
            ActorError::Failed(TooManySignals) => (StatusCode::CONFLICT, "too-many-signals"),
            ActorError::Failed(TooLarge { .. }) | ActorError::Request(RequestError::TooLarge { .. }) => {
                (StatusCode::PAYLOAD_TOO_LARGE, "too-large")
            }
            ActorError::Failed(KeyReused | WorkflowKeyReused) => {
                (StatusCode::UNPROCESSABLE_ENTITY, "key-reused")
            }
            ActorError::Request(RequestError::ReadPanicked { .. }) => {
                return Self::new(
                    StatusCode::INTERNAL_SERVER_ERROR,
                    "internal",
                    "a read has panicked: the server's log has the details",
                )
                .logged();
            }
            ActorError::Request(_) if error.outcome() != Outcome::NotExecuted => {
                let message = format!("retry with the same Idempotency-Key: {}", ErrorChain(&error));
                return Self::new(StatusCode::SERVICE_UNAVAILABLE, "outcome-unknown", message).logged();
            }
            // During a deploy, the answering replica may be older than this gateway.
            ActorError::Request(_)
            | ActorError::Failed(
                Overloaded { .. }
                | NotActive { .. }
                | IndexNotReady { .. }
                | UnknownType { .. }
                | UnknownIndex { .. }
                | UnknownQuery { .. },
            ) => (StatusCode::SERVICE_UNAVAILABLE, "unavailable"),
            _ => (StatusCode::INTERNAL_SERVER_ERROR, "internal"),
        };
        Self::new(status, code, ErrorChain(&error).to_string()).logged()
    }
}

impl IntoResponse for Problem {
    fn into_response(self) -> Response {
        let header = match self.status {
            StatusCode::UNAUTHORIZED => Some((WWW_AUTHENTICATE, "Bearer")),
            StatusCode::SERVICE_UNAVAILABLE => Some((RETRY_AFTER, "1")),
            _ => None,
        };
        (self.status, header.map(|(name, value)| [(name, HeaderValue::from_static(value))]), Json(self))
            .into_response()
    }
}

impl fmt::Display for Problem {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(&self.message)
    }
}

impl std::error::Error for Problem {}
