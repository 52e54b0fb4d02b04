//! Draws scripts and workflows.

use crate::{
    model::{BYTES_MAX, CALLS_MAX, DEPTH_MAX, OUTPUTS_MAX},
    payouts::Payout,
    script::{Key, ScriptId, Step, Step::*},
    stage::Stage,
    workflows::{Leg, Trip},
};
use std::sync::Arc;
use vsr_test_support::Random;

/// They are few, so that transactions meet at the same actors.
pub(crate) const KEYS: [Key; 6] = ["a", "b", "c", "d", "e", "f"];

/// The further actors of the deepest transactions.
const CHAIN: [Key; DEPTH_MAX + 1] = ["m", "n", "o", "p", "q", "r", "s", "t", "u"];

/// An actor that is large only inside a transaction.
const LARGE: Key = "z";
const LARGE_BYTES: usize = 900_000;

/// An actor that is deleted as often as it is stored.
const FLEETING: Key = "y";

const TIMERS: [&str; 2] = ["one", "two"];

pub(crate) struct Author {
    pub(crate) stage: Arc<Stage>,
    pub(crate) random: Random,
    /// How many numbers of payouts it has drawn.
    pub(crate) payouts: u32,
}

impl Author {
    pub(crate) fn new(stage: Arc<Stage>, random: Random) -> Self {
        Self { stage, random, payouts: 0 }
    }

    pub(crate) fn transaction(&self, steps: impl Into<Vec<Step>>) -> ScriptId {
        self.stage.add_script(true, steps.into())
    }

    pub(crate) fn message(&self, steps: impl Into<Vec<Step>>) -> ScriptId {
        self.stage.add_script(false, steps.into())
    }

    pub(crate) fn one_in(&mut self, count: u64) -> bool {
        self.random.below(count) == 0
    }

    pub(crate) fn key_except(&mut self, taken: &[Key]) -> Key {
        let free: Vec<_> = KEYS.into_iter().filter(|key| !taken.contains(key)).collect();
        self.random.pick(&free)
    }

    /// Draws the script of an outer message. `depth` bounds the chains of invocations and of later messages.
    pub(crate) fn outer(&mut self, key: Key, depth: u32) -> ScriptId {
        match self.random.below(200) {
            0 => self.near_calls_limit(key),
            1 => self.near_bytes_limit(),
            2 | 3 => self.near_depth_limit(),
            4 | 5 => self.near_outputs_limit(key),
            6..=10 => self.rival_timers(key),
            11..=14 => self.rival_starts(key),
            15 | 16 => self.start_behind_a_message(key),
            17..=20 => self.start_before_ending(key),
            21..=24 => self.changing_existence(key),
            _ => self.script(&[key], depth),
        }
    }

    /// `running` has the actors whose handlers run, with this script's last.
    fn script(&mut self, running: &[Key], depth: u32) -> ScriptId {
        let is_transaction = !self.one_in(4);
        let steps = self.steps(running, depth, is_transaction);
        self.stage.add_script(is_transaction, steps)
    }

    fn steps(&mut self, running: &[Key], depth: u32, is_transaction: bool) -> Vec<Step> {
        let mut steps = Vec::new();
        for _ in 0..=self.random.below(4) {
            steps.push(match self.random.below(10) {
                0..=3 if is_transaction && depth > 0 => self.use_of_another(running, depth - 1),
                4 | 5 if depth > 0 => self.later_work(running[running.len() - 1], depth - 1),
                6 if is_transaction && depth > 0 => {
                    let inner = self.steps(running, depth - 1, true);
                    TryDirectly(self.transaction(inner))
                }
                7 if self.one_in(4) => self.start(is_transaction),
                8 if is_transaction && self.one_in(4) => Exists(self.random.pick(&KEYS)),
                _ => self.own_change(),
            });
        }

        match self.random.below(30) {
            0 => steps.push(Panic),
            1..=5 => steps.push(Refuse),
            6..=20 => steps.push(Store),
            _ => {}
        }
        steps
    }

    fn own_change(&mut self) -> Step {
        match self.random.below(16) {
            0 => Delete,
            1 | 2 => Pad(self.random.pick(&[0, 300, 2500])),
            3 | 4 => CancelTimer(self.random.pick(&TIMERS)),
            5..=10 => Publish(self.random.pick(&[0, 0, 400])),
            _ => Store,
        }
    }

