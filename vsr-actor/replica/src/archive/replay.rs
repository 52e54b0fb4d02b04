//! Replays a base and its log: into a new group, or past a [`Scanner`].

use super::{
    base_reader::BaseReader,
    blocking,
    catalog::{Catalog, Cut, nearest},
    error::{ArchiveError, Cause, Result},
    log_feed::{self, Feed, Provenance},
    log_reader::LogReader,
    names::Base,
    objects::Archive,
};
use crate::{
    Commit, FileLog, ReplicaError, StateMachine, StorageError,
    replica::founding::{Founder, Source},
    storage::owner_only,
    util::{random::entropy, tasks::Boxed},
};
use bytes::{Buf as _, Bytes};
use std::{
    fs,
    io::{self, Read, Write as _},
    path::Path,
};
use tokio::sync::mpsc;
use vsr_core::{ClusterId, Entry, Record, Remains, ReplicaId};

/// Creates a group of one from an archive.
#[derive(Clone, Copy)]
pub struct Restore<'a> {
    /// Has the objects.
    pub archive: &'a Archive,
    /// Lists them.
    pub catalog: &'a Catalog,
    /// What [`Catalog::resolve`] has returned.
    pub cut: Cut,
    /// An empty directory, which also holds the base for a while.
    pub log: &'a FileLog,
    /// The only member.
    pub replica: ReplicaId,
    /// Returns the new cluster id. With the original one, any old member that reaches the new group stops.
    pub cluster: &'a (dyn Fn(ClusterId) -> ClusterId + Sync),
    /// As in [`Config::actor_memory_bytes`](crate::Config::actor_memory_bytes).
    pub memory_bytes: u64,
    /// With this, the new group records what has followed the cut. Without it, its state is exactly that of the cut.
    pub provenance: Option<Provenance<'a>>,
}

impl<'a> Restore<'a> {
    /// Restores `machine` to the cut, or creates no group (A6).
    ///
    /// # Errors
    /// The archive cannot be read, the directory cannot be written, or the data does not fit `M`.
    pub fn run<M: StateMachine>(self, machine: M) -> Boxed<'a, Result<Record, ReplicaError>> {
        self.run_with(Founder::new(machine, self.replica, self.memory_bytes))
    }

    /// The future is boxed, so that it is not compiled for each state machine.
    fn run_with(self, founder: Founder) -> Boxed<'a, Result<Record, ReplicaError>> {
        Box::pin(async move {
            let was_interrupted = self.log.is_interrupted();
            let replacement = self.log.begin_in_empty_directory()?;
            match self.found(founder, replacement.log()).await {
                Ok(record) => Ok(replacement.commit().map(|()| record)?),
                Err(error) => {
                    if !was_interrupted {
                        replacement.abandon();
                    }
                    Err(error)
                }
            }
        })
    }

    async fn found(self, founder: Founder, log: FileLog) -> Result<Record, ReplicaError> {
        let (base, source) = self.download_base(log.directory()).await?;
        let cluster = (self.cluster)(source.cluster());

        let (sender, entries) = log_feed::channel(self.cut);
        let source = source.continued_by(Box::new(entries));
        let Self { archive, catalog, cut, provenance, .. } = self;
        let feed = Feed { archive, catalog, cut, provenance };
        let (sent, founded) =
            tokio::join!(feed.send(base.end, sender), founder.found(source, cluster, log));
        sent.map_err(for_a_person)?;
        founded
    }

    /// Downloads the newest base that is intact.
    async fn download_base(self, directory: &Path) -> Result<(Base, Source), ReplicaError> {
        // A later restore removes such a file, if a crash leaves it behind.
        let path = directory.join(format!("stage-{:016x}", entropy()));
        let mut first_damage = None;

        for base in self.catalog.bases_for(self.cut) {
            match self.download(*base, &path).await {
                Ok(()) => {
                    let source = blocking(move || {
                        let source = Source::of_backup(&path);
                        // The source keeps the file open.
                        _ = fs::remove_file(path);
                        source
                    });
                    return Ok((*base, source.await?));
                }
                Err(error) if error.cause == Cause::Damaged => {
                    tracing::warn!(target: "vsr::archive", "{error}. Looking for an earlier base");
                    first_damage.get_or_insert((base.end.op, error));
                }
                Err(error) => return Err(for_a_person(error)),
            }
        }

        let (op, error) = first_damage.expect("the caller has checked the cut");
        let earlier = self.catalog.ranges().into_iter().rfind(|range| range.end.op < op);
        let advice = nearest(earlier.map(|range| range.end), self.catalog.base_after(op));
        Err(for_a_person(error.and(&advice)))
    }

    async fn download(self, base: Base, path: &Path) -> Result<()> {
        let failed = |error| {
            ArchiveError::refused(format!(
                "cannot write into {}: {error}. A restore needs room for three times the size of the data",
                self.log.directory().display()
            ))
        };

        let mut file = owner_only().create(true).truncate(true).open(path).map_err(failed)?;
        let mut reader = BaseReader::new(self.archive, self.catalog.line, base);
        while let Some(part) = reader.next().await? {
            let written = blocking(move || file.write_all(&part.bytes).map(|()| file));
            file = written.await.map_err(failed)?;
        }
        reader.finish().await.map(drop)
    }
}

