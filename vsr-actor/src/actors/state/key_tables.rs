//! The tables of workflow keys that have outlived their workflows. Each type of workflow has one, since format 8.
//!
//! Such keys are never deleted by default, so they soon outnumber the workflows. In a table of their own, they cost
//! nothing to a listing, a pass or a survey. A table is stored like an actor type, and a key is in that or among the
//! actors of its own type, but never in both.

use super::{
    State, keys,
    layers::{self, LowerLayers},
    scans,
    store::Store,
};
use crate::{
    actors::model::{ActorId, Encoded},
    encoding::on_disk::Reading,
};
use smol_str::{SmolStr, format_smolstr};
use std::sync::Arc;

/// Precedes the name of the type. It is short, because a backup repeats it for each key.
const MARK: char = '\u{1}';

pub(in crate::actors) fn table_of(type_name: &str) -> SmolStr {
    format_smolstr!("{MARK}{type_name}")
}

/// Returns the type of workflow whose keys a table has, or `None` for an ordinary actor type.
pub(in crate::actors) fn type_of(table: &str) -> Option<&str> {
    table.strip_prefix(MARK)
}

/// Returns the place of a workflow in its table.
pub(in crate::actors) fn entry_of(workflow: &ActorId) -> ActorId {
    ActorId { key: workflow.key.clone(), type_name: table_of(&workflow.type_name) }
}

/// Returns the workflow that an entry of a table stands for, or `None` for an ordinary actor.
pub(in crate::actors) fn workflow_of(entry: &ActorId) -> Option<ActorId> {
    Some(ActorId { type_name: type_of(&entry.type_name)?.into(), key: entry.key.clone() })
}

/// Like [`layers::record`], and also finds a key in its table.
pub(in crate::actors) fn record(
    store: &Store,
    below: Option<&Arc<LowerLayers>>,
    actor: &ActorId,
) -> Reading<Option<Encoded>> {
    let own = layers::record(store, below, actor);
    if matches!(own, Reading::Now(Some(_))) {
        return own;
    }

    let entry = entry_of(actor);
    if !store.totals.actors.contains_key(&entry.type_name) {
        return own;
    }
    own.zip(layers::record(store, below, &entry)).map(|(own, kept)| own.or(kept))
}

/// Like [`scans::actor_keys`], and includes the keys in the type's table.
pub(in crate::actors) fn actor_keys(
    store: &Arc<Store>,
    below: Option<&Arc<LowerLayers>>,
    (type_name, after): (SmolStr, Option<SmolStr>),
    limits: (usize, usize),
) -> Reading<(Vec<SmolStr>, bool)> {
    let table = table_of(&type_name);
    let own = scans::actor_keys(store, below, (type_name, after.clone()), limits);
    if !store.totals.actors.contains_key(&table) {
        return own;
    }

    let (count, _) = limits;
    let kept = scans::actor_keys(store, below, (table, after), limits);
    own.zip(kept).map(move |(own, kept)| merged([own, kept], count))
}

/// Merges two pages, each with whether more follows. It ends with the first of those, or it would skip keys.
fn merged(pages: [(Vec<SmolStr>, bool); 2], count: usize) -> (Vec<SmolStr>, bool) {
    let place = |key: &SmolStr| keys::of_actor("", key);
    let incomplete = pages.iter().filter(|(_, has_more)| *has_more);
    let end = incomplete.filter_map(|(keys, _)| keys.last().map(place)).min();

    let mut all: Vec<_> = pages.into_iter().flat_map(|(keys, _)| keys).collect();
    all.sort_by_cached_key(place);
    if let Some(end) = &end {
        all.truncate(all.partition_point(|key| place(key) <= *end));
    }

    let has_more = end.is_some() || all.len() > count;
    all.truncate(count);
    (all, has_more)
}

impl State {
    /// Like [`record`](Self::record), and also finds what is left of a workflow.
    pub(in crate::actors) fn record_or_key(&self, actor: &ActorId) -> Reading<Option<Encoded>> {
        record(&self.store, self.below.as_ref(), actor)
    }

    /// Like [`actor_keys`](Self::actor_keys), and includes the keys that workflows have left.
    pub(in crate::actors) fn all_keys(
        &self,
        type_name: SmolStr,
        after: Option<SmolStr>,
        count: usize,
    ) -> Reading<Vec<SmolStr>> {
        let below = self.below.as_ref();
        actor_keys(&self.store, below, (type_name, after), (count, usize::MAX))
            .map(|(keys, _)| keys)
    }
}
