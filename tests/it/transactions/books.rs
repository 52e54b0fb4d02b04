//! Keeps the model's history. The group chooses only which actor is next, and the model says what must happen then.

use crate::{
    actors::{Cell, PANIC},
    contents::{Contents, script_in},
    judge::{Verdict, ensure, same, violation},
    model::{Draft, Event, Message, Origin, Prediction, Setting, World, predict},
    payouts::Payout,
    script::{Fault, Outcome, Place, ScriptId},
    stage::Stage,
    workflows::Trip,
};
use std::collections::{BTreeMap, BTreeSet};
use vsr_actor::{
    Commit,
    actors::{
        Actor, ActorId, PausedCode,
        inject::{Decision, actor_id, method_of},
        workflows::Workflow,
    },
};

const EFFECTS: &str = "effects_max";
const DISK: &str = "disk_reserve_bytes";

pub(crate) struct Books<'a> {
    pub(crate) stage: &'a Stage,
    effects_max: Option<usize>,
    /// The effects that wait for an operator. They have their own room, so they do not count towards `effects_max`.
    pub(crate) failed_effects: usize,
    /// The same for the turns of payouts, which `effects_max` limits separately.
    pub(crate) failed_turns: usize,
    world: World,
    /// Each with a text that its reason must contain.
    pub(crate) dead_letters: Vec<(Message, String)>,
    cured: BTreeSet<ScriptId>,

    /// The state after each result, by its op-number.
    contents: BTreeMap<u64, Contents>,
    /// The events of each message that has any.
    pub(crate) events: Vec<Vec<Event>>,
    pub(crate) effects: BTreeMap<Place, ScriptId>,
    /// How each delivery of a script has ended.
    pub(crate) outcomes: BTreeMap<ScriptId, Vec<Outcome>>,

    /// The op-number, the time, the messages and the expected strikes of the current result.
    op: u64,
    now: u64,
    pub(crate) latest: Vec<Message>,
    culprits: Vec<PausedCode>,
}

impl<'a> Books<'a> {
    pub(crate) fn new(stage: &'a Stage, effects_max: Option<usize>) -> Self {
        Self {
            stage,
            effects_max,
            failed_effects: 0,
            failed_turns: 0,
            world: World::default(),
            dead_letters: Vec::new(),
            cured: BTreeSet::new(),
            contents: [(0, Contents::default())].into(),
            events: Vec::new(),
            effects: BTreeMap::new(),
            outcomes: BTreeMap::new(),
            op: 0,
            now: 0,
            latest: Vec::new(),
            culprits: Vec::new(),
        }
    }

    pub(crate) fn contents_at(&self, op: u64) -> &Contents {
        self.contents.range(..=op).next_back().expect("there is an initial state").1
    }

    pub(crate) fn outcomes_of(&self, script: ScriptId) -> &[Outcome] {
        self.outcomes.get(&script).map_or(&[], Vec::as_slice)
    }

    /// Returns the input that has taken a key.
    pub(crate) fn payout(&self, number: u32) -> Option<Payout> {
        self.world.starts.started.get(&number).map(|(payout, _)| *payout)
    }

