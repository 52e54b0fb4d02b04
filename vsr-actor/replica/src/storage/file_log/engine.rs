//! Makes a batch of writes durable: writes its snapshots and its frame, fsyncs, writes the record, and only
//! then removes obsolete files. The engine is synchronous, so that tests can crash it at every step.
//!
//! The steps that must reach the disk in order:
//!
//! - A snapshot's stage gets the protocol's part and the header, is fsynced and renamed, and the directory is
//!   fsynced. Then the frame that names the snapshot is written, and all but the two newest snapshots are
//!   removed.
//! - A frame is fsynced with `Durability::Sync`, if it contains a record, or if it is the first of its
//!   segment. In the last two cases both copies of the record are then written, each followed by an fsync.
//! - Preparing a segment removes the obsolete segments, oldest first, and reuses the last of them. It writes
//!   zeros and the header, fsyncs, and only then gives the file its name. The directory is fsynced after each
//!   removal and rename. A busy log does this in advance, on a background thread.
//! - A log that replaces a lost one starts in a new segment. The old files are removed after its first frame
//!   is fsynced.

use super::{
    Durability, batch,
    erasing::Erasing,
    files::{Files, failed, ignore_not_found, is_lack},
    format::{FrameHeader, Identity, SECTOR, SnapshotName, frame_bytes, last_of},
    marker, names,
    record_file::{RecordFile, Slot},
    segment::{Segment, SegmentPlan},
    snapshots::{Snapshots, name_of},
};
use crate::StorageError;
use std::{
    collections::VecDeque,
    io, mem,
    sync::Arc,
    thread::{self, JoinHandle},
    time::{Duration, Instant},
};
use vsr_core::{Entry, OpNumber, Record, Write};

/// Each segment is this many times as large as the previous one, up to `Options::segment_bytes`.
pub(super) const GROWTH: u64 = 4;

/// The settings of an open directory.
#[derive(Clone, Debug)]
pub(super) struct Options {
    pub(super) durability: Durability,
    /// The size to which segments grow. It also limits the next two sizes.
    pub(super) segment_bytes: u64,
    /// The size of a new log's first segment.
    pub(super) first_segment_bytes: u64,
    /// The most empty space that an idle log keeps, and the largest size from which it grows again.
    pub(super) small_segment_bytes: u64,
    /// While frames have at least this mean size, new segments are not filled with zeros.
    pub(super) large_frame_bytes: u64,
    /// A log is idle after this time without a write.
    pub(super) idle_after: Duration,
    /// Whether a background thread prepares the next segment while a large or full-size one is in use.
    pub(super) prepare_ahead: bool,
    /// The boot id of the machine.
    pub(super) boot: Option<String>,
    /// Identifies the present mount of the directory's file system.
    pub(super) mount: Option<String>,
}

/// Why a batch was not written.
#[derive(Debug)]
pub(super) enum Fault {
    /// A resource is temporarily unavailable. The caller must retry the same batch, which resumes at the
    /// failed step.
    Lack(StorageError),
    /// The contents of the disk are now unknown (rule F6).
    Failed(StorageError),
}

/// One fsync of the log, for the metrics.
#[derive(Clone, Copy, Debug)]
pub(super) struct Flush {
    pub(super) bytes: u64,
    pub(super) took: Duration,
}

