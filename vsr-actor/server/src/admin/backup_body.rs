//! Streams a backup through the admin port, from a temporary file in the data directory.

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
};
use tokio::{
    fs::File,
    io::{AsyncRead, ReadBuf},
};
use vsr_actor::remove_large_file;

/// The size of a chunk.
const PART_BYTES: usize = 256 << 10;

/// The next start removes files with this prefix, in case a crash left one behind.
const PREFIX: &str = "stage-backup-";

/// A response body that streams the temporary file, and removes it when dropped.
#[derive(Debug)]
pub(super) struct BackupBody {
    file: File,
    path: PathBuf,
    left: u64,
    timer: IdleTimer,
}

impl BackupBody {
    /// Makes the replica write a backup into its directory, and opens the file.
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
        let made = tokio::select! {
            made = replica.backup(&path, timer.clone()) => made,
            never = waiting => never,
        };
        made.map_err(|error| error.to_string())?;
        let open = async {
            let file = File::open(&path).await?;
            let left = file.metadata().await?.len();
            Ok::<_, io::Error>((file, left))
        };
        let failed = |error| format!("cannot read {}: {error}", path.display());
        let (file, left) = open.await.map_err(failed)?;
        Ok(Self { file, path, left, timer })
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
        let mut part = vec![0; PART_BYTES.min(this.left as usize)];
        let mut buffer = ReadBuf::new(&mut part);
        ready!(Pin::new(&mut this.file).poll_read(context, &mut buffer))?;
        let length = buffer.filled().len();
        if length == 0 {
            return Poll::Ready(None);
        }
        part.truncate(length);
        this.left -= length as u64;
        this.timer.renew();
        Poll::Ready(Some(Ok(Frame::data(part.into()))))
    }

    fn size_hint(&self) -> SizeHint {
        SizeHint::with_exact(self.left)
    }
}

impl Drop for BackupBody {
    fn drop(&mut self) {
        // If this fails, the next start removes the file.
        let _ = remove_large_file(&self.path);
    }
}
