//! Finds the sagas and the effects that a restore loses, in the results behind its cut.

use super::{Follower, Step, history::write};
use crate::{
    Commit,
    actors::{
        handler::types::Find,
        model::{ActorId, Encoded, command::EARLY_RESULT, value::append, workflow::TURN},
        state::{ResidentState, State, record::ActorRecord},
        workflow_data::{
            journal::{Entry, Kind, entries},
            lost_run::{Fate, LossNotice, LostRun, LostSignal, Origin, Sender},
            question::Choice,
            stored::{PendingOperation, Stored},
            trail::Trail,
        },
    },
};
use smol_str::SmolStr;
use std::{collections::BTreeMap, mem};

const WAS_ASKING: &str = "it was still asking because of an earlier restore";
const WAS_DELETED: &str = "an operator has deleted it there, and may have settled it by hand";

/// Follows the results behind a cut.
pub(in crate::actors) struct LossFinder {
    follower: Follower,
    findings: Findings,
}

/// What the lost group has done.
pub(in crate::actors) struct Losses {
    pub(in crate::actors) sagas: Vec<(ActorId, LossNotice)>,
    /// The number of the effects and steps that no saga in `sagas` has, by their name.
    pub(in crate::actors) effects: BTreeMap<SmolStr, u64>,
    /// The head of the lost group's state, after its last result.
    pub(in crate::actors) head: ResidentState,
}

struct Findings {
    at_cut: State,
    find: Find,
    workflows: BTreeMap<ActorId, Workflow>,
    effects: BTreeMap<SmolStr, u64>,
    /// Whether the last write of the current result has added a signal.
    has_new_signal: bool,
}

/// The history of one workflow key.
struct Workflow {
    /// The latest, to which the next patch applies.
    record: Option<Encoded>,
    /// The run in that record, or 0.
    run: u64,
    /// That run, unless it has ended.
    current: Option<LostRun>,
    earlier: Vec<LostRun>,
    origin: Origin,
    is_saga: bool,
    /// Whether that run only stands in for one that an earlier restore has lost.
    is_stand_in: bool,
    doubt: Option<&'static str>,
    has_caught_up: bool,
    /// The number of its steps, by their name.
    steps: BTreeMap<SmolStr, u64>,
}

/// Tells whether the current handler of a result is that of a caller's own message.
#[derive(Clone, Copy, PartialEq)]
enum Call {
    Expected,
    Running,
    Over,
}

impl Call {
    fn after(self, step: &Step<'_>) -> Self {
        match (self, step) {
            (Self::Expected, Step::Handled(_)) => Self::Running,
            (
                _,
                Step::Handled(_) | Step::Failed(_) | Step::Dequeue | Step::Proceed(..) | Step::Tick,
            ) => Self::Over,
            _ => self,
        }
    }
}

impl LossFinder {
    pub(in crate::actors) fn new(at_cut: State, find: Find) -> Self {
        Self {
            follower: Follower { head: at_cut.head.clone(), parts: at_cut.parts.clone() },
            findings: Findings {
                at_cut,
                find,
                workflows: BTreeMap::new(),
                effects: BTreeMap::new(),
                has_new_signal: false,
            },
        }
    }

    pub(in crate::actors) fn follow(
        &mut self,
        commit: &Commit,
        operation: &[u8],
    ) -> Result<(), String> {
        let mut call = Call::Expected;
        self.findings.has_new_signal = false;
        self.follower.follow(commit, operation, &mut |_, actor, step| {
            call = call.after(step);
            self.findings.note(actor, step, call)
        })
    }

    pub(in crate::actors) fn finish(mut self) -> Losses {
        let head = self.follower.head;
        self.findings.count_effects_that_have_ended(&head);

        let Findings { workflows, mut effects, .. } = self.findings;
        let mut sagas = Vec::new();
        for (id, mut workflow) in workflows {
            workflow.close_run();
            let Workflow { earlier: runs, origin, doubt, has_caught_up, steps, .. } = workflow;

            if runs.is_empty() {
                steps
                    .into_iter()
                    .for_each(|(name, count)| *effects.entry(name).or_default() += count);
            } else {
                sagas.push((
                    id,
                    LossNotice { runs, origin, doubt: doubt.map(Into::into), has_caught_up },
                ));
            }
        }
        Losses { sagas, effects, head }
    }
}

