//! Collects what needs an operator, for `workflows attention` and the top of the live page.

use super::rows::{self, cell};
use crate::actors::{
    json,
    monitor::{held_effects, held_sagas},
    protocol::{Answer, Outcome},
    table::{self, Row, id_object, page_text, short, time},
};
use std::{cmp::Reverse, collections::BTreeMap};
use vsr_actor::actors::{
    ActorError, ActorSystem, EffectStatus, Failure, PAGE_MAX, PendingEffect, Stats,
    workflows::WorkflowInfo,
};

/// The most workflows in the list, and in each group of steps.
const ROWS_MAX: usize = 50;
/// The most keys in a cell.
const KEYS_MAX: usize = 5;

/// What the failing steps of one group have in common.
#[derive(PartialEq, Eq, PartialOrd, Ord)]
struct StepFailure {
    type_name: String,
    step: String,
    is_undo: bool,
    error: String,
}

#[derive(Default)]
struct Failing {
    steps: BTreeMap<StepFailure, Vec<PendingEffect>>,
    /// The effects that are not steps.
    others: Vec<PendingEffect>,
    /// Whether there may be more. An outage can fail all effects, and each open page counts them repeatedly.
    is_partial: bool,
}

impl Failing {
    async fn read(system: &ActorSystem, stats: &Stats) -> Result<Self, ActorError> {
        let mut failing = Self::default();
        let mut after = None;
        let mut count = 0;
        while count < PAGE_MAX {
            let page = system.failing_effects(after).await?;
            let Some(last) = page.last() else { return Ok(failing) };
            after = Some(last.id);
            count += page.len();
            for effect in page {
                failing.add(effect, stats);
            }
        }

        Ok(Self { is_partial: true, ..failing })
    }

    fn add(&mut self, effect: PendingEffect, stats: &Stats) {
        let type_name = effect.actor.type_name();
        let Some(step) = effect.workflow_step().filter(|_| stats.workflows.contains_key(type_name))
        else {
            return self.others.push(effect);
        };

        let error = match &effect.status {
            EffectStatus::Failed(reason) => reason.clone(),
            _ => effect.progress.last_error.clone().unwrap_or_default(),
        };
        let failure = StepFailure {
            type_name: type_name.into(),
            step: effect.name().into(),
            is_undo: step.is_undo,
            error,
        };
        self.steps.entry(failure).or_default().push(effect);
    }

    fn headline(&self, stats: &Stats) -> String {
        let stuck = stats.workflows.values().map(|counts| counts.stuck).sum();
        let undo_failed = stats.workflows.values().map(|counts| counts.undo_failed).sum();
        let steps = self.steps.values().map(|steps| steps.len() as u64).sum();
        let more = if self.is_partial { "+" } else { "" };

        let parts = [
            counted(stuck, "", "stuck", "stuck"),
            counted(undo_failed, "", "undo failed", "undo failed"),
            counted(stats.possible_losses.values().sum(), "", "possible loss", "possible losses"),
            counted(steps, more, "step failing", "steps failing"),
            counted(self.others.len() as u64, more, "effect failing", "effects failing"),
            counted(stats.dead_letters, "", "dead letter", "dead letters"),
            held_effects(stats).map(|_| "effects held".into()),
            stats.sagas_held.then(|| "sagas held".into()),
            crate::actors::monitor::paused_code(stats),
        ];
        parts.into_iter().flatten().collect::<Vec<_>>().join(", ")
    }

    /// Returns a row for each group, the largest first.
    fn step_rows(&self) -> Vec<Row> {
        let mut groups = Vec::from_iter(&self.steps);
        groups.sort_by_key(|(_, effects)| Reverse(effects.len()));
        groups.into_iter().map(|(failure, effects)| step_row(failure, effects)).collect()
    }
}

/// Returns a part of the headline, unless the count is zero.
fn counted(count: u64, suffix: &str, singular: &str, plural: &str) -> Option<String> {
    let label = if count == 1 { singular } else { plural };
    (count > 0).then(|| format!("{count}{suffix} {label}"))
}

pub(super) async fn headline(system: &ActorSystem, stats: &Stats) -> Outcome {
    Ok(Failing::read(system, stats).await?.headline(stats).into())
}

