//! Numbers the operations that the code creates, and queues them for the journal or refuses them.

use super::{
    history::{Record, Signature},
    inferred::{StandIn, UndoAction},
    message::{Rehash, SagaMessage},
    operations::{Operation, Operations, Start, StepCode},
};
use crate::{
    actors::{
        model::{ActorId, Encoded},
        workflow_data::{
            control::Command,
            journal::{Details, Kind, Label},
            terms::Terms,
        },
        workflows::WorkflowError,
    },
    util::mix,
};
use std::mem;

/// The most operations that may wait for their place in the journal. It bounds the memory of a loop that never awaits.
const UNJOURNALLED_MAX: usize = 250_000;

/// In format 1, the numbers of refused operations start here.
const FIRST_REFUSED: u32 = 1 << 31;

/// An operation that has its numbers, from which its command is made.
pub(in crate::actors::workflows) struct Ticket {
    pub(in crate::actors::workflows) id: u32,
    pub(in crate::actors::workflows) number: u64,
    pub(in crate::actors::workflows) code: Option<StepCode>,
    pub(in crate::actors::workflows) input: Option<(Encoded, Rehash)>,
    pub(in crate::actors::workflows) message: Option<SagaMessage>,
    pub(in crate::actors::workflows) stand_in: StandIn,
    terms: Option<Terms>,
    signature: Signature,
    refusal: Option<WorkflowError>,
    /// The same operation in an earlier run of this undo action, if that must not be repeated.
    done_before: Option<Record>,
}

impl Operations {
    /// Returns the error of all new operations outside of undo actions.
    pub(super) fn refusal(&self) -> Option<WorkflowError> {
        if self.is_cancelled || self.has_aborted() {
            Some(WorkflowError::Cancelled)
        } else {
            self.full.clone()
        }
    }

    /// Numbers the next operation. [`start`](Self::start) must follow.
    pub(in crate::actors::workflows) fn prepare(&mut self, mut signature: Signature) -> Ticket {
        if !self.format.records_details() {
            signature.hash = None;
        }
        let refusal =
            self.refusal().filter(|_| !self.is_undoing() && !signature.kind.is_bookkeeping());
        self.refusals += u32::from(refusal.is_some());

        let mut ticket = Ticket {
            id: self.next_id,
            number: 0,
            code: None,
            input: None,
            message: None,
            stand_in: || None,
            terms: None,
            signature,
            refusal,
            done_before: None,
        };
        if !self.format.withholds_refused() && ticket.refusal.is_some() {
            return Ticket { id: FIRST_REFUSED + self.refusals, ..ticket };
        }

        self.next_id += 1;
        match self.inferred.resume(&ticket.signature) {
            Some((record, is_kept)) => {
                ticket.number = record.number;
                ticket.done_before = is_kept.then_some(record);
            }
            None => ticket.number = self.next_number(&ticket.signature),
        }
        ticket
    }

    /// Like [`prepare`](Self::prepare), for a saga. A repeat and an undo action bring their own number.
    pub(in crate::actors::workflows) fn prepare_declared(
        &mut self,
        signature: Signature,
        terms: Terms,
        number: Option<u64>,
    ) -> Ticket {
        let id = self.next_id;
        self.next_id += 1;
        Ticket {
            id,
            number: number.unwrap_or_else(|| self.next_number(&signature)),
            code: None,
            input: None,
            message: None,
            stand_in: || None,
            refusal: self.refusal().filter(|_| !self.is_undoing() && !terms.is_repeat()),
            terms: Some(terms),
            signature,
            done_before: None,
        }
    }

    /// Whether the code has created an operation or an undo action.
    pub(super) fn has_begun(&self) -> bool {
        self.next_id > 0 || self.inferred.has_actions()
    }

    /// After a restore, other operations may come in another order. That must not change a key, so only equal
    /// operations are counted.
    fn next_number(&mut self, signature: &Signature) -> u64 {
        // In a saga, the key of an undo action follows from the number of its call.
        let is_numbered_call = signature.kind == Kind::Call && self.is_saga();
        if !matches!(signature.kind, Kind::Step | Kind::Child) && !is_numbered_call {
            return 0;
        }

        let is_plain_step = signature.kind == Kind::Step && signature.hash.is_none();
        let scope = match self.inferred.current_action() {
            None => 0,
            // Without an input, only its action tells one refund from another.
            Some(action) if is_plain_step => action as u64 + 1,
            Some(_) => 1,
        };
        let count = self.counts.entry((scope, signature.clone())).or_default();
        let number = (scope << 32) | *count;
        *count += 1;

        // The top bit keeps hashed numbers apart from counted ones.
        signature.hash.map_or(number, |hash| mix(mix(hash) ^ number) | (1 << 63))
    }

