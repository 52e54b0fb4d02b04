//! A replicated key-value server that speaks the Redis protocol, built on [`vsr_actor`].
#![deny(missing_docs)]

mod admin_client;
pub mod backup;
mod cli_errors;
mod command;
pub mod command_line;
pub mod demo;
pub mod dev;
pub mod group;
mod http;
mod live;
pub mod offline;
pub mod resp;
pub mod serve;
pub mod server;
mod sockets;
pub mod tls;
mod top;

pub use cli_errors::error_message;
#[expect(deprecated, reason = "programs written for earlier releases import it")]
pub use cli_errors::told;
pub use vsr_kv_maelstrom as maelstrom;
pub use vsr_kv_store as store;
