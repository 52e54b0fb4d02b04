//! Streams a backup through the admin port. Actors on disk are read from a checkpoint, and any other state from a
//! temporary file in the data directory.

use super::keep_open;
use crate::{http::IdleTimer, replica::AnyReplica};
use hyper::body::{Body, Bytes, Frame, SizeHint};
use std::{
    future::pending,
    io,
    path::{Path, PathBuf},
    pin::Pin,
    sync::atomic::{AtomicU64, Ordering},
    task::{Context, Poll, ready},
    time::{Duration, UNIX_EPOCH},
};
use tokio::{
    fs::File,
    io::{AsyncRead, ReadBuf},
    task::{JoinHandle, spawn_blocking},
};
use vsr_actor::{ReplicaId, encoding::on_disk::BackupReader, remove_large_file};

/// The size of a chunk.
const PART_BYTES: usize = 256 << 10;

/// The next start removes files with this prefix, in case a crash left one behind.
const PREFIX: &str = "stage-backup-";

/// How long the receiver may read nothing, as while it uploads a part.
const PAUSE_MAX: Duration = Duration::from_secs(600);

const LAST_BACKUP: &str = "vsr_last_backup_timestamp_seconds";

pub(super) fn note_backup(replica: ReplicaId) {
    tracing::info!("a backup was taken");
    metrics::describe_gauge!(
        LAST_BACKUP,
        "When the last backup was taken from this process, in seconds since the Unix epoch."
    );
    metrics::gauge!(LAST_BACKUP, "replica" => replica.0.to_string())
        .set(UNIX_EPOCH.elapsed().unwrap_or_default());
}

/// A response body with a backup.
#[derive(Debug)]
pub(super) struct BackupBody {
    source: Source,
    left: u64,
    timer: IdleTimer,
    /// Unless the receiver will confirm the backup, it counts for this replica once it is sent.
    pub(super) counts_for: Option<ReplicaId>,
}

#[derive(Debug)]
enum Source {
    /// It is removed when the body is dropped.
    File(File, PathBuf),
    /// Reads the next chunk.
    Checkpoint(JoinHandle<(BackupReader, io::Result<Bytes>)>),
}

fn read_ahead(mut reader: BackupReader) -> JoinHandle<(BackupReader, io::Result<Bytes>)> {
    spawn_blocking(move || {
        let chunk = reader.next_chunk(PART_BYTES);
        (reader, chunk)
    })
}

impl BackupBody {
    /// Makes the replica take a checkpoint, or write a backup into its directory.
    ///
    /// # Errors
    /// Returns a message for the operator.
    pub(super) async fn make(
        replica: &AnyReplica,
        directory: &Path,
        timer: IdleTimer,
    ) -> Result<Self, String> {
        static COUNT: AtomicU64 = AtomicU64::new(0);
        let path = directory.join(format!("{PREFIX}{}", COUNT.fetch_add(1, Ordering::Relaxed)));
        // The replica reports no progress while it waits for a majority, and the caller needs to hear why
        // that failed. Afterwards only progress keeps the connection open.
        let waiting = async {
            keep_open(&timer).await;
            pending().await
        };
        let make = async {
            match replica.backup_reader().await? {
                None => replica.backup(&path, timer.clone()).await.map(|()| None),
                reader => Ok(reader),
            }
        };
        let made = tokio::select! {
            made = make => made,
            never = waiting => never,
        };
        if let Some(reader) = made.map_err(|error| error.to_string())? {
            return Ok(Self {
                left: reader.left(),
                source: Source::Checkpoint(read_ahead(reader)),
                timer,
                counts_for: None,
            });
        }
        let open = async {
            let file = File::open(&path).await?;
            let left = file.metadata().await?.len();
            Ok::<_, io::Error>((file, left))
        };
        let failed = |error| format!("cannot read {}: {error}", path.display());
        let (file, left) = open.await.map_err(failed)?;
        Ok(Self { source: Source::File(file, path), left, timer, counts_for: None })
    }
}

impl Body for BackupBody {
    type Data = Bytes;
    type Error = io::Error;

    fn poll_frame(
        self: Pin<&mut Self>,
        context: &mut Context<'_>,
    ) -> Poll<Option<Result<Frame<Bytes>, io::Error>>> {
        let this = self.get_mut();
        if this.left == 0 {
            return Poll::Ready(None);
        }
        let part = match &mut this.source {
            Source::File(file, _) => {
                let mut part = vec![0; PART_BYTES.min(this.left as usize)];
                let mut buffer = ReadBuf::new(&mut part);
                ready!(Pin::new(file).poll_read(context, &mut buffer))?;
                let length = buffer.filled().len();
                Bytes::from(part).slice(..length)
            }
            Source::Checkpoint(reading) => {
                let (reader, chunk) =
                    ready!(Pin::new(&mut *reading).poll(context)).map_err(io::Error::other)?;
                *reading = read_ahead(reader);
                chunk.inspect_err(
                    |error| tracing::error!(%error, "cannot read the state for a backup"),
                )?
            }
        };
        if part.is_empty() {
            return Poll::Ready(None);
        }
        this.left -= part.len() as u64;
        this.timer.renew_for(PAUSE_MAX);
        if let Some(replica) = this.counts_for.filter(|_| this.left == 0) {
            note_backup(replica);
        }
        Poll::Ready(Some(Ok(Frame::data(part))))
    }

    fn size_hint(&self) -> SizeHint {
        SizeHint::with_exact(self.left)
    }
}

impl Drop for BackupBody {
    fn drop(&mut self) {
        if let Source::File(_, path) = &self.source {
            // If this fails, the next start removes the file.
            let _ = remove_large_file(path);
        }
    }
}
