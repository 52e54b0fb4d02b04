//! Downloads the log behind a base, and verifies that it is one chain.

use super::{
    blocking,
    catalog::{Catalog, Cut, chain, nearest},
    error::{ArchiveError, Cause, Result},
    names::{Chunk, Point},
    objects::Archive,
    seal::unseal,
};
use bytes::Bytes;
use std::{borrow::Cow, collections::VecDeque};
use tokio_util::task::AbortOnDropHandle;
use vsr_core::Entry;

/// The most chunks that are downloaded ahead, and their size. A quiet group has many small ones.
const AHEAD_CHUNKS: usize = 32;
const AHEAD_BYTES: u64 = 8 << 20;

pub(super) struct LogReader<'a> {
    archive: &'a Archive,
    catalog: &'a Catalog,
    /// Those of the catalog, without the ones that have failed.
    usable: Cow<'a, [Chunk]>,
    cut: Cut,
    /// The end of the entries that were returned.
    end: Point,
    planned: VecDeque<Chunk>,
    downloads: VecDeque<(Chunk, AbortOnDropHandle<Result<Bytes>>)>,
    read_bytes: u64,
    total_bytes: u64,
}

impl<'a> LogReader<'a> {
    /// The catalog must reach `cut` from `start`.
    pub(super) fn new(archive: &'a Archive, catalog: &'a Catalog, start: Point, cut: Cut) -> Self {
        let mut reader = Self {
            archive,
            catalog,
            usable: Cow::Borrowed(&catalog.chunks),
            cut,
            end: start,
            planned: VecDeque::new(),
            downloads: VecDeque::new(),
            read_bytes: 0,
            total_bytes: 0,
        };
        assert!(reader.plan(), "the caller has checked the cut");
        reader
    }

    /// Returns the end of the entries so far.
    pub(super) fn end(&self) -> Point {
        self.end
    }

    /// Returns the next entries, until they have reached the cut. The last ones may lie behind it.
    pub(super) async fn next(&mut self) -> Result<Option<Vec<Entry>>> {
        loop {
            self.download_ahead();
            let Some((chunk, download)) = self.downloads.pop_front() else { return Ok(None) };

            match self.open(chunk, download).await {
                Ok(entries) => return self.append(chunk, entries).map(Some),
                Err(error) if error.cause == Cause::Unavailable => return Err(error),
                Err(error) => self.go_around(chunk, error)?,
            }
        }
    }

    /// Returns whether the usable chunks reach the cut.
    fn plan(&mut self) -> bool {
        self.downloads.clear();
        self.planned.clear();

        let mut end = self.end;
        for chunk in chain(&self.usable, self.end) {
            if self.cut.is_reached_at(end) {
                break;
            }
            self.planned.push_back(*chunk);
            end = chunk.end;
        }

        let planned_bytes = self.planned.iter().map(|chunk| chunk.bytes);
        self.total_bytes = planned_bytes.fold(self.read_bytes, u64::saturating_add);
        self.cut.is_reached_at(end)
    }

    fn download_ahead(&mut self) {
        let sizes = self.downloads.iter().map(|(chunk, _)| chunk.bytes);
        let mut bytes = sizes.fold(0, u64::saturating_add);

        while self.downloads.len() < AHEAD_CHUNKS
            && bytes < AHEAD_BYTES
            && let Some(chunk) = self.planned.pop_front()
        {
            let archive = self.archive.clone();
            let name = chunk.name(self.catalog.line);
            let download = tokio::spawn(async move { archive.get(&name, chunk.bytes).await });
            self.downloads.push_back((chunk, AbortOnDropHandle::new(download)));
            bytes = bytes.saturating_add(chunk.bytes);
        }
    }

    async fn open(
        &self,
        chunk: Chunk,
        download: AbortOnDropHandle<Result<Bytes>>,
    ) -> Result<Vec<Entry>> {
        let aborted = |error| ArchiveError::new(Cause::Unavailable, format!("a download {error}"));
        let object = download.await.map_err(aborted)??;

        let keys = self.archive.keys.clone();
        let name = chunk.name(self.catalog.line);
        blocking(move || {
            let content = unseal(&keys, chunk.key, &name, object)?;
            decode_entries(&chunk, content).map_err(|fault| ArchiveError::damaged(&name, fault))
        })
        .await
    }

    /// Drops the entries that an earlier chunk had too.
    fn append(&mut self, chunk: Chunk, mut entries: Vec<Entry>) -> Result<Vec<Entry>> {
        entries.drain(..entries.partition_point(|entry| entry.last().0 <= self.end.op));

        let first = &entries[0];
        if (first.first().0 - 1, first.parent()) != (self.end.op, self.end.hash) {
            let fault = format!(
                "does not continue {}, so two groups have written this line. Move the objects of the unwanted one \
                 away, or restore operation {}, before which they may still agree",
                self.end, chunk.after
            );
            return Err(ArchiveError::damaged(&chunk.name(self.catalog.line), fault));
        }

        self.end = chunk.end;
        self.read_bytes = self.read_bytes.saturating_add(chunk.bytes);
        (self.archive.progress)("reading the log", self.read_bytes, self.total_bytes);
        Ok(entries)
    }

    /// Continues without a chunk, if another replica has written its entries too.
    fn go_around(&mut self, chunk: Chunk, error: ArchiveError) -> Result<()> {
        self.usable.to_mut().retain(|other| *other != chunk);
        if self.plan() {
            tracing::warn!(target: "vsr::archive", "{error}. Other objects have its entries");
            return Ok(());
        }

        Err(match error.cause {
            Cause::Damaged => {
                error.and(&nearest(Some(self.end), self.catalog.base_after(self.end.op)))
            }
            _ => error,
        })
    }
}

/// Returns the entries of a chunk, if they are the chain that its name describes.
///
/// # Errors
/// Completes a sentence that begins with the chunk.
pub fn decode_entries(chunk: &Chunk, mut content: Bytes) -> Result<Vec<Entry>, &'static str> {
    let mut entries: Vec<Entry> = Vec::new();
    while !content.is_empty() {
        let entry = Entry::decode(&mut content).ok().filter(Entry::is_intact);
        let entry = entry.ok_or("has an entry that does not match its hash")?;

        let follows = match entries.last() {
            Some(last) => entry.first() == last.last().next() && entry.parent() == last.hash(),
            None => entry.first().0 - 1 == chunk.after,
        };
        if !follows {
            return Err("has entries that are no chain");
        }
        entries.push(entry);
    }

    if entries.last().map(Point::after) != Some(chunk.end) {
        return Err("ends elsewhere than its name says");
    }
    Ok(entries)
}
