//! Checks that a replica's replay of its log gives the results of its earlier run.
//!
//! A changed or nondeterministic `handle_commit` would otherwise change the past. The replica notes its
//! digests in a [file](mark) while it runs. At its next start it replays the log up to that note and
//! compares, before it takes any input or snapshot.

pub(crate) mod mark;

use super::{
    background::Job,
    state_machine::{Machine, freeze},
    task::ReplicaTask,
};
use crate::{
    ReplicaError, StateMachine, StorageError,
    codec::{MARK_BYTES, is_named, missing_field},
    storage::Pinned,
};
use mark::Mark;
use std::{
    io,
    path::{Path, PathBuf},
    sync::Arc,
    time::{Duration, Instant},
};
use tokio::{sync::oneshot, task::yield_now};
use vsr_core::{Entry, OpNumber, Replica, Restored, Snapshot, Time};

/// The note is renewed at most this often. Operations that are younger at a crash are compared only with the
/// other replicas.
const NOTE_INTERVAL: Duration = Duration::from_millis(100);

/// An expensive `digest` lengthens the interval, so that it takes at most one part in this many of the time.
const DIGEST_SHARE: u32 = 100;

#[derive(Default)]
pub(super) struct Replay {
    /// `None` for a storage without files.
    file: Option<PathBuf>,
    pub(super) directory: Option<Arc<Pinned>>,
    /// The note of the earlier run, until the replay has reached it.
    expected: Option<Mark>,
    /// A snapshot that a higher version has written, and that version.
    newer_snapshot: Option<(Arc<Snapshot>, u32)>,
    binary: (u32, OpNumber),
    noted: Option<OpNumber>,
    next_at: Time,
    writing: Option<Job<io::Result<()>>>,
    has_warned: bool,
    /// Told when the checks have passed.
    passed: Option<oneshot::Sender<()>>,
}

impl Replay {
    /// Plans the checks of a start. The stored commit-number lags, so it is raised to the noted operation.
    pub(super) fn new<M: StateMachine>(file: PathBuf, mark: Option<Mark>, restored: &mut Restored) -> Self {
        let base = restored.snapshot.as_ref().map_or(OpNumber(0), |snapshot| snapshot.op());
        let expected = mark.and_then(|mark| in_log(mark, &restored.entries)).filter(|mark| mark.op > base);
        restored.commit = expected.map_or(restored.commit, |mark| mark.op.max(restored.commit));
        let before = mark.map_or((M::VERSION, base), |mark| mark.binary);
        let is_rolled_back = before.0 > M::VERSION && base > before.1 && M::state_type().is_some();
        Self {
            file: Some(file),
            expected,
            newer_snapshot: restored.snapshot.clone().filter(|_| is_rolled_back).map(|it| (it, before.0)),
            binary: if before.0 == M::VERSION { before } else { (M::VERSION, base) },
            ..Self::default()
        }
    }

    pub(super) fn is_checking(&self) -> bool {
        self.expected.is_some() || self.newer_snapshot.is_some()
    }

    /// Returns a receiver for the end of the checks, if there are any. It is closed if they fail.
    pub(super) fn watch(&mut self) -> Option<oneshot::Receiver<()>> {
        let (passed, receiver) = self.is_checking().then(oneshot::channel)?;
        self.passed = Some(passed);
        Some(receiver)
    }

    /// Returns when the note must be renewed.
    pub(super) fn deadline(&self, core: &Replica) -> Option<Time> {
        let is_behind = self.file.is_some() && self.noted != Some(noted_op(core));
        is_behind.then_some(self.next_at)
    }
}

/// A result is not computed again, so a group that logs them needs no new notes.
fn noted_op(core: &Replica) -> OpNumber {
    let applied = core.last_applied();
    if core.logs_results_at(applied.next()) { OpNumber(0) } else { applied }
}

/// Returns the mark if it is about these entries.
pub(crate) fn in_log(mark: Mark, entries: &[Entry]) -> Option<Mark> {
    let entry = entries.iter().rev().find(|entry| entry.last() == mark.op && entry.hash() == mark.hash)?;
    // A reconfiguration changes no digest, and the protocol must commit it itself.
    Some(if entry.is_boundary() {
        Mark { op: OpNumber(mark.op.0 - 1), hash: entry.parent(), ..mark }
    } else {
        mark
    })
}

pub(crate) fn differs(from: OpNumber, until: OpNumber, file: &Path) -> ReplicaError {
    let what = format!(
        "this binary replays the log with other results than the replica had before, between {from} and \
         {until}: the state machine was changed, or is not deterministic. Nothing was lost. Start the previous \
         binary and stop it gracefully, which replaces the log with a snapshot if the state is below 64 MiB, or \
         put the change behind a new `VERSION`. To accept the new results instead, remove {}",
        file.display()
    );
    StorageError::new(what).for_a_person().into()
}

