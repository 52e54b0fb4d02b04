//! A journal as an operator reads it.

use super::{
    control::encoded,
    declarations::{OpenQuestion, PlannedOperation},
    error::WorkflowError,
    journal::{
        Attempts, Details, Entry, Kind, Label, MILLISECOND, Outcome, entries, is_err, step_key,
    },
    lost_run::LostRun,
    question::{Choice, Doubt, OperatorAnswer, Question, QuestionKind},
    standing::Standing,
    status::WorkflowInfo,
    stored::{PendingOperation, Safeguards, Stored},
    terms::Role,
    timeline_entry::{TimelineEntry, TimelineStatus},
    waits::Waits,
};
use crate::actors::{
    model::{ActorId, Encoded, Position},
    state::effects::{EffectStatus, PendingEffect},
};
use std::{collections::BTreeMap, ops::RangeBounds};

/// Updates show the states that they have left, until those add up to this size.
const STATE_BYTES_MAX: usize = 1 << 20;

/// What one workflow has done so far.
///
/// After the end, only about the last hundred entries are kept, with values of up to 128 bytes, and
/// the signals that the workflow has not read. A saga that has expired has only its `info`.
#[derive(Clone, Debug, PartialEq, Eq)]
#[non_exhaustive]
pub struct Timeline {
    /// Its status and its result.
    pub info: WorkflowInfo,
    /// Its input.
    pub input: Option<Encoded>,
    /// Its operations, signals and cancellation, in the order in which they began.
    pub entries: Vec<TimelineEntry>,
    /// The workflow that has started it, and the others that await it.
    pub parents: Vec<ActorId>,
    /// The question for which a saga waits.
    pub question: Option<Question>,
    /// For `vsr-server`: the number of the open wait that would get the next signal.
    #[doc(hidden)]
    pub signal_wait: Option<u32>,
}

impl Timeline {
    pub(in crate::actors) fn of(key: &str, stored: &Stored) -> Option<Self> {
        let info = WorkflowInfo::of_any(key, stored)?;
        let mut reader = Reader::with_seed(stored.safeguards.seed);
        for (time, entry) in entries(&stored.journal).flatten() {
            reader.read(info.started_at + time * MILLISECOND, entry);
        }
        if let Some(ended_at) = info.ended_at {
            reader.end(ended_at);
        }
        reader.add_pending(stored);
        reader.add_roles();
        reader.mark_ended_waits();
        let safeguards = &stored.safeguards;
        let question = safeguards.declared.question().map(|open| reader.question(open, safeguards));

        let owner = stored.safeguards.parent.as_ref();
        let waiting = stored.progress.parents.iter().map(|(parent, _)| parent);
        let others = waiting.filter(|parent| Some(*parent) != owner);
        let parents = owner.into_iter().chain(others).cloned().collect();

        let mut timeline = Self {
            info,
            input: reader.input,
            entries: reader.lines,
            parents,
            question,
            signal_wait: reader.waits.without_signal.first().copied(),
        };
        timeline.info.undoing |=
            stored.progress.is_unfinished() && timeline.entries.iter().any(|line| line.is_undo);
        timeline.find_wait();
        Some(timeline)
    }

    fn find_wait(&mut self) {
        let pending = self
            .entries
            .iter()
            .filter(|line| line.status == TimelineStatus::Pending && self.info.ended_at.is_none());
        let first = pending.min_by_key(|line| (line.error.is_none(), !line.has_effect));
        self.info.waits_for =
            first.map(|line| Box::new(TimelineEntry { input: None, ..line.clone() }));
    }

    /// Adds what their effects say about the steps in flight.
    pub(in crate::actors) fn add_attempts<'a>(
        &mut self,
        find: impl Fn(Position) -> Option<&'a PendingEffect>,
    ) {
        for line in &mut self.entries {
            let Some(PendingEffect { status, progress, .. }) = line.effect.and_then(&find) else {
                continue;
            };
            let failure =
                if let EffectStatus::Failed(reason) = status { Some(reason) } else { None };
            line.attempts = progress.attempts;
            line.due = progress.retry_at;
            line.error = failure.or(progress.last_error.as_ref()).cloned();
        }
        self.find_wait();
    }
}

