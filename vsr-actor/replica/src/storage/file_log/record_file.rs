//! The file `record`, which holds two copies of the record. The second is written after the first is fsynced,
//! so a crash damages at most one (rule F4).

use super::{
    files::{DataFile, Files, failed, ignore_not_found, rewrite},
    format::{HeaderError, Identity, SectorHeader, VERSION, check_counter},
    names::{NEW_RECORD, RECORD},
};
use crate::StorageError;
use bytes::{Buf, BufMut};
use std::{io, sync::Arc};
use vsr_core::Record;

/// The size of a copy. The copies are in separate blocks, so that one torn write cannot damage both.
const SLOT: usize = 4096;
const MAGIC: [u8; 8] = *b"VSR rec\0";

/// One copy of the record.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(super) struct Slot {
    /// The frame in which the record was written, or the number that it took in place of a frame.
    pub(super) sequence: u64,
    /// Segments before this one are ignored, because they are obsolete or not trusted.
    pub(super) log_from: u64,
    pub(super) record: Record,
}

/// The open file.
#[derive(Debug)]
pub(super) struct RecordFile {
    file: Arc<dyn DataFile>,
    /// Whether the file was durably renamed to `record`.
    named: bool,
}

/// The newest copy, as it was read.
#[derive(Clone, Debug)]
pub(super) struct Newest {
    copy: usize,
    bytes: Vec<u8>,
    pub(super) slot: Slot,
}

impl Slot {
    fn encode(&self) -> Vec<u8> {
        let record = self.record.encode();
        SectorHeader::encode(MAGIC, SLOT, Identity::of(&self.record).version(), |out| {
            out.put_u64_le(self.sequence);
            out.put_u64_le(self.log_from);
            out.put_u32_le(record.len() as u32);
            out.put_slice(&record);
        })
    }

    fn decode(bytes: &[u8]) -> Result<Self, HeaderError> {
        let mut fields = SectorHeader::decode(MAGIC, bytes)?;
        let (sequence, log_from) = (fields.get_u64_le(), fields.get_u64_le());
        let length = fields.get_u32_le() as usize;
        let record = fields.get(..length).and_then(|record| Record::decode(record).ok());
        Ok(Self { sequence, log_from, record: record.ok_or(HeaderError::Damaged)? })
    }
}

/// The result of opening the file.
#[derive(Debug)]
pub(super) struct Found {
    pub(super) record_file: RecordFile,
    /// None if there is no file.
    pub(super) newest: Option<Newest>,
    /// Whether both copies are intact and equal.
    pub(super) agree: bool,
}

impl RecordFile {
    /// Reads both copies, or creates an empty file for them.
    ///
    /// # Errors
    /// Returns an error if both copies are damaged, because the replica's view numbers are then unknown (rule
    /// F7).
    pub(super) fn open(files: &dyn Files, names: &[String]) -> Result<Found, StorageError> {
        if !names.iter().any(|name| name == RECORD) {
            let record_file =
                Self::create(files).map_err(|error| failed(files, "create", NEW_RECORD, error))?;
            return Ok(Found { record_file, newest: None, agree: true });
        }
        let path = files.path(RECORD);
        let read = || {
            let file = files.open(RECORD)?;
            let mut bytes = vec![0; file.len()?.min(2 * SLOT as u64) as usize];
            file.read_at(0, &mut bytes)?;
            bytes.resize(2 * SLOT, 0);
            Ok((file, bytes))
        };
        let (file, bytes) = read().map_err(|error| failed(files, "read", RECORD, error))?;
        let copies = [&bytes[..SLOT], &bytes[SLOT..]].map(Slot::decode);
        for copy in &copies {
            if let Err(HeaderError::Version(found)) = copy {
                let what = format!(
                    "{path} was written with format version {found}, but this binary supports versions up \
                     to {VERSION}: run the binary that wrote it"
                );
                return Err(StorageError::new(what).for_a_person());
            }
        }
        for slot in copies.iter().flatten() {
            check_counter(&path, "a frame", slot.sequence)?;
            check_counter(&path, "a segment", slot.log_from)?;
        }
        let agree = copies[0].is_ok() && copies[0] == copies[1];
        let newest = copies.into_iter().enumerate().filter_map(|(copy, slot)| {
            Some(Newest { copy, bytes: bytes[copy * SLOT..][..SLOT].to_vec(), slot: slot.ok()? })
        });
        let newest = newest.max_by_key(|newest| newest.slot.sequence);
        if newest.is_none() {
            let what = format!(
                "both copies of the record in {path} are damaged, so the replica's identity and view are \
                 unknown. Restore an up-to-date copy of the file, or replace the replica: start it with an \
                 empty directory, and add it to the group as a new member"
            );
            return Err(StorageError::new(what).for_a_person());
        }
        Ok(Found { record_file: Self { file, named: true }, newest, agree })
    }

    fn create(files: &dyn Files) -> io::Result<Self> {
        let file = files.create(NEW_RECORD)?;
        file.write_at(0, &[0; 2 * SLOT])?;
        file.sync()?;
        Ok(Self { file, named: false })
    }

    /// Writes both copies, durably.
    pub(super) fn write(&mut self, files: &dyn Files, slot: &Slot) -> io::Result<()> {
        let bytes = slot.encode();
        for copy in 0..2 {
            self.file.write_at(copy * SLOT as u64, &bytes)?;
            self.file.sync()?;
        }
        if !self.named {
            if !ignore_not_found(files.rename(NEW_RECORD, RECORD))? {
                // An earlier attempt has already renamed the file.
                self.name_again(files)?;
            }
            files.sync_names()?;
            self.named = true;
        }
        Ok(())
    }

    /// Rewrites both copies from the newest one, because an earlier process may have failed to fsync it. A
    /// copy is only overwritten with its own bytes, or after the other copy is durable.
    pub(super) fn write_again(
        &self,
        files: &dyn Files,
        found: &Newest,
        agree: bool,
    ) -> io::Result<()> {
        let write = |copy| rewrite(files, RECORD, &*self.file, (copy * SLOT) as u64, &found.bytes);
        write(found.copy)?;
        if !agree {
            self.file.sync()?;
        }
        write(1 - found.copy)?;
        self.file.sync()
    }

    /// Repeats the rename, because the process that created the file may have failed to make it durable. The
    /// caller must fsync the directory.
    pub(super) fn name_again(&self, files: &dyn Files) -> io::Result<()> {
        files.rename(RECORD, NEW_RECORD)?;
        files.rename(NEW_RECORD, RECORD)
    }
}
