//! Compares what a restored group says about its lost runs with what the provider has seen.

use super::{
    code::{Job, Types},
    history,
    world::{Request, Sent, World, world},
};
use crate::archived::ArchivedGroup;
use std::collections::BTreeSet;
use vsr_actor::actors::{
    prelude::*,
    workflows::{saga::Choice, *},
};

/// The "little before" of the summary, in nanoseconds. It covers the rounding of times.
pub(super) const MARGIN: u64 = 10_000_000;

/// Part of the possible loss of an ended saga that has run again in the lost group.
pub(super) const RAN_AGAIN: &str = "another run under its key";

#[derive(Default)]
pub(super) struct Records {
    /// The keys of the steps whose answer from the provider is recorded.
    answered: BTreeSet<String>,
    /// The keys of all recorded steps.
    pub(super) shown: BTreeSet<String>,
    /// The recorded operations that have ended, each with the key of its saga.
    results: Vec<(String, TimelineEntry)>,
    /// The work of the sagas that have completed in the archive, until an operator rules on any saga.
    pub(super) vouched: BTreeSet<String>,
    /// The requests for which the operator has asked the provider.
    pub(super) unknown: Vec<Sent>,
}

impl Records {
    /// Whether an operation has ended otherwise than in the record of its saga.
    pub(super) fn contradict(&self, saga: &str, own: &TimelineEntry) -> bool {
        let mut recorded = self.results.iter().filter(|(key, _)| key == saga);
        has_result(own) && recorded.any(|(_, entry)| differ(own, entry))
    }
}

fn has_result(entry: &TimelineEntry) -> bool {
    let is_work = entry.has_effect || entry.key.is_some() || entry.child.is_some();
    is_work && entry.ended_at.is_some() || is_ruling(entry)
}

/// Whether it is an operator's answer that the saga's code can see.
fn is_ruling(entry: &TimelineEntry) -> bool {
    let choices = [Choice::Retry, Choice::Done, Choice::NotDone];
    choices.iter().any(|choice| entry.to_string() == format!("answer {choice}"))
}

/// Whether the entries are of the same operation, and have different results.
fn differ(own: &TimelineEntry, recorded: &TimelineEntry) -> bool {
    if is_ruling(own) {
        return is_ruling(recorded) && own.to_string() != recorded.to_string();
    }

    let is_same_operation = match (&own.key, &own.child) {
        (None, None) => own.input == recorded.input,
        _ => own.key == recorded.key && own.child == recorded.child,
    };
    is_same_operation && (own.value != recorded.value || own.has_failed != recorded.has_failed)
}

impl World {
    pub(super) fn check_against_records(&mut self, key: &str, request: &Request) {
        self.report(self.records.answered.contains(key), "sends a recorded step again");

        let vouched = &self.records.vouched;
        let is_mistake = matches!(request, Request::Refund(names) if names.iter().any(|name| vouched.contains(name)));
        self.report(is_mistake, "refunds by mistake");
    }
}

/// Checks that no lost payment is hidden, and notes those of which the operator can learn.
pub(super) async fn compare(
    group: &ArchivedGroup<Types>,
    unknown_since: Option<u64>,
    situations: &mut Vec<String>,
) {
    let timelines = timelines(&group.system).await;
    let data_end = group.summary().await.data_end;
    let now = group.time().await;
    let is_since =
        |sent: &Sent, time: u64| now - sent.at.elapsed().as_nanos() as u64 + MARGIN > time;

    let mut kept = BTreeSet::new();
    let mut recorded = BTreeSet::new();
    let mut flagged = BTreeSet::new();
    for Timeline { info, entries, question, .. } in timelines {
        kept.extend(entries.into_iter().filter_map(|entry| entry.key));
        for entry in question.into_iter().flat_map(|question| question.recorded) {
            note_answer(&info.key, &entry);
            recorded.extend(entry.key);
        }
        if info.possible_loss.is_some_and(|reason| reason.contains(RAN_AGAIN)) {
            flagged.insert(info.key);
        }
    }

    world(|world| {
        for sent in world.attempts.clone() {
            let is_unknown = unknown_since.is_some_and(|time| is_since(&sent, time));
            let is_shown = recorded.contains(&sent.key) || flagged.contains(&sent.saga);
            let is_lost = is_since(&sent, data_end + 2 * MARGIN) && !kept.contains(&sent.key);
            world.report(is_lost && !is_shown && !is_unknown, "hides a lost payment");

            if is_lost {
                situations
                    .push(if is_shown { "a shown payment" } else { "an unknown payment" }.into());
            }
            world.records.unknown.extend(is_unknown.then(|| sent.clone()));
            world.lost.extend((is_unknown || is_shown).then_some(sent));
        }
        world.records.shown = recorded;
    });
}

fn note_answer(saga: &str, entry: &TimelineEntry) {
    if has_result(entry) {
        world(|world| world.records.results.push((saga.into(), entry.clone())));
    }
    if entry.value.is_some() {
        world(|world| world.records.answered.extend(entry.key.clone()));
    }
}

async fn timelines(system: &ActorSystem) -> Vec<Timeline> {
    let mut timelines = Vec::new();
    for saga in history::sagas(system).await {
        timelines.extend(system.workflow_timeline(Job::NAME, &saga.key).await.unwrap());
    }
    timelines
}
