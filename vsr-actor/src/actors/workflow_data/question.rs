//! What a saga asks an operator, and the answers. The enums are stored, so a new variant comes last.

use super::{error::WorkflowError, timeline_entry::TimelineEntry};
use crate::actors::model::{Encoded, Failure, value::encode};
use serde::{Deserialize, Serialize};
use std::fmt;

/// Separates the note of an answer from its author. They share one stored text, so that release 0.1.5 can read the journal.
const AUTHOR_MARK: char = '\u{1f}';

/// The question for which a saga waits.
///
/// While a saga asks, it is [stuck](crate::actors::workflows::WorkflowStatus::Stuck), and its
/// callers and its parent keep waiting. Signals, timers and cancellations wait too, and updates are
/// refused.
///
/// `workflows show` and the live page show the question: its number, the operation with its input
/// and its step key, the work that is or may be done so far, and the possible answers.
#[derive(Clone, Debug, PartialEq, Eq)]
#[non_exhaustive]
pub struct Question {
    /// An answer names this number, so that a repeat of it cannot answer the next question.
    pub number: u64,
    /// Why the saga asks.
    pub kind: QuestionKind,
    /// The same in words, with the error.
    pub text: String,
    /// The operation that it is about, with its input and its key.
    pub operation: Option<TimelineEntry>,
    /// The other operations that [stand](TimelineEntry::stands).
    pub standing: Vec<TimelineEntry>,
    /// What a restored saga does after a retry, apart from independent operations.
    pub planned: Vec<TimelineEntry>,
    /// What the archive has recorded of a restored saga after the restored moment: its operations with their keys and
    /// outcomes, its signals, and its end.
    pub recorded: Vec<TimelineEntry>,
    /// The possible answers.
    pub choices: Vec<Choice>,
    /// From this time on, in nanoseconds since the Unix epoch, the receiver may have forgotten the key, and
    /// [`Choice::Retry`] is refused.
    pub retry_until: Option<u64>,
}

/// Why a saga asks.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[non_exhaustive]
pub enum QuestionKind {
    /// An operation may or may not have been done.
    Unknown,
    /// An undo action, or an operation after the commit, was not done.
    NotDone,
    /// The code has aborted after the commit.
    AbortedAfterCommit,
    /// The saga may have gone on after the backup from which it was restored.
    Restored,
}

/// The kind of an [`OperatorAnswer`]. It displays as the word that `workflows answer` takes.
///
/// # When an answer is refused
/// A refused answer changes nothing.
///
/// - An answer with an old number is refused. A question gets a new number if more of its work
///   ends.
/// - A value of the wrong type is refused.
/// - `retry` is refused for an unknown step after the
///   [lifetime](crate::actors::workflows::saga::Step::key_lifetime) of its step key, and always for
///   a child with an unknown outcome.
/// - `completed` and `failed` are refused while an operation is in flight, so settle children
///   first.
///
/// `workflows retry` and `workflows cancel` do not answer a question, and no answer frees the
/// workflow key. Only `retry` and `catch-up` can be given to many sagas at once, because every other
/// answer states a fact about one saga.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "kebab-case")]
#[non_exhaustive]
pub enum Choice {
    /// Runs the operation again. A step with an unknown outcome keeps its step key, and a step that
    /// was not done gets a new one.
    ///
    /// After a restore, runs the [planned](Question::planned) operations, and asks again before the
    /// next.
    Retry,
    /// The operation was done, by its receiver or by hand. The saga continues with the answer's
    /// value, which has no `Ok` around it. An undo action needs no value.
    Done,
    /// The operation was not done, and no late request can still do it.
    NotDone,
    /// The operator has done all the rest by hand. The saga completes with this output, and runs nothing more.
    Completed,
    /// The operator has taken everything back by hand, calls to actors included. The saga fails,
    /// and runs neither undo actions nor `after_abort`.
    Failed,
    /// A restored saga has caught up: its timeline has all that its receivers have done. It goes on without asking.
    Resume,
    /// A restored saga repeats what the archive has [recorded](Question::recorded) of it, and then continues without asking.
    ///
    /// It gets the recorded signals, timeouts and outcomes of steps, so its receivers do nothing again. Its children, and
    /// the calls that were not refused, run again, because the restore has taken those back too. It asks again
    /// before any operation or end that differs from the record.
    ///
    /// It also asks if an actor now refuses a call, or has yet to repeat a signal. It can then catch up again.
    ///
    /// If the lost run was unfinished, the saga asks at the end of the record in case of doubt, as after a lost update
    /// or `workflows question`. If a call before a recorded step has had another reply, such as another price, it no
    /// longer takes [`Resume`](Self::Resume), and ends as a possible loss.
    CatchUp,
}

