//! Checks that a replica's replay of its log gives the results of its earlier run.
//!
//! A changed or nondeterministic `handle_commit` would otherwise change the past. The replica notes its
//! digests in a [file](mark) while it runs. At its next start it replays the log up to that note and
//! compares, before it takes any input or snapshot.

mod checks;
pub(crate) mod mark;
pub(crate) mod unordered;

use super::{background::Job, machine::MachineType};
use crate::{ReplicaError, StorageError, storage::Pinned, util::random::mix};
use mark::Mark;
use std::{
    fs::File,
    io::{self, Read},
    path::{Path, PathBuf},
    sync::{Arc, LazyLock},
};
use tokio::sync::oneshot;
use vsr_core::{Entry, OpNumber, Replica, Restored, Snapshot, Time, checksum};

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
    pub(super) program: [u8; 3],
    noted: Option<OpNumber>,
    next_at: Time,
    writing: Option<Job<io::Result<()>>>,
    has_warned: bool,
    /// Notified when the checks have passed.
    passed: Option<oneshot::Sender<()>>,
}

impl Replay {
    /// Plans the checks of a start. The stored commit-number lags, so it is raised to the noted operation.
    pub(super) fn new(
        own: &MachineType,
        file: PathBuf,
        mark: Option<Mark>,
        restored: &mut Restored,
    ) -> Self {
        let base = restored.snapshot.as_ref().map_or(OpNumber(0), |snapshot| snapshot.op());
        let expected =
            mark.and_then(|mark| in_log(mark, &restored.entries)).filter(|mark| mark.op > base);
        restored.commit = expected.map_or(restored.commit, |mark| mark.op.max(restored.commit));

        let before = mark.map_or((own.version, base), |mark| mark.binary);
        let is_rolled_back = before.0 > own.version && base > before.1 && own.has_serde_state;
        Self {
            file: Some(file),
            expected,
            newer_snapshot: restored
                .snapshot
                .clone()
                .filter(|_| is_rolled_back)
                .map(|snapshot| (snapshot, before.0)),
            binary: if before.0 == own.version { before } else { (own.version, base) },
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

/// Identifies this executable by its content, and a state machine in it by its type's name. The first call blocks.
pub(super) fn program_id(machine: &str) -> [u8; 3] {
    static EXECUTABLE: LazyLock<u64> = LazyLock::new(|| executable_checksum().unwrap_or_default());

    let [first, second, third, ..] = (*EXECUTABLE ^ checksum(machine.as_bytes())).to_le_bytes();
    [first, second, third]
}

fn executable_checksum() -> io::Result<u64> {
    let file = File::open(std::env::current_exe()?)?;
    let mut chunk = Vec::new();
    let mut sum = 0;
    while (&file).take(1 << 16).read_to_end(&mut chunk)? > 0 {
        sum = mix(sum) ^ checksum(&chunk);
        chunk.clear();
    }
    Ok(sum)
}

/// Returns the operation that the note should name. A result is not computed again, so a group that
/// logs results needs no new notes.
fn noted_op(core: &Replica) -> OpNumber {
    let applied = core.last_applied();
    if core.logs_results_at(applied.next()) { OpNumber(0) } else { applied }
}

/// Returns the mark if it is about these entries.
pub(crate) fn in_log(mark: Mark, entries: &[Entry]) -> Option<Mark> {
    let entry =
        entries.iter().rev().find(|entry| entry.last() == mark.op && entry.hash() == mark.hash)?;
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
