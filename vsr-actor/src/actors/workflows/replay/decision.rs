//! Turns what the code has started and stopped into the next decision.

use super::{
    Replay,
    operations::{Operations, Start},
};
use crate::actors::{
    model::limits::at_most,
    workflow_data::{
        control::{Command, Decision, Leftovers, Turn},
        journal::Kind,
    },
    workflows::WorkflowError,
};

/// The bytes that a command adds to a decision beside its value and its name.
const COMMAND_BYTES: u64 = 128;

impl Replay {
    /// Returns the next of the starts and stops that the journal lacks. They stay here until it has them.
    pub(in crate::actors::workflows) fn decision(&self, turn: &Turn) -> Decision {
        let Some(workflow) = self.workflow() else { return Decision::default() };
        let operations = workflow.lock();

        let mut decision = Decision::default();
        if !operations.must_withdraw() {
            add_starts(&mut decision, &operations, turn);
        }
        add_stops(&mut decision, &operations, turn);
        if !operations.format.records_details() {
            return decision;
        }

        decision.seen = self.length() as u64;
        decision.is_committed = operations.is_committed;
        decision.has_final_work = operations.has_final_work;

        let is_tied_child = |id: &u32| {
            operations
                .history
                .get(id)
                .is_some_and(|record| record.child.is_some() && record.has_tied_action)
        };
        decision.tied_children = decision.stops.iter().copied().filter(is_tied_child).collect();

        if decision.starts.iter().any(|(label, _)| matches!(label.kind, Kind::End | Kind::Question))
        {
            decision.leftovers = self.leftovers(&operations);
        }
        if !decision.ends() {
            decision.has_returned = operations.returned.is_some();
            decision.cause.clone_from(&operations.cause);
        }
        decision.state = operations.state.clone().map(|state| {
            at_most("message_bytes_max", state.value.len() as u64, turn.bytes_max).map(|()| state)
        });

        if let Some(saga) = &operations.saga {
            operations.add_saga(saga, &mut decision, turn);
            return decision;
        }
        add_ties(&mut decision, &operations);

        let is_running = operations.returned.is_none();
        let is_cancelled = operations.is_cancelled && !matches!(operations.returned, Some(Ok(_)));
        drop(operations);
        decision.accepts_refusal =
            is_cancelled || (turn.lacks_room && is_running && self.handles_full_journal());
        decision
    }

    fn leftovers(&self, operations: &Operations) -> Leftovers {
        let is_unread = |arrival| {
            operations.signals.contains_key(arrival)
                || operations.assigned_signals.values().any(|other| other == arrival)
        };
        let signals_read =
            self.signals.iter().rposition(|arrival| !is_unread(arrival)).map_or(0, |last| last + 1);
        let signals_skipped =
            (0..signals_read).filter(|index| is_unread(&self.signals[*index])).collect();

        Leftovers { signals_read, signals_skipped, refused: unnoticed_refusals(operations) }
    }
}

/// Says which calls have a tied action, and whether a step without one is left in doubt.
fn add_ties(decision: &mut Decision, operations: &Operations) {
    let calls = decision.starts.iter().filter(|(label, _)| label.kind == Kind::Call);
    let is_tied = |id: &u32| operations.history[id].has_tied_action;
    decision.tied_calls = calls.map(|(label, _)| label.id).filter(is_tied).collect();

    let fails = decision.ends() && operations.cause.is_some();
    decision.has_loose_step = fails
        && operations.history.values().any(|record| {
            let is_untied_step =
                record.signature.kind == Kind::Step && !record.is_undo && !record.has_tied_action;
            is_untied_step
                && (record.is_unknown() || record.dropped_at.is_some() && record.has_succeeded())
        });
}

/// Describes the refused operations that a successful function has never awaited.
fn unnoticed_refusals(operations: &Operations) -> Option<String> {
    if !matches!(operations.returned, Some(Ok(_))) {
        return None;
    }

    let mut refused = Vec::new();
    for (id, record) in &operations.history {
        if record.first_polled_at.is_some() {
            continue;
        }
        match &record.outcome {
            Some(Err(WorkflowError::Refused(failure))) => {
                refused.push(format!("{}: {failure}", record.signature));
            }
            None if operations.withheld.contains_key(id) => {
                refused.push(format!("{}: {}", record.signature, WorkflowError::Cancelled));
            }
            _ => {}
        }
    }

    let first = refused.first()?;
    Some(format!("{first} ({} in all)", refused.len()))
}

fn add_starts(decision: &mut Decision, operations: &Operations, turn: &Turn) {
    let mut places = 0..turn.places;
    let mut bytes = 0;
    for Start { label, command, details, .. } in &operations.starts {
        let needs_place = label.kind.has_effect()
            && (label.kind != Kind::Child || !operations.format.tracks_children());
        let is_early = label.kind == Kind::Question && operations.is_question_early(label.id);
        if is_early || needs_place && places.next().is_none() {
            // The others follow once an operation in flight has ended.
            return;
        }

        let size = match command {
            Command::Send(_, value) | Command::End(Ok(value)) => value.len(),
            _ if !operations.format.records_details() => 0,
            _ => details.input.as_ref().map_or(0, |input| input.len()),
        } as u64;
        let fits = at_most("message_bytes_max", size, turn.bytes_max);
        let value_bytes = if fits.is_ok() { size } else { COMMAND_BYTES };
        bytes += COMMAND_BYTES + 2 * label.name.len() as u64 + value_bytes;
        if label.kind.is_message() {
            bytes += details.input.as_ref().map_or(0, |copy| copy.len() as u64);
        }

        // The first start is taken at any size, or the workflow could never get past it.
        let is_too_large = bytes > turn.bytes_max && !decision.starts.is_empty();
        decision.has_more = decision.starts.len() as u64 == turn.batch || is_too_large;
        if decision.has_more {
            return;
        }

        if operations.format.records_details() && fits.is_ok() && *details != Default::default() {
            decision.details.push((label.id, details.clone()));
        }
        let command = fits.map_or_else(Command::Refused, |()| command.clone());
        decision.starts.push((label.clone(), command));
    }
}

fn add_stops(decision: &mut Decision, operations: &Operations, turn: &Turn) {
    let is_issued = |id: &u32| operations.open.get(id).is_some_and(|operation| operation.is_issued);
    let mut stops = operations.stops.iter().copied().filter(is_issued);
    decision.stops = stops.by_ref().take(turn.batch as usize).collect();

    let stops_a_start =
        decision.starts.iter().any(|(label, _)| operations.stops.contains(&label.id));
    decision.has_more |= stops.next().is_some() || stops_a_start;
}
