//! Runs the checks of a start on the replica's task, and renews the note for the next one.

use super::{
    Mark, differs,
    mark::Digests,
    noted_op,
    unordered::{ReplyOrder, UnorderedReplies},
};
use crate::{
    ReplicaError, StorageError,
    codec::{MARK_BYTES, is_named, missing_field},
    replica::{
        background::Job,
        machine::{Machine, freeze},
        task::ReplicaTask,
    },
};
use std::{
    sync::Arc,
    time::{Duration, Instant},
};
use tokio::task::yield_now;
use vsr_core::{OpNumber, Snapshot, Time};

/// The note is renewed at most this often. Operations that are younger at a crash are compared only with the
/// other replicas.
const NOTE_INTERVAL: Duration = Duration::from_millis(100);

/// An expensive `digest` lengthens the interval to this many times its duration.
const DIGEST_SHARE: u32 = 100;

const OTHER_ORDER: &str = "the log was replayed with replies whose parts have another order, as those of a `HashMap` \
    do. A `BTreeMap` or a sorted list would be checked exactly";

const OTHER_BYTES: &str = "the log was replayed with replies that have other bytes. That is harmless if they contain a \
    `HashMap`, which the note of the earlier run cannot tell from a changed state machine";

const OTHER_TYPE: &str = "cannot check that the log was replayed with the same results, because the reply type has \
    changed and the state machine has no `digest`";

impl ReplicaTask {
    /// Runs the checks of a start.
    pub(crate) async fn check_replay(&mut self) -> Result<(), ReplicaError> {
        // A log that is lost or was rolled back is not replayed, nor is one whose state is damaged.
        let has_state = self.core.has_state();
        let is_kept = |(snapshot, _): &(Arc<Snapshot>, u32)| {
            has_state && self.core.hash_at(snapshot.op()).is_some()
        };
        if let Some((snapshot, version)) = self.replay.newer_snapshot.clone().filter(is_kept) {
            self.replay_through(snapshot.op()).await?;
            check_fields(&self.user.machine, &snapshot, version)?;
        }

        let expected = self
            .replay
            .expected
            .filter(|mark| has_state && self.core.hash_at(mark.op) == Some(mark.hash));
        if let (Some(mark), Some(file)) = (expected, self.replay.file.clone()) {
            self.replay_through(mark.op).await?;
            if !self.agrees_with(&mark)? {
                return Err(differs(self.core.status().snapshot, mark.op, &file));
            }
        }

        self.replay.expected = None;
        self.replay.newer_snapshot = None;
        self.core.stop_applying_at(None);
        self.replay.passed.take().map(|passed| passed.send(()));
        Ok(())
    }

    /// Compares the replay with the note of the earlier run, and warns of what it cannot compare.
    fn agrees_with(&self, mark: &Mark) -> Result<bool, ReplicaError> {
        let machine = &self.user.machine;
        let replayed = machine.digests(self.core.reply_digest())?;
        let only_replies_differ =
            Digests { replies: mark.digests.replies, ..replayed }.agree(mark.digests) == Some(true);
        let is_random = (machine.of_type.reply_order)() == ReplyOrder::Random;

        let warning = match (replayed.agree(mark.digests), &machine.unordered_replies) {
            (Some(false), Some(replies)) if only_replies_differ => {
                match replies.agree(&mark.unordered) {
                    // A changed program may have swapped two values.
                    Some(true) if is_random || mark.program == self.replay.program => OTHER_ORDER,
                    None if is_random => OTHER_BYTES,
                    _ => return Ok(false),
                }
            }
            (Some(agrees), _) => return Ok(agrees),
            (None, _) => OTHER_TYPE,
        };
        self.writes.persisted.note(warning);
        Ok(true)
    }

    async fn replay_through(&mut self, op: OpNumber) -> Result<(), ReplicaError> {
        self.core.stop_applying_at(Some(op));
        loop {
            self.resume_turn()?;
            while let Some(restore) = self.restoring.take() {
                self.restore(restore).await?;
                self.resume_turn()?;
            }
            if self.core.last_applied() >= op {
                return Ok(());
            }
            yield_now().await;
        }
    }

    /// Renews the note if it is due. The state must reflect all operations that the protocol has committed.
    pub(crate) fn note_applied(&mut self, now: Time) -> Result<(), ReplicaError> {
        if self.replay.deadline(&self.core).is_none_or(|due| now < due) {
            return Ok(());
        }
        self.replay.next_at = now.after(NOTE_INTERVAL);

        match self.replay.writing.as_mut().map(Job::take) {
            // The previous note is still being written.
            Some(None) => return Ok(()),
            Some(Some(Some(Err(error))))
                if !std::mem::replace(&mut self.replay.has_warned, true) =>
            {
                self.writes
                    .persisted
                    .note(format!("cannot note the digests for the next start: {error}"));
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
        let unordered = self
            .user
            .machine
            .unordered_replies
            .as_ref()
            .map(UnorderedReplies::digests)
            .unwrap_or_default();
        let mark = Mark {
            op,
            hash: self.core.hash_at(op).unwrap_or_default(),
            digests,
            binary: self.replay.binary,
            unordered,
            program: self.replay.program,
        };

        self.replay.noted = Some(op);
        // When the group begins to log results, the earlier note must stay until a snapshot covers
        // the requests.
        if op > OpNumber(0) || !self.core.logs_results() {
            let directory = self.replay.directory.clone();
            let write = move || {
                directory
                    .map_or(Ok(()), |directory| directory.check())
                    .and_then(|()| mark.write(&file))
            };
            self.replay.writing = Some(Job::start(write));
        }
        Ok(())
    }

    /// Writes the last note of a graceful stop.
    pub(crate) async fn note_last(&mut self) -> Result<(), ReplicaError> {
        // The first round may write a note, and the second waits for it.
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
fn check_fields(machine: &Machine, snapshot: &Snapshot, version: u32) -> Result<(), ReplicaError> {
    let read = |bytes| {
        snapshot
            .state()
            .read(0, bytes)
            .map_err(|error| StorageError::caused_by("cannot read a snapshot", error))
    };
    if !is_named(&read(MARK_BYTES)?) {
        return Ok(());
    }

    let stored = read(usize::MAX)?;
    let mut rewritten = Vec::new();
    let written = freeze(machine.get(), machine.version)?.write(&mut rewritten);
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
