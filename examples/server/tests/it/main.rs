//! Tests of `vsr-server`, with the example servers as real processes.
#![cfg(unix)]

mod admin_port;
mod auto_replace;
mod client_port;
mod commands;
mod guide;
mod mistakes;
mod process;
mod settings;
