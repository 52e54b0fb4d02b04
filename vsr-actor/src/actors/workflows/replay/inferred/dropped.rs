//! Finds the undo actions of dropped branches.
//!
//! `try_join!` and `select!` drop a branch whose operation may still succeed. The `cx.undo` behind it then never runs.
//! So a workflow that has failed is replayed once more, as a trial, up to a moment at which that branch still waited.
//! The branch gets its outcome there, and the actions that it registers are collected. A trial starts no operation.

use super::{
    actions::{MissedWrites, UndoAction},
    missed::{MissedAction, next_operation},
};
use crate::{
    actors::{
        model::Encoded,
        workflow_data::journal::Outcome,
        workflows::replay::{
            Moment, Replay,
            history::{Record, Signature},
            operations::{LoadedWorkflow, Operations},
        },
    },
    util::caught,
};
use std::{
    collections::{BTreeMap, BTreeSet},
    mem,
    sync::Arc,
    task::{Context, Waker},
    thread,
};

/// A loop may time out thousands of times, and each trial replays all that came before. So the search gives up on equal
/// operations after this many trials.
const FRUITLESS_MAX: usize = 4;

#[derive(Default)]
pub(super) struct Findings {
    pub(super) actions: Vec<MissedAction>,
    /// A dropped operation behind which the code commits.
    pub(super) missed_commit: Option<Signature>,
    /// One behind which the code registers no action, but changes its state.
    pub(super) missed_write: Option<Signature>,
}

/// Whether an action that precedes an operation is that one's.
#[derive(Clone, Copy, PartialEq)]
enum Claim {
    Clear,
    /// It also follows an operation whose own action in advance may be a general cleanup.
    Doubtful,
}

/// Dropped operations with their numbers.
type Dropped = Vec<(u32, Record)>;

/// # Panics
/// If a trial does not match the journal, because the code is not deterministic.
pub(super) fn search(workflow: &Arc<LoadedWorkflow>) -> Findings {
    let dropped = workflow.lock().dropped_with_effect(|record| !record.has_tied_action);
    search_behind(workflow, dropped)
}

/// Returns a dropped operation with a tied action, behind which the code changes its state.
pub(super) fn write_behind_tied(workflow: &Arc<LoadedWorkflow>) -> Option<Signature> {
    let dropped =
        workflow.lock().dropped_with_effect(|record| record.has_tied_action && !record.is_undo);
    let findings = search_behind(workflow, dropped);

    let mut writes = findings.actions.into_iter().filter_map(|missed| missed.action.missed_writes);
    findings.missed_write.or_else(|| Some(writes.next()?.operation))
}

/// Finds out which of the actions that have not run begin by reading the state. The function has
/// returned at `moment`.
pub(super) fn mark_readers(
    workflow: &Arc<LoadedWorkflow>,
    moment: Moment,
    actions: &mut [UndoAction],
) {
    let mut trial = Replay::trial(&workflow.origin, moment);
    let copy = trial.play_all().unwrap_or_else(|reason| panic!("{reason}"));
    let mut copies = mem::take(&mut copy.lock().inferred.undo_actions);

    for action in actions.iter_mut().filter(|action| action.states.is_none()) {
        let Some(same) = copies.get_mut(action.index) else { continue };
        let value = workflow.lock().tied_value(action);
        try_out(&copy, same, value);
        action.has_read_state = same.has_read_state;
    }
}

fn search_behind(workflow: &Arc<LoadedWorkflow>, dropped: Dropped) -> Findings {
    let undone_in_advance = workflow.lock().undone_in_advance();
    let mut search = Search {
        workflow,
        undone_in_advance,
        findings: Findings::default(),
        fruitless: BTreeMap::new(),
    };

    let (polled, unpolled): (Dropped, Dropped) =
        dropped.into_iter().partition(|(_, record)| record.first_polled_at.is_some());
    search.complete_behind_failures(&unpolled);

    let (never_waited, waited): (Dropped, Dropped) =
        polled.into_iter().partition(|(_, record)| record.first_polled_at == record.dropped_at);
    for (id, record) in never_waited {
        search.complete_at_first_poll(id, &record);
    }

    // A stream is not polled while the body of its loop waits, so the moment before the drop may be too late.
    let unheard = search.complete_at(waited, |record| record.dropped_at.map(|moment| moment - 1));
    search.complete_at(unheard, |record| record.first_polled_at);
    search.findings
}

impl Operations {
    fn dropped_with_effect(&self, is_sought: fn(&Record) -> bool) -> Dropped {
        let is_missed = |record: &Record| {
            record.dropped_at.is_some()
                && (record.has_succeeded() || record.is_unknown())
                && is_sought(record)
        };
        let records = self
            .history
            .range(self.committed_before..)
            .filter(|(_, record)| self.format.undoes_dropped_branches() && is_missed(record));
        records.map(|(id, record)| (*id, record.clone())).collect()
    }

