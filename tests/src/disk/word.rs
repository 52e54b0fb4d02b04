//! Checks that every write reported as durable is present when the storage is reopened.

use super::{Disk, StorageMode, content::Content, journal::FrameState};
use vsr_core::{Hash, OpNumber, Record, ViewNumber};

/// What the engine said is durable.
#[derive(Clone, Debug, Default)]
pub(super) struct Word {
    sequence: u64,
    view: ViewNumber,
    log_view: ViewNumber,
    formed: bool,
    op: OpNumber,
    hash: Option<Hash>,
    commit: OpNumber,
    /// Something was done to the disk that may cost the log …
    pub(super) log_excused: bool,
    /// … or the record.
    pub(super) record_excused: bool,
}

impl Word {
    pub(super) fn give(&mut self, sequence: u64, content: Option<&Content>) {
        self.sequence = sequence;
        let Some(content) = content else { return };
        let of_record =
            |get: fn(&Record) -> ViewNumber| content.record.as_ref().map_or(ViewNumber(0), get);
        self.view = of_record(|record| record.view);
        self.log_view = of_record(|record| record.log_view);
        self.formed = content.record.as_ref().is_some_and(|record| record.formed);
        (self.op, self.hash, self.commit) =
            (content.op(), content.hash_at(content.op()), content.commit);
    }

    /// Looks at a storage that nobody uses. A crash alone is no excuse.
    pub(super) fn check(&self, disk: &Disk) -> Result<(), String> {
        if disk.unreadable {
            return if self.record_excused {
                Ok(())
            } else {
                Err("the record cannot be read".into())
            };
        }
        let log_view = disk.record().map_or(ViewNumber(0), |record| record.log_view);
        // A record may say that the group does without this replica, for good (rule R7): nobody relies on the
        // rest any more.
        if disk.record().is_some_and(Record::is_removed) && disk.view() >= self.view {
            return Ok(());
        }
        // Or that there is no log any more, and so nothing of its view.
        let older_log = log_view < self.log_view && !disk.is_lost();
        if disk.view() < self.view || older_log || (self.formed && !disk.is_formed()) {
            return Err(format!(
                "the record of {} falls back to that of {}",
                self.view,
                disk.view()
            ));
        }
        if disk.lost {
            let excused = self.log_excused || disk.mode == StorageMode::ViewDurable;
            return if excused { Ok(()) } else { Err("the log is lost".into()) };
        }
        // Nor does anybody rely on a log of which the record says that it is none (rule F13).
        if !self.formed || disk.is_lost() {
            return Ok(());
        }
        let whole = disk.journal.frames.iter().take_while(|frame| frame.state == FrameState::Whole);
        let found = whole.last().map_or(0, |frame| frame.sequence);
        if found < self.sequence {
            return Err(format!(
                "write {} was reported as durable, but the last write found is {found}",
                self.sequence
            ));
        }
        let content = &disk.content;
        let same = (content.op(), content.hash_at(self.op), content.commit)
            == (self.op, self.hash, self.commit);
        if found == self.sequence && !same {
            return Err(format!(
                "the log up to {} was reported as durable, but a different log was found",
                self.op
            ));
        }
        Ok(())
    }
}
