//! The provider, and all that is seen from outside of the group. A day lasts 48 seconds here.

use super::{choices::Choices, code::Job, deploys::Deploys, losses::Notes, records::Records};
use crate::{bank::Declined, group::SECOND};
use std::{
    cell::RefCell,
    collections::{BTreeMap, BTreeSet},
    sync::{Arc, Weak},
    time::Duration,
};
use tokio::time::{Instant, sleep};
use vsr_actor::actors::{Retry, prelude::*};

pub(super) const DAY: Duration = Duration::from_secs(48);

thread_local! {
    /// Under a paused clock, steps and handlers run on the test's thread.
    pub(super) static WORLD: RefCell<World> = RefCell::default();
}

pub(super) fn world<T>(access: impl FnOnce(&mut World) -> T) -> T {
    WORLD.with_borrow_mut(access)
}

#[derive(Clone, Debug, Serialize, Deserialize)]
pub(super) enum Request {
    Do(String),
    Mail(String),
    /// Takes work back, whether or not it stands.
    Refund(Vec<String>),
    /// Takes back what this key has done, and blocks it.
    Void(String),
}

#[derive(Clone, Copy, Debug, PartialEq)]
enum Fate {
    Accepted,
    Refused,
    /// It is answered after the deadline.
    Slow,
    /// The provider does not look at the key.
    Rejected,
    RequestLost,
    AnswerLost,
    Late,
    /// The provider stores a 500 for the key, after or without acting.
    FailsAfterActing,
    Fails,
}
use Fate::*;

#[derive(Clone)]
pub(super) struct Sent {
    pub(super) saga: String,
    pub(super) key: String,
    pub(super) request: Request,
    pub(super) at: Instant,
}

#[derive(Default)]
pub(super) struct World {
    pub(super) choices: Choices,
    pub(super) deploys: Deploys,
    pub(super) notes: Notes,
    pub(super) records: Records,
    /// How often each piece of work stands.
    pub(super) books: BTreeMap<String, i64>,
    /// By their keys. `None` is a 500. They are forgotten after a day.
    answers: BTreeMap<String, (Instant, Option<bool>)>,
    /// A void and an operator can look these up permanently.
    acted: BTreeMap<String, Request>,
    blocked: BTreeSet<String>,
    pub(super) late: Vec<Sent>,

    pub(super) attempts: Vec<Sent>,
    /// For each saga, alive while one of its attempts is in flight.
    in_flight: BTreeMap<String, Weak<()>>,
    /// The earlier work on which each piece relies.
    pub(super) basis: BTreeMap<String, Vec<String>>,
    /// The sagas that have asked for an approval, each with a number for that wait, and whether it was decided.
    pub(super) approvals: BTreeMap<(String, u64), bool>,

    /// The input of each saga, for repeating its start.
    pub(super) inputs: BTreeMap<String, Job>,
    /// The bytes by which outputs are longer than they need to be.
    pub(super) padding: usize,
    /// The independent children whose failure a parent has caught.
    pub(super) taken_for_failed: BTreeSet<String>,
    /// The sagas that were deleted before their end, until a parent asks about them.
    pub(super) deleted: BTreeSet<String>,

    /// The keys that were not done when an operator asked for a retry.
    pub(super) spent_keys: BTreeSet<String>,
    /// The attempts that a restore has lost, as far as the operator knows them.
    pub(super) lost: Vec<Sent>,
    /// Whether an operator has taken work back by hand.
    pub(super) has_written_off: bool,
    /// Whether the ledger refuses the next debit, because a restore has lost the money for that.
    pub(super) lacks_deposit: bool,
    pub(super) cancelled_at: Option<Instant>,
    /// Whether a commit or a delay lets work go on after a cancellation.
    pub(super) may_go_on: bool,
    /// Whether something has happened that no code can deal with.
    pub(super) may_ask: bool,
    pub(super) violations: BTreeSet<&'static str>,
}

pub(super) async fn send(
    request: Request,
    attempt: Attempt,
) -> Result<Result<(), Declined>, EffectError> {
    let _in_flight = world(|world| world.watch(&request, &attempt));
    let (fate, answer) = world(|world| world.attempt(attempt, request));

    sleep(if fate == Slow { 25 * SECOND } else { SECOND }).await;
    match answer {
        _ if fate == Rejected => Err(Retry::reject(Declined).into()),
        Some(true) => Ok(Ok(())),
        Some(false) => Ok(Err(Declined)),
        None => Err("no answer".into()),
    }
}

impl Request {
    fn is_undo(&self) -> bool {
        matches!(self, Self::Refund(_) | Self::Void(_))
    }
}

impl World {
    pub(super) fn report(&mut self, holds: bool, violation: &'static str) {
        if holds {
            self.violations.insert(violation);
        }
    }

    /// Keeps the attempts of deleted sagas from counting for later ones with the same keys.
    pub(super) fn forget_attempts_below(&mut self, key: &str) {
        self.in_flight.retain(|saga, _| !saga.starts_with(key));
    }

