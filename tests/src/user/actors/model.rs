//! A model of messages, timers, effects, events and idempotency keys.
//!
//! It learns only which handlers ran and what they emitted. From that it derives what must be pending, and
//! compares that with the state of the actor layer after each operation.

use super::{
    group::{Action, Executed, Status, Submitted},
    tasks::Settings,
};
use crate::checkers::Violation;
use std::collections::{BTreeMap, BTreeSet, VecDeque};
use vsr_actor::actors::{
    ActorId, Encoded, Failure, Position, Stats,
    inject::{Emitted, Handling, Input, Source, View, without_missed_rounds},
};

/// Returns a violation of a property unless a condition holds.
macro_rules! require {
    ($holds:expr, $property:literal, $($what:tt)*) => {
        if !$holds {
            return Err(Violation::new($property, format!($($what)*)));
        }
    };
}
pub(super) use require;

/// A sender, if it is an actor, and a receiver.
type Route = (Option<ActorId>, ActorId);

/// All positions of one history, with the events at them.
pub(super) type Timeline = BTreeMap<Position, Option<(ActorId, Encoded)>>;

#[derive(Clone)]
pub(super) struct Timer {
    pub(super) due: u64,
    pub(super) set_at: u64,
    period: u64,
    message: Encoded,
}

#[derive(Clone)]
pub(super) struct Effect {
    pub(super) actor: ActorId,
    pub(super) name: String,
    pub(super) requested_at: u64,
    pub(super) finished_at: Option<u64>,
}

#[derive(Clone)]
struct UsedKey {
    hash: u64,
    /// `None` in format 1, where each binary stores the reply in its own type.
    reply: Option<Vec<u8>>,
    time: u64,
    may_be_forgotten: bool,
}

/// The part of the model that a restore rolls back. Fields that end in `_at` are op numbers.
#[derive(Clone, Default)]
pub(super) struct Ledger {
    /// Each message has the op number at which it was queued.
    pub(super) queues: BTreeMap<Route, VecDeque<(u64, Encoded)>>,
    pub(super) timers: BTreeMap<(ActorId, String), Timer>,
    pub(super) dead_letters: Vec<(u64, Route, Encoded)>,
    pub(super) effects: BTreeMap<Position, Effect>,
    /// Whether a restore or a force holds the effects.
    pub(super) is_held: bool,
    /// The names that an operator has held, or `None` for all, each with the op number of its hold.
    pub(super) holds: BTreeMap<Option<String>, u64>,
    pub(super) timeline: Timeline,
    /// Watchers do not see these notices, but they take room like events.
    pub(super) deletions: BTreeSet<Position>,
    keys: BTreeMap<(ActorId, String), UsedKey>,
    /// The checksum of what the last handler of each actor has written in format 2.
    states: BTreeMap<ActorId, Option<u64>>,
}

#[derive(Default)]
pub(super) struct Model {
    pub(super) ledger: Ledger,
    pub(super) backup: Option<Ledger>,
    /// The histories that restores have ended.
    pub(super) lost: Vec<Timeline>,
    pub(super) status: Status,
    pub(super) stats: Stats,
    /// The op number at which each ticket was first committed.
    pub(super) tickets: BTreeMap<u64, u64>,
    /// The last request with an idempotency key.
    pub(super) repeatable: Option<Submitted>,
    pub(super) situations: BTreeMap<&'static str, u64>,
    /// Why the user's checks for the end of a run would fail now.
    pub(super) unfinished: Option<String>,
    /// The keys of the effects of all histories.
    effect_keys: BTreeSet<String>,
    /// Those that the last restore of the current backup has added from its tail.
    tail_keys: Vec<String>,
}

impl Model {
    /// Forgets the previous run, except for its statistics.
    pub(super) fn reset(&mut self) {
        *self = Self { situations: std::mem::take(&mut self.situations), ..Self::default() };
        self.ledger.timeline.insert(Position::START, None);
    }

    pub(super) fn count(&mut self, situation: &'static str, has_occurred: bool) {
        if has_occurred {
            *self.situations.entry(situation).or_default() += 1;
        }
    }

