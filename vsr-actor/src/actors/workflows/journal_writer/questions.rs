//! Keeps the questions of a saga, and takes an operator's answers.

use super::{JournalWriter, ending::NOTE_BYTES_MAX};
use crate::actors::{
    model::{Encoded, Failure, limits::at_most},
    workflow_data::{
        control::{Decision, encoded},
        declarations::{OpenQuestion, Proposal},
        journal::{Entry, Outcome, is_err},
        question::{Choice, Doubt, OperatorAnswer, Ruling},
        stored::Stuck,
    },
};

const AUTHOR_BYTES_MAX: u64 = 512;

impl JournalWriter<'_, '_> {
    pub(super) fn ask(&mut self, id: Option<u32>, doubt: Doubt) {
        self.append(&Entry::Asked(Box::new(doubt.clone())));

        let number = self.next_question_number();
        let declared = &mut self.safeguards.declared;
        tracing::warn!(target: "vsr::actors", actor = %self.call.actor, number, question = doubt.text, "a saga asks an operator");

        let question = OpenQuestion { number, id, since: self.now, doubt, proposal: None };
        // After a restore, the earlier questions may have been answered already.
        let place = if id.is_some() { declared.questions.len() } else { 0 };
        declared.questions.insert(place, question);
    }

    /// No number of the log returns after a restore, or for a later workflow with this key.
    fn next_question_number(&mut self) -> u64 {
        let last = &mut self.safeguards.declared.last_question;
        *last = self.call.commit.op.0.max(*last + 1);
        *last
    }

    /// Adds an outcome to the open question. Its new number refuses the answer of an operator who has not seen that.
    pub(super) fn renew_question(&mut self, ended: u32) {
        let Some(mut question) = self.safeguards.declared.questions.pop_front() else { return };
        question.number = self.next_question_number();
        self.safeguards.declared.questions.push_front(question);
        self.release_outcome(ended);
    }

    /// A question goes before any other reason to be stuck.
    pub(super) fn show_question(&mut self) {
        let Some(OpenQuestion { number, since, doubt, .. }) = self.safeguards.declared.question()
        else {
            return;
        };
        let reason = format!("question {number}: {}", doubt.text);
        self.progress.stuck = Some(Stuck { since: *since, reason, retry_at: None });
    }

    /// Returns `false` until a turn has checked the answer's value.
    pub(super) fn answer(&mut self, answer: OperatorAnswer) -> Result<bool, Failure> {
        let doubt = self.check_answer(&answer)?;
        let value = answer.value.clone().unwrap_or_else(|| encoded(&()));

        let ruling = match answer.choice {
            Choice::Retry => Ruling::Retry,
            Choice::Resume => {
                self.safeguards.declared.may_have_run = false;
                self.safeguards.declared.planned.clear();
                self.leave_record_behind();
                Ruling::Retry
            }
            Choice::CatchUp => {
                self.begin_catching_up();
                Ruling::Retry
            }
            Choice::NotDone => Ruling::NotDone,
            Choice::Done => match self.propose(value)? {
                Some(value) => Ruling::Done(value),
                None => return Ok(false),
            },
            Choice::Completed => {
                let output = (self.rules.check_output)(&value).map_err(Failure::not_applicable)?;
                return self.settle(answer, Ok(output));
            }
            Choice::Failed => {
                let error = self.safeguards.cause.clone().or(doubt.error);
                return self.settle(
                    answer,
                    Err(error.unwrap_or("an operator has taken its work back".into())),
                );
            }
        };

        self.append(&Entry::Answered(doubt.subject, Box::new(answer)));
        self.continue_with(&ruling);
        Ok(true)
    }

    /// Answers the question of a child whose parent was told to catch up.
    pub(super) fn answer_for_parent(&mut self) {
        let Some(question) = self.safeguards.declared.question() else { return };
        let answer =
            OperatorAnswer::new(question.number, Choice::CatchUp).with_author("its parent");

        // If that is refused, the question stays open for an operator.
        _ = self.answer(answer);
    }

