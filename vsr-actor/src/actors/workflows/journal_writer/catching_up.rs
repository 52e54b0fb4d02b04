//! Lets a restored saga repeat its lost run, as the archive has recorded it.
//!
//! The saga gets the recorded signals, timeouts and outcomes of steps, in their order, and sends no step whose outcome
//! is known. Its [calls](super::repeated_calls) and children run again, because the restore has taken those back too.
//! As soon as it does anything that the record lacks, it asks.

use super::JournalWriter;
use crate::actors::{
    model::{ActorId, clauses::Clause},
    workflow_data::{
        control::{Command, Control, Decision},
        journal::{Attempts, Entry, Label, Outcome, entries, no_value},
        lost_run::{Fate, LostRun, Sender, Stage},
        stored::PendingOperation,
        trail::{Alignment, Operation, Trail},
    },
};
use std::ops::ControlFlow::{self, Break, Continue};

const HAS_STALLED: &str = "it cannot catch up, because it waits for input that the archive cannot repeat, such as an update";
const LACKS_SIGNAL: &str = "an actor has sent it a signal in the lost group. Let the other sagas catch up, repeat any lost \
    request that has caused the signal, and answer catch-up again";
const WAS_CANCELLED: &str = "it has caught up to a cancellation that it had not acted on in the lost group. Cancel it again \
    unless that was a mistake, and answer resume";
const WAS_SETTLED: &str = "it has caught up to where an operator has settled it in the lost group";

/// Why a saga cannot take the next entry of its lost run.
enum Pause {
    /// Its code, an actor or a receiver must answer first.
    Waits,
    /// An actor must send a signal again.
    LacksSignal,
    /// The cancellation may be the mistake that the rewind takes back.
    WasCancelled,
}

/// Compares a saga's journal with that of its lost run, entry by entry.
struct Comparison {
    own: Trail,
    recorded: Trail,
    alignment: Alignment,
    /// The number of the recorded signals that the restored data has too.
    shared_signals: usize,
    /// The recorded signals and cancellations so far.
    signals: usize,
    cancellations: usize,
}

impl Comparison {
    fn new(journal: &[u8], run: &LostRun) -> Self {
        let own = Trail::of(journal);
        let recorded = Trail::of(&run.journal);
        Self {
            alignment: recorded.align(&own.operations),
            shared_signals: recorded.signals.saturating_sub(run.signals.len()),
            own,
            recorded,
            signals: 0,
            cancellations: 0,
        }
    }
}

impl JournalWriter<'_, '_> {
    pub(super) fn is_catching_up(&self) -> bool {
        matches!(self.stage(), Some(Stage::CatchesUp | Stage::PassesEnd))
    }

    pub(super) fn begin_catching_up(&mut self) {
        self.enter(Stage::CatchesUp);
        self.safeguards.declared.planned.clear();

        let run = self.safeguards.lost.as_ref().and_then(|lost| lost.only_run());
        let updates = |journal| Trail::of(journal).updates;
        if run.is_some_and(|run| updates(run.parts().1) > 0) {
            self.doubt_record("it has had an update there, which the archive cannot repeat");
        }
    }

    /// Tells a child that has just started how its parent treats the lost run.
    pub(super) fn pass_on_restore(&mut self, child: &ActorId) {
        let control = match &self.safeguards.lost {
            Some(lost) if self.is_catching_up() => Control::CatchUp { doubt: lost.doubt.clone() },
            _ => Control::MayHaveRun,
        };
        self.send(child.clone(), control);
    }

    pub(super) fn catch_up_with_parent(&mut self, doubt: Option<String>) {
        if let Some(reason) = doubt {
            self.safeguards.declared.may_have_run = true;
            self.doubt_record(&format!("its parent is in doubt: {reason}"));
        }

        let can_catch_up = self.safeguards.lost.as_ref().is_some_and(|lost| lost.can_catch_up());
        if can_catch_up && self.asks_about_restore() {
            self.answer_for_parent();
        }
    }

