//! The part of its journal that a workflow keeps after its end.

use super::journal::{Entry, Kind, entries, no_value};
use crate::actors::model::value::append;
use std::collections::BTreeSet;

/// The entries that stay after the end, for the timeline.
const KEPT_ENTRIES: usize = 200;

/// The largest result or input of an operation that stays with them.
const KEPT_VALUE_BYTES: usize = 128;

/// Returns a journal with the start, the unread signals, and the latest entries without their large values.
pub(in crate::actors) fn outline(entries: Vec<(u64, Entry)>) -> Vec<u8> {
    let first_kept = entries.len().saturating_sub(KEPT_ENTRIES);
    let mut journal = Vec::new();
    for (index, (time, mut entry)) in entries.into_iter().enumerate() {
        match &mut entry {
            Entry::Answered(_, answer) => {
                _ = answer.value.take_if(|value| value.len() > KEPT_VALUE_BYTES)
            }
            Entry::Update(name, _) | Entry::UpdateDifference(name, _) => {
                entry = Entry::Update(name.clone(), Default::default())
            }
            Entry::Done(_, Ok(value), _) | Entry::Signal(value) | Entry::LateSignal(_, value)
                if value.len() > KEPT_VALUE_BYTES =>
            {
                *value = no_value()
            }
            Entry::Details(details) => {
                _ = details.input.take_if(|input| input.len() > KEPT_VALUE_BYTES)
            }
            _ => {}
        }

        let is_kept = match entry {
            Entry::Start { .. } | Entry::UnreadSignal(_) => true,
            Entry::Details(_) => index + 1 >= first_kept,
            Entry::Terms(_) => index + 2 >= first_kept,
            _ => index >= first_kept,
        };
        if is_kept {
            append(&(time, entry), &mut journal);
        }
    }
    journal
}

/// Whether an outline is known to have all entries of its journal.
pub(in crate::actors) fn is_whole(outline: &[(u64, Entry)], has_seed: bool) -> bool {
    match outline.first() {
        None => false,
        Some((_, Entry::Seed(_))) => true,
        Some(_) => !has_seed && outline.len() <= KEPT_ENTRIES,
    }
}

/// Returns the entries of an outline up to the first that has lost its value, and without the end. `None` if entries
/// may be missing at its beginning.
pub(in crate::actors) fn replayable(outline: &[u8], has_seed: bool) -> Option<Vec<u8>> {
    let entries: Vec<_> = entries(outline).collect::<Result<_, _>>().ok()?;
    if !is_whole(&entries, has_seed) {
        return None;
    }

    // An encoded value is never empty, but only these operations have one.
    let mut have_values = BTreeSet::new();
    let mut journal = Vec::new();
    for (time, entry) in entries {
        match &entry {
            // Code that would now continue is harmless for the workflows that still run.
            Entry::Issued(label) if label.kind == Kind::End => break,
            Entry::Issued(label) => {
                if matches!(label.kind, Kind::Step | Kind::Call | Kind::Child | Kind::Question) {
                    have_values.insert(label.id);
                }
            }
            Entry::Done(id, Ok(value), _) if value.is_empty() && have_values.contains(id) => break,
            Entry::Signal(value) | Entry::LateSignal(_, value) if value.is_empty() => break,
            // The code may have seen an unread signal, and dropped it.
            Entry::Update(..) | Entry::UnreadSignal(_) => break,
            _ => {}
        }
        append(&(time, entry), &mut journal);
    }
    Some(journal)
}