    fn check_answer(&self, answer: &OperatorAnswer) -> Result<Doubt, Failure> {
        let OperatorAnswer { question: number, choice, value, .. } = answer;
        let (note, author) = answer.note_and_author();
        at_most("the size of a note", note.len() as u64, NOTE_BYTES_MAX)?;
        at_most("the size of an author", author.map_or(0, str::len) as u64, AUTHOR_BYTES_MAX)?;

        let open = self.safeguards.declared.question().filter(|open| open.number == *number);
        let Some(OpenQuestion { doubt, .. }) = open else {
            return Err(Failure::not_applicable(format!(
                "question {number} is not open, and may have been answered or replaced: see `workflows show`"
            )));
        };

        let choices = self.safeguards.choices(doubt, self.now);
        let reason = if self.is_under_hold() {
            "sagas are held after a restore: answer after `recovery continue`".into()
        } else if *choice == Choice::Retry && (1..=self.now).contains(&doubt.retry_until) {
            "the receiver may have forgotten the key, and would act again: ask it, and answer done or not-done".into()
        } else if !choices.contains(choice) {
            let words: Vec<_> = choices.iter().map(Choice::to_string).collect();
            format!("this question does not take {choice}: choose from {}", words.join(", "))
        } else if value.is_some() && !matches!(choice, Choice::Done | Choice::Completed) {
            format!("{choice} takes no value: leave that out")
        } else {
            return Ok(doubt.clone());
        };
        Err(Failure::not_applicable(reason))
    }

    /// Returns a value once the code has accepted it. Only a request applies it, so an answer never takes effect later.
    fn propose(&mut self, value: Encoded) -> Result<Option<Encoded>, Failure> {
        let is_current = !self.is_state_stale();
        let Some(question) = self.safeguards.declared.question_mut() else { return Ok(None) };

        match &question.proposal {
            Some(Proposal { checked: None, .. }) => Ok(None),
            // Another primary may have other code.
            Some(Proposal { value: proposed, checked: Some(checked) })
                if *proposed == value && is_current =>
            {
                checked.clone().map(Some).map_err(Failure::not_applicable)
            }
            _ => {
                question.proposal = Some(Proposal { value, checked: None });
                Ok(None)
            }
        }
    }

    pub(super) fn take_check(&mut self, decision: Result<Decision, String>) {
        let question = self.safeguards.declared.question_mut();
        let Some(proposal) = question.and_then(|question| question.proposal.as_mut()) else {
            return;
        };

        proposal.checked = match decision {
            Ok(decision) => decision.saga.and_then(|saga| saga.checked),
            Err(reason) => Some(Err(format!("the saga's code cannot check the value: {reason}"))),
        };
    }

    fn settle(&mut self, answer: OperatorAnswer, outcome: Outcome) -> Result<bool, Failure> {
        if self.has_work_in_flight() {
            return Err(Failure::not_applicable(
                "the saga has an operation in flight: see `workflows show`, and first settle its children, or let its steps end",
            ));
        }
        if outcome.as_ref().is_ok_and(|output| is_err(output)) {
            return Err(Failure::not_applicable(
                "a saga cannot complete with `Err`: answer failed instead",
            ));
        }

        self.append(&Entry::Answered(None, Box::new(answer)));
        self.safeguards.declared.questions.clear();
        // It may not have had its first turn, but its parent can rely on the operator as on a saga.
        self.safeguards.declared.is_saga = true;
        self.safeguards.declared.planned.clear();
        if outcome.is_err() {
            self.undo_children(self.progress.run);
        }
        self.end_by_hand(outcome);
        Ok(true)
    }

    fn continue_with(&mut self, ruling: &Ruling) {
        let answered = self.safeguards.declared.questions.pop_front();
        if let Some(id) = answered.and_then(|question| question.id) {
            self.done(id, Ok(encoded(ruling)));
        }

        // The turn in flight may be checking a value for that question.
        self.progress.is_in_turn = false;
        self.progress.needs_turn = true;
        self.progress.stuck = None;
        self.safeguards.leftovers = None;

        self.unblock(false);
        if !self.is_catching_up() {
            self.send_held_calls();
        }
        for id in self.open_ids() {
            if !self.safeguards.blocked.contains_key(&id) {
                self.request_step(id);
            }
        }
    }
}