    /// Follows one result. If that is a call's, `reply` returns what the group has replied.
    pub(crate) fn follow(
        &mut self,
        commit: &Commit,
        decisions: Vec<Decision>,
        reply: &dyn Fn() -> Outcome,
    ) -> Verdict {
        self.op = commit.op.0;
        self.now = commit.timestamp;
        self.latest.clear();

        let mut strikes = Vec::new();
        let mut takes_message = false;
        let mut callees_left = 0;
        let mut call =
            commit.request.and_then(|request| self.stage.notes().calls.get(&request).copied());
        for decision in decisions {
            match decision {
                Decision::TakeMessage => takes_message = true,
                Decision::Handle { .. } if callees_left > 0 && !takes_message => callees_left -= 1,
                Decision::Handle { actor, .. } if actor.type_name() == Trip::NAME => {
                    takes_message = false
                }
                Decision::Handle { actor, position, .. } if actor.type_name() == Payout::NAME => {
                    self.follow_payout(&actor, position.into(), std::mem::take(&mut takes_message))?
                }
                Decision::Handle { actor, position, paused } => {
                    let call = call.take();
                    let message = if std::mem::take(&mut takes_message) {
                        self.take_message(actor.key())
                    } else if let Some(script) = call {
                        Some(Message {
                            to: actor.key().into(),
                            from: None,
                            script,
                            origin: Origin::Caller,
                        })
                    } else {
                        take_due_timer(&mut self.world, actor.key(), self.now)
                    };
                    let message =
                        message.ok_or_else(|| violation("handler without a cause", actor))?;
                    callees_left = self.handle(message, position.into(), &paused, reply)?;
                }
                Decision::Strike(code) => strikes.push(code),
                other => self.follow_other(other)?,
            }
        }

        let culprits = std::mem::take(&mut self.culprits);
        ensure(strikes.len() >= culprits.len(), "missing timeout", &culprits)?;
        same("strikes", strikes, culprits)?;

        let letters = self.dead_letters.iter().map(|(message, _)| message);
        self.contents.insert(self.op, Contents::of_model(&self.world, letters));
        Ok(())
    }

    /// No client calls a payout, so it handles a message or its timer.
    fn follow_payout(&mut self, actor: &ActorId, place: Place, takes_message: bool) -> Verdict {
        let number = Payout::number_in(actor.key());
        let starts = &mut self.world.starts;
        let situation =
            if takes_message { starts.deliver(number, place) } else { starts.expire(number) };

        self.stage.count(situation.ok_or_else(|| violation("payout without a cause", actor))?);
        Ok(())
    }

    fn follow_other(&mut self, decision: Decision) -> Verdict {
        match decision {
            Decision::WaitForPause(actor, paused) => {
                self.check_wait(&actor, "a pause", &paused, |predicted| {
                    predicted.outcome == Err(Fault::Paused)
                })?;
            }
            Decision::WaitForEffects(actor) => {
                self.check_wait(&actor, EFFECTS, &[], |predicted| {
                    self.lacks_room_for_effects(predicted)
                })?;
            }
            Decision::WaitForDisk(actor) => {
                self.check_wait(&actor, DISK, &[], |predicted| {
                    predicted.committed.is_some() && self.may_be_full()
                })?;
            }
            Decision::SendFromWorkflow { from, to, message } if to.type_name() == Cell::NAME => {
                let from = Some(from.key().into());
                let script = script_in(&message);
                self.world.queue.push(Message {
                    to: to.key().into(),
                    from,
                    script,
                    origin: Origin::Workflow,
                });
            }
            Decision::FinishEffect(id) => {
                self.world.queue.extend(self.world.effects.remove(&id.into()));
                self.world.starts.finish_turn(id.into());
            }
            Decision::RetryDeadLetters => {
                for (message, _) in self.dead_letters.drain(..) {
                    self.stage.count("dead letter retried");
                    self.world.queue.push(message);
                }
                self.world.starts.retry_dead_letters();
            }
            Decision::DiscardDeadLetters => {
                self.dead_letters.clear();
                self.world.starts.dead_letters.clear();
            }
            _ => {}
        }
        Ok(())
    }

    fn take_message(&mut self, key: &str) -> Option<Message> {
        let first = self.world.queue.iter().position(|message| message.to == key)?;
        Some(self.world.queue.remove(first))
    }