#[derive(Default)]
pub(super) struct Reader {
    input: Option<Encoded>,
    pub(super) lines: Vec<TimelineEntry>,
    /// The label and the line of each operation without an outcome.
    unfinished: BTreeMap<u32, (Label, usize)>,
    /// Those of the next operation.
    details: Details,
    /// The state that the last update has left, and the size of all such states so far.
    last_state: Vec<u8>,
    state_bytes: usize,
    /// `None` in format 1.
    seed: Option<u64>,
    /// The line of each operation.
    places: BTreeMap<u32, usize>,
    /// The subject and the line of each question without an answer.
    open_questions: Vec<(Option<u32>, usize)>,
    standing: Standing,
    waits: Waits,
}

/// Returns `None` for an entry that has no value, or whose value was not kept.
fn shown(value: Encoded) -> Option<Encoded> {
    (!value.is_empty()).then_some(value)
}

/// Returns the line for something that takes no time.
pub(super) fn instant(text: &str, time: u64, value: Option<Encoded>) -> TimelineEntry {
    TimelineEntry {
        text: text.into(),
        status: TimelineStatus::Done,
        started_at: time,
        ended_at: Some(time),
        value,
        ..Default::default()
    }
}

impl Reader {
    pub(super) fn with_seed(seed: Option<u64>) -> Self {
        Self { seed, ..Self::default() }
    }

    pub(super) fn read(&mut self, time: u64, entry: Entry) {
        self.standing.read(&entry);
        self.waits.read(&entry);
        match entry {
            Entry::Seed(_)
            | Entry::StartOp(_)
            | Entry::ChildCommitted(_)
            | Entry::Saga
            | Entry::Terms(_)
            | Entry::Withdrawn => {}
            Entry::Repeatable(id, is_unchanged) => {
                if let Some((Label { kind: Kind::Call, .. }, index)) = self.unfinished.get(&id) {
                    self.lines[*index].has_changed = Some(!is_unchanged);
                }
            }
            Entry::Refusal(id, reason) => {
                if let Some(&index) = self.places.get(&id) {
                    self.lines[index].status = TimelineStatus::Failed;
                    self.lines[index].has_failed = true;
                    self.lines[index].error = Some(reason);
                }
            }
            Entry::Asked(doubt) => self.ask(time, &doubt),
            Entry::Answered(subject, answer) => self.answer(time, subject, &answer),
            Entry::Start { input, .. } => self.input = shown(input),
            Entry::Details(details) => self.details = details,
            Entry::Update(name, change) => {
                self.add(&format!("update {name}"), time, shown(change.after.value))
            }
            Entry::UpdateDifference(name, difference) => {
                let is_shown = self.state_bytes <= STATE_BYTES_MAX;
                let change = is_shown.then(|| difference.follow(&mut self.last_state)).flatten();
                self.state_bytes += self.last_state.len();
                self.add(&format!("update {name}"), time, change.map(|change| change.after.value))
            }
            Entry::Resolved(note) => {
                self.add("resolved by an operator", time, Some(encoded(&note)))
            }
            Entry::Signal(value) | Entry::LateSignal(_, value) => {
                self.add("signal", time, shown(value))
            }
            Entry::UnreadSignal(value) => self.add("unread signal", time, shown(value)),
            Entry::Cancel => self.add("cancellation", time, None),
            Entry::Full => self.add("the journal is full", time, None),
            Entry::Issued(label) => self.issue(time, label),
            Entry::Stopped(id) => self.stop(time, id),
            Entry::Done(id, outcome, attempts) => self.finish(time, id, outcome, attempts),
        }
    }

    fn stop(&mut self, time: u64, id: u32) {
        let Some((label, index)) = self.unfinished.get(&id) else { return };
        let line = &mut self.lines[*index];
        line.ended_at = Some(time);
        line.is_dropped = label.is_plain_sleep();
        line.status =
            if line.has_effect { TimelineStatus::Unknown } else { TimelineStatus::Dropped };
    }

