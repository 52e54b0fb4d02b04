//! Takes the results of effects.

use super::{
    RESULT_BYTES,
    engine::{DELIVERY_TIME, Engine},
    request::Unanswered,
};
use crate::{
    actors::{
        handler::{failed::guarded, sites},
        model::{
            ActorId, Encoded, Failure, Position,
            command::{Command, Completion, EARLY_RESULT},
            limits::at_most,
            outputs::Output,
        },
        results::{Step, wire::take},
    },
    guard::Code,
};

impl Engine<'_> {
    /// Ends the effects of a batch, up to the first whose message is refused. Returns how many were pending.
    pub(super) fn finish_effects(&mut self, mut batch: &[u8]) -> Result<u64, Unanswered> {
        let is_over = self.budget.timer(DELIVERY_TIME);
        let deliveries = self.fork.head.limits.deliveries_per_request;
        let mut finished = 0;

        while !batch.is_empty() {
            let Completion { id, type_name, message } =
                take(&mut batch).map_err(Failure::unencodable::<Command>)?;
            self.check_completion(type_name, message)?;
            let command = Command::FinishEffect { id, type_name: type_name.into() };
            finished += self.emit(&Step::Command(command, message));

            // As behind a request of its own, so that a batch needs no more room in the queue.
            if !batch.is_empty() && self.fork.buffers.result.len() < RESULT_BYTES && !is_over() {
                self.resume_waiting(deliveries, &is_over).map_err(Unanswered::Unread)?;
                self.deliver_queued(deliveries, &is_over).map_err(Unanswered::Unread)?;
            }
        }
        Ok(finished)
    }

    /// Ends an effect, and keeps its result until `version` is active. Returns 1 if it was pending.
    pub(super) fn finish_early(
        &mut self,
        id: Position,
        version: u32,
        message: &[u8],
    ) -> Result<u64, Failure> {
        // The stored result waits for this binary's version.
        if version <= self.commit.version || version > self.fork.binary.version {
            return Err(Failure::not_applicable(format!(
                "this primary does not wait for version {version}"
            )));
        }

        let head = &self.fork.head;
        let Some(effect) = head.effects.pending.get(&id).cloned() else { return Ok(0) };
        let type_name = effect.actor.type_name.clone();
        if head.effects.is_full(&(type_name.clone(), EARLY_RESULT.into()), head.limits.effects_max)
        {
            return Err(Failure::overloaded("effects_max"));
        }
        self.check_completion(&type_name, message)?;

        let result = Output::Effect(EARLY_RESULT.into(), Encoded(message.into()));
        self.emit(&Step::Visited((&effect.actor).into()));
        self.emit_outputs(&[result], effect.progress.trace);
        Ok(self.emit(&Step::Command(Command::FinishEffect { id, type_name }, &[])))
    }

    /// Checks the size of the message with an effect's result, and that it can be decoded.
    pub(super) fn check_completion(
        &mut self,
        type_name: &str,
        message: &[u8],
    ) -> Result<(), Failure> {
        if message.is_empty() {
            return Ok(());
        }

        // A workflow's message has only the library's types, and its values were checked against the limit.
        let receiver = (self.fork.binary.find)(type_name)?;
        if receiver.is_workflow {
            return Ok(());
        }

        // The message often contains the effect, so it may be twice as large.
        let bytes_max = self.fork.head.limits.message_bytes_max;
        if message.len() as u64 > 2 * bytes_max {
            return at_most("message_bytes_max", message.len() as u64, bytes_max);
        }

        // It is stored as this binary's, although a newer one may have sent it.
        let any = ActorId { key: "".into(), type_name: type_name.into() };
        let site = sites::of_message(Code::Message, &any, message);
        guarded(site, || (receiver.decode_message)(message).map(drop))
            .map_err(|failed| self.refusal(failed, &any))
    }
}