    /// Forgets what held only for the group that a restore from the archive replaces.
    pub(super) fn begin_again(&mut self) {
        // The replays say again what the restored sagas rely on.
        self.basis.clear();
        self.spent_keys.clear();
        self.deploys.forget_check();
        self.may_go_on = true;

        if self.choices.renew() {
            self.lacks_deposit = self.choices.pick_evenly("lost deposit", &[false, false, true]);
            self.may_ask |= self.lacks_deposit;
        }
    }

    /// Checks that the attempt may begin now.
    fn watch(&mut self, request: &Request, attempt: &Attempt) -> Arc<()> {
        let must_finish = matches!(request, Request::Do(name) if !name.ends_with("authorise"))
            && self.attempts.iter().any(|sent| sent.key == attempt.key);
        let is_cancelled = self.cancelled_at.is_some_and(|time| time.elapsed() > SECOND / 4);
        if is_cancelled && !(request.is_undo() || must_finish || self.may_go_on) {
            self.violations.insert("works after a cancellation");
        }

        self.check_against_records(&attempt.key, request);
        if self.spent_keys.contains(&attempt.key) {
            self.violations.insert("retries a declined key");
        }

        let others = self.in_flight.entry(attempt.actor.key().into()).or_default();
        if request.is_undo() && others.strong_count() > 0 {
            self.violations.insert("undoes with work in flight");
        }
        let own = others.upgrade().unwrap_or_default();
        *others = Arc::downgrade(&own);
        own
    }

    fn attempt(
        &mut self,
        Attempt { key, actor, .. }: Attempt,
        request: Request,
    ) -> (Fate, Option<bool>) {
        let sent = Sent {
            saga: actor.key().into(),
            key: key.clone(),
            request: request.clone(),
            at: Instant::now(),
        };
        self.attempts.push(sent.clone());
        if let Some((stored_at, answer)) = self.answers.get(&key) {
            if stored_at.elapsed() >= DAY {
                self.answers.remove(&key);
            } else if answer.is_none() {
                return (Fails, None);
            }
        }

        let fates = [
            Accepted,
            Refused,
            Slow,
            Rejected,
            RequestLost,
            AnswerLost,
            Late,
            FailsAfterActing,
            Fails,
        ];
        let fate = self.choices.pick(&format!("{request:?}"), &fates);
        let is_lenient = matches!(&request, Request::Mail(_))
            || matches!(&request, Request::Do(name) if name.ends_with("authorise"));
        self.may_ask |= !is_lenient
            && match fate {
                Refused => request.is_undo(),
                Rejected => request.is_undo() || self.choices.faults.len() > 1,
                Fails | FailsAfterActing => true,
                _ => false,
            };

        let answer = match fate {
            Rejected | RequestLost => None,
            Late => {
                self.late.push(sent);
                None
            }
            _ => self.receive(key, request, fate).filter(|_| fate != AnswerLost),
        };
        (fate, answer)
    }

    fn receive(&mut self, key: String, request: Request, fate: Fate) -> Option<bool> {
        if let Some((_, answer)) = self.answers.get(&key) {
            return *answer;
        }

        let acts = !matches!(fate, Refused | Fails) && !self.blocked.contains(&key);
        if acts {
            self.act(&request);
            self.acted.insert(key.clone(), request);
        }

        let answer = (!matches!(fate, Fails | FailsAfterActing)).then_some(acts);
        self.answers.insert(key, (Instant::now(), answer));
        answer
    }

    fn act(&mut self, request: &Request) {
        match request {
            Request::Mail(_) => {}
            Request::Do(name) => {
                self.may_go_on |= name.ends_with("wire");
                *self.books.entry(name.clone()).or_default() += 1;
                self.report(self.books[name] > 1, "pays twice");
            }
            Request::Refund(names) => {
                for name in names {
                    *self.books.entry(name.clone()).or_default() -= 1;
                }
                self.check_order(names);
            }
            Request::Void(key) => {
                self.blocked.insert(key.clone());
                if let Some(Request::Do(name)) = self.acted.remove(key) {
                    *self.books.entry(name).or_default() -= 1;
                }
            }
        }
    }

    pub(super) fn check_order(&mut self, undone: &[String]) {
        let standing = self.books.iter().filter(|(_, count)| **count > 0);
        if standing
            .filter_map(|(name, _)| self.basis.get(name))
            .flatten()
            .any(|earlier| undone.contains(earlier))
        {
            self.violations.insert("undoes what standing work relies on");
        }
    }

    /// Tells an operator whether a key has acted, and rules out a late request.
    pub(super) fn investigate(&mut self, key: &str) -> bool {
        self.blocked.insert(key.into());
        self.acted.contains_key(key)
    }

    pub(super) fn deliver_late_requests(&mut self) {
        for Sent { key, request, .. } in std::mem::take(&mut self.late) {
            self.receive(key, request, Accepted);
        }
    }
}
