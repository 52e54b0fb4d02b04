//! The durable floor: a baseline with a primary and two backups that do only what every durable replicated
//! store must do.
//!
//! The primary sends a batch of writes to both backups, and all three write and fsync it. Once two have done
//! so, it is applied to a map and the clients are answered. There are no views, sequence checks, sessions,
//! checksums or recovery, all of which a real store needs. The primary has one thread for sockets and one for
//! the log. A backup has one thread.

mod backup;
mod log;
mod primary;

use crate::{
    load::{Load, Work},
    servers::{Running, System},
};
use log::Log;
use std::{collections::HashMap, net::SocketAddr, path::PathBuf, time::Duration};
use vsr_benches::callers::Figures;

/// One process of the floor.
#[derive(Debug, clap::Args)]
pub(crate) struct Options {
    /// The listen address: for clients on the primary, and for the primary on a backup.
    #[arg(long)]
    listen: SocketAddr,
    /// The addresses of the backups. Giving them makes this process the primary.
    #[arg(long)]
    backup: Vec<SocketAddr>,
    #[arg(long)]
    log: PathBuf,
    /// Overwrite a zero-filled file in a circle, instead of appending to the log.
    #[arg(long)]
    zero_filled: bool,
}

pub(crate) fn run(options: &Options) -> Result<(), String> {
    let log = Log::create(&options.log, options.zero_filled);
    let log =
        log.map_err(|error| format!("cannot open the log {}: {error}", options.log.display()))?;
    let ended = match options.backup.as_slice() {
        [] => backup::run(options.listen, log),
        backups => primary::run(options.listen, backups, log),
    };
    ended.map_err(|error| format!("{}: {error}", options.listen))
}

/// One measurement of the floor for `deployed`.
#[derive(Debug, clap::Args)]
pub(crate) struct Measurement {
    #[arg(long)]
    directory: PathBuf,
    #[arg(long)]
    clients: usize,
    #[arg(long)]
    seconds: f64,
}

/// Starts the floor, loads it over one connection from this process, and prints the figures as JSON.
pub(crate) async fn measure(
    Measurement { directory, clients, seconds }: Measurement,
) -> Result<(), String> {
    let directory = tempfile::tempdir_in(directory).map_err(|error| error.to_string())?;
    let time = Duration::try_from_secs_f64(seconds).map_err(|error| error.to_string())?;
    let running = Running::start(&System::Floor { zero_filled: true }, directory.path()).await?;
    let loaded = running.load(Load { work: Work::Put, clients, connections: 1, time }).await?;
    let own_cpu =
        loaded.more.get("load_cpu_us_per_operation").ok_or("this system reports no CPU time")?;
    let figures = Figures {
        operations: (loaded.operations_per_second * seconds) as u64,
        seconds,
        p50_us: loaded.p50_ms * 1e3,
        p99_us: loaded.p99_ms * 1e3,
        max_us: 0.0,
        cpu_ns_per_operation: own_cpu * 1e3,
        allocations_per_operation: None,
    };
    println!("{}", serde_json::to_string(&figures).map_err(|error| error.to_string())?);
    Ok(())
}

/// The state that all three processes apply the writes to.
#[derive(Debug, Default)]
struct Map(HashMap<Vec<u8>, Vec<u8>>);

impl Map {
    fn apply(&mut self, mut entries: &[u8]) {
        while let Some((lengths, rest)) = entries.split_first_chunk::<4>() {
            let [key_low, key_high, value_low, value_high] = *lengths;
            let key_length = usize::from(u16::from_le_bytes([key_low, key_high]));
            let value_length = usize::from(u16::from_le_bytes([value_low, value_high]));
            let (key, rest) = rest.split_at(key_length);
            let (value, rest) = rest.split_at(value_length);
            self.0.insert(key.to_vec(), value.to_vec());
            entries = rest;
        }
    }
}

/// Appends one write in the encoding of batches, logs and messages.
fn push_entry(batch: &mut Vec<u8>, key: &[u8], value: &[u8]) {
    batch.extend_from_slice(&(key.len() as u16).to_le_bytes());
    batch.extend_from_slice(&(value.len() as u16).to_le_bytes());
    batch.extend_from_slice(key);
    batch.extend_from_slice(value);
}
