//! Reads, writes and lists the objects of a store, with timeouts and retries.

use super::{
    blocking,
    error::{ArchiveError, Cause, Result},
    keys::Keys,
    names::{BASES, Base, Chunk, LOG, Line, MARKS, PROOFS, chunk_prefix},
    seal::{OBJECT_BYTES_MAX, seal},
    store::{Listed, PAGE_OBJECTS, Store},
};
use bytes::Bytes;
use std::{ops::ControlFlow, sync::Arc, time::Duration};
use tokio::time::{sleep, timeout};

/// The name of the counter of requests.
pub const REQUESTS: &str = "vsr_archive_requests_total";

/// The timeout of a request, which grows with its size at the slowest rate.
const TIMEOUT: Duration = Duration::from_secs(20);
const BYTES_PER_SECOND_MIN: u64 = 128 << 10;

/// The pauses before the repeats of a request.
const RETRY_DELAYS: [Duration; 4] = [
    Duration::from_millis(100),
    Duration::from_millis(500),
    Duration::from_secs(2),
    Duration::from_secs(5),
];

/// Receives what is being done, the bytes or objects that are done, and their total.
pub type Progress = Arc<dyn Fn(&'static str, u64, u64) + Send + Sync>;

/// A store with its keys. Clones share both.
#[derive(Clone)]
pub struct Archive {
    store: Arc<dyn Store>,
    pub(super) keys: Keys,
    pub(super) progress: Progress,
    retry_delays: &'static [Duration],
}

impl Archive {
    /// Makes no request yet.
    pub fn new(store: Arc<dyn Store>, keys: Keys) -> Self {
        Self { store, keys, progress: Arc::new(|_, _, _| ()), retry_delays: &RETRY_DELAYS }
    }

    /// Makes long work report its progress.
    #[must_use]
    pub fn with_progress(self, progress: Progress) -> Self {
        Self { progress, ..self }
    }

    /// Returns its keys.
    #[must_use]
    pub fn keys(&self) -> &Keys {
        &self.keys
    }

    /// For a caller that reports each failure, and starts over by itself.
    pub(super) fn without_retries(&self) -> Self {
        Self { retry_delays: &[], ..self.clone() }
    }

    async fn request<T, F: Future<Output = Result<T>>>(
        &self,
        verb: &'static str,
        name: &str,
        bytes: u64,
        send: impl Fn() -> F,
    ) -> Result<T> {
        let limit = TIMEOUT + Duration::from_secs(bytes / BYTES_PER_SECOND_MIN);
        let silent = |_| {
            let text = format!(
                "cannot {verb} {name}: the archive has not answered within {limit:?}. Check the store and the network"
            );
            Err(ArchiveError::new(Cause::Unavailable, text))
        };

        let mut delays = self.retry_delays.iter();
        loop {
            metrics::counter!(REQUESTS, "verb" => verb).increment(1);
            match (timeout(limit, send()).await.unwrap_or_else(silent), delays.next()) {
                (Err(error), Some(delay)) if error.cause == Cause::Unavailable => {
                    sleep(*delay).await
                }
                (result, _) => return result,
            }
        }
    }

    /// Writes an empty object, whose name says it all.
    pub(super) async fn put_marker(&self, name: &str) -> Result<()> {
        self.request("put", name, 0, || self.store.put(name, Bytes::new())).await
    }

    /// Writes what `content` returns. That runs on another thread.
    pub(super) async fn put(
        &self,
        name: &str,
        content: impl FnOnce() -> Vec<u8> + Send + 'static,
    ) -> Result<()> {
        let keys = self.keys.clone();
        let own_name = name.to_owned();
        let object = blocking(move || seal(&keys, &own_name, &content())).await;

        let bytes = object.len() as u64;
        self.request("put", name, bytes, || self.store.put(name, object.clone())).await
    }

    /// Returns an object that must exist, still sealed. It should have about `expected_bytes`.
    pub(super) async fn get(&self, name: &str, expected_bytes: u64) -> Result<Bytes> {
        let oversized = || {
            let fault = format!("is larger than the limit of {} MiB", OBJECT_BYTES_MAX >> 20);
            ArchiveError::damaged(name, fault)
        };
        if expected_bytes > OBJECT_BYTES_MAX as u64 {
            return Err(oversized());
        }

        // Compression adds a little to bytes that are random.
        let bytes_max = expected_bytes as usize + (expected_bytes as usize / 8) + 1024;
        let get = || self.store.get(name, bytes_max);
        match self.request("get", name, expected_bytes, get).await? {
            Some(object) if object.len() < bytes_max => Ok(object),
            Some(_) => Err(ArchiveError::damaged(name, "is larger than it was written")),
            None => Err(ArchiveError::damaged(name, "is missing")),
        }
    }

    /// Unlike a listing, this is never outdated.
    pub(super) async fn has(&self, name: &str) -> Result<bool> {
        Ok(self.request("get", name, 0, || self.store.get(name, 1)).await?.is_some())
    }

    pub(super) async fn delete(&self, name: &str) -> Result<()> {
        self.request("delete", name, 0, || self.store.delete(name)).await
    }

    pub(super) async fn page(&self, folder: &str, after: &str) -> Result<Vec<Listed>> {
        self.request("list", folder, 0, || self.store.list(folder, after)).await
    }

    /// Passes each object that follows `after` to `visit`, until that breaks.
    pub(super) async fn list(
        &self,
        folder: &str,
        mut after: String,
        mut visit: impl FnMut(&Listed) -> ControlFlow<()>,
    ) -> Result<()> {
        loop {
            let mut page = self.page(folder, &after).await?;
            if page.iter().try_for_each(&mut visit).is_break() || page.len() < PAGE_OBJECTS {
                return Ok(());
            }
            after = page.swap_remove(page.len() - 1).name;
        }
    }

    /// Returns what `parse` makes of the objects that follow `after`.
    pub(super) async fn parsed<T>(
        &self,
        folder: &str,
        after: String,
        parse: impl Fn(&Listed) -> Option<T>,
    ) -> Result<Vec<T>> {
        let mut found = Vec::new();
        let visit = |listed: &Listed| {
            found.extend(parse(listed));
            ControlFlow::Continue(())
        };
        self.list(folder, after, visit).await?;
        Ok(found)
    }

    /// Returns each line with each incarnation that has written it.
    ///
    /// # Errors
    /// The store fails.
    pub async fn marks(&self) -> Result<Vec<(Line, u64)>> {
        self.parsed(MARKS, String::new(), |listed| Line::of_mark(&listed.name)).await
    }

    /// Returns the lines.
    ///
    /// # Errors
    /// The store fails.
    pub async fn lines(&self) -> Result<Vec<Line>> {
        let mut lines: Vec<_> = self.marks().await?.into_iter().map(|(line, _)| line).collect();
        lines.dedup();
        Ok(lines)
    }

    /// Oldest first.
    pub(super) async fn bases(&self, line: Line) -> Result<Vec<Base>> {
        self.parsed(&line.folder(BASES), String::new(), Base::parse).await
    }

    /// Returns the chunks that end at or after `op`, by their ends.
    pub(super) async fn chunks(&self, line: Line, op: u64) -> Result<Vec<Chunk>> {
        self.parsed(&line.folder(LOG), chunk_prefix(op), Chunk::parse).await
    }

    /// Returns the replicated times of the proofs, oldest first.
    pub(super) async fn proofs(&self, line: Line) -> Result<Vec<u64>> {
        self.parsed(&line.folder(PROOFS), String::new(), |listed| listed.name.parse().ok()).await
    }
}

impl std::fmt::Debug for Archive {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        f.debug_tuple("Archive").field(&self.store).field(&self.keys).finish()
    }
}
