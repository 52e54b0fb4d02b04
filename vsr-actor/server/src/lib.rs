//! Runs actors, workflows or a state machine as a service.
//!
//! You implement actors with [`#[actor]`](macro@actor) and workflows with [`#[workflow]`](macro@workflow), or one
//! [`StateMachine`](vsr_actor::StateMachine). [`Server`] adds a command line, settings from flags, the environment
//! and a TOML file, a port for remote clients, and an admin port with health checks, metrics and a live page.
//!
//! ```no_run,standalone_crate
//! # use vsr_actor::doc_example::Counter;
//! fn main() -> std::process::ExitCode {
//!     vsr_server::Server::new("counter", Counter::default).run()
//! }
//! ```
//!
//! The binary then has the commands `dev`, `serve`, `members`, `backup`, `verify`, `restore`, `archive`,
//! `inspect`, `force` and `top`.
//!
//! # Where to go
//!
//! | To | See |
//! |---|---|
//! | import what an application needs, with this as its only crate of the library | [`prelude`] |
//! | serve actors and workflows, with the commands that operate them | [`Server::with_actors`] |
//! | serve a state machine | [`Server::new`], or [`Server::with_callbacks`] for a [`VsrServer`](vsr_actor::VsrServer) |
//! | add tasks, admin routes, commands or panels | [`Server::task`], [`Server::route`], [`Server::command`], [`Server::panel`] |
//! | keep your own `main` | [`ReplicaFlags`], flattened into your flags, and [`Server::spawn`] |
//! | open a port with your own protocol | [`Running::add_port`], with [`sockets`], [`tls`] and [`auth`] |
//!
//! # Cargo features
//!
//! | Feature | Default | Enables |
//! |---|---|---|
//! | `buckets` | no | An [archive](settings::ArchiveSettings) in S3, Google Cloud Storage or Azure. One in a directory needs no feature. |
//! | `disk` | yes | The storage engine that keeps actors on disk. A program without actors can leave it out. |
//! | `gateway` | no | `Server::gateway`, an HTTP and JSON API for actors, and the re-export of `vsr_gateway`. |
//! | `opentelemetry` | no | Traces of calls, effects and workflows, which the server exports by OTLP as the variables `OTEL_*` say. |
#![deny(missing_docs)]
#![cfg_attr(docsrs, feature(doc_cfg))]

mod actors;
mod admin;
mod admin_client;
mod archive;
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
/// Requires the feature `gateway`.
#[cfg(feature = "gateway")]
pub use vsr_gateway;
/// [`vsr_actor::actor`](macro@vsr_actor::actor), for a program that depends only on this crate.
pub use vsr_macros::server_actor as actor;
/// [`vsr_actor::saga`](macro@vsr_actor::saga), for a program that depends only on this crate.
pub use vsr_macros::server_saga as saga;
/// [`vsr_actor::workflow`](macro@vsr_actor::workflow), for a program that depends only on this crate.
pub use vsr_macros::server_workflow as workflow;
