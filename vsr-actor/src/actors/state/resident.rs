//! The small part of the state: limits, counters, the queue, waiting actors, dead letters and effects.

use super::{
    DeadLetter, Envelope,
    effects::{EffectProgress, EffectStatus, EffectTable, PendingEffect},
    erasures::Erasures,
    history::History,
    indexes::{Indexes, Migration},
    last_restore::{Archived, LastRestore},
    pauses::{Pauses, Strike},
    sagas::SagaTable,
    sorted::SortedMap,
    versions::{Versions, Writer},
    waiting::{Cause, Waiting},
};
use crate::{
    Commit, TraceContext,
    actors::model::{
        ActorFormat, ActorId, ActorLimits, DiskLimits, Encoded, Position,
        bugs::Bug,
        command::Command,
        limits::{OVERFLOW_FACTOR, nanoseconds},
        workflow::WorkflowCounts,
    },
};
use smol_str::SmolStr;
use std::{collections::BTreeMap, sync::Arc};

/// The most characters of a failure that are stored.
const REASON_CHARS_MAX: usize = 1000;

/// While there are too many dead letters, an actor is paused if it has more than this share of the limit.
const DEAD_LETTER_SHARE: u64 = 100;

/// A clone shares almost all of its memory, so the primary's handlers work on one.
#[derive(Clone, Debug, Default)]
pub(in crate::actors) struct ResidentState {
    pub(in crate::actors) limits: ActorLimits,
    pub(in crate::actors) disk_limits: DiskLimits,
    /// The active version.
    pub(in crate::actors) version: u32,
    /// The version that was active at the last result, if there was one.
    pub(in crate::actors) result_version: Option<u32>,
    pub(in crate::actors) format: ActorFormat,
    pub(in crate::actors) sagas: SagaTable,
    /// What the archive has recorded after the cut of the last restore.
    pub(in crate::actors) archived: Option<Arc<Archived>>,
    pub(in crate::actors) pauses: Pauses,
    pub(in crate::actors) writer: Writer,
    pub(in crate::actors) erasures: Erasures,
    /// The types that have published or had a feed, and so record their deletions. Each tells whether it had actors before.
    pub(in crate::actors) followed: BTreeMap<SmolStr, Option<bool>>,
    pub(in crate::actors) history: History,
    pub(in crate::actors) last_tick: u64,
    /// The time of the last operation. Format 1 does not store it.
    pub(in crate::actors) time: u64,
    /// Counts the messages that were handled, including those that failed.
    pub(in crate::actors) handled: u64,
    pub(in crate::actors) failed: u64,
    pub(in crate::actors) queue: SortedMap<u64, Envelope>,
    /// The size of the queued messages.
    pub(in crate::actors) queue_bytes: u64,
    /// Counts the messages that were ever queued here. It is not stored.
    pub(in crate::actors) enqueued: u64,
    pub(in crate::actors) waiting: Waiting,
    pub(in crate::actors) dead_letters: SortedMap<u64, DeadLetter>,
    /// Their number for each receiver.
    pub(super) letters_of: SortedMap<ActorId, u64>,
    letters_of_type: BTreeMap<SmolStr, u64>,
    pub(in crate::actors) effects: EffectTable,
    /// By the name of each type of workflow that was ever started.
    pub(in crate::actors) workflows: BTreeMap<SmolStr, WorkflowCounts>,
    pub(in crate::actors) indexes: Indexes,
}

impl ResidentState {
    /// Starts an operation or a tick.
    pub(in crate::actors) fn begin(&mut self, commit: &Commit) {
        self.version = commit.version;
        self.time = commit.timestamp;
        if self.history.advance(commit) {
            // The original group may have run these effects, or may still be running beside this copy.
            self.effects.set_restored(!Bug::RunAfterRestore.is_planted());
            self.archived = None;
            if self.format.has_sagas() {
                self.sagas.note_restore(commit.op.0, &self.workflows);
            }
        }
    }

    /// Returns the time up to which the sagas have all that their receivers have seen. That does not advance during a hold.
    pub(in crate::actors) fn reconciled_until(&self) -> u64 {
        let data_end = if self.sagas.is_held { self.sagas.data_end() } else { None };
        data_end.unwrap_or(self.time)
    }