    fn use_of_another(&mut self, running: &[Key], depth: u32) -> Step {
        let to = if self.one_in(30) { self.random.pick(running) } else { self.key_except(running) };
        let invocation = match self.random.below(12) {
            0 => return Count,
            1 | 2 => return Read(to),
            3 | 4 => CatchUnwind,
            5..=8 => Try,
            _ => Invoke,
        };
        invocation(to, self.script(&[running, &[to]].concat(), depth))
    }

    fn later_work(&mut self, own: Key, depth: u32) -> Step {
        let to = self.random.pick(&KEYS);
        match self.random.below(7) {
            0 => Send(to, self.outer(to, depth)),
            1 => Ask { to, question: self.script(&[to], depth), then: self.outer(own, depth) },
            2 | 3 => {
                let name = self.random.pick(&TIMERS);
                let millis = self.random.pick(&[7, 53, 211, 907]);
                SetTimer { name, millis, script: self.outer(own, depth) }
            }
            _ => Effect(self.outer(own, depth)),
        }
    }

    fn start(&mut self, is_transaction: bool) -> Step {
        let number = if self.one_in(3) { self.new_number() } else { self.earlier_number() };
        let payout = self.payout(number);
        if is_transaction && !self.one_in(3) { TryStart(payout) } else { QueueStart(payout) }
    }

    /// The amounts are few, so that two starts often have an equal input.
    fn payout(&mut self, number: u32) -> Payout {
        Payout { number, cents: self.random.below(3) }
    }

    fn new_number(&mut self) -> u32 {
        self.payouts += 1;
        self.payouts - 1
    }

    /// The latest payouts may still be queued or running, and most others have expired.
    pub(crate) fn earlier_number(&mut self) -> u32 {
        let latest = self.random.pick(&[2, self.payouts + 1]);
        self.payouts.saturating_sub(1 + self.random.below(latest.into()) as u32)
    }

    /// Starts a payout twice in one transaction.
    fn rival_starts(&mut self, key: Key) -> ScriptId {
        let number = self.new_number();
        let [first, second] =
            [(); 2].map(|()| self.random.pick(&[TryStart, QueueStart])(self.payout(number)));

        let other = self.key_except(&[key]);
        let steps = match self.random.below(3) {
            0 => [first, second, Store],
            1 => [Invoke(other, self.transaction([first])), second, Store],
            _ => [first, Invoke(other, self.transaction([second])), Store],
        };
        self.transaction(steps)
    }

    /// Queues a start behind a message whose transaction tries to take the same key.
    fn start_behind_a_message(&mut self, key: Key) -> ScriptId {
        let number = self.new_number();
        let [queued, overtaking] = [(); 2].map(|()| self.payout(number));
        let rival = self.transaction([TryStart(overtaking), Store]);
        let send = Send(self.key_except(&[key]), rival);
        self.message([send, QueueStart(queued)])
    }

    /// Starts a payout in a nested transaction whose callee may then refuse or fail, and tries its key again.
    fn start_before_ending(&mut self, key: Key) -> ScriptId {
        let number = self.new_number();
        let nested = self.key_except(&[key]);
        let ending = self.random.pick(&[Store, Refuse, Refuse, Panic]);
        let callee = Invoke(self.key_except(&[key, nested]), self.message([ending]));

        let first = TryStart(self.payout(number));
        let script = self.transaction([first, callee]);
        let call =
            self.random.pick(&[Invoke(nested, script), Try(nested, script), TryDirectly(script)]);
        let second = TryStart(self.payout(number));
        self.transaction([call, second, Store])
    }

    /// Asks for a callee that is created or deleted, and perhaps rolled back. The callee asks for both running actors.
    fn changing_existence(&mut self, key: Key) -> ScriptId {
        let other = if self.one_in(3) { self.key_except(&[key]) } else { FLEETING };
        let change = self.random.pick(&[Store, Delete]);
        let ending = self.random_ending();
        let callee = self.transaction([Exists(other), Exists(key), change, ending]);
        self.transaction([Exists(other), Try(other, callee), Exists(other), Store])
    }

    /// Returns a limit, or one more.
    fn near(&mut self, limit: usize) -> usize {
        limit + usize::from(self.one_in(2))
    }

