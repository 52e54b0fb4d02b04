//! The errors of requests, replicas and in-process clusters, and the values that they carry.

mod callback;
mod primary_hint;
mod request_id;
mod stop;
mod storage;

pub(crate) use callback::called;
pub use primary_hint::PrimaryHint;
pub use request_id::RequestId;
pub use stop::Stop;
pub use storage::StorageError;

use crate::ConfigError;
use std::{error::Error, fmt, sync::Arc, time::Duration};
use vsr_core::{OpNumber, ReplicaId, StartError, StopReason};

/// Displays an error and all its sources on one line, as `error: source: source`.
///
/// Use it for a [`StorageError`] and for the errors of other libraries. The other errors of this crate
/// already include their cause in their message.
#[derive(Clone, Copy, Debug)]
pub struct ErrorChain<'e>(pub &'e dyn Error);

impl fmt::Display for ErrorChain<'_> {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{}", self.0)?;
        let mut next = self.0.source();
        while let Some(cause) = next {
            write!(f, ": {cause}")?;
            next = cause.source();
        }
        Ok(())
    }
}

/// Whether a request that returned an error may have been executed (protocol rule P8).
#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash)]
pub enum Outcome {
    /// The request was not executed, and never will be.
    NotExecuted,
    /// The request may have been executed, or may still be executed later.
    Unknown,
}