#[derive(Debug)]
pub(super) struct Engine {
    pub(super) files: Arc<dyn Files>,
    pub(super) options: Options,
    pub(super) record_file: RecordFile,
    /// The durable record. `None` in a directory that was never used.
    pub(super) record: Option<Record>,
    /// Segments before this one are ignored, because they are obsolete or not trusted.
    pub(super) log_from: u64,
    pub(super) journal: Journal,
    pub(super) snapshots: Snapshots,
    /// The number of the last frame, or of the last record that was written without one.
    pub(super) sequence: u64,
    /// The summary in the last frame.
    pub(super) now: FrameSummary,
    /// The number of the next segment that is prepared.
    pub(super) next_number: u64,
    /// Its size, before `Options::segment_bytes` limits it.
    pub(super) next_bytes: u64,
    /// The moving average of the sizes of the last frames.
    pub(super) mean_frame_bytes: u64,
    /// Obsolete segments, which are removed when the next one is prepared.
    pub(super) retired: Vec<String>,
    /// Whether there are files that the first frame of a new log makes obsolete.
    pub(super) stale: bool,
    pub(super) ahead: NextSegment,
    pub(super) erasing: Erasing,
    /// Whether the last or next frame is the first of its segment, and the record file does not have its
    /// number yet.
    pub(super) begins: bool,
    /// Whether the frame of the current batch is written, and later steps remain.
    pub(super) begun: bool,
    /// The number of bytes written since the last fsync.
    pub(super) unflushed: u64,
    /// The last frame that is known to be fsynced.
    pub(super) flushed: u64,
    /// Whether an fsync of later frames has failed. The operating system may then consider their pages clean.
    pub(super) is_doubtful: bool,
    /// The fsyncs that have not been reported yet.
    pub(super) flushes: Vec<Flush>,
}

/// Where frames are written.
#[derive(Debug)]
pub(super) enum Journal {
    /// No segment is open yet.
    None {
        /// The log was lost. Only records are written until a write with `reset` starts a new log.
        lost: bool,
    },
    Open(Tail),
}

/// The end of the log.
#[derive(Debug)]
pub(super) struct Tail {
    pub(super) segment: Segment,
    pub(super) offset: u64,
    /// The bytes from this offset on may not be fsynced.
    pub(super) flushed: u64,
    /// The highest op in the segment.
    pub(super) op: OpNumber,
    /// Checksum of the last frame's header.
    pub(super) chain: u64,
    /// The earlier segments, oldest first, each with its highest op.
    pub(super) older: VecDeque<(u64, OpNumber)>,
}

/// The values that every frame header repeats.
#[derive(Clone, Copy, Debug, Default)]
pub(super) struct FrameSummary {
    pub(super) commit: OpNumber,
    pub(super) trim: OpNumber,
    pub(super) snapshot: SnapshotName,
}

impl FrameSummary {
    fn add(&mut self, write: &Write) {
        if write.reset {
            *self = Self::default();
        }
        if let Some(snapshot) = &write.snapshot {
            self.snapshot = name_of(snapshot);
        }
        self.trim = self.trim.max(write.trim_through.unwrap_or_default());
        self.commit = self.commit.max(write.commit);
    }
}

/// The next segment.
#[derive(Debug)]
pub(super) enum NextSegment {
    None,
    Ready(Segment),
    UnderWay(JoinHandle<io::Result<Segment>>),
}

impl NextSegment {
    /// Takes the segment, and waits for it if it is being prepared.
    pub(super) fn take(&mut self) -> Option<io::Result<Segment>> {
        match mem::replace(self, Self::None) {
            Self::None => None,
            Self::Ready(segment) => Some(Ok(segment)),
            Self::UnderWay(thread) => Some(
                thread
                    .join()
                    .unwrap_or_else(|_| Err(io::Error::other("preparing a segment panicked"))),
            ),
        }
    }
}

/// Waits for the background thread, so that nothing writes to the directory afterwards.
impl Drop for Engine {
    fn drop(&mut self) {
        drop(self.ahead.take());
    }
}

impl Options {
    pub(super) fn cache(&self) -> marker::Cache<'_> {
        marker::Cache(self.boot.as_deref(), self.mount.as_deref())
    }
}

