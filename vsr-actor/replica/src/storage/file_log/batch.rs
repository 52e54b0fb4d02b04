//! Encodes and decodes the payload of a frame, which is a batch of writes, and replays batches into the
//! contents of a log.

use super::format::{FrameHeader, SnapshotName};
use bytes::{Buf, BufMut, Bytes};
use std::collections::VecDeque;
use vsr_core::{DecodeError, Entry, OpNumber, Record, Write};

/// Flags for the optional parts of a write. The commit number and the trim position are in the frame's
/// header.
const RECORD: u8 = 1;
const RESET: u8 = 2;
const SNAPSHOT: u8 = 4;
const TRUNCATE: u8 = 8;

/// A write that was read from a frame.
#[derive(Clone, Debug)]
pub(super) struct DecodedWrite {
    pub(super) record: Option<Record>,
    reset: bool,
    snapshot: Option<OpNumber>,
    truncate_above: Option<OpNumber>,
    pub(super) entries: Vec<Entry>,
}

/// Appends a write to a payload.
pub(super) fn put(out: &mut Vec<u8>, write: &Write) {
    let mut flags = 0;
    let mut flag = |present: bool, bit: u8| flags |= if present { bit } else { 0 };
    flag(write.record.is_some(), RECORD);
    flag(write.reset, RESET);
    flag(write.snapshot.is_some(), SNAPSHOT);
    flag(write.truncate_above.is_some(), TRUNCATE);
    out.put_u8(flags);
    if let Some(record) = &write.record {
        let record = record.encode();
        out.put_u32_le(record.len() as u32);
        out.put_slice(&record);
    }
    if let Some(snapshot) = &write.snapshot {
        out.put_u64_le(snapshot.op().0);
    }
    if let Some(above) = write.truncate_above {
        out.put_u64_le(above.0);
    }
    out.put_u32_le(write.entries.len() as u32);
    for entry in &write.entries {
        entry.encode(out);
    }
}

/// Decodes the writes of a payload. The checksum was verified, so an error means that two versions of this
/// code disagree.
pub(super) fn take_all(payload: Vec<u8>) -> Result<Vec<DecodedWrite>, DecodeError> {
    let mut bytes = Bytes::from(payload);
    let mut all = Vec::new();
    while bytes.has_remaining() {
        all.push(take(&mut bytes)?);
    }
    Ok(all)
}

fn take(bytes: &mut Bytes) -> Result<DecodedWrite, DecodeError> {
    let short =
        |missing: bytes::TryGetError| DecodeError::Short { missing: missing.requested as u64 };
    let flags = bytes.try_get_u8().map_err(short)?;
    let record = if flags & RECORD != 0 {
        let length = bytes.try_get_u32_le().map_err(short)? as usize;
        if length > bytes.len() {
            return Err(DecodeError::Short { missing: (length - bytes.len()) as u64 });
        }
        Some(Record::decode(&bytes.split_to(length))?)
    } else {
        None
    };
    let mut op = |bit| -> Result<_, DecodeError> {
        if flags & bit == 0 {
            return Ok(None);
        }
        Ok(Some(OpNumber(bytes.try_get_u64_le().map_err(short)?)))
    };
    let (snapshot, truncate_above) = (op(SNAPSHOT)?, op(TRUNCATE)?);
    let count = bytes.try_get_u32_le().map_err(short)?;
    let entries = (0..count).map(|_| Entry::decode(bytes)).collect::<Result<_, _>>()?;
    Ok(DecodedWrite { record, reset: flags & RESET != 0, snapshot, truncate_above, entries })
}

/// The result of replaying the frames of a log.
#[derive(Clone, Debug, Default)]
pub(super) struct Contents {
    pub(super) record: Option<Record>,
    /// The number of the frame that contained the record.
    pub(super) record_sequence: u64,
    pub(super) snapshot: SnapshotName,
    pub(super) entries: VecDeque<Entry>,
    pub(super) commit: OpNumber,
    pub(super) trim: OpNumber,
    /// Whether trimmed entries stay. Otherwise a start holds no more entries than the replica did when it wrote them.
    pub(super) keeps_trimmed: bool,
    /// The last operation that was dropped because it was trimmed.
    pub(super) dropped: OpNumber,
}

impl Contents {
    /// Replays one frame.
    pub(super) fn apply(&mut self, header: &FrameHeader, writes: Vec<DecodedWrite>) {
        for write in writes {
            if write.reset {
                self.entries.clear();
                self.dropped = OpNumber(0);
            }
            if let Some(record) = write.record {
                self.record = Some(record);
                self.record_sequence = header.sequence;
            }
            // Entries that end before the snapshot would leave a gap.
            let ends_before =
                |snapshot| self.entries.back().is_some_and(|entry| entry.last() < snapshot);
            if write.snapshot.is_some_and(ends_before) {
                self.entries.clear();
            }
            if let Some(above) = write.truncate_above {
                while self.entries.back().is_some_and(|entry| entry.last() > above) {
                    self.entries.pop_back();
                }
            }
            self.entries.extend(write.entries);
        }
        (self.commit, self.trim, self.snapshot) = (header.commit, header.trim, header.snapshot);

        if !self.keeps_trimmed {
            self.drop_through(self.trim.min(self.snapshot.op));
        }
    }

    fn drop_through(&mut self, op: OpNumber) {
        while let Some(last) = self.entries.front().map(Entry::last).filter(|last| *last <= op) {
            self.dropped = self.dropped.max(last);
            self.entries.pop_front();
        }
    }
}