    /// The reads of a callee count even if it is rolled back. A start counts as two, and as one if it refuses.
    fn near_calls_limit(&mut self, key: Key) -> ScriptId {
        let mut reads = vec![Read(LARGE); self.near(CALLS_MAX) - 6];
        reads.push(self.random_ending());
        let callee = self.key_except(&[key]);
        let reading = Try(callee, self.transaction(reads));

        let number = self.new_number();
        let start = TryStart(self.payout(number));
        self.transaction([reading, Count, Exists(callee), start, start, Store])
    }

    fn near_bytes_limit(&mut self) -> ScriptId {
        let mut steps = vec![Invoke(LARGE, self.message([Pad(LARGE_BYTES)]))];
        steps.extend(vec![Read(LARGE); self.near(BYTES_MAX / LARGE_BYTES) - 1]);
        steps.push(Refuse);
        self.transaction([Try(CHAIN[0], self.transaction(steps)), Store])
    }

    fn near_depth_limit(&mut self) -> ScriptId {
        let depth = self.near(DEPTH_MAX);
        let (chain, innermost) = if self.one_in(3) {
            // A payout is a callee too.
            let number = self.new_number();
            let start = TryStart(self.payout(number));
            (&CHAIN[..depth - 1], self.transaction([start, Delete]))
        } else {
            (&CHAIN[..depth], self.message([Delete]))
        };
        chain.iter().fold(innermost, |callee, key| {
            self.transaction([Invoke(key, callee), Publish(0), Delete])
        })
    }

    /// The outputs of a callee count only if it is not rolled back.
    fn near_outputs_limit(&mut self, key: Key) -> ScriptId {
        let outputs = |count| vec![CancelTimer("none"); count];
        let mut first = outputs(OUTPUTS_MAX / 3);
        first.push(self.random_ending());
        let second = outputs(OUTPUTS_MAX / 3);

        let callee = self.key_except(&[key]);
        let mut steps = outputs(self.near(OUTPUTS_MAX / 3));
        steps.extend([
            Try(callee, self.transaction(first)),
            Invoke(callee, self.message(second)),
            Store,
        ]);
        self.transaction(steps)
    }

    fn random_ending(&mut self) -> Step {
        if self.one_in(3) { Refuse } else { Store }
    }

    /// Gives two actors timers for the same moment. The first to fire cancels or moves the other, or deletes its actor.
    fn rival_timers(&mut self, key: Key) -> ScriptId {
        let rival = self.key_except(&[key]);
        let [own, of_rival] = [rival, key].map(|victim| {
            let blow = match self.random.below(3) {
                0 => Delete,
                1 => CancelTimer("duel"),
                _ => SetTimer { name: "duel", millis: 503, script: self.message([Store]) },
            };
            let script = self.transaction([Invoke(victim, self.message([blow])), Store]);
            SetTimer { name: "duel", millis: 31, script }
        });
        self.transaction([own, Invoke(rival, self.message([of_rival]))])
    }

    /// Sets a timer whose transaction needs space only for its callee.
    pub(crate) fn later_growth(&mut self, key: Key) -> ScriptId {
        let growth = Invoke(self.key_except(&[key]), self.message([Pad(3000)]));
        self.message([SetTimer {
            name: "growth",
            millis: 1103,
            script: self.transaction([growth]),
        }])
    }

    /// Publishes more than one read of events returns.
    pub(crate) fn flood(&mut self, key: Key) -> ScriptId {
        let loud = self.message([Publish(55_000)]);
        let steps: Vec<_> = (0..6).map(|_| Invoke(self.key_except(&[key]), loud)).collect();
        self.transaction(steps)
    }

    pub(crate) fn trip(&mut self) -> Trip {
        let legs = (0..=self.random.below(2)).map(|_| self.leg()).collect();
        Trip { is_saga: self.one_in(2), legs, gives_up: self.one_in(2) }
    }

    /// Each leg changes a callee, so it needs its undo action. Some change nothing else.
    fn leg(&mut self) -> Leg {
        let key = self.random.pick(&KEYS);
        let change = Invoke(self.key_except(&[key]), self.message([Store]));
        let mut steps = vec![change];
        if !self.one_in(3) {
            steps.extend(self.steps(&[key], 2, true));
        }

        let work = self.stage.ticket(self.transaction(steps));
        let undo = self.stage.ticket(self.transaction([change]));
        Leg { key: key.into(), work, undo }
    }
}
