//! Fuzzes the parser for protocol messages.

#![no_main]

mod corpus;

use vsr_fuzz::{messages, with_bounded_memory};

libfuzzer_sys::fuzz_target!(init: corpus::write("messages", messages::seeds()), |input: &[u8]| {
    with_bounded_memory(messages::check, input, 1);
});
