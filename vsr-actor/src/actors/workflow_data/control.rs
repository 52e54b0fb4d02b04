//! The library's own messages to a workflow's actor, and the effects that the actor requests.
//!
//! A workflow of format 1 uses none of the optional fields and later variants, because 0.1.3 may have to read them.

use super::{
    error::WorkflowError,
    journal::{Attempts, Details, Label, Outcome, take},
    lost_run::LossNotice,
    question::Doubt,
    state_change::StoredState,
    terms::{Role, Terms},
};
use crate::actors::model::{
    ActorId, Encoded, Failure,
    value::{append, encode},
};
use serde::{Deserialize, Serialize, de::IgnoredAny};

/// A workflow of format 2 that starts or awaits a child.
#[derive(Clone, Copy, Debug, Serialize, Deserialize)]
pub struct Parent {
    pub(in crate::actors) waiter: Waiter,
    /// The seed for a new child.
    pub(in crate::actors) seed: u64,
    /// Whether an operator has accepted a result that another parent may have undone.
    pub(in crate::actors) accepts_undone: bool,
    /// The role of the child, if the parent is a saga.
    #[serde(default, skip_serializing_if = "is_default")]
    pub(in crate::actors) role: Option<Role>,
    /// The operation that has started that saga. A start that is queued in a backup leads to a child that is held too.
    #[serde(default, skip_serializing_if = "is_default")]
    pub(in crate::actors) start_op: Option<u64>,
}

/// The messages that the library sends to a workflow of any type.
#[derive(Deserialize)]
pub(in crate::actors) enum LibraryMessage {
    StartChild(IgnoredAny, IgnoredAny),
    StartFor(IgnoredAny, Parent),
    Internal(Control),
}

/// An operation that waits for an outcome.
#[derive(Clone, Copy, Debug, PartialEq, Serialize, Deserialize)]
pub struct Waiter {
    /// A random number, which keeps late outcomes from a later workflow with the same key.
    pub(in crate::actors) run: u64,
    pub(in crate::actors) id: u32,
}

#[derive(Debug, Serialize, Deserialize)]
pub(in crate::actors) enum Control {
    /// The result of a turn, or why the code cannot continue.
    Decided {
        run: u64,
        turn: u64,
        decision: Result<Box<Decision>, String>,
    },
    Done(Waiter, Outcome, Attempts),
    /// The code no longer leads to this step, for this reason.
    StepStuck(Waiter, String),
    /// Follows a call.
    Replied(Waiter),
    CancelChild(Waiter),
    Wake,
    /// Like `Done`, for a step that may run only once.
    DoneOnce(Waiter, Outcome, Attempts),
    /// Like `StepStuck`, for a step that has had no attempt.
    UntriedStepStuck(Waiter, String),
    /// Like `Replied`, if the actor has neither changed nor emitted anything.
    RepliedUnchanged(Waiter),
    /// This operation cannot continue by itself.
    Blocked(Waiter, Obstacle),
    /// A reply for which the journal had no room. It is a dead letter until there is.
    Overflow(Waiter, Outcome),
    /// Like `Done`, for a child that has failed after its commit.
    FailedAfterCommit(Waiter, WorkflowError),
    /// Like `CancelChild`, for a parent that keeps waiting if it may not cancel the child.
    CancelOwnChild(Waiter),
    /// A child has refused its start.
    NotStarted(Waiter, Failure),
    /// The parent with this run undoes its work, which may include that of the receiver.
    Undone {
        by: u64,
    },
    /// Becomes a dead letter with this reason.
    Undelivered(String),
    /// Like `Done` after one successful attempt, with what the code does next.
    DoneAhead(Waiter, Encoded, Lookahead, Box<Decision>),
    /// Like `Done`, for a child that is a saga, and so has left nothing standing.
    SagaFailed(Waiter, WorkflowError),
    /// This step was not attempted, because it is from before a restore.
    Held(Waiter),
    /// Follows the start of a child whose parent may have run it before a restore.
    MayHaveRun,
    /// The `Decided` or `DoneAhead` of a saga in bincode, which costs far less than named fields.
    Packed(Encoded),
    /// What the archive has recorded under this workflow's key after the cut of a restore.
    Lost(Box<LossNotice>),
    /// Follows the start of a child whose parent catches up with its lost run.
    CatchUp {
        doubt: Option<String>,
    },
}