    fn finish(&mut self, time: u64, id: u32, outcome: Outcome, attempts: Attempts) {
        let Some((Label { kind, .. }, index)) = self.unfinished.remove(&id) else { return };
        let line = &mut self.lines[index];
        line.ended_at = Some(time);
        line.attempts = attempts.count;
        line.has_failed = outcome.is_err();
        if kind == Kind::Call {
            // Plain workflows and the sagas of 0.1.6 note this for few calls, so the reply stands in.
            line.has_changed.get_or_insert(outcome.as_ref().is_ok_and(|reply| !is_err(reply)));
        }

        line.status = match &outcome {
            _ if line.is_dropped => TimelineStatus::Dropped,
            Ok(_) => TimelineStatus::Done,
            Err(WorkflowError::GaveUp { .. }) if kind == Kind::Step => TimelineStatus::Unknown,
            Err(_) if self.standing.is_unknown(id) => TimelineStatus::Unknown,
            Err(_) => TimelineStatus::Failed,
        };

        line.error = match &outcome {
            Err(WorkflowError::Cancelled) if kind == Kind::Step => {
                Some("it was withdrawn before its first attempt".into())
            }
            Err(error) => Some(error.to_string()),
            Ok(_) => attempts.error,
        };
        line.value = outcome.ok().and_then(shown);
    }

    fn ask(&mut self, time: u64, doubt: &Doubt) {
        if doubt.kind == QuestionKind::Unknown
            && let Some(line) = self.line_in_question(doubt.subject)
        {
            line.status = TimelineStatus::Unknown;
        }

        let line = instant("question", time, Some(encoded(&doubt.text)));
        self.open_questions.push((doubt.subject, self.lines.len()));
        self.lines.push(TimelineEntry { status: TimelineStatus::Open, ended_at: None, ..line });
    }

    fn answer(&mut self, time: u64, subject: Option<u32>, answer: &OperatorAnswer) {
        let choice = answer.choice;
        match (choice, self.line_in_question(subject)) {
            (Choice::Done, Some(line)) => {
                line.status = TimelineStatus::Done;
                line.has_failed = false;
                line.value = answer.value.clone();
            }
            (Choice::NotDone, Some(line)) => line.status = TimelineStatus::Failed,
            _ => {}
        }

        if matches!(choice, Choice::Completed | Choice::Failed) {
            self.close_questions(.., time, TimelineStatus::Answered);
        } else if let Some(place) =
            self.open_questions.iter().rposition(|(about, _)| *about == subject)
        {
            self.close_questions(place..=place, time, TimelineStatus::Answered);
        }

        let (note, author) = answer.note_and_author();
        let line =
            instant(&format!("answer {choice}"), time, (!note.is_empty()).then(|| encoded(&note)));
        self.lines.push(TimelineEntry { author: author.map(Into::into), ..line });
    }

    fn line_in_question(&mut self, subject: Option<u32>) -> Option<&mut TimelineEntry> {
        self.places.get(&subject?).map(|index| &mut self.lines[*index])
    }

    fn close_questions(
        &mut self,
        places: impl RangeBounds<usize>,
        time: u64,
        status: TimelineStatus,
    ) {
        for (_, index) in self.open_questions.drain(places) {
            self.lines[index].status = status;
            self.lines[index].ended_at = Some(time);
        }
    }

    pub(super) fn mark_ended_waits(&mut self) {
        for id in &self.waits.all {
            let line = &mut self.lines[self.places[id]];
            if line.ended_at.is_some() && !line.has_failed {
                line.status = TimelineStatus::Ended;
            }
        }
    }

    pub(super) fn add_roles(&mut self) {
        for (id, role, stands) in self.standing.operations() {
            let Some(&index) = self.places.get(&id) else { continue };
            self.lines[index].role = Some(role);
            self.lines[index].stands = stands;
        }
    }

