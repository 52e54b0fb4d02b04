//! The indexes and queries that this binary declares.

use super::{ActorQuery, Index, KEYS_BYTES_MAX, KEYS_MAX, key::sealed::Encode};
use crate::actors::{state::indexes::NEEDS_OPERATOR, workflows::DeclaredUpdate};
use crate::{
    actors::{
        Actor, ActorId, Encoded, Failure,
        loading::{Versions, read},
        sites,
        state::{
            Head,
            indexes::{Definition, Definitions, FAILED, LISTED, Migration, TypeDefinition, id_of, put_entry},
            record::ActorRecord,
        },
        types::{ActorType, Failed, guarded},
        value::{append, decode, encoded_checked},
    },
    guard::{self, Class, Code, Site},
    util::random::mix,
};
use serde::de::DeserializeOwned;
use std::{
    any::Any,
    collections::BTreeMap,
    fmt,
    marker::PhantomData,
    sync::atomic::{AtomicBool, AtomicU64, Ordering::Relaxed},
};

/// The indexes and queries of an actor type, as [`Actor::reads`] returns them.
#[must_use]
pub struct Reads<A>(pub(in crate::actors) Declared, PhantomData<fn(A)>);

#[derive(Default)]
pub(in crate::actors) struct Declared {
    /// Sorted by their ids.
    pub(in crate::actors) indexes: Vec<DeclaredIndex>,
    pub(super) queries: BTreeMap<&'static str, RunQuery>,
    pub(in crate::actors) updates: BTreeMap<&'static str, DeclaredUpdate>,
    /// The nanoseconds that its messages have taken at this replica, since the metrics last took them.
    pub(in crate::actors) handler_time: AtomicU64,
}

pub(in crate::actors) struct DeclaredIndex {
    pub(in crate::actors) definition: Definition,
    /// Returns an actor's encoded keys, and one too many at most.
    keys: fn(&str, &dyn Any) -> Vec<Vec<u8>>,
}

/// Answers an encoded query for an actor as of the active version.
pub(super) type RunQuery = fn(&ActorId, &ActorRecord<'_>, Versions, &[u8]) -> Result<Encoded, Failed>;

impl<A: Actor> Reads<A> {
    /// Creates an empty list.
    pub fn new() -> Self {
        Self(Declared::default(), PhantomData)
    }

    /// Adds an index.
    ///
    /// # Panics
    /// If another index has the same name.
    pub fn index<I: Index<Actor = A>>(mut self) -> Self {
        let (id, indexes) = (id_of(A::NAME, I::NAME), &mut self.0.indexes);
        let Err(at) = indexes.binary_search_by_key(&id, |it| it.definition.id) else {
            panic!("two indexes of {:?} are named {:?}: change one `NAME`", A::NAME, I::NAME)
        };
        let definition = Definition { id, name: I::NAME.into(), revision: I::REVISION, key: I::Key::parts() };
        indexes.insert(at, DeclaredIndex { definition, keys: keys::<I> });
        self
    }

    /// Adds a query.
    ///
    /// # Panics
    /// If another query has the same name.
    pub fn query<Q: DeserializeOwned>(mut self) -> Self
    where
        A: ActorQuery<Q>,
    {
        let is_new = self.0.queries.insert(A::QUERY, run_query::<A, Q>).is_none();
        assert!(is_new, "two queries of {:?} are named {:?}: change one `QUERY`", A::NAME, A::QUERY);
        self
    }

    /// Returns whether the index `I` is declared.
    #[must_use]
    pub fn has_index<I: Index<Actor = A>>(&self) -> bool {
        self.0.indexes.iter().any(|it| it.definition.name == I::NAME)
    }

    /// Returns whether the query `Q` is declared.
    #[must_use]
    pub fn has_query<Q>(&self) -> bool
    where
        A: ActorQuery<Q>,
    {
        self.0.queries.contains_key(A::QUERY)
    }
}

impl<A: Actor> Default for Reads<A> {
    fn default() -> Self {
        Self::new()
    }
}

impl<A> fmt::Debug for Reads<A> {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let indexes = self.0.indexes.iter().map(|it| &it.definition.name);
        f.debug_list().entries(indexes).entries(self.0.queries.keys()).finish()
    }
}

