//! `vsr-kv backup` and `vsr-kv verify`: the state of a running group in a file.

mod download;
mod part;

use crate::{
    store::{Moment, Operation, Reply, Store},
    tls::ClientTls,
};
use download::Download;
use part::Part;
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
use vsr_actor::{Backup, ErrorChain, ReplicaError, Snapshot as _, StorageError};

/// The log of a replica may be on the same disk, and its flushes wait for those in front of them.
const FLUSHED_AT_ONCE: usize = 128 << 10;

/// The replica does not wait for ever.
const REST_MAX: Duration = Duration::from_millis(500);

/// The file name that stands for standard input or output.
const STANDARD_STREAM: &str = "-";

/// Why there is no backup.
#[derive(Debug, thiserror::Error)]
#[non_exhaustive]
pub enum BackupError {
    /// A backup never takes the place of another file.
    #[error("{} is there already: give the backup another name", path.display())]
    Exists {
        /// The file.
        path: PathBuf,
    },
    /// Nobody is there.
    #[error(
        "no replica answers at {address}: say where its admin port is, with --admin HOST:PORT ({source})"
    )]
    Unreachable {
        /// Where.
        address: String,
        /// Why.
        r#source: io::Error,
    },
    /// The replica says why.
    #[error("{address} gives no backup: {reason}")]
    Refused {
        /// Who.
        address: String,
        /// What it says.
        reason: String,
    },
    /// The connection has ended too early.
    #[error("{address} has gone in the middle of the backup: {}", ErrorChain(source))]
    Broken {
        /// Who.
        address: String,
        /// Why.
        r#source: hyper::Error,
    },
    /// The replica has stopped answering.
    #[error(
        "{address} has not answered for {waited:?}, so there is no backup: check that replica, or ask another one with --admin HOST:PORT"
    )]
    TimedOut {
        /// The admin port.
        address: String,
        /// For how long it was silent.
        waited: Duration,
    },
    /// The file cannot be written.
    #[error("cannot write {}: {source}", path.display())]
    File {
        /// The file.
        path: PathBuf,
        /// Why.
        r#source: io::Error,
    },
    /// What is in the file is no backup.
    #[error(transparent)]
    Storage(#[from] StorageError),
    /// What is in it is no state of this program.
    #[error(transparent)]
    State(#[from] ReplicaError),
}

/// Fetches the state of the group from the replica of this machine whose admin port is at `address`, and checks it. What was written, for a person.
/// `password` is that of the clients, if they need one. If `to` is `-` or a pipe, the backup is streamed there without a check.
///
/// # Errors
/// See [`BackupError`]. Then there is no file.
pub async fn fetch(address: &str, password: Option<&str>, to: &Path) -> Result<String, BackupError> {
    fetch_from(address, None, password, to).await
}

/// The same from an admin port that may speak TLS: then one of these `authorities` has signed its certificate. Such a port may be on another
/// machine, and need a token.
///
/// # Errors
/// As [`fetch`].
pub async fn fetch_from(
    address: &str,
    authorities: Option<&Path>,
    password: Option<&str>,
    to: &Path,
) -> Result<String, BackupError> {
    fetch_with(address, &ClientTls::trusting(authorities), password, to).await
}

/// Like [`fetch_from`], and may present a client certificate.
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
        return Ok(format!("{bytes} bytes were sent; check the stored copy with `vsr-kv verify`"));
    }
    if to.symlink_metadata().is_ok() {
        return Err(BackupError::Exists { path: to.into() });
    }
    // Created first, so that a wrong path fails before the replica copies its state.
    let (part, file) = Part::create(to).map_err(failed)?;
    save(Download::start(address, tls, password).await?, file.into(), to).await?;
    let whole = part.path().to_owned();
    let found =
        spawn_blocking(move || Backup::verify(whole)).await.map_err(|error| failed(error.into()))??;
    part.publish(to)?;
    Ok(describe(to, &found))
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
            // Half of the time the disk belongs to others.
            sleep(began.elapsed().min(REST_MAX)).await;
            unflushed = 0;
        }
    }
    // tokio writes in the background, and only `flush` reports that the last write failed.
    file.flush().await.map_err(failed)?;
    file.sync_all().await.map_err(failed)
}

/// Reads all of a backup. What is in it, for a person.
///
/// # Errors
/// It is none of this program, or is damaged.
pub fn verify(file: &Path) -> Result<String, BackupError> {
    let (found, mut store) = Backup::load(input_path(file), Store::default())?;
    let Reply::Int(keys) = store.apply(Moment { timestamp: 0, op: 0 }, &Operation::Size) else {
        unreachable!("a size is a number")
    };
    let digest = store.digest().expect("it has one");
    Ok(format!("{}\n{keys} keys, whose digest is {digest:032x}", describe(file, &found)))
}

fn describe(file: &Path, found: &Backup) -> String {
    format!(
        "{} has the state of {} after operation {}, of {}: {} bytes, whose digest is {:032x}",
        file.display(),
        found.cluster,
        found.op.0,
        humantime::format_rfc3339_seconds(found.time),
        found.bytes,
        found.digest
    )
}
