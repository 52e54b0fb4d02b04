//! Opens a directory: reads and verifies its files, and makes them durable before anything new is written.
//!
//! A previous process may have died before an fsync, or its fsync may have failed. So after removing
//! temporary files and reading the rest, a start rewrites both copies of the record, rewrites the frames that
//! may not be fsynced, erases a torn frame, and renames a prepared segment again. Each step is followed by an
//! fsync.

use super::{
    Durability,
    batch::Contents,
    engine::{Engine, FrameSummary, GROWTH, Journal, NextSegment, Options, Tail},
    files::{Files, failed, ignore_not_found, is_lack, rewrite},
    format::{Identity, SECTOR, SnapshotName, check_counter},
    marker,
    names::{self, ERASING},
    record_file::{Found, Newest, RecordFile, Slot},
    scan::{self, Log, Scan, Scanned},
    segment::{self, Segment},
    snapshots::{self, Snapshots},
};
use crate::StorageError;
use std::{io, sync::Arc};
use vsr_core::{Entry, LogState, OpNumber, Record, Restored, Snapshot};

/// An open directory.
#[derive(Debug)]
pub(super) struct Opened {
    pub(super) engine: Engine,
    pub(super) restored: Restored,
    /// Warnings for the operator.
    pub(super) notes: Vec<String>,
}

/// The files as they were read.
struct Reading {
    record_file: RecordFile,
    newest: Option<Newest>,
    agree: bool,
    snapshots: Snapshots,
    /// The log, or why it cannot be trusted.
    log: Result<Box<Log>, String>,
    notes: Vec<String>,
}

/// A snapshot and the entries that continue from it.
pub(super) struct LogBase {
    pub(super) snapshot: Option<Arc<Snapshot>>,
    pub(super) entries: Vec<Entry>,
}

/// Reads the directory, and repairs what can be repaired.
///
/// # Errors
/// Returns an error if a file cannot be read or must not be used.
pub(super) fn open(files: Arc<dyn Files>, options: Options) -> Result<Opened, StorageError> {
    let io = |what| {
        let files = files.clone();
        move |error: io::Error| failed(&*files, what, "", error)
    };
    let names = files.list().map_err(io("list"))?;
    let unfinished = |name: &&String| names::is_spare(name) || names::is_stage(name);
    for name in names.iter().filter(unfinished).filter(|name| **name != ERASING) {
        ignore_not_found(files.remove(name))
            .map_err(|error| failed(&*files, "remove", name, error))?;
    }
    for number in names.iter().filter_map(|name| names::segment_number(name)) {
        check_counter(&files.path(&names::segment(number)), "a segment", number)?;
    }
    let reading = read(&files, &names, &options)?;
    let from = reading.slot().map_or(1, |slot| slot.log_from.max(1));
    let next_number = names
        .iter()
        .filter_map(|name| names::segment_number(name))
        .fold(from, |next, it| next.max(it + 1));
    let mut opened = match reading.newest.is_some() || has_frames(&reading) {
        true => reading.take(files.clone(), options, next_number)?,
        false => reading.unused(files.clone(), options)?,
    };
    opened.engine.settle().map_err(io("fsync"))?;
    opened.notes.extend(opened.engine.set_marker().map_err(io("write the file `unflushed` in"))?);
    if let (LogState::Lost, Some(_)) = (opened.restored.log, &opened.restored.record) {
        opened.notes.push("the replica will recover its log from the other replicas".into());
    }
    Ok(opened)
}

fn has_frames(reading: &Reading) -> bool {
    reading.log.as_ref().map_or(true, |log| log.sequence > 0)
}