    /// Follows one operation or tick, after which the actor layer has the state `view`.
    pub(super) fn observe(
        &mut self,
        status: Status,
        last: &Executed,
        view: View<'_>,
        settings: &Settings,
    ) -> Result<(), Violation> {
        (self.status, self.stats) = (status, view.stats());
        last.on_disk.into_iter().for_each(|name| *self.situations.entry(name).or_default() += 1);
        let retention = self.stats.limits.idempotency_retention.as_nanos();
        for key in self.ledger.keys.values_mut() {
            key.may_be_forgotten |= u128::from(status.now - key.time) >= retention;
        }
        if let Some(submitted) = &last.submitted {
            if let Some(ticket) = submitted.ticket {
                self.tickets.entry(ticket.number).or_insert(status.op);
            }
            match &submitted.action {
                Action::Actors(input) if !last.is_ignored => {
                    self.on_input(input, submitted, last)?
                }
                action => {
                    // The actor layer notices a restore only at its next operation.
                    return self.on_disturbance(
                        (!last.is_ignored).then_some(action),
                        last,
                        settings,
                    );
                }
            }
        }
        if last.is_ignored {
            self.count("part of a result, or an ignored one", true);
            return Ok(());
        }
        for handling in &last.handlings {
            self.check_handler(handling, settings)?;
            self.on_handling(handling)?;
        }
        for Handling { to, .. } in &last.handlings {
            let is_stored =
                self.ledger.states.get(to).is_none_or(|sum| *sum == view.checksum_of(to));
            require!(is_stored, "results", "{to} is not stored as its handler has left it");
        }
        self.ledger.timeline.entry(self.stats.position).or_default();
        self.count("deliveries paused", self.stats.deliveries_paused);
        self.count("actor waits", self.stats.waiting_actors > 0);
        self.compare(view)
    }

    fn check_handler(&mut self, handling: &Handling, settings: &Settings) -> Result<(), Violation> {
        let Handling { to, panic, lost_field, states, emitted, .. } = handling;
        if let Some(text) = panic {
            require!(
                settings.allows_panics,
                "panic",
                "the handler of {to} panicked: {text}. If that is intended, call `allow_panics`"
            );
        }
        if let Some(field) = lost_field {
            require!(
                settings.dropped_fields.contains(field),
                "upgrade",
                "one binary does not know the stored field `{field}` of {to} or its message. Give a renamed \
                 field a serde alias, and raise the version for a new one. If it is dropped on purpose, call \
                 `allow_dropped_field`"
            );
            self.count("field dropped", true);
        }
        if let Some([read, written]) = states {
            let is_current =
                self.ledger.states.insert(to.clone(), *written).is_none_or(|last| last == *read);
            require!(
                is_current,
                "results",
                "the handler of {to} has not read what the previous one wrote"
            );
        } else if emitted.is_some() {
            self.ledger.states.remove(to);
        }
        Ok(())
    }

    fn on_disturbance(
        &mut self,
        action: Option<&Action>,
        last: &Executed,
        settings: &Settings,
    ) -> Result<(), Violation> {
        match (action, &self.backup) {
            (Some(Action::Backup | Action::CutOff), _) => {
                (self.backup, self.tail_keys) = (Some(self.ledger.clone()), Vec::new())
            }
            (Some(Action::Restore), Some(backup)) => {
                let restored = Ledger { is_held: true, ..backup.clone() };
                self.lost.push(std::mem::replace(&mut self.ledger, restored).timeline);
                self.tail_keys.iter().for_each(|key| _ = self.effect_keys.remove(key));
                let known = self.effect_keys.clone();
                for handling in &last.handlings {
                    self.check_handler(handling, settings)?;
                    self.on_handling(handling)?;
                }
                self.tail_keys = self.effect_keys.difference(&known).cloned().collect();
                self.ledger.timeline.entry(self.stats.position).or_default();
                self.count("restore", true);
                self.count("force with uncommitted effects", !self.tail_keys.is_empty());
                self.count(
                    "effects held",
                    self.ledger.effects.values().any(|it| it.finished_at.is_none()),
                );
            }
            _ => {}
        }
        Ok(())
    }

