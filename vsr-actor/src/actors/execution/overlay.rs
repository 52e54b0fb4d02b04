//! The actors and idempotency keys that results have changed, until those results are applied.

use crate::actors::{
    ActorId, Encoded,
    state::{
        State,
        idempotency::{IdempotencyKeys, Stored},
        record::Record,
        store::Store,
        waiting::Waiting,
    },
};
use smol_str::SmolStr;
use std::{
    collections::{BTreeSet, HashMap},
    sync::Arc,
};

/// The large tables of the committed state, which the replica's task lends for one work. If the task applies
/// a result meanwhile, it writes to a copy.
pub(in crate::actors) struct Committed {
    store: Arc<Store>,
    pub(super) keys: Arc<IdempotencyKeys>,
    /// The op-number of the last result in them.
    op: u64,
}

impl Committed {
    pub(in crate::actors) fn of(state: &State) -> Self {
        Self {
            store: state.store.clone(),
            keys: state.idempotency_keys.clone(),
            op: state.head.history.head().op,
        }
    }
}

/// Each entry has the op-number of the last result that changed it.
#[derive(Clone, Default)]
pub(super) struct Overlay {
    /// `None` for a deleted actor.
    records: HashMap<ActorId, (u64, Option<Encoded>)>,
    keys: HashMap<SmolStr, (u64, Stored)>,
    pub(super) key_bytes: u64,
    /// The op-number of the last result in the committed state, when it was last seen.
    base: u64,
}

impl Overlay {
    pub(super) fn on(state: &State) -> Self {
        Self { base: state.head.history.head().op, ..Self::default() }
    }

    /// Forgets the changes that `committed` has too.
    pub(super) fn rebase(&mut self, committed: &Committed) {
        // A seeded state has an op-number of another group, until its first result is applied.
        if std::mem::replace(&mut self.base, committed.op) == committed.op {
            return;
        }
        self.records.retain(|_, (op, _)| *op > committed.op);
        self.keys.retain(|_, (op, _)| *op > committed.op);
        self.key_bytes = self.keys.values().map(|(_, stored)| stored.size).sum();
        // The time of `retain` follows the capacity.
        if self.records.capacity() > 16 * (self.records.len() + 256) {
            self.records.shrink_to_fit();
        }
    }

    pub(super) fn record(&self, committed: &Committed, actor: &ActorId) -> Option<Encoded> {
        match self.records.get(actor) {
            Some((_, record)) => record.clone(),
            None => committed.store.bytes_of(actor).cloned(),
        }
    }

    pub(super) fn put(&mut self, op: u64, actor: &ActorId, record: Option<&[u8]>) {
        self.records.insert(actor.clone(), (op, record.map(|bytes| Encoded(bytes.into()))));
    }

    pub(super) fn key<'a>(&'a self, committed: &'a Committed, key: &str) -> Option<&'a Stored> {
        self.keys.get(key).map(|(_, stored)| stored).or_else(|| committed.keys.get(key))
    }

    pub(super) fn put_key(&mut self, op: u64, key: SmolStr, stored: Stored) {
        self.key_bytes += stored.size;
        self.keys.insert(key, (op, stored));
    }

    /// Returns the first `count` actors that have a timer due at `now` and do not wait, each with the time of its first.
    pub(super) fn due(
        &self,
        committed: &Committed,
        waiting: &Waiting,
        now: u64,
        count: u64,
    ) -> BTreeSet<(u64, ActorId)> {
        let stored = committed.store.by_due().take_while(|(due, _)| *due <= now);
        let stored = stored.filter(|(_, actor)| waiting.get(actor).is_none());
        let stored = stored.filter(|(_, actor)| !self.records.contains_key(actor)).take(count as usize);
        let changed = self.records.iter().filter_map(|(actor, (_, record))| {
            let due = Record::of(record.as_ref()?).first_due().filter(|due| *due <= now)?;
            waiting.get(actor).is_none().then(|| (due, actor.clone()))
        });
        stored.cloned().chain(changed).collect()
    }
}