fn read(
    files: &Arc<dyn Files>,
    names: &[String],
    options: &Options,
) -> Result<Reading, StorageError> {
    let Found { record_file, newest, agree } = RecordFile::open(&**files, names)?;
    let slot = newest.as_ref().map(|newest| &newest.slot);
    let from = slot.map_or(0, |slot| slot.log_from);
    let trusted = marker::is_trusted(&**files, names, options.cache());
    let trusted =
        trusted.map_err(|error| failed(&**files, "read the file `unflushed` in", "", error))?;
    let log = match scan::scan(&**files, names, from)? {
        Scan::Suspect(what) => Err(what),
        // Without a record, no write was ever reported as complete.
        Scan::Clean(_) if !trusted && slot.is_some() => Err(marker::UNTRUSTED.into()),
        Scan::Clean(log) => match slot {
            Some(slot) if slot.sequence > log.sequence => Err(format!(
                "frame {} was written, but the log in {} ends at frame {}",
                slot.sequence,
                files.path(""),
                log.sequence
            )),
            _ => Ok(log),
        },
    };
    let snapshots = Snapshots::new(files.clone(), names);
    Ok(Reading { record_file, newest, agree, snapshots, log, notes: Vec::new() })
}

impl Reading {
    fn slot(&self) -> Option<&Slot> {
        self.newest.as_ref().map(|newest| &newest.slot)
    }

    /// Opens a directory in which no write has ever completed.
    fn unused(self, files: Arc<dyn Files>, options: Options) -> Result<Opened, StorageError> {
        if !self.snapshots.kept().is_empty() {
            return Err(no_record(&*files));
        }
        // These segments are left from a first write that did not complete.
        for name in files.list().map_err(|error| failed(&*files, "list", "", error))? {
            if names::segment_number(&name).is_some() {
                ignore_not_found(files.remove(&name))
                    .map_err(|error| failed(&*files, "remove", &name, error))?;
            }
        }
        let engine = self.engine(files, options, 1);
        Ok(Opened { engine, restored: Restored::default(), notes: Vec::new() })
    }

    fn engine(self, files: Arc<dyn Files>, options: Options, next_number: u64) -> Engine {
        let (log_from, sequence) =
            self.slot().map_or((0, 0), |slot| (slot.log_from, slot.sequence));
        Engine {
            files,
            next_bytes: options.first_segment_bytes,
            mean_frame_bytes: 0,
            options,
            record_file: self.record_file,
            record: None,
            log_from,
            journal: Journal::None { lost: false },
            snapshots: self.snapshots,
            sequence,
            now: FrameSummary::default(),
            next_number,
            retired: Vec::new(),
            stale: true,
            begins: false,
            begun: false,
            ahead: NextSegment::None,
            unflushed: 0,
            flushed: 0,
            is_doubtful: false,
            erasing: Default::default(),
            flushes: Vec::new(),
        }
    }

    /// Opens a directory that holds a replica.
    fn take(
        mut self,
        files: Arc<dyn Files>,
        options: Options,
        next_number: u64,
    ) -> Result<Opened, StorageError> {
        let record = self.record(&*files)?;
        // The file `record` may be older than the record in the log, but the identity never changes.
        let identity = Identity::of(self.slot().map_or(&record, |slot| &slot.record));
        let ground = match &self.log {
            Err(what) => Err(what.clone()),
            Ok(log) => {
                check_identity(&*files, log, &identity)?;
                find_ground(&*files, log, &mut self.snapshots, &identity, &mut self.notes)?
            }
        };
        let (mut notes, agree, newest) =
            (std::mem::take(&mut self.notes), self.agree, self.newest.clone());
        let log = std::mem::replace(&mut self.log, Err(String::new()));
        let mut engine = self.engine(files, options, next_number);
        if let Some(newest) = &newest {
            let written = engine.record_file.write_again(&*engine.files, newest, agree);
            written.map_err(|error| failed(&*engine.files, "write", "record", error))?;
            if !agree {
                notes
                    .push("the two copies in the file `record` differed, and were repaired".into());
            }
        }
        let mut restored = Restored { record: Some(record.clone()), ..Restored::default() };
        match (log, ground) {
            (Ok(log), Ok(ground)) => {
                (restored.snapshot, restored.entries) = (ground.snapshot, ground.entries);
                restored.commit = log.contents.commit;
                notes.extend(
                    log.torn.map(|_| "discarded an incomplete write at the end of the log".into()),
                );
                engine.continue_on(
                    *log,
                    restored.snapshot.as_ref().map(|snapshot| snapshots::name_of(snapshot)),
                )?;
            }
            (_, Err(what)) | (Err(what), _) => {
                // A replica that was never part of a group has no log to lose.
                restored.log = if record.formed { LogState::Lost } else { LogState::Intact };
                engine.journal = Journal::None { lost: record.formed };
                engine.snapshots.forget();
                // The log stays lost, even if the next start could read it.
                engine.log_from = next_number;
                notes.push(format!("the log cannot be trusted and is not used: {what}"));
            }
        }
        let stored = newest.map(|newest| newest.slot).filter(|slot| slot.record == record);
        if stored.as_ref().is_none_or(|slot| slot.log_from != engine.log_from) {
            let slot = Slot {
                sequence: engine.sequence,
                log_from: engine.log_from,
                record: record.clone(),
            };
            // Excluding the removed segments of an intact log can wait for the next record. If one of them
            // reappears after a crash, the log is at worst lost.
            let can_wait = stored.is_some() && matches!(engine.journal, Journal::Open(_));
            match engine.record_file.write(&*engine.files, &slot) {
                Err(error) if can_wait && is_lack(&error) => {}
                written => {
                    written.map_err(|error| failed(&*engine.files, "write", "record", error))?
                }
            }
        }
        engine.record = Some(record);
        Ok(Opened { engine, restored, notes })
    }