    fn on_input(
        &mut self,
        input: &Input,
        submitted: &Submitted,
        last: &Executed,
    ) -> Result<(), Violation> {
        let Some(result) = &last.result else { return Ok(()) };
        match input {
            Input::Call { to, idempotency, .. } => {
                if idempotency.is_some() {
                    self.repeatable = Some(submitted.clone());
                }
                return self.on_call(to, idempotency.as_ref(), result, last);
            }
            Input::FinishEffect { id, actor, message } => {
                let pending = self.ledger.effects.get_mut(id).filter(|it| it.finished_at.is_none());
                let is_first =
                    pending.map(|effect| effect.finished_at = Some(self.status.op)).is_some();
                if let Some(message) = message.clone().filter(|_| is_first) {
                    self.enqueue((None, actor.clone()), message);
                }
                self.count(
                    if is_first { "effect finished" } else { "second result of an effect" },
                    true,
                );
            }
            Input::HoldEffects(name) => {
                self.ledger.holds.entry(name.clone()).or_insert(self.status.op);
                self.count("effects held by an operator", true);
            }
            Input::ResumeEffects => (self.ledger.is_held, self.ledger.holds) = Default::default(),
            Input::ResumeEffectType(name) => _ = self.ledger.holds.remove(&Some(name.clone())),
            Input::RetryDeadLetters(id) | Input::DiscardDeadLetters(id) => {
                let is_retry = matches!(input, Input::RetryDeadLetters(_));
                let is_chosen = |letter: &mut (u64, _, _)| id.is_none_or(|id| id == letter.0);
                for (_, route, message) in
                    self.ledger.dead_letters.extract_if(.., is_chosen).collect::<Vec<_>>()
                {
                    self.count(
                        if is_retry { "dead letter retried" } else { "dead letter discarded" },
                        true,
                    );
                    if is_retry {
                        self.enqueue(route, message);
                    }
                }
            }
            _ => {}
        }
        result.as_ref().map(drop).map_err(|failure| Violation::new("model", failure.to_string()))
    }

    fn on_call(
        &mut self,
        to: &ActorId,
        idempotency: Option<&(String, u64)>,
        result: &Result<Vec<u8>, Failure>,
        Executed { handlings, is_format_1, .. }: &Executed,
    ) -> Result<(), Violation> {
        let is_handled =
            |it: &&Handling| matches!(it.source, Source::Request) && it.emitted.is_some();
        let times = handlings.iter().filter(is_handled).count();
        let key = idempotency.map(|(key, hash)| ((to.clone(), key.clone()), *hash));
        let used = key.as_ref().and_then(|(key, hash)| Some((self.ledger.keys.get(key)?, *hash)));
        let situation = match (result, used) {
            (Ok(reply), Some((used, hash))) if times == 0 => {
                require!(
                    used.hash == hash && used.reply.as_ref().is_none_or(|first| first == reply),
                    "idempotency",
                    "the reply belongs to another request"
                );
                "request repeated"
            }
            (Ok(reply), _) => {
                require!(times == 1, "delivery", "the request was handled {times} times");
                let is_new = used.is_none_or(|(used, _)| used.may_be_forgotten);
                require!(
                    is_new,
                    "idempotency",
                    "the request was handled although its key was used"
                );
                let (reply, time) = ((!is_format_1).then(|| reply.clone()), self.status.now);
                let entry =
                    |(key, hash)| (key, UsedKey { hash, reply, time, may_be_forgotten: false });
                self.ledger.keys.extend(key.map(entry));
                "request handled"
            }
            (Err(failure), _) => {
                require!(
                    times == 0,
                    "delivery",
                    "the request was handled, but its caller got: {failure}"
                );
                match failure {
                    Failure::Panicked => "request panicked",
                    Failure::Unencodable { .. } => "request unreadable",
                    Failure::Overloaded { .. } => "request overloaded",
                    Failure::TooLarge { limit, .. } if limit == "state_bytes_max" => {
                        "actor too large"
                    }
                    _ => "request refused",
                }
            }
        };
        self.count(situation, true);
        Ok(())
    }

    fn enqueue(&mut self, route: Route, message: Encoded) {
        self.ledger.queues.entry(route).or_default().push_back((self.status.op, message));
    }

    fn on_handling(
        &mut self,
        Handling { to, from, source, emitted, refusal, .. }: &Handling,
    ) -> Result<(), Violation> {
        let route = (from.clone(), to.clone());
        match source {
            Source::Request => {}
            Source::Invocation => self.count("actor invoked", true),
            Source::Migration => self.count("actor migrated", true),
            Source::Timer(message) => self.on_timer(to, message)?,
            Source::Queue(message) => {
                let next = self.ledger.queues.get_mut(&route).and_then(VecDeque::pop_front);
                let sender =
                    || from.as_ref().map_or("an effect or a retry".into(), ActorId::to_string);
                let is_next = next.is_some_and(|(_, next)| next == *message);
                require!(
                    is_next,
                    "delivery",
                    "{to} got a message from {} twice or out of order",
                    sender()
                );
                self.count("message delivered", true);
            }
        }
        if let Some((asker, answer)) = from.clone().zip(refusal.clone()) {
            self.enqueue((Some(to.clone()), asker), answer);
            self.count("request between actors failed", true);
        } else if let (None, Source::Timer(message) | Source::Queue(message)) = (emitted, source) {
            // The comparison with the state fills in the id.
            self.ledger.dead_letters.push((0, route, message.clone()));
            self.count("dead letter", true);
        }
        emitted.iter().flatten().try_for_each(|output| self.on_output(to, output))
    }