impl Engine {
    /// Makes a batch of writes durable atomically.
    pub(super) fn write(&mut self, batch: &[Write]) -> Result<(), Fault> {
        let record = self.next_record(batch)?;
        let Some(known) = record.as_ref().or(self.record.as_ref()) else {
            let what = "the first write to a storage must contain the replica's record";
            return Err(Fault::Failed(StorageError::new(what)));
        };
        let identity = Identity::of(known);
        if matches!(self.journal, Journal::None { lost: true })
            && !batch.iter().any(|write| write.reset)
        {
            // A replica without a log stores only its record.
            return record.map_or(Ok(()), |record| {
                self.sequence += 1;
                self.keep_record(record)
            });
        }
        if !self.begun {
            self.begin(batch, identity)?;
            self.begun = true;
        }
        if record.is_some() || self.begins || self.options.durability == Durability::Sync {
            self.flush()?;
        }
        // The record file stores the number of each segment's first frame, so that a missing segment is
        // detected.
        if let Some(record) = record.or_else(|| self.record.clone().filter(|_| self.begins)) {
            self.keep_record(record)?;
        }
        self.begins = false;
        self.give_up()?;
        self.finish_erasure()?;
        self.begun = false;
        Ok(())
    }

    /// Writes the snapshots of a batch, then its frame.
    fn begin(&mut self, batch: &[Write], identity: Identity) -> Result<(), Fault> {
        self.begin_erasure();
        let mut sum = self.now;
        for write in batch {
            sum.add(write);
            if let Some(snapshot) = &write.snapshot {
                let put = self.snapshots.put(snapshot, &identity);
                put.map_err(|error| self.fault("write a snapshot in", "", error))?;
            }
        }
        let mut payload = Vec::new();
        batch.iter().for_each(|write| batch::put(&mut payload, write));
        self.make_room(frame_bytes(payload.len()), identity)?;
        sum.trim = sum.trim.max(self.trim_for_erasure().unwrap_or_default());
        self.append(&payload, sum, batch)
    }

    /// Returns the last record of a batch, and checks that no record goes backwards (rule F4).
    fn next_record(&self, batch: &[Write]) -> Result<Option<Record>, Fault> {
        let mut last = self.record.as_ref();
        for next in batch.iter().filter_map(|write| write.record.as_ref()) {
            let grows = last.is_none_or(|last| {
                let holds = last.log_view <= next.log_view && last.formed <= next.formed;
                Identity::of(last).is_same(&Identity::of(next))
                    && last.view <= next.view
                    && (holds || next.is_removed())
            });
            if !grows {
                let what = format!(
                    "the record must not go back from {last:?} to {next:?}: please report this bug"
                );
                return Err(Fault::Failed(StorageError::new(what)));
            }
            last = Some(next);
        }
        Ok(batch.iter().rev().find_map(|write| write.record.as_deref().cloned()))
    }

    /// Opens a new segment if a frame of this size does not fit into the current one.
    fn make_room(&mut self, bytes: usize, identity: Identity) -> Result<(), Fault> {
        if let Journal::Open(tail) = &self.journal
            && tail.offset + bytes as u64 <= tail.segment.bytes
            && !self.erasing.includes(tail.segment.number)
        {
            return Ok(());
        }
        self.flush()?;
        let segment = self.next_segment(SECTOR as u64 + bytes as u64, identity)?;
        self.next_bytes = segment.bytes.saturating_mul(GROWTH);
        let is_busy = segment.bytes > self.options.small_segment_bytes
            || segment.bytes >= self.options.segment_bytes;
        let (offset, flushed) = (SECTOR as u64, SECTOR as u64);
        let mut tail =
            Tail { segment, offset, flushed, op: OpNumber(0), chain: 0, older: VecDeque::new() };
        if let Journal::Open(before) =
            mem::replace(&mut self.journal, Journal::None { lost: false })
        {
            tail.chain = before.chain;
            tail.older = before.older;
            tail.older.push_back((before.segment.number, before.op));
        }
        self.journal = Journal::Open(tail);
        self.begins = true;
        if self.options.prepare_ahead && is_busy {
            let (plan, files) = (self.plan(identity), self.files.clone());
            self.ahead = match thread::Builder::new()
                .name("vsr-log-ahead".into())
                .spawn(move || plan.prepare(&*files))
            {
                Ok(thread) => NextSegment::UnderWay(thread),
                // Without a thread, the segment is prepared when it is needed.
                Err(_) => NextSegment::None,
            };
        }
        Ok(())
    }

