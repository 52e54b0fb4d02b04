//! The actors and idempotency keys that results have changed, until those results are applied.

use crate::{
    actors::{
        model::{ActorId, Encoded},
        state::{
            State,
            idempotency::{IdempotencyKeys, Stored},
            layers::{self, LowerLayers},
            record::ActorRecord,
            scans,
            store::{Due, Store, first_at},
            waiting::Waiting,
        },
        wire::operation::split_receiver,
    },
    encoding::{
        on_disk::Reading,
        results::{ExecutionBudget, PREFETCH_RESULTS},
    },
};
use foldhash::HashMap;
use smol_str::SmolStr;
use std::{collections::BTreeSet, sync::Arc};
use vsr_disk::ReadError;

/// A search of the stored timers ends this many nanoseconds ahead, or at the next timer in memory. It would otherwise
/// read all cancelled ones up to the next that is still set, at every tick.
const TIMER_HORIZON: u64 = 300_000_000_000;

/// How many due timers in memory are skipped to find that next one.
const LOOKED_AHEAD: usize = 1024;

/// The large tables of the committed state, which the replica's task lends for one work. If the task applies
/// a result meanwhile, it writes to a copy.
pub(in crate::actors) struct Committed {
    store: Arc<Store>,
    pub(super) keys: Arc<IdempotencyKeys>,
    pub(super) below: Option<Arc<LowerLayers>>,
    pub(super) is_on_disk: bool,
    pub(super) is_nearly_full: bool,
    /// See [`ResidentState::enqueued`](crate::actors::state::ResidentState::enqueued).
    pub(super) enqueued: u64,
    /// The op-number of the last result in them.
    op: u64,
}

impl Committed {
    pub(in crate::actors) fn of(state: &State, is_nearly_full: bool) -> Self {
        Self {
            store: state.store.clone(),
            keys: state.idempotency_keys.clone(),
            below: state.below.clone(),
            is_on_disk: state.is_on_disk,
            is_nearly_full,
            enqueued: state.head.enqueued,
            op: state.head.history.head().op,
        }
    }

    pub(super) fn record(&self, actor: &ActorId) -> Reading<Option<Encoded>> {
        layers::record(&self.store, self.below.as_ref(), actor)
    }

    /// Loads the receivers of the next calls into the CPU's cache, with overlapping misses.
    pub(super) fn prefetch<'a>(&self, operations: impl Iterator<Item = &'a [u8]>) {
        let mut receivers = [None; PREFETCH_RESULTS];
        for (receiver, operation) in receivers.iter_mut().zip(operations) {
            *receiver = split_receiver(operation).map(|(type_name, key, _)| (type_name, key));
        }
        self.store.prefetch(receivers.into_iter().flatten());
    }

    pub(super) fn has_actors(&self, type_name: &str) -> bool {
        self.store.totals.actors.contains_key(type_name)
    }

    /// See [`scans::actors`].
    pub(super) fn actors(
        &self,
        type_name: &str,
        after: Option<&str>,
        count: usize,
    ) -> Result<Vec<(ActorId, Encoded)>, ReadError> {
        scans::actors(
            &self.store,
            self.below.as_ref(),
            (type_name, after),
            count,
            scans::Need::Required,
        )
    }

    pub(super) fn key(&self, key: &str) -> Reading<Option<Stored>> {
        layers::idempotency_key(&self.keys, self.below.as_ref(), key)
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

    pub(super) fn record(
        &self,
        committed: &Committed,
        actor: &ActorId,
        budget: &ExecutionBudget,
    ) -> Result<Option<Encoded>, ReadError> {
        match self.records.get(actor) {
            Some((_, record)) => Ok(record.clone()),
            None => budget.wait_for(committed.record(actor)),
        }
    }

    /// Like [`record`](Self::record), for an actor whose committed record is at hand.
    pub(super) fn over(&self, actor: &ActorId, committed: Encoded) -> Option<Encoded> {
        self.records.get(actor).map_or(Some(committed), |(_, record)| record.clone())
    }

    pub(super) fn has_actors(&self, type_name: &str) -> bool {
        self.records
            .iter()
            .any(|(actor, (_, record))| actor.type_name == type_name && record.is_some())
    }

    pub(super) fn put(&mut self, op: u64, actor: &ActorId, record: Option<&[u8]>) {
        self.records.insert(actor.clone(), (op, record.map(|bytes| Encoded(bytes.into()))));
    }

    /// The key may have expired.
    pub(super) fn key(
        &self,
        committed: &Committed,
        key: &str,
        budget: &ExecutionBudget,
    ) -> Result<Option<Stored>, ReadError> {
        match self.keys.get(key) {
            Some((_, stored)) => Ok(Some(stored.clone())),
            None => budget.wait_for(committed.key(key)),
        }
    }

    pub(super) fn put_key(&mut self, op: u64, key: SmolStr, stored: Stored) {
        self.key_bytes += stored.size;
        self.keys.insert(key, (op, stored));
    }

    /// Returns at least the first `count` entries of the timers' index that are due at `now`. If there are fewer,
    /// one follows that is not due, and before which no other comes. It need not be valid.
    pub(super) fn due(
        &self,
        committed: &Committed,
        waiting: &Waiting,
        now: u64,
        count: u64,
    ) -> Result<BTreeSet<Due>, ReadError> {
        let (store, first_below) = (&committed.store, committed.store.totals.first_below.as_ref());
        let (stored, unread): (Box<dyn Iterator<Item = _>>, _) =
            match committed.below.as_ref().zip(first_below) {
                Some((below, first)) if first.0 <= now => {
                    let next_in_memory =
                        store.by_due().take(LOOKED_AHEAD).find(|(due, _)| *due > now);
                    let horizon = now.saturating_add(TIMER_HORIZON);
                    let end =
                        first_at(next_in_memory.map_or(horizon, |(due, _)| horizon.min(*due)));
                    (
                        Box::new(below.by_due(store, first, &end)?),
                        (store.totals.timers > 0).then_some(end),
                    )
                }
                _ => (Box::new(store.by_due().cloned().map(Ok)), first_below.cloned()),
            };
        let mut entries = BTreeSet::from_iter(unread);
        let is_current =
            |(_, actor): &Due| waiting.get(actor).is_none() && !self.records.contains_key(actor);
        for entry in stored.filter(|it| it.as_ref().map_or(true, is_current)).take(count as usize) {
            let entry = entry?;
            let is_due = entry.0 <= now;
            entries.insert(entry);
            if !is_due {
                break;
            }
        }
        let changed = self.records.iter().filter(|(actor, _)| waiting.get(actor).is_none());
        let changed = changed.filter_map(|(actor, (_, record))| {
            Some((ActorRecord::of(record.as_ref()?).first_due()?, actor))
        });
        let mut next = None;
        for entry in changed {
            if entry.0 <= now {
                entries.insert((entry.0, entry.1.clone()));
            } else {
                next = Some(next.map_or(entry, |next| entry.min(next)));
            }
        }
        entries.extend(next.map(|(due, actor)| (due, actor.clone())));
        Ok(entries)
    }
}
