//! What differs between the formats of a journal. A workflow keeps the format of its start.

#[derive(Clone, Copy, Default, PartialEq, PartialOrd)]
pub(in crate::actors) enum Format {
    /// Written by release 0.1.3, and by its groups until their next version.
    One,
    #[default]
    Two,
}

impl Format {
    /// Only a journal of format 1 has no seed.
    pub(in crate::actors) fn of(seed: Option<u64>) -> Self {
        if seed.is_some() { Self::Two } else { Self::One }
    }

    /// Whether turns and steps name the format, in a field that 0.1.3 does not know.
    pub(in crate::actors) fn is_announced(self) -> bool {
        self >= Self::Two
    }

    /// Whether the journal has inputs and hashes, and a decision more than starts and stops.
    pub(in crate::actors) fn records_details(self) -> bool {
        self >= Self::Two
    }

    /// Whether a commit is an entry of the journal, of which parents are told.
    pub(in crate::actors) fn records_commits(self) -> bool {
        self >= Self::Two
    }

    /// Whether a step that may have had an attempt is told apart from one that has had none.
    pub(in crate::actors) fn records_attempts(self) -> bool {
        self >= Self::Two
    }

    /// Whether the stored workflow knows that its undo actions have begun.
    pub(in crate::actors) fn records_undoing(self) -> bool {
        self >= Self::Two
    }

    /// Whether the code sees one outcome at a time, so that `select!` decides alike in every replay.
    pub(in crate::actors) fn shows_outcomes_singly(self) -> bool {
        self >= Self::Two
    }

    /// Whether a limit makes the workflow wait, instead of giving the code an error.
    pub(in crate::actors) fn waits_at_limits(self) -> bool {
        self >= Self::Two
    }

    /// Whether a refused operation keeps its number, and a refused message can be sent later.
    pub(in crate::actors) fn withholds_refused(self) -> bool {
        self >= Self::Two
    }

    /// Whether a cancellation overtakes the turn in flight and untried steps, but not a returned output.
    pub(in crate::actors) fn orders_cancellations(self) -> bool {
        self >= Self::Two
    }

    /// Whether a child knows which parents need it, takes no place, and can outlive its parent.
    pub(in crate::actors) fn tracks_children(self) -> bool {
        self >= Self::Two
    }

    /// Whether unread and late signals are accounted for.
    pub(in crate::actors) fn tracks_signals(self) -> bool {
        self >= Self::Two
    }

    /// Whether the undo actions of dropped branches are searched for.
    pub(in crate::actors) fn undoes_dropped_branches(self) -> bool {
        self >= Self::Two
    }

    /// Whether a retried undo action continues, instead of starting over.
    pub(in crate::actors) fn resumes_undo_actions(self) -> bool {
        self >= Self::Two
    }

    /// Whether the workflow can have a state and updates.
    pub(in crate::actors) fn has_state(self) -> bool {
        self >= Self::Two
    }

    /// Whether an error can keep its typed reason.
    pub(in crate::actors) fn has_typed_failures(self) -> bool {
        self >= Self::Two
    }

    /// Whether the key can be stored without the result.
    pub(in crate::actors) fn keeps_keys(self) -> bool {
        self >= Self::Two
    }

    /// Whether a step's job may take the next turn.
    pub(in crate::actors) fn looks_ahead(self) -> bool {
        self >= Self::Two
    }
}
