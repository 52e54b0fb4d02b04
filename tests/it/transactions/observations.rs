//! What clients have seen of the running group. Each read must equal the model between two results.

use crate::{
    actors::is_indexed,
    books::Books,
    contents::Contents,
    judge::{Verdict, ensure, same},
    lookups::{self, Lookup},
    model::Event,
    script::{Fault, Key, Place, Reply, ScriptId},
    workflows::Trip,
};

/// The keys and the values of cells.
pub(crate) type Rows = Vec<(String, u64)>;

pub(crate) enum Observation {
    Reply(ScriptId, Reply),
    Failure(ScriptId, Fault),
    /// An attempt at the effect with this id.
    Attempt(Place, ScriptId),
    State(Place, Key, u64),
    Listing(Place, Rows),
    IndexPage(Place, Rows),
    /// The state of any replica, which may lag.
    Replica(Place, Contents),
    Backup(Place, Contents),
    FeedBatch {
        from: Place,
        to: Place,
        events: Vec<Event>,
    },
    /// A workflow has ended, and has completed if the flag is set.
    TripEnded(Trip, bool),
    Lookup(Lookup),
}

pub(crate) fn check(observation: &Observation, books: &Books<'_>) -> Verdict {
    let rows_at = |place: &Place| -> Rows {
        let cells = &books.contents_at(place.op).cells;
        cells.iter().map(|(key, cell)| (key.clone(), cell.value)).collect()
    };

    let (name, verdict) = match observation {
        Observation::Reply(script, reply) => {
            let first = books.outcomes_of(*script).iter().flatten().next();
            ("reply", same("received reply", Some(reply), first))
        }
        Observation::Failure(script, fault) => {
            // A call of a paused method reaches no handler, so the model does not hear of it.
            let has_cause =
                *fault == Fault::Paused || books.outcomes_of(*script).contains(&Err(fault.clone()));
            ("failure", ensure(has_cause, "received failure", (script, fault)))
        }
        Observation::Attempt(id, script) => {
            ("attempt", same("attempt", Some(script), books.effects.get(id)))
        }
        Observation::State(place, key, value) => {
            let cell = books.contents_at(place.op).cells.get(*key);
            ("state", same("read", *value, cell.map_or(0, |cell| cell.value)))
        }
        Observation::Listing(place, rows) => {
            let mut sorted = rows.clone();
            sorted.sort();
            ("listing", same("listing", sorted, rows_at(place)))
        }
        Observation::IndexPage(place, rows) => {
            let mut expected = rows_at(place);
            expected.retain(|(_, value)| is_indexed(*value));
            expected.sort_by_key(|(_, value)| *value);
            ("index page", same("index page", rows, &expected))
        }
        Observation::Replica(place, contents) => {
            ("replica", contents.check(books.contents_at(place.op)))
        }
        Observation::Backup(place, contents) => {
            ("backup", contents.check(books.contents_at(place.op)))
        }
        Observation::FeedBatch { from, to, events } => {
            ("feed batch", check_batch(*from, *to, events, books))
        }
        Observation::TripEnded(trip, has_completed) => {
            ("workflow", check_trip(trip, *has_completed, books))
        }
        Observation::Lookup(lookup) => ("lookup", lookups::check(lookup, books)),
    };
    books.stage.count(format!("{name} judged"));
    verdict
}

/// A batch has all events of each message of which it has any.
fn check_batch(from: Place, to: Place, events: &[Event], books: &Books<'_>) -> Verdict {
    let is_covered = |event: &Event| from < event.place && event.place <= to;
    let touched = books.events.iter().filter(|of_message| of_message.iter().any(is_covered));
    let expected: Vec<_> = touched.flatten().cloned().collect();

    ensure(expected.iter().all(is_covered), "half in a feed batch", (from, to))?;
    same("events", events, &expected)
}

/// A workflow runs its legs once each, up to the first that does not commit. If it fails, it undoes the others once.
fn check_trip(trip: &Trip, has_completed: bool, books: &Books<'_>) -> Verdict {
    let mut is_reached = true;
    for leg in &trip.legs {
        let outcomes = books.outcomes_of(leg.work.script);
        same("runs of a leg", outcomes.len(), is_reached.into())?;

        let has_committed = matches!(outcomes, [Ok(Ok(_))]);
        let needs_undo = has_committed && !has_completed;
        same("undo", books.outcomes_of(leg.undo.script).len(), needs_undo.into())?;
        if needs_undo {
            books.stage.count(if trip.is_saga { "saga undoes" } else { "workflow undoes" });
        }
        is_reached = has_committed;
    }
    same("end of a workflow", has_completed, is_reached && !trip.gives_up)
}
