//! Restores some operations from the bucket as it was at some moment, and compares them with the group's own past.

use super::{
    Case,
    objects::chunk_named,
    verdict::{Rule, Verdict},
};
use crate::world::{Listing, Note, Subject};
use std::collections::HashSet;
use vsr_actor::archive::{Cut, verify};
use vsr_core::{Entry, Origin};

impl<S: Subject> Case<S> {
    pub(super) async fn check_restores(&mut self) -> Verdict {
        let notes = self.group.notes().await;
        let mut numbers = HashSet::new();
        let is_new = |note: &Note| note.number == 0 || numbers.insert(note.number);
        assert!(notes.iter().all(is_new), "a retried call is executed once");

        let last = self.group.bucket.moment();
        let earlier = self.random.below(last as u64 + 1) as usize;

        for moment in [earlier, last] {
            if let Some(listing) = self.listing_at(moment).await {
                self.check_listing(&listing, &notes).await?;
            }
        }
        self.check_activation(&notes).await?;
        self.check_skipped_request(&notes).await
    }

    async fn check_listing(&mut self, listing: &Listing, notes: &[Note]) -> Verdict {
        if listing.catalog.ranges().len() > 1 {
            self.situations.insert("a gap".into());
        }
        let damage = verify(&listing.archive, &listing.catalog).await.unwrap();
        Rule::ExactRestores.require(damage.is_empty(), || format!("{damage:?}"))?;

        let Some(note) = self.draw_note(listing, notes) else { return Ok(()) };
        let op = self.log.op_at(note.time);
        assert_eq!(self.log.time_of(op), note.time, "a handler sees the time of its operation");
        if self.log.entry_with(op).unwrap().first().0 < op {
            self.situations.insert("a cut inside an entry".into());
        }

        // The two states differ by that note.
        let cuts = self.random.pick(&[
            [Cut::Op(op), Cut::Time(note.time - 1)],
            [Cut::Time(note.time), Cut::Op(op - 1)],
        ]);
        self.check_restore(listing, cuts[0], op, notes).await?;
        self.check_restore(listing, cuts[1], op - 1, notes).await
    }

    /// Returns a note that is listed, as is the operation before it.
    fn draw_note(&mut self, listing: &Listing, notes: &[Note]) -> Option<Note> {
        let ranges = listing.catalog.ranges();
        let is_listed = |note: &Note| {
            ranges.iter().any(|range| range.start.time < note.time && note.time <= range.end.time)
        };

        let listed: Vec<_> = notes.iter().copied().filter(is_listed).collect();
        (!listed.is_empty()).then(|| self.random.pick(&listed))
    }

    /// Restores the last activation.
    async fn check_activation(&mut self, notes: &[Note]) -> Verdict {
        let version = self.log.version_at(u64::MAX);
        if version == 0 {
            return Ok(());
        }

        let ends = self.log.entries.iter().map(|entry| entry.last().0);
        let op = ends.rev().take_while(|op| self.log.version_at(*op) == version).last().unwrap();
        self.check_earliest_restore(op, "a cut at an activation", notes).await
    }

    /// Restores a request that the group has logged but not executed, which only the sessions of the base can tell.
    async fn check_skipped_request(&mut self, notes: &[Note]) -> Verdict {
        // Only a plain state machine has a note for each request.
        if S::HAS_EFFECTS {
            return Ok(());
        }

        let is_skipped = |(entry, index): &(&Entry, usize)| {
            let note = notes.binary_search_by_key(&entry.timestamp(*index), |note| note.time);
            matches!(entry.origin(*index), Origin::Request { .. }) && note.is_err()
        };
        let skipped = self.log.operations().find(is_skipped);
        let Some(op) = skipped.map(|(entry, index)| entry.op(index).0) else { return Ok(()) };
        self.check_earliest_restore(op, "a cut at a skipped request", notes).await
    }

    /// Restores `op` as soon as the log has it, so that no later base stands in for the replay.
    async fn check_earliest_restore(
        &mut self,
        op: u64,
        situation: &str,
        notes: &[Note],
    ) -> Verdict {
        let has_op = |name: &str| chunk_named(name).is_some_and(|chunk| chunk.end.op >= op);
        let put = self.group.bucket.changes().iter().position(|change| has_op(&change.name));
        let Some(put) = put else { return Ok(()) };
        let Some(listing) = self.listing_at(put + 1).await.filter(|listing| listing.has(op)) else {
            return Ok(());
        };

        self.situations.insert(situation.into());
        self.check_restore(&listing, Cut::Op(op), op, notes).await
    }

    /// `cut` must lead to the state after `op`.
    async fn check_restore(&self, listing: &Listing, cut: Cut, op: u64, notes: &[Note]) -> Verdict {
        let rule = Rule::ExactRestores;
        let restored = listing.restore::<S>(cut).await.map_err(|error| rule.broken(error))?;
        let (found, version) = restored.finish().await;

        let time = self.log.time_of(op);
        let expected = &notes[..notes.partition_point(|note| note.time <= time)];
        rule.require(found == expected, || {
            format!("{cut} has {} notes, but the group had {}", found.len(), expected.len())
        })?;

        let active = self.log.version_at(op);
        rule.require(version == active, || format!("{cut} has version {version}, not {active}"))
    }
}
