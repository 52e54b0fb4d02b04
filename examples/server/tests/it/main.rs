//! Tests of `vsr-server`, with the example servers as real processes.
#![cfg(unix)]

mod admin_port;
mod auto_replace;
mod commands;
mod process;
mod settings;
