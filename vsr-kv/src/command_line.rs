//! The command line of `vsr-kv`.
//!
//! It is part of the library because futures are compiled in the crate that polls them. In the binary they
//! would be compiled a second time.

mod signal;

use crate::backup;
use crate::cli_errors::{error_message, print};
use crate::demo::{self, Demo};
use crate::dev::{self, Dev, DevError};
use crate::maelstrom;
use crate::offline::{self, ForceFlags, OfflineError, Restore};
use crate::serve::{Flags, Options, Serve, ServeError};
use crate::server::Settings;
use crate::tls::ClientTls;
use crate::top;
use clap::{Parser, Subcommand};
use signal::StopSignal;
use std::{error::Error, io::IsTerminal, path::PathBuf, process::ExitCode};
use tokio::runtime::Runtime;
use tracing::{info, warn};
use tracing_subscriber::{
    filter::{LevelFilter, ParseError, Targets},
    prelude::*,
};
use vsr_actor::{Config, observe::prometheus};

/// A replicated key-value server that speaks the Redis protocol.
#[derive(Debug, Parser)]
#[command(name = "vsr-kv", version)]
struct Arguments {
    #[command(subcommand)]
    command: Command,
}

#[derive(Debug, Subcommand)]
enum Command {
    /// Runs a group of three replicas in this process, for development.
    Dev {
        /// The Redis port of the first replica; the other two use the next two ports. 0 picks free ports.
        #[arg(long, default_value_t = 6379, value_parser = clap::value_parser!(u16).range(0..=65533))]
        port: u16,
        /// The port of the live page. Default: 8400, or a free port if 8400 is in use.
        #[arg(long, value_name = "PORT")]
        admin_port: Option<u16>,
        /// The data directory. Each replica gets a subdirectory.
        #[arg(long, value_name = "DIR", default_value = "vsr-data")]
        data: PathBuf,
        /// Keeps the data in memory only. It is lost when the process exits.
        #[arg(long, conflicts_with = "data")]
        memory: bool,
    },
    /// Runs one replica of a group, for production.
    Serve(Box<ServeFlags>),
    /// Describes the data directory of a stopped replica, without changing it.
    Inspect {
        /// The data directory.
        #[arg(long, value_name = "DIR")]
        data: PathBuf,
    },
    /// Saves the state of a running group to a new file.
    ///
    /// The group keeps serving clients. If the replica requires an admin token, set VSR_ADMIN_TOKEN.
    /// Otherwise, if it requires a client password, set REDISCLI_AUTH.
    Backup {
        /// The file to create; `-` streams the backup to standard output.
        #[arg(long, value_name = "FILE")]
        to: PathBuf,
        /// The admin port of any replica. The replica must be on this machine, unless the port has TLS and a
        /// token.
        #[arg(long, value_name = "HOST:PORT", default_value = "127.0.0.1:8400")]
        admin: String,
        #[command(flatten)]
        tls: ClientTls,
    },
    /// Shows the replicas, throughput, latency and recent events of a running group.
    Top {
        /// The admin port of any replica. The primary has the most information about the others.
        #[arg(long, value_name = "HOST:PORT", default_value = "127.0.0.1:8400")]
        admin: String,
        #[command(flatten)]
        tls: ClientTls,
        /// Prints the current state once and exits.
        #[arg(long)]
        once: bool,
    },
    /// Checks a backup file and prints a summary of its contents.
    Verify {
        /// The backup; `-` reads it from standard input.
        file: PathBuf,
    },
    /// Creates a new group of one replica from a backup. The original group is not affected.
    Restore(Box<Restore>),
    /// Makes a surviving replica a group of one, after a majority is permanently lost.
    ///
    /// With --from, creates a new group from a snapshot or a copy of a data directory instead.
    Force(Box<ForceFlags>),
    /// Crashes primaries under load, then checks that no acknowledged write was lost.
    Demo {
        /// How long to run the load, in seconds.
        #[arg(long, default_value_t = 15, value_parser = clap::value_parser!(u64).range(1..=3600))]
        seconds: u64,
        /// The number of concurrent clients.
        #[arg(long, default_value_t = 64, value_parser = clap::value_parser!(u64).range(1..=512))]
        clients: u64,
    },
    /// Runs as a node of the Maelstrom test workbench, with JSON on standard input and output.
    Maelstrom {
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
    },
}

/// All flags of `vsr-kv serve`.
#[derive(Debug, clap::Args)]
struct ServeFlags {
    #[command(flatten)]
    flags: Flags,
    /// Exits with code 78 instead of founding a group on an empty directory. Recommended once the group
    /// exists: it stops a replica that has lost its disk from serving an empty store.
    #[arg(long)]
    no_new_group: bool,
    /// Refuses writes that grow the store once it is larger than this, such as 100mb or 4gb; 0 means no
    /// limit. Default: up to half of the memory available to the process.
    #[arg(long, value_name = "SIZE")]
    maxmemory: Option<crate::serve::ByteCount>,
}

