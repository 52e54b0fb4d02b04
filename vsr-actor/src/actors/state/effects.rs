//! The effects whose results are not committed yet.

use super::sorted::SortedMap;
use crate::{
    TraceContext,
    actors::model::{
        ActorId, Encoded, Position,
        command::EARLY_RESULT,
        limits::{OVERFLOW_FACTOR, is_full, usage},
        workflow::TURN,
    },
};
use serde::{Deserialize, Serialize};
use smol_str::SmolStr;
use std::{
    collections::{BTreeMap, BTreeSet, VecDeque},
    sync::Arc,
};

/// A runner that has missed more changes than this looks at all effects again.
const CHANGES_MAX: usize = 256;

/// The names of an actor type and of one of its effects.
pub(in crate::actors) type Kind = (SmolStr, SmolStr);

/// An effect whose result is not committed yet.
#[derive(Clone, Debug, Eq, Serialize, Deserialize)]
#[non_exhaustive]
pub struct PendingEffect {
    /// Identifies the effect. Its text is the effect's [key](crate::actors::Attempt::key).
    pub id: Position,
    /// The actor that requested it.
    pub actor: ActorId,
    /// The effect's value.
    pub effect: Encoded,
    /// Whether it is being tried.
    pub status: EffectStatus,
    pub(in crate::actors) name: SmolStr,
    /// Its age, its attempts and its last error.
    #[serde(default)]
    pub progress: EffectProgress,
    /// The version of the binary that wrote the effect, or 0 in format 1.
    #[serde(skip)]
    pub(in crate::actors) writer: u32,
    #[serde(skip)]
    pub(in crate::actors) facts: Facts,
}

/// What format 7 records about an effect.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub(in crate::actors) struct Facts {
    /// The hash of its fairness key.
    pub(in crate::actors) customer: Option<u64>,
    /// The claim of the runner that has announced the last attempt.
    announced_by: Option<u64>,
    /// Whether its only attempt has succeeded, although the result could not be stored.
    has_succeeded: bool,
}

/// Compares what a remote client sees too.
impl PartialEq for PendingEffect {
    fn eq(&self, other: &Self) -> bool {
        let Self { id, actor, effect, status, name, progress, writer: _, facts: _ } = self;
        (id, actor, effect, status, name, progress)
            == (&other.id, &other.actor, &other.effect, &other.status, &other.name, &other.progress)
    }
}

impl PendingEffect {
    /// Returns the [name](crate::actors::Effect::NAME) of the effect's type.
    #[must_use]
    pub fn name(&self) -> &str {
        &self.name
    }

    pub(in crate::actors) fn kind(&self) -> Kind {
        (self.actor.type_name.clone(), self.name.clone())
    }

    /// Returns whether the library itself does it, so that no receiver hears of it.
    pub(in crate::actors) fn stays_inside(&self) -> bool {
        self.name == TURN || self.name == EARLY_RESULT
    }

    fn is_active(&self) -> bool {
        self.status == EffectStatus::Active
    }

    pub(in crate::actors) fn is_failed(&self) -> bool {
        matches!(self.status, EffectStatus::Failed(_))
    }
}

/// What has happened to a [`PendingEffect`] so far. A group of format 1 records no attempts.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(default)]
#[non_exhaustive]
pub struct EffectProgress {
    /// When the actor requested it, in nanoseconds since the Unix epoch. `None` if format 1 has stored it.
    pub requested_at: Option<u64>,
    /// The number of attempts that have failed.
    pub attempts: u32,
    /// The error of the last attempt.
    pub last_error: Option<String>,
    /// When the backoff after that attempt ends, in nanoseconds since the Unix epoch.
    pub retry_at: Option<u64>,
    /// The trace of the call that has led to it.
    pub trace: Option<TraceContext>,
    /// The announced attempts in a row whose end was never reported.
    pub(in crate::actors) unreported: u32,
    /// How often an operator has retried it.
    pub(in crate::actors) retries: u32,
    /// Whether its own actor has discarded it. If it is still active, that holds only unless it has had an attempt.
    pub(in crate::actors) is_cancelled: bool,
}

