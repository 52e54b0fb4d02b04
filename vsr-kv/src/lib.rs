//! A replicated key-value server that speaks the Redis protocol, built on [`vsr_actor`] and [`vsr_server`].
#![deny(missing_docs)]

mod app;
pub mod backup;
mod command;
pub mod command_line;
pub mod demo;
pub mod dev;
pub mod group;
pub mod offline;
pub mod resp;
pub mod serve;
pub mod server;

pub use app::error_message;
#[expect(deprecated, reason = "programs written for earlier releases import it")]
pub use app::told;
pub use vsr_kv_maelstrom as maelstrom;
pub use vsr_kv_store as store;
pub use vsr_server::tls;
