//! Fuzzes the parser for data directories.

#![no_main]

mod corpus;

use vsr_fuzz::{directory, with_bounded_memory};

libfuzzer_sys::fuzz_target!(init: corpus::write("directory", directory::seeds()), |input: &[u8]| {
    with_bounded_memory(directory::check, input, directory::PASSES);
});
