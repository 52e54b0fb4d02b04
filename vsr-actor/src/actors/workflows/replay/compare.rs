//! Compares what the code does with what the journal has recorded.

use super::{
    history::Signature,
    message::Reread,
    operations::{Operations, Start},
};
use crate::actors::{
    model::clauses::Clause,
    workflow_data::{
        journal::{Details, Kind, Label},
        terms::{Role, Terms},
    },
};
use std::collections::{BTreeMap, BTreeSet};

const ADVICE: &str = "roll back, and guard the change with `cx.version()`. If the code has not changed, it is not \
    deterministic";

/// The messages that the code now sends with other values, each with the hash that the journal has.
///
/// A deploy may change a message. But the same is seen if operations were inserted or reordered, so the old values must
/// not turn up in another place.
#[derive(Default)]
pub(super) struct ChangedMessages(Vec<(u32, Option<u64>)>);

/// The outcomes of equal messages. `None` is one in flight, and `Some(None)` an error.
#[derive(Default)]
struct Replies<'a> {
    /// The outcomes that these messages have in the journal.
    recorded: Vec<Option<Option<&'a [u8]>>>,
    /// The outcomes that today's code has received for them.
    received: Vec<Option<Option<&'a [u8]>>>,
}

/// What the journal has recorded about the start of an operation.
pub(super) struct Issued {
    pub(super) label: Label,
    /// `None` in format 1.
    pub(super) details: Option<Details>,
    pub(super) terms: Option<Terms>,
    pub(super) time: u64,
}

pub(super) fn saga_mark(operations: &mut Operations) -> Result<(), String> {
    let Some(saga) = &mut operations.saga else {
        return Err(format!("it has begun as a saga, but the code is none: {ADVICE}"));
    };
    saga.has_fixed_inputs = saga.is_recorded;
    saga.is_recorded = true;
    Ok(())
}

/// Makes up for what the journal of an ended workflow has dropped from the details of the next operation, so that only
/// the rest is compared. Returns `None` if it has dropped them all.
pub(super) fn completed(mut kept: Details, operations: &Operations) -> Option<Details> {
    let own = &operations.starts.front().filter(|_| kept.is_kept_after_end())?.details;
    if kept.input.is_none() && kept.hash == own.hash {
        kept.input.clone_from(&own.input);
    }
    Some(kept)
}

/// Matches an entry with the next operation that the code has created.
pub(super) fn issue(
    operations: &mut Operations,
    Issued { label: recorded, details, terms, time }: Issued,
    changed: &mut ChangedMessages,
) -> Result<(), String> {
    if operations.saga.as_ref().is_some_and(|saga| !saga.is_recorded) {
        return Err(format!("it has begun as a plain workflow, but the code is a saga: {ADVICE}"));
    }

    let id = recorded.id;
    let differs =
        |how: String| format!("operation {id} was `{recorded}`, but the code now {how}: {ADVICE}");
    let mut start = operations.starts.pop_front().ok_or_else(|| differs("does nothing".into()))?;

    // A saga's action is known by what it undoes, so a deploy can correct its input or its receiver.
    let is_action = terms.as_ref().is_some_and(|terms| terms.role == Role::Undo);
    if is_action && recorded.kind.is_message() {
        start.label.name.clone_from(&recorded.name);
    }
    if start.label != recorded {
        return Err(differs(format!("does `{}`", start.label)));
    }
    if let Some((own, recorded)) = start.terms.as_ref().zip(terms.as_ref()) {
        compare_terms(own, recorded).map_err(differs)?;
    }
    if let Some(operation) = operations.open.get_mut(&id) {
        operation.is_issued = true;
    }

    let Some(details) = details else { return Ok(()) };
    if let Some(record) = operations.history.get_mut(&id) {
        record.number = details.number;
        record.issued_at =
            terms.as_ref().and_then(|terms| terms.first_requested_at).unwrap_or(time);
    }
    if is_action {
        return Ok(());
    }

    compare_details(&start, &details).map_err(|how| differs(how.into()))?;
    if !recorded.kind.is_message() || has_same_message(&start, &details) {
        return Ok(());
    }

    if let Some(saga) = &mut operations.saga
        && start.is_binding()
        && Clause::CompareMessages.holds()
    {
        saga.changed.insert(id);
    }
    changed.0.push((id, details.hash));
    Ok(())
}

fn has_same_message(start: &Start, recorded: &Details) -> bool {
    let has_same_hash = start.details.hash == recorded.hash;
    match &start.message {
        Some(message) => has_same_hash && recorded.hash.is_some() || message.matches(recorded),
        None => has_same_hash,
    }
}

fn compare_terms(own: &Terms, recorded: &Terms) -> Result<(), String> {
    if own.role != recorded.role {
        Err(format!("declares it {} instead of {}", own.role, recorded.role))
    } else if own.undoes != recorded.undoes {
        Err("undoes another operation with it".into())
    } else {
        Ok(())
    }
}

