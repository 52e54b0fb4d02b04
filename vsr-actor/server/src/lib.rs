//! Runs a [`StateMachine`](vsr_actor::StateMachine) as a service.
//!
//! [`Server`] gives a state machine a command line, settings from flags, the environment and a TOML file, a
//! port for remote clients, and an admin port with health checks, metrics and a live page.
//!
//! ```no_run,standalone_crate
//! # use vsr_actor::doc_example::Counter;
//! fn main() -> std::process::ExitCode {
//!     vsr_server::Server::new("counter", Counter::default).run()
//! }
//! ```
//!
//! The binary then has the commands `dev`, `serve`, `members`, `backup`, `verify`, `restore`, `inspect`,
//! `force` and `top`.
//!
//! - For durable actors, use [`Server::with_actors`], which adds `actors`, `dead-letters` and `effects`.
//! - To extend it, add [tasks](Server::task), [admin routes](Server::route), [commands](Server::command) and
//!   [panels](Server::panel).
//! - To keep your own `main`, flatten [`ReplicaFlags`] into your flags, and call [`Server::spawn`].
//! - The [`prelude`] has the items of all crates, so this is the only one that an application depends on.
//! - For a port with your own protocol, use [`Running::add_port`], with [`sockets`], [`tls`] and [`auth`].
#![deny(missing_docs)]

mod actors;
mod admin;
mod admin_client;
pub mod auth;
pub mod backup;
mod command_line;
mod demo;
pub mod dev;
mod embedded;
#[cfg(feature = "gateway")]
mod gateway;
mod group;
mod http;
mod live;
mod machine;
pub mod members;
pub mod offline;
pub mod prelude;
pub mod process;
mod program;
mod progress;
mod replica;
mod serve;
mod server;
pub mod settings;
pub mod sockets;
pub mod tls;
mod top;
mod versions;

pub use admin_client::{AdminClient, AdminError};
pub use embedded::{EmbeddedError, EmbeddedReplica, ReplicaFlags};
pub use program::Program;
pub use serve::{DirectoryError, NEEDS_A_PERSON, Running, ServeError};
pub use server::Server;
pub use settings::{Options, Settings};
pub use vsr_actor;
#[cfg(feature = "gateway")]
pub use vsr_gateway;
/// [`vsr_actor::actor`](macro@vsr_actor::actor), for a program that depends only on this crate.
pub use vsr_macros::server_actor as actor;
/// [`vsr_actor::workflow`](macro@vsr_actor::workflow), for a program that depends only on this crate.
pub use vsr_macros::server_workflow as workflow;