    /// Returns the operations whose actions were registered just before them. An action between two operations belongs to
    /// the first, unless that has one already.
    fn undone_in_advance(&self) -> BTreeMap<u32, Claim> {
        let mut in_advance = BTreeMap::new();
        let mut afterwards = BTreeSet::new();
        for action in
            self.inferred.undo_actions.iter().filter(|action| action.code.tied_to.is_none())
        {
            let lacks_action = |id: &u32| {
                !in_advance.contains_key(id)
                    && self.history.get(id).is_some_and(|earlier| !earlier.has_tied_action)
            };
            let belongs_to_previous = match action.follows {
                Some(id) if lacks_action(&id) => afterwards.insert(id),
                _ => false,
            };
            if !belongs_to_previous {
                let claim = match action.follows {
                    Some(id) if in_advance.contains_key(&id) => Claim::Doubtful,
                    _ => Claim::Clear,
                };
                in_advance
                    .extend(next_operation(&self.history, action).map(|(id, _)| (*id, claim)));
            }
        }
        in_advance
    }
}

/// Returns the outcome with which a trial continues.
fn success(record: &Record) -> Option<Outcome> {
    if record.has_succeeded() { record.outcome.clone() } else { (record.clues.stand_in)().map(Ok) }
}

struct Search<'a> {
    workflow: &'a Arc<LoadedWorkflow>,
    undone_in_advance: BTreeMap<u32, Claim>,
    findings: Findings,
    /// How many trials have found nothing behind equal operations, or `None` once one has found something.
    fruitless: BTreeMap<Signature, Option<usize>>,
}

