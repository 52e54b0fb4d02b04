//! The indexes, queries and effects that this binary declares.

use super::{
    declared::{Declared, DeclaredIndex},
    types::ActorType,
};
use crate::{
    actors::{
        model::{
            Failure,
            value::append,
            workflow::{Retention, WorkflowStatus},
        },
        state::{
            ResidentState,
            effects::{Kind, PendingEffect},
            indexes::{Definitions, Migration, TypeDefinition},
            key_tables,
        },
    },
    util::mix,
};
use parking_lot::{Mutex, MutexGuard};
use std::{
    collections::BTreeMap,
    sync::atomic::{AtomicBool, Ordering::Relaxed},
};

/// Checks that this binary, whose version it takes, could run a pending effect.
pub(in crate::actors) type TryEffect = fn(&PendingEffect, u32) -> Result<(), Failure>;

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
    /// An actor type does not list its effects, so they are known only once they have functions.
    effects: Mutex<BTreeMap<Kind, TryEffect>>,
    /// Whether the trial must begin again, because it did not know one of them.
    pub(in crate::actors) has_new_effects: AtomicBool,
}

impl Catalog {
    pub(in crate::actors) fn effects(&self) -> MutexGuard<'_, BTreeMap<Kind, TryEffect>> {
        self.effects.lock()
    }

    pub(in crate::actors) fn add_effect(&self, kind: Kind, trial: TryEffect) {
        if self.effects().insert(kind, trial).is_none() {
            self.has_new_effects.store(true, Relaxed);
        }
    }

    pub(in crate::actors) fn add(&mut self, actor_type: &ActorType, version: u32) {
        self.version = version;
        if !actor_type.is_workflow {
            self.migrated.push(actor_type.name);
        }

        let declared = (actor_type.reads)();
        if !declared.indexes.is_empty() || actor_type.retention.is_some() {
            let edition =
                version ^ actor_type.retention.map_or(0, |retention| retention.fingerprint());
            let indexes = declared.indexes.iter().map(|index| index.definition.clone()).collect();
            let definition = TypeDefinition { edition, indexes };
            self.definitions.types.insert(actor_type.name.into(), definition);

            // The kept keys need a pass only if they may now expire sooner.
            if let Some(edition) = actor_type.retention.and_then(Retention::key_fingerprint) {
                let definition = TypeDefinition { edition, indexes: Vec::new() };
                self.definitions.types.insert(key_tables::table_of(actor_type.name), definition);
            }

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
    pub(in crate::actors) fn redefines(&self, head: &ResidentState) -> bool {
        head.indexes.definitions.fingerprint != self.fingerprint(head.version)
            || self.repeats_migration.load(Relaxed)
            || self.repeats_pass.load(Relaxed)
    }

    pub(in crate::actors) fn definitions_with(
        &self,
        migration: Migration,
        active: u32,
    ) -> Definitions {
        let mut types = self.definitions.types.clone();
        if migration.to > 0 {
            for &name in &self.migrated {
                types.entry(name.into()).or_default().indexes.extend(migration.as_indexes());
            }
        }
        Definitions { fingerprint: self.fingerprint(active), types }
    }

    pub(in crate::actors) fn count_end(
        &self,
        type_name: &str,
        before: Option<WorkflowStatus>,
        after: Option<WorkflowStatus>,
    ) {
        let outcomes =
            [WorkflowStatus::Completed, WorkflowStatus::Failed, WorkflowStatus::Cancelled];
        let outcome = outcomes.iter().position(|status| Some(*status) == after && before != after);
        if let Some(outcome) = outcome {
            self.types[type_name].ends[outcome].fetch_add(1, Relaxed);
        }
    }

    pub(in crate::actors) fn indexes_of(&self, type_name: &str) -> &[DeclaredIndex] {
        self.types.get(type_name).map_or(&[], |declared| &declared.indexes)
    }

    /// Returns the names of the updates of each type that has any.
    pub(in crate::actors) fn updates(&self) -> BTreeMap<String, Vec<String>> {
        let names =
            |declared: &Declared| declared.updates.keys().map(|name| name.to_string()).collect();
        let types = self.types.iter().filter(|(_, declared)| !declared.updates.is_empty());
        types.map(|(name, declared)| (name.to_string(), names(declared))).collect()
    }

    /// Returns the names of the queries of each type that has a query or an index.
    pub(in crate::actors) fn queries(&self) -> BTreeMap<String, Vec<String>> {
        let names =
            |declared: &Declared| declared.queries.keys().map(|name| name.to_string()).collect();
        let types = self
            .types
            .iter()
            .filter(|(_, declared)| !declared.indexes.is_empty() || !declared.queries.is_empty());
        types.map(|(name, declared)| (name.to_string(), names(declared))).collect()
    }
}
