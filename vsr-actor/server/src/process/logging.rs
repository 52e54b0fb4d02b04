//! Installs the subscriber of the process, which sends log messages to standard error.

use super::{
    log_format::{EscapedFields, Lines},
    log_queue::LogQueue,
    traces,
};
use crate::{Program, auth::RECORD_TARGET};
use std::{
    io::{self, IsTerminal, Write},
    sync::{Arc, OnceLock},
    time::Duration,
};
use tracing::{Metadata, warn};
use tracing_subscriber::{
    Registry,
    filter::{LevelFilter, ParseError, Targets, filter_fn},
    fmt::writer::BoxMakeWriter,
    layer::Filter,
    prelude::*,
};
use vsr_actor::actors::spans;

/// How long an exit waits for a reader that has stalled.
const EXIT_PATIENCE: Duration = Duration::from_secs(5);

/// Only a process that serves has one.
static QUEUE: OnceLock<Arc<LogQueue>> = OnceLock::new();

/// For a command, whose log must keep its order with what it prints.
pub(super) fn log_to_stderr(program: &Program, level: LevelFilter) {
    log_to(program, BoxMakeWriter::new(io::stderr), level);
}

/// For a replica. [`end_log`] must precede the exit.
pub(super) fn log_through_queue(program: &Program, level: LevelFilter) -> io::Result<()> {
    let queue = LogQueue::start(unlocked_stderr()?)?;
    log_to(program, BoxMakeWriter::new(QUEUE.get_or_init(|| queue).clone()), level);
    Ok(())
}

/// Exports the waiting spans, and prints the waiting lines and then this text.
pub(super) fn end_log(text: &str) {
    traces::finish();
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
fn log_to(program: &Program, writer: BoxMakeWriter, level: LevelFilter) {
    let asked = std::env::var("RUST_LOG").unwrap_or_default();
    let by_level = || Targets::new().with_default(level);
    let (events, refused) = match events_asked_for(&asked) {
        Ok(events) => (events.unwrap_or_else(by_level), None),
        Err(reason) => (by_level(), Some(reason)),
    };

    // A level that is meant for the noise must not end the record of the operators' changes.
    let is_named = events.iter().any(|(target, _)| target == RECORD_TARGET);
    let events =
        if is_named { events } else { events.with_target(RECORD_TARGET, LevelFilter::INFO) };

    let colours = io::stderr().is_terminal();
    let lines = tracing_subscriber::fmt::layer()
        .with_ansi(colours)
        .fmt_fields(EscapedFields)
        .event_format(Lines::new(colours))
        .with_writer(writer)
        .with_filter(with_context(events));
    traces::install(program, tracing_subscriber::registry().with(lines));

    if let Some(reason) = refused {
        warn!(%reason, RUST_LOG = %asked, "RUST_LOG is ignored: use targets and levels, such as info,vsr=debug");
    }
}

/// Adds the spans that give a line its context, whatever the level. [`Lines`] gets that of a handler without its span.
fn with_context(events: Targets) -> impl Filter<Registry> {
    let level_max = Filter::<Registry>::max_level_hint(&events).unwrap_or(LevelFilter::TRACE);
    let is_logged = move |metadata: &Metadata<'_>| match metadata.target() {
        spans::WORK => true,
        spans::CALLS | spans::HANDLERS => false,
        // It warns of every batch that fails. The exporter reports an outage once.
        "opentelemetry-otlp" if metadata.name().starts_with("Export.") => false,
        target => events.would_enable(target, metadata.level()),
    };
    filter_fn(is_logged).with_max_level_hint(level_max.max(LevelFilter::INFO))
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
