//! The long work of a writer: it takes a base, or proves and prunes its line.

use super::{Member, Watch, WriterConfig};
use crate::{
    ErrorChain,
    archive::{
        base_reader::BaseReader,
        blocking,
        catalog::Catalog,
        error::{ArchiveError, Cause, Result},
        names::{Base, Line, Point},
        objects::Archive,
        proof::{only_damage, prove_base, prove_log},
        pruning::prune,
    },
    replica::control::BackupCheckpoint,
    storage::BackupReader,
    util::{bugs::Bug, clock::Clock, random::entropy},
};
use std::{io, sync::Arc, time::Duration};
use tokio::time::sleep;

/// How often the replica is asked whether its snapshot is durable.
const SNAPSHOT_POLL: Duration = Duration::from_millis(50);

/// The bytes of the state that are read between two pauses.
const READ_BYTES: usize = 256 << 10;

/// Damage counts only if it is still there after this time. A listing may be outdated, and another replica may
/// have pruned what it shows.
const SECOND_OPINION_DELAY: Duration = Duration::from_secs(60);

#[derive(Clone)]
pub(super) struct Chores {
    pub(super) archive: Archive,
    pub(super) line: Line,
    pub(super) config: WriterConfig,
    pub(super) member: Arc<dyn Member>,
    pub(super) watch: Watch,
}

pub(super) enum Outcome {
    Base(Base),
    /// The newest base and its log were intact at this replicated time.
    Proved(u64),
    /// They were not, so the line needs a new base.
    Damaged,
}

/// The damage that a proof has found.
struct Findings {
    /// In the base before the newest, or in the log between the two.
    earlier: Option<ArchiveError>,
    newest: Option<ArchiveError>,
}

impl Chores {
    /// Uploads a snapshot, and reads it back before its marker makes it count.
    pub(super) async fn take_base(&self) -> Result<Base> {
        let version = self.member.membership().version;
        let reader = self.snapshot().await?;
        let base = Base {
            end: Point::of_snapshot(&reader.header),
            id: base_id(self.member.replicated_time()),
            version,
            parts: reader.left().div_ceil(self.config.part_bytes) as u32,
            bytes: reader.left(),
            key: self.archive.keys.current().id,
        };
        if Bug::WriteMarkerFirst.is_planted() {
            self.archive.put_marker(&base.name(self.line)).await?;
        }

        let mut begun = 0;
        if let Err(error) = self.upload(base, reader, &mut begun).await {
            self.discard(base, begun).await;
            return Err(error);
        }

        // The parts stay if this fails, because the marker may still arrive.
        self.archive.put_marker(&base.name(self.line)).await?;
        tracing::info!(target: "vsr::archive", op = base.end.op, bytes = base.bytes, "a base was archived");
        Ok(base)
    }

    /// Waits for a snapshot that has all that is committed now.
    async fn snapshot(&self) -> Result<BackupReader> {
        let op = self.watch.tail.extent().end;
        loop {
            match self.member.snapshot(op).await.map_err(|error| no_base(&error))? {
                BackupCheckpoint::Ready(reader) => return Ok(reader),
                BackupCheckpoint::Failed(error) => return Err(no_base(&error)),
                BackupCheckpoint::NotYet | BackupCheckpoint::None => sleep(SNAPSHOT_POLL).await,
            }
        }
    }

    /// `begun` counts the parts that may exist.
    async fn upload(&self, base: Base, mut reader: BackupReader, begun: &mut u32) -> Result<()> {
        // The parts are equally large, so that a reader knows how large each may be.
        let part_bytes = base.bytes.div_ceil(base.parts.into()) as usize;
        for index in 0..base.parts {
            let part;
            (part, reader) = blocking(move || (next_part(&mut reader, part_bytes), reader)).await;
            let part = part.map_err(|error| no_base(&error))?;

            *begun += 1;
            self.archive.put(&base.part(self.line, index), || part).await?;
        }

        // The snapshot keeps old files on the replica's disk.
        blocking(move || drop(reader)).await;
        BaseReader::new(&self.archive, self.line, base).finish().await.map(drop)
    }