fn keys<I: Index>(key: &str, actor: &dyn Any) -> Vec<Vec<u8>> {
    let keys = I::keys(key, actor.downcast_ref().expect("the actor's own type has declared the index"));
    let encoded = |key: I::Key| {
        let mut bytes = Vec::with_capacity(32);
        key.encode(&mut bytes);
        bytes
    };
    keys.into_iter().take(KEYS_MAX + 1).map(encoded).collect()
}

fn run_query<A: ActorQuery<Q>, Q: DeserializeOwned>(
    id: &ActorId,
    record: &ActorRecord<'_>,
    versions: Versions,
    query: &[u8],
) -> Result<Encoded, Failed> {
    let query = decode(query).map_err(|error| Failure::InvalidRead {
        reason: format!("the query {:?} takes another argument: {}", A::QUERY, error.why),
    })?;
    let actor = match record.exists() {
        true => guarded(sites::of_load(id, record), || read(record, versions))?,
        false => A::default(),
    };
    Ok(encoded_checked(&actor.query(query))?)
}

/// An actor, and its encoding.
type Loaded<'a> = (&'a dyn Any, &'a [u8]);

/// Appends an actor's entries in their order. `state` has the reason if the actor cannot be loaded.
pub(in crate::actors) fn list_entries(
    indexes: &[DeclaredIndex],
    actor: &ActorId,
    state: Result<Loaded<'_>, &Failed>,
    into: &mut Vec<u8>,
) {
    for index in indexes {
        index.list(actor, state, into);
    }
}

impl DeclaredIndex {
    pub(in crate::actors) fn class(&self) -> Class {
        Class { code: Code::Index, name: self.definition.id }
    }

    pub(in crate::actors) fn list(
        &self,
        actor: &ActorId,
        state: Result<Loaded<'_>, &Failed>,
        into: &mut Vec<u8>,
    ) {
        match state.map_err(Failed::reason).and_then(|state| self.sorted_keys(actor, state)) {
            Ok(keys) => keys.iter().for_each(|key| put_entry(self.definition.id, LISTED, key, into)),
            Err(reason) => {
                let index = &self.definition.name;
                tracing::error!(target: "vsr::actors", %actor, %index, reason, "an actor cannot be indexed");
                self.list_as_failed(into);
            }
        }
    }

    /// Adds the entries as [`list`](Self::list) does, or returns `None`.
    pub(in crate::actors) fn try_list(
        &self,
        actor: &ActorId,
        state: Loaded<'_>,
        into: &mut Vec<u8>,
    ) -> Option<()> {
        let keys = self.sorted_keys(actor, state).ok()?;
        keys.iter().for_each(|key| put_entry(self.definition.id, LISTED, key, into));
        Some(())
    }

    pub(in crate::actors) fn list_as_failed(&self, into: &mut Vec<u8>) {
        put_entry(self.definition.id, FAILED, &[], into);
    }

    fn sorted_keys(&self, actor: &ActorId, (state, bytes): Loaded<'_>) -> Result<Vec<Vec<u8>>, String> {
        if self.definition.name == NEEDS_OPERATOR {
            return Ok((self.keys)(actor.key(), state));
        }

        let site = Site { input: vsr_core::checksum(bytes), ..sites::of_key(self.class(), actor.key()) };
        let mut keys =
            guard::run(site, || (self.keys)(actor.key(), state)).map_err(|fault| fault.to_string())?;
        if keys.len() > KEYS_MAX || keys.iter().map(Vec::len).sum::<usize>() > KEYS_BYTES_MAX {
            return Err(format!(
                "it has more than {KEYS_MAX} keys, or more than {KEYS_BYTES_MAX} bytes of keys"
            ));
        }

        keys.sort_unstable();
        keys.dedup();
        Ok(keys)
    }
}

