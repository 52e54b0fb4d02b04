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

use log::Log;
use std::{collections::HashMap, net::SocketAddr, path::PathBuf};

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
    let log = log.map_err(|error| format!("cannot open the log {}: {error}", options.log.display()))?;
    let ended = match options.backup.as_slice() {
        [] => backup::run(options.listen, log),
        backups => primary::run(options.listen, backups, log),
    };
    ended.map_err(|error| format!("{}: {error}", options.listen))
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