    /// Returns `None` if the group was never restored or forced, or only by a release before 0.1.6.
    pub(in crate::actors) fn last_restore(&self) -> Option<LastRestore> {
        let archived = self.archived.as_deref().cloned();
        Some(LastRestore { data_end: self.sagas.data_end()?, archived })
    }

    /// Returns the age in nanoseconds at which an idempotency key expires.
    ///
    /// After a restore, an operator repeats the lost requests, and with them some that the data has. So the keys do
    /// not age from the end of the data until that is over.
    #[inline]
    pub(in crate::actors) fn key_retention(&self, now: u64) -> u64 {
        let usual = nanoseconds(self.limits.idempotency_retention);
        if now >= self.keys_stay_until() {
            return usual;
        }
        usual.saturating_add(now.saturating_sub(self.sagas.data_end().unwrap_or(now)))
    }

    /// Returns the time until which the last restore keeps idempotency keys from expiring.
    #[inline]
    pub(in crate::actors) fn keys_stay_until(&self) -> u64 {
        match self.sagas.resumed_at {
            None => 0,
            Some(_) if self.holds_work() => u64::MAX,
            Some(time) => time.saturating_add(nanoseconds(self.limits.idempotency_retention)),
        }
    }

    /// Whether an operator must end the hold after a restore. In a group without effects and sagas, none ever does.
    fn holds_work(&self) -> bool {
        self.holds_sagas() || self.effects.is_restored && self.effects.pending.len() > 0
    }

    /// Whether there are sagas that an operator must release.
    pub(in crate::actors) fn holds_sagas(&self) -> bool {
        let sagas = &self.sagas;
        // The next saga would wait, which the operator must learn before a customer does.
        let holds_next =
            sagas.holds(u64::MAX) && self.workflows.keys().any(|name| sagas.types.contains(name));
        sagas.is_held
            && (sagas.had_unfinished || holds_next || self.waiting.has_line(&Cause::SagaHold))
    }

    /// In format 1, all deliveries then wait for an operator.
    pub(in crate::actors) fn has_too_many_dead_letters(&self) -> bool {
        self.dead_letters.len() > self.limits.dead_letters_max
    }

    /// Returns the number of dead letters of the type that has the most.
    pub(in crate::actors) fn most_letters_of_a_type(&self) -> u64 {
        self.letters_of_type.values().copied().max().unwrap_or(0)
    }

    /// Whether the type of this actor is halfway to having too many dead letters.
    pub(in crate::actors) fn has_many_letters(&self, actor: &ActorId) -> bool {
        let of_type = self.letters_of_type.get(&actor.type_name).copied().unwrap_or(0);
        of_type >= self.limits.dead_letters_max.div_ceil(2)
    }

    /// Whether the deliveries to one actor wait for an operator.
    pub(in crate::actors) fn pauses(&self, actor: &ActorId) -> bool {
        let max = self.limits.dead_letters_max;
        let of_type = self.letters_of_type.get(&actor.type_name).copied().unwrap_or(0);
        let has_many =
            || self.letters_of.get(actor).is_some_and(|count| *count > max / DEAD_LETTER_SHARE);
        of_type > max.saturating_mul(OVERFLOW_FACTOR) || of_type > max && has_many()
    }

    /// Returns the versions for a `binary`, before its next result.
    pub(in crate::actors) fn versions(&self, binary: u32, active: u32) -> Versions {
        let migration = match self.indexes.migration() {
            Some(begun) if begun.to == active => begun,
            begun if binary > active => begun.unwrap_or_default(),
            begun => {
                // Release 0.1.3 has not recorded which version came before.
                let before = self
                    .result_version
                    .filter(|last| *last < active)
                    .or(begun.map(|begun| begun.to));
                Migration { from: before.unwrap_or(active.saturating_sub(1)), to: active }
            }
        };
        Versions { binary, active, migration }
    }

    /// Returns the waiting actor whose turn it is.
    #[inline]
    pub(in crate::actors) fn next_waiter(&self) -> Option<&ActorId> {
        self.waiting.next(|cause| match cause {
            Cause::Turn => true,
            Cause::Effects(kind) => !self.effects.is_full(kind, self.limits.effects_max),
            Cause::DeadLetters | Cause::Pause | Cause::DiskSpace => false,
            Cause::SagaHold => !self.holds_sagas(),
        })
    }