impl std::fmt::Debug for Restore<'_> {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        f.debug_tuple("Restore").field(&self.catalog.line).field(&self.cut).finish()
    }
}

fn for_a_person(error: ArchiveError) -> ReplicaError {
    StorageError::new(error.to_string()).for_a_person().into()
}

/// Follows an archive of results without a state machine. Its methods may block.
pub trait Scanner: Send + 'static {
    /// Takes the state of the base. It need not read all of it.
    ///
    /// # Errors
    /// The state cannot be decoded.
    fn base(&mut self, base: &Base, state: &mut dyn Read) -> Result<(), String>;

    /// Takes an operation that the state machine would apply.
    ///
    /// # Errors
    /// The operation cannot be decoded.
    fn result(&mut self, commit: &Commit, operation: &[u8]) -> Result<(), String>;
}

/// Shows `scanner` the newest base up to `from`, and the results behind it as far as the log reaches.
///
/// # Errors
/// The archive cannot be read, has no such base, or has requests in place of results.
pub async fn scan<S: Scanner>(
    archive: &Archive,
    catalog: &Catalog,
    from: Cut,
    scanner: S,
) -> Result<S> {
    catalog.resolve(Some(from))?;
    let base = *catalog.bases_for(from).next().expect("the cut can be reached");
    let (mut scanner, mut remains) = scan_base(archive, catalog, base, scanner).await?;

    let end = Cut::Op(catalog.reach(base.end).op);
    let mut log = LogReader::new(archive, catalog, base.end, end);
    while let Some(entries) = log.next().await? {
        let scanned = blocking(move || {
            scan_entries(&mut remains, entries, &mut scanner).map(|()| (scanner, remains))
        });
        (scanner, remains) = scanned.await.map_err(unreadable)?;
    }
    Ok(scanner)
}

fn unreadable(reason: String) -> ArchiveError {
    ArchiveError::refused(format!("cannot follow the archive's actors: {reason}"))
}

async fn scan_base<S: Scanner>(
    archive: &Archive,
    catalog: &Catalog,
    base: Base,
    mut scanner: S,
) -> Result<(S, Remains)> {
    let (sender, pieces) = mpsc::channel(1);
    let send = async move {
        let mut reader = BaseReader::new(archive, catalog.line, base);
        while let Some(part) = reader.next().await? {
            _ = sender.send(part.state).await;
        }
        drop(sender);
        reader.finish().await
    };
    let read = blocking(move || {
        let mut state = Pieces { pieces, current: Bytes::new() };
        scanner.base(&base, &mut state).map(|()| scanner)
    });

    // Damage comes first, so that it is not blamed on the format.
    let (restored, scanner) = tokio::join!(send, read);
    let remains = Remains::new(restored?).map_err(|error| unreadable(error.to_string()))?;
    Ok((scanner.map_err(unreadable)?, remains))
}

fn scan_entries(
    remains: &mut Remains,
    entries: Vec<Entry>,
    scanner: &mut dyn Scanner,
) -> Result<(), String> {
    for entry in entries {
        let last = entry.last();
        remains.extend(entry, last).map_err(|error| error.to_string())?;

        while let Some((entry, run)) = remains.next_run() {
            if !remains.logs_results() {
                return Err(format!(
                    "operation {} is from before their switch to format 2: begin after the base that follows it",
                    entry.first().0
                ));
            }
            for index in run {
                let commit = Commit::of(&entry, index).in_version(remains.version());
                scanner.result(&commit, &entry.operation(index))?;
            }
        }
    }
    Ok(())
}

/// Reads what a channel delivers, and blocks meanwhile.
struct Pieces {
    pieces: mpsc::Receiver<Bytes>,
    current: Bytes,
}

impl Read for Pieces {
    fn read(&mut self, into: &mut [u8]) -> io::Result<usize> {
        while self.current.is_empty() {
            let Some(next) = self.pieces.blocking_recv() else { return Ok(0) };
            self.current = next;
        }

        let count = self.current.len().min(into.len());
        self.current.copy_to_slice(&mut into[..count]);
        Ok(count)
    }
}