impl EffectProgress {
    /// Whether no runner has announced or reported an attempt.
    pub(in crate::actors) fn is_blank(&self) -> bool {
        self.unreported == 0 && self.last_error.is_none()
    }
}

/// The status of a [`PendingEffect`].
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[non_exhaustive]
pub enum EffectStatus {
    /// It runs or waits for its next attempt, unless it is [held](crate::actors::ActorSystem::hold_effects).
    Active,
    /// It was given up for this reason, and waits until an operator retries or discards it.
    Failed(String),
    /// An operator has discarded it or its actor has cancelled it, and the actor is about to be told.
    Discarded,
}

/// The number and the size of the pending effects of one kind.
#[derive(Clone, Copy, Debug, Default)]
pub(in crate::actors) struct Load {
    pub(in crate::actors) count: u64,
    pub(in crate::actors) bytes: u64,
    /// The part of both that waits for an operator.
    failed_count: u64,
    failed_bytes: u64,
    /// Counts those that have ended here. It is not stored.
    pub(in crate::actors) ended: u64,
}

impl Load {
    fn add(&mut self, effect: &PendingEffect, sign: i64) {
        let bytes = sign * effect.effect.len() as i64;
        self.count = self.count.wrapping_add_signed(sign);
        self.bytes = self.bytes.wrapping_add_signed(bytes);
        if effect.is_failed() {
            self.failed_count = self.failed_count.wrapping_add_signed(sign);
            self.failed_bytes = self.failed_bytes.wrapping_add_signed(bytes);
        }
    }

    /// Whether it has reached `factor` times the limit. Failed effects have their own room, like dead letters.
    pub(in crate::actors) fn is_full(&self, effects_max: u64, factor: u64) -> bool {
        is_full(self.count - self.failed_count, self.bytes - self.failed_bytes, effects_max, factor)
            || is_full(self.failed_count, self.failed_bytes, effects_max, OVERFLOW_FACTOR)
    }

    pub(in crate::actors) fn usage(&self, effects_max: u64) -> f64 {
        let failed =
            usage(self.failed_count, self.failed_bytes, effects_max) / OVERFLOW_FACTOR as f64;
        usage(self.count - self.failed_count, self.bytes - self.failed_bytes, effects_max)
            .max(failed)
    }
}

/// The effects that an operator has held.
#[derive(Clone, Debug, Default, Serialize, Deserialize)]
pub(in crate::actors) struct Holds {
    pub(in crate::actors) all: bool,
    pub(in crate::actors) names: BTreeSet<SmolStr>,
}

#[derive(Clone, Debug, Default)]
pub(in crate::actors) struct EffectTable {
    pub(in crate::actors) pending: SortedMap<Position, Arc<PendingEffect>>,
    /// Set by a restore or a force.
    pub(in crate::actors) is_restored: bool,
    pub(in crate::actors) holds: Holds,
    pub(in crate::actors) failed: u64,
    pub(in crate::actors) loads: BTreeMap<Kind, Load>,
    /// Counts the changes that a runner has not made itself, apart from new effects.
    pub(in crate::actors) revision: u64,
    /// The effects of the latest revisions. `None` is a change of the holds.
    changes: VecDeque<Option<Position>>,
}

impl EffectTable {
    pub(super) fn of(
        effects: impl Iterator<Item = PendingEffect>,
        is_restored: bool,
        revision: u64,
    ) -> Self {
        let mut table = Self { is_restored, revision, ..Self::default() };
        for effect in effects {
            table.insert(effect);
        }
        table
    }

    pub(in crate::actors) fn iter(&self) -> impl Iterator<Item = &PendingEffect> {
        self.pending.iter().map(|(_, effect)| &**effect)
    }

