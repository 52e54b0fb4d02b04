//! Helpers for benchmarks that run this project's replicas and clients in one process.

mod load;
mod table;

pub(crate) use load::{Figures, Load, Work};
pub(crate) use table::{Put, Table};

use std::time::Duration;

/// Converts a command-line value in seconds.
pub(crate) fn seconds(number: f64) -> Result<Duration, String> {
    Duration::try_from_secs_f64(number).map_err(|error| format!("{number} s: {error}"))
}

/// For `map_err`.
pub(crate) fn said(error: impl std::fmt::Display) -> String {
    error.to_string()
}

/// Resident memory of this process.
pub(crate) fn resident_mib() -> Result<f64, String> {
    memory_mib("VmRSS:")
}

/// The highest resident memory since this process started.
pub(crate) fn peak_resident_mib() -> Result<f64, String> {
    memory_mib("VmHWM:")
}

fn memory_mib(field: &str) -> Result<f64, String> {
    let status = std::fs::read_to_string("/proc/self/status").map_err(said)?;
    let line = status.lines().find_map(|line| line.strip_prefix(field));
    let kib = line.and_then(|line| line.split_whitespace().next()?.parse::<f64>().ok());
    kib.map(|kib| kib / 1024.0)
        .ok_or_else(|| "cannot read the resident memory on this system".to_owned())
}