    fn next_segment(&mut self, needed: u64, identity: Identity) -> Result<Segment, Fault> {
        let number = self.next_number;
        let ready = self.ahead.take().transpose().map_err(|error| self.not_prepared(error))?;
        if ready.is_some() {
            self.retired.clear();
        }
        // A segment that is too small for the frame is closed here, before another one takes its name.
        let fitting = ready.filter(|segment| segment.bytes >= needed);
        let segment = match fitting {
            Some(segment) => segment,
            None => {
                let mut plan = self.plan(identity);
                plan.bytes = plan.bytes.max(needed).next_multiple_of(SECTOR as u64);
                let prepared = plan.prepare(&*self.files);
                let segment = prepared.map_err(|error| self.not_prepared(error))?;
                self.retired.clear();
                segment
            }
        };
        self.next_number = number + 1;
        Ok(segment)
    }

    pub(super) fn not_prepared(&mut self, error: io::Error) -> Fault {
        self.exclude_retired();
        self.fault("prepare a segment in", "", error)
    }

    /// Makes the next record exclude the retired segments, whose removal may not become durable.
    pub(super) fn exclude_retired(&mut self) {
        if let Journal::Open(tail) = &self.journal {
            self.log_from = self.log_from.max(tail.first());
        }
    }

    /// Plans the next segment.
    fn plan(&mut self, identity: Identity) -> SegmentPlan {
        self.retire_obsolete();
        let bytes = self.next_bytes.min(self.options.segment_bytes);
        let bytes = bytes.next_multiple_of(SECTOR as u64).max(2 * SECTOR as u64);
        let is_sparse = self.mean_frame_bytes >= self.options.large_frame_bytes;
        SegmentPlan {
            identity,
            number: self.next_number,
            bytes,
            is_sparse,
            retired: self.retired.clone(),
        }
    }

    /// Moves the obsolete segments to `retired`.
    pub(super) fn retire_obsolete(&mut self) {
        // The log after the older snapshot is kept, because the newer one may turn out to be damaged.
        let keep = self.now.trim.min(self.snapshots.older());
        if let Journal::Open(tail) = &mut self.journal {
            // The previous segment holds the log's last frame while this one is empty.
            let end = usize::from(tail.offset == SECTOR as u64);
            while tail.older.len() > end
                && let Some((number, _)) = tail.older.front().filter(|(_, op)| *op <= keep)
            {
                self.retired.push(names::segment(*number));
                tail.older.pop_front();
            }
        }
    }

    /// Writes a frame.
    fn append(&mut self, payload: &[u8], sum: FrameSummary, batch: &[Write]) -> Result<(), Fault> {
        let Journal::Open(tail) = &mut self.journal else { return Ok(()) };
        let header = FrameHeader {
            sequence: self.sequence + 1,
            flushed: self.flushed,
            previous: tail.chain,
            payload_bytes: payload.len() as u32,
            payload_sum: vsr_core::checksum(payload),
            commit: sum.commit,
            trim: sum.trim,
            snapshot: sum.snapshot,
        };
        let (frame, chain) = header.frame(payload);
        if let Err(error) = tail.segment.file.write_at(tail.offset, &frame) {
            let name = names::segment(tail.segment.number);
            return Err(self.fault("write", &name, error));
        }
        if batch.iter().any(|write| write.reset) {
            // A reset makes the older segments obsolete.
            tail.older.iter_mut().for_each(|(_, op)| *op = OpNumber(0));
        }
        let ops = batch.iter().flat_map(|write| &write.entries).map(Entry::last);
        tail.op = ops.fold(tail.op, OpNumber::max);
        tail.offset += frame.len() as u64;
        tail.chain = chain;
        self.unflushed += frame.len() as u64;
        self.mean_frame_bytes = (7 * self.mean_frame_bytes + frame.len() as u64) / 8;
        self.sequence += 1;
        self.now = sum;
        Ok(())
    }

