//! The command line. It is part of the library because futures are compiled where they are polled: once here, not again in the program.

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
    /// Runs three replicas in this process, each behind a port of its own.
    Dev {
        /// Port of the first replica; the others take the two after it. 0: any free ports.
        #[arg(long, default_value_t = 6379, value_parser = clap::value_parser!(u16).range(0..=65533))]
        port: u16,
        /// Port of the page that shows the group in a browser; 8400, or any free port if that is taken.
        #[arg(long, value_name = "PORT")]
        admin_port: Option<u16>,
        /// Where the replicas keep everything, each in a directory of its own.
        #[arg(long, value_name = "DIR", default_value = "vsr-data")]
        data: PathBuf,
        /// Keep everything in memory instead: it is gone when the program ends.
        #[arg(long, conflicts_with = "data")]
        memory: bool,
    },
    /// Runs one replica of a group whose others are other processes, on other machines usually.
    Serve(Box<ServeFlags>),
    /// Shows what is in the directory of a replica that is stopped. Changes nothing.
    Inspect {
        /// The directory.
        #[arg(long, value_name = "DIR")]
        data: PathBuf,
    },
    /// Writes the state of a running group into a new file, while clients go on. If the admin port needs a token, that is taken from
    /// VSR_ADMIN_TOKEN; if clients need a password, from REDISCLI_AUTH.
    Backup {
        /// The file; `-` streams the backup to standard output.
        #[arg(long, value_name = "FILE")]
        to: PathBuf,
        /// The admin port of a replica, any of the group: on this machine, unless it has TLS and a token.
        #[arg(long, value_name = "HOST:PORT", default_value = "127.0.0.1:8400")]
        admin: String,
        #[command(flatten)]
        tls: ClientTls,
    },
    /// Shows a running group in the terminal: what each replica does, throughput, and the last events.
    Top {
        /// The admin port of a replica, any of the group. The primary knows most of the others.
        #[arg(long, value_name = "HOST:PORT", default_value = "127.0.0.1:8400")]
        admin: String,
        #[command(flatten)]
        tls: ClientTls,
        /// Shows it once, as it is now, and ends.
        #[arg(long)]
        once: bool,
    },
    /// Reads all of a backup, and says what is in it.
    Verify {
        /// The backup; `-` reads it from standard input.
        file: PathBuf,
    },
    /// Creates a new group of one replica from a backup. The original group is not affected.
    Restore(Box<Restore>),
    /// Makes a replica a group of its own, when a majority of its group is lost for ever; or begins a new group with a copy.
    Force(Box<ForceFlags>),
    /// Shows that nothing is lost: clients write and read while primaries die, then everything is checked.
    Demo {
        /// How long the clients work.
        #[arg(long, default_value_t = 15, value_parser = clap::value_parser!(u64).range(1..=3600))]
        seconds: u64,
        /// How many clients there are.
        #[arg(long, default_value_t = 64, value_parser = clap::value_parser!(u64).range(1..=512))]
        clients: u64,
    },
    /// Is a node of Maelstrom, the workbench for distributed systems: lines of JSON on standard input and output.
    Maelstrom {
        /// How often the primary speaks.
        #[arg(long, default_value = "100ms")]
        heartbeat_interval: humantime::Duration,
        /// How long a backup waits for its primary before it votes for another.
        #[arg(long, default_value = "500ms")]
        heartbeat_timeout: humantime::Duration,
        /// How long a request may take before its client gets an error.
        #[arg(long, default_value = "900ms")]
        deadline: humantime::Duration,
        /// Keep everything in this directory, each node in one of its own there: a node that is started again goes on. In memory if
        /// absent.
        #[arg(long, value_name = "DIR")]
        data: Option<PathBuf>,
    },
}

/// All flags of `vsr-kv serve`.
#[derive(Debug, clap::Args)]
struct ServeFlags {
    #[command(flatten)]
    flags: Flags,
    /// Exits with code 78 instead of founding a group on an empty directory. Recommended once the group exists: it stops a replica that has
    /// lost its disk from serving an empty store.
    #[arg(long)]
    no_new_group: bool,
    /// Refuses writes that grow the store once it is larger than this, such as 100mb or 4gb; 0 means no limit. Default: up to half of the
    /// memory available to the process.
    #[arg(long, value_name = "SIZE")]
    maxmemory: Option<crate::serve::ByteCount>,
}

/// Where people look at a group.
const ADMIN_PORT: u16 = 8400;

/// Does what the arguments of this process say, and returns with what it is to end.
#[must_use]
pub fn run() -> ExitCode {
    let arguments = Arguments::parse();
    // In a demonstration primaries die on purpose, and what happens is told anyway.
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

/// Events go to standard error: those of `level`, or those that `RUST_LOG` asks for.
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
        warn!(%reason, RUST_LOG = %asked, "RUST_LOG is not followed: write targets and levels, as in info,vsr=debug");
    }
}

/// By target and level alone: filters by span and field bring a library of regular expressions, and the first build takes longer.
fn events_asked_for(text: &str) -> Result<Option<Targets>, String> {
    let parts: Vec<_> = text.split(',').map(str::trim).filter(|part| !part.is_empty()).collect();
    if parts.is_empty() {
        return Ok(None);
    }
    if text.contains('[') {
        return Err("it names spans or fields".into());
    }
    parts.join(",").parse().map(Some).map_err(|error: ParseError| error.to_string())
}

/// For several replicas in one process, and for what only tries out.
fn on_all_processors<T>(work: impl Future<Output = Result<T, Box<dyn Error>>>) -> Result<T, Box<dyn Error>> {
    complete(Runtime::new()?, work)
}

/// What is to be waited for, `work` waits for. A thread that still waits for something else, as for a name or for the next line of the
/// input, does not keep the process.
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
        // Nobody has asked for this port: another group may run.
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

/// Says why a replica ends. With which code.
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
    info!(
        "told to end: no more connections are taken, what is under way is answered, another replica takes over"
    );
    tokio::select! {
        ended = serve.shutdown() => ended?,
        signal = stop.received() => {
            signal?;
            warn!("told to end again: ending at once");
            // Not by returning: that would wait for what the first order has begun.
            std::process::exit(1);
        }
    }
    info!("ended in order");
    Ok(())
}

/// A node of Maelstrom, until its input ends.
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