    #[inline]
    pub(in crate::actors) fn has_deliveries(&self) -> bool {
        self.queue.len() > 0 || self.next_waiter().is_some()
    }

    pub(in crate::actors) fn enqueue(&mut self, envelope: Envelope) {
        self.enqueued += 1;
        self.queue_bytes += envelope.message.len() as u64;
        let number = self.queue.last().map_or(0, |(last, _)| last + 1);
        self.queue.insert(number, envelope);
    }

    pub(in crate::actors) fn dequeue(&mut self) -> Option<Envelope> {
        let (_, envelope) = self.queue.pop_first()?;
        self.queue_bytes -= envelope.message.len() as u64;
        Some(envelope)
    }

    /// Keeps a message that has just failed. Its id is the number of failures so far.
    pub(in crate::actors) fn add_dead_letter(&mut self, envelope: Envelope, reason: &str) {
        let Envelope { to, from, message, writer, .. } = envelope;
        self.insert_dead_letter(DeadLetter {
            id: self.failed,
            to,
            from,
            message,
            reason: shortened(reason).into(),
            timestamp: self.time,
            writer,
        });
    }

    pub(super) fn insert_dead_letter(&mut self, letter: DeadLetter) {
        let count = self.letters_of.get(&letter.to).copied().unwrap_or(0);
        self.letters_of.insert(letter.to.clone(), count + 1);
        *self.letters_of_type.entry(letter.to.type_name.clone()).or_default() += 1;
        self.dead_letters.insert(letter.id, letter);
    }

    pub(in crate::actors) fn add_effect(
        &mut self,
        actor: ActorId,
        (name, effect): (SmolStr, Encoded),
        writer: u32,
        trace: Option<TraceContext>,
    ) {
        let id = self.history.next_position();
        let status = EffectStatus::Active;
        let progress =
            EffectProgress { requested_at: Some(self.time), trace, ..EffectProgress::default() };
        self.effects.insert(PendingEffect {
            id,
            actor,
            effect,
            status,
            name,
            progress,
            writer,
            facts: Default::default(),
        });
    }

    /// Executes a command of an effect runner or an operator, and returns how many items it has affected.
    /// `message` is the result of an effect, or empty. `writer` is `None` in format 1.
    pub(in crate::actors) fn command(
        &mut self,
        command: &Command,
        message: &[u8],
        writer: Option<u32>,
    ) -> u64 {
        match command {
            Command::Claim if self.format.numbers_claims() => return self.history.head().op,
            Command::Call { .. } | Command::Claim | Command::Delete { .. } => {}

            Command::FinishEffect { id, type_name } => {
                return self.finish_effect(*id, type_name, message, writer.unwrap_or(0));
            }
            Command::FinishUntried { id, type_name } => {
                if self.effects.pending.get(id).is_some_and(|effect| effect.progress.is_blank()) {
                    return self.finish_effect(*id, type_name, message, writer.unwrap_or(0));
                }
            }
            Command::FailEffect { id, reason } => self.effects.fail(*id, shortened(reason)),
            Command::AnnounceAttempt { id, unreported } => {
                let effect = self.effects.pending.get(id);
                let is_outdated =
                    effect.is_none_or(|effect| effect.progress.unreported >= *unreported);
                self.effects.report(*id, |progress| progress.unreported = *unreported);
                return is_outdated.into();
            }
            Command::AnnounceAs { id, unreported, claim } => {
                return u64::from(!self.effects.announce(*id, *unreported, *claim));
            }
            Command::FailAfterSuccess { id, reason } => {
                self.effects.fail_after_success(*id, shortened(reason))
            }
            Command::ReportAttempt { id, attempts, error, delay } => {
                self.effects.report(*id, |progress| {
                    progress.attempts = progress.attempts.max(*attempts);
                    progress.unreported = 0;
                    progress.last_error = Some(shortened(error).into());
                    progress.retry_at = Some(self.time.saturating_add(*delay));
                });
            }

            Command::HoldEffects(name) => self.effects.hold(name.as_ref()),
            Command::ResumeEffects => self.effects.resume(None),
            Command::ResumeAfterRestore => self.effects.set_restored(false),
            Command::ResumeEffectType(name) => self.effects.resume(Some(name)),
            Command::RetryEffects(id) => {
                let ends_backoff = id.is_some() && writer.is_some();
                return self.effects.retry(*id, ends_backoff);
            }
            Command::DiscardEffects(id) => return self.effects.discard(*id),

            Command::RetryDeadLetters(id) => return self.take_dead_letters(*id, Self::enqueue),
            Command::DiscardDeadLetters(id) => return self.take_dead_letters(*id, |_, _| ()),

            Command::Erase if self.format.erases() => {
                return self.erasures.begin(self.time, self.history.head());
            }
            Command::Erase
            | Command::Follow(_)
            | Command::FinishEffects
            | Command::FinishEarly { .. }
            | Command::PauseEffect { .. } => {}

            Command::EndPauses => return self.end_pauses(),

            Command::ReleaseSagas => {
                let were_held = self.holds_sagas();
                self.sagas.is_held = false;
                return were_held.into();
            }
            Command::SetDiskLimits(limits) => self.disk_limits = *limits,
            Command::SetLimits(limits) => {
                self.limits = **limits;
                self.waiting.release(&Cause::DeadLetters);
            }
        }
        0
    }

