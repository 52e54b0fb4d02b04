//! `backup` and `verify`: save the state of a running group to a file, and check such a file.

mod download;
mod part;

use crate::{machine::Machine, progress, tls::ClientTls};
use download::Download;
use part::Part;
pub(crate) use part::sync_parent;
use std::{
    io::{self, IsTerminal as _},
    path::{Path, PathBuf},
    pin::Pin,
    time::Duration,
};
use tokio::{
    fs::File,
    io::{AsyncWrite, AsyncWriteExt},
    task::spawn_blocking,
    time::{Instant, sleep},
};
use vsr_actor::{Backup, ErrorChain, ReplicaError, StorageError};

/// The backup is fsynced in steps of this size. A replica's log may be on the same disk, where its fsyncs
/// would wait behind a large one.
const FLUSHED_AT_ONCE: usize = 128 << 10;

/// The longest pause after an fsync, because the replica closes idle connections.
const REST_MAX: Duration = Duration::from_millis(500);

/// The file name that stands for standard input or output.
const STANDARD_STREAM: &str = "-";

/// An error while taking or verifying a backup.
#[derive(Debug, thiserror::Error)]
#[non_exhaustive]
pub enum BackupError {
    /// The target file exists. A backup never overwrites a file.
    #[error("{} already exists: give the backup another name", path.display())]
    Exists {
        /// The file.
        path: PathBuf,
    },
    /// The connection to the admin port could not be established.
    #[error(
        "no replica answers at {address} ({source}): give its admin port with --admin HOST:PORT"
    )]
    Unreachable {
        /// The address of the admin port.
        address: String,
        /// The cause.
        r#source: io::Error,
    },
    /// The replica refused the request, or the TLS handshake failed.
    #[error("cannot get a backup from {address}: {reason}")]
    Refused {
        /// The address of the admin port.
        address: String,
        /// The reason for the refusal.
        reason: String,
    },
    /// The connection was closed before the backup was complete.
    #[error("the connection to {address} was lost during the backup: {}", ErrorChain(source))]
    Broken {
        /// The address of the admin port.
        address: String,
        /// The cause.
        r#source: hyper::Error,
    },
    /// The replica has stopped answering.
    #[error(
        "{address} has not answered for {waited:?}, so there is no backup: check that replica, or ask another one with --admin HOST:PORT"
    )]
    TimedOut {
        /// The address of the admin port.
        address: String,
        /// How long the replica did not respond.
        waited: Duration,
    },
    /// The file cannot be written.
    #[error("cannot write {}: {source}", path.display())]
    File {
        /// The file.
        path: PathBuf,
        /// The cause.
        r#source: io::Error,
    },
    /// The file cannot be read, is damaged, or is not a backup.
    #[error(transparent)]
    Storage(#[from] StorageError),
    /// The file holds a state that this binary cannot load.
    #[error(transparent)]
    State(#[from] ReplicaError),
}

/// Downloads a backup from the admin port at `address` to the file `to`, verifies it, and returns a summary.
///
/// It connects with TLS if `authorities` names a file of trusted CAs. The replica must be on this machine,
/// unless its admin port has both TLS and a token. If `to` is `-` or a pipe, the backup is streamed there and
/// is not verified.
///
/// # Errors
/// See [`BackupError`]. No file is left behind after an error.
pub async fn fetch(
    address: &str,
    authorities: Option<&Path>,
    token: Option<&str>,
    to: &Path,
) -> Result<String, BackupError> {
    fetch_with(address, &ClientTls::trusting(authorities), token, to).await
}

/// Like [`fetch`], and may present a client certificate.
pub(crate) async fn fetch_with(
    address: &str,
    tls: &ClientTls,
    password: Option<&str>,
    to: &Path,
) -> Result<String, BackupError> {
    let failed = |source| BackupError::File { path: to.into(), source };
    if is_stream(to) {
        let output: Pin<Box<dyn AsyncWrite + Send>> = if to == Path::new(STANDARD_STREAM) {
            if io::stdout().is_terminal() {
                return Err(failed(io::Error::other(
                    "standard output is a terminal: redirect it to a file or a pipe",
                )));
            }
            Box::pin(tokio::io::stdout())
        } else {
            Box::pin(File::options().write(true).open(to).await.map_err(failed)?)
        };
        let bytes = stream(Download::start(address, tls, password).await?, output, to).await?;
        download::confirm(address, tls, password).await;
        return Ok(format!("{bytes} bytes were sent; check the stored copy with `verify`"));
    }
    if to.symlink_metadata().is_ok() {
        return Err(BackupError::Exists { path: to.into() });
    }
    // Created first, so that a wrong path fails before the replica copies its state.
    let (part, file) = Part::create(to).map_err(failed)?;
    save(Download::start(address, tls, password).await?, file.into(), to).await?;
    let _spinner = progress::spinner("verifying the backup");
    let whole = part.path().to_owned();
    let found = spawn_blocking(move || Backup::verify(whole))
        .await
        .map_err(|error| failed(error.into()))??;
    part.publish(to)?;
    download::confirm(address, tls, password).await;
    Ok(describe(to, &found))
}

/// Downloads the state into a scratch file. The replica does not count that as a backup.
pub(crate) async fn fetch_copy(
    address: &str,
    tls: &ClientTls,
    password: Option<&str>,
    to: &Path,
) -> Result<(), BackupError> {
    let file =
        File::create(to).await.map_err(|source| BackupError::File { path: to.into(), source })?;
    save(Download::start(address, tls, password).await?, file, to).await
}

/// Returns whether a backup goes to standard output, a pipe or a device, and not to a file.
pub(crate) fn is_stream(to: &Path) -> bool {
    to == Path::new(STANDARD_STREAM) || to.metadata().is_ok_and(|it| !it.is_file() && !it.is_dir())
}

/// Returns the path from which to read a backup.
pub(crate) fn input_path(file: &Path) -> &Path {
    if cfg!(unix) && file == Path::new(STANDARD_STREAM) { Path::new("/dev/stdin") } else { file }
}

async fn stream(
    mut download: Download,
    mut output: impl AsyncWrite + Unpin,
    to: &Path,
) -> Result<usize, BackupError> {
    let failed = |source| BackupError::File { path: to.into(), source };
    let mut sent = 0;
    while let Some(bytes) = download.next().await? {
        output.write_all(&bytes).await.map_err(failed)?;
        sent += bytes.len();
    }
    output.flush().await.map_err(failed)?;
    Ok(sent)
}

async fn save(mut download: Download, mut file: File, to: &Path) -> Result<(), BackupError> {
    let failed = |source| BackupError::File { path: to.into(), source };
    let mut unflushed = 0;
    while let Some(bytes) = download.next().await? {
        file.write_all(&bytes).await.map_err(failed)?;
        unflushed += bytes.len();
        if unflushed >= FLUSHED_AT_ONCE {
            let began = Instant::now();
            file.sync_data().await.map_err(failed)?;
            // Leave half of the disk's time to other processes.
            sleep(began.elapsed().min(REST_MAX)).await;
            unflushed = 0;
        }
    }
    // tokio writes in the background, and only `flush` reports that the last write failed.
    file.flush().await.map_err(failed)?;
    file.sync_all().await.map_err(failed)
}

/// Reads a whole backup, checks it, and returns a summary of its contents.
pub(crate) fn verify(machine: &dyn Machine, file: &Path) -> Result<String, BackupError> {
    let (found, state) = machine.load(input_path(file))?;
    Ok([describe(file, &found)].into_iter().chain(state).collect::<Vec<_>>().join("\n"))
}

fn describe(file: &Path, found: &Backup) -> String {
    format!(
        "{} has the state of {} after operation {}, taken at {}: {} bytes, with digest {:032x}",
        file.display(),
        found.cluster,
        found.op.0,
        humantime::format_rfc3339_seconds(found.time),
        found.bytes,
        found.digest
    )
}