    /// Gives the saga all of the record that it is ready for. It follows each message.
    pub(super) fn catch_up(&mut self) {
        let is_ready = self.safeguards.declared.question().is_none() && !self.has_queue();
        let lost = self.safeguards.lost.as_ref().filter(|_| is_ready);
        let Some(run) = lost.and_then(|lost| lost.only_run()).cloned() else { return };

        let mut comparison = Comparison::new(self.journal, &run);
        if let Some(label) =
            comparison.alignment.unrecorded.as_ref().filter(|_| Clause::KeepToRecord.holds())
        {
            return self.leave_record(format!(
                "it cannot catch up, because the record lacks its operation `{label}`"
            ));
        }

        let mut recorded = entries(&run.journal).flatten();
        match recorded.try_for_each(|(_, entry)| self.repeat(entry, &mut comparison)) {
            Break(Pause::Waits) if self.is_idle() => self.leave_record(HAS_STALLED.into()),
            Break(Pause::LacksSignal) if self.is_idle() => {
                self.pause_catching_up(LACKS_SIGNAL.into())
            }
            Break(Pause::WasCancelled) => self.leave_record(WAS_CANCELLED.into()),
            Break(_) => {}
            Continue(()) => self.reach_end_of_record(&run, &comparison.alignment),
        }
    }

    /// Whether nothing would ever take it to the next entry of the record.
    fn is_idle(&self) -> bool {
        let progress = &self.progress;
        !(progress.needs_turn
            || progress.is_in_turn
            || progress.stuck.is_some()
            || self.has_work_in_flight())
    }

    fn repeat(&mut self, entry: Entry, comparison: &mut Comparison) -> ControlFlow<Pause> {
        match entry {
            Entry::Issued(label) => self.repeat_start(label.id, comparison),
            Entry::Done(recorded_id, recorded, attempts) => {
                let Some(id) = comparison.alignment.own_id(recorded_id) else {
                    return Continue(());
                };
                let Some(own) = comparison.own.outcomes.get(&id) else {
                    return self.repeat_outcome(id, recorded, attempts);
                };
                if differ(own, &recorded)
                    && let Some(lost) = &mut self.safeguards.lost
                {
                    let label = comparison.recorded.relied_on(recorded_id);
                    lost.other_result = lost.other_result.take().or(label.cloned());
                }
                Continue(())
            }
            Entry::Signal(_) | Entry::LateSignal(..) => {
                comparison.signals += 1;
                let lost = (comparison.signals - 1).checked_sub(comparison.shared_signals);
                lost.map_or(Continue(()), |index| self.repeat_signal(index))
            }
            Entry::Cancel => {
                comparison.cancellations += 1;
                if comparison.cancellations <= comparison.own.cancellations {
                    return Continue(());
                }
                if comparison.recorded.ends_with_cancellation {
                    return Break(Pause::WasCancelled);
                }
                self.cancel();
                Continue(())
            }
            _ => Continue(()),
        }
    }

    fn repeat_start(&mut self, recorded_id: u32, comparison: &Comparison) -> ControlFlow<Pause> {
        match comparison.alignment.own_ids.get(&recorded_id) {
            None if self.stage() != Some(Stage::PassesEnd) => return Break(Pause::Waits),
            Some(Some(id)) if !comparison.recorded.is_refused_call(recorded_id) => {
                self.send_held_call(*id)
            }
            _ => {}
        }
        Continue(())
    }

    fn repeat_outcome(
        &mut self,
        id: u32,
        recorded: Outcome,
        attempts: Attempts,
    ) -> ControlFlow<Pause> {
        let is_kept = !recorded.as_ref().is_ok_and(|value| value.is_empty());
        let is_held = self.is_call_held(id);
        match self.open(id) {
            Some(PendingOperation::Step { .. }) if is_kept => self.record(id, recorded, attempts),
            // The lost run has ended without keeping this large value. The receiver knows the step by its key.
            Some(PendingOperation::Step { .. }) => {
                self.safeguards.repeats.insert(id);
                self.send_step(id, None);
                return Break(Pause::Waits);
            }
            Some(PendingOperation::Call) if is_held => {
                self.note_unchanged(id);
                self.done(id, recorded);
            }
            Some(PendingOperation::Timer(_)) => self.done(id, Ok(no_value())),
            Some(_) => return Break(Pause::Waits),
            None => {}
        }
        Continue(())
    }

