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

    /// Starts a scan of the timers' index. It reads lower layers only if a timer may be due there.
    #[inline]
    fn scan_timers(&self, now: u64) -> Result<TimerScan<'_>, ReadError> {
        let store = &self.store;
        if let Some(below) = &self.below
            && let Some(first @ (first_due, _)) = &store.totals.first_below
            && *first_due <= now
        {
            let next_in_memory = store.by_due().take(LOOKED_AHEAD).find(|(due, _)| *due > now);
            let horizon = now.saturating_add(TIMER_HORIZON);
            let end = first_at(next_in_memory.map_or(horizon, |(due, _)| horizon.min(*due)));

            return Ok(TimerScan {
                entries: Box::new(below.by_due(store, first, &end)?),
                unread_from: (store.totals.timers > 0).then_some(end),
            });
        }

        Ok(TimerScan {
            entries: Box::new(store.by_due().cloned().map(Ok)),
            unread_from: store.totals.first_below.clone(),
        })
    }
}

/// A part of the committed index of timers, in the order of their times.
struct TimerScan<'a> {
    entries: Box<dyn Iterator<Item = Result<Due, ReadError>> + 'a>,
    /// No entry that the scan leaves out comes before this one.
    unread_from: Option<Due>,
}

#[derive(Clone)]
struct Changed<T> {
    /// The op-number of the last result that changed the value.
    op: u64,
    value: T,
}

/// The changes that handlers see on top of the [`Committed`] tables.
#[derive(Clone, Default)]
pub(super) struct Overlay {
    /// `None` for a deleted actor.
    records: HashMap<ActorId, Changed<Option<Encoded>>>,
    keys: HashMap<SmolStr, Changed<Stored>>,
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
        if self.base == committed.op {
            return;
        }
        self.base = committed.op;

        self.records.retain(|_, record| record.op > committed.op);
        self.keys.retain(|_, key| key.op > committed.op);
        self.key_bytes = self.keys.values().map(|key| key.value.size).sum();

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
            Some(record) => Ok(record.value.clone()),
            None => budget.wait_for(committed.record(actor)),
        }
    }

    /// Like [`record`](Self::record), for an actor whose committed record is at hand.
    pub(super) fn over(&self, actor: &ActorId, committed: Encoded) -> Option<Encoded> {
        self.records.get(actor).map_or(Some(committed), |record| record.value.clone())
    }

    pub(super) fn has_actors(&self, type_name: &str) -> bool {
        self.records
            .iter()
            .any(|(actor, record)| actor.type_name == type_name && record.value.is_some())
    }

    pub(super) fn put(&mut self, op: u64, actor: &ActorId, record: Option<&[u8]>) {
        let value = record.map(|bytes| Encoded(bytes.into()));
        self.records.insert(actor.clone(), Changed { op, value });
    }

    /// The key may have expired.
    pub(super) fn key(
        &self,
        committed: &Committed,
        key: &str,
        budget: &ExecutionBudget,
    ) -> Result<Option<Stored>, ReadError> {
        match self.keys.get(key) {
            Some(stored) => Ok(Some(stored.value.clone())),
            None => budget.wait_for(committed.key(key)),
        }
    }

    pub(super) fn put_key(&mut self, op: u64, key: SmolStr, stored: Stored) {
        self.key_bytes += stored.size;
        self.keys.insert(key, Changed { op, value: stored });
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
        let scan = committed.scan_timers(now)?;
        let mut entries = BTreeSet::from_iter(scan.unread_from);

        // The committed index may be out of date for an actor that waits or has changed.
        let current = scan.entries.filter(|entry| match entry {
            Ok((_, actor)) => waiting.get(actor).is_none() && !self.records.contains_key(actor),
            Err(_) => true,
        });
        for entry in current.take(count as usize) {
            let (due, actor) = entry?;
            entries.insert((due, actor));
            if due > now {
                break;
            }
        }

        self.add_changed_timers(waiting, now, &mut entries);
        Ok(entries)
    }

    /// Adds the entries of changed actors that are due at `now`, and the first one that is not.
    #[inline]
    fn add_changed_timers(&self, waiting: &Waiting, now: u64, entries: &mut BTreeSet<Due>) {
        let mut next = None;
        for (actor, changed) in &self.records {
            if waiting.get(actor).is_some() {
                continue;
            }
            let Some(record) = &changed.value else { continue };
            let Some(due) = ActorRecord::of(record).first_due() else { continue };

            if due <= now {
                entries.insert((due, actor.clone()));
            } else if next.is_none_or(|next| (due, actor) < next) {
                next = Some((due, actor));
            }
        }

        if let Some((due, actor)) = next {
            entries.insert((due, actor.clone()));
        }
    }
}
