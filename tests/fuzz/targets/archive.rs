//! Fuzzes the parsers for the names and objects of an archive, and for its key file.

#![no_main]

mod corpus;

use vsr_fuzz::{archive, with_bounded_memory};

libfuzzer_sys::fuzz_target!(init: corpus::write("archive", archive::seeds()), |input: &[u8]| {
    with_bounded_memory(archive::check, input, 1);
});
