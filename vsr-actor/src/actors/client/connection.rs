//! Hides whether the group is reached through a local or a remote client, and which types it has.

use crate::{
    Client, PayloadError, RemoteClient, RequestError, TraceContext,
    actors::{
        handler::{
            type_list::{ActorTypes, find},
            types::Find,
        },
        machine::Actors,
        model::{
            Actor, ActorError, Failure, caller::Caller, command::Command, losses::decode_received,
            value::decode,
        },
        spans::{self, HAS_OPENTELEMETRY, call::CallSpan},
        wire::{
            operation::{CheckedCommand, ReplyBytes},
            read::{Read, ReadAnswer},
        },
    },
};
use async_trait::async_trait;
use bytes::Bytes;
use serde::{Serialize, de::DeserializeOwned};
use std::{pin::Pin, sync::Arc, time::Duration};
use tokio::runtime::Handle as Runtime;
use vsr_core::OpNumber;
use vsr_replica::internal::{ClientInternals, util::Timers};

#[async_trait]
pub(in crate::actors) trait GroupClient: Send + Sync {
    /// Commits a command with its encoded message, and returns the encoded reply.
    async fn execute(&self, command: Command, message: Bytes) -> Result<ReplyBytes, ActorError>;

    /// Like [`execute`](Self::execute), without running the application's code.
    async fn submit(&self, request: CheckedCommand) -> Result<ReplyBytes, ActorError>;

    /// Runs a linearizable read.
    async fn read(&self, read: Read) -> Result<ReadAnswer, ActorError>;

    /// Waits until any replica has applied an operation after `op`, and returns its last one.
    async fn applied_after(&self, op: OpNumber) -> Result<OpNumber, RequestError>;

    /// Returns an op-number that covers every reply and read so far.
    fn seen(&self) -> OpNumber;

    fn with_deadline(&self, deadline: Duration) -> Arc<dyn GroupClient>;

    fn deadline(&self) -> Duration;

    fn with_trace(&self, trace: TraceContext) -> Arc<dyn GroupClient>;

    /// Returns the runtime on which the client's own tasks run.
    fn runtime(&self) -> &Runtime;

    /// Whether the group has a higher version than this client.
    fn is_outdated(&self) -> bool;
}

impl dyn GroupClient {
    /// Returns timers for a caller's future, which may be polled on a thread without a runtime.
    pub(in crate::actors) fn timers(&self) -> Timers {
        Timers(self.runtime().clone())
    }

    /// Decodes a reply, an event or a state of the actor type `A`.
    #[inline]
    pub(in crate::actors) fn decode<A: Actor, T: Serialize + DeserializeOwned>(
        &self,
        bytes: &[u8],
    ) -> Result<T, PayloadError> {
        // An older client cannot know what later versions have removed, so it must not take that for a rename.
        decode_received(bytes, A::MIGRATION)
            .or_else(|error| if self.is_outdated() { decode(bytes) } else { Err(error) })
    }
}

