//! The names of the files that a log owns in its directory. Everything else there, such as `lost+found`, is
//! never read, moved or removed.

use super::format::SnapshotName;
use crate::storage::{APPLIED_FILE, RUNNING_FILE, SERVED_FILE};
use vsr_core::OpNumber;

/// The replica's durable metadata.
pub(super) const RECORD: &str = "record";

/// The record file before its first write. It already has its full size, so that a full disk is noticed
/// before the replica promises anything.
pub(super) const NEW_RECORD: &str = "record.new";

/// The layout of the state machine's types.
pub(super) const TYPES: &str = "types";

/// The directory with the engines of actors on disk.
pub(super) const ACTOR_RECORDS: &str = "actor-records";

/// Exists while the log may hold writes that were not flushed.
pub(super) const UNFLUSHED: &str = "unflushed";

/// Exists while the bytes after the end of the log are being erased. If the process dies meanwhile, the zeros
/// may be only in the page cache, so the next process erases them again.
pub(super) const ERASING: &str = "spare-erasing";

const SEGMENT_PREFIX: &str = "log-";
const SPARE_PREFIX: &str = "spare-";
const SNAPSHOT_PREFIX: &str = "snapshot-";
const STAGE_PREFIX: &str = "stage-";

/// Returns whether a file belongs to the log. The lock file is not included, because it is never moved.
pub(super) fn is_own_file(name: &str) -> bool {
    let replaced = name.strip_suffix(".new").unwrap_or(name);
    [RECORD, TYPES].contains(&replaced)
        || [UNFLUSHED, APPLIED_FILE, RUNNING_FILE, SERVED_FILE, ACTOR_RECORDS].contains(&name)
        || segment_number(name).is_some()
        || is_spare(name)
        || is_snapshot(name)
        || is_stage(name)
}

pub(super) fn segment(number: u64) -> String {
    format!("{SEGMENT_PREFIX}{number:016x}")
}

pub(super) fn segment_number(name: &str) -> Option<u64> {
    let digits = name.strip_prefix(SEGMENT_PREFIX).filter(|digits| digits.len() == 16)?;
    u64::from_str_radix(digits, 16).ok()
}

/// Returns the name that a segment has while it is being prepared.
pub(super) fn spare(number: u64) -> String {
    format!("{SPARE_PREFIX}{number:016x}")
}

/// Returns whether the file is an unfinished segment.
pub(super) fn is_spare(name: &str) -> bool {
    name == ERASING
        || name
            .strip_prefix(SPARE_PREFIX)
            .is_some_and(|number| number.len() == 16 && is_hex(number))
}

pub(super) fn snapshot(snapshot: SnapshotName) -> String {
    format!("{SNAPSHOT_PREFIX}{:016x}-{:032x}", snapshot.op.0, snapshot.digest)
}

pub(super) fn parse_snapshot(name: &str) -> Option<SnapshotName> {
    let (op, digest) = name.strip_prefix(SNAPSHOT_PREFIX)?.split_once('-')?;
    if (op.len(), digest.len()) != (16, 32) {
        return None;
    }
    let op = OpNumber(u64::from_str_radix(op, 16).ok()?);
    Some(SnapshotName { op, digest: u128::from_str_radix(digest, 16).ok()? })
}

pub(super) fn is_snapshot(name: &str) -> bool {
    parse_snapshot(name).is_some()
}

/// Returns the prefix of the temporary files that one run of the log creates.
pub(super) fn stage_prefix(run: u64) -> String {
    format!("{STAGE_PREFIX}{run:016x}")
}

/// Returns whether the file is a temporary one.
pub(super) fn is_stage(name: &str) -> bool {
    // A server writes the backups that it hands out to `stage-backup-<n>`, so that a start removes them.
    name.strip_prefix(STAGE_PREFIX)
        .is_some_and(|rest| is_hex(rest.strip_prefix("backup-").unwrap_or(rest)))
}

fn is_hex(text: &str) -> bool {
    !text.is_empty() && text.bytes().all(|byte| byte.is_ascii_hexdigit())
}
