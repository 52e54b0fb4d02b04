//! Tells the compiler what an ordinary write does not do, so that it keeps that code apart.
//!
//! A lone write runs through more code than a processor's first cache holds, and waits for instructions more than for anything else.

/// The branch that calls this is not taken by an ordinary write. `core::hint::cold_path` needs Rust 1.95.
#[cold]
#[inline]
pub(crate) fn unlikely() {}

/// The same for code that is long: it becomes a function of its own.
#[cold]
#[inline(never)]
pub(crate) fn seldom<T>(code: impl FnOnce() -> T) -> T {
    code()
}
