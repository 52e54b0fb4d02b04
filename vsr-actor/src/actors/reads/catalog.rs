//! The indexes and queries that this binary declares.

use super::{ActorQuery, Index, KEYS_MAX, key::sealed::Encode};
use crate::{
    actors::{
        Actor, ActorId, Encoded, Failure,
        state::{
            indexes::{Definition, Definitions, FAILED, LISTED, TypeDefinition, id_of, put_entry},
            record::ActorRecord,
        },
        types::{ActorType, load},
        value::{append, decode, encoded_checked},
    },
    util::panics::caught,
};
use serde::de::DeserializeOwned;
use std::{any::Any, collections::BTreeMap, fmt, marker::PhantomData};

/// The indexes and queries of an actor type, as [`Actor::reads`] returns them.
#[must_use]
pub struct Reads<A>(pub(in crate::actors) Declared, PhantomData<fn(A)>);

#[derive(Default)]
pub(in crate::actors) struct Declared {
    /// Sorted by their ids.
    pub(in crate::actors) indexes: Vec<DeclaredIndex>,
    pub(super) queries: BTreeMap<&'static str, RunQuery>,
}

pub(in crate::actors) struct DeclaredIndex {
    pub(in crate::actors) definition: Definition,
    /// Returns an actor's encoded keys, and one too many at most.
    keys: fn(&str, &dyn Any) -> Vec<Vec<u8>>,
}

/// Answers an encoded query for an actor as of a version.
pub(super) type RunQuery = fn(&ActorRecord<'_>, u32, &[u8]) -> Result<Encoded, Failure>;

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
    record: &ActorRecord<'_>,
    version: u32,
    query: &[u8],
) -> Result<Encoded, Failure> {
    let answered = caught(|| {
        let query = decode(query).map_err(|error| Failure::InvalidRead {
            reason: format!("the query {:?} takes another argument: {}", A::QUERY, error.why),
        })?;
        let actor = if record.exists() { load(record, version) } else { A::default() };
        encoded_checked(&actor.query(query))
    });
    answered.unwrap_or_else(|panic| {
        tracing::warn!(target: "vsr::actors", actor_type = A::NAME, query = A::QUERY, panic, "a query panicked");
        Err(Failure::Panicked)
    })
}

/// Appends an actor's entries in their order. `state` has the reason if the actor cannot be loaded.
pub(in crate::actors) fn list_entries(
    indexes: &[DeclaredIndex],
    actor: &ActorId,
    state: Result<&dyn Any, &str>,
    into: &mut Vec<u8>,
) {
    for DeclaredIndex { definition: Definition { id, name, .. }, keys } in indexes {
        match state.map_err(String::from).and_then(|state| caught(|| keys(actor.key(), state))) {
            Ok(mut keys) if keys.len() <= KEYS_MAX => {
                keys.sort_unstable();
                keys.dedup();
                keys.iter().for_each(|key| put_entry(*id, LISTED, key, into));
            }
            failed => {
                let reason = failed.err().unwrap_or_else(|| format!("it has more than {KEYS_MAX} keys"));
                tracing::error!(target: "vsr::actors", %actor, index = %name, reason, "an actor cannot be indexed");
                put_entry(*id, FAILED, &[], into);
            }
        }
    }
}

/// The declarations of all types.
#[derive(Default)]
pub(in crate::actors) struct Catalog {
    pub(in crate::actors) types: BTreeMap<&'static str, Declared>,
    pub(in crate::actors) definitions: Definitions,
}

impl Catalog {
    pub(in crate::actors) fn add(&mut self, actor_type: &ActorType, version: u32) {
        let declared = (actor_type.reads)();
        if !declared.indexes.is_empty() || actor_type.retention.is_some() {
            let edition = version ^ actor_type.retention.map_or(0, |retention| retention.fingerprint());
            let indexes = declared.indexes.iter().map(|it| it.definition.clone()).collect();
            self.definitions.types.insert(actor_type.name.into(), TypeDefinition { edition, indexes });
            let mut bytes = Vec::new();
            append(&self.definitions.types, &mut bytes);
            self.definitions.fingerprint = vsr_core::checksum(&bytes);
        }
        if !(declared.indexes.is_empty() && declared.queries.is_empty()) {
            self.types.insert(actor_type.name, declared);
        }
    }

    pub(in crate::actors) fn indexes_of(&self, type_name: &str) -> &[DeclaredIndex] {
        self.types.get(type_name).map_or(&[], |declared| &declared.indexes)
    }

    pub(in crate::actors) fn queries(&self) -> BTreeMap<String, Vec<String>> {
        let names = |declared: &Declared| declared.queries.keys().map(|name| name.to_string()).collect();
        self.types.iter().map(|(name, declared)| (name.to_string(), names(declared))).collect()
    }
}