impl Findings {
    fn note(&mut self, actor: &ActorId, step: &Step<'_>, call: Call) -> Result<(), String> {
        match step {
            Step::Write { change, .. } => {
                let Some(workflow) = self.workflow(actor)? else { return Ok(()) };
                write(&mut workflow.record, change)?;
                self.has_new_signal = workflow
                    .note_change(call)
                    .map_err(|reason| format!("{actor} cannot be read: {reason}"))?;
            }
            Step::Key(key, _) if call == Call::Running => {
                let run =
                    self.workflows.get_mut(actor).and_then(|workflow| workflow.current.as_mut());
                if let Some(signal) =
                    run.and_then(|run| run.signals.last_mut()).filter(|_| self.has_new_signal)
                {
                    signal.sender = Sender::Caller(Some((*key).into()));
                }
            }
            Step::Effect(name, _) if ![TURN, EARLY_RESULT].contains(name) => {
                self.count_effect(actor, name)
            }
            _ => {}
        }
        Ok(())
    }

    fn count_effect(&mut self, actor: &ActorId, name: &str) {
        let counts =
            self.workflows.get_mut(actor).map_or(&mut self.effects, |workflow| &mut workflow.steps);
        *counts.entry(name.into()).or_default() += 1;
    }

    /// The restored group would send those again, however long ago their receivers have seen the keys.
    fn count_effects_that_have_ended(&mut self, lost: &ResidentState) {
        let at_cut = self.at_cut.head.effects.clone();
        for effect in at_cut.iter().filter(|effect| !effect.stays_inside()) {
            if lost.effects.pending.get(&effect.id).is_none() {
                self.count_effect(&effect.actor, effect.name());
            }
        }
    }

    /// Returns `None` unless the restored group can store this actor as a workflow.
    fn workflow(&mut self, actor: &ActorId) -> Result<Option<&mut Workflow>, String> {
        let active = self.at_cut.head.version;
        let actor_type = (self.find)(&actor.type_name);
        if !actor_type.is_ok_and(|actor_type| actor_type.is_workflow && actor_type.since <= active)
        {
            return Ok(None);
        }

        if !self.workflows.contains_key(actor) {
            let record = self.at_cut.record(actor).wait().map_err(|error| error.to_string())?;
            self.workflows.insert(actor.clone(), Workflow::at_cut(record)?);
        }
        Ok(self.workflows.get_mut(actor))
    }
}

impl Workflow {
    fn at_cut(record: Option<Encoded>) -> Result<Self, String> {
        let stored = stored_in(record.as_ref())?;
        let journal = Encoded(stored.journal[..].into());
        let shared_bytes = journal.len() as u64;
        let current = stored.progress.is_unfinished().then(|| LostRun {
            journal,
            shared_bytes,
            ..run_of(&stored)
        });

        Ok(Self {
            record,
            run: stored.progress.run,
            current,
            earlier: Vec::new(),
            origin: Origin::Actor,
            is_saga: stored.safeguards.declared.is_saga,
            is_stand_in: stored.awaits_start(),
            doubt: None,
            has_caught_up: false,
            steps: BTreeMap::new(),
        })
    }

    /// Returns whether the workflow has got a signal.
    fn note_change(&mut self, call: Call) -> Result<bool, String> {
        let stored = stored_in(self.record.as_ref())?;
        if mem::replace(&mut self.run, stored.progress.run) != stored.progress.run {
            self.replace_run(&stored, call);
        }

        let Some(current) = &mut self.current else { return Ok(false) };
        let declared = &stored.safeguards.declared;
        self.is_saga = declared.is_saga || stored.safeguards.lost.is_some();
        self.is_stand_in = stored.awaits_start();
        self.doubt = declared.may_have_run.then_some(WAS_ASKING);
        self.has_caught_up = !declared.may_have_run;

        let Some((time, outcome)) = stored.progress.end.clone() else {
            return Ok(extend(current, stored, call));
        };
        current.journal = with_last_turn(&current.journal, &stored.journal);
        current.fate = Fate::Ended(time, outcome);

        // Unless an operator has settled it, its code has come to the recorded end.
        let operations = Trail::of(&current.journal).operations;
        self.has_caught_up |= operations.last().is_some_and(|last| last.label.kind == Kind::End);
        self.close_run();
        Ok(false)
    }

