//! Decides which effect runs when, without I/O. None of this is replicated.

use super::EffectConfig;
use crate::{
    actors::{EffectStatus, PendingEffect, Position, state::effects::EffectTable},
    util::random::mix,
};
use smol_str::SmolStr;
use std::{
    collections::{BTreeMap, BTreeSet},
    time::Duration,
};

/// The names of an actor type and of one of its effects.
pub(in crate::actors) type Kind = (SmolStr, SmolStr);

pub(in crate::actors) fn kind_of(effect: &PendingEffect) -> Kind {
    (effect.actor.type_name.clone(), effect.name.clone())
}

/// One attempt at an effect. A discarded effect is not run, but its actor is notified.
#[derive(Clone, Debug)]
pub(in crate::actors) struct Job {
    pub(in crate::actors) effect: PendingEffect,
    /// Counts from 1.
    pub(in crate::actors) attempt: u32,
    pub(in crate::actors) config: EffectConfig,
}

impl Job {
    pub(in crate::actors) fn is_last(&self) -> bool {
        self.config.attempts_max.is_some_and(|max| self.attempt >= max)
    }
}

/// The effects of one kind. Each kind has its own concurrency, so one that hangs does not hold up the others.
#[derive(Default)]
struct Lane {
    config: EffectConfig,
    waiting: BTreeSet<(Duration, Position)>,
    running: BTreeSet<Position>,
}

impl Lane {
    fn next_due(&self) -> Option<Duration> {
        let has_room = self.running.len() < self.config.concurrency.max(1);
        self.waiting.first().filter(|_| has_room).map(|(due, _)| *due)
    }
}

/// Times are durations since any fixed instant.
#[derive(Default)]
pub(in crate::actors) struct Scheduler {
    table: EffectTable,
    /// The last effect that was put into a lane.
    cursor: Option<Position>,
    lanes: BTreeMap<Kind, Lane>,
    failures: BTreeMap<Position, u32>,
}

impl Scheduler {
    pub(in crate::actors) fn new(configs: impl Iterator<Item = (Kind, EffectConfig)>) -> Self {
        let lanes = configs.map(|(kind, config)| (kind, Lane { config, ..Lane::default() })).collect();
        Self { lanes, ..Self::default() }
    }

    /// Takes a newer copy of the table. It must contain the results of all jobs that have ended.
    pub(in crate::actors) fn update(&mut self, table: EffectTable, now: Duration) {
        if table.revision != self.table.revision {
            self.cursor = None;
            self.lanes.values_mut().for_each(|lane| lane.waiting.clear());
        }
        for (id, effect) in table.pending.iter_after(self.cursor) {
            let lane = self.lanes.entry(kind_of(effect)).or_default();
            if !lane.running.contains(id) {
                lane.waiting.insert((now, *id));
            }
            self.cursor = Some(*id);
        }
        self.table = table;
    }

    /// Returns a job that may start now.
    pub(in crate::actors) fn next_job(&mut self, now: Duration) -> Option<Job> {
        for lane in self.lanes.values_mut() {
            while lane.next_due().is_some_and(|due| due <= now) {
                let (_, id) = lane.waiting.pop_first()?;
                let can_run = |effect: &&PendingEffect| match effect.status {
                    EffectStatus::Active => !self.table.is_held,
                    EffectStatus::Failed(_) => false,
                    EffectStatus::Discarded => true,
                };
                if let Some(effect) = self.table.pending.get(&id).filter(can_run) {
                    lane.running.insert(id);
                    let attempt = self.failures.get(&id).map_or(1, |failures| failures.saturating_add(1));
                    return Some(Job { effect: effect.clone(), attempt, config: lane.config });
                }
                self.failures.remove(&id);
            }
        }
        None
    }

    /// Ends a job. If it has failed without committing anything, the next attempt follows after a backoff.
    pub(in crate::actors) fn end_job(&mut self, job: &Job, has_failed: bool, now: Duration) {
        let (id, lane) = (job.effect.id, self.lanes.entry(kind_of(&job.effect)).or_default());
        lane.running.remove(&id);
        if has_failed {
            self.failures.insert(id, job.attempt);
            lane.waiting.insert((now.saturating_add(backoff(job)), id));
        } else {
            // The next table decides whether it is done. An operator may have retried it meanwhile.
            self.failures.remove(&id);
            lane.waiting.insert((Duration::ZERO, id));
        }
    }

    pub(in crate::actors) fn next_due(&self) -> Option<Duration> {
        self.lanes.values().filter_map(Lane::next_due).min()
    }
}

/// Doubles with each failure. The jitter spreads out the effects that failed together.
fn backoff(Job { effect, attempt, config }: &Job) -> Duration {
    let full = config.backoff_min.saturating_mul(1 << (attempt - 1).min(31)).min(config.backoff_max);
    let jitter = mix(effect.id.op ^ mix(u64::from(effect.id.index) << 32 | u64::from(*attempt))) % 256;
    full - full / 1024 * jitter as u32
}
