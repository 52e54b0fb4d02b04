//! Writes the entries that the archive's log lacks.

use super::{LISTING_DELAY_MAX, Watch, WriterConfig, picture::Picture};
use crate::archive::{
    error::{ArchiveError, Result},
    names::{Base, Chunk, Line, Point},
    objects::Archive,
};
use std::{mem, time::Duration};
use tokio::time::Instant;

/// How often the log is listed while the tail has entries. What is still missing at the second listing is late.
const LOOK_INTERVAL: Duration = Duration::from_secs(5);

/// How often the bases and proofs are listed too.
const SURVEY_INTERVAL: Duration = Duration::from_secs(60);

/// Listings are billed like writes, so an idle group makes few (A10).
const IDLE_INTERVAL: Duration = Duration::from_secs(3600);

/// A start first lists the chunks of this many recent operations, whose names usually say enough about the rest.
const FIRST_LOOK_OPS: u64 = 500;

/// A primary soon has all that is committed. An archive that stays ahead of it is another group's.
const AHEAD_TIME_MAX: Duration = Duration::from_secs(30);

pub(super) struct Shipper {
    archive: Archive,
    line: Line,
    config: WriterConfig,
    pub(super) watch: Watch,
    pub(super) picture: Picture,
    pub(super) proved_at: Option<u64>,
    /// Both are `None` after an error, because others may have written meanwhile.
    looked_at: Option<Instant>,
    surveyed_at: Option<Instant>,
    /// The end of the tail at the first look. Until there is a base, no earlier entry is of use.
    first_end: Option<u64>,
    /// The ends of the tail at the last two looks.
    late: u64,
    seen: u64,
    own_base: Option<(Base, Instant)>,
    /// The last chunk of the last look, and this writer's own since then. The next look must find them again.
    witnesses: Vec<Chunk>,
    ahead_since: Option<Instant>,
    was_primary: bool,
    has_lost_objects: bool,
}

impl Shipper {
    pub(super) fn new(archive: Archive, line: Line, config: WriterConfig, watch: Watch) -> Self {
        Self {
            archive,
            line,
            config,
            watch,
            picture: Picture::default(),
            proved_at: None,
            looked_at: None,
            surveyed_at: None,
            first_end: None,
            late: 0,
            seen: 0,
            own_base: None,
            witnesses: Vec::new(),
            ahead_since: None,
            was_primary: false,
            has_lost_objects: false,
        }
    }

    /// Writes what is due at this replica.
    pub(super) async fn ship_due(&mut self) -> Result<()> {
        let shipped = self.try_ship_due().await;
        if shipped.is_err() {
            self.looked_at = None;
            self.surveyed_at = None;
        }
        shipped
    }

    async fn try_ship_due(&mut self) -> Result<()> {
        let is_primary = self.watch.tail.extent().is_primary;
        let has_taken_over = !mem::replace(&mut self.was_primary, is_primary) && is_primary;
        if has_taken_over || self.is_look_due() {
            self.look().await?;
        }

        self.compare()?;
        if self.is_behind_archive(is_primary)? {
            return Ok(());
        }
        if is_primary || self.first_missing() < self.late {
            self.ship().await?;
        }
        Ok(())
    }

    /// Writes all that the archive lacks, before the replica stops.
    pub(super) async fn ship_all(&mut self) -> Result<()> {
        if self.first_missing() < self.watch.tail.extent().end {
            self.look().await?;
            if self.picture.ahead().is_none() {
                self.ship().await?;
            }
        }
        Ok(())
    }

    pub(super) fn add_own_base(&mut self, base: Base) {
        self.own_base = Some((base, Instant::now()));
        self.picture.add_base(base);
    }

    /// Returns whether objects have vanished since the last call.
    pub(super) fn take_has_lost_objects(&mut self) -> bool {
        mem::take(&mut self.has_lost_objects)
    }

    /// Returns whether no base and log can ever reach the tail.
    pub(super) fn has_gap(&self) -> bool {
        self.picture.restorable().is_none_or(|end| end.op < self.first_missing())
    }

    /// Returns whether no proof has followed the newest base. Its writer may have stopped in between.
    pub(super) fn lacks_proof(&self) -> bool {
        self.picture.newest_base().is_some_and(|base| self.proved_at < Some(base.end.time))
    }

    /// Returns the operation before the first entry that this replica could add.
    fn first_missing(&self) -> u64 {
        // What precedes the oldest base was pruned, and must not come back.
        let oldest = self.picture.oldest_base().map(|base| base.end.op).or(self.first_end);
        self.picture.reach(self.watch.tail.extent().start.max(oldest.unwrap_or(0)))
    }

    fn is_look_due(&self) -> bool {
        let extent = self.watch.tail.extent();
        let is_idle = extent.start == extent.end && (extent.end == 0 || !self.has_gap());
        let interval = match is_idle {
            false => LOOK_INTERVAL,
            true if self.lacks_proof() => SURVEY_INTERVAL,
            true => IDLE_INTERVAL,
        };
        self.looked_at.is_none_or(|at| at.elapsed() >= interval)
    }

