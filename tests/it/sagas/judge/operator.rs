//! A clerk who approves, and an operator who tells the truth.

use super::{
    code::{APART, Job},
    deploys,
    history::{self, Log},
    ledger::Ledger,
    losses,
    world::{DAY, Request, world},
};
use std::collections::BTreeMap;
use vsr_actor::actors::{
    ActorLimits, Failure,
    prelude::*,
    workflows::{saga::*, *},
};

/// After these, the operator takes the refusal of a call as final, and compares the runs by hand.
const CATCH_UPS_MAX: u32 = 3;

#[derive(Clone, Copy, Debug, PartialEq)]
enum Clerk {
    Approves,
    Denies,
    Forgets,
}

#[derive(Clone, Copy, Debug, PartialEq)]
enum Operator {
    Investigates,
    Retries,
    RetriesNextDay,
    Settles,
    Resumes,
    Completes,
}
use Operator::*;

pub(super) async fn approve(system: &ActorSystem) {
    let waiting: Vec<_> = world(|world| {
        let new = world.approvals.iter_mut().filter_map(|((key, _), is_decided)| {
            (!std::mem::replace(is_decided, true)).then(|| key.clone())
        });
        new.collect()
    });

    for key in waiting {
        let clerk = world(|world| {
            world.choices.pick(&key, &[Clerk::Approves, Clerk::Denies, Clerk::Forgets])
        });
        if clerk != Clerk::Forgets {
            // The saga may have aborted, or be lost in a restore.
            _ = system.workflow::<Job>(key).signal(clerk == Clerk::Approves).await;
        }
    }
}

/// Returns how often each piece of work stands, at the provider and in the ledger together.
pub(super) async fn standing(system: &ActorSystem) -> BTreeMap<String, i64> {
    let (Ledger(mut books), _) = system.actor::<Ledger>("main").state().await.unwrap();
    for (name, count) in world(|world| world.books.clone()) {
        *books.entry(name).or_default() += count;
    }
    books.retain(|_, count| *count != 0);
    books
}

/// Returns the work of a saga and its descendants that stands, apart from that of independent children and of a lost run.
pub(super) async fn work_of(system: &ActorSystem, key: &str) -> Vec<String> {
    let is_own = |name: &String| name.strip_prefix(key).is_some_and(|rest| !rest.contains(APART));
    standing(system).await.into_keys().filter(|name| is_own(name) && !is_lost(name)).collect()
}

fn is_lost(name: &str) -> bool {
    world(|world| {
        world.lost.iter().any(|sent| matches!(&sent.request, Request::Do(lost) if lost == name))
    })
}

pub(super) async fn attend(system: &ActorSystem, log: &mut Log) {
    let sagas = system.workflows_needing_operator(Job::NAME, None).await.unwrap().rows;
    // A possible loss can wait.
    for saga in sagas.into_iter().filter(|saga| saga.possible_loss.is_none()) {
        let timeline = system.workflow_timeline(Job::NAME, &saga.key).await.unwrap().unwrap();
        if let Some(question) = timeline.question {
            if tries_catch_up(&saga.key, &question, log) {
                catch_up(system, &saga.key, &question).await;
                continue;
            }
            if stands_in(&question) && !is_abandoned(system, &saga.key).await {
                log.situations.push("a stand-in".into());
                continue;
            }

            log.questions.push(format!("{:?}", question.kind));
            // A cancellation waits for the answer.
            world(|world| world.may_go_on = true);
            check_completeness(system, &saga.key, &question).await;
            answer(system, &saga.key, question).await;
        } else if let Some(reason) = timeline.info.stuck {
            deploys::guard(&saga.key, &reason);
            system.set_limits(ActorLimits::default()).await.unwrap();
            system.retry_workflow(Job::NAME, &saga.key).await.unwrap();
        }
    }
}