/// The reason why a request or a read failed.
///
/// [`outcome`](Self::outcome) returns whether the operation may have been executed, and
/// [`is_retryable`](Self::is_retryable) returns whether a retry is safe and may succeed.
///
/// ```
/// use vsr_replica::{Outcome, RequestError};
///
/// fn advice(error: &RequestError) -> String {
///     match (error.outcome(), error.primary_hint()) {
///         (Outcome::Unknown, _) => "resolve it: it may have been executed".into(),
///         (Outcome::NotExecuted, Some(hint)) => format!("retry at {}", hint.replica),
///         (Outcome::NotExecuted, None) if error.is_retryable() => "retry".into(),
///         (Outcome::NotExecuted, None) => format!("do not retry: {error}"),
///     }
/// }
/// let text = advice(&RequestError::TooLarge { bytes: 9, bytes_max: 8 });
/// assert_eq!(text, "do not retry: the operation has 9 bytes, but operation_bytes_max is 8");
/// ```
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
#[non_exhaustive]
pub enum RequestError {
    /// No reachable replica knew a primary before the deadline. The request was not executed.
    #[error("no primary within {waited:?}: a quorum of replicas cannot be reached{}", known(.hint))]
    NoPrimary {
        /// How long the request waited.
        waited: Duration,
        /// The last primary that the client knows, for callers that have another route to it.
        hint: Option<PrimaryHint>,
    },
    /// There was no capacity for the request before the deadline (immediately, for `try_submit`). The request
    /// was not executed.
    #[error("overloaded: no capacity for the request within {waited:?}; retry later")]
    Overloaded {
        /// How long the request waited.
        waited: Duration,
    },
    /// The encoded operation exceeds the group's size limit. It was not executed.
    #[error("the operation has {bytes} bytes, but operation_bytes_max is {bytes_max}")]
    TooLarge {
        /// The size of the encoded operation.
        bytes: usize,
        /// The limit `operation_bytes_max`.
        bytes_max: usize,
    },
    /// Replicas would be unable to decode the operation, because its type does not survive a serde round
    /// trip. The operation was not sent.
    #[error("replicas would be unable to decode {operation}, so it was not sent: {why}")]
    Unreadable {
        /// The type of the operation.
        operation: &'static str,
        /// The problem with the type, and how to fix it.
        why: String,
    },
    /// The client port of a replica cannot decode the operation or the query of a
    /// [`RemoteClient`](crate::RemoteClient), or does not know the query. It was not executed.
    #[error("the server rejected the request: {reason}")]
    Rejected {
        /// The cause, as the server describes it.
        reason: String,
    },
    /// A [`RemoteClient`](crate::RemoteClient) had no connection until the deadline, and a handshake was
    /// refused, for example because the secret has changed or the group was restored. The request was not
    /// executed.
    #[error("the client cannot reconnect: {reason}")]
    Refused {
        /// The address and the cause.
        reason: String,
    },
    /// The operation needs a [version](crate::StateMachine::introduced_in) of the state machine that did not
    /// become active before the deadline (immediately, for `try_submit`). Either some replica's binary does
    /// not support that version, or [`Config::hold_version`](crate::Config::hold_version) is set. The
    /// operation was not executed.
    #[error(
        "the operation needs version {needed} of the state machine, but the active version is {in_force}: upgrade the binaries of all replicas, and check that the version is not held"
    )]
    NotInForce {
        /// The version that the operation needs.
        needed: u32,
        /// The group's active version.
        in_force: u32,
    },
    /// The request was sent, but no reply arrived before the deadline. It may have been executed. Use
    /// [`Client::resolve`](crate::Client::resolve) to wait for the outcome.
    #[error("no reply within {waited:?}; whether the request was executed is unknown")]
    Deadline {
        /// How long the request waited.
        waited: Duration,
        /// The id to pass to `resolve` on the client that sent the request. For a request of a callback or
        /// of `try_submit_to`, pass it to [`Handle::resolve`](crate::Handle::resolve).
        request: RequestId,
    },
    /// No reply arrived before the deadline, and a replica that may have received the request has failed. The
    /// request may have been executed. Use [`Client::resolve`](crate::Client::resolve) to wait for the
    /// outcome.
    #[error(
        "no reply within {waited:?}, and {replica} has stopped: {reason}; whether the request was executed is unknown"
    )]
    ReplicaFailed {
        /// How long the request waited.
        waited: Duration,
        /// The id of the request, as in [`Deadline`](Self::Deadline).
        request: RequestId,
        /// The replica that failed.
        replica: ReplicaId,
        /// Why the replica failed.
        reason: Arc<str>,
    },
    /// The client's session was evicted while the request was in flight. The request may have been executed.
    #[error("the session was evicted; whether the request was executed is unknown")]
    SessionEvicted,
    /// The request was executed, but its reply is no longer stored.
    #[error("the request was executed, but its reply is no longer stored")]
    ReplyGone,
    /// The group has a different operation under this request's number. This is a bug in the client library:
    /// please report it.
    #[error(
        "the group has a different operation under this request's number: this is a bug, please report it"
    )]
    Conflict,
    /// No reachable replica caught up with the state that the read requires before the deadline. The read was
    /// not executed.
    #[error("no reachable replica caught up far enough to serve the read within {waited:?}{}", known(.hint))]
    Behind {
        /// How long the read waited.
        waited: Duration,
        /// The last primary that the client knows. The primary is the first replica to reach that state.
        hint: Option<PrimaryHint>,
    },
    /// The closure of a read panicked. The replica keeps running, because a read cannot change its state. A remote
    /// query of an actor also fails with this if its replica has gone away while it ran.
    #[error("the read panicked: {reason}")]
    ReadPanicked {
        /// The panic message.
        reason: String,
    },
    /// The reply cannot be decoded as the type that the client expects.
    #[error("the reply cannot be decoded: {0}")]
    Reply(crate::PayloadError),
    /// [`Client::resolve`](crate::Client::resolve) was given the request of another client.
    #[error(
        "{request} is unknown here: only the client that sent a request, or a clone of it, can resolve it"
    )]
    Foreign {
        /// The id that was passed to `resolve`.
        request: RequestId,
    },
    /// [`Client::resolve`](crate::Client::resolve) was given a request that a ticket, or another call to
    /// `resolve`, is already waiting for.
    #[error("{request} is already awaited by another caller, which will receive the reply")]
    Awaited {
        /// The id that was passed to `resolve`.
        request: RequestId,
    },
    /// [`Client::resolve`](crate::Client::resolve) was given a request whose outcome is no longer stored,
    /// because too many later requests have failed.
    #[error("the outcome of {request} is no longer stored: too many later requests have failed")]
    Forgotten {
        /// The id that was passed to `resolve`.
        request: RequestId,
    },
    /// All replicas that the client knows have stopped permanently.
    #[error("all replicas that this client knows have stopped")]
    Stopped {
        /// Whether the request may have been executed.
        outcome: Outcome,
    },
    /// A workflow has queued an update, but its reply could not be read in time. It may have been accepted.
    #[error(
        "the workflow has queued the update, but its reply has not come in time: repeat it only with the same idempotency key"
    )]
    UpdateUnanswered,
    /// The replica has no code that takes its messages to other replicas, or a reply to a
    /// [`Custom`](crate::ReplyTo::Custom) request. The request was not executed.
    #[error("the replica has no `{hook}`: {}", how_to_connect(hook))]
    #[non_exhaustive]
    MissingHook {
        /// The name of the missing method: `send_vsr` or `send_reply`.
        hook: &'static str,
    },
    /// A request that was submitted [as the primary](crate::Context::as_primary) had no reply when the role ended. If
    /// it is executed, then before all requests of later primaries.
    #[error("the replica has ceased to be the primary before the request was answered")]
    #[non_exhaustive]
    RoleEnded {
        /// Whether the request may have been executed.
        outcome: Outcome,
    },
    /// A workflow was started, but its result could not be read. It may still be running.
    #[error(
        "the workflow was started, but its result could not be read: {reason}. Ask again with the same key, and not with a new one"
    )]
    WorkflowUnanswered {
        /// The error of the read.
        reason: String,
    },
}

