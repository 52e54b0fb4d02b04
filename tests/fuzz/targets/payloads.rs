//! Fuzzes the parser for operation and state payloads.

#![no_main]

mod corpus;

use vsr_fuzz::{payloads, with_bounded_memory};

libfuzzer_sys::fuzz_target!(init: corpus::write("payloads", payloads::seeds()), |input: &[u8]| {
    with_bounded_memory(payloads::check, input, 1);
});
