//! The format of a test input, and the limit on the memory used to parse it.

use stats_alloc::{INSTRUMENTED_SYSTEM, Region, StatsAlloc};
use std::alloc::System;

#[global_allocator]
static ALLOCATOR: &StatsAlloc<System> = &INSTRUMENTED_SYSTEM;

/// Separates the parts of an input. A check computes lengths and checksums from the parts, so a mutation can
/// insert bytes and still reach the parser.
const SEPARATOR: &[u8] = b"\n--\n";

/// Serde reserves up to 1 MiB for a sequence before it reads an element, and sequences are nested.
const ALLOCATED_BYTES_BASE: usize = 4 << 20;

/// Includes the copies that a check makes, and elements of one byte that are large in memory.
const ALLOCATED_BYTES_PER_BYTE: usize = 1024;

/// Builds an input from its parts.
pub(crate) fn join(parts: &[&[u8]]) -> Vec<u8> {
    parts.join(SEPARATOR)
}

/// Removes the first part from `input` and returns it. Missing parts are empty.
pub(crate) fn take_part<'a>(input: &mut &'a [u8]) -> &'a [u8] {
    let end = input.windows(SEPARATOR.len()).position(|it| it == SEPARATOR).unwrap_or(input.len());
    let (part, rest) = input.split_at(end);
    *input = rest.get(SEPARATOR.len()..).unwrap_or_default();
    part
}

/// Runs `check`, and panics if the process allocates more meanwhile than the size of `input` justifies.
/// `passes` is the number of times that the check parses the input.
pub fn with_bounded_memory(check: fn(&[u8]) -> bool, input: &[u8], passes: usize) -> bool {
    let region = Region::new(ALLOCATOR);
    let accepted = check(input);
    let (allocated, len) = (region.change().bytes_allocated, input.len());
    assert!(
        allocated <= ALLOCATED_BYTES_BASE * passes + ALLOCATED_BYTES_PER_BYTE * len,
        "{allocated} bytes were allocated for an input of {len} bytes"
    );
    accepted
}
