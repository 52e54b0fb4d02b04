//! Finds the sagas and the effects that a restore loses, in the results behind its cut.

use super::{Follower, Step, history::write};
use crate::{
    Commit,
    actors::{
        handler::types::Find,
        model::{ActorId, Encoded, command::EARLY_RESULT, value::append, workflow::TURN},
        state::{ResidentState, State, record::ActorRecord},
        workflow_data::{
            journal::{Entry, entries},
            lost_run::{Fate, LossNotice, LostRun, Origin, Trail},
            question::Choice,
            stored::Stored,
        },
    },
};
use smol_str::SmolStr;
use std::{collections::BTreeMap, mem};

/// Follows the results behind a cut.
pub(in crate::actors) struct LossFinder {
    follower: Follower,
    findings: Findings,
}

/// What the lost group has done.
pub(in crate::actors) struct Losses {
    pub(in crate::actors) sagas: Vec<(ActorId, LossNotice)>,
    /// The number of the effects and steps that no saga in `sagas` has, by the type of their actor.
    pub(in crate::actors) effects: BTreeMap<SmolStr, u64>,
    /// The head of the lost group's state, after its last result.
    pub(in crate::actors) head: ResidentState,
}

struct Findings {
    at_cut: State,
    find: Find,
    workflows: BTreeMap<ActorId, Workflow>,
    effects: BTreeMap<SmolStr, u64>,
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
    is_doubted: bool,
    steps: u64,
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
            },
        }
    }

    pub(in crate::actors) fn follow(
        &mut self,
        commit: &Commit,
        operation: &[u8],
    ) -> Result<(), String> {
        let mut call = Call::Expected;
        self.follower.follow(commit, operation, &mut |_, actor, step| {
            call = call.after(step);
            self.findings.note(actor, step, call)
        })
    }

    pub(in crate::actors) fn finish(self) -> Losses {
        let Findings { workflows, mut effects, .. } = self.findings;
        let mut sagas = Vec::new();

        for (id, mut workflow) in workflows {
            workflow.close_run();
            let Workflow { earlier: runs, origin, is_doubted, steps, .. } = workflow;
            if !runs.is_empty() {
                sagas.push((id, LossNotice { runs, origin, is_doubted }));
            } else if steps > 0 {
                *effects.entry(id.type_name).or_default() += steps;
            }
        }
        Losses { sagas, effects, head: self.follower.head }
    }
}

impl Findings {
    fn note(&mut self, actor: &ActorId, step: &Step<'_>, call: Call) -> Result<(), String> {
        match step {
            Step::Write { change, .. } => {
                let Some(workflow) = self.workflow(actor)? else { return Ok(()) };
                write(&mut workflow.record, change)?;
                workflow
                    .note_change(call)
                    .map_err(|reason| format!("{actor} cannot be read: {reason}"))?;
            }
            Step::Effect(name, _) if ![TURN, EARLY_RESULT].contains(name) => {
                match self.workflow(actor)? {
                    Some(workflow) => workflow.steps += 1,
                    None => *self.effects.entry(actor.type_name.clone()).or_default() += 1,
                }
            }
            _ => {}
        }
        Ok(())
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
        let shared_bytes = stored.journal.len() as u64;
        let current =
            stored.progress.is_unfinished().then(|| LostRun { shared_bytes, ..run_of(&stored) });

        Ok(Self {
            record,
            run: stored.progress.run,
            current,
            earlier: Vec::new(),
            origin: Origin::Actor,
            is_saga: stored.safeguards.declared.is_saga,
            is_doubted: false,
            steps: 0,
        })
    }

    fn note_change(&mut self, call: Call) -> Result<(), String> {
        let stored = stored_in(self.record.as_ref())?;
        if mem::replace(&mut self.run, stored.progress.run) != stored.progress.run {
            self.replace_run(&stored, call);
        }

        let Some(current) = &mut self.current else { return Ok(()) };
        let declared = &stored.safeguards.declared;
        self.is_saga = declared.is_saga;
        self.is_doubted = declared.may_have_run;

        match stored.progress.end {
            None => current.journal = Encoded(stored.journal.into()),
            Some((time, outcome)) => {
                current.journal = with_last_turn(&current.journal, &stored.journal);
                current.fate = Fate::Ended(time, outcome);
                self.close_run();
            }
        }
        Ok(())
    }

    fn replace_run(&mut self, next: &Stored, call: Call) {
        if let Some(current) = &mut self.current {
            current.fate = Fate::Deleted;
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

    /// Keeps the current run if it is a saga, and the restored group lacks something of it.
    fn close_run(&mut self) {
        let is_lost = |run: &LostRun| {
            run.fate != Fate::Unfinished || run.journal.len() as u64 > run.shared_bytes
        };
        self.earlier.extend(self.current.take().filter(|run| self.is_saga && is_lost(run)));
    }
}

fn stored_in(record: Option<&Encoded>) -> Result<Stored, String> {
    let Some(record) = record else { return Ok(Stored::default()) };
    ActorRecord::parse(record).map_err(|error| error.to_string())?;
    Stored::in_record(record).map_err(|failure| failure.to_string())
}

fn run_of(stored: &Stored) -> LostRun {
    LostRun {
        seed: stored.safeguards.seed,
        started_at: stored.progress.started_at,
        journal: Encoded(stored.journal[..].into()),
        shared_bytes: 0,
        fate: Fate::Unfinished,
    }
}

/// Completes the last journal before an end. The message that ends a workflow leaves only an outline of what it adds.
fn with_last_turn(journal: &[u8], outline: &[u8]) -> Encoded {
    let known = Trail::of(journal);
    let mut whole = journal.to_vec();
    let mut of_next_operation = Vec::new();

    for timed in entries(outline).flatten() {
        let (_, entry) = &timed;
        match entry {
            Entry::Details(_) | Entry::Terms(_) => append(&timed, &mut of_next_operation),
            Entry::Issued(label) if known.operations.contains_key(&label.id) => {
                of_next_operation.clear()
            }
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
