//! Options that several commands share.

use std::path::PathBuf;
use tempfile::TempDir;
use vsr_benches::results::Results;

/// The build of this project to measure.
#[derive(Debug, clap::Args)]
pub(crate) struct Build {
    /// Path of a release build of `vsr-kv`.
    #[arg(long, default_value = "../../target/dist/vsr-kv")]
    pub(crate) vsr_kv: PathBuf,
}

/// The rounds and clients of a server benchmark.
#[derive(Debug, clap::Args)]
pub(crate) struct Loads {
    /// Number of rounds.
    #[arg(long, default_value_t = 5)]
    pub(crate) rounds: usize,
    /// Numbers of clients.
    #[arg(long, value_delimiter = ',', default_values_t = [1, 64, 256])]
    pub(crate) clients: Vec<usize>,
    /// Maximum number of connections that the clients share, or 0 for one each. etcd's clients always share
    /// at most 16.
    #[arg(long, default_value_t = 16)]
    pub(crate) connections: usize,
}

/// The disk of a server benchmark.
#[derive(Debug, clap::Args)]
pub(crate) struct Disk {
    /// The directory for the servers' data. Its disk is the one that is measured.
    #[arg(long, default_value = ".")]
    directory: PathBuf,
}

impl Disk {
    /// Creates a temporary directory for one start of a system.
    pub(crate) fn fresh(&self) -> Result<TempDir, String> {
        tempfile::tempdir_in(&self.directory).map_err(|error| {
            format!("cannot create a directory in {}: {error}", self.directory.display())
        })
    }
}

/// The paths of a server benchmark whose results can be stored.
#[derive(Debug, clap::Args)]
pub(crate) struct Places {
    #[command(flatten)]
    pub(crate) disk: Disk,
    /// Write the results to this file as JSON.
    #[arg(long)]
    json: Option<PathBuf>,
}

impl Places {
    /// Writes the results if `--json` was given.
    pub(crate) fn write(&self, results: &Results) -> Result<(), String> {
        self.json.as_ref().map_or(Ok(()), |path| results.write(path))
    }
}