    pub(in crate::actors) fn strike(&mut self, strike: &Strike) {
        self.pauses.strike(strike, self.time);
        self.effects.note_change(None);
    }

    pub(in crate::actors) fn tick(&mut self) {
        self.last_tick = self.time;
        if self.pauses.has_strikes() && self.pauses.advance(self.time) {
            self.wake_paused_work();
        }
    }

    fn end_pauses(&mut self) -> u64 {
        let count = self.pauses.paused().count();
        self.pauses.clear(self.time);
        self.wake_paused_work();
        count as u64
    }

    fn wake_paused_work(&mut self) {
        self.waiting.release(&Cause::Pause);
        self.effects.note_change(None);
    }

    /// Removes an effect, and queues its result. A second result finds no effect, and is dropped.
    fn finish_effect(&mut self, id: Position, type_name: &str, message: &[u8], writer: u32) -> u64 {
        let message = (!message.is_empty()).then(|| Encoded(message.into()));
        let Some(effect) = self.effects.remove(id, type_name) else {
            if Bug::DeliverSecondResult.is_planted()
                && let Some(message) = message
            {
                let to = ActorId { key: "late".into(), type_name: type_name.into() };
                self.enqueue(Envelope { to, from: None, message, writer, trace: None });
            }
            return 0;
        };

        if let Some(message) = message {
            let to = effect.actor.clone();
            let trace = effect.progress.trace;
            self.enqueue(Envelope { to, from: None, message, writer, trace });
        }
        1
    }

    /// Removes one dead letter or all, and returns their number.
    fn take_dead_letters(&mut self, id: Option<u64>, then: fn(&mut Self, Envelope)) -> u64 {
        let before = self.dead_letters.len();
        while let Some(letter) = self.remove_dead_letter(id) {
            let DeadLetter { to, from, message, writer, .. } = letter;
            then(self, Envelope { to, from, message, writer, trace: None });
        }

        self.waiting.release(&Cause::DeadLetters);
        before - self.dead_letters.len()
    }

    /// Removes the dead letter with this id, or the oldest.
    fn remove_dead_letter(&mut self, id: Option<u64>) -> Option<DeadLetter> {
        let letter = match id {
            Some(id) => self.dead_letters.remove(&id)?,
            None => self.dead_letters.pop_first().map(|(_, letter)| letter)?,
        };

        if let Some(count @ 2..) = self.letters_of.remove(&letter.to) {
            self.letters_of.insert(letter.to.clone(), count - 1);
        }
        *self.letters_of_type.entry(letter.to.type_name.clone()).or_default() -= 1;
        Some(letter)
    }
}

pub(in crate::actors) fn shortened(reason: &str) -> &str {
    reason.char_indices().nth(REASON_CHARS_MAX).map_or(reason, |(end, _)| &reason[..end])
}
