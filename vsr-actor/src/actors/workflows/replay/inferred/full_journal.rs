//! Infers whether the code handles `JournalFull`.

use crate::actors::{
    model::{Encoded, Failure},
    workflows::{WorkflowError, replay::Replay},
};

/// How the function ends in a trial in which all new operations are refused.
#[derive(PartialEq)]
struct Reaction {
    /// `None` if it waits for an earlier operation. An error is its text, without that of the refusal.
    returned: Option<Result<Encoded, String>>,
    refusals: u32,
}

impl Replay {
    /// Returns whether the code winds down on purpose when the journal is full. Other code would take the limit for a
    /// failure of its business, so it never sees the error.
    pub(in crate::actors::workflows::replay) fn handles_full_journal(&self) -> bool {
        let Some(reaction) = self.reaction_to(WorkflowError::JournalFull) else { return false };
        let text = WorkflowError::JournalFull.to_string();
        match &reaction.returned {
            Some(Ok(_)) if reaction.refusals <= 1 => true,
            Some(Err(error)) if error.is_empty() => false,
            // Code that looks for this variant treats other errors differently, even one with the same text.
            _ => [text.into(), Failure::Panicked.into()]
                .into_iter()
                .all(|other| self.reaction_to(other).as_ref() != Some(&reaction)),
        }
    }

    fn reaction_to(&self, error: WorkflowError) -> Option<Reaction> {
        let mut trial = Self::trial(&self.origin, u64::MAX);
        let copy = trial.play_all().ok()?;
        crate::util::caught(|| trial.refuse_all(&copy, error.clone())).ok()?.ok()?;

        let operations = copy.lock();
        let own_words = |returned: WorkflowError| {
            returned.to_string().replace(&format!("{error:?}"), "").replace(&error.to_string(), "")
        };
        // Withheld messages are sent after all.
        let refusals = operations.refusals.saturating_sub(operations.withheld.len() as u32);
        let has_noticed = operations.refusal_seen_at > 0;
        if !has_noticed {
            return None;
        }

        let returned = operations.returned.clone().map(|returned| returned.map_err(own_words));
        Some(Reaction { returned, refusals })
    }
}
