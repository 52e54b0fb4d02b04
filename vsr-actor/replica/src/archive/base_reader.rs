//! Downloads a base part by part, and verifies it.

use super::{
    blocking,
    error::{ArchiveError, Result},
    names::{Base, Line, Point},
    objects::Archive,
    seal::unseal,
};
use crate::storage::BackupCheck;
use bytes::Bytes;
use vsr_core::Restored;

pub(super) struct BaseReader<'a> {
    archive: &'a Archive,
    line: Line,
    base: Base,
    check: BackupCheck,
    next_part: u32,
    read_bytes: u64,
}

/// A piece of a backup file.
pub(super) struct Part {
    pub(super) bytes: Bytes,
    /// Those of its bytes that belong to the state.
    pub(super) state: Bytes,
}

impl<'a> BaseReader<'a> {
    pub(super) fn new(archive: &'a Archive, line: Line, base: Base) -> Self {
        Self { archive, line, base, check: BackupCheck::default(), next_part: 0, read_bytes: 0 }
    }

    pub(super) async fn next(&mut self) -> Result<Option<Part>> {
        let Self { archive, line, base, .. } = *self;
        if self.next_part == base.parts {
            return Ok(None);
        }
        archive.keys.get(base.key)?;

        let name = base.part(line, self.next_part);
        let object = archive.get(&name, base.bytes.div_ceil(base.parts.into())).await?;

        let keys = archive.keys.clone();
        let mut check = std::mem::take(&mut self.check);
        let opened = blocking(move || {
            let bytes = unseal(&keys, base.key, &name, object)?;
            let state = check.feed(bytes.clone());
            let state = state.map_err(|fault| ArchiveError::damaged(&base.name(line), fault))?;
            Ok((check, Part { bytes, state }))
        });
        let (check, part) = opened.await?;

        self.check = check;
        self.next_part += 1;
        self.read_bytes += part.bytes.len() as u64;
        (archive.progress)("reading a base", self.read_bytes, base.bytes);
        Ok(Some(part))
    }

    /// Reads the remaining parts. Returns the backup, without the bytes of its state.
    pub(super) async fn finish(mut self) -> Result<Restored> {
        while self.next().await?.is_some() {}

        let damaged = |fault| ArchiveError::damaged(&self.base.name(self.line), fault);
        let check = self.check;
        let restored = blocking(|| check.finish()).await.map_err(damaged)?;

        let end = restored.snapshot.as_ref().map(|snapshot| Point::of_snapshot(snapshot.header()));
        if end != Some(self.base.end) {
            return Err(damaged("holds another operation than its name says".into()));
        }
        Ok(restored)
    }
}

/// Verifies the joined parts of a base.
///
/// # Errors
/// Says what is wrong with them.
pub fn check_backup(parts: impl IntoIterator<Item = Bytes>) -> Result<Restored, String> {
    let mut check = BackupCheck::default();
    for part in parts {
        check.feed(part)?;
    }
    check.finish()
}