fn how_to_connect(hook: &str) -> &'static str {
    if hook == "send_vsr" {
        "its messages to other replicas are dropped. Give it a transport with `ReplicaBuilder::transport`, or override `VsrServer::send_vsr` and start it with `ReplicaBuilder::server`"
    } else {
        "the reply to a `ReplyTo::Custom` would be dropped. Override `VsrServer::send_reply` and start it with `ReplicaBuilder::server` or `Cluster::servers`, or call `ReplicaBuilder::replies`"
    }
}

impl From<crate::PayloadError> for RequestError {
    fn from(error: crate::PayloadError) -> Self {
        Self::Reply(error)
    }
}

impl RequestError {
    pub(crate) const NO_SEND_VSR: Self = Self::MissingHook { hook: "send_vsr" };
    pub(crate) const NO_SEND_REPLY: Self = Self::MissingHook { hook: "send_reply" };

    /// Returns whether the request may have been executed.
    #[must_use]
    pub fn outcome(&self) -> Outcome {
        match self {
            Self::NoPrimary { .. }
            | Self::Overloaded { .. }
            | Self::TooLarge { .. }
            | Self::Unreadable { .. }
            | Self::Rejected { .. }
            | Self::Refused { .. }
            | Self::NotInForce { .. }
            | Self::Behind { .. }
            | Self::MissingHook { .. }
            | Self::ReadPanicked { .. } => Outcome::NotExecuted,
            Self::Deadline { .. }
            | Self::ReplicaFailed { .. }
            | Self::SessionEvicted
            | Self::ReplyGone
            | Self::Conflict
            | Self::Reply(_)
            | Self::Foreign { .. }
            | Self::Awaited { .. }
            | Self::UpdateUnanswered
            | Self::WorkflowUnanswered { .. }
            | Self::Forgotten { .. } => Outcome::Unknown,
            Self::Stopped { outcome } | Self::RoleEnded { outcome } => *outcome,
        }
    }

    /// Returns the id to pass to [`Client::resolve`](crate::Client::resolve), if the outcome may still become
    /// known.
    ///
    /// ```
    /// # use vsr_replica::{Client, RequestError, StateMachine};
    /// async fn patiently<M>(client: &Client<M>, operation: M::Operation) -> Result<M::Reply, RequestError>
    /// where
    ///     M: StateMachine,
    /// {
    ///     let mut result = client.request(operation).await;
    ///     while let Some(request) = result.as_ref().err().and_then(RequestError::request) {
    ///         result = client.resolve(request).await;
    ///     }
    ///     result
    /// }
    /// ```
    #[must_use]
    pub fn request(&self) -> Option<RequestId> {
        match self {
            Self::Deadline { request, .. } | Self::ReplicaFailed { request, .. } => Some(*request),
            _ => None,
        }
    }

    /// Returns the last primary that the client knew, for callers that have their own route to other
    /// replicas. The primary may have changed since, or may be the replica that is unreachable.
    #[must_use]
    pub fn primary_hint(&self) -> Option<PrimaryHint> {
        match self {
            Self::NoPrimary { hint, .. } | Self::Behind { hint, .. } => *hint,
            _ => None,
        }
    }

    /// Returns `true` if submitting the operation again may succeed and cannot execute it twice.
    #[must_use]
    pub fn is_retryable(&self) -> bool {
        matches!(
            self,
            Self::NoPrimary { .. }
                | Self::Overloaded { .. }
                | Self::Behind { .. }
                | Self::RoleEnded { outcome: Outcome::NotExecuted }
        )
    }
}

fn known(hint: &Option<PrimaryHint>) -> String {
    hint.map(|hint| format!("; the last primary known is {hint}")).unwrap_or_default()
}

