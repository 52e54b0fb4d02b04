//! Fuzzes the handshake and framing of the TCP transport.

#![no_main]

mod corpus;

// These modules are private to `vsr-replica`, so they are compiled here from their sources.
#[path = "../../../vsr-actor/replica/src/transport/tcp"]
#[expect(
    dead_code,
    unexpected_cfgs,
    reason = "the rest of the transport and its features are left out"
)]
mod tcp {
    mod frame;
    mod handshake;
    mod side;
    pub(crate) mod tests {
        pub(crate) mod streams;
    }
}

use tcp::tests::streams;
use vsr_fuzz::with_bounded_memory;

libfuzzer_sys::fuzz_target!(init: corpus::write("peers", streams::seeds()), |input: &[u8]| {
    with_bounded_memory(streams::check, input, 1);
});
