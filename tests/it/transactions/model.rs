//! The rules of transactions, for one message at a time. A rollback returns to a copy of the whole world.

use crate::{
    payouts::Payout,
    script::{Fault, Key, Outcome, Place, ScriptId, Seen, Step},
    stage::Stage,
    starts::{Phase, Starts},
};
use std::collections::{BTreeMap, BTreeSet};

pub(crate) const CALLS_MAX: usize = 1000;
pub(crate) const BYTES_MAX: usize = 16 << 20;
pub(crate) const DEPTH_MAX: usize = 8;
/// The setting of the simulated groups.
pub(crate) const OUTPUTS_MAX: usize = 120;

#[derive(Clone, Debug, Default, PartialEq)]
pub(crate) struct CellState {
    pub(crate) value: u64,
    pub(crate) padding: usize,
    /// The due time and the script of each timer, by its name.
    pub(crate) timers: BTreeMap<String, (u64, ScriptId)>,
}

#[derive(Clone, Debug)]
pub(crate) struct Message {
    pub(crate) to: String,
    pub(crate) from: Option<String>,
    pub(crate) script: ScriptId,
    pub(crate) origin: Origin,
}

#[derive(Clone, Debug, PartialEq)]
pub(crate) enum Origin {
    Caller,
    Timer,
    Effect,
    Send,
    /// The sender runs this script with the answer.
    Ask(ScriptId),
    Answer(Outcome),
    Workflow,
    Invocation,
}

#[derive(Clone, Debug, PartialEq)]
pub(crate) struct Event {
    pub(crate) place: Place,
    pub(crate) key: String,
    /// `None` for a deletion.
    pub(crate) hash: Option<u64>,
}

/// All that handlers can change.
#[derive(Clone, Default)]
pub(crate) struct World {
    pub(crate) cells: BTreeMap<String, CellState>,
    pub(crate) tally: u64,
    pub(crate) queue: Vec<Message>,
    /// Each pending effect, with the message that its result becomes.
    pub(crate) effects: BTreeMap<Place, Message>,
    pub(crate) starts: Starts,
}

/// The world as a message has left it so far.
#[derive(Clone, Default)]
pub(crate) struct Draft {
    pub(crate) world: World,
    pub(crate) events: Vec<Event>,
    /// How many callees have not been rolled back.
    pub(crate) callees: usize,
    /// How many of those are payouts that it has started.
    pub(crate) payouts: usize,
    outputs: usize,
    place: Place,
    /// Each deleted actor, and whether a feed can have heard of it.
    deleted: Vec<(String, bool)>,
}

impl Draft {
    fn next_place(&mut self) -> Place {
        self.place.index += 1;
        self.place
    }

    fn publish(&mut self, key: &str, hash: Option<u64>) {
        let place = self.next_place();
        self.events.push(Event { place, key: key.into(), hash });
    }
}

/// The circumstances of a message.
#[derive(Clone, Copy)]
pub(crate) struct Setting<'a> {
    pub(crate) stage: &'a Stage,
    pub(crate) now: u64,
    /// The last position that was taken.
    pub(crate) place: Place,
    pub(crate) is_paused: &'a dyn Fn(&Message) -> bool,
    /// The scripts that hang no more.
    pub(crate) cured: &'a BTreeSet<ScriptId>,
}

pub(crate) struct Prediction {
    pub(crate) outcome: Outcome,
    /// `None` if nothing changes.
    pub(crate) committed: Option<Draft>,
    /// The message whose handler gets a strike.
    pub(crate) culprit: Option<Message>,
    pub(crate) situations: BTreeSet<&'static str>,
}

pub(crate) fn predict(world: &World, message: &Message, setting: Setting<'_>) -> Prediction {
    let mut run = Run {
        setting,
        initial: world,
        draft: Draft { world: world.clone(), place: setting.place, ..Draft::default() },
        running: Vec::new(),
        calls: 0,
        bytes: 0,
        culprit: None,
        situations: BTreeSet::new(),
    };
    let outcome = run.handle(message);
    if run.draft.payouts > 0 {
        let ending =
            if outcome.is_ok() { "try_start commits" } else { "try_start before a failure" };
        run.situations.insert(ending);
    }
    let Run { mut draft, culprit, situations, .. } = run;

    for (key, is_known) in draft.deleted.clone() {
        if is_known {
            draft.publish(&key, None);
        }
    }

    let is_transaction = setting.stage.script(message.script).is_transaction;
    let commits = outcome.as_ref().is_ok_and(|reply| reply.is_ok() || !is_transaction);
    Prediction { outcome, committed: commits.then_some(draft), culprit, situations }
}

