//! Keeps what an archive has recorded about a saga after a restore's cut, and makes the saga ask because of it.

use super::{JournalWriter, Starter};
use crate::{
    actors::{
        model::{Encoded, clauses::Clause},
        workflow_data::{
            journal::{Kind, no_value, step_key},
            lost_run::{
                LossNotice, LostRun, LostRuns, LostSignal, Origin, RecordedStep, Sender, Stage,
            },
            stored::PendingOperation,
            terms::Role,
            timeline_entry::{TimelineEntry, TimelineStatus},
            trail::Trail,
        },
    },
    util::mix,
};
use std::{collections::BTreeSet, mem};

/// The most steps that a possible loss names.
const NAMED_STEPS_MAX: usize = 10;

const RAN_AGAIN: &str = "another run under its key may have reached a receiver, and a restore has lost that run: \
    `archive effects` lists its steps";

impl JournalWriter<'_, '_> {
    pub(super) fn stage(&self) -> Option<Stage> {
        self.safeguards.lost.as_ref().map(|lost| lost.stage)
    }

    pub(super) fn enter(&mut self, stage: Stage) {
        if let Some(lost) = &mut self.safeguards.lost {
            lost.stage = stage;
        }
    }

    /// Makes the saga ask where the record of an unfinished run ends.
    pub(super) fn doubt_record(&mut self, reason: &str) {
        if let Some(lost) = &mut self.safeguards.lost {
            lost.doubt.get_or_insert_with(|| reason.into());
        }
    }

    pub(super) fn take_loss_notice(&mut self, notice: LossNotice) {
        let LossNotice { runs, origin, doubt, has_caught_up } = notice;
        let has_acted = runs.iter().any(LostRun::has_acted);
        let input = runs.last().and_then(LostRun::input);

        // The runs that an earlier restore has lost may not be settled yet.
        self.make_room_for_lost_start();
        let earlier = self.safeguards.lost.take();
        let calls = earlier.as_ref().map(|lost| lost.calls.clone()).unwrap_or_default();
        let unsettled = earlier.filter(|lost| lost.stage == Stage::Unrelated || !has_caught_up);
        let runs = unsettled.into_iter().flat_map(|lost| lost.runs).chain(runs).collect();
        self.safeguards.lost = Some(Box::new(LostRuns {
            runs,
            stage: Stage::Dormant,
            doubt,
            other_result: None,
            calls,
        }));

        if self.progress.is_unfinished() {
            self.ask_about_lost_runs(Stage::Asks, "has gone on after the restored moment");
        } else if self.progress.run != 0 && has_acted {
            self.add_possible_loss(RAN_AGAIN);
        } else if let Some(input) = input.filter(|_| has_acted) {
            self.stand_in(input, &origin);
        }
    }

    /// Starts a saga in place of a lost one, so that an operator finds that among the others that ask.
    fn stand_in(&mut self, input: Encoded, origin: &Origin) {
        // A later version may have stored an input that this binary cannot read.
        let Ok((fingerprint, _)) = (self.rules.compare)(&input, None) else { return };
        self.forget();
        self.begin(input, fingerprint, Starter::Caller);

        let (stage, history) = match origin {
            Origin::Caller => (Stage::Asks, "was started after the restored moment".into()),
            Origin::Parent(parent) => (
                Stage::AwaitsStart,
                format!("waits for {parent} to start it again, as that did after the restored moment"),
            ),
            Origin::Actor => (
                Stage::AwaitsStart,
                "waits for the request with which an actor started it after the restored moment. Repeat that only if it \
                 leads to the same workflow key, because a saga under another key would pay again".into(),
            ),
        };
        self.ask_about_lost_runs(stage, &history);
    }

    /// Frees the key of a saga that only stands in for a lost one.
    pub(super) fn make_room_for_lost_start(&mut self) {
        if self.stage() == Some(Stage::AwaitsStart) {
            self.enter(Stage::Dormant);
            self.forget();
        }
    }

    /// Returns the lost run that a start with this input repeats.
    pub(super) fn lost_run_with(&self, input: &Encoded) -> Option<&LostRun> {
        let last = self.safeguards.lost.as_ref()?.runs.last()?;
        let (_, is_same) = (self.rules.compare)(input, Some(last.input_fingerprint)).ok()?;
        is_same.then_some(last)
    }

    /// Returns the version and the time with which a saga starts. Its code must see those of a run that it repeats.
    pub(super) fn version_and_time_for(&self, input: &Encoded) -> (u32, u64) {
        let active = self.call.commit.version;
        match self.lost_run_with(input).filter(|run| run.has_acted()) {
            Some(run) if Some(run.version) <= self.call.writer => (run.version, run.started_at),
            // This binary lacks the code of that version.
            Some(run) => (active, run.started_at),
            None => (active, self.now),
        }
    }

    /// A repeated start gets the step keys of the lost one. A receiver must not take any other for that.
    pub(super) fn seed_for(&self, input: &Encoded, usual: u64) -> u64 {
        match self.lost_run_with(input) {
            Some(run) => run.seed.unwrap_or(usual),
            None if self.safeguards.lost.is_some() => mix(usual ^ self.progress.input_fingerprint),
            None => usual,
        }
    }

    /// Leaves the runs that a deleted saga has not caught up with to the next one under its key.
    pub(super) fn hand_on_lost_runs(&mut self) {
        let is_unsettled = self.progress.is_unfinished() && self.safeguards.declared.may_have_run;
        let Some(lost) = self.safeguards.lost.as_mut().filter(|_| is_unsettled) else { return };

        lost.stage = Stage::Dormant;
        lost.calls.clear();
        lost.other_result = None;
        lost.signals().iter_mut().for_each(|signal| signal.is_delivered = false);
    }