/// Whether catching up is offered and can still help. If so, it notes that answer.
fn tries_catch_up(key: &str, question: &Question, log: &mut Log) -> bool {
    let earlier = log.catch_ups.entry(key.into()).or_default();
    if !question.choices.contains(&Choice::CatchUp) || *earlier == CATCH_UPS_MAX {
        return false;
    }

    *earlier += 1;
    if question.text.contains("answer catch-up again") {
        // One answer must do, unless something has gone wrong.
        log.questions.push("another catch-up".into());
    } else {
        log.situations.push("a catch-up".into());
    }
    true
}

async fn catch_up(system: &ActorSystem, key: &str, question: &Question) {
    let answer = OperatorAnswer::new(question.number, Choice::CatchUp);
    match system.answer_saga(Job::NAME, key, answer).await {
        // Its parent may have answered for it.
        Err(error) if error.to_string().contains("replaced") => {}
        answered => answered.unwrap(),
    }
}

/// Whether the saga only shows a lost run, and waits for what has started that.
fn stands_in(question: &Question) -> bool {
    question.kind == QuestionKind::Restored && !question.choices.contains(&Choice::Retry)
}

/// Whether no saga is left that could start this stand-in again. Its parent may just have done so.
async fn is_abandoned(system: &ActorSystem, key: &str) -> bool {
    let sagas = history::sagas(system).await;
    for saga in sagas.iter().filter(|saga| saga.ended_at.is_none() || saga.key == key) {
        let timeline = system.workflow_timeline(Job::NAME, &saga.key).await.unwrap().unwrap();
        if !timeline.question.as_ref().is_some_and(stands_in) {
            return false;
        }
    }
    true
}

/// Checks that a question names all of the saga's own work that stands, apart from that of a lost run.
async fn check_completeness(system: &ActorSystem, key: &str, question: &Question) {
    let entries = question.standing.iter().chain(&question.operation);
    let name_in = |entry: &TimelineEntry| match entry.input.as_ref()?.decode() {
        Ok(Request::Do(name)) => Some(name),
        _ => entry.input.as_ref()?.decode::<(String, i64)>().ok().map(|(name, _)| name),
    };
    let shown: Vec<_> = entries.filter_map(name_in).collect();

    let is_own = |name: &String| name.rsplit_once(':').is_some_and(|(saga, _)| saga == key);
    let mut own = standing(system).await.into_keys().filter(is_own);
    let omits_work = question.kind != QuestionKind::Restored
        && own.any(|name| !shown.contains(&name) && !is_lost(&name));
    world(|world| world.report(omits_work, "a question omits work"));
}

async fn answer(system: &ActorSystem, key: &str, question: Question) {
    let child = question.operation.as_ref().and_then(|operation| operation.child.as_ref());
    let habits: &[_] = match question.kind {
        QuestionKind::Unknown if child.is_some() => &[Investigates, Settles],
        // Settling an undo action would have to put work back.
        QuestionKind::Unknown if key.ends_with("undo") => &[Investigates, Retries],
        QuestionKind::Unknown => &[Investigates, Retries, RetriesNextDay, Settles],
        QuestionKind::NotDone => &[Retries, Settles],
        QuestionKind::Restored if stands_in(&question) => &[Settles],
        QuestionKind::Restored => &[compare_with_lost_run(system, key, &question).await],
        _ => &[Settles],
    };

    let habit = if let [only] = habits {
        *only
    } else {
        world(|world| world.choices.pick("operator", habits))
    };
    if habit == RetriesNextDay {
        tokio::time::sleep(DAY).await;
    }
    let step_key = question.operation.as_ref().and_then(|operation| operation.key.clone());
    if question.kind == QuestionKind::NotDone {
        world(|world| world.spent_keys.extend(step_key.clone()));
    }
    if let Some(child) = child {
        world(|world| world.deleted.remove(child.key()));
        losses::dismiss_below(system, child.key()).await;
    }

    let choice = match habit {
        // The work of a deleted child has been taken back.
        Investigates if child.is_some() => Choice::NotDone,
        Investigates => {
            if world(|world| world.investigate(&step_key.unwrap())) {
                Choice::Done
            } else {
                Choice::NotDone
            }
        }
        Retries | RetriesNextDay => Choice::Retry,
        Resumes => Choice::Resume,
        Completes => Choice::Completed,
        Settles if take_back(system, key).await => Choice::Failed,
        Settles => return,
    };

    world(|world| {
        world.notes.add_answer(key, &question, choice);
        world.records.vouched.clear();
    });

    let mut answer = OperatorAnswer::new(question.number, choice);
    if habit == Completes {
        answer = answer.with_value([""; 0]).unwrap();
    }
    match system.answer_saga(Job::NAME, key, answer).await {
        Err(ActorError::Failed(Failure::NotApplicable { .. })) if choice == Choice::Retry => {}
        // Only matching code can check a value.
        Err(error) if deploys::guard(key, &error.to_string()) => {
            _ = system.retry_workflow(Job::NAME, key).await.unwrap()
        }
        Err(error)
            if question.kind == QuestionKind::Restored
                && error.to_string().contains("replaced") => {}
        answered => answered.unwrap(),
    }
}