pub(super) async fn report(system: &ActorSystem, stats: &Stats, as_json: bool) -> Outcome {
    let failing = Failing::read(system, stats).await?;
    let (workflows, gap) = oldest(system, stats).await;
    let note = held_sagas(stats).into_iter().chain(gap).reduce(|hold, gap| format!("{hold} {gap}"));
    let headline = failing.headline(stats);
    let steps = failing.step_rows();

    let output = if as_json {
        let effects = failing.others.iter().map(|effect| table::effect(effect, stats).json);
        let fields = [
            ("headline", json::string(&headline)),
            ("workflows", json::array(workflows.into_iter().map(|row| row.json))),
            ("steps", json::array(steps.into_iter().map(|row| row.json))),
            ("effects", json::array(effects)),
        ];
        json::object(&fields) + "\n"
    } else if headline.is_empty() {
        "nothing needs attention\n".into()
    } else {
        let workflows = section(&["type", "key", "status", "since", "reason"], workflows);
        let steps = section(&["type", "step", "failing", "keys", "last error"], steps);
        format!("{headline}\n{workflows}{steps}")
    };
    Ok(Answer { output, note, next: None })
}

fn section(header: &[&str], rows: Vec<Row>) -> String {
    if rows.is_empty() { String::new() } else { format!("\n{}", page_text(header, rows, false)) }
}

/// Returns the workflows of all types that have waited longest for an operator, and a note if some are missing.
async fn oldest(system: &ActorSystem, stats: &Stats) -> (Vec<Row>, Option<String>) {
    let mut found = Vec::new();
    let mut gap = None;
    for (name, counts) in &stats.workflows {
        if counts.stuck + counts.undo_failed == 0 && !stats.possible_losses.contains_key(name) {
            continue;
        }
        match system.workflows_needing_operator(name, None).await {
            Ok(page) => {
                if page.next.is_some() || found.len() + page.rows.len() > ROWS_MAX {
                    gap.get_or_insert("These are the oldest".to_owned());
                }
                found.extend(page.rows.into_iter().map(|info| (name, info)));
            }
            Err(ActorError::Failed(Failure::IndexNotReady { .. })) => {
                gap = Some(format!("The index of {} is not filled yet", json::word(name)))
            }
            Err(error) => {
                gap = Some(format!("The index of {} cannot be read: {error}", json::word(name)))
            }
        }
    }

    found.sort_by_key(|(_, info)| (info.possible_loss.is_some(), info.needs_operator_since));
    let rows = found.iter().take(ROWS_MAX).map(|(name, info)| workflow_row(name, info)).collect();
    let note = gap.map(|gap| {
        format!("{gap}. `workflows list --status stuck --status undo-failed` lists all.")
    });
    (rows, note)
}

fn workflow_row(name: &str, info: &WorkflowInfo) -> Row {
    let cells = vec![
        json::word(name),
        json::word(&info.key),
        info.status.to_string(),
        cell(info.needs_operator_since.map(time)),
        cell(info.possible_loss.clone().or(rows::reason(info)).as_deref().map(json::string)),
    ];
    Row { cells, ..rows::workflow(name, info, &[]) }
}

fn step_row(failure: &StepFailure, effects: &[PendingEffect]) -> Row {
    let step = format!("{}{}", if failure.is_undo { "undo: " } else { "" }, failure.step);
    let error = json::string(&failure.error);
    let keys: Vec<_> =
        effects.iter().take(KEYS_MAX).map(|effect| json::word(effect.actor.key())).collect();
    let cells = vec![
        json::word(&failure.type_name),
        json::harmless(&step),
        effects.len().to_string(),
        keys.join(" "),
        short(&error),
    ];

    let workflows = effects.iter().take(ROWS_MAX).map(|effect| id_object(&effect.actor));
    let attempts = effects.iter().map(|effect| effect.progress.attempts).max().unwrap_or_default();
    let fields = [
        ("step", json::string(&step)),
        ("error", error),
        ("count", effects.len().to_string()),
        ("attempts", attempts.to_string()),
        ("workflows", json::array(workflows)),
    ];
    Row { cells, json: json::object(&fields) }
}
