//! Sends log messages to standard error.

use super::log_queue::LogQueue;
use std::{
    io::{self, IsTerminal, Write},
    sync::{Arc, OnceLock},
    time::Duration,
};
use tracing::warn;
use tracing_subscriber::{
    filter::{LevelFilter, ParseError, Targets},
    fmt::writer::BoxMakeWriter,
    prelude::*,
};

/// How long an exit waits for a reader that has stalled.
const EXIT_PATIENCE: Duration = Duration::from_secs(5);

/// Only a process that serves has one.
static QUEUE: OnceLock<Arc<LogQueue>> = OnceLock::new();

/// For a command, whose log must keep its order with what it prints.
pub(super) fn log_to_stderr(level: LevelFilter) {
    log_to(BoxMakeWriter::new(io::stderr), level);
}

/// For a replica. [`end_log`] must precede the exit.
pub(super) fn log_through_queue(level: LevelFilter) -> io::Result<()> {
    let queue = LogQueue::start(unlocked_stderr()?)?;
    log_to(BoxMakeWriter::new(QUEUE.get_or_init(|| queue).clone()), level);
    Ok(())
}

/// Prints the waiting lines, and then this text.
pub(super) fn end_log(text: &str) {
    match QUEUE.get() {
        Some(queue) => queue.finish_with(text, EXIT_PATIENCE),
        None => eprint!("{text}"),
    }
}

/// Code that hangs within `eprintln!` keeps the lock of [`io::stderr`] forever.
#[cfg(unix)]
fn unlocked_stderr() -> io::Result<impl Write + Send> {
    std::os::fd::AsFd::as_fd(&io::stderr()).try_clone_to_owned().map(std::fs::File::from)
}

#[cfg(not(unix))]
fn unlocked_stderr() -> io::Result<impl Write + Send> {
    Ok(io::stderr())
}

/// Filters by `RUST_LOG`, or by `level` if that is unset or invalid.
fn log_to(writer: BoxMakeWriter, level: LevelFilter) {
    let asked = std::env::var("RUST_LOG").unwrap_or_default();
    let by_level = || Targets::new().with_default(level);
    let (events, refused) = match events_asked_for(&asked) {
        Ok(events) => (events.unwrap_or_else(by_level), None),
        Err(reason) => (by_level(), Some(reason)),
    };
    let colours = io::stderr().is_terminal();
    let lines = tracing_subscriber::fmt::layer().with_ansi(colours).with_writer(writer);
    // An application that has installed its own subscriber keeps it.
    let _ = tracing_subscriber::registry().with(lines.with_filter(events)).try_init();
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

#[cfg(test)]
mod tests {
    use super::events_asked_for;
    use tracing_subscriber::filter::LevelFilter;

    #[test]
    fn an_unsupported_log_filter_is_refused_rather_than_ignored() {
        let events = events_asked_for("info, vsr=debug,").unwrap().unwrap();
        assert!(events.would_enable("vsr::view", &tracing::Level::DEBUG));
        assert!(!events.would_enable("tokio", &tracing::Level::DEBUG));
        assert_eq!(events.default_level(), Some(LevelFilter::INFO));
        assert!(events_asked_for(" ").unwrap().is_none());
        assert!(events_asked_for("vsr[replica]=debug").unwrap_err().contains("spans"));
        assert!(events_asked_for("vsr=loud").unwrap_err().contains("level"));
    }
}