/// The default port of the live page of `vsr-kv dev`.
const ADMIN_PORT: u16 = 8400;

/// Parses the arguments of this process, runs the command, and returns the exit code.
#[must_use]
pub fn run() -> ExitCode {
    let arguments = Arguments::parse();
    // The demo crashes primaries on purpose, and prints its own account of that.
    let level = match arguments.command {
        Command::Demo { .. } => LevelFilter::ERROR,
        Command::Serve(_) => LevelFilter::INFO,
        _ => LevelFilter::WARN,
    };
    log_to_stderr(level);
    let result = match arguments.command {
        Command::Serve(flags) => return serve(*flags),
        Command::Dev { port, admin_port, data, memory } => {
            on_all_processors(dev(port, admin_port, (!memory).then_some(data))).map(|()| true)
        }
        Command::Inspect { data } => offline::inspect(&data).map_err(Into::into).map(|found| {
            print(&found);
            true
        }),
        Command::Backup { to, admin, tls } => on_all_processors(fetch_backup(to, admin, tls)),
        Command::Top { admin, tls, once } => on_all_processors(async move {
            let mut stop = StopSignal::new()?;
            tokio::select! {
                ended = top::run(&admin, &tls, once) => ended?,
                stopped = stop.received() => stopped?,
            }
            Ok(true)
        }),
        Command::Verify { file } => backup::verify(&file).map_err(Into::into).map(|found| {
            print(&format!("{found}\n"));
            true
        }),
        Command::Restore(flags) => on_all_processors(async {
            print(&format!("{}\n", offline::restore(*flags).await?));
            Ok(true)
        }),
        Command::Force(flags) => on_all_processors(async {
            print(&format!("{}\n", flags.run().await?));
            Ok(true)
        }),
        Command::Maelstrom { heartbeat_interval, heartbeat_timeout, deadline, data } => {
            let mut config = maelstrom::config();
            config.heartbeat_interval = heartbeat_interval.into();
            config.heartbeat_timeout = heartbeat_timeout.into();
            config.client.deadline = deadline.into();
            on_all_processors(node(config, data))
        }
        Command::Demo { seconds, clients } => {
            on_all_processors(async move { demo::run(Demo { seconds, clients }).await.map_err(Into::into) })
        }
    };
    match result {
        Ok(true) => ExitCode::SUCCESS,
        Ok(false) => ExitCode::FAILURE,
        Err(error) => {
            eprintln!("error: {}", error_message(&*error));
            match error.downcast_ref() {
                Some(OfflineError::Options(_)) => ExitCode::from(2),
                _ => ExitCode::FAILURE,
            }
        }
    }
}

/// Logs to standard error, filtered by `RUST_LOG`, or by `level` if that is unset or invalid.
fn log_to_stderr(level: LevelFilter) {
    let asked = std::env::var("RUST_LOG").unwrap_or_default();
    let by_level = || Targets::new().with_default(level);
    let (events, refused) = match events_asked_for(&asked) {
        Ok(events) => (events.unwrap_or_else(by_level), None),
        Err(reason) => (by_level(), Some(reason)),
    };
    let colours = std::io::stderr().is_terminal();
    let lines = tracing_subscriber::fmt::layer().with_ansi(colours).with_writer(std::io::stderr);
    tracing_subscriber::registry().with(lines.with_filter(events)).init();
    if let Some(reason) = refused {
        warn!(%reason, RUST_LOG = %asked, "RUST_LOG is ignored: use targets and levels, such as info,vsr=debug");
    }
}

/// Parses a filter of targets and levels. Span and field filters are not supported, because they need a regex
/// library, which slows down the first build.
fn events_asked_for(text: &str) -> Result<Option<Targets>, String> {
    let parts: Vec<_> = text.split(',').map(str::trim).filter(|part| !part.is_empty()).collect();
    if parts.is_empty() {
        return Ok(None);
    }
    if text.contains('[') {
        return Err("filters on spans or fields are not supported".into());
    }
    parts.join(",").parse().map(Some).map_err(|error: ParseError| error.to_string())
}

/// Runs `work` on a multi-threaded runtime.
fn on_all_processors<T>(work: impl Future<Output = Result<T, Box<dyn Error>>>) -> Result<T, Box<dyn Error>> {
    complete(Runtime::new()?, work)
}

/// Runs `work`, then shuts the runtime down without waiting. A thread that is blocked on a DNS lookup or on
/// standard input must not keep the process alive.
fn complete<T>(runtime: Runtime, work: impl Future<Output = T>) -> T {
    let result = runtime.block_on(work);
    runtime.shutdown_background();
    result
}