    fn replace_run(&mut self, next: &Stored, call: Call) {
        if mem::take(&mut self.is_stand_in) {
            self.current = None;
        }
        if let Some(current) = &mut self.current {
            current.fate = Fate::Deleted;
            self.doubt = Some(WAS_DELETED);
        }
        self.close_run();

        if next.progress.run != 0 {
            self.current = Some(run_of(next));
            self.origin = match &next.safeguards.parent {
                Some(parent) => Origin::Parent(parent.clone()),
                None if call == Call::Running => Origin::Caller,
                None => Origin::Actor,
            };
        }
    }

    /// Keeps the current run if it may be a saga, and the restored group lacks something of it.
    fn close_run(&mut self) {
        let Some(run) = self.current.take() else { return };
        let is_lost = run.fate != Fate::Unfinished || run.journal.len() as u64 > run.shared_bytes;

        // Only its first turn shows what a workflow is, but a signal can report a payment before that.
        let may_be_saga = || Trail::of(&run.journal).operations.is_empty() && run.has_acted();
        if is_lost && (self.is_saga || may_be_saga()) {
            self.earlier.push(run);
        }
    }
}

fn stored_in(record: Option<&Encoded>) -> Result<Stored, String> {
    let Some(record) = record else { return Ok(Stored::default()) };
    ActorRecord::parse(record).map_err(|error| error.to_string())?;
    Stored::in_record(record).map_err(|failure| failure.to_string())
}

/// Returns a run whose journal is still empty.
fn run_of(Stored { progress, safeguards, .. }: &Stored) -> LostRun {
    LostRun {
        seed: safeguards.seed,
        version: progress.version,
        input_fingerprint: progress.input_fingerprint,
        started_at: progress.started_at,
        journal: Encoded([].into()),
        shared_bytes: 0,
        signals: Vec::new(),
        timers: BTreeMap::new(),
        fate: Fate::Unfinished,
    }
}

/// Brings an unfinished run up to date, and returns whether it has got a signal.
fn extend(run: &mut LostRun, stored: Stored, call: Call) -> bool {
    let sender = if call == Call::Running { Sender::Caller(None) } else { Sender::Actor };
    // After an earlier restore, the saga may have got the signal from its record.
    let earlier_runs = stored.safeguards.lost.iter().flat_map(|lost| &lost.runs);
    let recorded: Vec<_> =
        earlier_runs.flat_map(|run| &run.signals).filter(|signal| signal.is_delivered).collect();

    let earlier_signals = run.signals.len();
    let added = stored.journal.get(run.journal.len()..).unwrap_or_default();
    for (_, entry) in entries(added).flatten() {
        if let Entry::Signal(value) | Entry::LateSignal(_, value) = entry {
            let original =
                recorded.get(run.signals.len()).filter(|original| original.value == value);
            let sender = original.map_or(&sender, |original| &original.sender).clone();
            run.signals.push(LostSignal { value, sender, is_delivered: false });
        }
    }

    let timers = stored.progress.open.iter().filter_map(|(id, open)| match open {
        PendingOperation::Timer(due) => Some((*id, *due)),
        _ => None,
    });
    run.timers = timers.collect();
    run.journal = Encoded(stored.journal.into());
    run.signals.len() > earlier_signals
}

/// Completes the last journal before an end. The message that ends a workflow leaves only an outline of what it adds.
fn with_last_turn(journal: &[u8], outline: &[u8]) -> Encoded {
    let known = Trail::of(journal);
    let is_known =
        |id| known.operations.binary_search_by_key(&id, |operation| operation.label.id).is_ok();
    let mut whole = journal.to_vec();
    let mut of_next_operation = Vec::new();

    for timed in entries(outline).flatten() {
        let (_, entry) = &timed;
        match entry {
            Entry::Details(_) | Entry::Terms(_) => append(&timed, &mut of_next_operation),
            Entry::Issued(label) if is_known(label.id) => of_next_operation.clear(),
            Entry::Issued(_) => {
                whole.append(&mut of_next_operation);
                append(&timed, &mut whole);
            }
            Entry::Done(id, ..) if known.outcomes.contains_key(id) => {}
            // A timeline takes a repeated refusal as one.
            Entry::Done(..) | Entry::Refusal(..) => append(&timed, &mut whole),
            Entry::Answered(_, answer)
                if matches!(answer.choice, Choice::Completed | Choice::Failed) =>
            {
                append(&timed, &mut whole)
            }
            _ => {}
        }
    }
    Encoded(whole.into())
}