    fn question(
        &self,
        OpenQuestion { number, since, doubt, id, .. }: &OpenQuestion,
        safeguards: &Safeguards,
    ) -> Question {
        let Safeguards { declared, lost, .. } = safeguards;
        let place = doubt.subject.and_then(|id| self.places.get(&id).copied());
        let standing = self
            .lines
            .iter()
            .enumerate()
            .filter(|(index, line)| line.stands && Some(*index) != place);
        let mut next = Vec::new();
        if id.is_none() {
            // A retry also sends the steps again that were in flight at the backup.
            let is_paused = |line: &&TimelineEntry| {
                line.ended_at.is_none()
                    && line.key.is_some()
                    && line.role != Some(Role::Independent)
            };
            next.extend(self.lines.iter().filter(is_paused).cloned());
            next.extend(declared.planned.iter().map(|operation| self.planned(operation, *since)));
        }

        Question {
            number: *number,
            kind: doubt.kind,
            text: doubt.text.clone(),
            operation: place.map(|index| self.lines[index].clone()),
            standing: standing.map(|(_, line)| line.clone()).collect(),
            planned: next,
            recorded: lost.iter().flat_map(|lost| &lost.runs).flat_map(LostRun::lines).collect(),
            choices: safeguards.choices(doubt, *since),
            retry_until: doubt
                .retry_until
                .checked_mul(MILLISECOND)
                .filter(|_| doubt.retry_until > *since),
        }
    }

    fn planned(&self, next: &PlannedOperation, time: u64) -> TimelineEntry {
        let line = self.line(time * MILLISECOND, &next.label, next.number, next.input.clone());
        TimelineEntry { role: next.role, ..line }
    }

    /// Adds what the journal does not say about the operations in flight.
    fn add_pending(&mut self, stored: &Stored) {
        let seed = stored.safeguards.seed.unwrap_or(stored.progress.run);
        for (id, open) in &stored.progress.open {
            let Some(line) = self.line_of(*id) else { continue };
            line.status = TimelineStatus::Pending;
            line.ended_at = None;
            match open {
                PendingOperation::Timer(due) => line.due = due.checked_mul(MILLISECOND),
                PendingOperation::Step { effect, name, number, is_stopped } => {
                    line.effect = *effect;
                    line.key = Some(step_key(seed, name, *number));

                    let retried = stored.safeguards.declared.in_flight(*id).filter(|_| !is_stopped);
                    line.retry_until =
                        retried.and_then(|step| step.retry_until().checked_mul(MILLISECOND));
                }
                PendingOperation::Child(child) => line.child = Some(child.clone()),
                _ => {}
            }
        }
    }

    fn issue(&mut self, time: u64, label: Label) {
        let Details { input, number, .. } = std::mem::take(&mut self.details);
        match label.kind {
            Kind::End | Kind::Notice | Kind::Refusal | Kind::Question => return,
            Kind::Commit => return self.add("commit", time, None),
            _ => {}
        }

        let index = self.lines.len();
        self.lines.push(self.line(time, &label, number, input));
        self.places.insert(label.id, index);
        self.unfinished.insert(label.id, (label, index));
    }

    fn line(&self, time: u64, label: &Label, number: u64, input: Option<Encoded>) -> TimelineEntry {
        TimelineEntry {
            text: label.to_string(),
            started_at: time,
            input,
            key: self
                .seed
                .filter(|_| label.kind == Kind::Step)
                .map(|seed| step_key(seed, &label.name, number)),
            child: label.child(),
            has_effect: label.kind.has_effect(),
            is_undo: label.is_undo,
            ..Default::default()
        }
    }

    fn add(&mut self, text: &str, time: u64, value: Option<Encoded>) {
        self.lines.push(instant(text, time, value));
    }

    fn line_of(&mut self, id: u32) -> Option<&mut TimelineEntry> {
        self.unfinished.get(&id).map(|(_, index)| &mut self.lines[*index])
    }

    fn end(&mut self, time: u64) {
        self.close_questions(.., time, TimelineStatus::Dropped);

        for (label, index) in self.unfinished.values() {
            let line = &mut self.lines[*index];
            line.ended_at.get_or_insert(time);
            if line.status == TimelineStatus::Pending {
                line.status =
                    if line.has_effect { TimelineStatus::Unknown } else { TimelineStatus::Dropped };
            }
            if label.kind == Kind::Step {
                line.is_dropped = true;
                line.error = Some("the workflow has dropped it, so its outcome is unknown".into());
            }
        }
    }
}
