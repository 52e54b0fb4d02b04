//! Finds the line of a group (A5).
//!
//! A cluster id is no identity, because two groups at the same addresses have the same one. A restored or forced group
//! has a history id. A founded group has none, and outlives the storages of its founders. So each member marks the
//! line with the incarnations of all members, where later ones find it.

use crate::archive::{error::Result, names::Line, objects::Archive};
use std::collections::BTreeSet;
use vsr_core::Membership;

#[derive(Default)]
pub(super) struct Marks {
    line: Option<Line>,
    /// The incarnations whose marks this writer has put.
    written: BTreeSet<u64>,
}

impl Marks {
    /// Returns the line once each member has its mark, or `None` while the replica is in no group.
    ///
    /// A start writes the marks again, which also shows at once whether it may write.
    pub(super) async fn keep_up(
        &mut self,
        archive: &Archive,
        membership: &Membership,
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
                known.map_or(Line(lowest), |(line, _)| line)
            }
        };
        self.line = Some(line);

        for incarnation in own {
            if !self.written.contains(&incarnation) {
                archive.put_marker(&line.mark(incarnation)).await?;
                self.written.insert(incarnation);
            }
        }
        Ok(Some(line))
    }

    /// Makes the next round write the marks again, because the line may have been deleted.
    pub(super) fn forget(&mut self) {
        self.written.clear();
    }
}
