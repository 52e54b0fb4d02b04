//! Lets a restored saga repeat its lost run, as the archive has recorded it.
//!
//! The saga gets the recorded signals, timeouts and outcomes of steps, in their order, and sends no step whose outcome
//! is known. Its calls and children run again, because the restore has taken those back too. As soon as it does
//! anything that the record lacks, it asks.

use super::JournalWriter;
use crate::actors::{
    model::{ActorId, clauses::Clause},
    workflow_data::{
        control::{Command, Control, Decision},
        journal::{Attempts, Entry, Label, Outcome, entries, no_value},
        lost_run::{Fate, Identity, LostRun, Stage, Trail},
        stored::PendingOperation,
    },
};
use std::ops::ControlFlow;

const HAS_STALLED: &str = "it cannot catch up, because it waits for input that the archive cannot repeat, such as an update";
const WAS_SETTLED: &str = "it has caught up to where an operator has settled it in the lost group";
const IS_DOUBTED: &str = "it has caught up with the archive, but may have got further, or had other input or replies \
    in the lost group";

/// Why a saga cannot take the next entry of its lost run.
enum Pause {
    /// Its code, an actor or a receiver must answer first.
    Waits,
    /// It has begun another operation than this one.
    Lacks(Label),
}

/// Compares a saga's journal with that of its lost run, entry by entry.
struct Comparison {
    own: Trail,
    lost: Trail,
    /// The signals and the cancellations of the lost run so far.
    signals: usize,
    cancellations: usize,
    /// Whether an operation has had another outcome than in the lost run.
    has_other_outcome: bool,
}

impl JournalWriter<'_, '_> {
    pub(super) fn is_catching_up(&self) -> bool {
        self.stage() == Some(Stage::CatchesUp)
    }

    pub(super) fn begin_catching_up(&mut self) {
        let Some(lost) = self.safeguards.lost.as_mut() else { return };
        let Some(run) = lost.only_run() else { return };

        // A signal since the restore may be a repeat of a recorded one, or a new one. It takes that one's place.
        let (shared, _) = run.parts();
        let own = Trail::of(self.journal);
        let recorded = Trail::of(&run.journal);
        let at_cut = Trail::of(shared);
        let has_unclear_signal = own.signals.min(recorded.signals) > at_cut.signals;

        lost.is_doubted |= has_unclear_signal || recorded.updates > at_cut.updates;
        lost.stage = Stage::CatchesUp;
        self.safeguards.declared.planned.clear();
    }

    /// Makes the saga ask where the record of an unfinished run ends.
    pub(super) fn doubt_record(&mut self) {
        if let Some(lost) = &mut self.safeguards.lost {
            lost.is_doubted = true;
        }
    }

    /// Tells a child that has just started how its parent treats the lost run.
    pub(super) fn pass_on_restore(&mut self, child: &ActorId) {
        let control = match &self.safeguards.lost {
            Some(lost) if self.is_catching_up() => Control::CatchUp { is_doubted: lost.is_doubted },
            _ => Control::MayHaveRun,
        };
        self.send(child.clone(), control);
    }

    pub(super) fn catch_up_with_parent(&mut self, is_doubted: bool) {
        self.safeguards.declared.may_have_run |= is_doubted;
        let Some(lost) = self.safeguards.lost.as_mut().filter(|lost| lost.can_catch_up()) else {
            return;
        };

        lost.is_doubted |= is_doubted;
        if self.asks_about_restore() {
            self.answer_for_parent();
        }
    }

    /// Gives the saga all of the record that it is ready for. It follows each message.
    pub(super) fn catch_up(&mut self) {
        let is_ready = self.safeguards.declared.question().is_none() && !self.has_queue();
        let lost = self.safeguards.lost.as_ref().filter(|_| is_ready);
        let Some(run) = lost.and_then(|lost| lost.only_run()).cloned() else { return };

        let mut comparison = Comparison {
            own: Trail::of(self.journal),
            lost: Trail::of(&run.journal),
            signals: 0,
            cancellations: 0,
            has_other_outcome: false,
        };
        let mut recorded = entries(&run.journal).flatten();
        match recorded.try_for_each(|(_, entry)| self.repeat(entry, &mut comparison)) {
            ControlFlow::Break(Pause::Waits) if self.is_idle() => {
                self.leave_record(HAS_STALLED.into())
            }
            ControlFlow::Break(Pause::Waits) => {}
            ControlFlow::Break(Pause::Lacks(label)) => {
                self.leave_record(format!("it cannot catch up, because it has left out `{label}`"))
            }
            ControlFlow::Continue(()) => self.reach_end_of_record(&run, &comparison),
        }
    }