    /// Fsyncs the frames that were written.
    pub(super) fn flush(&mut self) -> Result<(), Fault> {
        let Journal::Open(tail) = &mut self.journal else { return Ok(()) };
        if self.unflushed == 0 {
            return Ok(());
        }
        let began = Instant::now();
        let again = if self.is_doubtful { tail.write_again() } else { Ok(()) };
        if let Err(error) = again.and_then(|()| tail.segment.file.sync()) {
            let name = names::segment(tail.segment.number);
            self.is_doubtful = true;
            let fault = self.fault("fsync", &name, error);
            if let (Fault::Failed(_), Some(record)) = (&fault, self.record.clone())
                && self.options.durability != Durability::Sync
            {
                // Earlier frames were reported as complete. Storing their number in the record file reveals
                // their loss at the next start.
                let _ = self.keep_record(record);
            }
            return Err(fault);
        }
        self.is_doubtful = false;
        tail.flushed = tail.offset;
        self.flushes.push(Flush { bytes: mem::take(&mut self.unflushed), took: began.elapsed() });
        self.flushed = self.sequence;
        Ok(())
    }

    /// Writes the record to its own file, which survives the loss of the log.
    pub(super) fn keep_record(&mut self, record: Record) -> Result<(), Fault> {
        let slot = Slot { sequence: self.sequence, log_from: self.log_from, record };
        let kept = self.record_file.write(&*self.files, &slot);
        kept.map_err(|error| self.fault("write", "record", error))?;
        self.record = Some(slot.record);
        Ok(())
    }

    /// Removes the files that the last frame has made obsolete.
    fn give_up(&mut self) -> Result<(), Fault> {
        let mut remove = || -> io::Result<()> {
            if let (true, Journal::Open(tail)) = (self.stale, &self.journal) {
                for name in self.files.list()? {
                    let is_old = names::segment_number(&name)
                        .is_some_and(|number| number < tail.segment.number);
                    if is_old || names::is_snapshot(&name) && !self.snapshots.holds(&name) {
                        ignore_not_found(self.files.remove(&name))?;
                    }
                }
                self.stale = false;
            }
            if self.now.snapshot.op.0 > 0 {
                self.snapshots.retire(self.now.snapshot)
            } else {
                Ok(())
            }
        };
        remove().map_err(|error| self.fault("remove old files from", "", error))
    }

    /// Fsyncs everything, and records a clean shutdown.
    pub(super) fn close(&mut self) -> Result<(), StorageError> {
        self.flush().map_err(|(Fault::Lack(error) | Fault::Failed(error))| error)?;
        drop(self.ahead.take());
        if self.options.durability == Durability::Sync {
            return Ok(());
        }
        let marked = marker::clear(&*self.files, self.options.cache());
        marked.map_err(|error| failed(&*self.files, "record a clean shutdown in", "", error))
    }

    pub(super) fn fault(&self, what: &str, name: &str, error: io::Error) -> Fault {
        let is_lack = is_lack(&error);
        let error = failed(&*self.files, what, name, error);
        if is_lack { Fault::Lack(error) } else { Fault::Failed(error) }
    }
}

impl Tail {
    /// Returns the first segment in use, or 0 if none was removed yet. The record file stores it if an fsync
    /// of the directory may have failed: after a crash, a removed segment could reappear without its
    /// successor.
    pub(super) fn first(&self) -> u64 {
        let first = self.older.front().map_or(self.segment.number, |(number, _)| *number);
        if first > 1 { first } else { 0 }
    }

    /// Rewrites the frames since the last successful fsync. After a failed one, the operating system may
    /// consider their pages clean, and the next fsync would write nothing.
    fn write_again(&self) -> io::Result<()> {
        let mut frames = vec![0; (self.offset - self.flushed) as usize];
        self.segment.file.read_at(self.flushed, &mut frames)?;
        if last_of(&frames) != Some(self.chain) {
            return Err(io::Error::other(
                "an earlier fsync failed, and its data cannot be read back",
            ));
        }
        self.segment.file.write_at(self.flushed, &frames)
    }
}
