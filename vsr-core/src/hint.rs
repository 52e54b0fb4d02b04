//! Keeps code apart that a plain write does not run: one operation, a log in memory, and nobody who listens.
//!
//! Such a write runs through more code than a processor's first cache holds, so its time depends on how closely that code lies together. Marked code
//! need not be rare: it costs a jump or a call more.

/// A plain write does not take the branch that calls this. `core::hint::cold_path` needs Rust 1.95.
#[cold]
#[inline]
pub(crate) fn unlikely() {}

/// The same for code that is long: it becomes a function of its own.
#[cold]
#[inline(never)]
pub(crate) fn seldom<T>(code: impl FnOnce() -> T) -> T {
    code()
}