/// What a step's job has assumed when it took the next turn: the length of the journal before the step's result, the time
/// of that result in milliseconds, and the limits.
#[derive(Clone, Copy, Debug, Serialize, Deserialize)]
pub(in crate::actors) struct Lookahead(
    pub(in crate::actors) u64,
    pub(in crate::actors) u64,
    pub(in crate::actors) TurnLimits,
);

/// The `batch`, the `places` and the `bytes_max` of a [`Turn`].
pub(in crate::actors) type TurnLimits = [u64; 3];

/// Lets a step's job take the next turn. It has an offset, and the journal from there on.
#[derive(PartialEq, Serialize, Deserialize)]
pub(in crate::actors) struct NextTurn(
    pub(in crate::actors) u64,
    pub(in crate::actors) Encoded,
    pub(in crate::actors) TurnLimits,
);

impl NextTurn {
    pub(in crate::actors) fn journal_length(&self) -> u64 {
        let Self(from, entries, _) = self;
        from + entries.len() as u64
    }
}

const NEEDS_FORMAT_7: &str = "a saga needs format 7, which begins with the next version of the actors: raise that, and deploy it";

/// Stands for the number of an operation if the turn itself is blocked.
pub(in crate::actors) const TURN_ID: u32 = u32::MAX;

/// Why an operation is blocked. It is stored, so a new variant comes last.
#[derive(Clone, Debug, PartialEq, Serialize, Deserialize)]
pub(in crate::actors) enum Obstacle {
    /// The effect of a step or a turn is gone, for this reason.
    NoEffect(String),
    /// A step has succeeded with a result that cannot be encoded.
    Unencodable(String),
    /// A step has succeeded with a result of this size, which is too large for a message.
    LargeResult(u64),
    /// The same, if it is too large for the rest of the journal.
    NoRoom(u64),
    /// See [`Control::Overflow`].
    DeadLetter,
    /// Another parent has undone its work after this child. The message asks for the result anyway.
    UndoneChild(Encoded),
    /// Too many parents await this child. The message asks again.
    CrowdedChild(Encoded),
}

impl Obstacle {
    /// Whether a retry accepts a risk that only a person can judge.
    pub(in crate::actors) fn needs_decision(&self) -> bool {
        matches!(self, Self::UndoneChild(_))
    }
}

fn is_default<T: Default + PartialEq>(value: &T) -> bool {
    *value == T::default()
}

#[derive(Debug, Default, Serialize, Deserialize)]
pub(in crate::actors) struct Decision {
    pub(in crate::actors) stops: Vec<u32>,
    pub(in crate::actors) starts: Vec<(Label, Command)>,
    pub(in crate::actors) has_more: bool,
    /// The length of the journal that the code has seen.
    #[serde(default, skip_serializing_if = "is_default")]
    pub(in crate::actors) seen: u64,
    /// By the numbers of the starts, in their order.
    #[serde(default, skip_serializing_if = "is_default")]
    pub(in crate::actors) details: Vec<(u32, Details)>,
    /// Whether the code may see an error if a start is impossible. Otherwise the workflow becomes stuck.
    #[serde(default, skip_serializing_if = "is_default")]
    pub(in crate::actors) accepts_refusal: bool,
    /// A commit takes effect at once, although its entry may wait behind other starts.
    #[serde(default, skip_serializing_if = "is_default")]
    pub(in crate::actors) is_committed: bool,
    /// Whether it fails behind work that cannot be undone, although it has not committed.
    #[serde(default, skip_serializing_if = "is_default")]
    pub(in crate::actors) has_final_work: bool,
    /// The stops of children whose results decide about an undo action.
    #[serde(default, skip_serializing_if = "is_default")]
    pub(in crate::actors) tied_children: Vec<u32>,
    #[serde(default, skip_serializing_if = "is_default")]
    pub(in crate::actors) leftovers: Leftovers,
    /// `None` unless the code or an update has used it.
    #[serde(default, skip_serializing_if = "is_default")]
    pub(in crate::actors) state: Option<Result<StoredState, Failure>>,
    /// Whether the function has returned, and with which error, unless the workflow ends with this decision.
    #[serde(default, skip_serializing_if = "is_default")]
    pub(in crate::actors) has_returned: bool,
    #[serde(default, skip_serializing_if = "is_default")]
    pub(in crate::actors) cause: Option<WorkflowError>,

