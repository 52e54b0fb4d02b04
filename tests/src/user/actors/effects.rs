//! Runs the real scheduler of effects beside each primary, with attempts that fail, hang and are repeated,
//! and with a receiver that is down for a while.

use super::{group::Action, model::require, tasks::Context, workflows::Workflows};
use crate::{checkers::Violation, prng::Prng};
use std::{
    collections::{BTreeMap, BTreeSet},
    mem,
    ops::Range,
    time::Duration,
};
use vsr_actor::actors::{
    Actor, Effect, EffectConfig, Encoded, GaveUp, PendingEffect, Position,
    inject::{self, Input, Job, Runner, View, Work},
};
use vsr_core::ViewNumber;

/// Returns the message for the actor, if there is one, and the version that introduced it.
type Outcome = dyn Fn(&Encoded, Result<Prng, GaveUp>) -> Option<(Encoded, u32)>;

/// The user's simulated outcomes, by the names of the actor type and of the effect.
#[derive(Default)]
pub(super) struct Outcomes {
    effects: BTreeMap<(&'static str, &'static str), Box<Outcome>>,
    pub(super) workflows: Workflows,
}

impl Outcomes {
    pub(super) fn insert<E: Effect>(
        &mut self,
        output: impl Fn(&mut Prng, &E) -> E::Output + 'static,
    ) {
        let outcome = move |effect: &Encoded, result: Result<Prng, GaveUp>| {
            let effect: E = effect.decode().unwrap_or_else(|error| panic!("{error}"));
            let result = result.map(|mut prng| output(&mut prng, &effect));
            let message = effect.into_message(result)?;
            let encoded = inject::encoded(&message).unwrap_or_else(|failure| panic!("{failure}"));
            Some((encoded, <E::Actor>::introduced_in(&message)))
        };
        self.effects.insert((<E::Actor>::NAME, E::NAME), Box::new(outcome));
    }

    /// Returns the name of one of the effects, if there is any.
    pub(super) fn name(&self, number: u64) -> Option<&'static str> {
        self.kinds()
            .nth(number.checked_rem(self.kinds().count() as u64)? as usize)
            .map(|(_, name)| name)
    }

    fn kinds(&self) -> impl Iterator<Item = (&'static str, &'static str)> {
        self.effects.keys().copied().chain(self.workflows.kinds())
    }

    fn of(&self, effect: &PendingEffect) -> &Outcome {
        let kind = (effect.actor.type_name(), effect.name());
        let outcome =
            self.effects.iter().find(|(names, _)| **names == kind).map(|(_, outcome)| &**outcome);
        outcome.unwrap_or_else(|| {
            panic!(
                "the effect {:?} has no simulated outcome: add one with `ActorSimulation::effect`",
                kind.1
            )
        })
    }
}

/// The number of failed attempts, and the delay before the next job.
type Setback = (u32, Duration);

/// A ticket is awaited until the runner's replica has executed its operation.
enum Stage {
    Announcing(u64),
    Running { until: u64, succeeds: bool },
    Committing(Option<u64>, Option<Setback>),
}

/// The runner beside one primary.
struct Site {
    /// The replica's boot, its view, and the group's generation. A change in any of them ends the runner.
    term: (u64, ViewNumber, u32),
    claim: u64,
    runner: Runner,
    jobs: Vec<(Job, Stage)>,
    /// The step at which the backoff of each effect ends, and how often an operator had retried it.
    backoffs: BTreeMap<Position, (u64, u32)>,
}

pub(super) struct Runners {
    config: EffectConfig,
    /// How many attempts in a thousand fail, and how many hang.
    failures: u64,
    seed: u64,
    /// The steps in which the receiver of one effect is down.
    outage: Range<u64>,
    sites: BTreeMap<usize, Site>,
    /// The effects that have reached their receivers.
    received: BTreeSet<Position>,
}

impl Runners {
    pub(super) fn new(prng: &mut Prng) -> Self {
        // A step counts as a millisecond.
        let mut config = EffectConfig::default();
        config.timeout = Duration::from_millis(prng.range(4, 30));
        config.backoff_min = Duration::from_millis(prng.range(1, 4));
        config.backoff_max = Duration::from_millis(16);
        config.attempts_max = prng.pick(&[None, Some(1), Some(2), Some(4)]);
        config.concurrency = prng.range(1, 8) as usize;
        let (failures, seed) = (prng.pick(&[0, 100, 300]), prng.bits());
        config.start_interval = Duration::from_millis(prng.pick(&[0, 0, 2]));
        let down_at = prng.below(200);
        let outage = down_at..down_at + prng.pick(&[0, 100, 2000]);
        Self { config, failures, seed, outage, sites: BTreeMap::new(), received: BTreeSet::new() }
    }

