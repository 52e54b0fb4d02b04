//! Decides which effect runs when, without I/O.
//!
//! An attempt can end its process, and every new primary would repeat it. So a runner announces its first
//! attempt at each effect that it has inherited. An effect whose announced attempts keep ending without a
//! report is run apart from others like it, and is then set aside.

use super::{
    EffectConfig,
    gate::Gate,
    lane::{Customer, Lane, Round, Ticket},
};
use crate::{
    actors::{
        model::{ActorFormat, Encoded, Position, bugs::Bug, command::EARLY_RESULT},
        state::{
            State,
            effects::{EffectStatus, EffectTable, Kind, PendingEffect},
            pauses::{PausedCode, Pauses},
        },
    },
    util::mix,
};
use foldhash::HashMap;
use std::{
    collections::BTreeMap,
    iter, mem,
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
    pub(super) pauses: Pauses,
    head: Position,
    /// The replicated time of the last operation.
    pub(super) time: u64,
    /// The active version, if the group takes results in batches.
    pub(super) batch_version: Option<u32>,
    /// The number of the first operation after the last restore or force, or 0.
    pub(super) restored_op: u64,
    pub(in crate::actors) format: ActorFormat,
}

impl Pending {
    pub(in crate::actors) fn of(State { head, .. }: &State) -> Self {
        Self {
            table: head.effects.clone(),
            pauses: head.pauses.clone(),
            head: head.history.head(),
            time: head.time,
            batch_version: head.format.batches_effect_results().then_some(head.version),
            restored_op: head.sagas.restored_op,
            format: head.format,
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
struct Tracked {
    /// The number of its valid ticket, while it waits in a lane.
    ticket: Option<u64>,
    is_running: bool,
    /// Whether an earlier attempt may have ended a process, so that the next one is announced.
    is_inherited: bool,
    is_untried: bool,
    /// An operation that includes the effect and its commands.
    read_at: u64,
    due: Duration,
    attempts: u32,
    /// The jobs that have ended without an outcome, including those that did not run the function.
    setbacks: u32,
    commands: Commands,
}

impl Tracked {
    /// Chooses the effect's next job.
    fn next_work(&self, unreported: u32, config: &EffectConfig, pending: &Pending) -> Work {
        if self.commands.is_called_off {
            Work::Notify
        } else if unreported >= UNREPORTED_MAX {
            Work::SetAside
        } else if (self.is_inherited || config.at_most_once) && pending.format.logs_results() {
            Work::AnnouncedAttempt
        } else {
            Work::Attempt
        }
    }
}

/// What operators and the actor have decided about an effect. Any change ends its backoff.
#[derive(Clone, Copy, PartialEq, Eq)]
struct Commands {
    retries: u32,
    is_called_off: bool,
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
    tracked: HashMap<Position, Tracked>,
    last_ticket: u64,
    /// `None` before the first plan of a term. A term lasts as long as the replica is the primary of one view.
    term: Option<Term>,
    /// The last effect that was taken from the table.
    cursor: Option<Position>,
    /// The active version at the last plan.
    version: u32,
    /// Whether the table has effects behind the cursor.
    has_unseen: bool,
    /// The effects whose jobs have ended since the last plan.
    ended: Vec<Position>,
    /// Suspects run one at a time, so that a crash counts against only one of them.
    suspect: Option<RunningSuspect>,
    waiting_suspects: Vec<Position>,
    pub(super) gate: Gate,
    /// During a graceful stop, the types of workflows, which alone continue.
    pub(super) stopping: Option<Vec<&'static str>>,
}

#[derive(Clone, Copy)]
struct RunningSuspect {
    id: Position,
    /// When the next suspect may start anyway, because this one blocks past its timeout.
    deadline: Duration,
}

#[derive(Clone, Copy)]
struct Term {
    /// Effects through this position are inherited.
    start: Position,
    /// The runner's time at the first plan.
    started_at: Duration,
    /// The replicated time at that moment.
    replicated_time: u64,
    /// The revision of the last plan.
    revision: u64,
}

impl Term {
    /// Converts a replicated time to the runner's time, no earlier than the start of the term.
    fn local_time(&self, replicated: u64) -> Duration {
        self.started_at + Duration::from_nanos(replicated.saturating_sub(self.replicated_time))
    }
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
        self.tracked.retain(|_, tracked| tracked.is_running);
        self.term = None;
        self.cursor = None;
        self.has_unseen = false;
    }

    /// Takes a new reading, which must contain all that the ended jobs have committed.
    pub(in crate::actors) fn plan(&mut self, pending: &Pending, now: Duration) -> Plan {
        let table = &pending.table;
        let term = self.term.unwrap_or(Term {
            start: pending.head,
            started_at: now,
            replicated_time: pending.time,
            revision: table.revision,
        });
        self.term = Some(Term { revision: table.revision, ..term });

        // The cursor has passed the results that waited for this version.
        let version = pending.batch_version.unwrap_or(0);
        if mem::replace(&mut self.version, version) != version {
            self.cursor = None;
        }

        let mut plan = Plan::default();
        for id in self.take_candidates(table, term.revision, now) {
            let effect = table.pending.get(&id).filter(|effect| !effect.is_failed());
            let is_running = self.tracked.get(&id).is_some_and(|tracked| tracked.is_running);
            if is_running {
                if effect.is_some_and(|effect| must_abort(effect)) {
                    plan.aborts.push(id);
                }
            } else if let Some(effect) = effect
                && !awaits_version(effect, version)
            {
                self.enqueue(effect, term, now);
            } else {
                self.tracked.remove(&id);
            }
        }

        let mut lanes = mem::take(&mut self.lanes);
        for (kind, lane) in &mut lanes {
            lane.is_held = self.is_held(kind.as_ref(), &lane.config, pending);
            while let Some(ticket) = lane.pop(now) {
                plan.jobs.extend(self.start(ticket, lane, pending, now));
            }
        }
        self.lanes = lanes;
        plan
    }

    /// Returns the effects that are new, or whose situation has changed since the last plan.
    fn take_candidates(
        &mut self,
        table: &EffectTable,
        last_revision: u64,
        now: Duration,
    ) -> Vec<Position> {
        if table.revision != last_revision && Bug::ForgetBackoff.is_planted() {
            for tracked in self.tracked.values_mut() {
                tracked.commands.retries = u32::MAX;
            }
            self.cursor = None;
        }

        let mut ids = mem::take(&mut self.ended);
        match table.changed_after(last_revision) {
            Some(changed) => ids.extend(changed),
            // The table cannot list its changes, so all of it is read again.
            None => self.cursor = None,
        }

        self.suspect.take_if(|suspect| suspect.deadline <= now);
        if self.suspect.is_none() {
            ids.append(&mut self.waiting_suspects);
        }

        ids.extend(iter::from_fn(|| self.gate.release()));

        let mut unseen = table.pending.iter_after(self.cursor);
        for (id, _) in unseen.by_ref().take(NEW_MAX) {
            ids.push(*id);
            self.cursor = Some(*id);
        }
        self.has_unseen = unseen.next().is_some();
        ids
    }

    /// Returns whether an operator, a pause or a graceful stop keeps a lane from starting jobs.
    fn is_held(&self, kind: Option<&Kind>, config: &EffectConfig, pending: &Pending) -> bool {
        let Pending { table, pauses, .. } = pending;

        // A notice runs code of the application too, so an operator can hold it.
        let Some((actor_type, name)) = kind else { return table.holds.all };
        let is_paused = pauses.has_strikes()
            && pauses.covering(&PausedCode::effect(actor_type, name)).is_some();
        if table.is_held(name) || is_paused {
            return true;
        }

        let Some(workflows) = &self.stopping else { return false };
        // The stop may cut a late attempt off, which matters if the attempts are limited.
        let has_limited_attempts = config.at_most_once || config.attempts_max.is_some();
        has_limited_attempts || !workflows.contains(&actor_type.as_str())
    }

    /// Puts an effect that is not running into its lane, unless it has a valid ticket or waits for the archive.
    fn enqueue(&mut self, effect: &PendingEffect, term: Term, now: Duration) {
        let id = effect.id;
        let mut tracked = reconcile(self.tracked.remove(&id), effect, term, self.gate.read, now);

        if tracked.ticket.is_none()
            && (tracked.commands.is_called_off || self.gate.admits(effect, tracked.read_at))
        {
            self.last_ticket += 1;
            let round = Round::after(tracked.attempts);
            let ticket = Ticket { effect: id, number: self.last_ticket, round };
            tracked.ticket = Some(ticket.number);

            let lane = self.lane_of(effect, tracked.commands.is_called_off);
            if id <= term.start {
                lane.assume_start(term.started_at);
            }
            lane.push(ticket, &Customer::of(effect), tracked.due, now);
        }
        self.tracked.insert(id, tracked);
    }

    fn lane_of(&mut self, effect: &PendingEffect, is_notice: bool) -> &mut Lane {
        let kind = if is_notice { None } else { Some(effect.kind()) };
        self.lanes.entry(kind).or_default()
    }

    /// Returns the job for a ticket that `lane` has given out, unless that is outdated.
    fn start(
        &mut self,
        ticket: Ticket,
        lane: &mut Lane,
        pending: &Pending,
        now: Duration,
    ) -> Option<Job> {
        let id = ticket.effect;
        let tracked = self.tracked.get_mut(&id)?;
        if tracked.ticket != Some(ticket.number) {
            return None;
        }

        let unchanged = pending.table.pending.get(&id).filter(|effect| {
            !effect.is_failed()
                && is_called_off(effect, tracked.is_untried) == tracked.commands.is_called_off
        });
        let Some(effect) = unchanged else {
            // If it still exists, the cursor is about to reach it.
            self.tracked.remove(&id);
            return None;
        };
        tracked.ticket = None;

        let config = lane.config;
        let unreported = effect.progress.unreported;
        let work = tracked.next_work(unreported, &config, pending);
        if work == Work::AnnouncedAttempt && unreported >= UNREPORTED_SUSPECT {
            if self.suspect.is_some() {
                self.waiting_suspects.push(id);
                return None;
            }
            let deadline = now.saturating_add(config.timeout.saturating_mul(2));
            self.suspect = Some(RunningSuspect { id, deadline });
        }

        tracked.is_running = true;
        tracked.is_inherited = false;
        let is_untried = mem::take(&mut tracked.is_untried);
        lane.start(&Customer::of(effect), Round::after(tracked.attempts), now);

        Some(Job {
            effect: effect.clone(),
            work,
            attempt: tracked.attempts.saturating_add(1),
            config,
            backoff: backoff(id, tracked.setbacks, &config),
            is_untried,
            step_result: OnceLock::new(),
        })
    }

    /// Lets the next attempt of a job's kind begin.
    pub(in crate::actors) fn free_place(&mut self, job: &Job, has_failed: bool, now: Duration) {
        let lane = self.lane_of(&job.effect, job.work == Work::Notify);
        lane.end(&Customer::of(&job.effect), Round::after(job.attempt - 1), has_failed, now);
    }

    /// Ends a job that has freed its place. Without a setback, the next reading decides whether its effect is done.
    pub(in crate::actors) fn end_job(
        &mut self,
        job: &Job,
        setback: Option<Setback>,
        now: Duration,
    ) {
        let id = job.effect.id;
        self.suspect.take_if(|suspect| suspect.id == id);
        self.ended.push(id);

        let Some(setback) = setback else {
            self.tracked.remove(&id);
            return;
        };
        if let Some(tracked) = self.tracked.get_mut(&id) {
            tracked.is_running = false;
            tracked.due = now.saturating_add(setback.delay);
            tracked.attempts = setback.attempts;
            tracked.setbacks = tracked.setbacks.saturating_add(1);
        }
    }

    /// Whether effects wait for a place.
    pub(super) fn has_backlog(&self) -> bool {
        self.lanes.values().any(Lane::has_backlog)
    }

    /// Returns when the next plan is due, unless a job ends or the table changes earlier.
    pub(in crate::actors) fn next_due(&self) -> Option<Duration> {
        if self.has_unseen {
            return Some(Duration::ZERO);
        }

        let blocking_suspect = self.suspect.filter(|_| !self.waiting_suspects.is_empty());
        let next_suspect = blocking_suspect.map(|suspect| suspect.deadline);
        self.lanes.values().filter_map(Lane::next_due).chain(next_suspect).min()
    }
}

fn awaits_version(effect: &PendingEffect, active: u32) -> bool {
    effect.writer > active && effect.name == EARLY_RESULT
}

/// An operator's discard aborts the attempt in flight. An actor's cancellation lets it finish.
fn must_abort(effect: &PendingEffect) -> bool {
    effect.status == EffectStatus::Discarded && !effect.progress.is_cancelled
}

/// Combines what the runner knows about an effect that is not running with its replicated progress.
fn reconcile(
    earlier: Option<Tracked>,
    effect: &PendingEffect,
    term: Term,
    read_at: u64,
    now: Duration,
) -> Tracked {
    let progress = &effect.progress;
    // An earlier primary may have begun an attempt without announcing it.
    let is_untried = effect.id > term.start
        && progress.is_blank()
        && earlier.as_ref().is_none_or(|tracked| tracked.is_untried);
    let commands =
        Commands { retries: progress.retries, is_called_off: is_called_off(effect, is_untried) };

    let due = match earlier {
        // The runner's own counts are the better ones, because a report may be lost.
        Some(tracked) if tracked.commands == commands => {
            return Tracked { is_untried, ..tracked };
        }
        Some(_) => now,
        None if commands.is_called_off => now,
        None => progress.retry_at.map_or(now, |time| term.local_time(time)),
    };

    Tracked {
        ticket: None,
        is_running: false,
        is_inherited: effect.id <= term.start || progress.retries > 0,
        is_untried,
        read_at,
        due,
        attempts: progress.attempts,
        setbacks: progress.attempts,
        commands,
    }
}

/// Doubles with each setback. The jitter spreads out the effects that failed together.
fn backoff(id: Position, setbacks: u32, config: &EffectConfig) -> Duration {
    let full = config.backoff_min.saturating_mul(1 << setbacks.min(31)).min(config.backoff_max);
    let jitter = mix(id.op ^ mix(u64::from(id.index) << 32 | u64::from(setbacks))) % 256;
    full - full / 1024 * jitter as u32
}