    // The rest needs format 7 of the actors.
    /// The starts of calls that have an undo action tied to them.
    #[serde(default, skip_serializing_if = "is_default")]
    pub(in crate::actors) tied_calls: Vec<u32>,
    /// Whether it fails beside a step without a tied action, which was given up or dropped.
    #[serde(default, skip_serializing_if = "is_default")]
    pub(in crate::actors) has_loose_step: bool,
    /// It travels only in [`Control::Packed`].
    #[serde(skip)]
    pub(in crate::actors) saga: Option<SagaDecision>,
}

/// The contents of [`Control::Packed`].
#[derive(Serialize, Deserialize)]
enum Packed {
    Decided(u64, u64, #[serde(with = "AllFields")] Decision),
    DoneAhead(Waiter, Encoded, Lookahead, #[serde(with = "AllFields")] Decision),
}

/// Bincode cannot leave out a field that has its default.
#[derive(Serialize, Deserialize)]
#[serde(remote = "Decision")]
struct AllFields {
    stops: Vec<u32>,
    starts: Vec<(Label, Command)>,
    has_more: bool,
    seen: u64,
    details: Vec<(u32, Details)>,
    is_committed: bool,
    leftovers: Leftovers,
    state: Option<Result<StoredState, Failure>>,
    has_returned: bool,
    cause: Option<WorkflowError>,
    saga: Option<SagaDecision>,

    // Only plain workflows have these.
    #[serde(skip)]
    accepts_refusal: bool,
    #[serde(skip)]
    has_final_work: bool,
    #[serde(skip)]
    tied_children: Vec<u32>,
    #[serde(skip)]
    tied_calls: Vec<u32>,
    #[serde(skip)]
    has_loose_step: bool,
}

#[derive(Debug, Serialize, Deserialize)]
pub(in crate::actors) struct SagaDecision {
    /// By the numbers of the starts, in their order.
    pub(in crate::actors) terms: Vec<(u32, Terms)>,
    /// Whether it has aborted with operations that the journal does not have yet.
    pub(in crate::actors) withdraws: bool,
    /// The result for [`Turn::check`].
    pub(in crate::actors) checked: Option<Result<Encoded, String>>,
}

impl Decision {
    /// Leaves out what release 0.1.4 cannot read, unless the group's format has sagas.
    pub(in crate::actors) fn for_format(self, has_sagas: bool) -> Result<Self, String> {
        match self.saga {
            _ if has_sagas => Ok(self),
            Some(_) => Err(NEEDS_FORMAT_7.into()),
            None => Ok(Self { tied_calls: Vec::new(), has_loose_step: false, ..self }),
        }
    }

    pub(in crate::actors) fn ends(&self) -> bool {
        matches!(self.starts.last(), Some((_, Command::End(_))))
    }
}

/// What the code has not dealt with at its end.
#[derive(Clone, Debug, Default, PartialEq, Serialize, Deserialize)]
pub(in crate::actors) struct Leftovers {
    /// It has taken this many of the first signals, apart from the skipped ones.
    pub(in crate::actors) signals_read: usize,
    pub(in crate::actors) signals_skipped: Vec<usize>,
    /// Describes the calls and children that it has never awaited, and that were refused.
    pub(in crate::actors) refused: Option<String>,
}

#[derive(Clone, Debug, Serialize, Deserialize)]
pub(in crate::actors) enum Command {
    /// Has the number from which the step's key is made.
    Step(u64),
    /// A call, a message or the start of a child.
    Send(ActorId, Encoded),
    /// In milliseconds: from now, and since the Unix epoch.
    Sleep(u64),
    SleepUntil(u64),
    Refused(Failure),
    End(Outcome),
    /// Ends the workflow until an operator retries it.
    AwaitOperator(WorkflowError),
    /// The same, if the operator must decide whether a retry is right.
    AskOperator(WorkflowError),
    Commit,
    Refusal(u32, String),
    Ask(Box<Doubt>),
}

/// Asks for the next [`Decision`].
#[derive(Serialize, Deserialize)]
pub(in crate::actors) struct Turn {
    pub(in crate::actors) run: u64,
    pub(in crate::actors) turn: u64,
    /// The journal from this offset on, so that the runner seldom has to read it.
    pub(in crate::actors) from: u64,
    pub(in crate::actors) entries: Encoded,
    /// The most starts and the most stops of the decision.
    pub(in crate::actors) batch: u64,
    /// How many more steps, calls and children may be in flight.
    pub(in crate::actors) places: u64,
    /// The size of the largest value.
    pub(in crate::actors) bytes_max: u64,
    #[serde(default, skip_serializing_if = "is_default")]
    pub(in crate::actors) is_format_2: bool,
    /// Whether the journal had no room for the first start of the last decision.
    #[serde(default, skip_serializing_if = "is_default")]
    pub(in crate::actors) lacks_room: bool,
    /// A question, and the value that an operator has stated for it.
    #[serde(default, skip_serializing_if = "is_default")]
    pub(in crate::actors) check: Option<(u32, Encoded)>,
    /// See [`Progress::seen`](super::stored::Progress::seen).
    #[serde(default, skip_serializing_if = "is_default")]
    pub(in crate::actors) seen: u64,
}

/// Asks for an attempt at a step.
#[derive(Serialize, Deserialize)]
pub(in crate::actors) struct Step {
    pub(in crate::actors) operation: Waiter,
    pub(in crate::actors) key: String,
    pub(in crate::actors) bytes_max: u64,
    #[serde(default, skip_serializing_if = "is_default")]
    pub(in crate::actors) is_format_2: bool,
    /// Whether an earlier effect of this step may have had an attempt.
    #[serde(default, skip_serializing_if = "is_default")]
    pub(in crate::actors) is_repeat: bool,
    #[serde(default, skip_serializing_if = "is_default")]
    pub(in crate::actors) is_undo: bool,
    #[serde(default, skip_serializing_if = "is_default")]
    pub(in crate::actors) next: Option<NextTurn>,
    /// Only in a saga: when the receiver may forget the key, in milliseconds since the Unix epoch.
    #[serde(default, skip_serializing_if = "is_default")]
    pub(in crate::actors) expiry: Option<u64>,
    #[serde(default, skip_serializing_if = "is_default")]
    pub(in crate::actors) undoes: Option<String>,
}

/// Encodes one of this module's own values.
pub(in crate::actors) fn encoded(value: &impl Serialize) -> Encoded {
    Encoded(bytes_of(value).into())
}

fn bytes_of(value: &impl Serialize) -> Vec<u8> {
    let mut bytes = Vec::with_capacity(384);
    encode(value, &mut bytes).expect("these types can always be encoded");
    bytes
}

impl Control {
    pub(in crate::actors) fn into_message(self) -> Encoded {
        Encoded(self.into_bytes().into())
    }

    pub(in crate::actors) fn into_bytes(self) -> Vec<u8> {
        /// This variant of `WorkflowMessage`. Only the name of a variant is stored.
        #[derive(Serialize)]
        enum Sent {
            Internal(Control),
        }

        bytes_of(&Sent::Internal(self.packed()))
    }

    fn packed(self) -> Self {
        let packed = match self {
            Self::Decided { run, turn, decision: Ok(decision) } if decision.saga.is_some() => {
                Packed::Decided(run, turn, *decision)
            }
            Self::DoneAhead(step, value, ahead, decision) if decision.saga.is_some() => {
                Packed::DoneAhead(step, value, ahead, *decision)
            }
            other => return other,
        };

        let mut bytes = Vec::with_capacity(192);
        append(&packed, &mut bytes);
        Self::Packed(Encoded(bytes.into()))
    }

    pub(in crate::actors) fn unpacked(self) -> Result<Self, Failure> {
        let Self::Packed(bytes) = self else { return Ok(self) };
        match take(&mut &bytes[..])
            .map_err(|error| Failure::unencodable::<Self>(error.to_string()))?
        {
            Packed::Decided(run, turn, decision) => {
                Ok(Self::Decided { run, turn, decision: Ok(Box::new(decision)) })
            }
            Packed::DoneAhead(step, value, ahead, decision) => {
                Ok(Self::DoneAhead(step, value, ahead, Box::new(decision)))
            }
        }
    }
}