    pub(in crate::actors) fn holds_all(&self) -> bool {
        self.is_restored || self.holds.all
    }

    pub(in crate::actors) fn is_held(&self, name: &str) -> bool {
        self.holds_all() || self.holds.names.contains(name)
    }

    pub(in crate::actors) fn is_full(&self, kind: &Kind, effects_max: u64) -> bool {
        self.loads.get(kind).is_some_and(|load| load.is_full(effects_max, 1))
    }

    /// Returns a value that changes whenever a runner has something new to look at.
    pub(in crate::actors) fn news(&self) -> (u64, Option<Position>) {
        (self.revision, self.pending.last().map(|(id, _)| *id))
    }

    /// Returns the effects that have changed after `revision`, or `None` if that is not known any more.
    pub(in crate::actors) fn changed_after(
        &self,
        revision: u64,
    ) -> Option<impl Iterator<Item = Position>> {
        let count = usize::try_from(self.revision.checked_sub(revision)?).ok()?;
        let first = self.changes.len().checked_sub(count)?;
        Some(self.changes.range(first..).flatten().copied())
    }

    pub(super) fn note_change(&mut self, id: Option<Position>) {
        self.revision += 1;
        self.changes.drain(..self.changes.len().saturating_sub(CHANGES_MAX - 1));
        self.changes.push_back(id);
    }

    pub(super) fn set_restored(&mut self, is_restored: bool) {
        self.is_restored = is_restored;
        self.note_change(None);
    }

    /// Holds the effects with this name, or all.
    pub(super) fn hold(&mut self, name: Option<&SmolStr>) {
        match name {
            Some(name) => _ = self.holds.names.insert(name.clone()),
            None => self.holds.all = true,
        }
        self.note_change(None);
    }

    /// Ends the hold of one name, or all holds.
    pub(super) fn resume(&mut self, name: Option<&SmolStr>) {
        match name {
            Some(name) => _ = self.holds.names.remove(name),
            None => {
                self.holds = Holds::default();
                self.is_restored = false;
            }
        }
        self.note_change(None);
    }

    pub(super) fn insert(&mut self, effect: PendingEffect) {
        let load = self.loads.entry(effect.kind()).or_default();
        load.add(&effect, 1);
        self.failed += u64::from(effect.is_failed());
        self.pending.insert(effect.id, Arc::new(effect));
    }

    /// Removes an effect if an actor of this type has requested it.
    pub(super) fn remove(&mut self, id: Position, type_name: &str) -> Option<Arc<PendingEffect>> {
        let removed = self.pending.remove_if(&id, |effect| effect.actor.type_name == type_name)?;
        let load = self.loads.entry(removed.kind()).or_default();
        load.add(&removed, -1);
        load.ended += 1;
        if load.count == 0 {
            self.loads.remove(&removed.kind());
        }
        self.failed -= u64::from(removed.is_failed());
        Some(removed)
    }

    /// Changes an effect if it exists and is `wanted`. Returns whether it was.
    fn change(
        &mut self,
        id: Position,
        wanted: impl Fn(&PendingEffect) -> bool,
        change: impl Fn(&mut PendingEffect),
    ) -> bool {
        let Some(effect) = self.pending.get_mut(&id) else { return false };
        if !wanted(effect) {
            return false;
        }

        // The totals depend on the status, so the effect leaves them while it changes.
        self.failed -= u64::from(effect.is_failed());
        let load = self.loads.entry(effect.kind()).or_default();
        load.add(effect, -1);
        change(Arc::make_mut(effect));
        load.add(effect, 1);
        self.failed += u64::from(effect.is_failed());
        true
    }

    /// Records what a runner reports about an effect that it has not given up.
    pub(super) fn report(&mut self, id: Position, report: impl Fn(&mut EffectProgress)) {
        self.change(id, |effect| !effect.is_failed(), |effect| report(&mut effect.progress));
    }

