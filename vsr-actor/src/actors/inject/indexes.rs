//! Checks the indexes against a scan of the actors.

use crate::{
    actors::{
        handler::{
            declared::list_entries,
            failed::guarded,
            sites,
            type_list::{ActorTypes, find},
        },
        machine::Actors,
        model::ActorId,
        state::{
            indexes::{FAILED, entries_in},
            keys,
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
    let (indexes, mut table) = (&state.head.indexes, Vec::new());
    if catalog.definitions.types.is_empty() && state.store.entries.len() == 0 {
        return Ok(None);
    }
    let is_own = indexes.definitions.fingerprint == catalog.fingerprint(state.head.version);
    let versions = state.head.versions(VERSION, state.head.version);
    for (type_name, actors) in &state.store.types {
        let (declared, load) = (
            catalog.indexes_of(type_name),
            find::<T>(type_name).map_err(|it| it.to_string())?.load,
        );
        let ready =
            declared.iter().map(|it| &it.definition).filter(|it| indexes.is_ready(type_name, it));
        for (key, slot) in actors {
            let actor = ActorId { key: key.clone(), type_name: type_name.clone() };
            let (record, mut expected) = (ActorRecord::of(&slot.record), Vec::new());
            table.extend(entries_in(record.entries).map(|entry| keys::of_entry(entry, key)));
            if !is_own {
                continue;
            }
            if !declared.is_empty() {
                let loaded = guarded(sites::of_actor(Code::Load, &actor), || {
                    load(&record, versions, VERSION)
                });
                list_entries(
                    declared,
                    &actor,
                    loaded.as_deref().map(|state| (state, record.state)),
                    &mut expected,
                );
            }
            for index in ready.clone() {
                let (name, id) = (&index.name, index.id.to_be_bytes());
                let own = |list| entries_in(list).filter_map(|entry| entry.strip_prefix(&id));
                if own(record.entries).ne(own(&expected)) {
                    return Err(format!(
                        "the index {name:?} differs from a scan at {actor}: raise its REVISION if its keys have \
                         changed, and let them depend only on the actor"
                    ));
                }
                if !allows_failures && own(&expected).eq([[FAILED]]) {
                    return Err(format!(
                        "the index {name:?} panics for {actor}, or has too many keys"
                    ));
                }
            }
            if !indexes.passes.contains_key(type_name) && record.entries != expected {
                return Err(format!("{actor} is still in an index that was removed"));
            }
        }
    }
    table.sort_unstable();
    if state
        .store
        .entries
        .iter()
        .map(|(key, is_added)| is_added.then_some(key))
        .ne(table.iter().map(Some))
    {
        return Err("the table of the indexes differs from the entries of the actors".into());
    }
    Ok(Some(match (is_own, indexes.passes.is_empty()) {
        (false, _) => "indexes of another binary",
        (true, false) => "index being filled",
        (true, true) => "index equal to a scan",
    }))
}
