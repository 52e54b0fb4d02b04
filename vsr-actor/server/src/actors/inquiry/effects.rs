//! `archive effects`.

use super::{Outcome, Output};
use crate::{
    actors::{json, table},
    archive::moment::exact,
};
use parking_lot::Mutex;
use std::{collections::HashSet, sync::Arc};
use vsr_actor::{
    actors::inquiry::{Departure, Departures},
    archive::{Archive, Catalog, Cut, scan},
};

pub(super) async fn print(
    archive: &Archive,
    catalog: &Catalog,
    after: Option<Cut>,
    output: Output,
) -> Outcome {
    let cut = catalog.resolve(after)?;
    let mut ranges = catalog.ranges();
    ranges.drain(..ranges.partition_point(|range| cut.follows(range.start)) - 1);

    // An effect that was pending throughout a gap is found again behind it.
    let listed = (ranges.len() > 1).then(|| Arc::new(Mutex::new(HashSet::new())));
    for (index, range) in ranges.iter().enumerate() {
        let start = if index == 0 { cut } else { Cut::Op(range.start.op) };
        let listed = listed.clone();
        let output = output.clone();

        let report = move |mut departure: Departure| {
            departure.was_pending &= index == 0;
            let identity = || (departure.actor.clone(), departure.key.clone());
            if listed.as_ref().is_none_or(|listed| listed.lock().insert(identity())) {
                output.row(&if output.is_json { as_json(&departure) } else { as_text(&departure) });
            }
        };
        scan(archive, catalog, start, Departures::new(start, report)).await?.finish();
    }

    let end = ranges[0].end;
    if catalog.end() != Some(end) {
        return Err(format!(
            "the list is incomplete, because the archive has a gap after {end}: ask the receivers about that time"
        )
        .into());
    }
    output.note(&format!("The archive ends at {end}. {}", beyond_the_end(catalog)));
    Ok(())
}

/// An archive cannot know what its group did after it had stopped writing, so this promises nothing.
fn beyond_the_end(catalog: &Catalog) -> &'static str {
    if catalog.has_held_effects() {
        "Until then, effects waited for it. If any replica has run without --archive-before-effects or with another \
         path since then, ask the receivers about later ones."
    } else {
        "Ask the receivers about any later effects."
    }
}

fn as_text(departure: &Departure) -> String {
    format!(
        "{}  {}  {}  {}  key {}{}",
        departure.time.map_or_else(|| "-".into(), table::time),
        if departure.was_pending { "pending" } else { "later  " },
        table::name(&departure.actor),
        json::word(&departure.name),
        json::word(&departure.key),
        departure
            .value
            .as_ref()
            .map(|value| format!("  {}", table::short(&json::value(value))))
            .unwrap_or_default(),
    )
}

fn as_json(departure: &Departure) -> String {
    json::object(&[
        ("requested_at", table::or_null(departure.time.map(|time| json::string(&exact(time))))),
        ("was_pending", departure.was_pending.to_string()),
        ("actor", table::id_object(&departure.actor)),
        ("name", json::string(&departure.name)),
        ("key", json::string(&departure.key)),
        ("effect", table::or_null(departure.value.as_ref().map(json::value))),
    ])
}
