//! Tests of `vsr-server`, with the example servers as real processes.
#![cfg(unix)]

#[path = "../../../guide/account.rs"]
#[expect(unreachable_pub, reason = "the reader of the guide types `pub`")]
mod account;
mod actors;
mod admin_port;
mod archive;
mod auto_replace;
mod browser;
mod client_port;
mod commands;
mod data;
mod data_directory;
mod guide;
mod handlers;
mod mistakes;
mod payments;
mod process;
mod restoring;
mod settings;
mod shell;
#[path = "../../shop/actors.rs"]
mod shop;
mod versions;
