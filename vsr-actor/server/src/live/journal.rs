//! Keeps the most recent events that matter to an operator.

use super::update::{EventLine, now};
use parking_lot::Mutex;
use std::{collections::VecDeque, sync::Arc};
use vsr_actor::{
    Observer, Record,
    observe::{COMMON_FIELDS, Definition, Value},
    vsr_core::ViewNumber,
};

/// The number of events kept.
const EVENTS_MAX: usize = 500;
/// The maximum length of an event's fields, because a reason may quote a long path.
const FIELDS_CHARS_MAX: usize = 300;

/// An observer that records events. Clones share the journal.
#[derive(Clone, Debug, Default)]
pub(crate) struct Journal(Arc<Mutex<RecentEvents>>);

#[derive(Debug, Default)]
struct RecentEvents {
    last: VecDeque<EventLine>,
    /// The number of older events that were discarded.
    before: usize,
}

impl Journal {
    /// Returns the events after the first `seen`, and the total number so far.
    pub(super) fn since(&self, seen: usize) -> (Vec<EventLine>, usize) {
        let pages = self.0.lock();
        let new = pages.last.iter().skip(seen.saturating_sub(pages.before)).cloned();
        (new.collect(), pages.before + pages.last.len())
    }
}

impl Observer for Journal {
    fn observe(&self, record: &Record<'_>) {
        let definition = record.definition();
        let special =
            record.fields().skip(COMMON_FIELDS.len()).filter(|(_, value)| *value != Value::Absent);
        let format_field = |(name, value): (&str, Value<'_>)| match value {
            Value::F64(seconds) => format!("{name} {seconds:.3}"),
            // After the first epoch, the raw view number is unreadable.
            Value::U64(view) if name.ends_with("view") => format!("{name} {}", ViewNumber(view)),
            value => format!("{name} {value}"),
        };
        let fields: Vec<_> = special.map(format_field).collect();
        let line = EventLine {
            at: now(),
            replica: record.common.node_id.0.into(),
            level: definition.level.to_string(),
            name: definition.name.to_owned(),
            meaning: clause(definition.meaning).to_owned(),
            fields: fields.join(", ").chars().take(FIELDS_CHARS_MAX).collect(),
        };
        let mut pages = self.0.lock();
        if pages.last.len() == EVENTS_MAX {
            pages.last.pop_front();
            pages.before += 1;
        }
        pages.last.push_back(line);
    }

    fn wants(&self, definition: &'static Definition) -> bool {
        definition.is_for_operators() || definition.name == "vsr.snapshot.taken"
    }
}

/// Returns the first clause of an event's description, which states what happened.
fn clause(meaning: &str) -> &str {
    let meaning = meaning.trim();
    let end = [". ", "; ", ": ", " ("].iter().filter_map(|end| meaning.find(end)).min();
    meaning[..end.unwrap_or(meaning.len())].trim_end_matches('.')
}

#[cfg(test)]
mod tests {
    use super::*;
    use vsr_actor::observe::EVENTS;

    #[test]
    fn the_description_of_each_journal_event_fits_on_one_line() {
        for row in EVENTS.iter().filter(|row| Journal::default().wants(row)) {
            let clause = clause(row.meaning);
            assert!((10..=120).contains(&clause.len()), "{}: {clause}", row.name);
        }
    }
}
