//! An operator who disturbs the actors during a run. At its end, the operator repairs everything, and checks
//! that the pending work gets done.

use super::{group::Action, model::require, tasks::Context, watchers::Watchers};
use crate::{checkers::Violation, prng::Prng};
use std::time::Duration;
use vsr_actor::actors::{
    ActorLimits, EffectStatus,
    inject::{Input, View},
    workflows::WorkflowStatus,
};

/// Time skips ahead to timers that are due within this many nanoseconds, which is a year.
const HORIZON: u64 = 365 * 24 * 3600 * 1_000_000_000;

/// Pending work may cause more work forever, so the end of a run waits for this many rounds of it.
const ROUNDS: usize = 3;

/// How many more rounds the user's checks for the end of a run may need.
const ROUNDS_TO_FINISH: u32 = 50;

/// A healed group must make progress within this many steps.
const PATIENCE_STEPS: u64 = 2000;

/// One step of the end of a run.
#[derive(Clone, Debug)]
enum Chore {
    Submit(Action),
    RaiseLimits,
    /// Retries the workflows whose undo actions have failed, and answers the questions of sagas.
    RetryWorkflows,
    /// Notes the pending work, and skips ahead to its last timer.
    BeginRound,
    AwaitWork,
    /// Adds up to this many rounds until the user's checks pass.
    Finish(u32),
    AwaitWatchers,
}

pub(super) struct Operator {
    /// In how many steps of a thousand it acts.
    pace: u64,
    changes_limits: bool,
    restores: bool,
    discards_letters: bool,
    /// The ticket of its last action.
    ticket: Option<u64>,
    /// The remaining chores, the last one first.
    chores: Vec<Chore>,
    /// The op number and the time through which work must get done in this round.
    round: (u64, u64),
    /// The least work that was left in this chore, and the step at which that was reached.
    progress: Option<(usize, u64)>,
}

impl Operator {
    pub(super) fn new(prng: &mut Prng) -> Self {
        let repairs =
            [Input::ResumeEffects, Input::RetryEffects(None), Input::RetryDeadLetters(None)];
        let mut chores = vec![Chore::Submit(Action::Settle), Chore::RaiseLimits];
        chores.extend(repairs.map(|input| Chore::Submit(Action::Actors(input))));
        // An effect that the last crashes have interrupted is set aside only now.
        let retry = Chore::Submit(Action::Actors(Input::RetryEffects(None)));
        chores
            .extend((0..ROUNDS).flat_map(|_| [Chore::BeginRound, Chore::AwaitWork, retry.clone()]));
        chores.extend([
            Chore::Finish(ROUNDS_TO_FINISH),
            Chore::Submit(Action::Stop),
            Chore::AwaitWatchers,
        ]);
        chores.reverse();
        Self {
            pace: prng.pick(&[100, 300, 700]),
            changes_limits: prng.chance(800),
            restores: prng.chance(500),
            discards_letters: prng.chance(250),
            ticket: None,
            chores,
            round: (0, 0),
            progress: None,
        }
    }

    /// Returns whether the run is complete.
    pub(super) fn step(
        &mut self,
        cx: &mut Context<'_>,
        watchers: &Watchers,
    ) -> Result<bool, Violation> {
        if self.ticket.is_some_and(|ticket| !cx.model.tickets.contains_key(&ticket)) {
            return Ok(false);
        }
        let Some((_, view)) = cx.state_after(cx.model.status.op) else { return Ok(false) };
        if cx.model.stats.sagas_held && (cx.is_ending || cx.prng.chance(self.pace / 4)) {
            cx.model.count("sagas released", true);
            self.ticket = Some(cx.submit(Action::Actors(Input::ReleaseSagas)));
            return Ok(false);
        }
        if cx.is_ending {
            return self.finish(cx, view, watchers);
        }
        let is_first = self.ticket.is_none();
        if (is_first || cx.prng.chance(self.pace / 10)) && self.changes_limits {
            let limits = draw_limits(cx, view);
            self.ticket = Some(cx.submit(Action::Actors(Input::SetLimits(Box::new(limits)))));
        } else if cx.prng.chance(self.pace) {
            if let Some(request) = cx.model.repeatable.take_if(|_| cx.prng.chance(150)) {
                self.ticket = Some(cx.submit_as(request));
            } else if let Some(action) = self.draw(cx, view) {
                self.ticket = Some(cx.submit(action));
            }
        }
        Ok(false)
    }