    /// Handles one outer message. Returns how many callees commit with it.
    fn handle(
        &mut self,
        message: Message,
        place: Place,
        paused: &[PausedCode],
        reply: &dyn Fn() -> Outcome,
    ) -> Verdict<usize> {
        self.latest.push(message.clone());
        let mut predicted = self.predict(&self.world, &message, place, paused);

        if message.origin == Origin::Caller {
            self.check_call(&message, &mut predicted, reply())?;
        } else {
            let must_wait = predicted.outcome == Err(Fault::Paused)
                || self.lacks_room_for_effects(&predicted)
                || message.origin == Origin::Timer && self.lacks_space(&predicted);
            ensure(!must_wait, "missing wait", &predicted.outcome)?;
        }
        self.count_situations(&message, &predicted);

        let Prediction { outcome, committed, culprit, .. } = predicted;
        if let Some(culprit) = culprit {
            self.cured.insert(culprit.script);
            self.culprits.push(self.method_for(&culprit));
        }

        let callees = committed.map(|draft| self.commit(draft));
        self.report(message, outcome, callees.is_some());
        Ok(callees.unwrap_or(0))
    }

    fn predict(
        &self,
        world: &World,
        message: &Message,
        place: Place,
        paused: &[PausedCode],
    ) -> Prediction {
        let is_paused = |message: &Message| paused.contains(&self.method_for(message));
        let setting = Setting {
            stage: self.stage,
            now: self.now,
            place,
            is_paused: &is_paused,
            cured: &self.cured,
        };
        predict(world, message, setting)
    }

    fn method_for(&self, message: &Message) -> PausedCode {
        let is_transaction = self.stage.script(message.script).is_transaction;
        method_of(actor_id::<Cell>(&message.to), if is_transaction { "Transact" } else { "Act" })
    }

    /// Compares the reply with the prediction, which it replaces if the group had a reason to be overloaded.
    fn check_call(&self, message: &Message, predicted: &mut Prediction, reply: Outcome) -> Verdict {
        let has_key = self.stage.notes().keyed.contains(&message.script);
        let earlier = self.outcomes_of(message.script);
        ensure(!earlier.iter().any(Result::is_ok), "second run of a call", earlier)?;

        let Err(Fault::Overloaded(limit)) = &reply else {
            let lacks_room = self.lacks_room_for_effects(predicted) || self.lacks_space(predicted);
            ensure(!lacks_room, "missing overload", &reply)?;
            let has_missed_timeout = predicted.culprit.is_some() && reply.is_ok();
            return same(
                if has_missed_timeout { "missing timeout" } else { "reply" },
                &reply,
                &predicted.outcome,
            );
        };

        // A call also leaves the room to actors that wait for it, and sends them no more messages.
        let adds_work = |draft: &Draft| {
            self.adds_effect(draft) || draft.payouts > 0 || self.adds_message(draft)
        };
        let stores = predicted.committed.is_some() || has_key && predicted.outcome.is_ok();
        let has_reason = match limit.as_str() {
            EFFECTS => {
                self.effects_max.is_some() && predicted.committed.as_ref().is_some_and(adds_work)
            }
            DISK => stores && self.may_be_full(),
            _ => false,
        };
        ensure(has_reason, "needless overload", (limit, &predicted.outcome))?;

        if self.lacks_space(predicted) {
            self.stage.count("refusal required by a full disk");
        }
        self.stage.count(format!("call refused for {limit}"));
        predicted.outcome = reply;
        predicted.committed = None;
        Ok(())
    }

    /// Checks that the actor's first message or its due timer has a reason to wait.
    fn check_wait(
        &self,
        actor: &ActorId,
        cause: &str,
        paused: &[PausedCode],
        is_reason: impl Fn(&Prediction) -> bool,
    ) -> Verdict {
        if actor.type_name() != Cell::NAME {
            return Ok(());
        }

        let mut world = self.world.clone();
        let timer = take_due_timer(&mut world, actor.key(), self.now);
        let first = world.queue.iter().find(|message| message.to == actor.key());
        let candidates: Vec<_> = timer.iter().chain(first).collect();
        let has_reason = candidates
            .iter()
            .any(|message| is_reason(&self.predict(&world, message, Place::default(), paused)));

        self.stage.count(format!("message waits for {cause}"));
        ensure(has_reason, "needless wait", (actor, cause, candidates))
    }

    fn adds_effect(&self, draft: &Draft) -> bool {
        draft.world.effects.len() > self.world.effects.len()
    }