async fn fetch_backup(to: PathBuf, admin: String, tls: ClientTls) -> Result<bool, Box<dyn Error>> {
    let variable = |name| std::env::var(name).ok().filter(|value| !value.is_empty());
    let secret = ["VSR_ADMIN_TOKEN", "REDISCLI_AUTH"].into_iter().find_map(variable);
    let mut stop = StopSignal::new()?;
    let summary = tokio::select! {
        fetched = backup::fetch_with(&admin, &tls, secret.as_deref(), &to) => fetched?,
        // Dropping the future removes the partial file.
        _ = stop.received() => return Err("interrupted by a signal: there is no backup".into()),
    };
    if backup::is_stream(&to) {
        eprintln!("{summary}");
    } else {
        print(&format!("{summary}\n"));
    }
    Ok(true)
}

async fn dev(port: u16, admin_port: Option<u16>, data: Option<PathBuf>) -> Result<(), Box<dyn Error>> {
    let mut stop = StopSignal::new()?;
    let metrics = prometheus::record()?;
    let mut dev = Dev::start(port, data, dev::config(), Settings::default()).await?;
    match (dev.open_page(admin_port.unwrap_or(ADMIN_PORT), Some(metrics.clone())).await, admin_port) {
        // The user did not choose this port, and another group may be using it.
        (Err(DevError::PortInUse { .. }), None) => dev.open_page(0, Some(metrics)).await?,
        (opened, _) => opened?,
    };
    tokio::select! {
        banner = dev.banner() => {
            println!("{}", banner?);
            stop.received().await?;
        }
        result = stop.received() => result?,
    }
    println!("\nShutting down.");
    Ok(dev.shutdown().await?)
}

/// Runs a replica until it fails or receives a stop signal.
fn serve(ServeFlags { flags, no_new_group, maxmemory }: ServeFlags) -> ExitCode {
    let served = flags.complete().map_err(ServeError::from).and_then(|mut options| {
        options.no_new_group |= no_new_group;
        options.maxmemory = maxmemory.map(|bytes| bytes.0).or(options.maxmemory);
        let runtime = options.runtime().map_err(ServeError::Threads)?;
        runtime.block_on(async {
            if let Err(error) = serve_until_signal(options).await {
                // Exits at once, because other threads may be waiting for a disk that hangs.
                std::process::exit(explain(&error).into());
            }
        });
        // As in `complete`.
        runtime.shutdown_background();
        Ok(())
    });
    served.map_or_else(|error| explain(&error).into(), |()| ExitCode::SUCCESS)
}

/// Prints why the replica stopped, and returns the exit code.
fn explain(error: &ServeError) -> u8 {
    eprintln!("error: {}", error_message(error));
    if let Some(advice) = error.advice() {
        eprintln!("{advice}");
    }
    error.code()
}

async fn serve_until_signal(options: Options) -> Result<(), ServeError> {
    let mut stop = StopSignal::new()?;
    #[cfg(unix)]
    let _hangups = signal::ignore_hangups()?;
    let serve = tokio::select! {
        started = Serve::start(options, Some(prometheus::record()?)) => started?,
        signal = stop.received() => return Ok(signal?),
    };
    print(&format!("{}\n", serve.banner()));
    tokio::select! {
        error = serve.failed() => return Err(error),
        signal = stop.received() => signal?,
    }
    info!("shutting down: refusing new connections, finishing requests, and handing over if primary");
    tokio::select! {
        ended = serve.shutdown() => ended?,
        signal = stop.received() => {
            signal?;
            warn!("received a second signal: exiting immediately");
            // Returning would wait for the graceful shutdown that the first signal started.
            std::process::exit(1);
        }
    }
    info!("shutdown complete");
    Ok(())
}

/// Runs a Maelstrom node until standard input is closed.
async fn node(config: Config, data: Option<PathBuf>) -> Result<bool, Box<dyn Error>> {
    let input = tokio::io::BufReader::new(tokio::io::stdin());
    maelstrom::run(input, tokio::io::stdout(), config, data).await?;
    Ok(true)
}

#[cfg(test)]
mod tests {
    use super::events_asked_for;
    use tracing_subscriber::filter::LevelFilter;

    #[test]
    fn what_cannot_be_chosen_is_refused_not_passed_over() {
        let events = events_asked_for("info, vsr=debug,").unwrap().unwrap();
        assert!(events.would_enable("vsr::view", &tracing::Level::DEBUG));
        assert!(!events.would_enable("tokio", &tracing::Level::DEBUG));
        assert_eq!(events.default_level(), Some(LevelFilter::INFO));
        assert!(events_asked_for(" ").unwrap().is_none());
        assert!(events_asked_for("vsr[replica]=debug").unwrap_err().contains("spans"));
        assert!(events_asked_for("vsr=loud").unwrap_err().contains("level"));
    }
}
