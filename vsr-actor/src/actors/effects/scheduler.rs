//! Decides which effect runs when, without I/O.
//!
//! An attempt can end its process, and every new primary would repeat it. So a runner announces its first
//! attempt at each effect that it has inherited. An effect whose announced attempts keep ending without a
//! report is run apart from others like it, and is then set aside.

use super::{
    EffectConfig,
    lane::{Lane, Ticket},
};
use crate::{
    actors::{
        model::{Encoded, Position, bugs::Bug},
        state::{
            State,
            effects::{EffectStatus, EffectTable, Kind, PendingEffect},
        },
    },
    util::random::mix,
};
use foldhash::HashMap;
use std::{
    collections::BTreeMap,
    mem,
    sync::{Arc, OnceLock},
    time::Duration,
};

/// An effect with this many unreported attempts is a suspect.
const UNREPORTED_SUSPECT: u32 = 2;

/// With this many, it is set aside.
const UNREPORTED_MAX: u32 = 4;

/// The most new effects that one plan takes, so that a backlog does not block the runner's thread.
const NEW_MAX: usize = 2048;

/// The limits for the messages that report discarded effects to their actors.
const NOTICES: EffectConfig = EffectConfig::new().concurrency(256);

/// What a runner reads from the state.
pub(in crate::actors) struct Pending {
    pub(super) table: EffectTable,
    head: Position,
    /// The replicated time of the last operation.
    pub(super) time: u64,
    /// The active version, if the group takes results in batches.
    pub(super) batch_version: Option<u32>,
    /// Whether the group has format 2, in which it records attempts.
    pub(in crate::actors) has_results: bool,
}

impl Pending {
    pub(in crate::actors) fn of(State { head, has_results, .. }: &State) -> Self {
        Self {
            table: head.effects.clone(),
            head: head.history.head(),
            time: head.time,
            batch_version: head.has_format_6.then_some(head.version),
            has_results: *has_results,
        }
    }
}

/// What a job does.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
#[allow(unreachable_pub, reason = "the feature `inject` exports it")]
pub enum Work {
    /// Runs the effect's function.
    Attempt,
    /// An attempt that must be announced first.
    AnnouncedAttempt,
    /// Tells the actor that the effect is discarded, or withdrawn before its first attempt.
    Notify,
    /// Leaves an effect that may have ended several processes to an operator.
    SetAside,
}

#[derive(Clone, Debug)]
pub(in crate::actors) struct Job {
    pub(in crate::actors) effect: Arc<PendingEffect>,
    pub(in crate::actors) work: Work,
    /// Counts from 1.
    pub(in crate::actors) attempt: u32,
    pub(in crate::actors) config: EffectConfig,
    /// The delay before the next job if this one fails.
    pub(in crate::actors) backoff: Duration,
    /// Whether the effect is known to have had no attempt.
    pub(in crate::actors) is_untried: bool,
    /// Set when a step has succeeded, before its job runs the workflow's code.
    pub(in crate::actors) step_result: OnceLock<Encoded>,
}

impl Job {
    /// Whether it is a first attempt that nothing suspects of a crash, and that may be repeated. Only those take shortcuts.
    pub(in crate::actors) fn is_ordinary(&self) -> bool {
        self.work == Work::Attempt && self.attempt == 1 && !self.config.at_most_once
    }

    pub(in crate::actors) fn why_discarded(&self) -> &'static str {
        if self.effect.progress.is_cancelled {
            "its actor has cancelled it"
        } else {
            "an operator has discarded it"
        }
    }

    pub(in crate::actors) fn is_last(&self) -> bool {
        self.config.at_most_once || self.config.attempts_max.is_some_and(|max| self.attempt >= max)
    }

    pub(super) fn has_used_only_attempt(&self) -> bool {
        self.config.at_most_once && (self.attempt > 1 || self.effect.progress.unreported > 0)
    }

    pub(super) fn is_withdrawn(&self) -> bool {
        self.effect.progress.is_cancelled && self.is_untried
    }
}

/// A job has ended without an outcome, and the next one follows after `delay`.
#[derive(Clone, Copy, Debug)]
pub(in crate::actors) struct Setback {
    /// The number of failed attempts so far.
    pub(in crate::actors) attempts: u32,
    pub(in crate::actors) delay: Duration,
}

/// What a runner must do now.
#[derive(Default)]
pub(in crate::actors) struct Plan {
    pub(in crate::actors) jobs: Vec<Job>,
    /// The effects that an operator has discarded while their attempts were in flight.
    pub(in crate::actors) aborts: Vec<Position>,
}

/// What only this runner knows about an effect.
struct Known {
    /// The number of its entry in a lane.
    entry: Option<u64>,
    is_running: bool,
    is_inherited: bool,
    is_untried: bool,
    due: Duration,
    attempts: u32,
    /// The jobs that have ended without an outcome, including those that did not run the function.
    setbacks: u32,
    /// Its retries, and whether it is discarded. A change in either ends the backoff.
    commands: (u32, bool),
}

