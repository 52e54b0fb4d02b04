//! Tests of `vsr-disk` without a replica.

mod phases;
mod store;
mod sweep;
mod two_writers;