    /// Returns the newest record. The file may be missing only if the log consists of the first write, which
    /// precedes the file.
    fn record(&self, files: &dyn Files) -> Result<Record, StorageError> {
        let in_log = self.log.as_ref().ok().filter(|log| log.contents.record.is_some());
        let in_log =
            in_log.map(|log| (log.contents.record_sequence, &log.contents.record, log.sequence));
        let found = match (self.slot(), in_log) {
            (Some(slot), Some((sequence, record, _))) if sequence > slot.sequence => record.clone(),
            (Some(slot), _) => Some(slot.record.clone()),
            (None, Some((1, record, 1))) => record.clone(),
            (None, _) => None,
        };
        found.ok_or_else(|| no_record(files))
    }
}

/// Checks that a directory without the file `record` has at most a part of its first write.
pub(super) fn check_unused(files: &dyn Files) -> Result<(), StorageError> {
    let names = files.list().map_err(|error| failed(files, "list", "", error))?;
    let is_new = |scan| matches!(scan, Scan::Clean(log) if log.sequence <= 1);
    // A replica that is starting may have created the file since the caller looked.
    let has_record = names.iter().any(|name| name == names::RECORD);
    if has_record
        || !names.iter().any(|name| names::is_snapshot(name))
            && is_new(scan::scan(files, &names, 0)?)
    {
        Ok(())
    } else {
        Err(no_record(files))
    }
}

fn no_record(files: &dyn Files) -> StorageError {
    StorageError::new(format!(
        "{} holds a log but no file `record`, so the replica's identity and view are unknown. Put that \
         file back, or replace the replica: start it with an empty directory, and add it to the group as a \
         new member",
        files.path("")
    ))
    .for_a_person()
}

fn check_identity(files: &dyn Files, log: &Log, identity: &Identity) -> Result<(), StorageError> {
    match log.segments.iter().find(|scanned| !scanned.identity.is_same(identity)) {
        None => Ok(()),
        Some(other) => {
            let (path, found) = (files.path(&names::segment(other.number)), other.identity);
            let what = format!(
                "{path} belongs to {found}, but the file `record` belongs to {identity}. Files of two \
                 directories were mixed: move each file back to its own directory"
            );
            Err(StorageError::new(what).for_a_person())
        }
    }
}

/// Returns the snapshot that the log names, or the previous one if that is damaged, with the entries that
/// follow it.
fn find_ground(
    files: &dyn Files,
    log: &Log,
    snapshots: &mut Snapshots,
    identity: &Identity,
    notes: &mut Vec<String>,
) -> Result<Result<LogBase, String>, StorageError> {
    let contents = &log.contents;
    if !is_chain(contents) {
        return Ok(Err("its entries are not consecutive".into()));
    }
    let named = contents.snapshot;
    if named.op.0 == 0 {
        return Ok(
            stand_on(files, log, None)?.ok_or_else(|| "its first entries are missing".into())
        );
    }
    let mut found = snapshots.get(named, identity)?;
    if let Err(what) = &found {
        // In a frame's header, op 0 means that there is no snapshot.
        let older = snapshots
            .kept()
            .iter()
            .rev()
            .find(|kept| (1..named.op.0).contains(&kept.op.0))
            .copied();
        let Some(older) = older else { return Ok(Err(what.clone())) };
        notes.push(format!("{what}: using the previous snapshot and the log after it"));
        if snapshots.kept().contains(&named) {
            snapshots
                .discard(named)
                .map_err(|error| failed(files, "remove a damaged snapshot from", "", error))?;
        }
        found = snapshots.get(older, identity)?;
    }
    let snapshot = match found {
        Ok(snapshot) => Arc::new(snapshot),
        Err(what) => return Ok(Err(what)),
    };
    Ok(stand_on(files, log, Some(snapshot))?
        .ok_or_else(|| "it does not continue from any readable snapshot".into()))
}

