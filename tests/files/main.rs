//! Fails the file operations of actors on disk in turn, and crashes at them.
//!
//! This is a binary of its own, because it replaces functions of glibc. By default it tries a sample of each kind of
//! operation. `cargo test --test slow_files -- --ignored` tries all, and runs the tests that need a large state.
#![cfg(all(target_os = "linux", target_env = "gnu", target_pointer_width = "64"))]

mod directories;
mod disk;
mod faults;
mod records;
mod replica;