impl Search<'_> {
    /// Gives each operation its outcome at a moment. Returns those that the code did not await then.
    fn complete_at(
        &mut self,
        dropped: Dropped,
        moment_of: fn(&Record) -> Option<Moment>,
    ) -> Dropped {
        let mut by_moment = BTreeMap::<_, Dropped>::new();
        for (id, record) in dropped {
            by_moment.entry(moment_of(&record).unwrap_or_default()).or_default().push((id, record));
        }

        let mut unheard = Vec::new();
        for (moment, mut left) in by_moment.into_iter().rev() {
            left.retain(|(_, record)| self.is_worth_a_trial(&record.signature));
            // One outcome can end the other branches, which then need a trial of their own.
            while !left.is_empty() && self.complete_in_one_trial(moment, &mut left) {}
            unheard.append(&mut left);
        }
        unheard
    }

    fn is_worth_a_trial(&self, signature: &Signature) -> bool {
        match self.fruitless.get(signature) {
            Some(Some(trials)) => *trials < FRUITLESS_MAX,
            _ => true,
        }
    }

    /// Removes the operations whose outcomes the code takes, and returns whether there were any.
    fn complete_in_one_trial(&mut self, moment: Moment, dropped: &mut Dropped) -> bool {
        let mut trial = Replay::trial(&self.workflow.origin, moment);
        let copy = trial.play_all().unwrap_or_else(|reason| panic!("{reason}"));

        let before = dropped.len();
        dropped.retain(|(id, record)| {
            let known_actions = copy.lock().inferred.undo_actions.len();
            let is_taken = success(record).is_some_and(|outcome| trial.offer(*id, outcome));
            let is_fruitless = copy.lock().inferred.undo_actions.len() == known_actions;
            self.collect(&copy, known_actions, *id, record, moment + 1);

            let trials = self.fruitless.entry(record.signature.clone()).or_insert(Some(0));
            if !is_fruitless {
                *trials = None;
            } else if let Some(count) = trials
                && is_taken
                && before == 1
            {
                *count += 1;
            }
            !is_taken
        });

        self.inherit(trial, &copy);
        dropped.len() < before
    }

    /// For code that starts several operations and awaits them in turn, so that a failure keeps it from the later ones.
    fn complete_behind_failures(&mut self, unpolled: &Dropped) {
        let moments: BTreeSet<_> =
            unpolled.iter().filter_map(|(_, record)| record.dropped_at).collect();
        let history = self.workflow.lock().history.clone();
        for moment in moments {
            let mut failed = history.iter().filter(|(_, record)| {
                record.clues.taken_at == Some(moment) && !record.has_succeeded()
            });
            let Some(first) = failed.next() else { continue };
            let later = history.iter().filter(|(_, record)| {
                record.dropped_at == Some(moment) && record.created_at < moment
            });

            let mut trial = Replay::trial(&self.workflow.origin, moment - 1);
            let copy = trial.play_all().unwrap_or_else(|reason| panic!("{reason}"));
            let found_before = self.findings.actions.len();
            let mut each_has_action = true;
            for (id, record) in [first].into_iter().chain(later) {
                let known_actions = copy.lock().inferred.undo_actions.len();
                if !success(record).is_some_and(|outcome| trial.offer(*id, outcome)) {
                    break;
                }
                each_has_action &= copy.lock().inferred.undo_actions.len() > known_actions;
                if unpolled.iter().any(|(missed, _)| missed == id) {
                    self.collect(&copy, known_actions, *id, record, moment);
                }
            }

            // The path to these actions was made up, and one that several operations share may undo the failed ones too.
            for missed in &mut self.findings.actions[found_before..] {
                missed.is_certain = false;
                missed.is_unknown |= !each_has_action;
            }
            self.inherit(trial, &copy);
        }
    }

    /// For a branch that was dropped in the poll that began it, because another one failed at once.
    fn complete_at_first_poll(&mut self, id: u32, record: &Record) {
        let moment = record.dropped_at.unwrap_or_default();
        let mut trial = Replay::trial(&self.workflow.origin, moment);
        let Some(outcome) = success(record) else { return };
        trial.planted = Some((id, outcome));
        let Ok(copy) = trial.play_all() else { return };

        let known_actions = copy.lock().inferred.actions_before_planted;
        self.collect(&copy, known_actions, id, record, moment);
        self.inherit(trial, &copy);
    }

    /// Takes the actions that the trial has registered behind its first `known_actions`.
    fn collect(
        &mut self,
        copy: &Arc<LoadedWorkflow>,
        known_actions: usize,
        id: u32,
        record: &Record,
        since: Moment,
    ) {
        let mut operations = copy.lock();
        if operations.committed_before > id {
            self.findings.missed_commit.get_or_insert(record.signature.clone());
        }

        let known_actions = known_actions.min(operations.inferred.undo_actions.len());
        let actions = operations.inferred.undo_actions.split_off(known_actions);
        let next = actions
            .last()
            .and_then(|action| next_operation(&operations.history, action))
            .map(|(_, next)| next.signature.clone());
        drop(operations);

        let writes = copy.take_writes(since).map(|change| MissedWrites {
            id,
            operation: record.signature.clone(),
            change,
        });
        if writes.is_some() && actions.is_empty() {
            self.findings.missed_write.get_or_insert(record.signature.clone());
        }

        // A tied action belongs to an operation that only the trial has.
        for mut action in actions.into_iter().filter(|action| action.code.tied_to.is_none()) {
            action.missed_writes.clone_from(&writes);
            try_out(copy, &mut action, None);
            self.add(action, id, record, since, next.clone());
        }
    }

    /// `next` is the operation behind the action, to which it may belong instead.
    fn add(
        &mut self,
        mut action: UndoAction,
        id: u32,
        record: &Record,
        since: Moment,
        next: Option<Signature>,
    ) {
        let real = self.workflow.lock();
        let has_acted = real
            .history
            .range(id + 1..)
            .any(|(_, later)| later.created_at >= since && later.outcome.is_some());
        let has_registered =
            real.inferred.undo_actions.iter().any(|later| later.registered_at >= since);
        let has_gone_on = real.moment > since;
        action.index = real.inferred.undo_actions.len() + self.findings.actions.len();
        drop(real);

        let has_same_receiver = |operation: &Signature| {
            operation.kind.is_message()
                && action.first_operation.as_ref().is_some_and(|first| first.name == operation.name)
        };
        let suits_next =
            next.as_ref().is_some_and(has_same_receiver) && !has_same_receiver(&record.signature);
        let is_certain = !(suits_next || has_acted || has_registered || record.is_unknown());
        let claim = self.undone_in_advance.get(&id).filter(|_| !is_certain && next.is_some());
        if claim.is_some_and(|claim| *claim == Claim::Clear || suits_next) {
            return;
        }

        self.findings.actions.push(MissedAction {
            action,
            operation: record.signature.clone(),
            next,
            since,
            is_certain,
            is_unknown: record.is_unknown() || claim.is_some(),
            was_dropped_then: record.dropped_at == Some(since),
            has_gone_on,
        });
    }

    /// Ends a trial, and redirects the contexts in its undo actions to the real workflow.
    fn inherit(&self, trial: Replay, copy: &LoadedWorkflow) {
        drop(trial);
        _ = copy.heir.set(self.workflow.clone());
    }
}

/// Starts an action in a trial, to note its first operation and whether it reads the state.
fn try_out(copy: &Arc<LoadedWorkflow>, action: &mut UndoAction, value: Option<Encoded>) {
    let reads = copy.lock().inferred.state_reads;
    let first_id = copy.lock().next_id;
    let state = copy.lock().state.clone();

    copy.lock().poller = Some(thread::current().id());
    _ = caught(|| {
        (action.code.run)(copy.clone(), value)
            .as_mut()
            .poll(&mut Context::from_waker(Waker::noop()))
    });

    copy.lock().state = state;
    copy.lock().inferred.before_writes.clear();
    action.has_read_state = copy.lock().inferred.state_reads > reads;
    action.first_operation =
        copy.lock().history.range(first_id..).next().map(|(_, record)| record.signature.clone());
}