/// Follows the table in docs/sagas.md.
async fn compare_with_lost_run(system: &ActorSystem, key: &str, question: &Question) -> Operator {
    let mut missing = Vec::new();
    for sent in world(|world| world.lost.clone()) {
        let counts = sent.saga.starts_with(key) && !matches!(sent.request, Request::Mail(_));
        if !counts || !world(|world| world.investigate(&sent.key)) {
            continue;
        }

        let timeline = system.workflow_timeline(Job::NAME, &sent.saga).await.unwrap();
        let mut done = timeline
            .into_iter()
            .flat_map(|timeline| timeline.entries)
            .filter(|entry| entry.ended_at.is_some() && !entry.has_failed && !entry.is_dropped);
        if !done.any(|entry| entry.key.as_ref() == Some(&sent.key)) {
            missing.push(sent.key);
        }
    }

    let matches = |next: &TimelineEntry| match &next.key {
        Some(key) => missing.contains(key),
        None => next.has_effect && !next.is_undo,
    };
    if missing.is_empty() {
        // After another reply than the recorded one, each operation needs its own answer.
        if question.choices.contains(&Choice::Resume) { Resumes } else { Retries }
    } else if question.planned.iter().all(matches) {
        Retries
    } else if key.ends_with("undo") {
        Completes
    } else {
        Settles
    }
}

/// Takes back all work of a saga by hand, unless it has some in flight.
async fn take_back(system: &ActorSystem, key: &str) -> bool {
    let timeline = system.workflow_timeline(Job::NAME, key).await.unwrap().unwrap();
    let mut pending =
        timeline.entries.iter().filter(|entry| entry.has_effect && entry.ended_at.is_none());
    if pending.any(|entry| entry.effect.is_some() || entry.key.is_none()) {
        return false;
    }

    let sagas = system.workflows(Job::NAME, None).await.unwrap();
    let apart: Vec<_> = sagas
        .iter()
        .filter(|saga| saga.key.len() > key.len() && saga.key.ends_with(APART))
        .collect();
    let is_own =
        |name: &str| name.starts_with(key) && !apart.iter().any(|saga| name.starts_with(&saga.key));

    write_off(system, is_own).await;
    true
}

/// Takes work back by hand. `is_own` selects the names of that work, and the keys of its sagas.
pub(super) async fn write_off(system: &ActorSystem, is_own: impl Fn(&str) -> bool) {
    let standing = standing(system).await;
    world(|world| {
        world.has_written_off = true;
        world.late.retain(|sent| !is_own(&sent.saga));
        // A child that is started again has new keys, so it could never match the work of the lost run.
        world.lost.retain(|sent| !is_own(&sent.saga));
        for (name, count) in standing.into_iter().filter(|(name, _)| is_own(name)) {
            *world.books.entry(name).or_default() -= count;
        }
    });
}
