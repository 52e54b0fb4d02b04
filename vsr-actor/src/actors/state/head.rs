//! The small part of the state: limits, counters, the queue, dead letters and effects.

use super::{
    DeadLetter, Envelope,
    effects::{EffectStatus, EffectTable, PendingEffect},
    history::History,
    sorted::SortedMap,
};
#[cfg(feature = "inject")]
use crate::actors::inject::{self, Bug};
use crate::{
    Commit,
    actors::{ActorId, ActorLimits, Encoded, Position, operation::Command},
};
use smol_str::SmolStr;

/// The most characters of a failure that are stored.
const REASON_CHARS_MAX: usize = 1000;

/// All of it is bounded, so the primary's handlers work on a copy.
#[derive(Clone, Debug, Default)]
pub(in crate::actors) struct Head {
    pub(in crate::actors) limits: ActorLimits,
    /// The active version.
    pub(in crate::actors) version: u32,
    pub(in crate::actors) history: History,
    pub(in crate::actors) last_tick: u64,
    /// Counts the messages that were handled, including those that failed.
    pub(in crate::actors) handled: u64,
    pub(in crate::actors) failed: u64,
    pub(in crate::actors) queue: SortedMap<u64, Envelope>,
    /// The size of the queued messages.
    pub(in crate::actors) queue_bytes: u64,
    pub(in crate::actors) dead_letters: SortedMap<u64, DeadLetter>,
    pub(in crate::actors) effects: EffectTable,
}

impl Head {
    /// Starts an operation or a tick.
    pub(in crate::actors) fn begin(&mut self, commit: &Commit) {
        self.version = commit.version;
        if self.history.advance(commit) {
            // The original group may have run these effects, or may still be running beside this copy.
            self.effects.set_held(true);
            #[cfg(feature = "inject")]
            if inject::has(Bug::RunAfterRestore) {
                self.effects.set_held(false);
            }
        }
    }

    /// Whether deliveries wait for an operator, because another dead letter would not fit.
    pub(in crate::actors) fn is_paused(&self) -> bool {
        self.dead_letters.len() > self.limits.dead_letters_max
    }

    pub(in crate::actors) fn enqueue(&mut self, envelope: Envelope) {
        self.queue_bytes += envelope.message.len() as u64;
        self.queue.insert(self.queue.last().map_or(0, |(number, _)| number + 1), envelope);
    }

    pub(in crate::actors) fn dequeue(&mut self) -> Option<Envelope> {
        let (_, envelope) = self.queue.pop_first()?;
        self.queue_bytes -= envelope.message.len() as u64;
        Some(envelope)
    }

    /// Keeps a message that has just failed. Its id is the number of failures so far.
    pub(in crate::actors) fn add_dead_letter(&mut self, envelope: Envelope, reason: &str, timestamp: u64) {
        let (Envelope { to, from, message, writer }, id) = (envelope, self.failed);
        let reason = shortened(reason).into();
        self.dead_letters.insert(id, DeadLetter { id, to, from, message, reason, timestamp, writer });
    }

    pub(in crate::actors) fn add_effect(
        &mut self,
        actor: ActorId,
        name: SmolStr,
        effect: Encoded,
        writer: u32,
    ) {
        let id = self.history.next_position();
        self.effects.insert(PendingEffect { id, actor, effect, status: EffectStatus::Active, name, writer });
    }

    /// Executes a command of an effect runner or an operator, and returns how many items it has affected.
    /// `message` is the result of an effect, or empty.
    pub(in crate::actors) fn command(&mut self, command: &Command, message: &[u8], writer: u32) -> u64 {
        match command {
            Command::Call { .. } | Command::Claim => {}
            Command::FinishEffect { id, type_name } => {
                return self.finish_effect(*id, type_name, message, writer);
            }
            Command::FailEffect { id, reason } => self.effects.fail(*id, shortened(reason).into()),
            Command::ResumeEffects => self.effects.set_held(false),
            Command::RetryEffects(id) => return self.effects.retry(*id),
            Command::DiscardEffects(id) => return self.effects.discard(*id),
            Command::RetryDeadLetters(id) => return self.take_dead_letters(*id, Self::enqueue),
            Command::DiscardDeadLetters(id) => return self.take_dead_letters(*id, |_, _| ()),
            Command::SetLimits(limits) => self.limits = **limits,
        }
        0
    }

    /// Removes an effect, and queues its result. A second result finds no effect, and is dropped.
    fn finish_effect(&mut self, id: Position, type_name: &str, message: &[u8], writer: u32) -> u64 {
        let message = (!message.is_empty()).then(|| Encoded(message.into()));
        let is_pending = self.effects.pending.get(&id).is_some_and(|it| it.actor.type_name == type_name);
        #[cfg(feature = "inject")]
        if !is_pending
            && inject::has(Bug::DeliverSecondResult)
            && let Some(message) = message
        {
            let to = ActorId { key: "late".into(), type_name: type_name.into() };
            self.enqueue(Envelope { to, from: None, message, writer });
            return 0;
        }
        let Some(effect) = is_pending.then(|| self.effects.remove(id)).flatten() else { return 0 };
        if let Some(message) = message {
            self.enqueue(Envelope { to: effect.actor, from: None, message, writer });
        }
        1
    }

    /// Removes one dead letter or all, and returns their number.
    fn take_dead_letters(&mut self, id: Option<u64>, then: fn(&mut Self, Envelope)) -> u64 {
        let before = self.dead_letters.len();
        while let Some(DeadLetter { to, from, message, writer, .. }) = match id {
            Some(id) => self.dead_letters.remove(&id),
            None => self.dead_letters.pop_first().map(|(_, letter)| letter),
        } {
            then(self, Envelope { to, from, message, writer });
        }
        before - self.dead_letters.len()
    }
}

pub(in crate::actors) fn shortened(reason: &str) -> &str {
    reason.char_indices().nth(REASON_CHARS_MAX).map_or(reason, |(end, _)| &reason[..end])
}
