//! An operation of a saga without its types, which can be started more than once.

use crate::actors::{
    model::{ActorId, Encoded, Failure},
    workflow_data::{
        control::{Command, Parent, Waiter},
        terms::{Role, Terms},
    },
    workflows::{
        Pending, WorkflowError,
        describing::{child_seed, sending},
        replay::{LoadedWorkflow, MessageType, Rehash, SagaMessage, Signature, StepCode},
    },
};
use std::{fmt, sync::Arc};

/// Stripe may forget a key after 24 hours.
const KEY_LIFETIME: u64 = 23 * 3600 * 1000;

/// The largest message of a call, or input of a child, that the journal keeps. A larger one leaves only a fingerprint.
const SHOWN_BYTES_MAX: usize = 1024;

/// Makes a value from its bytes in the journal.
type Read<T> = Box<dyn Fn(Encoded, &LoadedWorkflow) -> T + Send + Sync>;

pub(super) enum Receiver {
    Step(StepCode, Rehash),
    Actor(ActorId, MessageType),
    /// The function makes its start from its input.
    Child(ActorId, fn(&Encoded, Parent) -> Result<Encoded, Failure>, MessageType),
}

/// Times are in milliseconds.
pub struct Work<T> {
    pub(super) signature: Signature,
    receiver: Receiver,
    input: Result<Encoded, Failure>,
    pub(super) deadline: Option<u64>,
    pub(super) key_lifetime: u64,
    pub(super) is_always_done: bool,
    pub(super) read: Read<T>,
}

/// Work whose answer says whether it was done.
pub(super) type Decisive<T> = Work<Result<T, WorkflowError>>;

impl<T: 'static> Work<T> {
    pub(super) fn new(
        signature: Signature,
        receiver: Receiver,
        input: Result<Encoded, Failure>,
        read: Read<T>,
    ) -> Self {
        Self {
            signature,
            receiver,
            input,
            deadline: None,
            key_lifetime: KEY_LIFETIME,
            is_always_done: false,
            read,
        }
    }

    pub(super) fn map<U>(self, convert: impl Fn(T) -> U + Send + Sync + 'static) -> Work<U> {
        let Self { signature, receiver, input, deadline, key_lifetime, is_always_done, read } =
            self;
        let read: Read<U> = Box::new(move |value, workflow| convert(read(value, workflow)));
        Work { signature, receiver, input, deadline, key_lifetime, is_always_done, read }
    }

    pub(super) fn terms(&self, role: Role) -> Terms {
        Terms {
            role,
            is_caught: false,
            has_void: false,
            deadline: self.deadline,
            key_lifetime: self.key_lifetime,
            first_requested_at: None,
            undoes: None,
            undone_key: None,
        }
    }

    /// Without a `number`, its key follows from its name and its input.
    pub(super) fn start(
        &self,
        workflow: &Arc<LoadedWorkflow>,
        terms: Terms,
        number: Option<u64>,
    ) -> Pending<Encoded> {
        let role = terms.role;
        let mut ticket =
            workflow.lock_for_code().prepare_declared(self.signature.clone(), terms, number);
        if self.is_always_done {
            workflow.lock().note_always_done(ticket.id);
        }

        let command = match (&self.receiver, self.input.clone()) {
            (_, Err(failure)) => Command::Refused(failure),
            (Receiver::Step(code, rehash), Ok(input)) => {
                ticket.code = Some(code.clone());
                ticket.input = Some((input, *rehash));
                Command::Step(ticket.number)
            }
            (Receiver::Actor(to, of_type), Ok(message)) => {
                ticket.message = Some(recorded(&message, *of_type, true));
                sending(to.clone(), Ok(message))
            }
            (Receiver::Child(to, start_for, of_type), Ok(input)) => {
                // A batch must not fill its journal with what each child has too.
                ticket.message = Some(recorded(&input, *of_type, role != Role::Independent));
                let parent = Parent {
                    waiter: Waiter { run: workflow.origin.run, id: ticket.id },
                    seed: child_seed(workflow.seed.unwrap_or_default(), to, ticket.number),
                    accepts_undone: false,
                    role: Some(role),
                    start_op: Some(workflow.start_op),
                };
                sending(to.clone(), start_for(&input, parent))
            }
        };
        Pending::start(workflow, &ticket, command, |value, _| value)
    }
}

fn recorded(value: &Encoded, of_type: MessageType, may_keep: bool) -> SagaMessage {
    SagaMessage {
        value: value.clone(),
        of_type,
        is_kept: may_keep && value.len() <= SHOWN_BYTES_MAX,
    }
}

impl<T: 'static> Decisive<T> {
    pub(super) fn without_value(self) -> Decisive<()> {
        self.map(|answer| answer.map(drop))
    }
}

impl<T> fmt::Debug for Work<T> {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{}", self.signature)
    }
}

/// Makes an undo action from the value of its operation, or a void from the key.
pub(super) struct Action<T>(pub(super) Box<dyn FnOnce(T) -> Decisive<()> + Send>);

impl<T> fmt::Debug for Action<T> {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str("Action")
    }
}
