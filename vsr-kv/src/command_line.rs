//! The command line of `vsr-kv`: that of the server kit, with its own `dev` and `serve` and two more
//! commands.
//!
//! It is part of the library because futures are compiled in the crate that polls them. In the binary they
//! would be compiled a second time.

use crate::demo::{self, Demo};
use crate::dev::{self, Dev};
use crate::serve::{Options, RedisSettings, Serve};
use crate::{app, maelstrom, server};
use clap::Args;
use std::{path::PathBuf, process::ExitCode};
use vsr_actor::observe::prometheus;
use vsr_server::{
    Program, Settings,
    dev::{DevFlags, listen_for_all},
    process::{self, Level, StopSignal},
};

/// Parses the arguments of this process, runs the command, and returns the exit code.
pub fn run() -> ExitCode {
    let server = app::server().command("dev", dev).command("serve", serve);
    server.command("demo", demo).command("maelstrom", node).run()
}

/// Runs a group of three replicas in this process, for development.
#[derive(Args)]
struct DevCommand {
    /// The Redis port of the first replica; the other two use the next two ports. 0 picks free ports.
    #[arg(long, default_value_t = 6379, value_parser = clap::value_parser!(u16).range(0..=65533))]
    port: u16,
    /// Also serves `RemoteClient`s, at this port and the next two.
    #[arg(long, value_name = "PORT", value_parser = clap::value_parser!(u16).range(1..=65533))]
    client_port: Option<u16>,
    #[command(flatten)]
    flags: DevFlags,
}

fn dev(program: &Program, DevCommand { port, client_port, flags }: DevCommand) -> ExitCode {
    process::run(program, Level::WARN, async {
        let mut stop = StopSignal::new()?;
        let metrics = prometheus::record()?;
        let data = (!flags.memory).then_some(flags.data);
        let mut dev = Dev::start(port, data, dev::config(), server::Settings::default()).await?;
        if let Some(first) = client_port {
            dev.group.serve_clients(listen_for_all(first).await?)?;
        }
        dev.group.open_page(flags.admin_port, Some(metrics)).await?;
        tokio::select! {
            banner = dev.banner() => {
                println!("{}", banner?);
                stop.received().await?;
            }
            result = stop.received() => result?,
        }
        println!("\nShutting down.");
        Ok(dev.shutdown().await?)
    })
}

/// Runs one replica of a group, for production.
///
/// Each flag is also a key of the --config file, and an environment variable such as VSR_KV_CLUSTER_ID. In a
/// variable, commas separate the items of a list. The --tls flags apply to the Redis port too. Without
/// --admin-token-file, `backup` and `members` need the client password in REDISCLI_AUTH. The port for remote
/// clients is off unless --clients is given.
#[derive(Args)]
struct ServeCommand {
    #[command(flatten)]
    settings: Settings,
    #[command(flatten)]
    redis: RedisSettings,
}

fn serve(program: &Program, ServeCommand { settings, redis }: ServeCommand) -> ExitCode {
    match Options::new(settings, redis) {
        Ok(options) => process::serve(program, options.threads, |metrics| async {
            Ok(Serve::start(options, Some(metrics)).await?.running)
        }),
        Err(error) => process::fail(program, &error),
    }
}

/// Crashes primaries under load, then checks that no acknowledged write was lost.
#[derive(Args)]
struct DemoCommand {
    /// How long to run the load, in seconds.
    #[arg(long, default_value_t = 15, value_parser = clap::value_parser!(u64).range(1..=3600))]
    seconds: u64,
    /// The number of concurrent clients.
    #[arg(long, default_value_t = 64, value_parser = clap::value_parser!(u64).range(1..=512))]
    clients: u64,
}

fn demo(program: &Program, DemoCommand { seconds, clients }: DemoCommand) -> ExitCode {
    // The demo crashes primaries on purpose, and prints its own account of that.
    process::run(program, Level::ERROR, async {
        let has_passed = demo::run(Demo { seconds, clients }).await?;
        if has_passed { Ok(()) } else { Err("the demo's checks failed: see its report".into()) }
    })
}

/// Runs as a node of the Maelstrom test workbench, with JSON on standard input and output.
#[derive(Args)]
struct MaelstromCommand {
    /// How often the primary sends heartbeats.
    #[arg(long, default_value = "100ms")]
    heartbeat_interval: humantime::Duration,
    /// How long a backup replica waits for the primary before it starts a view change.
    #[arg(long, default_value = "500ms")]
    heartbeat_timeout: humantime::Duration,
    /// How long a request may take before its client gets an error.
    #[arg(long, default_value = "900ms")]
    deadline: humantime::Duration,
    /// The data directory, in which each node gets a subdirectory and keeps its data across restarts.
    /// Default: data is kept in memory only.
    #[arg(long, value_name = "DIR")]
    data: Option<PathBuf>,
}

/// Runs a Maelstrom node until standard input is closed.
fn node(program: &Program, flags: MaelstromCommand) -> ExitCode {
    let mut config = maelstrom::config();
    config.heartbeat_interval = flags.heartbeat_interval.into();
    config.heartbeat_timeout = flags.heartbeat_timeout.into();
    config.client.deadline = flags.deadline.into();
    process::run(program, Level::WARN, async {
        let input = tokio::io::BufReader::new(tokio::io::stdin());
        Ok(maelstrom::run(input, tokio::io::stdout(), config, flags.data).await?)
    })
}
