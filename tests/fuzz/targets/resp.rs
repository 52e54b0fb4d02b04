//! Fuzzes the parser for the Redis protocol.

#![no_main]

mod corpus;

// Compiled from the sources, because the server's entry point is private, and an optimised build of all of
// `vsr-kv` takes minutes.
#[path = "../../../vsr-kv/src/resp"]
#[expect(dead_code, reason = "the rest of the server is left out")]
mod resp {
    mod inline;
    mod parser;
    pub(crate) mod properties;
}

use resp::properties::{check, input};
use vsr_fuzz::with_bounded_memory;
use vsr_kv_store as store;

const STREAMS: [&[u8]; 4] = [
    b"*3\r\n$3\r\nSET\r\n$1\r\nk\r\n$0\r\n\r\n*2\r\n$3\r\nGET\r\n$1\r\nk\r\n",
    b"PING\r\n\r\n*0\r\n*-1\r\nECHO 'a\\'b' \"\\x41\\n\"\n",
    b"*2\r\n$20\r\nlonger than allowed.\r\n$1\r\nk\r\nPING\r\n",
    b"*5\r\n$1\r\na\r\n$1\r\nb\r\n$1\r\nc\r\n$1\r\nd\r\n$1\r\ne\r\nPING\r\n",
];

libfuzzer_sys::fuzz_target!(init: corpus::write("resp", STREAMS.map(input).into()), |input: &[u8]| {
    with_bounded_memory(check, input, 1);
});