struct Run<'a> {
    setting: Setting<'a>,
    /// The world before the outer message. It only tells situations apart.
    initial: &'a World,
    draft: Draft,
    /// The messages whose handlers have not returned, the outer one first.
    running: Vec<Message>,
    calls: usize,
    /// Counts only padding, so no script comes close to the limit without passing it.
    bytes: usize,
    culprit: Option<Message>,
    situations: BTreeSet<&'static str>,
}

/// One running handler.
struct Frame<'a> {
    key: &'a str,
    cell: CellState,
    seen: Seen,
    deletes: bool,
    has_emitted: bool,
    refusal: Option<String>,
}

impl Run<'_> {
    fn handle(&mut self, message: &Message) -> Outcome {
        if (self.setting.is_paused)(message) {
            self.note_if(!self.running.is_empty(), "callee paused");
            return Err(Fault::Paused);
        }

        let script = self.setting.stage.script(message.script);
        let before = script.is_transaction.then(|| self.draft.clone());
        let mut frame = self.frame_for(message);

        self.running.push(message.clone());
        let reply = self.follow(&mut frame, message.script)?;
        self.running.pop();

        match before.filter(|_| reply.is_err()) {
            Some(before) => {
                let is_nested = !self.running.is_empty();
                self.note_if(
                    is_nested && self.draft.callees > before.callees,
                    "nested rollback of callees",
                );

                let has_started = self.draft.payouts > before.payouts;
                self.note_if(has_started && is_nested, "try_start before a nested refusal");
                self.note_if(has_started && !is_nested, "try_start before a refusal");
                self.draft = before;
            }
            None => self.keep(frame)?,
        }
        Ok(reply)
    }

    fn follow(&mut self, frame: &mut Frame<'_>, script: ScriptId) -> Outcome {
        for step in &self.setting.stage.script(script).steps {
            self.step(frame, step)?;
            if let Some(refusal) = frame.refusal.take() {
                return Ok(Err(refusal));
            }
        }
        Ok(Ok(frame.seen.0))
    }

    fn call_directly(&mut self, frame: &mut Frame<'_>, script: ScriptId) -> Result<(), Fault> {
        let before = self.draft.clone();
        let seen = frame.seen.0;
        let mut inner =
            Frame { cell: frame.cell.clone(), seen: Seen(seen), refusal: None, ..*frame };
        let reply = self.follow(&mut inner, script)?;

        if reply.is_ok() {
            *frame = Frame { seen: Seen(seen), ..inner };
        } else {
            self.note_if(self.draft.callees > before.callees, "direct call rolls back callees");
            self.note_if(self.draft.payouts > before.payouts, "try_start before a direct refusal");
            self.draft = before;
        }
        frame.seen.add(&reply);
        Ok(())
    }

    fn frame_for<'m>(&self, message: &'m Message) -> Frame<'m> {
        let cell = self.draft.world.cells.get(&message.to).cloned().unwrap_or_default();
        let answer =
            if let Origin::Answer(outcome) = &message.origin { Some(outcome) } else { None };
        let seen = Seen::at_start(message.script, cell.value, message.from.as_deref(), answer);

        // The answer to a question is a message too.
        let has_emitted = matches!(message.origin, Origin::Ask(_) | Origin::Workflow);
        Frame { key: &message.to, cell, seen, deletes: false, has_emitted, refusal: None }
    }

    fn keep(&mut self, frame: Frame<'_>) -> Result<(), Fault> {
        self.at_most("outputs_max", self.draft.outputs, OUTPUTS_MAX)?;
        if !self.running.is_empty() {
            self.draft.callees += 1;
            self.note_if(frame.deletes, "callee deleted");
            self.add_bytes(if frame.deletes { 0 } else { frame.cell.padding })?;
        }

        let cells = &mut self.draft.world.cells;
        if frame.deletes {
            let is_known = cells.remove(frame.key).is_some() || frame.has_emitted;
            self.draft.deleted.push((frame.key.into(), is_known));
        } else {
            cells.insert(frame.key.into(), frame.cell);
        }
        Ok(())
    }

    fn step(&mut self, frame: &mut Frame<'_>, step: &Step) -> Result<(), Fault> {
        match *step {
            Step::Store => frame.cell.value = frame.seen.0,
            Step::Pad(bytes) => frame.cell.padding = bytes,
            Step::Delete => frame.deletes = true,
            Step::Invoke(to, script) => frame.refusal = self.invoke(frame, to, script)?.err(),
            Step::Try(to, script) => {
                let is_refused = self.invoke(frame, to, script)?.is_err();
                let is_transaction = self.setting.stage.script(script).is_transaction;
                self.note_if(is_refused && is_transaction, "refusal of a transaction caught");
                self.note_if(is_refused && !is_transaction, "refusal of a message caught");
            }
            Step::TryDirectly(script) => self.call_directly(frame, script)?,
            Step::CatchUnwind(to, script) => {
                let outcome = self.invoke(frame, to, script);
                self.note_if(outcome.is_err(), "failure inside catch_unwind");
                _ = outcome?;
            }
            Step::Read(key) => frame.seen.add(self.read(key)?),
            Step::Exists(key) => frame.seen.add(self.exists(key)?),
            Step::TryStart(payout) => frame.seen.add(self.try_start(payout)?),
            Step::Count => frame.seen.add(self.count()?),
            Step::Refuse => frame.refusal = Some(frame.seen.refusal()),
            Step::Panic => {
                self.note_if(self.running.len() > 1, "callee panics");
                return Err(Fault::Panicked);
            }
            Step::Hang => self.hang()?,
            Step::Nap => {}
            Step::Dawdle(to, script) => {
                _ = self.invoke(frame, to, script)?;
                self.situations.insert("slow in sum");
                self.culprit = self.running.first().cloned();
                return Err(Fault::TimedOut);
            }
            _ => self.emit(frame, step),
        }
        Ok(())
    }

    fn emit(&mut self, frame: &mut Frame<'_>, step: &Step) {
        let draft = &mut self.draft;
        draft.outputs += 1;
        frame.has_emitted = true;

        let message = |to: &str, script, origin| Message {
            to: to.into(),
            from: Some(frame.key.into()),
            script,
            origin,
        };
        match *step {
            Step::Publish(_) => draft.publish(frame.key, Some(frame.seen.0)),
            Step::Send(to, script) => draft.world.queue.push(message(to, script, Origin::Send)),
            Step::Ask { to, question, then } => {
                draft.world.queue.push(message(to, question, Origin::Ask(then)))
            }
            Step::SetTimer { name, millis, script } => {
                frame
                    .cell
                    .timers
                    .insert(name.into(), (self.setting.now + millis * 1_000_000, script));
            }
            Step::CancelTimer(name) => {
                let cancelled = frame.cell.timers.remove(name);
                let was_due = cancelled.is_some_and(|(due, _)| due <= self.setting.now);
                self.note_if(was_due && self.running.len() > 1, "due timer of a callee cancelled");
            }
            Step::Effect(script) => {
                let id = draft.next_place();
                let result = Message { from: None, ..message(frame.key, script, Origin::Effect) };
                draft.world.effects.insert(id, result);
                frame.seen.add(id);
                self.note_if(!self.draft.deleted.is_empty(), "effect behind a deletion");
            }
            Step::QueueStart(payout) => draft.world.starts.enqueue(payout),
            _ => unreachable!("{step:?} is no output"),
        }
    }

    fn invoke(&mut self, caller: &mut Frame<'_>, to: Key, script: ScriptId) -> Outcome {
        self.read(to)?;
        if self.draft.deleted.iter().any(|(key, _)| key == to) {
            self.situations.insert("deleted actor invoked");
            return Err(Fault::NotApplicable);
        }
        self.at_most("TRANSACTION_DEPTH_MAX", self.running.len(), DEPTH_MAX)?;
        self.note_if(
            self.draft.world.queue.iter().any(|queued| queued.to == to),
            "queued message overtaken",
        );

        let from = Some(caller.key.into());
        let reply =
            self.handle(&Message { to: to.into(), from, script, origin: Origin::Invocation })?;
        caller.seen.add(&reply);
        Ok(reply)
    }

    /// Returns the value of another actor.
    fn read(&mut self, key: Key) -> Result<u64, Fault> {
        self.add_call()?;
        if self.running.iter().any(|message| message.to == key) {
            self.situations.insert("re-entrancy");
            return Err(Fault::NotApplicable);
        }

        let cell = self.draft.world.cells.get(key);
        let (value, padding) = cell.map_or((0, 0), |cell| (cell.value, cell.padding));
        self.add_bytes(padding)?;
        Ok(value)
    }

    /// A running handler is stored only when it returns, so its actor counts as it was before.
    fn exists(&mut self, key: Key) -> Result<bool, Fault> {
        self.add_call()?;
        let padding = self.draft.world.cells.get(key).map(|cell| cell.padding);
        self.add_bytes(padding.unwrap_or(0))?;

        let exists = padding.is_some();
        let has_existed = self.initial.cells.contains_key(key);
        let is_running = self.running.iter().any(|message| message.to == key);
        self.note_if(exists && !has_existed, "exists sees a creation");
        self.note_if(!exists && has_existed, "exists sees a deletion");
        self.note_if(is_running && exists, "exists of a running actor");
        self.note_if(is_running && !exists, "exists of a new running actor");
        Ok(exists)
    }

    /// Reads a payout, and invokes it if its key is free. The refusal has the key.
    fn try_start(&mut self, payout: Payout) -> Result<Result<(), String>, Fault> {
        self.add_call()?;
        if let Some(situation) = self.obstacle_to_start(payout.number) {
            self.situations.insert(situation);
            return Ok(Err(payout.key()));
        }

        self.add_call()?;
        self.at_most("TRANSACTION_DEPTH_MAX", self.running.len(), DEPTH_MAX)?;

        // Its one output is the effect that runs its code.
        let turn = self.draft.next_place();
        self.draft.world.starts.start(payout, turn);
        self.draft.payouts += 1;
        self.draft.callees += 1;
        self.draft.outputs += 1;
        self.at_most("outputs_max", self.draft.outputs, OUTPUTS_MAX).map(Ok)
    }

    /// Returns the situation if a workflow key is taken.
    fn obstacle_to_start(&self, number: u32) -> Option<&'static str> {
        let initial = &self.initial.starts;
        let current = &self.draft.world.starts;
        Some(match (initial.phase_of(number), current.phase_of(number)) {
            (_, Some(Phase::Expired)) => "try_start meets a kept key",
            (Some(_), Some(_)) => "try_start meets a workflow",
            (None, Some(_)) => "try_start meets an earlier try_start",
            (_, None) if !current.is_queued(number) => return None,
            (_, None) if initial.is_queued(number) => "try_start meets a start in the queue",
            (_, None) => "try_start meets a start among its outputs",
        })
    }

    /// Invokes the tally, which publishes one event.
    fn count(&mut self) -> Result<u64, Fault> {
        self.add_call()?;
        self.draft.callees += 1;
        self.draft.outputs += 1;
        self.draft.next_place();
        self.draft.world.tally += 1;
        Ok(self.draft.world.tally)
    }

    fn hang(&mut self) -> Result<(), Fault> {
        let message = self.running.last().expect("a handler runs");
        if self.setting.cured.contains(&message.script) {
            self.situations.insert("retry after a hang");
            return Ok(());
        }

        self.culprit = Some(message.clone());
        self.situations.insert(if self.running.len() > 1 {
            "callee hangs"
        } else {
            "outer handler hangs"
        });
        Err(Fault::TimedOut)
    }

    fn add_call(&mut self) -> Result<(), Fault> {
        self.calls += 1;
        self.at_most("TRANSACTION_CALLS_MAX", self.calls, CALLS_MAX)
    }

    fn add_bytes(&mut self, bytes: usize) -> Result<(), Fault> {
        self.bytes += bytes;
        self.at_most("TRANSACTION_BYTES_MAX", self.bytes, BYTES_MAX)
    }

    fn at_most(&mut self, limit: &'static str, size: usize, max: usize) -> Result<(), Fault> {
        self.note_if(size > max, limit);
        if size > max { Err(Fault::TooLarge(limit.into())) } else { Ok(()) }
    }

    fn note_if(&mut self, has_occurred: bool, situation: &'static str) {
        if has_occurred {
            self.situations.insert(situation);
        }
    }
}
