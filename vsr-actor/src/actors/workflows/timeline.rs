//! A journal as an operator reads it.

use super::{
    WorkflowInfo,
    journal::{Entry, Kind, MILLISECOND, entries},
    run::{Open, Stored},
};
use crate::actors::{EffectStatus, Encoded, PendingEffect, Position};
use std::{collections::BTreeMap, fmt};

/// What one workflow has done so far. After its end, only about the last hundred entries are kept, without values.
#[derive(Clone, Debug, PartialEq, Eq)]
#[non_exhaustive]
pub struct Timeline {
    /// Its status and its result.
    pub info: WorkflowInfo,
    /// Its input.
    pub input: Option<Encoded>,
    /// Its operations, signals and cancellation, in the order in which they began.
    pub entries: Vec<TimelineEntry>,
}

/// One line of a [`Timeline`]. It displays as `undo: step refund`. Times are in nanoseconds since the Unix epoch.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
#[non_exhaustive]
pub struct TimelineEntry {
    text: String,
    /// When it began.
    pub started_at: u64,
    /// When it ended, or `None` while it is in flight.
    pub ended_at: Option<u64>,
    /// Whether it has ended with an error.
    pub has_failed: bool,
    /// That error, or else the error of the last attempt that has failed.
    pub error: Option<String>,
    /// The attempts at a step that have ended.
    pub attempts: u32,
    /// Its result, or the signal.
    pub value: Option<Encoded>,
    /// When a sleep or a wait ends, or when the next attempt at a step is due.
    pub due: Option<u64>,
    /// The effect of a step in flight.
    pub effect: Option<Position>,
}

impl fmt::Display for TimelineEntry {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(&self.text)
    }
}

impl Timeline {
    pub(super) fn of(key: &str, stored: &Stored, effects: &[PendingEffect]) -> Option<Self> {
        let info = WorkflowInfo::of(key, stored)?;
        let (mut lines, mut indexes, mut input) = (Vec::<TimelineEntry>::new(), BTreeMap::new(), None);
        let shown = |value: Encoded| Some(value).filter(|value| !value.is_empty());
        for (time, entry) in entries(&stored.journal).flatten() {
            let at = info.started_at + time * MILLISECOND;
            let line = |text: &str| TimelineEntry {
                text: text.into(),
                started_at: at,
                ended_at: Some(at),
                ..Default::default()
            };
            match entry {
                Entry::Start { input: value, .. } => input = shown(value),
                Entry::Signal(value) => lines.push(TimelineEntry { value: shown(value), ..line("signal") }),
                Entry::Cancel => lines.push(line("cancellation")),
                Entry::Full => lines.push(line("the journal is full")),
                Entry::Issued(label) if label.kind == Kind::End => {}
                Entry::Issued(label) => {
                    indexes.insert(label.id, lines.len());
                    lines.push(TimelineEntry { ended_at: None, ..line(&label.to_string()) });
                }
                Entry::Stopped(id) => {
                    indexes.get(&id).into_iter().for_each(|index| lines[*index].ended_at = Some(at))
                }
                Entry::Done(id, outcome, attempts) => {
                    let Some(line) = indexes.get(&id).map(|index| &mut lines[*index]) else { continue };
                    (line.ended_at, line.attempts, line.has_failed) =
                        (Some(at), attempts.count, outcome.is_err());
                    line.error = outcome.as_ref().err().map(ToString::to_string).or(attempts.error);
                    line.value = outcome.ok().and_then(shown);
                }
            }
        }
        lines.iter_mut().for_each(|line| line.ended_at = line.ended_at.or(info.ended_at));
        for (id, open) in &stored.progress.open {
            let Some(line) = indexes.get(id).map(|index| &mut lines[*index]) else { continue };
            line.ended_at = None;
            match open {
                Open::Timer(due) => line.due = due.checked_mul(MILLISECOND),
                Open::Step { effect, .. } => line.effect = *effect,
                _ => {}
            }
            if let Some(PendingEffect { status, progress, .. }) =
                effects.iter().find(|it| Some(it.id) == line.effect)
            {
                let failure = if let EffectStatus::Failed(reason) = status { Some(reason) } else { None };
                (line.attempts, line.due) = (progress.attempts, progress.retry_at);
                line.error = failure.or(progress.last_error.as_ref()).cloned();
            }
        }
        Some(Self { info, input, entries: lines })
    }
}
