//! Limits how deeply values are nested, and provides the stack for that depth.
//!
//! serde recurses once per level. A debug build needs up to 8 KiB for each, so the 2 MiB of a tokio worker end long before the limit. A value
//! is therefore first processed with the limit [`SHALLOW`], and again on a large stack if it is deeper.

/// The deepest nesting of a named value. The MessagePack decoder of release `ba03735` reads 1023 levels.
pub(super) const NAMED_MAX: u32 = 1000;

/// The deepest nesting of an unnamed value.
pub(super) const UNNAMED_MAX: u32 = 4000;

/// The deepest nesting that is decoded, where every `Some` and newtype counts too.
pub(super) const READ_MAX: u32 = 8192;

/// The depth for which the caller's stack is enough.
pub(super) const SHALLOW: u32 = 32;

const TOO_DEEP: &str = "it is nested more than";

/// Runs `work` on a stack that is large enough for the limits. Only the pages that it touches take memory.
#[cold]
#[inline(never)]
pub(super) fn on_large_stack<T>(work: impl FnOnce() -> T) -> T {
    stacker::grow(96 << 20, work)
}

/// Returns whether a reason says that a limit was exceeded.
#[cold]
pub(super) fn is_too_deep(why: &str) -> bool {
    why.contains(TOO_DEEP)
}

#[cold]
pub(super) fn too_deep(limit: u32) -> String {
    format!(
        "{TOO_DEEP} {limit} levels deep, which is the limit. Keep the nodes in a `Vec` or a map, and link them by index"
    )
}

/// Appends `remedy` to a reason, unless the reason has its own.
pub(super) fn with_remedy(why: &str, remedy: &str) -> String {
    if is_too_deep(why) { why.to_owned() } else { format!("{why}. {remedy}") }
}