    /// Whether nothing would ever take it to the next entry of the record.
    fn is_idle(&self) -> bool {
        let progress = &self.progress;
        !(progress.needs_turn || progress.is_in_turn || progress.stuck.is_some())
            && !self.has_work_in_flight()
    }

    fn repeat(&mut self, entry: Entry, comparison: &mut Comparison) -> ControlFlow<Pause> {
        match entry {
            Entry::Issued(label) => {
                return match comparison.own.operations.get(&label.id) {
                    None => ControlFlow::Break(Pause::Waits),
                    own if own == comparison.lost.operations.get(&label.id) => {
                        ControlFlow::Continue(())
                    }
                    Some(_) => ControlFlow::Break(Pause::Lacks(label)),
                };
            }
            Entry::Done(id, recorded, attempts) => match comparison.own.outcomes.get(&id) {
                Some(own) => comparison.has_other_outcome |= *own != recorded,
                None => return self.repeat_outcome(id, recorded, attempts),
            },
            Entry::Signal(signal) | Entry::LateSignal(_, signal) => {
                comparison.signals += 1;
                if comparison.signals > comparison.own.signals {
                    // Unlike a new signal, it is in time for a wait that has run out since.
                    self.feed(&Entry::Signal(signal));
                }
            }
            Entry::Cancel => {
                comparison.cancellations += 1;
                if comparison.cancellations > comparison.own.cancellations {
                    self.cancel();
                }
            }
            _ => {}
        }
        ControlFlow::Continue(())
    }

    fn repeat_outcome(
        &mut self,
        id: u32,
        recorded: Outcome,
        attempts: Attempts,
    ) -> ControlFlow<Pause> {
        let is_kept = !recorded.as_ref().is_ok_and(|value| value.is_empty());
        match self.open(id) {
            Some(PendingOperation::Step { .. }) if is_kept => self.record(id, recorded, attempts),
            // The lost run has ended without keeping this large value. The receiver knows the step by its key.
            Some(PendingOperation::Step { .. }) => {
                self.safeguards.repeats.insert(id);
                self.send_step(id, None);
                return ControlFlow::Break(Pause::Waits);
            }
            Some(PendingOperation::Timer(_)) => self.done(id, Ok(no_value())),
            Some(_) => return ControlFlow::Break(Pause::Waits),
            None => {}
        }
        ControlFlow::Continue(())
    }

    fn reach_end_of_record(&mut self, run: &LostRun, comparison: &Comparison) {
        // The lost group may have sent the steps that it had in flight.
        for id in self.open_ids() {
            if matches!(self.open(id), Some(PendingOperation::Step { .. })) {
                self.safeguards.repeats.insert(id);
            }
        }

        let is_doubted = self.safeguards.lost.as_ref().is_some_and(|lost| lost.is_doubted);
        if run.has_ended() {
            return self.leave_record(WAS_SETTLED.into());
        }
        if is_doubted || comparison.has_other_outcome {
            return self.leave_record(IS_DOUBTED.into());
        }

        self.safeguards.lost = None;
        self.safeguards.declared.may_have_run = false;
        for id in self.open_ids() {
            self.request_step(id);
        }
    }

    pub(super) fn leave_record(&mut self, reason: String) {
        self.enter(Stage::HasLeft);
        self.ask_anew_about_restore(reason);
    }

    /// Returns the first start of a decision that the lost run did not have.
    pub(super) fn first_unrecorded(&self, decision: &Decision) -> Option<Label> {
        let run = self.safeguards.lost.as_ref()?.only_run()?;
        let recorded = Trail::of(&run.journal).operations;

        let is_recorded = |(label, command): &&(Label, Command)| {
            let details = decision.details.iter().find(|(id, _)| *id == label.id);
            let identity = Identity::new(label, details.map(|(_, details)| details));
            recorded.get(&label.id) == Some(&identity) && ends_as(&run.fate, command)
        };
        let mut unrecorded = decision.starts.iter().skip_while(is_recorded);
        let (first, _) = unrecorded.next().filter(|_| Clause::KeepToRecord.holds())?;
        Some(first.clone())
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
