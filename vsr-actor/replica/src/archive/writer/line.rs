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
    line: Option<Line>,
    /// The incarnations whose marks this writer has put.
    written: BTreeSet<u64>,
    /// When it put the first of them.
    written_at: Option<Instant>,
    /// When a listing first had no mark of the group, and the incarnations of that time.
    first_miss: Option<(Instant, BTreeSet<u64>)>,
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
        let own: BTreeSet<u64> =
            membership.everybody().map(|member| member.incarnation.0).collect();
        let Some(&lowest) = own.first() else { return Ok(None) };

        let line = match (self.line, membership.history()) {
            (Some(line), _) => line,
            (None, Some(history)) => Line(history.id()),
            (None, None) => {
                let marks = archive.marks().await?;
                let known = marks.into_iter().find(|(_, incarnation)| own.contains(incarnation));
                match known {
                    Some((line, _)) => line,
                    None if self.may_start_line(&own, is_primary) => Line(lowest),
                    None => return Ok(None),
                }
            }
        };
        self.line = Some(line);

        for incarnation in own {
            if !self.written.contains(&incarnation) {
                archive.put_marker(&line.mark(incarnation)).await?;
                self.written.insert(incarnation);
                self.written_at.get_or_insert_with(Instant::now);
            }
        }
        Ok(Some(line))
    }

    /// The listing may be outdated, and a replica that has just joined would then start a second line. It joins as a
    /// backup replica, and the members change again if it takes the primary's seat.
    fn may_start_line(&mut self, own: &BTreeSet<u64>, is_primary: bool) -> bool {
        let (since, earlier) = self.first_miss.get_or_insert_with(|| (Instant::now(), own.clone()));
        is_primary && earlier == own || since.elapsed() >= LISTING_DELAY_MAX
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
