//! The payouts and their messages, in a form that the model and a replica can be compared in.

use crate::{
    group::Types,
    judge::{Verdict, same},
    payouts::{Payout, PayoutResult},
    script::Place,
    starts::{Phase, Starts},
};
use std::collections::BTreeMap;
use vsr_actor::actors::{
    Actors, DeadLetter,
    inject::View,
    workflows::{Run, Workflow, WorkflowMessage},
};

/// The dead letter of a start with an equal input recommends this call.
const ADVICE: &str = "try_start";

/// What the actor of a payout shows.
#[derive(Debug, PartialEq)]
pub(crate) enum Stored {
    Running(Option<Payout>),
    Ended(PayoutResult),
    OnlyKey,
}

#[derive(Default)]
pub(crate) struct PayoutContents {
    pub(crate) stored: BTreeMap<u32, Stored>,
    turns: BTreeMap<Place, u32>,
    /// Each start, and whether its reason says that it has repeated the first input.
    dead_letters: Vec<(Option<Payout>, bool)>,
    /// The queued starts and dead letters of each key, in order.
    undelivered: Vec<Payout>,
}

impl PayoutContents {
    pub(crate) fn of_model(starts: &Starts) -> Self {
        let stored = starts.started.iter().map(|(number, (payout, phase))| match phase {
            Phase::Running => (*number, Stored::Running(Some(*payout))),
            Phase::Ended => (*number, Stored::Ended(payout.expected_result())),
            Phase::Expired => (*number, Stored::OnlyKey),
        });
        let letters = starts.dead_letters.iter().copied();
        let with_reason = |payout| (Some(payout), starts.is_repeat(payout));

        Self {
            stored: stored.collect(),
            turns: starts.turns.clone(),
            dead_letters: letters.clone().map(with_reason).collect(),
            undelivered: by_number(starts.queued().chain(letters)),
        }
    }

    pub(crate) fn of_replica<const VERSION: u32>(actors: &Actors<Types, VERSION>) -> Self {
        let view = View::of(actors);
        let runs = actors.iter::<Run<Payout>>();
        let turns = view.effects().filter(|effect| effect.actor.type_name() == Payout::NAME);
        let letters = view.dead_letters().filter(|letter| is_for_payout(letter));
        let messages = actors.undelivered::<Run<Payout>>();

        Self {
            stored: runs.map(|(key, run)| (Payout::number_in(key), stored_in(&run))).collect(),
            turns: turns
                .map(|turn| (turn.id.into(), Payout::number_in(turn.actor.key())))
                .collect(),
            dead_letters: letters.map(describe_letter).collect(),
            undelivered: by_number(messages.filter_map(|(_, message)| start_in(message))),
        }
    }

    pub(crate) fn check(&self, expected: &Self) -> Verdict {
        same("payouts", &self.stored, &expected.stored)?;
        same("turns", &self.turns, &expected.turns)?;
        same("dead letters of starts", &self.dead_letters, &expected.dead_letters)?;
        same("queued starts", &self.undelivered, &expected.undelivered)
    }
}

pub(crate) fn is_for_payout(letter: &DeadLetter) -> bool {
    letter.to.type_name() == Payout::NAME
}

fn stored_in(run: &Run<Payout>) -> Stored {
    match run.result() {
        Some(result) => Stored::Ended(result),
        None if run.has_only_key() => Stored::OnlyKey,
        None => Stored::Running(run.input()),
    }
}

fn describe_letter(letter: &DeadLetter) -> (Option<Payout>, bool) {
    (letter.message.decode().ok().and_then(start_in), letter.reason.contains(ADVICE))
}

fn start_in(message: WorkflowMessage<Payout>) -> Option<Payout> {
    if let WorkflowMessage::Start(payout) = message { Some(payout) } else { None }
}

fn by_number(starts: impl Iterator<Item = Payout>) -> Vec<Payout> {
    let mut starts: Vec<_> = starts.collect();
    starts.sort_by_key(|payout| payout.number);
    starts
}