    /// Creates an operation. The caller keeps the ticket, because dropping its closure may drop other operations.
    pub(in crate::actors::workflows) fn start(
        &mut self,
        ticket: &Ticket,
        command: Command,
        value_type: &'static str,
    ) {
        let waiting = self.starts.len() + self.withheld.len();
        assert!(
            waiting < UNJOURNALLED_MAX,
            "the code has started {waiting} operations at once, which no journal holds: look for a loop without an await"
        );

        let Signature { kind, name, hash } = ticket.signature.clone();
        let id = ticket.id;
        if kind.has_effect() {
            let child = match &command {
                Command::Send(to, _) if kind == Kind::Child => Some(to.clone()),
                _ => None,
            };
            self.remember(ticket, child, value_type);
        }

        // A retried undo action must not double its work.
        if let Some(Record { outcome: Some(outcome), .. }) = &ticket.done_before {
            return self.outcomes.insert(id, self.arrival, outcome.clone());
        }

        let label = Label { id, kind, name, is_undo: self.is_undoing() && !kind.is_bookkeeping() };
        let (input, rehash) = ticket.input.clone().unzip();
        let mut details =
            Details { number: ticket.number, hash, random_numbers: self.random_numbers, input };
        let message = ticket.message.clone();
        if let Some(message) = &message {
            message.record_in(&mut details);
        }

        let start = Start { label, command, details, rehash, message, terms: ticket.terms.clone() };
        match ticket.refusal.clone() {
            Some(error) => self.refuse(start, error),
            None => self.enqueue(start, ticket.code.clone(), true),
        }
    }

    fn remember(&mut self, ticket: &Ticket, child: Option<ActorId>, value_type: &'static str) {
        let earlier = ticket.done_before.as_ref();
        let record = Record {
            signature: ticket.signature.clone(),
            number: ticket.number,
            child,
            is_undo: self.is_undoing(),
            has_tied_action: false,
            has_committed: false,
            is_repeatable: earlier
                .map_or(ticket.signature.kind == Kind::Step, |record| record.is_repeatable),
            outcome: earlier.and_then(|record| record.outcome.clone()),
            issued_at: 0,
            created_at: self.moment,
            first_polled_at: None,
            dropped_at: None,
            clues: self.inferred.clues(value_type, ticket.stand_in, earlier.is_some()),
        };
        self.history.insert(ticket.id, record);
    }

    fn enqueue(&mut self, start: Start, code: Option<StepCode>, is_wanted: bool) {
        let label = start.label.clone();
        self.open.insert(
            label.id,
            Operation {
                label,
                code,
                is_binding: start.is_binding(),
                is_issued: false,
                is_wanted,
                is_stopped: false,
            },
        );
        self.starts.push_back(start);
    }

    /// Creates an operation of the library, which has no outcome.
    pub(in crate::actors::workflows) fn note(&mut self, kind: Kind, command: Command) {
        let ticket = self.prepare(Signature::unnamed(kind));
        self.start(&ticket, command, "");
        self.open.remove(&ticket.id);
    }

    pub(in crate::actors::workflows) fn commit(&mut self) -> Vec<UndoAction> {
        self.is_committed = true;
        self.is_cancelled = false;
        if self.format.records_commits() {
            self.note(Kind::Commit, Command::Commit);
        }

        self.committed_before = self.next_id;
        self.send_withheld(|_, _| true);
        self.inferred.take_actions()
    }

    fn refuse(&mut self, start: Start, error: WorkflowError) {
        self.refused.insert(start.label.id, error);
        if start.label.kind.is_message() && self.format.withholds_refused() && !self.is_saga() {
            self.withheld.insert(start.label.id, start);
        }
    }

    /// Refuses the chosen operations that the journal does not have yet. Returns them, to be dropped without the lock.
    pub(super) fn withdraw(
        &mut self,
        is_chosen: impl Fn(Kind) -> bool,
        error: &WorkflowError,
    ) -> Vec<Operation> {
        let mut withdrawn = Vec::new();
        for start in mem::take(&mut self.starts) {
            let id = start.label.id;
            if !start.can_be_withdrawn() || !is_chosen(start.label.kind) {
                self.starts.push_back(start);
                continue;
            }

            self.stops.remove(&id);
            let operation = self.open.remove(&id);
            if self.format.withholds_refused() {
                self.refusals += u32::from(start.label.kind.has_effect());
                self.refuse(start, error.clone());
                if operation.as_ref().is_none_or(|operation| !operation.is_wanted) {
                    self.refused.remove(&id);
                }
            }
            withdrawn.extend(operation);
        }
        withdrawn
    }

    /// The function has succeeded or committed, in the belief that the messages which it has dropped are on their way.
    pub(super) fn send_withheld(&mut self, is_chosen: impl Fn(u32, &Record) -> bool) {
        for (id, start) in mem::take(&mut self.withheld) {
            if is_chosen(id, &self.history[&id]) && self.history[&id].dropped_at.is_some() {
                self.enqueue(start, None, false);
            } else {
                self.withheld.insert(id, start);
            }
        }
    }
}
