//! Verifies the bytes of a backup file as they pass, without storing its state.

use super::{
    format::{DESCRIBED_BACKUP_VERSION, HeaderError, SECTOR},
    inspection::restored_from,
    snapshots::Header,
};
use bytes::Bytes;
use std::sync::Arc;
use vsr_core::{Blob, BlobError, Restored, Snapshot, State, StateDigest, checksum};

/// Its errors complete a sentence that begins with the name of the backup.
#[derive(Default)]
pub(crate) struct BackupCheck {
    sector: Vec<u8>,
    header: Option<Header>,
    digest: StateDigest,
    state_bytes: u64,
    /// The protocol's part and the types.
    trailer: Vec<u8>,
}

const DAMAGED: &str = "does not match its checksums";

impl BackupCheck {
    /// Takes the next bytes, and returns those that belong to the state.
    pub(crate) fn feed(&mut self, mut bytes: Bytes) -> Result<Bytes, String> {
        let missing = SECTOR - self.sector.len();
        self.sector.extend(bytes.split_to(missing.min(bytes.len())));
        if self.header.is_none() && self.sector.len() == SECTOR {
            self.header = Some(decode(&self.sector)?);
        }
        let Some(header) = &self.header else { return Ok(bytes) };

        let missing = header.snapshot.state_bytes - self.state_bytes;
        let state = bytes.split_to(missing.min(bytes.len() as u64) as usize);
        self.digest.update(&state);
        self.state_bytes += state.len() as u64;

        if (self.trailer.len() + bytes.len()) as u64 > trailer_bytes(header) {
            return Err("is longer than its header says".into());
        }
        self.trailer.extend(bytes);
        Ok(state)
    }

    /// Returns the backup, whose state cannot be read again.
    pub(crate) fn finish(mut self) -> Result<Restored, String> {
        let is_complete = |header: &Header| {
            self.state_bytes == header.snapshot.state_bytes
                && self.trailer.len() as u64 == trailer_bytes(header)
        };
        let header = self.header.take().filter(is_complete).ok_or("is truncated")?;

        self.trailer.truncate(header.snapshot.protocol_bytes as usize);
        if self.digest.finish() != header.state_digest
            || checksum(&self.trailer) != header.protocol_sum
        {
            return Err(DAMAGED.into());
        }

        let state = State::new(Arc::new(Passed(self.state_bytes)), header.state_digest);
        let snapshot = Snapshot::assemble(header.snapshot, self.trailer.into(), state);
        Ok(restored_from(header.identity, snapshot.ok_or(DAMAGED)?))
    }
}

fn decode(sector: &[u8]) -> Result<Header, String> {
    Header::decode(sector, DESCRIBED_BACKUP_VERSION).map_err(|error| match error {
        HeaderError::Version(found) => format!("has the later format version {found}"),
        HeaderError::Damaged => "has no valid header".into(),
    })
}

fn trailer_bytes(header: &Header) -> u64 {
    header.snapshot.protocol_bytes.saturating_add(header.types_bytes)
}

/// A state of this length, which was not kept.
#[derive(Debug)]
struct Passed(u64);

impl Blob for Passed {
    fn len(&self) -> u64 {
        self.0
    }

    fn read(&self, _offset: u64, _bytes_max: usize) -> Result<Bytes, BlobError> {
        Err(BlobError::new("this state was verified, but not kept"))
    }
}
