//! Checks that the built-in storages pass the conformance suite, and that faulty storages fail it.

mod bad;
mod files;
mod memory;