    fn draw(&self, cx: &mut Context<'_>, view: View<'_>) -> Option<Action> {
        if !cx.model.stats.workflows.is_empty() && cx.prng.chance(100) {
            let (mut workflows, cancels) = (view.workflows(), cx.prng.chance(500));
            let (workflow, status) = workflows.drain(cx.prng.index(workflows.len())..).next()?;
            if !cancels && let Some(answer) = Input::answer_for(view, workflow.clone()) {
                cx.model.count("question answered", true);
                return Some(Action::Actors(answer));
            }
            cx.model.count("workflow cancelled", cancels && status == WorkflowStatus::Running);
            cx.model.count("undo action retried", !cancels && status == WorkflowStatus::UndoFailed);
            return Some(Action::Actors(Input::for_workflow(workflow, cancels)));
        }
        let (model, prng) = (&*cx.model, &mut *cx.prng);
        let (ledger, is_for_one) = (&model.ledger, prng.chance(500));
        let input = match prng.below(10) {
            0 if !cx.settings.has_no_panics => {
                return Some(Action::SetPanics(prng.pick(&[0, 30, 150])));
            }
            // The actor layer cannot tell a restore of an empty state from a new group.
            1 if self.restores && ledger.timeline.len() > 1 => {
                return Some(if prng.chance(500) { Action::Backup } else { Action::CutOff });
            }
            2 if self.restores && ledger.timeline.len() > 1 && model.backup.is_none() => {
                return Some(Action::CutOff);
            }
            2 | 4 if model.backup.is_some() => return Some(Action::Restore),
            3 => {
                let due = ledger.timers.values().nth(prng.index(ledger.timers.len()))?.due;
                return (due <= model.status.now + HORIZON).then_some(Action::SkipTo(due));
            }
            4..7 => {
                let (id, ..) = ledger.dead_letters.get(prng.index(ledger.dead_letters.len()))?;
                // A dead letter for which a workflow waits is delivered again, which the model does not know.
                let discards =
                    self.discards_letters && model.stats.workflows.is_empty() && prng.chance(500);
                let command =
                    if discards { Input::DiscardDeadLetters } else { Input::RetryDeadLetters };
                command(is_for_one.then_some(*id))
            }
            7.. if (ledger.is_held || !ledger.holds.is_empty()) && prng.chance(600) => {
                let name = ledger.holds.keys().flatten().next().filter(|_| is_for_one);
                name.cloned().map_or(Input::ResumeEffects, Input::ResumeEffectType)
            }
            7 if view.has_results() && prng.chance(150) => Input::HoldEffects(
                cx.settings.outcomes.name(prng.bits()).filter(|_| is_for_one).map(Into::into),
            ),
            7.. if ledger.is_held || model.stats.failed_effects > 0 || prng.chance(300) => {
                // The oldest effects are most often in flight.
                let id = view.effects().nth(prng.index(view.effects().take(8).count()))?.id;
                let command =
                    if prng.chance(500) { Input::DiscardEffects } else { Input::RetryEffects };
                command(is_for_one.then_some(id))
            }
            _ => return None,
        };
        Some(Action::Actors(input))
    }