    fn on_timer(&mut self, actor: &ActorId, message: &Encoded) -> Result<(), Violation> {
        let timers = &mut self.ledger.timers;
        let first =
            timers.iter().filter(|((owner, _), _)| owner == actor).min_by_key(|(_, it)| it.due);
        let Some((key, timer)) = first.filter(|(_, it)| it.message == *message) else {
            return Err(Violation::new(
                "timer",
                format!("{actor} got a timer that is not its next one"),
            ));
        };
        let (key, due, now) = (key.clone(), timer.due, self.status.now);
        require!(
            due <= now,
            "timer",
            "the timer {:?} of {actor} fired {} ns early",
            key.1,
            due - now
        );
        if let Some(timer) = timers.remove(&key).filter(|timer| timer.period > 0) {
            let next = now - (now - due) % timer.period + timer.period;
            timers.insert(key, Timer { due: next, set_at: self.status.op, ..timer });
            self.count("timer repeated", true);
            return Ok(());
        }
        let has_twin = timers.values().any(|other| other.due == due);
        self.count("timer fired", true);
        self.count("timers with equal due times", has_twin);
        Ok(())
    }

    fn on_output(&mut self, actor: &ActorId, output: &Emitted) -> Result<(), Violation> {
        let (ledger, op) = (&mut self.ledger, self.status.op);
        match output {
            Emitted::Send(to, message) => {
                self.enqueue((Some(actor.clone()), to.clone()), message.clone())
            }
            Emitted::SetTimer { name, due, period, message } => {
                let timer =
                    Timer { due: *due, set_at: op, period: *period, message: message.clone() };
                let replaced = ledger.timers.insert((actor.clone(), name.to_string()), timer);
                self.count("timer replaced", replaced.is_some());
            }
            Emitted::CancelTimer(name) => {
                let cancelled = ledger.timers.remove(&(actor.clone(), name.to_string()));
                self.count("timer cancelled", cancelled.is_some());
            }
            Emitted::Deletion(position) => {
                ledger.timeline.insert(*position, None);
                ledger.deletions.insert(*position);
            }
            Emitted::Delete => {
                ledger.timers.retain(|(owner, _), _| owner != actor);
                self.count("actor deleted", true);
            }
            Emitted::Effect(id, name) => {
                require!(
                    self.effect_keys.insert(id.to_string()),
                    "effect",
                    "two effects have the key {id}"
                );
                let effect = Effect {
                    actor: actor.clone(),
                    name: name.to_string(),
                    requested_at: op,
                    finished_at: None,
                };
                ledger.effects.insert(*id, effect);
            }
            Emitted::CancelEffect(_) => self.count("effect cancelled", true),
            Emitted::Event(position, event) => {
                _ = ledger.timeline.insert(*position, Some((actor.clone(), event.clone())));
            }
        }
        Ok(())
    }

    fn compare(&mut self, view: View<'_>) -> Result<(), Violation> {
        let (ledger, stats) = (&mut self.ledger, &self.stats);
        let counts = [
            (
                "delivery",
                "queued messages",
                stats.queued_messages,
                ledger.queues.values().map(VecDeque::len).sum(),
            ),
            ("delivery", "dead letters", stats.dead_letters, ledger.dead_letters.len()),
            ("timer", "timers", stats.timers, ledger.timers.len()),
        ];
        if let Some((property, name, found, expected)) =
            counts.iter().find(|it| it.2 != it.3 as u64)
        {
            return Err(Violation::new(
                property,
                format!("there are {found} {name} instead of {expected}"),
            ));
        }
        for ((id, (from, to), message), found) in
            ledger.dead_letters.iter_mut().zip(view.dead_letters())
        {
            let is_same = (&*from, &*to) == (&found.from, &found.to)
                && (*message == found.message
                    || message[..] == *without_missed_rounds(&found.message));
            require!(
                is_same,
                "delivery",
                "dead letter {} is not the message that failed",
                found.id
            );
            *id = found.id;
            message.clone_from(&found.message);
        }
        let pending = ledger.effects.iter().filter(|(_, it)| it.finished_at.is_none());
        let is_same = view
            .effects()
            .map(|it| (&it.id, &it.actor, it.name()))
            .eq(pending.map(|(id, it)| (id, &it.actor, it.name.as_str())));
        require!(
            is_same,
            "effect",
            "the pending effects are not those that were requested and have no result"
        );
        let (found, expected) =
            (stats.effects_held, ledger.is_held || ledger.holds.contains_key(&None));
        require!(found == expected, "effect", "effects_held is {found} instead of {expected}");
        Ok(())
    }
}
