//! The effects whose results are not committed yet.

use super::sorted::SortedMap;
use crate::actors::{ActorId, Encoded, Position};
use serde::{Deserialize, Serialize};
use smol_str::SmolStr;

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
    /// The version of the binary that wrote the effect, or 0 in format 1.
    #[serde(skip)]
    pub(in crate::actors) writer: u32,
}

/// Compares what a remote client sees too.
impl PartialEq for PendingEffect {
    fn eq(&self, other: &Self) -> bool {
        let Self { id, actor, effect, status, name, writer: _ } = self;
        (id, actor, effect, status, name)
            == (&other.id, &other.actor, &other.effect, &other.status, &other.name)
    }
}

impl PendingEffect {
    /// Returns the [name](crate::actors::Effect::NAME) of the effect's type.
    #[must_use]
    pub fn name(&self) -> &str {
        &self.name
    }
}

/// The status of a [`PendingEffect`].
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[non_exhaustive]
pub enum EffectStatus {
    /// It runs or waits for its next attempt, unless all effects are [held](crate::actors::Stats::effects_held).
    Active,
    /// It was given up for this reason, and waits until an operator retries or discards it.
    Failed(String),
    /// An operator has discarded it, and its actor is about to be told.
    Discarded,
}

#[derive(Clone, Debug, Default, Serialize, Deserialize)]
pub(in crate::actors) struct EffectTable {
    pub(in crate::actors) pending: SortedMap<Position, PendingEffect>,
    /// Set by a restore or a force.
    pub(in crate::actors) is_held: bool,
    pub(in crate::actors) failed: u64,
    /// Counts the changes after which a runner must look at all effects again.
    pub(in crate::actors) revision: u64,
    /// The size of the pending effects.
    #[serde(skip)]
    pub(in crate::actors) bytes: u64,
}

impl EffectTable {
    pub(super) fn set_held(&mut self, is_held: bool) {
        self.is_held = is_held;
        self.revision += 1;
    }

    pub(super) fn insert(&mut self, effect: PendingEffect) {
        self.bytes += effect.effect.len() as u64;
        self.pending.insert(effect.id, effect);
    }

    pub(super) fn remove(&mut self, id: Position) -> Option<PendingEffect> {
        let removed = self.pending.remove(&id)?;
        self.bytes -= removed.effect.len() as u64;
        self.failed -= u64::from(matches!(removed.status, EffectStatus::Failed(_)));
        Some(removed)
    }

    pub(super) fn fail(&mut self, id: Position, reason: String) {
        if let Some(effect) = self.pending.get_mut(&id).filter(|it| it.status == EffectStatus::Active) {
            effect.status = EffectStatus::Failed(reason);
            self.failed += 1;
        }
    }

    /// Makes one failed effect active again, or all. Returns their number.
    pub(super) fn retry(&mut self, id: Option<Position>) -> u64 {
        self.change(id, EffectStatus::Active, false)
    }

    /// Discards one effect, or all that are failed or held. Returns their number.
    pub(super) fn discard(&mut self, id: Option<Position>) -> u64 {
        self.change(id, EffectStatus::Discarded, id.is_some() || self.is_held)
    }

    fn change(&mut self, id: Option<Position>, status: EffectStatus, includes_active: bool) -> u64 {
        let is_affected = |effect: &PendingEffect| match effect.status {
            EffectStatus::Active => includes_active,
            EffectStatus::Failed(_) => true,
            EffectStatus::Discarded => false,
        };
        let ids: Vec<_> = match id {
            Some(id) => self.pending.get(&id).filter(|it| is_affected(it)).map(|_| id).into_iter().collect(),
            None => self.pending.iter().filter(|(_, it)| is_affected(it)).map(|(id, _)| *id).collect(),
        };
        for id in &ids {
            if let Some(effect) = self.pending.get_mut(id) {
                self.failed -= u64::from(matches!(effect.status, EffectStatus::Failed(_)));
                effect.status = status.clone();
            }
        }
        self.revision += u64::from(!ids.is_empty());
        ids.len() as u64
    }
}
