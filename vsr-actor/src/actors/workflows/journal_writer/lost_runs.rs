//! Keeps what an archive has recorded about a saga after a restore's cut, and makes the saga ask because of it.

use super::{JournalWriter, Starter};
use crate::actors::{
    model::{Encoded, clauses::Clause},
    workflow_data::{
        lost_run::{LossNotice, LostRun, LostRuns, Origin, RecordedStep, Stage},
        stored::PendingOperation,
    },
};

const RAN_AGAIN: &str = "another run under its key has reached a receiver, and a restore has lost that run: \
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

    pub(super) fn take_loss_notice(&mut self, LossNotice { runs, origin, is_doubted }: LossNotice) {
        let has_acted = runs.iter().any(LostRun::has_acted);
        let input = runs.last().and_then(LostRun::input);

        // The runs that an earlier restore has lost may not be settled yet.
        let earlier = self.safeguards.lost.take().map(|lost| lost.runs).unwrap_or_default();
        let runs = earlier.into_iter().chain(runs).collect();
        self.safeguards.lost = Some(Box::new(LostRuns { runs, stage: Stage::Dormant, is_doubted }));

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
                "waits for you to repeat the request with which an actor started it after the restored moment".into(),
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

    /// Returns the seed with which a new saga gets the step keys of the lost one.
    pub(super) fn lost_seed(&self) -> Option<u64> {
        self.safeguards.lost.as_ref()?.runs.last()?.seed
    }

    pub(super) fn ask_if_key_is_lost(&mut self) {
        if self.stage() == Some(Stage::Dormant) && Clause::AskUnderLostKey.holds() {
            self.ask_about_lost_runs(Stage::Asks, "has the key of a saga that a restore has lost");
        }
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
        let (name, number) = (name.clone(), *number);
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

    /// Forgets the lost runs once their saga has ended or is deleted. Dormant ones are meant for a later saga.
    pub(super) fn close_lost_runs(&mut self) {
        self.safeguards.lost.take_if(|lost| lost.stage != Stage::Dormant);
    }

    fn ask_about_lost_runs(&mut self, stage: Stage, history: &str) {
        self.enter(stage);
        let Some(fate) = self.safeguards.lost.as_ref().map(|lost| lost.describe()) else { return };
        self.ask_anew_about_restore(format!("it {history}. In the lost group, it {fate}"));
    }
}