/// Returns the entries that follow `snapshot`, or `None` if there is a gap.
pub(super) fn stand_on(
    files: &dyn Files,
    log: &Log,
    snapshot: Option<Arc<Snapshot>>,
) -> Result<Option<LogBase>, StorageError> {
    let at = snapshot.as_ref().map_or(OpNumber(0), |snapshot| snapshot.op());
    if at >= log.contents.dropped {
        return Ok(continued(&log.contents, snapshot));
    }

    // Only the older snapshot needs trimmed entries, when the newer one is damaged.
    let contents = log.with_trimmed_entries(files)?.filter(is_chain);
    Ok(contents.and_then(|contents| continued(&contents, snapshot)))
}

fn is_chain(contents: &Contents) -> bool {
    let mut pairs = contents.entries.iter().zip(contents.entries.iter().skip(1));
    pairs.all(|(one, next)| next.first() == one.last().next() && next.parent() == one.hash())
}

fn continued(contents: &Contents, snapshot: Option<Arc<Snapshot>>) -> Option<LogBase> {
    let at = snapshot.as_ref().map_or(OpNumber(0), |snapshot| snapshot.op());
    let hash = snapshot.as_ref().map_or_else(Default::default, |snapshot| snapshot.hash());
    let meets = match contents.entries.iter().find(|entry| entry.last() > at) {
        Some(next) => (next.first(), next.parent()) == (at.next(), hash),
        None => {
            at >= contents.snapshot.op
                && contents
                    .entries
                    .back()
                    .is_none_or(|last| last.last() < at || last.hash() == hash)
        }
    };
    let unneeded = contents.trim.min(at);
    let entries =
        contents.entries.iter().filter(|entry| entry.last() > unneeded).cloned().collect();
    meets.then_some(LogBase { snapshot, entries })
}

impl Engine {
    /// Continues at the end of an intact log.
    fn continue_on(
        &mut self,
        log: Log,
        snapshot: Option<SnapshotName>,
    ) -> Result<(), StorageError> {
        let open = |&Scanned { number, bytes, .. }| {
            let name = names::segment(number);
            let file = self
                .files
                .open(&name)
                .map_err(|error| failed(&*self.files, "open", &name, error))?;
            Ok(Segment { number, bytes, file })
        };
        let from_last = log
            .segments
            .iter()
            .skip(log.end.0)
            .map(open)
            .collect::<Result<Vec<_>, StorageError>>()?;
        self.write_again(&log, &from_last)?;
        let Log { segments, contents, sequence, chain, end: (last, offset), .. } = log;
        (self.sequence, self.flushed) = (sequence, sequence);
        self.now = FrameSummary {
            commit: contents.commit,
            trim: contents.trim,
            snapshot: snapshot.unwrap_or_default(),
        };
        let mut from_last = from_last.into_iter();
        let tail = from_last.next().map(|segment| {
            // Each of these segments was fsynced before the next one was used.
            let older =
                segments[..last].iter().map(|scanned| (scanned.number, scanned.op)).collect();
            Tail { segment, offset, flushed: offset, op: segments[last].op, chain, older }
        });
        if let Some(prepared) = from_last.next() {
            self.next_number = prepared.number;
            self.ahead = NextSegment::Ready(prepared);
        }
        // A second prepared segment exists if the last process exited before it wrote to the first.
        for name in from_last.map(|segment| names::segment(segment.number)) {
            ignore_not_found(self.files.remove(&name))
                .map_err(|error| failed(&*self.files, "remove", &name, error))?;
        }
        if let Some(tail) = tail {
            // The log may have been idle, however large its last segment is.
            self.next_bytes =
                tail.segment.bytes.saturating_mul(GROWTH).min(self.options.small_segment_bytes);
            self.log_from = self.log_from.max(tail.first());
            self.journal = Journal::Open(tail);
            self.stale = false;
            // A snapshot that no frame names is unfinished: its name may not be durable.
            let retired =
                self.snapshots.retire(self.now.snapshot).and_then(|()| self.remove_given_up());
            retired.map_err(|error| failed(&*self.files, "remove old files from", "", error))?;
        }
        Ok(())
    }

