//! The names that a log owns in its directory. Everything else there, such as `lost+found`, is never read, moved or removed.

use super::{marker, record_file, segment, snapshots, stage};

/// The layout of the state machine's types.
pub(super) const TYPES: &str = "types";

/// Returns whether a file belongs to the log. The lock file is not included, because it always stays in place.
pub(super) fn is_own_file(name: &str) -> bool {
    let replaced = name.strip_suffix(".new").unwrap_or(name);
    [record_file::NAME, TYPES].contains(&replaced)
        || name == marker::NAME
        || segment::number(name).is_some()
        || segment::is_spare(name)
        || snapshots::is_snapshot(name)
        || stage::is_stage(name)
}

/// Returns whether `text` is a hexadecimal number.
pub(super) fn is_hex(text: &str) -> bool {
    !text.is_empty() && text.bytes().all(|byte| byte.is_ascii_hexdigit())
}