    /// Frees the space of a base that has failed, which the log may need. Pruning removes what is left.
    async fn discard(&self, base: Base, parts: u32) {
        let impatient = self.archive.without_retries();
        for index in 0..parts {
            if impatient.delete(&base.part(self.line, index)).await.is_err() {
                break;
            }
        }
    }

    /// Reads back the two newest bases and their log, and prunes. `read_back` need not be read again.
    pub(super) async fn prove(&self, read_back: Option<Base>) -> Result<Outcome> {
        let mut findings = self.examine(read_back).await?;
        if findings.earlier.is_some() || findings.newest.is_some() {
            sleep(SECOND_OPINION_DELAY).await;
            findings = self.examine(read_back).await?;
        }

        let Findings { earlier, newest } = findings;
        earlier.iter().chain(&newest).for_each(|damage| self.watch.note_damage(damage));
        if newest.is_some() {
            return Ok(Outcome::Damaged);
        }

        // A clock that is far ahead must not end the retention early.
        let now = self.member.replicated_time();
        let keep = u64::try_from(self.config.keep.as_nanos()).unwrap_or(u64::MAX);
        let oldest = self.member.reached_time().min(Clock::new().now().unix).saturating_sub(keep);

        let earlier_proofs = self.archive.proofs(self.line).await?;
        self.archive.put_marker(&self.line.proof(now)).await?;
        for time in earlier_proofs.into_iter().filter(|time| *time < now) {
            self.archive.delete(&self.line.proof(time)).await?;
        }
        prune(&self.archive, self.line, oldest).await?;
        Ok(Outcome::Proved(now))
    }

    async fn examine(&self, read_back: Option<Base>) -> Result<Findings> {
        let two_newest = |bases: &[Base]| bases.len().saturating_sub(2);
        let catalog = Catalog::read_from(&self.archive, self.line, two_newest).await?;
        let Some((newest, earlier)) = catalog.bases.split_last() else {
            return Err(ArchiveError::new(
                Cause::Unavailable,
                "the archive lists no base to prove",
            ));
        };

        let prove = async |base: Base, next: Option<Point>| {
            if Some(base) != read_back {
                prove_base(&self.archive, &catalog, &base).await?;
            }
            prove_log(&self.archive, &catalog, base.end, next).await
        };
        let mut findings =
            Findings { earlier: None, newest: only_damage(prove(*newest, None).await)? };

        // An operator may have retired the keys of the earlier part.
        let has_keys = |base: &&Base| {
            let mut keys = catalog.chunks.iter().map(|chunk| chunk.key).chain([base.key]);
            keys.all(|key| self.archive.keys.get(key).is_ok())
        };
        if let Some(earlier) = earlier.last().filter(has_keys) {
            findings.earlier = only_damage(prove(*earlier, Some(newest.end)).await)?;
        }
        Ok(findings)
    }
}

/// The seconds come first. In an idle group, the replacement of a damaged base has the same operation, and only its id
/// makes it the newest.
fn base_id(time: u64) -> u64 {
    Duration::from_nanos(time).as_secs() << 32 | entropy() >> 32
}

fn next_part(reader: &mut BackupReader, part_bytes: usize) -> io::Result<Vec<u8>> {
    let mut part = Vec::with_capacity(part_bytes);
    while part.len() < part_bytes && reader.left() > 0 {
        part.extend_from_slice(&reader.next_chunk(READ_BYTES.min(part_bytes - part.len()))?);
    }
    Ok(part)
}

fn no_base(error: &dyn std::error::Error) -> ArchiveError {
    ArchiveError::new(Cause::Unavailable, format!("cannot take a base: {}", ErrorChain(error)))
}