    pub(in crate::actors) fn set_customer(&mut self, id: Position, customer: u64) {
        self.change(id, |_| true, |effect| effect.facts.customer = Some(customer));
    }

    /// Returns whether the attempt may begin. A runner repeats its announcement if it has got no answer.
    pub(super) fn announce(&mut self, id: Position, unreported: u32, claim: u64) -> bool {
        let is_own = |effect: &PendingEffect| {
            let is_repeat = effect.is_active() && effect.facts.announced_by == Some(claim);
            is_repeat || (!effect.is_failed() && effect.progress.unreported < unreported)
        };
        self.change(id, is_own, |effect| {
            effect.progress.unreported = unreported;
            effect.facts.announced_by = Some(claim);
        })
    }

    pub(super) fn fail_after_success(&mut self, id: Position, reason: &str) {
        self.change(id, |_| true, |effect| effect.facts.has_succeeded = true);
        self.fail(id, reason);
    }

    pub(super) fn fail(&mut self, id: Position, reason: &str) {
        self.change(id, PendingEffect::is_active, |effect| {
            effect.status = EffectStatus::Failed(reason.into());
            effect.progress.retry_at = None;
        });
    }

    /// Makes one failed effect active again, or all, and returns their number. With `ends_backoff`, an active
    /// effect that has an error counts too.
    pub(super) fn retry(&mut self, id: Option<Position>, ends_backoff: bool) -> u64 {
        let is_wanted = |effect: &PendingEffect| {
            let is_failing = effect.is_active() && effect.progress.last_error.is_some();
            (effect.is_failed() && !effect.facts.has_succeeded) || (ends_backoff && is_failing)
        };

        self.command(id, is_wanted, |effect| {
            if effect.is_failed() {
                effect.progress.attempts = 0;
                effect.progress.unreported = 0;
            }
            effect.status = EffectStatus::Active;
            effect.progress.retry_at = None;
            effect.progress.retries = effect.progress.retries.wrapping_add(1);
        })
    }

    /// Discards one effect, or all that are failed or held after a restore. Returns their number.
    pub(super) fn discard(&mut self, id: Option<Position>) -> u64 {
        let includes_active = id.is_some() || self.is_restored;
        let is_wanted =
            |effect: &PendingEffect| effect.is_failed() || (includes_active && effect.is_active());

        self.command(id, is_wanted, |effect| {
            effect.status = EffectStatus::Discarded;
            effect.progress.retry_at = None;
            effect.progress.is_cancelled = false;
        })
    }

    /// Asks the runner to end an effect if it knows that there has been no attempt.
    pub(in crate::actors) fn withdraw(&mut self, id: Position) {
        self.command(Some(id), PendingEffect::is_active, |effect| {
            effect.progress.is_cancelled = true
        });
    }

    /// Discards an effect for the actor that has requested it.
    pub(in crate::actors) fn cancel(&mut self, id: Position, actor: &ActorId) {
        let is_wanted = |effect: &PendingEffect| {
            effect.actor == *actor && effect.status != EffectStatus::Discarded
        };

        self.command(Some(id), is_wanted, |effect| {
            effect.status = EffectStatus::Discarded;
            effect.progress.retry_at = None;
            effect.progress.is_cancelled = true;
        });
    }

    /// Changes one effect or all that are `wanted`, so that the runner notices. Returns their number.
    fn command(
        &mut self,
        id: Option<Position>,
        wanted: impl Fn(&PendingEffect) -> bool,
        change: impl Fn(&mut PendingEffect),
    ) -> u64 {
        let ids = match id {
            Some(id) => vec![id],
            None => self.iter().filter(|effect| wanted(effect)).map(|effect| effect.id).collect(),
        };

        let before = self.revision;
        for id in ids {
            if self.change(id, &wanted, &change) {
                self.note_change(Some(id));
            }
        }
        self.revision - before
    }
}