/// Matches an entry with a stop that the code has asked for.
pub(super) fn stop(operations: &mut Operations, id: u32) -> Result<(), String> {
    if !operations.stops.remove(&id) {
        return Err(format!("operation {id} was dropped, but the code now keeps it"));
    }

    // A step or a child stays open until its `Done`.
    if operations.open.get(&id).is_some_and(|operation| operation.label.kind.is_timer()) {
        operations.open.remove(&id);
    }
    Ok(())
}

fn compare_details(start: &Start, recorded: &Details) -> Result<(), &'static str> {
    let own = &start.details;
    if own.random_numbers != recorded.random_numbers {
        return Err(
            "calls `cx.random()` more or less often before it, which changes the later numbers",
        );
    }

    match (start.rehash, &recorded.input) {
        // `has_same_message` compares these inputs.
        _ if start.terms.is_some() && start.label.kind.is_message() => Ok(()),
        (Some(_), Some(_)) if own.hash == recorded.hash => Ok(()),
        (Some(rehash), Some(input)) => match rehash(input) {
            Reread { hash, .. } if hash != own.hash => Err("gives it another input"),
            Reread { has_lost_field: true, .. } if start.is_binding() => {
                Err("gives it another input, which has lost a field")
            }
            _ => Ok(()),
        },
        (None, None) if own.number == recorded.number => Ok(()),
        (None, None) => {
            Err("gives it another key, because an undo action was added or removed before its own")
        }
        _ => Err("gives it another input"),
    }
}

/// The undo action and the later operations come from today's code, so they would move another amount than a changed
/// operation has. One that was not done has moved nothing, so a deploy may correct it for a retry.
fn check_binding_inputs(operations: &Operations) -> Result<(), String> {
    let saga = operations.saga.as_ref().filter(|saga| saga.has_fixed_inputs);
    let Some(id) = saga.and_then(|saga| saga.changed.difference(&saga.not_done).next()) else {
        return Ok(());
    };

    let signature = &operations.history[id].signature;
    Err(format!(
        "operation {id} was {signature}, but the code now gives it another input: {ADVICE}"
    ))
}

impl ChangedMessages {
    /// Fails if going on would repeat a message, or act on the reply to another one.
    pub(super) fn check(&self, operations: &Operations) -> Result<(), String> {
        if self.0.is_empty() {
            return Ok(());
        }
        check_binding_inputs(operations)?;

        let mut messages = BTreeMap::<_, Replies<'_>>::new();
        for (id, hash) in &self.0 {
            let record = &operations.history[id];
            let outcome = record.outcome.as_ref().map(|outcome| outcome.as_deref().ok());
            let sent = Signature { hash: *hash, ..record.signature.clone() };
            let current = record.signature.clone();
            messages.entry((record.is_undo, sent)).or_default().recorded.push(outcome);
            messages.entry((record.is_undo, current)).or_default().received.push(outcome);
        }

        for start in &operations.starts {
            let Some(record) = operations.history.get(&start.label.id) else { continue };
            let signature = &record.signature;
            if let Some(replies) = messages.get(&(record.is_undo, signature.clone()))
                && replies.recorded.len() > replies.received.len()
            {
                return Err(format!(
                    "{signature} would repeat a message that was sent in the place of another: {ADVICE}"
                ));
            }
        }

        let moved = messages
            .iter()
            .find(|(_, replies)| !replies.recorded.is_empty() && !replies.received.is_empty());
        let is_reordered =
            messages.values().all(|replies| replies.recorded.len() == replies.received.len());
        let is_harmless = messages.values().all(|replies| replies.recorded == replies.received);
        match moved {
            Some(((_, signature), _))
                if !is_harmless && (is_reordered || operations.is_undoing()) =>
            {
                Err(format!("the messages of {signature} now come in another order: {ADVICE}"))
            }
            _ => Ok(()),
        }
    }

    /// Returns what a replay that matches its journal still cannot prove.
    pub(super) fn warnings(&self, operations: &Operations) -> BTreeSet<String> {
        let mut warnings = BTreeSet::new();
        if !operations.format.records_details() {
            warnings.insert(
                "its journal has format 1, so its messages, inputs and keys cannot be compared"
                    .into(),
            );
        }

        for (id, _) in &self.0 {
            let signature = &operations.history[id].signature;
            warnings.insert(format!(
                "{signature} was sent with another message than the code now has: check that the later operations and \
                 the undo actions fit the old one"
            ));
        }

        for ((_, signature), count) in &operations.counts {
            if *count > 1 && signature.kind == Kind::Step && signature.hash.is_none() {
                warnings.insert(format!(
                    "{signature} repeats, and only its order tells one from another: use `step_with`"
                ));
            }
        }
        warnings
    }
}
