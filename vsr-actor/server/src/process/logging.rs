//! Sends log messages to standard error.

use std::io::IsTerminal;
use tracing::warn;
use tracing_subscriber::{
    filter::{LevelFilter, ParseError, Targets},
    prelude::*,
};

/// Logs to standard error, filtered by `RUST_LOG`, or by `level` if that is unset or invalid.
pub(super) fn log_to_stderr(level: LevelFilter) {
    let asked = std::env::var("RUST_LOG").unwrap_or_default();
    let by_level = || Targets::new().with_default(level);
    let (events, refused) = match events_asked_for(&asked) {
        Ok(events) => (events.unwrap_or_else(by_level), None),
        Err(reason) => (by_level(), Some(reason)),
    };
    let colours = std::io::stderr().is_terminal();
    let lines = tracing_subscriber::fmt::layer().with_ansi(colours).with_writer(std::io::stderr);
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
