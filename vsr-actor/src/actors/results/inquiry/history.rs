//! The versions of one actor.

use super::{super::Change, Follower, Step};
use crate::{
    Commit,
    actors::{
        model::{ActorId, Encoded},
        state::{Envelope, idempotency::unscoped, patch, record::ActorRecord},
        workflow_data::status::WorkflowInfo,
    },
    archive::{Base, Cut, Scanner},
};
use std::{fmt, io::Read};

/// One version of an actor.
#[derive(Debug)]
#[non_exhaustive]
pub struct Revision {
    /// The operation that has made it, which may make several.
    pub op: u64,
    /// The time of that operation, in nanoseconds since the Unix epoch.
    pub time: u64,
    /// Whether this is the version with which the history begins, and no change.
    pub is_start: bool,
    /// `None` if the actor does not exist.
    pub state: Option<Encoded>,
    /// What that state says, if the actor is a workflow.
    pub workflow: Option<WorkflowInfo>,
    /// The message that has caused it, if that was queued. The log does not have the message of a call.
    pub message: Option<Encoded>,
    /// The sender of that message.
    pub sender: Option<ActorId>,
    /// The idempotency key of the call that has caused it.
    pub idempotency_key: Option<String>,
}

/// Reports the version of an actor at some moment, and each later one.
pub struct History {
    follower: Follower,
    actor: ActorId,
    record: Option<Encoded>,
    since: Cut,
    /// The number and the time of the last operation, until one follows `since`.
    start: Option<(u64, u64)>,
    report: Box<dyn FnMut(Revision) + Send>,
}

impl History {
    /// Call [`finish`](Self::finish) after the scan.
    pub fn new(
        type_name: &str,
        key: &str,
        since: Cut,
        report: impl FnMut(Revision) + Send + 'static,
    ) -> Self {
        Self {
            follower: Follower::default(),
            actor: ActorId { key: key.into(), type_name: type_name.into() },
            record: None,
            since,
            start: None,
            report: Box::new(report),
        }
    }

    /// Reports the first version, unless that was done.
    ///
    /// # Errors
    /// The actor's record cannot be decoded.
    pub fn finish(&mut self) -> Result<(), String> {
        let Some((op, time)) = self.start.take() else { return Ok(()) };
        let first = revision(op, time, state_in(self.record.as_ref())?);
        self.emit(Revision { is_start: true, ..first });
        Ok(())
    }

    fn emit(&mut self, mut revision: Revision) {
        if self.follower.head.workflows.contains_key(&self.actor.type_name) {
            let stored = revision.state.as_ref().and_then(|state| state.decode().ok());
            revision.workflow =
                stored.and_then(|stored| WorkflowInfo::of(&self.actor.key, &stored));
        }
        (self.report)(revision);
    }
}

impl Scanner for History {
    fn base(&mut self, base: &Base, state: &mut dyn Read) -> Result<(), String> {
        self.record = self.follower.begin(state, Some(&self.actor))?;
        self.start = Some((base.end.op, base.end.time));
        Ok(())
    }

    fn result(&mut self, commit: &Commit, operation: &[u8]) -> Result<(), String> {
        if self.since.includes(commit.op.0, commit.timestamp) {
            self.start = Some((commit.op.0, commit.timestamp));
        } else {
            self.finish()?;
        }

        let Self { follower, actor, record, .. } = self;
        let mut revisions: Vec<Revision> = Vec::new();
        let mut delivered: Option<Envelope> = None;

        follower.follow(commit, operation, &mut |head, current, step| {
            match step {
                Step::Dequeue => delivered = head.queue.first().map(|(_, first)| first.clone()),
                Step::Write { change, .. } if current == actor => {
                    let before = state_in(record.as_ref())?;
                    write(record, change)?;

                    let state = state_in(record.as_ref())?;
                    let envelope = delivered.take_if(|envelope| envelope.to == *actor);
                    let (sender, message) = envelope.map(|it| (it.from, it.message)).unzip();
                    if state != before {
                        let changed = revision(commit.op.0, commit.timestamp, state);
                        revisions.push(Revision { message, sender: sender.flatten(), ..changed });
                    }
                }
                Step::Key(scoped, _) => {
                    for revision in &mut revisions {
                        revision.idempotency_key = unscoped(scoped).map(String::from);
                    }
                }
                _ => {}
            }
            Ok(())
        })?;

        if self.start.is_none() {
            revisions.into_iter().for_each(|revision| self.emit(revision));
        }
        Ok(())
    }
}

impl fmt::Debug for History {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_tuple("History").field(&self.actor).finish()
    }
}

fn revision(op: u64, time: u64, state: Option<Encoded>) -> Revision {
    Revision {
        op,
        time,
        is_start: false,
        state,
        workflow: None,
        message: None,
        sender: None,
        idempotency_key: None,
    }
}

pub(super) fn write(record: &mut Option<Encoded>, change: &Change<'_>) -> Result<(), String> {
    match *change {
        Change::Put(whole) => *record = Some(Encoded(whole.into())),
        Change::Delete => *record = None,
        Change::Patch(bytes) | Change::PatchWithTimers(bytes, _) => {
            let patched = record.as_mut().and_then(|record| patch::apply(&mut record.0, bytes));
            patched.ok_or("a change does not fit the actor's record")?;
        }
    }
    Ok(())
}

/// An actor that has only timers has no state.
fn state_in(record: Option<&Encoded>) -> Result<Option<Encoded>, String> {
    let Some(record) = record else { return Ok(None) };
    let record = ActorRecord::parse(record);
    let state = record.map_err(|error| format!("the actor's record is damaged: {error}"))?.state;
    Ok((!state.is_empty()).then(|| Encoded(state.into())))
}
