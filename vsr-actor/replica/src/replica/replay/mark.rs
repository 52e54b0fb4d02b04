//! The file `applied`, in which a replica notes what its state machine has computed so far.
//!
//! It is overwritten in place and never flushed, so it may be out of date or missing. It cannot be wrong,
//! because it names the log by its hash, and ends with a checksum.

use super::unordered::{DIGESTS_MAX, SinceSnapshot};
use crate::{
    StorageError,
    storage::{APPLIED_FILE, types_file::beside},
};
use serde::{Deserialize, Serialize};
use std::{
    fs,
    io::{self, Write},
    path::{Path, PathBuf},
};
use vsr_core::{Hash, OpNumber, checksum};

/// The name and the number of the format.
const MAGIC: &[u8] = b"vsr-applied\x01";

/// The file always has this size, so that a write needs no new space.
const BYTES: usize = 128;

#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub(crate) struct Mark {
    /// The last operation that was applied, and the hash of the log up to there.
    pub(crate) op: OpNumber,
    pub(crate) hash: Hash,
    pub(crate) digests: Digests,
    /// The `VERSION` of the binary, and the snapshot from which the first binary of that version started.
    pub(crate) binary: (u32, OpNumber),
    /// Earlier releases ignore the fields from here on, and write zeros.
    pub(crate) unordered: [Option<SinceSnapshot>; DIGESTS_MAX],
    /// Identifies the executable and the type of the state machine.
    pub(crate) program: [u8; 3],
}

#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub(crate) struct Digests {
    /// Identifies the encoding of the replies.
    pub(crate) schema: u32,
    pub(crate) replies: u64,
    pub(crate) state: Option<u128>,
}

impl Digests {
    /// Returns whether two runs agree, or `None` if they cannot be compared.
    pub(crate) fn agree(self, other: Self) -> Option<bool> {
        let replies = (self.schema == other.schema).then_some(self.replies == other.replies);
        let states = self.state.zip(other.state).map(|(one, other)| one == other);
        replies.into_iter().chain(states).reduce(|one, other| one && other)
    }
}

impl Mark {
    /// Returns the path of the file, which lies beside the description of the types.
    pub(crate) fn path(types_file: &Path) -> PathBuf {
        beside(types_file, APPLIED_FILE)
    }

    /// Returns `None` if the file is missing or incomplete, as it may be after a power loss.
    pub(crate) fn read(file: &Path) -> Result<Option<Self>, StorageError> {
        let bytes = match fs::read(file) {
            Err(error) if error.kind() == io::ErrorKind::NotFound => return Ok(None),
            read => read.map_err(|error| {
                StorageError::caused_by(format!("cannot read {}", file.display()), error)
            })?,
        };
        let whole = bytes
            .split_last_chunk()
            .filter(|(bytes, sum)| checksum(bytes) == u64::from_le_bytes(**sum));
        let encoded = whole.and_then(|(bytes, _)| bytes.strip_prefix(MAGIC));
        let decode =
            |bytes| bincode::serde::decode_from_slice(bytes, bincode::config::standard()).ok();
        Ok(encoded.and_then(decode).map(|(mark, _)| mark))
    }

    pub(crate) fn write(&self, file: &Path) -> io::Result<()> {
        let mut bytes = MAGIC.to_vec();
        bincode::serde::encode_into_std_write(self, &mut bytes, bincode::config::standard())
            .map_err(io::Error::other)?;
        bytes.resize(BYTES - 8, 0);
        bytes.extend_from_slice(&checksum(&bytes).to_le_bytes());
        let mut options = fs::File::options();
        #[cfg(unix)]
        std::os::unix::fs::OpenOptionsExt::mode(&mut options, 0o600);
        options.write(true).create(true).truncate(false).open(file)?.write_all(&bytes)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_file_of_format_1_is_read() {
        let file = concat!(env!("CARGO_MANIFEST_DIR"), "/tests/fixtures/applied_v1");
        let digests = Digests { schema: 3, replies: 4, state: Some(5) };
        let mark = Mark {
            op: OpNumber(1),
            hash: Hash(2),
            digests,
            binary: (6, OpNumber(7)),
            unordered: [None; DIGESTS_MAX],
            program: [0; 3],
        };
        assert_eq!(Mark::read(file.as_ref()).unwrap(), Some(mark));
    }

    #[test]
    fn the_largest_mark_fits_and_any_damage_makes_it_missing() {
        let directory = vsr_test_support::Directory::default();
        let file = directory.join("mark");
        let digests = Digests { schema: u32::MAX, replies: u64::MAX, state: Some(u128::MAX) };
        let last = OpNumber(u64::MAX);
        let unordered = [Some(SinceSnapshot { snapshot: u32::MAX, digest: u32::MAX }); DIGESTS_MAX];
        let mark = Mark {
            op: last,
            hash: Hash(u128::MAX),
            digests,
            binary: (u32::MAX, last),
            unordered,
            program: [u8::MAX; 3],
        };

        mark.write(&file).unwrap();
        assert_eq!(Mark::read(&file).unwrap(), Some(mark));

        let bytes = fs::read(&file).unwrap();
        for at in 0..BYTES {
            let mut flipped = bytes.clone();
            flipped[at] ^= 1;
            for damaged in [&flipped, &bytes[..at]] {
                fs::write(&file, damaged).unwrap();
                assert_eq!(Mark::read(&file).unwrap(), None, "byte {at}");
            }
        }
    }
}