impl fmt::Display for Choice {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(match self {
            Self::Retry => "retry",
            Self::Done => "done",
            Self::NotDone => "not-done",
            Self::Completed => "completed",
            Self::Failed => "failed",
            Self::Resume => "resume",
            Self::CatchUp => "catch-up",
        })
    }
}

/// An operator's answer to one [`Question`].
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[non_exhaustive]
pub struct OperatorAnswer {
    pub(in crate::actors) question: u64,
    pub(in crate::actors) choice: Choice,
    pub(in crate::actors) value: Option<Encoded>,
    /// The note, and any author behind [`AUTHOR_MARK`].
    note: String,
}

impl OperatorAnswer {
    /// Creates an answer to the question with this number.
    #[must_use]
    pub fn new(question: u64, choice: Choice) -> Self {
        Self { question, choice, value: None, note: String::new() }
    }

    /// Sets the value for [`Choice::Done`], without an `Ok` around it, or the output for [`Choice::Completed`]. The
    /// default is `()`.
    ///
    /// # Errors
    /// If the value cannot be encoded.
    pub fn with_value(self, value: impl Serialize) -> Result<Self, Failure> {
        let mut bytes = Vec::new();
        encode(&value, &mut bytes)?;
        Ok(Self { value: Some(Encoded(bytes.into())), ..self })
    }

    /// Adds a note of up to 4 KiB for the timeline.
    #[must_use]
    pub fn with_note(self, note: impl Into<String>) -> Self {
        let (_, author) = self.note_and_author();
        Self { note: stored_note(&note.into(), author), ..self }
    }

    /// Says who gives the answer, in up to 512 bytes.
    ///
    /// The timeline shows this text, and the group does not verify it. So the timeline is not an
    /// audit log: any client that may send messages to the saga can state any author.
    ///
    /// # Answers through the admin port
    /// For `workflows answer` and the live page, the server records an author such as
    /// `ada (name not verified) from 10.0.0.7 with the admin token`.
    ///
    /// - **The name** is only a claim, because all operators share one token. A command sends
    ///   `$SUDO_USER` or `$USER`, and the live page has a field for it.
    /// - **The address** is that of the connection to the admin port. Behind a proxy or a tunnel,
    ///   it is the address of the proxy or the tunnel.
    /// - **The token** was checked by the admin port. A port that requires none records
    ///   `with no token`.
    ///
    /// The replica also logs each `workflows answer` with the field `operator`.
    #[must_use]
    pub fn with_author(self, author: impl Into<String>) -> Self {
        let (note, _) = self.note_and_author();
        Self { note: stored_note(note, Some(&author.into())), ..self }
    }

    pub(in crate::actors) fn note_and_author(&self) -> (&str, Option<&str>) {
        match self.note.split_once(AUTHOR_MARK) {
            Some((note, author)) => (note, Some(author)),
            None => (&self.note, None),
        }
    }
}

fn stored_note(note: &str, author: Option<&str>) -> String {
    // No part of a note may pass for an author.
    let note = note.replace(AUTHOR_MARK, " ");
    match author {
        Some(author) => format!("{note}{AUTHOR_MARK}{author}"),
        None => note,
    }
}

/// A question as the journal has it.
#[derive(Clone, Debug, PartialEq, Serialize, Deserialize)]
pub(in crate::actors) struct Doubt {
    pub(in crate::actors) kind: QuestionKind,
    /// The operation that it is about.
    pub(in crate::actors) subject: Option<u32>,
    pub(in crate::actors) text: String,
    /// The error with which the saga fails if it is settled, unless it has aborted with another.
    pub(in crate::actors) error: Option<WorkflowError>,
    /// In milliseconds since the Unix epoch. It is 0 if there can be no retry.
    pub(in crate::actors) retry_until: u64,
}

impl Doubt {
    pub(in crate::actors) fn choices(&self, now: u64) -> Vec<Choice> {
        let offers = [
            (Choice::Retry, now < self.retry_until),
            (Choice::Resume, self.kind == QuestionKind::Restored),
            (Choice::Done, self.subject.is_some()),
            (Choice::NotDone, self.kind == QuestionKind::Unknown),
            (Choice::Completed, true),
            (Choice::Failed, true),
        ];
        offers.into_iter().filter_map(|(choice, is_offered)| is_offered.then_some(choice)).collect()
    }
}

/// What the code learns of an answer.
#[derive(Serialize, Deserialize)]
pub(in crate::actors) enum Ruling {
    Retry,
    Done(Encoded),
    NotDone,
}
