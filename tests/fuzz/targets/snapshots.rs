//! Fuzzes the parser for snapshot and backup files.

#![no_main]

mod corpus;

use vsr_fuzz::{snapshots, with_bounded_memory};

libfuzzer_sys::fuzz_target!(init: corpus::write("snapshots", snapshots::seeds()), |input: &[u8]| {
    with_bounded_memory(snapshots::check, input, 1);
});