    async fn look(&mut self) -> Result<()> {
        let began = Instant::now();
        let end = self.watch.tail.extent().end;

        if self.has_gap() || self.surveyed_at.is_none_or(|at| at.elapsed() >= SURVEY_INTERVAL) {
            self.survey().await?;
        }
        if self.first_end.is_none() {
            let newest = self.archive.chunks(self.line, end.saturating_sub(FIRST_LOOK_OPS)).await?;
            self.take_listing(newest)?;
            self.watch.tail.release(self.first_missing());
            self.first_end = Some(end);
        }

        let mut chunks = self.list_recent_chunks().await?;
        if let Some(lost) = self.lost_witness(&chunks).await? {
            self.start_over(lost).await?;
            chunks = self.list_recent_chunks().await?;
        }
        if let Some(last) = chunks.last() {
            self.witnesses = vec![*last];
        }

        // From here on, only what this writer has seen counts. Another one may not have noticed a loss yet.
        let start = self.watch.tail.extent().start;
        self.take_listing(
            chunks.into_iter().map(|chunk| Chunk { since: chunk.after, ..chunk }).collect(),
        )?;
        if self.picture.oldest_base().is_some() {
            self.watch.tail.release(self.first_missing());
        } else {
            self.watch.tail.release(self.picture.reach(start));
        }

        self.late = mem::replace(&mut self.seen, end);
        self.looked_at = Some(began);
        Ok(())
    }

    /// Lists the bases and the proofs.
    pub(super) async fn survey(&mut self) -> Result<()> {
        let mut bases = self.archive.bases(self.line).await?;
        self.own_base.take_if(|(_, written)| written.elapsed() > LISTING_DELAY_MAX);
        bases.extend(self.own_base.map(|(base, _)| base));
        if let Some(newest) = bases.iter().max_by_key(|base| base.end.op) {
            self.archive.keys.get(newest.key)?;
        }

        self.has_lost_objects |= bases.is_empty() && self.picture.newest_base().is_some();
        self.picture.set_bases(bases);
        self.compare()?;

        self.proved_at = self.archive.proofs(self.line).await?.pop().max(self.proved_at);
        self.surveyed_at = Some(Instant::now());
        self.compare()
    }

    /// This also lists the writer's own chunks since the last look, and any of another group among them.
    async fn list_recent_chunks(&self) -> Result<Vec<Chunk>> {
        let start = self.watch.tail.extent().start;
        let restorable = self.picture.restorable().map_or(start, |end| end.op);
        self.archive.chunks(self.line, start.min(restorable)).await
    }

    /// An archive that was moved, emptied or unmounted lacks the earliest witnesses, so one request suffices.
    async fn lost_witness(&self, listed: &[Chunk]) -> Result<Option<Chunk>> {
        let is_unlisted = |witness: &&Chunk| {
            !listed.iter().any(|chunk| (chunk.after, chunk.end) == (witness.after, witness.end))
        };
        let Some(witness) = self.witnesses.iter().find(is_unlisted) else { return Ok(None) };

        let exists = self.archive.has(&witness.name(self.line)).await?;
        Ok((!exists).then_some(*witness))
    }

    /// Believes nothing that it knew of the line. If that has a gap now, a base becomes due.
    async fn start_over(&mut self, lost: Chunk) -> Result<()> {
        self.picture.forget_log();
        self.own_base = None;
        self.survey().await?;
        self.witnesses.clear();

        // Pruning deletes only what a base has replaced.
        if self.picture.newest_base().is_none_or(|base| base.end.op < lost.end.op) {
            let fault = "has vanished. Check that the archive was not moved or unmounted, and that nothing deletes objects";
            self.watch.note_damage(&ArchiveError::damaged(&lost.name(self.line), fault));
            self.has_lost_objects = true;
        }
        Ok(())
    }

    fn take_listing(&mut self, chunks: Vec<Chunk>) -> Result<()> {
        // No one key file could restore a log to which writers with different files have added.
        let base = self.picture.newest_base().map_or(0, |base| base.end.op);
        for chunk in chunks.iter().filter(|chunk| chunk.end.op > base) {
            self.archive.keys.get(chunk.key)?;
        }

        self.picture.set_chunks(chunks);
        self.compare()
    }

    /// Takes in the objects that the tail has reached, and publishes the result.
    fn compare(&mut self) -> Result<()> {
        self.picture.compare_with(&self.watch.tail)?;
        self.watch.set_progress(self.line, self.picture.restorable(), self.proved_at);
        Ok(())
    }

    /// A replica writes nothing until it has compared all objects, because they may be another group's.
    fn is_behind_archive(&mut self, is_primary: bool) -> Result<bool> {
        let ahead = self.picture.ahead();
        let Some(op) = ahead.filter(|_| is_primary) else {
            self.ahead_since = None;
            return Ok(ahead.is_some());
        };

        if self.ahead_since.get_or_insert_with(Instant::now).elapsed() < AHEAD_TIME_MAX {
            return Ok(true);
        }
        Err(ArchiveError::refused(format!(
            "the archive has operation {op}, which this group has not reached, so this replica writes nothing. If the \
             group runs on a copy of another's disks, give it a new path in --archive, and restart it"
        )))
    }

    /// Writes up to the present end of the tail, so that a busy group cannot keep a round from ending.
    async fn ship(&mut self) -> Result<()> {
        let end = self.watch.tail.extent().end;
        loop {
            let after = self.first_missing();
            let through = self.picture.next_stretch(after).unwrap_or(end).min(end);
            let entries = self.watch.tail.entries(after, through, self.config.chunk_bytes);
            let (Some(first), Some(last)) = (entries.first(), entries.last()) else {
                return Ok(());
            };

            // The tail may have overflowed in this very moment.
            let after = first.first().0 - 1;
            let chunk = Chunk {
                end: Point::after(last),
                after,
                since: self.picture.since(after),
                holds_effects: self.config.holds_effects,
                key: self.archive.keys.current().id,
                bytes: 0,
            };
            let encode = move || {
                let mut content = Vec::new();
                entries.iter().for_each(|entry| entry.encode(&mut content));
                content
            };
            self.archive.put(&chunk.name(self.line), encode).await?;

            self.witnesses.push(chunk);
            self.picture.cover(&chunk);
            self.compare()?;
        }
    }
}