/// The reason why a replica failed to start or has stopped.
#[derive(Clone, Debug, thiserror::Error)]
#[non_exhaustive]
pub enum ReplicaError {
    /// The configuration is invalid.
    #[error("the configuration is not valid: {0}")]
    Config(ConfigError),
    /// The protocol core refused to start.
    #[error("the replica cannot start: {0}")]
    Start(StartError),
    /// The storage failed.
    #[error("the storage failed: {}", ErrorChain(.0))]
    Storage(StorageError),
    /// The protocol stopped the replica, for example because it was removed from the group or its state
    /// diverged.
    #[error("the replica stopped: {0}")]
    Fenced(StopReason),
    /// The state machine panicked on a committed operation, or could not decode it. The replica's state is
    /// discarded.
    ///
    /// After a restart the replica replays the same operation, so the fix is a binary that can apply it.
    #[error("poisoned at {op}: {reason}")]
    Poisoned {
        /// The op number of the operation.
        op: OpNumber,
        /// The panic message or the decoding error.
        reason: String,
    },
    /// Another callback panicked or failed.
    #[error("{callback} failed: {reason}")]
    Callback {
        /// The name of the method.
        callback: &'static str,
        /// The panic message or the error.
        reason: String,
    },
    /// The primary has no thread left for the handlers of its actors. A restart of the process helps.
    #[error("the handlers cannot run: {reason}")]
    #[non_exhaustive]
    Handlers {
        /// The cause.
        reason: String,
    },
    /// The `VsrServer`'s `init` returned an error. [`Stop::Normal`] means that the `VsrServer` had nothing to do, and any
    /// other value is a failure.
    #[error("init refused to start: {stop}")]
    Init {
        /// The value that `init` returned.
        stop: Stop,
    },
    /// The `VsrServer`'s `init` timed out, and its future was dropped.
    #[error("init timed out after {after:?}: make it faster, or raise `init_timeout`")]
    InitTimedOut {
        /// The value of [`Config::init_timeout`](crate::Config::init_timeout).
        after: Duration,
    },
    /// A callback stopped the `VsrServer` with [`Stop::Failed`].
    #[error("the actor stopped: {reason}")]
    Stopped {
        /// The reason that the callback gave.
        reason: String,
    },
    /// A setting was changed after the replica had joined its group.
    #[error(transparent)]
    AlreadyRunning(#[from] AlreadyRunning),
    /// The state machine uses a type with values that cannot be decoded again, so storing them would lose
    /// data.
    #[error("the state machine has a type that cannot be stored: {reason}")]
    Unfit {
        /// The type, the problem and how to fix it.
        reason: String,
    },
    /// An internal assertion of this library failed. Please report it.
    #[error("an internal assertion failed, please report it: {reason}")]
    Bug {
        /// The message of the assertion.
        reason: String,
    },
    /// The replica's task was aborted: by [`Cluster::crash`](crate::Cluster::crash), because the last handle
    /// was dropped, or because the runtime shut down.
    #[error("the replica's task was aborted")]
    Aborted,
}

impl From<ConfigError> for ReplicaError {
    fn from(error: ConfigError) -> Self {
        Self::Config(error)
    }
}

impl From<StartError> for ReplicaError {
    fn from(error: StartError) -> Self {
        Self::Start(error)
    }
}

impl From<StorageError> for ReplicaError {
    fn from(error: StorageError) -> Self {
        Self::Storage(error)
    }
}

impl From<StopReason> for ReplicaError {
    fn from(error: StopReason) -> Self {
        Self::Fenced(error)
    }
}

/// Lets the factory of a [`Supervisor`](crate::Supervisor) return a [`ClusterError`].
impl From<ClusterError> for ReplicaError {
    fn from(error: ClusterError) -> Self {
        match error {
            ClusterError::Replica { error, .. } => error,
            ClusterError::Config(error) => Self::Config(error),
            other => Self::Callback { callback: "factory", reason: other.to_string() },
        }
    }
}

/// The reason why a method of a [`Cluster`](crate::Cluster) failed.
#[derive(Clone, Debug, thiserror::Error)]
#[non_exhaustive]
pub enum ClusterError {
    /// The cluster has no replica with this id.
    #[error("there is no {id} in this cluster")]
    NoSuchReplica {
        /// The requested id.
        id: ReplicaId,
    },
    /// The replica is not running.
    #[error("{id} is not running")]
    NotRunning {
        /// The id of the replica.
        id: ReplicaId,
    },
    /// The replica is running, but the method requires it to be stopped.
    #[error("{id} is running: crash it first")]
    Running {
        /// The id of the replica.
        id: ReplicaId,
    },
    /// A replica failed to start, or failed later.
    #[error("{id} failed: {error}")]
    Replica {
        /// The id of the replica.
        id: ReplicaId,
        /// Why the replica failed.
        error: ReplicaError,
    },
    /// The configuration is invalid.
    #[error("the configuration is not valid: {0}")]
    Config(ConfigError),
    /// A reconfiguration (membership change) failed.
    #[error("the reconfiguration failed: {0}")]
    Change(vsr_core::ChangeError),
    /// No primary was found before the timeout.
    #[error("no primary within {waited:?}: {replicas}")]
    NoPrimary {
        /// How long the call waited.
        waited: Duration,
        /// The status of each replica.
        replicas: String,
    },
    /// The running replicas did not reach the same state before the timeout.
    #[error("the replicas have not converged within {waited:?}: {replicas}")]
    NotConverged {
        /// How long the call waited.
        waited: Duration,
        /// The status of each replica.
        replicas: String,
    },
}

impl From<ConfigError> for ClusterError {
    fn from(error: ConfigError) -> Self {
        Self::Config(error)
    }
}

/// The replica has already joined its group, so the setting can no longer be changed.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
#[error("cannot set {what}: the replica has already joined its group")]
pub struct AlreadyRunning {
    pub(crate) what: &'static str,
}
