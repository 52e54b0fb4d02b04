//! Checks the indexes against a scan of the actors.

use crate::{
    actors::{
        handler::{
            declared::{DeclaredIndex, list_entries},
            failed::guarded,
            sites,
            type_list::{ActorTypes, find},
        },
        machine::Actors,
        model::ActorId,
        state::{
            indexes::{FAILED, entries_in},
            key_tables, keys,
            record::ActorRecord,
        },
    },
    guard::Code,
};

/// Checks actors that are all in memory. Returns the name of the indexes' situation, if there are any.
///
/// Only a binary with the primary's definitions knows what they should have. An index may lag during the pass after a
/// new version, which fails here because a higher `REVISION` would have prevented it.
pub fn check_indexes<T: ActorTypes, const VERSION: u32>(
    Actors { state, catalog, .. }: &Actors<T, VERSION>,
    allows_failures: bool,
) -> Result<Option<&'static str>, String> {
    if catalog.definitions.types.is_empty() && state.store.entries.len() == 0 {
        return Ok(None);
    }

    let indexes = &state.head.indexes;
    let is_own = indexes.definitions.fingerprint == catalog.fingerprint(state.head.version);
    let versions = state.head.versions(VERSION, state.head.version);
    let mut table = Vec::new();
    for (type_name, actors) in &state.store.types {
        if key_tables::type_of(type_name).is_some() {
            continue;
        }

        let declared = catalog.indexes_of(type_name);
        let load = find::<T>(type_name).map_err(|failure| failure.to_string())?.load;

        for (key, slot) in actors {
            let actor = ActorId { key: key.clone(), type_name: type_name.clone() };
            let record = ActorRecord::of(&slot.record);
            table.extend(entries_in(record.entries).map(|entry| keys::of_entry(entry, key)));
            if !is_own {
                continue;
            }

            let mut expected = Vec::new();
            if !declared.is_empty() {
                let loaded = guarded(sites::of_actor(Code::Load, &actor), || {
                    load(&record, versions, VERSION)
                });
                let loaded = loaded.as_deref().map(|state| (state, record.state));
                list_entries(declared, &actor, loaded, &mut expected);
            }

            for index in declared {
                if indexes.is_ready(type_name, &index.definition) {
                    check_entries(index, &actor, record.entries, &expected, allows_failures)?;
                }
            }
            if !indexes.passes.contains_key(type_name) && record.entries != expected {
                return Err(format!("{actor} is still in an index that was removed"));
            }
        }
    }

    table.sort_unstable();
    let stored = state.store.entries.iter().map(|(key, is_added)| is_added.then_some(key));
    if stored.ne(table.iter().map(Some)) {
        return Err("the table of the indexes differs from the entries of the actors".into());
    }

    Ok(Some(match (is_own, indexes.passes.is_empty()) {
        (false, _) => "indexes of another binary",
        (true, false) => "index being filled",
        (true, true) => "index equal to a scan",
    }))
}

/// Compares an actor's stored entries in one index with those that its state should have.
fn check_entries(
    index: &DeclaredIndex,
    actor: &ActorId,
    stored: &[u8],
    expected: &[u8],
    allows_failures: bool,
) -> Result<(), String> {
    let name = &index.definition.name;
    let id = index.definition.id.to_be_bytes();
    let of_index = |list| entries_in(list).filter_map(|entry| entry.strip_prefix(&id));

    if of_index(stored).ne(of_index(expected)) {
        return Err(format!(
            "the index {name:?} differs from a scan at {actor}: raise its REVISION if its keys \
             have changed, and let them depend only on the actor"
        ));
    }
    if !allows_failures && of_index(expected).eq([[FAILED]]) {
        return Err(format!("the index {name:?} panics for {actor}, or has too many keys"));
    }
    Ok(())
}