/// Returns whether an effect ends without another attempt.
fn is_called_off(effect: &PendingEffect, is_untried: bool) -> bool {
    effect.status == EffectStatus::Discarded || effect.progress.is_cancelled && is_untried
}

/// Times are durations since any fixed instant.
#[derive(Default)]
pub(in crate::actors) struct Scheduler {
    /// Each kind has its own limits, so one that hangs holds up no other. `None` has the discarded effects.
    lanes: BTreeMap<Option<Kind>, Lane>,
    known: HashMap<Position, Known>,
    entries: u64,
    /// `None` before the first plan of a term. A term lasts as long as the replica is the primary of one view.
    term: Option<Term>,
    /// The last effect that was taken from the table, and whether more follow.
    cursor: (Option<Position>, bool),
    /// The effects whose jobs have ended since the last plan.
    ended: Vec<Position>,
    /// The suspect that is running, and when the next one may start anyway, because it blocks past its timeout.
    suspect: Option<(Position, Duration)>,
    waiting_suspects: Vec<Position>,
    /// During a graceful stop, the types of workflows, which alone continue.
    pub(super) stopping: Option<Vec<&'static str>>,
}

#[derive(Clone, Copy)]
struct Term {
    /// Effects through this position are inherited.
    start: Position,
    /// A replicated time, and the runner's time at that moment.
    times: (u64, Duration),
    /// The revision of the last plan.
    revision: u64,
}

impl Scheduler {
    pub(in crate::actors) fn new(configs: impl Iterator<Item = (Kind, EffectConfig)>) -> Self {
        let lanes = configs.map(|(kind, config)| (Some(kind), config)).chain([(None, NOTICES)]);
        Self {
            lanes: lanes.map(|(kind, config)| (kind, Lane::new(config))).collect(),
            ..Self::default()
        }
    }

    /// Forgets all but the jobs in flight, because another runner may have taken over meanwhile.
    pub(in crate::actors) fn begin_term(&mut self) {
        self.known.retain(|_, known| known.is_running);
        (self.term, self.cursor) = (None, (None, false));
    }

    /// Takes a new reading, which must contain all that the ended jobs have committed.
    pub(in crate::actors) fn plan(&mut self, pending: &Pending, now: Duration) -> Plan {
        let (table, mut plan) = (&pending.table, Plan::default());
        let first =
            Term { start: pending.head, times: (pending.time, now), revision: table.revision };
        let term = self.term.unwrap_or(first);
        self.term = Some(Term { revision: table.revision, ..term });
        let mut ids = mem::take(&mut self.ended);
        if table.revision != term.revision && Bug::ForgetBackoff.is_planted() {
            self.known.values_mut().for_each(|known| known.commands.0 = u32::MAX);
            self.cursor.0 = None;
        }
        match table.changed_after(term.revision) {
            Some(changed) => ids.extend(changed),
            None => self.cursor.0 = None,
        }
        self.suspect.take_if(|(_, until)| *until <= now);
        if self.suspect.is_none() {
            ids.append(&mut self.waiting_suspects);
        }
        let mut new = table.pending.iter_after(self.cursor.0).map(|(id, _)| *id);
        ids.extend(new.by_ref().take(NEW_MAX).inspect(|id| self.cursor.0 = Some(*id)));
        self.cursor.1 = new.next().is_some();
        for id in ids {
            plan.aborts.extend(self.review(id, table, term, now));
        }
        let mut lanes = mem::take(&mut self.lanes);
        for (kind, lane) in &mut lanes {
            // A notice runs code of the application too, so an operator can hold it.
            lane.is_held = kind.as_ref().map_or(table.holds.all, |(_, name)| table.is_held(name));
            if let Some(((actor_type, _), workflows)) = kind.as_ref().zip(self.stopping.as_ref()) {
                // The stop may cut a late attempt off, which matters if the attempts are limited.
                lane.is_held |= lane.config.at_most_once
                    || lane.config.attempts_max.is_some()
                    || !workflows.contains(&actor_type.as_str());
            }
            while let Some(ticket) = lane.pop(now) {
                plan.jobs.extend(self.start(ticket, lane, pending, now));
            }
        }
        self.lanes = lanes;
        plan
    }

