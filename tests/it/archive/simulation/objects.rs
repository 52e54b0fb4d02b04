//! Checks each change of the bucket, including those whose objects were pruned later.

use super::{
    Case,
    verdict::{Rule, Verdict},
};
use crate::world::{Listing, SECOND, Subject};
use bytes::Bytes;
use std::{
    collections::{BTreeMap, BTreeSet},
    time::{Duration, UNIX_EPOCH},
};
use tokio::time::Instant;
use vsr_actor::archive::{
    Base, Chunk, Line, Listed, Range,
    parsers::{decode_entries, unseal},
};

/// The test and the replicas read the time of day at different moments of a machine that may be busy.
const CLOCK_ERROR: Duration = SECOND.saturating_mul(3);

/// Returns the line of an object in the folder `kind`, and its name in a listing.
fn listed(name: &str, kind: &str) -> Option<(Line, Listed)> {
    let (line, rest) = name.split_once('/')?;
    let name = rest.strip_prefix(kind)?.strip_prefix('/')?.into();
    Some((line.parse().ok()?, Listed { name, bytes: 0 }))
}

pub(super) fn chunk_named(name: &str) -> Option<Chunk> {
    listed(name, "log").map(|(_, listed)| Chunk::parse(&listed).unwrap())
}

fn base_named(name: &str) -> Option<(Line, Base)> {
    listed(name, "base").map(|(line, listed)| (line, Base::parse(&listed).unwrap()))
}

/// Returns the nanoseconds since 1970 at an instant of the paused clock.
fn time_of_day(at: Instant) -> u64 {
    let now = std::time::Instant::now();
    let unix = UNIX_EPOCH.elapsed().unwrap() + at.into_std().saturating_duration_since(now);
    (unix - now.saturating_duration_since(at.into_std())).as_nanos() as u64
}

impl<S: Subject> Case<S> {
    pub(super) async fn check_objects(&mut self) -> Verdict {
        self.check_entries()?;
        self.check_bases()?;
        self.check_deletions().await?;
        self.check_lines()?;

        if self.log.dropped > 0 {
            self.situations.insert("a dropped entry".into());
        }
        Ok(())
    }

    fn check_entries(&mut self) -> Verdict {
        let mut starts = BTreeMap::new();
        for change in self.group.bucket.changes() {
            let Some((chunk, object)) = chunk_named(&change.name).zip(change.after) else {
                continue;
            };
            self.check_chunk(&chunk, &change.name, object)?;

            if *starts.entry(chunk.after).or_insert(chunk.end) != chunk.end {
                self.situations.insert("overlapping chunks".into());
            }
        }
        Ok(())
    }

    fn check_chunk(&self, chunk: &Chunk, name: &str, object: Bytes) -> Verdict {
        let rule = Rule::OnlyCommittedEntries;
        let content = unseal(&self.group.settings.keys, chunk.key, name, object).unwrap();
        let entries = decode_entries(chunk, content);

        for entry in entries.map_err(|fault| rule.broken(format!("{name} {fault}")))? {
            let committed = self.log.entry_with(entry.last().0);
            rule.require(committed == Some(&entry), || format!("{entry:?} is not {committed:?}"))?;
        }
        Ok(())
    }

    fn check_bases(&mut self) -> Verdict {
        let mut names = BTreeSet::new();
        let mut needed = BTreeMap::new();

        for change in self.group.bucket.changes() {
            let name = change.name.to_string();
            match (base_named(&name), change.after.is_some()) {
                (Some((line, base)), true) => {
                    self.check_base_name(&base)?;
                    let parts: Vec<_> =
                        (0..base.parts).map(|index| base.part(line, index)).collect();
                    needed.insert(name, parts);
                }
                (Some(_), false) => {
                    self.situations.insert("a pruned base".into());
                    needed.remove(&name);
                }
                (None, true) => _ = names.insert(name),
                (None, false) => _ = names.remove(&name),
            }

            let missing = needed.values().flatten().find(|part| !names.contains(*part));
            Rule::BasesHaveParts
                .require(missing.is_none(), || format!("{missing:?} is missing"))?;
        }
        Ok(())
    }

    fn check_base_name(&self, base: &Base) -> Verdict {
        let entry = self.log.entry_with(base.end.op);
        let end = entry.map(|entry| (entry.last().0, entry.last_timestamp(), entry.hash()));

        let is_committed = end == Some((base.end.op, base.end.time, base.end.hash));
        Rule::OnlyCommittedEntries.require(is_committed, || format!("{base:?} is not at {end:?}"))
    }

    /// Compares the listings before and after each series of deletions.
    async fn check_deletions(&self) -> Verdict {
        let changes = self.group.bucket.changes();
        let mut moment = 0;

        for series in changes.chunk_by(|one, next| one.after.is_some() == next.after.is_some()) {
            let before = moment;
            moment += series.len();

            let last = series.last().unwrap();
            if last.after.is_none() && series.iter().any(|change| !change.name.contains("/proof/"))
            {
                self.check_retention(before, moment, last.at).await?;
            }
        }
        Ok(())
    }

    async fn check_retention(&self, before: usize, after: usize, at: Instant) -> Verdict {
        let keep = self.group.settings.writer.keep - CLOCK_ERROR;
        let oldest = self.log.op_at(time_of_day(at) - keep.as_nanos() as u64);
        let before = self.ranges_at(before).await;
        let after = self.ranges_at(after).await;

        for range in before.iter().filter(|range| range.end.op >= oldest) {
            let start = range.start.op.max(oldest);
            let is_kept =
                after.iter().any(|kept| kept.start.op <= start && range.end.op <= kept.end.op);
            Rule::Retention.require(is_kept, || {
                format!("{start} to {} must stay, but only {after:?} is left", range.end.op)
            })?;
        }
        Ok(())
    }

    pub(super) async fn listing_at(&self, moment: usize) -> Option<Listing> {
        Listing::of(self.group.bucket.as_of(moment), self.group.settings.keys.clone()).await
    }

    async fn ranges_at(&self, moment: usize) -> Vec<Range> {
        let bucket = self.group.bucket.as_of(moment);
        let listings = Listing::all(bucket, self.group.settings.keys.clone()).await;
        listings.iter().flat_map(|listing| listing.catalog.ranges()).collect()
    }
}
