//! Tests of `vsr-server`, with the example servers as real processes.
#![cfg(unix)]

mod actors;
mod admin_port;
mod auto_replace;
mod browser;
mod client_port;
mod commands;
mod data_directory;
mod guide;
mod handlers;
mod mistakes;
mod process;
mod settings;
#[path = "../../examples/server/shop/actors.rs"]
mod shop;
mod versions;