    /// Puts an effect into its lane, unless it is there or runs. Returns its id if its attempt must be aborted.
    fn review(
        &mut self,
        id: Position,
        table: &EffectTable,
        term: Term,
        now: Duration,
    ) -> Option<Position> {
        let effect = table.pending.get(&id).filter(|it| !it.is_failed());
        let is_discarded = effect.is_some_and(|it| it.status == EffectStatus::Discarded);
        if self.known.get(&id).is_some_and(|known| known.is_running) {
            return effect.filter(|it| is_discarded && !it.progress.is_cancelled).map(|_| id);
        }
        let Some(effect) = effect else {
            self.known.remove(&id);
            return None;
        };
        let (progress, (time, then)) = (&effect.progress, term.times);
        // An earlier primary may have begun an attempt without a word.
        let is_untried = id > term.start
            && progress.is_blank()
            && self.known.get(&id).is_none_or(|known| known.is_untried);
        let is_discarded = is_called_off(effect, is_untried);
        let commands = (progress.retries, is_discarded);
        let fresh = Known {
            entry: None,
            is_running: false,
            is_inherited: id <= term.start || progress.retries > 0,
            is_untried,
            due: progress
                .retry_at
                .filter(|_| !is_discarded)
                .map_or(now, |at| then + Duration::from_nanos(at.saturating_sub(time))),
            attempts: progress.attempts,
            setbacks: progress.attempts,
            commands,
        };
        let known = self.known.remove(&id);
        let mut known = match known {
            Some(known) if known.commands == commands => Known { is_untried, ..known },
            Some(_) => Known { due: now, ..fresh },
            None => fresh,
        };
        if known.entry.is_none() {
            self.entries += 1;
            known.entry = Some(self.entries);
            let lane = self.lanes.entry(Some(effect.kind()).filter(|_| !is_discarded)).or_default();
            if id <= term.start {
                lane.assume_start(then);
            }
            lane.push((id, self.entries), &effect.actor, known.due, now);
        }
        self.known.insert(id, known);
        None
    }

    /// Returns the job for a ticket that `lane` has given out, unless that is outdated.
    fn start(
        &mut self,
        (id, entry): Ticket,
        lane: &mut Lane,
        pending: &Pending,
        now: Duration,
    ) -> Option<Job> {
        let known = self.known.get_mut(&id).filter(|known| known.entry == Some(entry))?;
        let is_current = |it: &&Arc<PendingEffect>| {
            !it.is_failed() && is_called_off(it, known.is_untried) == known.commands.1
        };
        let Some(effect) = pending.table.pending.get(&id).filter(is_current) else {
            // If it still exists, the cursor is about to reach it.
            self.known.remove(&id);
            return None;
        };
        known.entry = None;
        let unreported = effect.progress.unreported;
        let work = match () {
            () if known.commands.1 => Work::Notify,
            () if unreported >= UNREPORTED_MAX => Work::SetAside,
            () if (known.is_inherited || lane.config.at_most_once) && pending.has_results => {
                Work::AnnouncedAttempt
            }
            () => Work::Attempt,
        };
        if work == Work::AnnouncedAttempt && unreported >= UNREPORTED_SUSPECT {
            if self.suspect.is_some() {
                self.waiting_suspects.push(id);
                return None;
            }
            self.suspect = Some((id, now.saturating_add(lane.config.timeout.saturating_mul(2))));
        }
        (known.is_running, known.is_inherited) = (true, false);
        lane.start(&effect.actor, now);
        let (attempt, config) = (known.attempts.saturating_add(1), lane.config);
        Some(Job {
            effect: effect.clone(),
            work,
            attempt,
            config,
            backoff: backoff(id, known.setbacks, &config),
            is_untried: mem::take(&mut known.is_untried),
            step_result: OnceLock::new(),
        })
    }

    /// Lets the next attempt of a job's kind begin.
    pub(in crate::actors) fn free_place(&mut self, job: &Job, has_failed: bool, now: Duration) {
        let lane = self
            .lanes
            .entry(Some(job.effect.kind()).filter(|_| job.work != Work::Notify))
            .or_default();
        lane.end(&job.effect.actor, has_failed, now);
    }

    /// Ends a job that has freed its place. Without a setback, the next reading decides whether its effect is done.
    pub(in crate::actors) fn end_job(
        &mut self,
        job: &Job,
        setback: Option<Setback>,
        now: Duration,
    ) {
        let id = job.effect.id;
        self.suspect.take_if(|(suspect, _)| *suspect == id);
        self.ended.push(id);
        if let (Some(known), Some(Setback { attempts, delay })) = (self.known.remove(&id), setback)
        {
            let (due, setbacks) = (now.saturating_add(delay), known.setbacks.saturating_add(1));
            self.known.insert(id, Known { is_running: false, due, attempts, setbacks, ..known });
        }
    }

    /// Whether effects wait for a place.
    pub(super) fn has_backlog(&self) -> bool {
        self.lanes.values().any(Lane::has_backlog)
    }

    /// Returns when the next plan is due, unless a job ends or the table changes earlier.
    pub(in crate::actors) fn next_due(&self) -> Option<Duration> {
        let backlog = self.cursor.1.then_some(Duration::ZERO);
        let suspects =
            self.suspect.filter(|_| !self.waiting_suspects.is_empty()).map(|(_, until)| until);
        self.lanes.values().filter_map(Lane::next_due).chain(backlog).chain(suspects).min()
    }
}

/// Doubles with each setback. The jitter spreads out the effects that failed together.
fn backoff(id: Position, setbacks: u32, config: &EffectConfig) -> Duration {
    let full = config.backoff_min.saturating_mul(1 << setbacks.min(31)).min(config.backoff_max);
    let jitter = mix(id.op ^ mix(u64::from(id.index) << 32 | u64::from(setbacks))) % 256;
    full - full / 1024 * jitter as u32
}