impl<M: StateMachine> ReplicaTask<M> {
    /// Runs the checks of a start.
    pub(super) async fn check_replay(&mut self) -> Result<(), ReplicaError> {
        // A log that is lost or was rolled back is not replayed.
        let is_kept = |(snapshot, _): &(Arc<Snapshot>, u32)| self.core.hash_at(snapshot.op()).is_some();
        if let Some((snapshot, version)) = self.replay.newer_snapshot.clone().filter(is_kept) {
            self.replay_through(snapshot.op()).await?;
            check_fields(&self.user.machine, &snapshot, version)?;
        }
        let expected = self.replay.expected.filter(|mark| self.core.hash_at(mark.op) == Some(mark.hash));
        if let (Some(mark), Some(file)) = (expected, self.replay.file.clone()) {
            self.replay_through(mark.op).await?;
            match self.user.machine.digests(self.core.reply_digest())?.agree(mark.digests) {
                Some(true) => {}
                Some(false) => return Err(differs(self.core.status().snapshot, mark.op, &file)),
                None => self.writes.persisted.note(
                    "cannot check that the log was replayed with the same results, because the reply type has \
                     changed and the state machine has no `digest`",
                ),
            }
        }
        (self.replay.expected, self.replay.newer_snapshot) = (None, None);
        self.core.stop_applying_at(None);
        self.replay.passed.take().map(|passed| passed.send(()));
        Ok(())
    }

    async fn replay_through(&mut self, op: OpNumber) -> Result<(), ReplicaError> {
        self.core.stop_applying_at(Some(op));
        loop {
            self.resume_turn()?;
            while let Some(large) = self.restoring.take() {
                self.restore(large).await?;
                self.resume_turn()?;
            }
            if self.core.last_applied() >= op {
                return Ok(());
            }
            yield_now().await;
        }
    }

    /// Renews the note if it is due. The state must reflect all operations that the protocol has committed.
    pub(super) fn note_applied(&mut self, now: Time) -> Result<(), ReplicaError> {
        if self.replay.deadline(&self.core).is_none_or(|due| now < due) {
            return Ok(());
        }
        self.replay.next_at = now.after(NOTE_INTERVAL);
        match self.replay.writing.as_mut().map(Job::take) {
            Some(None) => return Ok(()),
            Some(Some(Some(Err(error)))) if !std::mem::replace(&mut self.replay.has_warned, true) => {
                self.writes.persisted.note(format!("cannot note the digests for the next start: {error}"));
            }
            _ => {}
        }
        self.replay.writing = None;
        let began = Instant::now();
        self.write_note()?;
        if self.clock.has_advanced() {
            self.replay.next_at = now.after(NOTE_INTERVAL.max(began.elapsed() * DIGEST_SHARE));
        }
        Ok(())
    }

    fn write_note(&mut self) -> Result<(), ReplicaError> {
        let Some(file) = self.replay.file.clone().filter(|_| !self.user.machine.is_lent()) else {
            return Ok(());
        };
        let op = noted_op(&self.core);
        let digests = self.user.machine.digests(self.core.reply_digest())?;
        let mark =
            Mark { op, hash: self.core.hash_at(op).unwrap_or_default(), digests, binary: self.replay.binary };
        self.replay.noted = Some(op);
        // At the switch, the earlier note must stay until a snapshot covers the requests.
        if op > OpNumber(0) || !self.core.logs_results() {
            let directory = self.replay.directory.clone();
            let write = move || directory.map_or(Ok(()), |it| it.check()).and_then(|()| mark.write(&file));
            self.replay.writing = Some(Job::start(write));
        }
        Ok(())
    }

    /// Writes the last note of a graceful stop.
    pub(super) async fn note_last(&mut self) -> Result<(), ReplicaError> {
        for _ in 0..2 {
            if let Some(mut job) = self.replay.writing.take() {
                job.done().await;
            }
            if self.replay.deadline(&self.core).is_some() {
                self.write_note()?;
            }
        }
        Ok(())
    }
}

/// Refuses a snapshot from which the binary with the higher `version` has removed a field. The state machine
/// has just restored it, so that field has its default now.
fn check_fields<M: StateMachine>(
    machine: &Machine<M>,
    snapshot: &Snapshot,
    version: u32,
) -> Result<(), ReplicaError> {
    let read = |bytes| {
        snapshot.state().read(0, bytes).map_err(|it| StorageError::caused_by("cannot read a snapshot", it))
    };
    if !is_named(&read(MARK_BYTES)?) {
        return Ok(());
    }
    let (stored, mut rewritten) = (read(usize::MAX)?, Vec::new());
    let written = freeze(machine.state(), machine.version)?.write(&mut rewritten);
    let is_comparable = written.is_ok() && is_named(&rewritten);
    match is_comparable.then(|| missing_field(&stored[MARK_BYTES..], &rewritten[MARK_BYTES..])).flatten() {
        None => Ok(()),
        Some(field) => Err(StorageError::new(format!(
            "the snapshot was written by version {version} of the state machine, which lacks the field \
             `{field}`, so this binary would lose its values. Start that version again, or replace this \
             replica's storage from a replica that was never upgraded"
        ))
        .for_a_person()
        .into()),
    }
}
