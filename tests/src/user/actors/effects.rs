//! Runs the real scheduler of effects beside each primary, with attempts that fail, hang and are repeated.

use super::{group::Action, model::require, tasks::Context};
use crate::{checkers::Violation, prng::Prng};
use std::{
    collections::{BTreeMap, BTreeSet},
    mem,
    time::Duration,
};
use vsr_actor::actors::{
    Actor, Effect, EffectConfig, EffectStatus, Encoded, GaveUp, PendingEffect, Position,
    inject::{self, Input, Job, Runner},
};
use vsr_core::ViewNumber;

/// Returns the message for the actor, if there is one, and the version that introduced it.
type Outcome = dyn Fn(&Encoded, Result<Prng, GaveUp>) -> Option<(Encoded, u32)>;

/// The user's simulated outcomes, by the names of the actor type and of the effect.
#[derive(Default)]
pub(super) struct Outcomes(BTreeMap<(&'static str, &'static str), Box<Outcome>>);

impl Outcomes {
    pub(super) fn insert<E: Effect>(&mut self, output: impl Fn(&mut Prng, &E) -> E::Output + 'static) {
        let outcome = move |effect: &Encoded, result: Result<Prng, GaveUp>| {
            let effect: E = effect.decode().unwrap_or_else(|error| panic!("{error}"));
            let result = result.map(|mut prng| output(&mut prng, &effect));
            let message = effect.into_message(result)?;
            let encoded = inject::encoded(&message).unwrap_or_else(|failure| panic!("{failure}"));
            Some((encoded, <E::Actor>::introduced_in(&message)))
        };
        self.0.insert((<E::Actor>::NAME, E::NAME), Box::new(outcome));
    }

    fn of(&self, effect: &PendingEffect) -> &Outcome {
        let kind = (effect.actor.type_name(), effect.name());
        let outcome = self.0.iter().find(|(names, _)| **names == kind).map(|(_, outcome)| &**outcome);
        outcome.unwrap_or_else(|| {
            panic!("the effect {:?} has no simulated outcome: add one with `ActorSimulation::effect`", kind.1)
        })
    }
}

enum Stage {
    Running {
        until: u64,
        succeeds: bool,
    },
    /// Waits until the runner's replica has executed the operation with this ticket.
    Committing(u64),
}

/// The runner beside one primary.
struct Site {
    /// The replica's boot, its view, and the group's generation. A change in any of them ends the runner.
    term: (u64, ViewNumber, u32),
    claim: u64,
    runner: Runner,
    jobs: Vec<(Job, Stage)>,
}

pub(super) struct Runners {
    config: EffectConfig,
    /// How many attempts in a thousand fail, and how many hang.
    failures: u64,
    seed: u64,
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
        Self { config, failures, seed, sites: BTreeMap::new(), received: BTreeSet::new() }
    }

    pub(super) fn step(&mut self, cx: &mut Context<'_>) -> Result<(), Violation> {
        if cx.settings.outcomes.0.is_empty() && cx.model.stats.pending_effects == 0 {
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
                runner: Runner::new(cx.settings.outcomes.0.keys().copied(), self.config),
                jobs: Vec::new(),
            });
            self.step_site(cx, replica, &mut site)?;
            self.sites.insert(replica, site);
        }
        Ok(())
    }

    fn step_site(&mut self, cx: &mut Context<'_>, replica: usize, site: &mut Site) -> Result<(), Violation> {
        let Some((status, view)) = cx.state_of(replica) else { return Ok(()) };
        let is_applied =
            |cx: &Context<'_>, ticket| cx.model.tickets.get(&ticket).is_some_and(|op| *op <= status.op);
        if !is_applied(cx, site.claim) {
            return Ok(());
        }
        let now = Duration::from_millis(cx.now);
        for (job, stage) in mem::take(&mut site.jobs) {
            match stage {
                Stage::Running { until, succeeds } if until <= cx.now => {
                    match self.result(cx, &job, succeeds) {
                        Some(input) => {
                            // A runner repeats a command whose outcome it has not learned.
                            if cx.goes_wrong(100) {
                                cx.submit(Action::Actors(input.clone()));
                            }
                            site.jobs.push((job, Stage::Committing(cx.submit(Action::Actors(input)))));
                        }
                        None => site.runner.end_job(&job, true, now),
                    }
                }
                Stage::Committing(ticket) if is_applied(cx, ticket) => site.runner.end_job(&job, false, now),
                stage => site.jobs.push((job, stage)),
            }
        }
        site.runner.update(view, now);
        while let Some(job) = site.runner.next_job(now) {
            let (id, ledger) = (job.effect().id, &cx.model.ledger);
            let is_pending =
                ledger.effects.get(&id).is_some_and(|it| it.finished_at.is_none_or(|op| op > status.op));
            require!(is_pending, "effect", "R{replica} runs the effect {id}, which is not pending there");
            let is_running = site.jobs.iter().any(|(other, _)| other.effect().id == id);
            require!(!is_running, "effect", "R{replica} runs the effect {id} twice at once");
            let stage = if job.effect().status == EffectStatus::Discarded {
                Stage::Running { until: cx.now, succeeds: false }
            } else {
                require!(
                    !ledger.is_held,
                    "effect",
                    "R{replica} runs the effect {id} although effects are held"
                );
                cx.trace.tell(|| format!("  R{replica} runs the effect {} {id}", job.effect().name()));
                self.attempt(cx, id)
            };
            site.jobs.push((job, stage));
        }
        Ok(())
    }

    fn attempt(&mut self, cx: &mut Context<'_>, id: Position) -> Stage {
        let (fails, hangs) = (cx.goes_wrong(self.failures), cx.goes_wrong(self.failures));
        cx.model.count("attempt failed", fails);
        cx.model.count("attempt hung", hangs);
        cx.model.count("effect run twice", !fails && !self.received.insert(id));
        let steps = if hangs { self.config.timeout.as_millis() as u64 } else { cx.prng.below(4) };
        Stage::Running { until: cx.now + steps, succeeds: !fails && !hangs }
    }

    /// Returns what a runner commits after an attempt, or `None` if it tries again.
    fn result(&self, cx: &mut Context<'_>, job: &Job, succeeds: bool) -> Option<Input> {
        let (effect, outcome) = (job.effect(), cx.settings.outcomes.of(job.effect()));
        let (id, is_discarded) = (effect.id, effect.status == EffectStatus::Discarded);
        let result = if succeeds {
            // The receiver honours the key, so every attempt has the same output.
            Ok(Prng::new(self.seed ^ vsr_core::checksum(id.to_string().as_bytes())))
        } else if is_discarded || job.is_last() {
            cx.model.count(if is_discarded { "effect discarded" } else { "effect given up" }, true);
            Err(inject::gave_up(if is_discarded { "an operator has discarded it" } else { "simulated" }))
        } else {
            return None;
        };
        let finish = |message| Input::FinishEffect { id, actor: effect.actor.clone(), message };
        Some(match outcome(&effect.effect, result) {
            Some((message, version)) if version <= cx.model.status.version => finish(Some(message)),
            None if succeeds => finish(None),
            _ if is_discarded => finish(None),
            _ => Input::FailEffect(id),
        })
    }
}
