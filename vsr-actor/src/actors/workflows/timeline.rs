//! A journal as an operator reads it.

use super::{
    WorkflowError, WorkflowInfo,
    journal::{Entry, Kind, Label, MILLISECOND, entries},
    stored::{Open, Stored},
};
use crate::actors::{EffectStatus, Encoded, PendingEffect, Position};
use std::{collections::BTreeMap, fmt};

/// What one workflow has done so far. After its end, only about the last hundred entries are kept, without values,
/// and the signals that it has not read.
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
    /// The input of a [step that has one](super::WorkflowContext::step_with).
    pub input: Option<Encoded>,
    /// Whether it is a step whose outcome is unknown, because the workflow has ended without it.
    pub is_dropped: bool,
}

impl fmt::Display for TimelineEntry {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(&self.text)
    }
}

impl Timeline {
    pub(super) fn of(key: &str, stored: &Stored) -> Option<Self> {
        let info = WorkflowInfo::of(key, stored)?;
        let mut reader = Reader::default();
        for (time, entry) in entries(&stored.journal).flatten() {
            reader.read(info.started_at + time * MILLISECOND, entry);
        }
        if let Some(ended_at) = info.ended_at {
            reader.end(ended_at);
        }

        for (id, open) in &stored.progress.open {
            let Some(line) = reader.line_of(*id) else { continue };
            line.ended_at = None;
            match open {
                Open::Timer(due) => line.due = due.checked_mul(MILLISECOND),
                Open::Step { effect, .. } => line.effect = *effect,
                _ => {}
            }
        }
        Some(Self { info, input: reader.input, entries: reader.lines })
    }

    /// Adds what these effects, which are sorted, say about the steps in flight.
    pub(super) fn add_attempts(&mut self, effects: &[PendingEffect]) {
        for line in &mut self.entries {
            let Ok(index) = effects.binary_search_by_key(&line.effect, |effect| Some(effect.id)) else {
                continue;
            };
            let PendingEffect { status, progress, .. } = &effects[index];
            let failure = if let EffectStatus::Failed(reason) = status { Some(reason) } else { None };
            line.attempts = progress.attempts;
            line.due = progress.retry_at;
            line.error = failure.or(progress.last_error.as_ref()).cloned();
        }
    }
}

#[derive(Default)]
struct Reader {
    input: Option<Encoded>,
    lines: Vec<TimelineEntry>,
    /// The kind and the line of each operation without an outcome.
    unfinished: BTreeMap<u32, (Kind, usize)>,
    /// That of the next operation.
    step_input: Option<Encoded>,
}

impl Reader {
    fn read(&mut self, time: u64, entry: Entry) {
        let shown = |value: Encoded| Some(value).filter(|value| !value.is_empty());
        match entry {
            Entry::Seed(_)
            | Entry::Repeatable(..)
            | Entry::ChildCommitted(_)
            | Entry::Issued(Label { kind: Kind::End | Kind::Notice, .. }) => {}
            Entry::Start { input, .. } => self.input = shown(input),
            Entry::Details(details) => self.step_input = details.input,
            Entry::Signal(value) | Entry::LateSignal(_, value) => self.add("signal", time, shown(value)),
            Entry::UnreadSignal(value) => self.add("unread signal", time, shown(value)),
            Entry::Cancel => self.add("cancellation", time, None),
            Entry::Full => self.add("the journal is full", time, None),
            Entry::Issued(Label { kind: Kind::Commit, .. }) => self.add("commit", time, None),
            Entry::Issued(label) => {
                self.unfinished.insert(label.id, (label.kind, self.lines.len()));
                let input = self.step_input.take();
                self.lines.push(TimelineEntry {
                    text: label.to_string(),
                    started_at: time,
                    input,
                    ..Default::default()
                });
            }
            Entry::Stopped(id) => {
                if let Some(line) = self.line_of(id) {
                    line.ended_at = Some(time);
                }
            }
            Entry::Done(id, outcome, attempts) => {
                let is_withdrawn = outcome == Err(WorkflowError::Cancelled);
                let Some(line) = self.line_of(id) else { return };
                line.ended_at = Some(time);
                line.attempts = attempts.count;
                line.has_failed = outcome.is_err();
                line.error = outcome.as_ref().err().map(ToString::to_string).or(attempts.error);
                line.value = outcome.ok().and_then(shown);
                if let Some((Kind::Step, index)) = self.unfinished.remove(&id)
                    && is_withdrawn
                {
                    self.lines[index].error = Some("it was withdrawn before its first attempt".into());
                }
            }
        }
    }

    /// Adds a line for something that takes no time.
    fn add(&mut self, text: &str, time: u64, value: Option<Encoded>) {
        self.lines.push(TimelineEntry {
            text: text.into(),
            started_at: time,
            ended_at: Some(time),
            value,
            ..Default::default()
        });
    }

    fn line_of(&mut self, id: u32) -> Option<&mut TimelineEntry> {
        self.unfinished.get(&id).map(|(_, index)| &mut self.lines[*index])
    }

    fn end(&mut self, time: u64) {
        for (kind, index) in self.unfinished.values() {
            let line = &mut self.lines[*index];
            line.ended_at.get_or_insert(time);
            if *kind == Kind::Step {
                line.is_dropped = true;
                line.error = Some("the workflow has dropped it, so its outcome is unknown".into());
            }
        }
    }
}