/// The declarations of all types.
#[derive(Default)]
pub(in crate::actors) struct Catalog {
    pub(in crate::actors) types: BTreeMap<&'static str, Declared>,
    /// Those of the indexes, without a migration.
    pub(in crate::actors) definitions: Definitions,
    /// The version of this binary.
    version: u32,
    /// The types that are not workflows.
    migrated: Vec<&'static str>,
    /// Set once this binary can migrate an actor that the last pass has left behind.
    pub(in crate::actors) repeats_migration: AtomicBool,
    /// Whether a survey has found keys that this binary would not give, and a pass has yet to correct them.
    pub(in crate::actors) repeats_pass: AtomicBool,
    /// Keys are compared only in the first survey, because those that depend on the time would differ for ever.
    pub(in crate::actors) has_compared_keys: AtomicBool,
}

impl Catalog {
    pub(in crate::actors) fn add(&mut self, actor_type: &ActorType, version: u32) {
        self.version = version;
        self.migrated.extend((!actor_type.is_workflow).then_some(actor_type.name));

        let declared = (actor_type.reads)();
        if !declared.indexes.is_empty() || actor_type.retention.is_some() {
            let edition = version ^ actor_type.retention.map_or(0, |retention| retention.fingerprint());
            let indexes = declared.indexes.iter().map(|it| it.definition.clone()).collect();
            self.definitions.types.insert(actor_type.name.into(), TypeDefinition { edition, indexes });
            let mut bytes = Vec::new();
            append(&self.definitions.types, &mut bytes);
            self.definitions.fingerprint = vsr_core::checksum(&bytes);
        }
        self.types.insert(actor_type.name, declared);
    }

    /// Changes when this binary's version becomes active, which begins its migration.
    #[inline]
    pub(in crate::actors) fn fingerprint(&self, active: u32) -> u64 {
        let migrates = active == self.version && active > 0;
        self.definitions.fingerprint ^ if migrates { mix(active.into()) } else { 0 }
    }

    /// Whether this binary has definitions to announce.
    #[inline]
    pub(in crate::actors) fn redefines(&self, head: &Head) -> bool {
        head.indexes.definitions.fingerprint != self.fingerprint(head.version)
            || self.repeats_migration.load(Relaxed)
            || self.repeats_pass.load(Relaxed)
    }

    pub(in crate::actors) fn definitions_with(&self, migration: Migration, active: u32) -> Definitions {
        let mut types = self.definitions.types.clone();
        for name in self.migrated.iter().filter(|_| migration.to > 0) {
            types.entry((*name).into()).or_default().indexes.extend(migration.as_indexes());
        }
        Definitions { fingerprint: self.fingerprint(active), types }
    }

    pub(in crate::actors) fn indexes_of(&self, type_name: &str) -> &[DeclaredIndex] {
        self.types.get(type_name).map_or(&[], |declared| &declared.indexes)
    }

    pub(in crate::actors) fn updates(&self) -> BTreeMap<String, Vec<String>> {
        let names = |declared: &Declared| declared.updates.keys().map(|name| name.to_string()).collect();
        let types = self.types.iter().filter(|(_, declared)| !declared.updates.is_empty());
        types.map(|(name, declared)| (name.to_string(), names(declared))).collect()
    }

    pub(in crate::actors) fn queries(&self) -> BTreeMap<String, Vec<String>> {
        let names = |declared: &Declared| declared.queries.keys().map(|name| name.to_string()).collect();
        let types = self
            .types
            .iter()
            .filter(|(_, declared)| !declared.indexes.is_empty() || !declared.queries.is_empty());
        types.map(|(name, declared)| (name.to_string(), names(declared))).collect()
    }
}