macro_rules! connection {
    ($client:ident, $may_be_older:literal) => {
        #[async_trait]
        impl<T: ActorTypes, const VERSION: u32> GroupClient for $client<Actors<T, VERSION>> {
            async fn execute(
                &self,
                command: Command,
                message: Bytes,
            ) -> Result<ReplyBytes, ActorError> {
                let caller = || Caller::with(VERSION, self.active_version());
                let first = caller();
                let copy = ($may_be_older && first != Caller::Older)
                    .then(|| (command.clone(), message.clone()));

                let span = span_of(&command, &message, || self.own_trace(), find::<T>);

                // Decoding the message here keeps one that no replica could decode out of the log.
                let request =
                    CheckedCommand::new(command, message, find::<T>)?.sent_by(first, find::<T>)?;
                let result = match span {
                    Some(span) => Box::pin(submit_within(span, self, request)).await,
                    None => self.request(request.into()).await?.0.result.map_err(Into::into),
                };

                match (result, copy) {
                    // The client has only now learnt of a version that may have removed a field.
                    (
                        Err(ActorError::Failed(Failure::Unencodable { .. })),
                        Some((command, message)),
                    ) if caller() != first => self.execute(command, message).await,
                    (result, _) => result,
                }
            }

            async fn submit(&self, request: CheckedCommand) -> Result<ReplyBytes, ActorError> {
                Ok(self.request(request.into()).await?.0.result?)
            }

            async fn read(&self, read: Read) -> Result<ReadAnswer, ActorError> {
                Ok(self.query_off_task(read).await?.0?)
            }

            async fn applied_after(&self, op: OpNumber) -> Result<OpNumber, RequestError> {
                self.query_once_applied(op.next(), Read::Nothing).await
            }

            fn seen(&self) -> OpNumber {
                self.last_seen()
            }

            fn with_deadline(&self, deadline: Duration) -> Arc<dyn GroupClient> {
                Arc::new(Self::with_deadline(self, deadline))
            }

            fn deadline(&self) -> Duration {
                self.own_deadline()
            }

            fn with_trace(&self, trace: TraceContext) -> Arc<dyn GroupClient> {
                Arc::new(Self::with_trace(self, trace))
            }

            fn is_outdated(&self) -> bool {
                Caller::with(VERSION, self.active_version()) == Caller::Older
            }

            fn runtime(&self) -> &Runtime {
                ClientInternals::runtime(self)
            }
        }
    };
}

connection!(Client, false);
connection!(RemoteClient, true);

/// Returns the span of a call to an actor, if a layer exports it.
#[inline]
fn span_of(
    command: &Command,
    message: &[u8],
    own_trace: impl FnOnce() -> Option<TraceContext>,
    find: Find,
) -> Option<CallSpan> {
    match command {
        Command::Call { to, .. } if HAS_OPENTELEMETRY && spans::are_wanted() => {
            CallSpan::begin(to, own_trace(), || find(&to.type_name).ok()?.method_of(message))
        }
        _ => None,
    }
}

async fn submit_within(
    span: CallSpan,
    client: &dyn GroupClient,
    request: CheckedCommand,
) -> Result<ReplyBytes, ActorError> {
    let client = client.with_trace(span.trace());
    span.around(client.submit(request)).await
}

/// Returns whether trying again later can succeed.
pub(in crate::actors) fn is_temporary(error: &ActorError) -> bool {
    use RequestError::*;
    matches!(
        error,
        ActorError::Request(
            NoPrimary { .. }
                | Overloaded { .. }
                | Behind { .. }
                | Deadline { .. }
                | ReplicaFailed { .. }
                | NotInForce { .. }
                | SessionEvicted
                | ReplyGone
        )
    )
}

/// Wakes a task when the group has committed something.
pub(in crate::actors) struct Commits {
    connection: Arc<dyn GroupClient>,
    seen: OpNumber,
    /// Outlives a cancelled `next`, so that a frequent timeout causes no new reads.
    waiting: Option<Waiting>,
}

type Waiting = Pin<Box<dyn Future<Output = Result<OpNumber, RequestError>> + Send>>;

/// The pause after an error.
pub(in crate::actors) const RETRY_DELAY: Duration = Duration::from_millis(100);

/// A task that follows the state reads it at most this often, so that a busy group is read in batches.
pub(in crate::actors) const READ_INTERVAL: Duration = Duration::from_millis(2);

impl Commits {
    pub(in crate::actors) fn new(connection: Arc<dyn GroupClient>) -> Self {
        Self { connection, seen: OpNumber(0), waiting: None }
    }

    /// Returns once there may be a commit that the last call did not cover. Cancel safe.
    pub(in crate::actors) async fn next(&mut self) {
        let waiting = self.waiting.get_or_insert_with(|| {
            let connection = self.connection.clone();
            let seen = self.seen;
            Box::pin(async move { connection.applied_after(seen).await })
        });
        let applied = waiting.await;
        self.waiting = None;

        match applied {
            Ok(op) => self.seen = op,
            // The caller's next read reports the error, if it lasts.
            Err(_) => self.connection.timers().sleep(RETRY_DELAY).await,
        }
    }
}

pub(in crate::actors) fn wrong_answer() -> ActorError {
    PayloadError { wanted: "the answer to a read", why: "it answers another kind of read".into() }
        .into()
}