    pub(super) fn ask_if_key_is_lost(&mut self, input: &Encoded) {
        if self.stage() != Some(Stage::Dormant) || !Clause::AskUnderLostKey.holds() {
            return;
        }
        if self.lost_run_with(input).is_some() {
            return self
                .ask_about_lost_runs(Stage::Asks, "has the key of a saga that a restore has lost");
        }

        let history = "has the key of a saga that a restore has lost, but another input, and so other step keys";
        self.ask_about_lost_runs(Stage::Unrelated, history);
    }

    /// Compares a new signal with the recorded ones, and returns whether the saga has had it already.
    pub(super) fn has_had_signal(&mut self, value: &Encoded) -> bool {
        let key = self.call.outputs.key.as_ref().map(|(key, _)| key.clone());
        let sender =
            if self.call.sender.is_some() { Sender::Actor } else { Sender::Caller(key.clone()) };
        let Some(lost) = &mut self.safeguards.lost else { return false };
        let signals = lost.signals();

        let first_missing = signals.iter().position(|signal| !signal.is_delivered);
        let by_key = signals.iter().position(|signal| key.is_some() && signal.sender == sender);
        let may_be_repeated = |signal: &LostSignal| {
            let has_other_key = key.is_some() && matches!(signal.sender, Sender::Caller(Some(_)));
            !signal.is_delivered && !has_other_key && signal.value == *value
        };
        let place = by_key.or_else(|| signals.iter().position(may_be_repeated));
        if place.is_some_and(|place| mem::replace(&mut signals[place].is_delivered, true)) {
            return true;
        }

        let is_certain =
            by_key.is_some() || place.is_some_and(|place| signals[place].sender == Sender::Actor);
        if first_missing.is_some() && !(is_certain && place == first_missing) {
            self.doubt_record(
                "a signal since the restore may repeat a recorded one, or has overtaken it",
            );
        }
        false
    }

    /// Returns whether a step need not be sent now, because a lost run has its outcome or may have it.
    pub(super) fn leave_to_record(&mut self, id: u32) -> bool {
        if self.is_catching_up() {
            return true;
        }

        let seed = self.safeguards.seed;
        let Some(PendingOperation::Step { name, number, effect: None, .. }) = self.open(id) else {
            return false;
        };
        let name = name.clone();
        let number = *number;
        let runs = self.safeguards.lost.iter().flat_map(|lost| &lost.runs);
        let recorded = runs.filter(|run| run.seed == seed).find_map(|run| run.step(&name, number));

        match recorded {
            Some(RecordedStep::Answered(value)) => {
                self.done(id, Ok(value));
                return true;
            }
            Some(RecordedStep::Unanswered) => _ = self.safeguards.repeats.insert(id),
            None => {}
        }
        false
    }

    /// Whether a step whose deadline has passed may still get an outcome that was in time.
    pub(super) fn suspends_deadlines(&self) -> bool {
        self.safeguards.lost.is_some() && (self.asks_about_restore() || self.is_catching_up())
    }

    /// Shows an operator where a saga that ends may not agree with what its lost run has told the receivers.
    pub(super) fn mark_departures_from_record(&mut self) {
        self.mark_steps_left_behind();

        if let Some(label) =
            self.safeguards.lost.as_ref().and_then(|lost| lost.other_result.clone())
        {
            self.add_possible_loss(&format!(
                "after a restore, its `{label}` has had another result than the one on which its recorded steps were based"
            ));
        }
    }

    fn mark_steps_left_behind(&mut self) {
        let Some(lost) =
            self.safeguards.lost.as_ref().filter(|_| Clause::MarkStepsLeftBehind.holds())
        else {
            return;
        };

        let seed = self.safeguards.seed.unwrap_or(self.progress.run);
        let own = Trail::of(self.journal)
            .operations
            .into_iter()
            .filter(|own| own.label.kind == Kind::Step);
        let own_keys: BTreeSet<_> =
            own.map(|own| step_key(seed, &own.label.name, own.number)).collect();
        let is_left_behind = |line: &TimelineEntry| {
            let may_have_moved_money =
                line.role != Some(Role::Independent) && line.status != TimelineStatus::Failed;
            may_have_moved_money && line.key.as_ref().is_some_and(|key| !own_keys.contains(key))
        };

        let recorded = lost.runs.iter().flat_map(LostRun::lines);
        let steps = recorded.filter(is_left_behind).take(NAMED_STEPS_MAX);
        let names: Vec<_> = steps
            .map(|line| format!("`{line}` (key {})", line.key.as_deref().unwrap_or_default()))
            .collect();
        if !names.is_empty() {
            self.add_possible_loss(&format!(
                "it has ended without steps that a restore has lost: {}",
                names.join(", ")
            ));
        }
    }

    /// Keeps of the lost runs of an ended saga only what recognises a repeat of their signals.
    pub(super) fn close_lost_runs(&mut self) {
        let lost = self.safeguards.lost.as_mut().filter(|lost| lost.stage != Stage::Dormant);
        let Some(lost) = lost else { return };

        if lost.signals().iter().any(|signal| matches!(signal.sender, Sender::Caller(Some(_)))) {
            lost.stage = Stage::Past;
            lost.calls.clear();
            lost.runs.iter_mut().for_each(|run| run.journal = no_value());
        } else {
            self.safeguards.lost = None;
        }
    }

    fn ask_about_lost_runs(&mut self, stage: Stage, history: &str) {
        self.enter(stage);
        let Some(fate) = self.safeguards.lost.as_ref().map(|lost| lost.describe()) else { return };
        self.ask_anew_about_restore(format!("it {history}. In the lost group, it {fate}"));
    }
}