    pub(super) fn step(&mut self, cx: &mut Context<'_>) -> Result<(), Violation> {
        if cx.settings.outcomes.kinds().next().is_none() && cx.model.stats.pending_effects == 0 {
            return Ok(());
        }
        for (replica, host) in cx.hosts.iter().enumerate() {
            let site = self.sites.remove(&replica);
            // A deposed primary keeps running effects until it learns of the new view.
            let Some(status) = host.status().filter(|status| status.is_primary) else { continue };
            let term = (host.boots, status.view, cx.model.status.generation);
            let mut site = site.filter(|site| site.term == term).unwrap_or_else(|| Site {
                term,
                claim: cx.submit(Action::Actors(Input::Claim)),
                runner: Runner::new(cx.settings.outcomes.kinds(), self.config),
                jobs: Vec::new(),
                backoffs: BTreeMap::new(),
            });
            self.step_site(cx, replica, &mut site)?;
            self.sites.insert(replica, site);
        }
        Ok(())
    }

    fn step_site(
        &mut self,
        cx: &mut Context<'_>,
        replica: usize,
        site: &mut Site,
    ) -> Result<(), Violation> {
        let Some((status, view)) = cx.state_of(replica) else { return Ok(()) };
        let is_applied = |cx: &Context<'_>, ticket| {
            cx.model.tickets.get(&ticket).is_some_and(|op| *op <= status.op)
        };
        if !is_applied(cx, site.claim) {
            return Ok(());
        }
        let now = Duration::from_millis(cx.now);
        for (job, stage) in mem::take(&mut site.jobs) {
            let stage = match stage {
                Stage::Announcing(ticket) if is_applied(cx, ticket) => {
                    self.attempt(cx, job.effect())
                }
                Stage::Running { until, succeeds } if until <= cx.now => {
                    let (input, setback) = match self.result(cx, (replica, view), &job, succeeds)? {
                        Ok(input) => (Some(input), None),
                        Err(attempts) => {
                            let report = Input::ReportAttempt { id: job.effect().id, attempts };
                            (view.has_results().then_some(report), Some((attempts, job.backoff())))
                        }
                    };
                    // A runner repeats a command whose outcome it has not learned.
                    if let Some(input) = input.clone().filter(|_| cx.goes_wrong(100)) {
                        cx.submit(Action::Actors(input));
                    }
                    Stage::Committing(input.map(|input| cx.submit(Action::Actors(input))), setback)
                }
                Stage::Committing(ticket, setback)
                    if ticket.is_none_or(|ticket| is_applied(cx, ticket)) =>
                {
                    site.runner.end_job(&job, setback, now);
                    let end = setback
                        .map(|(_, delay)| (cx.now + delay.as_millis() as u64, job.retries()));
                    site.backoffs.extend(end.map(|end| (job.effect().id, end)));
                    continue;
                }
                stage => stage,
            };
            site.jobs.push((job, stage));
        }
        let (jobs, aborts) = site.runner.plan(view, now);
        for (job, stage) in
            site.jobs.iter_mut().filter(|(job, _)| aborts.contains(&job.effect().id))
        {
            if matches!(stage, Stage::Running { .. }) && job.work() != Work::Notify {
                cx.model.count("attempt aborted", true);
                *stage = Stage::Committing(None, Some((job.attempt() - 1, Duration::ZERO)));
            }
        }
        for job in jobs {
            check_start(cx, (replica, status.op), site, &job)?;
            let id = job.effect().id;
            let stage = match job.work() {
                Work::Attempt => self.attempt(cx, job.effect()),
                Work::AnnouncedAttempt => {
                    cx.model.count("attempt announced", true);
                    let announce = Input::AnnounceAttempt { id, unreported: job.unreported() + 1 };
                    Stage::Announcing(cx.submit(Action::Actors(announce)))
                }
                Work::Notify => Stage::Running { until: cx.now, succeeds: false },
                Work::SetAside => {
                    Stage::Committing(Some(cx.submit(Action::Actors(Input::FailEffect(id)))), None)
                }
            };
            site.jobs.push((job, stage));
        }
        Ok(())
    }

    fn attempt(&mut self, cx: &mut Context<'_>, effect: &PendingEffect) -> Stage {
        cx.trace.tell(|| format!("  a primary runs the effect {} {}", effect.name(), effect.id));
        let has_outage = !cx.is_ending && self.outage.contains(&cx.now);
        let is_down = has_outage && cx.settings.outcomes.name(self.seed) == Some(effect.name());
        let (fails, hangs) =
            (is_down || cx.goes_wrong(self.failures), cx.goes_wrong(self.failures));
        cx.model.count("receiver down", is_down);
        cx.model.count("attempt failed", fails);
        cx.model.count("attempt hung", hangs);
        cx.model.count("effect run twice", !fails && !self.received.insert(effect.id));
        if hangs && cx.goes_wrong(100) {
            // An operator discards it while it hangs.
            cx.submit(Action::Actors(Input::DiscardEffects(Some(effect.id))));
        }
        let steps = if hangs { self.config.timeout.as_millis() as u64 } else { cx.prng.below(4) };
        Stage::Running { until: cx.now + steps, succeeds: !fails && !hangs }
    }

    /// Returns what a runner commits after an attempt, or the number of failed attempts if it tries again.
    fn result(
        &self,
        cx: &mut Context<'_>,
        (replica, view): (usize, View<'_>),
        job: &Job,
        succeeds: bool,
    ) -> Result<Result<Input, u32>, Violation> {
        let (effect, outcomes) = (job.effect(), &cx.settings.outcomes);
        let (id, is_discarded) = (effect.id, job.work() == Work::Notify);
        let result = if succeeds {
            Ok(self.seed)
        } else if is_discarded || job.is_last() {
            cx.model.count(if is_discarded { "effect discarded" } else { "effect given up" }, true);
            Err(inject::gave_up(if is_discarded { job.why_discarded() } else { "simulated" }))
        } else {
            return Ok(Err(job.attempt()));
        };
        let finish = |message| Input::FinishEffect { id, actor: effect.actor.clone(), message };
        if let Some(code) = outcomes.workflows.code_of(effect, cx.runs_former(replica)) {
            return outcomes
                .workflows
                .outcome(code, (view, effect), result)
                .map(|message| Ok(finish(message)));
        }
        // The receiver honours the key, so every attempt has the same output.
        let result =
            result.map(|seed| Prng::new(seed ^ vsr_core::checksum(id.to_string().as_bytes())));
        Ok(Ok(match outcomes.of(effect)(&effect.effect, result) {
            Some((message, version)) if version <= cx.model.status.version => finish(Some(message)),
            None if succeeds || is_discarded => finish(None),
            // The message waits for its version.
            Some(_) if is_discarded => return Ok(Err(job.attempt() - 1)),
            _ => Input::FailEffect(id),
        }))
    }
}

