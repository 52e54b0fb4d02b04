//! Limits how deeply values are nested, and provides the stack for that depth.
//!
//! serde recurses once per level. A debug build needs up to 8 KiB for each, so the 2 MiB of a tokio worker end long before the limit.

/// The deepest nesting of an operation or a state. The MessagePack decoder of release `ba03735` reads 1023 levels.
pub(super) const WRITTEN_MAX: u32 = 1000;

/// The deepest nesting that is decoded, where every `Some` and newtype counts too. Earlier releases stored unnamed values of any depth.
pub(super) const READ_MAX: u32 = 8192;

/// Up to this depth the caller's stack is enough, so ordinary values pay for no check.
pub(super) const SHALLOW: u32 = 32;

const TOO_DEEP: &str = "it is nested more than";

/// Runs one level of a deep recursion, on a new stack segment if the present one is nearly full.
#[cold]
#[inline(never)]
pub(super) fn deep<T>(level: impl FnOnce() -> T) -> T {
    stacker::maybe_grow(256 << 10, 4 << 20, level)
}

/// Runs a decoder with room for levels that cannot be intercepted, as inside an `untagged` enum. Only the stack pages that it touches take memory.
pub(super) fn on_large_stack<T>(decode: impl FnOnce() -> T) -> T {
    stacker::grow(32 << 20, decode)
}

#[cold]
pub(super) fn too_deep(limit: u32) -> String {
    format!(
        "{TOO_DEEP} {limit} levels deep, which is the limit. Keep the nodes in a `Vec` or a map, and link them by index"
    )
}

/// Appends `remedy` to a reason, unless the reason has its own.
pub(super) fn with_remedy(why: &str, remedy: &str) -> String {
    if why.contains(TOO_DEEP) { why.to_owned() } else { format!("{why}. {remedy}") }
}