    fn finish(
        &mut self,
        cx: &mut Context<'_>,
        view: View<'_>,
        watchers: &Watchers,
    ) -> Result<bool, Violation> {
        let Some(chore) = self.chores.last().cloned() else { return Ok(true) };
        let (ledger, status) = (&cx.model.ledger, cx.model.status);
        let (mut action, mut left) = (None, Vec::new());
        match chore {
            Chore::Submit(submitted) => action = Some(submitted),
            Chore::RaiseLimits => {
                // Small batches stay, because ticks must drain the queue with them too.
                let (current, mut limits) = (cx.model.stats.limits, ActorLimits::default());
                limits.deliveries_per_request = current.deliveries_per_request;
                limits.deliveries_per_tick = current.deliveries_per_tick;
                action = Some(Action::Actors(Input::SetLimits(Box::new(limits))));
            }
            Chore::RetryWorkflows => {
                for (workflow, status) in view.workflows() {
                    let (situation, input) = match Input::answer_for(view, workflow.clone()) {
                        Some(answer) => ("question answered", answer),
                        None if status == WorkflowStatus::UndoFailed => {
                            ("undo action retried", Input::for_workflow(workflow, false))
                        }
                        None => continue,
                    };
                    cx.model.count(situation, true);
                    let earlier = action.replace(Action::Actors(input));
                    earlier.into_iter().for_each(|earlier| _ = cx.submit(earlier));
                }
            }
            Chore::BeginRound => {
                let dues = ledger.timers.values().map(|timer| timer.due);
                let last = dues.filter(|due| *due <= status.now + HORIZON).max();
                (self.round, action) = ((status.op, last.unwrap_or(0)), last.map(Action::SkipTo));
            }
            Chore::AwaitWork => {
                let (op, time) = self.round;
                let messages =
                    ledger.queues.values().flatten().filter(|(queued_at, _)| *queued_at <= op);
                let timers = ledger.timers.values().filter(|it| it.set_at <= op && it.due <= time);
                let effects =
                    view.effects().filter(|it| !matches!(it.status, EffectStatus::Failed(_)));
                let effects = effects.filter(|it| {
                    ledger.effects.get(&it.id).is_some_and(|it| it.requested_at <= op)
                });
                left = vec![
                    ("messages", messages.count()),
                    ("timers", timers.count()),
                    ("effects", effects.count()),
                ];
            }
            Chore::Finish(rounds) => {
                if let Some(why) = &cx.model.unfinished {
                    require!(
                        rounds > 0,
                        "end",
                        "all faults are healed and the pending work is done, but: {why}"
                    );
                    let last = self.chores.len() - 1;
                    self.chores.splice(
                        last..last,
                        [
                            Chore::Finish(rounds - 1),
                            Chore::AwaitWork,
                            Chore::BeginRound,
                            Chore::RetryWorkflows,
                        ],
                    );
                }
            }
            Chore::AwaitWatchers => left = vec![("watchers", watchers.behind(cx.model))],
        }
        let total = left.iter().map(|(_, count)| count).sum();
        if total == 0 {
            self.chores.pop();
            (self.ticket, self.progress) = (action.map(|action| cx.submit(action)), None);
        } else {
            self.progress.take_if(|(least, _)| total < *least);
            let (_, since) = *self.progress.get_or_insert((total, cx.now));
            require!(
                cx.now - since < PATIENCE_STEPS,
                "drain",
                "the healed group leaves work undone: {left:?}"
            );
        }
        Ok(false)
    }
}

fn draw_limits(cx: &mut Context<'_>, view: View<'_>) -> ActorLimits {
    let (mut limits, prng) = (ActorLimits::default(), &mut *cx.prng);
    // Each row has a limit, its unit, and the probability per mille that it is small. Limits that one handler
    // can exceed are rarely small, because little else happens while every message fails.
    let bounds = [
        (&mut limits.queue_max, 1, 600),
        (&mut limits.effects_max, 1, 600),
        (&mut limits.dead_letters_max, 1, 600),
        (&mut limits.deliveries_per_tick, 1, 800),
        (&mut limits.event_bytes_max, 160, 500),
        (&mut limits.idempotency_bytes_max, 220, 300),
        (&mut limits.timers_max, 1, 150),
        (&mut limits.outputs_max, 1, 150),
    ];
    for (limit, unit, per_mille) in bounds {
        if prng.chance(per_mille) {
            *limit = unit * prng.range(1, 8);
        }
    }
    limits.deliveries_per_request = prng.pick(&[0, 0, 1, 2, 8]);
    if prng.chance(300) {
        limits.idempotency_retention = Duration::from_millis(prng.range(1, 2000));
    }
    let largest = view.largest_actor();
    if largest > 0 && prng.chance(300) {
        limits.state_bytes_max = prng.range(largest / 2 + 1, largest + 16);
    }
    if let Some(adjust) = &cx.settings.limits {
        adjust(prng, &mut limits);
    }
    limits
}