/// Checks a job that starts at a replica which has executed `op`.
fn check_start(
    cx: &Context<'_>,
    (replica, op): (usize, u64),
    site: &Site,
    job: &Job,
) -> Result<(), Violation> {
    let (effect, ledger) = (job.effect(), &cx.model.ledger);
    let id = effect.id;
    let is_pending =
        ledger.effects.get(&id).is_some_and(|it| it.finished_at.is_none_or(|at| at > op));
    require!(is_pending, "effect", "R{replica} runs the effect {id}, which is not pending there");
    let is_running = site.jobs.iter().any(|(other, _)| other.effect().id == id);
    require!(!is_running, "effect", "R{replica} runs the effect {id} twice at once");
    if job.work() != Work::Notify {
        let holds = |(name, at): (&Option<String>, &u64)| {
            *at <= op && name.as_ref().is_none_or(|it| it == effect.name())
        };
        let is_held = ledger.is_held || ledger.holds.iter().any(holds);
        require!(!is_held, "effect", "R{replica} runs the effect {id} although it is held");
        let is_early = site
            .backoffs
            .get(&id)
            .is_some_and(|(end, retries)| cx.now < *end && *retries == job.retries());
        require!(
            !is_early,
            "effect",
            "R{replica} runs the effect {id} before the end of its backoff"
        );
    }
    Ok(())
}
