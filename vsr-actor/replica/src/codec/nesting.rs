//! Limits how deeply values are nested, and provides the stack for that depth.
//!
//! serde recurses once per level. A debug build needs up to 8 KiB for each, so the 2 MiB of a tokio worker
//! run out long before the limit. A value is therefore first processed with the limit [`SHALLOW`], and again
//! on a large stack if it is deeper.

use std::cell::Cell;

/// The deepest nesting of a named value. The MessagePack decoder of release `ba03735` reads 1023 levels.
pub(super) const NAMED_MAX: u32 = 1000;

/// The deepest nesting of an unnamed value.
pub(super) const UNNAMED_MAX: u32 = 4000;

/// The deepest nesting that is decoded, where every `Some` and newtype counts too.
pub(super) const READ_MAX: u32 = 8192;

/// The depth for which the caller's stack is enough.
const SHALLOW: u32 = 32;

const TOO_DEEP: &str = "it is nested more than";

/// The number of levels that a decoder may still enter.
#[derive(Clone, Copy)]
pub(super) struct DepthLimit<'a> {
    /// Includes one level for an innermost value without content, such as an empty list.
    levels: u32,
    /// An error alone would not show that the limit was exceeded, because a type may catch errors.
    exceeded: Option<&'a Cell<bool>>,
}

impl DepthLimit<'_> {
    /// The limit inside [`on_large_stack`].
    pub(super) const LARGE_STACK: Self = Self { levels: READ_MAX + 1, exceeded: None };

    /// Returns the limit for the next level.
    #[inline]
    pub(super) fn descend<E: serde::de::Error>(self) -> Result<Self, E> {
        match self.levels.checked_sub(1) {
            Some(levels) => Ok(Self { levels, ..self }),
            None => Err(self.error()),
        }
    }

    #[inline]
    pub(super) fn is_first_attempt(self) -> bool {
        self.exceeded.is_some()
    }

    /// Makes [`read_nested`] discard its first result.
    pub(super) fn ask_for_second_attempt(self) {
        self.exceeded.inspect(|exceeded| exceeded.set(true));
    }

    fn error<E: serde::de::Error>(self) -> E {
        self.ask_for_second_attempt();
        E::custom(too_deep(READ_MAX))
    }
}

/// Calls `read` on the current stack, and again on a large stack if the value is deep.
#[inline]
pub(super) fn read_nested<T>(read: impl Fn(DepthLimit<'_>) -> T) -> T {
    let exceeded = Cell::new(false);
    let value = read(DepthLimit { levels: SHALLOW + 1, exceeded: Some(&exceeded) });
    if exceeded.get() { on_large_stack(|| read(DepthLimit::LARGE_STACK)) } else { value }
}

/// Returns whether `read` succeeds within the depth that the current stack allows.
pub(super) fn is_shallow(read: impl FnOnce(DepthLimit<'_>) -> bool) -> bool {
    let exceeded = Cell::new(false);
    read(DepthLimit { levels: SHALLOW + 1, exceeded: Some(&exceeded) }) && !exceeded.get()
}

/// Calls `write` with the number of levels that the current stack allows, and a flag to set if the value is
/// deeper. In that case, calls it again on a large stack with `limit`.
#[inline]
pub(super) fn write_nested(
    limit: u32,
    into: &mut Vec<u8>,
    write: impl Fn(u32, &Cell<bool>, &mut Vec<u8>) -> Result<(), String>,
) -> Result<(), String> {
    let (before, exceeded) = (into.len(), Cell::new(false));
    let written = write(SHALLOW, &exceeded, into);
    if !exceeded.take() {
        return written;
    }
    into.truncate(before);
    let written = on_large_stack(|| write(limit, &exceeded, into));
    if exceeded.get() { Err(too_deep(limit)) } else { written }
}

/// Runs `work` on a stack that is large enough for the limits. Only the pages that it touches take memory.
pub(super) fn on_large_stack<T>(work: impl FnOnce() -> T) -> T {
    stacker::grow(96 << 20, work)
}

/// Runs `work` on a stack that is large enough to walk MessagePack of this size. A small value needs no system call.
pub fn with_stack_for<T>(bytes: usize, work: impl FnOnce() -> T) -> T {
    const LEVEL_BYTES: usize = 4 << 10;
    let has_room = stacker::remaining_stack()
        .is_some_and(|left| left / LEVEL_BYTES > bytes + SHALLOW as usize);
    if has_room { work() } else { on_large_stack(work) }
}

pub(super) fn too_deep(limit: u32) -> String {
    format!(
        "{TOO_DEEP} {limit} levels deep, which is the limit. Keep the nodes in a `Vec` or a map, and link them by index"
    )
}

/// Appends `remedy` to a reason, unless the reason has its own.
pub(super) fn with_remedy(why: &str, remedy: &str) -> String {
    if why.contains(TOO_DEEP) { why.to_owned() } else { format!("{why}. {remedy}") }
}
