//! Checks that a saga is a possible loss exactly if a bug or a lost signal calls for an operator.

use super::{code::Job, ledger::CHANGING_REFUSAL, records::RAN_AGAIN, world::world};
use std::collections::BTreeSet;
use vsr_actor::actors::{
    Failure,
    prelude::*,
    workflows::{saga::*, *},
};

/// What the operator knows already.
#[derive(Default)]
pub(super) struct Notes {
    /// The operations that questions were about, each with the key of its saga.
    subjects: Vec<(String, TimelineEntry)>,
    /// The sagas that were ended by hand after a restore, before their code could read or ask any more.
    settled: BTreeSet<String>,
    /// The sagas whose possible loss was dismissed, with their start times, because a child may run again.
    dismissed: BTreeSet<(String, u64)>,
}

impl Notes {
    pub(super) fn add_answer(&mut self, key: &str, question: &Question, choice: Choice) {
        self.subjects.extend(question.operation.clone().map(|operation| (key.into(), operation)));

        let is_final = matches!(choice, Choice::Failed | Choice::Completed);
        if is_final && question.kind == QuestionKind::Restored {
            self.settled.insert(key.into());
        }
    }

    fn was_asked_about(&self, key: &str, entry: &TimelineEntry) -> bool {
        self.subjects.iter().any(|(saga, subject)| {
            saga == key && subject.started_at == entry.started_at && subject.input == entry.input
        })
    }
}

/// Compares the mark of a saga with the faults that have reached it.
pub(super) async fn check(system: &ActorSystem, key: &str) {
    let timeline = system.workflow_timeline(Job::NAME, key).await.unwrap().unwrap();
    let saga = &timeline.info;
    let is_marked = saga.possible_loss.is_some();
    let was_dismissed =
        world(|world| world.notes.dismissed.contains(&(key.into(), saga.started_at)));
    if saga.ended_at.is_none() || was_dismissed {
        return;
    }

    let has_failed = saga.status != WorkflowStatus::Completed;
    let has_unseen_panic = timeline.entries.iter().any(|entry| is_unseen_panic(key, entry));
    let causes = [
        (has_failed && has_unseen_panic, "hides a failed handler"),
        (timeline.entries.iter().any(is_changing_refusal), "hides a changing refusal"),
        (saga.unread_signals > 0, "hides an unread signal"),
    ];
    let has_cause = causes.iter().any(|(holds, _)| *holds);
    let has_run_again = saga.possible_loss.as_ref().is_some_and(|loss| loss.contains(RAN_AGAIN));
    let may_be_marked = has_cause
        || has_run_again
        || names_lost_step(&timeline)
        || names_other_result(&timeline)
        || timeline.entries.iter().any(is_unseen_deletion);

    world(|world| {
        world.report(is_marked && !may_be_marked, "a possible loss without a cause");

        let must_be_marked = !world.notes.settled.contains(key);
        for (holds, violation) in causes {
            world.report(holds && must_be_marked && !is_marked, violation);
        }
    });
}

/// Whether its mark names a step of a lost run that the saga has not taken.
fn names_lost_step(Timeline { info, entries, .. }: &Timeline) -> bool {
    let Some(loss) = &info.possible_loss else { return false };
    let is_taken = |key: &String| entries.iter().any(|entry| entry.key.as_ref() == Some(key));
    world(|world| world.records.shown.iter().any(|key| loss.contains(key) && !is_taken(key)))
}

/// Whether its mark rightly says that an operation has ended otherwise than in a lost run.
fn names_other_result(Timeline { info, entries, .. }: &Timeline) -> bool {
    let says_so = info.possible_loss.as_ref().is_some_and(|loss| loss.contains("another result"));
    says_so && world(|world| entries.iter().any(|entry| world.records.contradict(&info.key, entry)))
}

/// Only a call counts, because a child passes its error on to its parent.
fn is_unseen_panic(key: &str, entry: &TimelineEntry) -> bool {
    let is_call = entry.has_effect && entry.child.is_none();
    let has_panicked = entry.error == Some(Failure::Panicked.to_string());
    is_call && has_panicked && !world(|world| world.notes.was_asked_about(key, entry))
}

/// Reads the ledger's own reply, so that it does not matter what the saga has made of it.
fn is_changing_refusal(entry: &TimelineEntry) -> bool {
    let reply = entry.value.as_ref().and_then(|value| value.decode::<Result<(), String>>().ok());
    entry.has_effect && reply == Some(Err(CHANGING_REFUSAL.into()))
}

/// Code that has dropped a child does not ask about its deletion.
fn is_unseen_deletion(entry: &TimelineEntry) -> bool {
    entry.child.as_ref().is_some_and(|child| world(|world| world.deleted.contains(child.key())))
}

/// Dismisses the possible losses among the descendants of a saga, which otherwise cannot run again.
pub(super) async fn dismiss_below(system: &ActorSystem, key: &str) {
    for saga in system.workflows_needing_operator(Job::NAME, None).await.unwrap().rows {
        if saga.possible_loss.is_some() && saga.key.starts_with(key) {
            check(system, &saga.key).await;
            dismiss(system, &saga).await;
        }
    }
}

pub(super) async fn dismiss(system: &ActorSystem, saga: &WorkflowInfo) {
    let is_resolved = system.resolve_workflow(Job::NAME, &saga.key, "checked").await;
    world(|world| {
        world.report(is_resolved != Ok(true), "a possible loss cannot be dismissed");
        world.notes.dismissed.insert((saga.key.clone(), saga.started_at));
    });
}