    /// Unlike a new signal, it is in time for a wait that has run out since.
    fn repeat_signal(&mut self, index: usize) -> ControlFlow<Pause> {
        let signal = self.safeguards.lost.as_mut().and_then(|lost| lost.signals().get_mut(index));
        let Some(signal) = signal.filter(|signal| !signal.is_delivered) else {
            return Continue(());
        };
        // The rest of what that actor did, such as a debit, is lost too.
        if signal.sender == Sender::Actor {
            return Break(Pause::LacksSignal);
        }

        signal.is_delivered = true;
        let entry = Entry::Signal(signal.value.clone());
        self.feed(&entry);
        Continue(())
    }

    fn reach_end_of_record(&mut self, run: &LostRun, alignment: &Alignment) {
        for (id, open) in &mut self.progress.open {
            match open {
                // The lost group may have sent the steps that it had in flight.
                PendingOperation::Step { .. } => _ = self.safeguards.repeats.insert(*id),
                PendingOperation::Timer(due) => {
                    let recorded = alignment.recorded_id(*id).and_then(|id| run.timers.get(&id));
                    *due = recorded.copied().unwrap_or(*due);
                }
                _ => {}
            }
        }

        if run.has_ended() {
            return self.leave_record(WAS_SETTLED.into());
        }
        if let Some(reason) = self.safeguards.lost.as_ref().and_then(|lost| lost.doubt.clone()) {
            return self.leave_record(format!("it has caught up with the archive, but {reason}"));
        }
        if self.safeguards.lost.as_ref().is_some_and(|lost| lost.other_result.is_some()) {
            return self.leave_record("it has caught up with the archive".into());
        }

        self.leave_record_behind();
        self.safeguards.declared.may_have_run = false;
        self.progress.needs_turn = true;
        for id in self.open_ids() {
            self.request_step(id);
        }
    }

    /// Asks, and can continue to catch up after the answer.
    pub(super) fn pause_catching_up(&mut self, reason: String) {
        self.enter(Stage::Asks);
        self.ask_anew_about_restore(reason);
    }

    /// Asks, and can no longer catch up.
    pub(super) fn leave_record(&mut self, reason: String) {
        self.leave_record_behind();
        self.ask_anew_about_restore(reason);
    }

    pub(super) fn leave_record_behind(&mut self) {
        if self.stage() != Some(Stage::Unrelated) {
            self.enter(Stage::Past);
        }
    }

    /// Returns the first start of a decision that the lost run did not have, and notes whether it merely follows the record.
    pub(super) fn first_unrecorded(&mut self, decision: &Decision) -> Option<Label> {
        let lost = self.safeguards.lost.as_ref().filter(|_| Clause::KeepToRecord.holds())?;
        let run = lost.only_run()?;

        let mut own = Trail::of(self.journal).operations;
        own.extend(decision.starts.iter().map(|(label, _)| {
            let details = decision.details.iter().find(|(id, _)| *id == label.id);
            Operation::new(label, details.map(|(_, details)| details))
        }));
        let Alignment { unrecorded, is_rest_optional, .. } = Trail::of(&run.journal).align(&own);

        let Some(first) = unrecorded else {
            let (end, _) = decision.starts.last().filter(|(_, last)| !ends_as(&run.fate, last))?;
            return Some(end.clone());
        };
        if is_rest_optional && !run.has_ended() {
            self.enter(Stage::PassesEnd);
        }
        Some(first)
    }
}

/// Whether a command is no end, or the same end. The texts of two errors may differ for one cause.
fn ends_as(fate: &Fate, command: &Command) -> bool {
    match (command, fate) {
        (Command::End(Ok(output)), Fate::Ended(_, Ok(recorded))) => output == recorded,
        (Command::End(Err(_)), Fate::Ended(_, Err(_))) => true,
        (Command::End(_), _) => false,
        _ => true,
    }
}

/// An ended run may have kept no value to compare.
fn differ(own: &Outcome, recorded: &Outcome) -> bool {
    match (own, recorded) {
        (Ok(own), Ok(recorded)) => own != recorded && !recorded.is_empty(),
        _ => own.is_ok() != recorded.is_ok(),
    }
}
