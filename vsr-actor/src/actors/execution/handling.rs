//! Runs the handler of one message, and decides whether its changes count.

use super::{
    SpeculativeState,
    capacity::{Stopped, check_call, check_delivery, is_new_work},
    engine::Engine,
};
#[cfg(feature = "inject")]
use crate::actors::handler::journal;
use crate::{
    TraceContext,
    actors::{
        handler::{
            failed::Failed,
            types::{Call, Delivery, Source},
        },
        model::{
            ActorId, Failure,
            error::DISK_RESERVE,
            outputs::{Fired, Outputs},
            workflow::TURN,
        },
        results::Step,
        state::{record::ActorRecord, waiting::Cause},
    },
    guard,
    util::mix,
};

/// A message for a handler.
pub(super) struct Message<'a> {
    pub(super) to: &'a ActorId,
    pub(super) from: Option<&'a ActorId>,
    pub(super) bytes: &'a [u8],
    pub(super) trace: Option<TraceContext>,
    pub(super) timer: Option<Fired>,
    /// The step that removes it from where it is stored.
    pub(super) removal: Option<&'a Step<'a>>,
}

impl Engine<'_> {
    /// Runs a handler on `record`, which replaces the bytes `old`. Records all that it did, or nothing.
    pub(super) fn handle(
        &mut self,
        message: Message<'_>,
        old: Option<&[u8]>,
        mut record: ActorRecord<'_>,
        source: Source<'_>,
    ) -> Result<(), Stopped> {
        let mut outputs = std::mem::take(&mut self.fork.buffers.outputs);
        outputs.trace = message.trace;

        self.forget_culprit();
        let is_request = matches!(source, Source::Caller(..));
        let handled = match self.run_handler(&message, &mut record, source, &mut outputs) {
            Ok(()) => self.check_room(&message, old, &outputs, is_request),
            Err(failed) => Err(Stopped::Failed(failed)),
        };
        #[cfg(feature = "inject")]
        self.note_in_journal(&message, &record, &outputs, &handled);

        match &handled {
            Ok(()) => {
                self.remove_message(&message, old);
                self.emit(&Step::Handled(message.to.into()));
                self.emit_changes(message.to, old, record, &outputs);
            }
            Err(Stopped::Failed(_)) => {
                // A failed message is removed too, or it would be delivered again without end.
                self.remove_message(&message, old);
                self.emit(&Step::Failed(message.to.into()));
            }
            Err(Stopped::Waits(_)) => {}
        }

        // An index that hangs fails no message, and so must not pause any.
        if self.budget.has_culprits
            && (matches!(handled, Err(Stopped::Failed(_))) || outputs.culprit.is_some())
        {
            self.strike_culprit(message.to, outputs.culprit.as_deref().unwrap_or(message.bytes));
        }
        self.note_refusal();
        outputs.clear();
        self.fork.buffers.outputs = outputs;
        handled
    }

    /// Runs the application's code. Its changes stay in `record` and `outputs`.
    #[inline]
    fn run_handler(
        &self,
        message: &Message<'_>,
        record: &mut ActorRecord<'_>,
        source: Source<'_>,
        outputs: &mut Outputs,
    ) -> Result<(), Failed> {
        let SpeculativeState { head, binary, catalog, versions, .. } = &*self.fork;
        let actor_type = (binary.find)(&message.to.type_name)?;

        let call = Call {
            commit: self.commit,
            actor: message.to,
            sender: message.from,
            limits: &head.limits,
            find: Some(binary.find),
            seed: (self.commit.seed ^ mix(head.handled + 1)).into(),
            writer: Some(binary.version),
            has_format_6: head.has_format_6,
            sagas: head.sagas.as_ref(),
            are_turns_held: actor_type.is_workflow && head.effects.is_held(TURN),
            position: head.history.head(),
            timer: message.timer,
            outputs,
        };
        let declared = &catalog.types[actor_type.name];
        let delivery = Delivery {
            message: message.bytes,
            versions: *versions,
            source,
            indexes: &declared.indexes,
        };

        self.budget.timing(&declared.handler_time, || (actor_type.handle)(call, record, delivery))
    }

    /// Checks that there is room for a handler's outputs. A stored message may wait for room,
    /// but a request is refused.
    #[inline]
    fn check_room(
        &self,
        message: &Message<'_>,
        old: Option<&[u8]>,
        outputs: &Outputs,
        is_request: bool,
    ) -> Result<(), Stopped> {
        let head = &self.fork.head;
        let actor = message.to;
        if !is_request {
            if outputs.is_held {
                return Err(Stopped::Waits(Cause::SagaHold));
            }
            let is_queued = message.timer.is_none();
            let may_wait = self.committed.is_nearly_full && !is_queued && head.sagas.is_some();
            if may_wait && is_new_work(head, actor, old, outputs, false, true) {
                return Err(Stopped::Waits(Cause::DiskSpace));
            }
            return check_delivery(head, actor, &outputs.list, is_queued);
        }

        if self.committed.is_nearly_full
            && is_new_work(head, actor, old, outputs, self.has_new_key, false)
        {
            return Err(Stopped::Failed(Failure::overloaded(DISK_RESERVE).into()));
        }
        if outputs.borrows_key {
            self.check_room_for_late_reply().map_err(|failure| Stopped::Failed(failure.into()))?;
        }
        check_call(head, actor, &outputs.list, !self.budget.holds_deliveries)
            .map_err(|failure| Stopped::Failed(failure.into()))
    }

    /// Tells the tests' journal how a handler has ended, unless it will run again.
    #[cfg(feature = "inject")]
    fn note_in_journal(
        &self,
        message: &Message<'_>,
        record: &ActorRecord<'_>,
        outputs: &Outputs,
        handled: &Result<(), Stopped>,
    ) {
        let failed = match handled {
            Ok(()) => None,
            Err(Stopped::Failed(failed)) => Some(failed),
            Err(Stopped::Waits(_)) => return,
        };
        let position = self.fork.head.history.head();
        journal::handled(message.to, message.from, outputs, failed, position, Some(record.state));
    }

    #[inline]
    fn remove_message(&mut self, message: &Message<'_>, old: Option<&[u8]>) {
        if let Some(step) = message.removal {
            self.emit_move(step, message.to, old);
        }
    }

    /// An index that is refused fails no message. The work must still end, or the next timeout would discard it.
    pub(super) fn note_refusal(&mut self) {
        self.fork.has_met_culprit |= self.budget.is_stepwise && guard::take_refusal();
    }
}