    /// Removes obsolete segments that have reappeared after a crash.
    fn remove_given_up(&self) -> io::Result<()> {
        for name in self.files.list()? {
            if names::segment_number(&name).is_some_and(|number| number < self.log_from) {
                ignore_not_found(self.files.remove(&name))?;
            }
        }
        Ok(())
    }

    /// Makes the end of the log durable by writing it again. An earlier fsync may have failed, after which
    /// the operating system considers the pages clean. Also erases a torn frame, because the sectors of the
    /// next frame must be zero before it is written.
    fn write_again(&self, log: &Log, from_last: &[Segment]) -> Result<(), StorageError> {
        let (last, end) = log.end;
        let was_erasing = self.files.open(ERASING).is_ok();
        let erases = log.torn.is_some() || was_erasing;
        if erases {
            // Without the marker, data is at risk only if the disk also fails during the erasure.
            let _ = self.files.create(ERASING);
        }
        for (index, segment) in from_last.iter().enumerate() {
            let name = names::segment(segment.number);
            let write_at =
                |offset, bytes: &[u8]| rewrite(&*self.files, &name, &*segment.file, offset, bytes);
            let write = || {
                if index == 0 {
                    write_at(log.unflushed.0, &log.unflushed.1)?;
                }
                // Zeros in a sparse segment need space, and a full disk may be what tore the frame. But
                // after a failed erasure, sectors that read as zeros may not be zeros on the disk.
                let erased = match log.torn {
                    _ if was_erasing => {
                        Some((if index == 0 { end } else { SECTOR as u64 }, segment.bytes))
                    }
                    Some((torn, from)) if torn == last + index => Some((from, log.torn_end)),
                    _ => None,
                };
                if let Some((from, to)) = erased {
                    write_at(from, &vec![0; (to - from) as usize])?;
                }
                if index == 0 || erases { segment.file.sync() } else { Ok(()) }
            };
            write().map_err(|error| {
                if !is_lack(&error) {
                    marker::distrust(&*self.files);
                }
                failed(&*self.files, "rewrite the end of", &name, error)
            })?;
        }
        let erased = if erases { ignore_not_found(self.files.remove(ERASING)) } else { Ok(true) };
        erased.map(|_| ()).map_err(|error| failed(&*self.files, "remove", ERASING, error))
    }

    /// Fsyncs the directory, and clears the marker.
    fn settle(&mut self) -> io::Result<()> {
        if self.sequence == 1 {
            // Until there is a second frame, the rename that ends the first write may not be durable.
            self.record_file.name_again(&*self.files)?;
        }
        if let NextSegment::Ready(segment) = &self.ahead {
            segment::name_again(&*self.files, segment.number)?;
        }
        self.files.sync_names()?;
        marker::clear(&*self.files, self.options.cache())
    }

    /// Sets the marker if the durability needs it. Returns a warning if there is no space for it.
    fn set_marker(&mut self) -> io::Result<Option<String>> {
        if self.options.durability == Durability::Sync {
            return Ok(None);
        }
        match marker::set(&*self.files, self.options.cache()) {
            Err(error) if is_lack(&error) => {
                // An empty marker would invalidate the log at the next start.
                marker::clear(&*self.files, self.options.cache())?;
                self.options.durability = Durability::Sync;
                Ok(Some(format!(
                    "cannot write the file `unflushed` ({error}), so every write is fsynced until the next \
                     start: free some disk space, and restart the replica"
                )))
            }
            set => set.map(|()| None),
        }
    }
}