    fn adds_message(&self, draft: &Draft) -> bool {
        let queued = |world: &World| world.queue.len() + world.starts.queued().count();
        queued(&draft.world) > queued(&self.world)
    }

    fn lacks_room_for_effects(&self, predicted: &Prediction) -> bool {
        let (Some(max), Some(draft)) = (self.effects_max, &predicted.committed) else {
            return false;
        };
        let are_effects_full = self.world.effects.len() >= max + self.failed_effects;
        let are_turns_full = self.world.starts.turns.len() >= max + self.failed_turns;
        are_effects_full && self.adds_effect(draft) || are_turns_full && draft.payouts > 0
    }

    /// Whether any actor would be created or grow, although the primary knows that its disk is full.
    fn lacks_space(&self, predicted: &Prediction) -> bool {
        let Some(draft) = &predicted.committed else { return false };
        let grows = draft.world.cells.iter().any(|(key, new)| {
            self.world.cells.get(key).is_none_or(|old| old.padding < new.padding)
        });
        self.stage.notes().times_without_space.contains(&self.now) && (grows || draft.payouts > 0)
    }

    /// Replicas measure their disks only now and then, so they may still refuse work when there is room again.
    fn may_be_full(&self) -> bool {
        self.stage.notes().first_full_op.is_some_and(|first| first <= self.op)
    }

    /// Returns the number of callees.
    fn commit(&mut self, draft: Draft) -> usize {
        self.world = draft.world;
        self.effects.extend(self.world.effects.iter().map(|(id, result)| (*id, result.script)));
        if !draft.events.is_empty() {
            self.events.push(draft.events);
        }
        draft.callees
    }

    /// Passes an outcome to its receiver. Without one, a message that has not committed becomes a dead letter.
    fn report(&mut self, message: Message, outcome: Outcome, has_committed: bool) {
        self.outcomes.entry(message.script).or_default().push(outcome.clone());
        match message.origin {
            Origin::Caller | Origin::Workflow => {}
            Origin::Ask(script) => {
                let to = message.from.expect("an actor has asked");
                self.world.queue.push(Message {
                    to,
                    from: Some(message.to),
                    script,
                    origin: Origin::Answer(outcome),
                });
            }
            _ if has_committed => {}
            _ => {
                let text = match outcome {
                    Ok(Err(text)) | Err(Fault::TooLarge(text)) => text,
                    Err(Fault::Panicked) => PANIC.into(),
                    _ => String::new(),
                };
                self.dead_letters.push((message, text));
            }
        }
    }

    fn count_situations(&self, message: &Message, predicted: &Prediction) {
        for situation in &predicted.situations {
            self.stage.count(*situation);
        }

        let ending = match (&predicted.committed, &predicted.outcome) {
            _ if !self.stage.script(message.script).is_transaction => return,
            (Some(draft), _) if draft.callees == 0 => return,
            (Some(_), _) => "commits",
            (None, Ok(_)) => "refuses",
            (None, Err(Fault::TimedOut)) => "times out",
            (None, Err(_)) => "fails",
        };
        let origin = match message.origin {
            Origin::Caller => "call",
            Origin::Timer => "timer",
            Origin::Effect => "result",
            Origin::Send | Origin::Invocation => "message",
            Origin::Ask(_) => "ask",
            Origin::Answer(_) => "answer",
            Origin::Workflow
                if message.from.as_ref().is_some_and(|key| key.starts_with("saga")) =>
            {
                "saga"
            }
            Origin::Workflow => "workflow",
        };
        self.stage.count(format!("{origin} {ending}"));
    }
}

/// Removes an actor's first timer if it is due. It stays removed however its handler ends.
fn take_due_timer(world: &mut World, key: &str, now: u64) -> Option<Message> {
    let timers = &mut world.cells.get_mut(key)?.timers;
    let due = timers.iter().filter(|(_, (due, _))| *due <= now);
    let name = due.min_by_key(|(_, (due, _))| *due)?.0.clone();
    let (_, script) = timers.remove(&name)?;
    Some(Message { to: key.into(), from: None, script, origin: Origin::Timer })
}
