//! The model's rules for workflow keys: which start takes one, and what becomes of the others.

use crate::{payouts::Payout, script::Place};
use std::collections::BTreeMap;

#[derive(Clone, Copy, Debug, PartialEq)]
pub(crate) enum Phase {
    Running,
    Ended,
    /// Only the key and the outcome are left.
    Expired,
}

/// A queued message for a payout.
#[derive(Clone, Copy, Debug)]
enum Mail {
    Start(Payout),
    /// The result of the only turn, which ends the payout.
    Decision,
}

/// All payouts by their numbers, and the work that waits for them.
#[derive(Clone, Default)]
pub(crate) struct Starts {
    /// A key is never freed, so no entry is removed.
    pub(crate) started: BTreeMap<u32, (Payout, Phase)>,
    /// The pending effects that run the code of payouts.
    pub(crate) turns: BTreeMap<Place, u32>,
    /// The queued starts that have found their keys taken.
    pub(crate) dead_letters: Vec<Payout>,
    queue: Vec<(u32, Mail)>,
}

impl Starts {
    pub(crate) fn phase_of(&self, number: u32) -> Option<Phase> {
        self.started.get(&number).map(|(_, phase)| *phase)
    }

    pub(crate) fn queued(&self) -> impl Iterator<Item = Payout> {
        self.queue.iter().filter_map(|(_, mail)| match mail {
            Mail::Start(payout) => Some(*payout),
            Mail::Decision => None,
        })
    }

    pub(crate) fn is_queued(&self, number: u32) -> bool {
        self.queued().any(|payout| payout.number == number)
    }

    /// Returns whether this input has taken its key.
    pub(crate) fn is_repeat(&self, payout: Payout) -> bool {
        self.started.get(&payout.number).is_some_and(|(first, _)| *first == payout)
    }

    /// Takes a free key. `turn` is the position of the effect that runs the payout.
    pub(crate) fn start(&mut self, payout: Payout, turn: Place) {
        self.started.insert(payout.number, (payout, Phase::Running));
        self.turns.insert(turn, payout.number);
    }

    pub(crate) fn enqueue(&mut self, payout: Payout) {
        self.queue.push((payout.number, Mail::Start(payout)));
    }

    /// Does nothing for any other effect.
    pub(crate) fn finish_turn(&mut self, effect: Place) {
        self.queue.extend(self.turns.remove(&effect).map(|number| (number, Mail::Decision)));
    }

    pub(crate) fn retry_dead_letters(&mut self) {
        for payout in std::mem::take(&mut self.dead_letters) {
            self.enqueue(payout);
        }
    }

    /// Delivers the first message of a payout, after the position `last`. Returns the situation, or `None` if the
    /// payout has no message.
    pub(crate) fn deliver(&mut self, number: u32, last: Place) -> Option<&'static str> {
        let first = self.queue.iter().position(|(to, _)| *to == number)?;
        match self.queue.remove(first) {
            (_, Mail::Start(payout)) => Some(self.deliver_start(payout, last)),
            (_, Mail::Decision) => {
                self.advance(number, Phase::Running, Phase::Ended).map(|()| "payout ends")
            }
        }
    }

    /// Fires the timer of a payout. Returns the situation, or `None` if the payout has no timer.
    pub(crate) fn expire(&mut self, number: u32) -> Option<&'static str> {
        self.advance(number, Phase::Ended, Phase::Expired).map(|()| "payout expires")
    }

    fn deliver_start(&mut self, payout: Payout, last: Place) -> &'static str {
        let Some(phase) = self.phase_of(payout.number) else {
            self.start(payout, Place { index: last.index + 1, ..last });
            return "queued start takes its key";
        };

        self.dead_letters.push(payout);
        match phase {
            Phase::Expired => "queued start meets a kept key",
            _ if self.is_repeat(payout) => "queued start meets an equal input",
            _ => "queued start meets another input",
        }
    }

    fn advance(&mut self, number: u32, from: Phase, to: Phase) -> Option<()> {
        let (_, phase) = self.started.get_mut(&number).filter(|(_, phase)| *phase == from)?;
        *phase = to;
        Some(())
    }
}
