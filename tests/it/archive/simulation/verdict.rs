//! What a run can show.

use std::collections::BTreeSet;

/// The troubles and the rare states that have occurred.
pub(crate) type Situations = BTreeSet<String>;

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Rule {
    /// A1.
    OnlyCommittedEntries,
    /// A2.
    CommitsDoNotWait,
    /// Once the troubles are over, at most the last 2 s are missing, and no writer reports a fault.
    CatchesUp,
    /// A5.
    OneLine,
    /// A6 and A7.
    ExactRestores,
    /// A8.
    EffectsAreArchived,
    /// A8.
    AnnouncementsAreArchived,
    /// Once the troubles are over, no effect waits. The troubles of the store alone lose none.
    EffectsResume,
    /// A9.
    BasesHaveParts,
    /// A9.
    Retention,
    /// A10.
    IdleIsQuiet,
}

#[derive(Debug)]
pub(crate) struct Violation {
    pub(crate) rule: Rule,
    pub(crate) detail: String,
}

pub(super) type Verdict = Result<(), Violation>;

impl Rule {
    pub(super) fn broken(self, detail: String) -> Violation {
        Violation { rule: self, detail }
    }

    pub(super) fn require(self, holds: bool, detail: impl FnOnce() -> String) -> Verdict {
        if holds { Ok(()) } else { Err(self.broken(detail())) }
    }
}
