//! What differs between the formats of a group's actors.
//!
//! A format only rises. It rises with a new group or a new version, because no earlier binary may return then. Until
//! then, the group writes nothing that the release of its format could not read. `state/snapshot.rs` has the bytes, and
//! `workflow_data/format.rs` the formats of a single workflow.

#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, PartialOrd, Ord)]
pub(in crate::actors) enum ActorFormat {
    /// Release 0.1.2, and every state that has not applied a result.
    #[default]
    One = 1,
    /// Formats 2 to 4 are only read. They behave like format 5, and are written as that.
    Two = 2,
    Three = 3,
    Four = 4,
    /// Release 0.1.3.
    Five = 5,
    /// Release 0.1.4.
    Six = 6,
    /// Releases 0.1.5 and 0.1.6.
    Seven = 7,
    Eight = 8,
}

impl ActorFormat {
    pub(in crate::actors) const LATEST: Self = Self::Eight;

    pub(in crate::actors) fn from_number(number: u8) -> Option<Self> {
        use ActorFormat::*;

        let all = [One, Two, Three, Four, Five, Six, Seven, Eight];
        all.into_iter().find(|format| format.number() == number)
    }

    pub(in crate::actors) fn number(self) -> u8 {
        self as u8
    }

    /// Returns the latest format that a release can read, from its [generation](vsr_core::Work::result_generation).
    pub(in crate::actors) fn readable_by(generation: u8) -> Self {
        match generation {
            ..=1 => Self::Five,
            2 => Self::Six,
            3 => Self::Seven,
            _ => Self::Eight,
        }
    }

    /// Moves on to `format`, unless this one is later.
    #[inline]
    pub(in crate::actors) fn raise_to(&mut self, format: Self) {
        *self = format.max(*self);
    }

    /// Whether only the primary runs handlers, and the log carries their results. Indexes, checkpoints, workflows and
    /// transactions need that, and their errors call it "format 2".
    pub(in crate::actors) fn logs_results(self) -> bool {
        self >= Self::Two
    }

    /// Whether deleted data is erased from the files, which rewrites the records.
    pub(in crate::actors) fn erases(self) -> bool {
        self >= Self::Six
    }

    /// Whether a type can record its deletions for feeds.
    pub(in crate::actors) fn records_deletions(self) -> bool {
        self >= Self::Six
    }

    /// Whether the results of several effects can share a request.
    pub(in crate::actors) fn batches_effect_results(self) -> bool {
        self >= Self::Six
    }

    /// Whether an answer between actors can name the version that has asked.
    pub(in crate::actors) fn names_asking_version(self) -> bool {
        self >= Self::Six
    }

    /// Whether a new workflow gets a seed, and with it a journal of format 2.
    pub(in crate::actors) fn seeds_workflows(self) -> bool {
        self >= Self::Six
    }

    /// Whether an operator can end a workflow by hand.
    pub(in crate::actors) fn resolves_workflows(self) -> bool {
        self >= Self::Six
    }

    /// Whether a workflow can be a saga, and records what the hold after a restore needs.
    pub(in crate::actors) fn has_sagas(self) -> bool {
        self >= Self::Seven
    }

    /// Whether a workflow can be marked as a possible loss.
    pub(in crate::actors) fn records_possible_losses(self) -> bool {
        self >= Self::Seven
    }

    /// Whether an update can wait in its workflow's queue.
    pub(in crate::actors) fn queues_updates(self) -> bool {
        self >= Self::Seven
    }

    /// Whether a journal describes an update's state by its difference from the previous one.
    pub(in crate::actors) fn stores_state_differences(self) -> bool {
        self >= Self::Seven
    }

    /// Whether code that hangs or crashes again and again is paused.
    pub(in crate::actors) fn pauses_code(self) -> bool {
        self >= Self::Seven
    }

    /// Whether a timer can wait for disk space.
    pub(in crate::actors) fn waits_for_disk_space(self) -> bool {
        self >= Self::Seven
    }

    /// Whether every member reports a shortage of disk space, because no release that does not can run this format.
    pub(in crate::actors) fn reports_shortages(self) -> bool {
        self >= Self::Seven
    }

    /// Whether the dead letter of a repeating timer keeps the number of its missed rounds.
    pub(in crate::actors) fn keeps_missed_rounds(self) -> bool {
        self >= Self::Seven
    }

    /// Whether an effect records its customer, among whom the runner shares its places.
    pub(in crate::actors) fn records_customers(self) -> bool {
        self >= Self::Seven
    }

    /// Whether a runner's claim returns its op-number, which names the runner when it announces attempts.
    pub(in crate::actors) fn numbers_claims(self) -> bool {
        self >= Self::Seven
    }

    /// Whether the key of an expired workflow is in a table of its own, with the outcome if it is a saga.
    pub(in crate::actors) fn has_key_tables(self) -> bool {
        self >= Self::Eight
    }

    /// Whether an unknown outcome has an error of its own, about which a saga always asks.
    pub(in crate::actors) fn names_unknown_outcomes(self) -> bool {
        self >= Self::Eight
    }
}
