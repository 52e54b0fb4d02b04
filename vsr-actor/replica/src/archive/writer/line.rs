//! Finds the line of a group (A5).
//!
//! A cluster id is no identity, because two groups at the same addresses have the same one. A restored or forced group
//! has a history id. A founded group has none, and outlives the storages of its founders. So each member marks the
//! line with the incarnations of all members, where later ones find it.

use super::LISTING_DELAY_MAX;
use crate::archive::{error::Result, names::Line, objects::Archive};
use std::{collections::BTreeSet, time::Duration};
use tokio::time::Instant;
use vsr_core::Membership;

#[derive(Default)]
pub(super) struct Marks {
    /// `None` until this writer has put a mark. Until then, the others may start another line.
    line: Option<Line>,
    /// The incarnations whose marks this writer has put.
    written: BTreeSet<u64>,
    /// When it put the first of them.
    written_at: Option<Instant>,
    /// The line that this writer would start, and since when that has been so.
    candidate: Option<(Line, Instant)>,
}

impl Marks {
    /// Returns the line once each member has its mark, or `None` while the replica is in no group or waits for marks.
    ///
    /// A start writes the marks again, which also shows at once whether it may write.
    pub(super) async fn keep_up(
        &mut self,
        archive: &Archive,
        membership: &Membership,
        is_primary: bool,
    ) -> Result<Option<Line>> {
        let line = match self.line.or(membership.history().map(|history| Line(history.id()))) {
            Some(line) => Some(line),
            None => self.find_or_start(archive, membership, is_primary).await?,
        };
        let Some(line) = line else { return Ok(None) };

        for incarnation in incarnations(membership) {
            if !self.written.contains(&incarnation) {
                archive.put_marker(&line.mark(incarnation)).await?;
                self.line = Some(line);
                self.written.insert(incarnation);
                self.written_at.get_or_insert_with(Instant::now);
            }
        }
        Ok(self.line)
    }

    /// Returns the line that has a mark of a member, or else a new one. Returns `None` while it is too early to tell.
    ///
    /// A new line is named after the lowest incarnation, so writers that know the same members start the same one.
    /// If that incarnation has just changed, the earlier members may have started a line that no listing shows yet.
    /// So a writer waits for `LISTING_DELAY_MAX` before it starts one.
    ///
    /// The founders had no earlier members, so their primary does not wait. A backup replica does, because it may
    /// have missed a change of members.
    async fn find_or_start(
        &mut self,
        archive: &Archive,
        membership: &Membership,
        is_primary: bool,
    ) -> Result<Option<Line>> {
        let own = incarnations(membership);
        let Some(new_line) = own.first().copied().map(Line) else { return Ok(None) };

        self.candidate.take_if(|(line, _)| *line != new_line);
        let (_, since) = self.candidate.get_or_insert_with(|| (new_line, Instant::now()));
        let has_waited = since.elapsed() >= LISTING_DELAY_MAX;
        let may_start = has_waited || (is_primary && are_founders(membership));

        let marks = archive.marks().await?;
        let known = marks.into_iter().find(|(_, incarnation)| own.contains(incarnation));
        Ok(known.map(|(line, _)| line).or(may_start.then_some(new_line)))
    }

    /// Makes the next round write the marks again, because the line may have been deleted.
    pub(super) fn forget(&mut self) {
        self.written.clear();
        self.written_at = None;
    }

    /// Repeats old marks, because a cleanup by age would take them first, and no command would find the line.
    pub(super) fn expire(&mut self, age_max: Duration) {
        if self.written_at.is_some_and(|at| at.elapsed() >= age_max) {
            self.forget();
        }
    }
}

fn incarnations(membership: &Membership) -> BTreeSet<u64> {
    membership.everybody().map(|member| member.incarnation.0).collect()
}

/// Returns whether the group has had no reconfiguration, except the choice of its first version (R14) or of results (L4).
///
/// That choice is operation 1, so most new groups leave epoch 0 at once.
fn are_founders(membership: &Membership) -> bool {
    let has_chosen = membership.version > 0 || membership.logs_results();
    membership.epoch.0 == 0 || (membership.since.0 == 1 && has_chosen)
}
