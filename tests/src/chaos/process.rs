//! The hidden commands with which `chaos` starts this binary as a replica or a client.

use super::{
    actors, failed,
    remote::{client, server},
};
use std::process::ExitCode;

/// The processes that `chaos --remote` and `chaos --actors` start.
#[derive(Debug, clap::Subcommand)]
pub(crate) enum Process {
    #[command(name = "chaos-replica", hide = true)]
    Replica(Box<server::Arguments>),
    #[command(name = "chaos-client", hide = true)]
    Client(client::Arguments),
    #[command(name = "chaos-actors", hide = true)]
    Actors(Box<actors::server::Arguments>),
}

impl Process {
    pub(crate) fn run(self) -> ExitCode {
        let threads = match &self {
            Self::Replica(arguments) => arguments.host.threads,
            Self::Actors(arguments) => arguments.host.threads,
            Self::Client(_) => 2,
        };
        let runtime = tokio::runtime::Builder::new_multi_thread()
            .worker_threads(threads)
            .enable_all()
            .build();
        let result = runtime.map_err(Into::into).and_then(|runtime| match self {
            Self::Replica(arguments) => runtime.block_on(arguments.run()),
            Self::Client(arguments) => runtime.block_on(arguments.run()),
            Self::Actors(arguments) => runtime.block_on(arguments.run()),
        });
        result.map_or_else(|error| failed(&*error), |()| ExitCode::SUCCESS)
    }
}
