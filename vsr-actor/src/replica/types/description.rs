//! The layouts that a group's data was written with, as stored in the `types` file and in backups, and as
//! sent to other replicas.

use crate::{StorageError, codec::Layout, storage::failed_at};
use serde::{Deserialize, Serialize};
use std::{
    fs,
    io::{self, Write},
    path::Path,
};
use vsr_core::checksum;

/// Begins format 2, followed by a checksum and MessagePack. The first byte is not UTF-8, so release `ba03735`
/// leaves the file alone.
const FORMAT_2: &[u8] = b"\xfftypes 2\n";

/// A type with a custom encoding has no layout.
#[derive(Clone, Debug, Default, Serialize, Deserialize)]
pub(crate) struct Description {
    pub(super) operation: Option<Layout>,
    pub(super) state: Option<Layout>,
}

impl Description {
    pub(crate) fn is_empty(&self) -> bool {
        self.operation.is_none() && self.state.is_none()
    }

    pub(crate) fn encode(&self) -> Vec<u8> {
        // Encoding these types into memory cannot fail.
        let body = rmp_serde::to_vec(self).unwrap_or_default();
        [FORMAT_2, &checksum(&body).to_le_bytes(), &body].concat()
    }

    /// Decodes format 1 or 2. The error completes the sentence "the description …".
    pub(crate) fn decode(bytes: &[u8]) -> Result<Self, &'static str> {
        const DAMAGED: &str = "is damaged";
        if let Some(rest) = bytes.strip_prefix(FORMAT_2) {
            let (sum, body) = rest.split_first_chunk().ok_or(DAMAGED)?;
            let body = Some(body).filter(|body| checksum(body).to_le_bytes() == *sum).ok_or(DAMAGED)?;
            let decoded: Self = rmp_serde::from_slice(body).map_err(|_| DAMAGED)?;
            let is_valid = decoded.operation.iter().chain(&decoded.state).all(Layout::is_well_formed);
            return if is_valid { Ok(decoded) } else { Err(DAMAGED) };
        }
        if bytes.starts_with(&FORMAT_2[..FORMAT_2.len() - 2]) {
            return Err("is damaged, or was written by a later version of this library");
        }
        let text = std::str::from_utf8(bytes).map_err(|_| DAMAGED)?;
        if !text.lines().all(|line| line.starts_with("Operation") || line.starts_with("State")) {
            return Err(DAMAGED);
        }
        Ok(Self {
            operation: Layout::from_format_1(text, "Operation"),
            state: Layout::from_format_1(text, "State"),
        })
    }

    /// Reads a `types` file. A missing file describes nothing.
    pub(crate) fn read(file: &Path) -> Result<Self, StorageError> {
        let bytes = match fs::read(file) {
            Err(error) if error.kind() == io::ErrorKind::NotFound => return Ok(Self::default()),
            read => read.map_err(|error| failed_at(&file.display(), "read", error))?,
        };
        Self::decode(&bytes).map_err(|problem| {
            let advice =
                "Copy it from another replica, or remove it if the state machine's types have not changed";
            StorageError::new(format!("{} {problem}. {advice}", file.display())).for_a_person()
        })
    }
}

/// Replaces a `types` file atomically and durably.
pub(super) fn write(file: &Path, bytes: &[u8]) -> Result<(), StorageError> {
    let write = || {
        let unfinished = file.with_extension("new");
        let mut options = fs::File::options();
        #[cfg(unix)]
        std::os::unix::fs::OpenOptionsExt::mode(&mut options, 0o600);
        let mut new = options.write(true).create(true).truncate(true).open(&unfinished)?;
        new.write_all(bytes)?;
        new.sync_all()?;
        fs::rename(unfinished, file)?;
        let directory = file.parent().filter(|it| !it.as_os_str().is_empty()).unwrap_or(Path::new("."));
        if cfg!(unix) { fs::File::open(directory)?.sync_all() } else { Ok(()) }
    };
    write().map_err(|error| failed_at(&file.display(), "write", error))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[cfg(unix)]
    #[test]
    fn an_error_of_the_file_system_has_advice() {
        let inside_a_file = Path::new("/dev/null/types");
        for error in [Description::read(inside_a_file).map(drop), write(inside_a_file, b"")] {
            let error = error.expect_err("the path is invalid");
            assert!(error.to_string().contains("/dev/null/types (check the path)"), "{error}");
            assert!(error.needs_a_person());
        }
    }
}
