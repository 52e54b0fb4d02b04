//! The replies that are on their way to workflows.
//!
//! An actor changes its state in one operation, and its caller's journal may get the reply in a later one. An export
//! between the two would have the money neither in the actor nor in the workflow, so it adds such replies itself.

use crate::actors::{
    model::{
        ActorId,
        ask::AskHeader,
        value::{append, decode},
    },
    state::State,
    workflow_data::{
        control::{Control, LibraryMessage, Waiter},
        journal::{Attempts, Entry, MILLISECOND, Outcome},
        stored::Stored,
    },
};
use std::collections::BTreeMap;

pub(super) struct Replies<'a> {
    by_workflow: BTreeMap<&'a ActorId, Vec<Reply>>,
    /// In milliseconds since the Unix epoch.
    now: u64,
}

struct Reply {
    waiter: Waiter,
    outcome: Outcome,
    /// `None` if the journal has that already.
    is_unchanged: Option<bool>,
}

impl<'a> Replies<'a> {
    pub(super) fn queued_in(state: &'a State) -> Self {
        let mut by_workflow = BTreeMap::<_, Vec<_>>::new();
        for (to, _, message, _) in state.undelivered() {
            if state.head.workflows.contains_key(&to.type_name)
                && let Some(reply) = Reply::of(message)
            {
                by_workflow.entry(to).or_default().push(reply);
            }
        }
        Self { by_workflow, now: state.now() / MILLISECOND }
    }

    /// Ends the calls of a workflow that their actors have answered.
    pub(super) fn add_to(&self, workflow: &ActorId, stored: &mut Stored) {
        let Stored { progress, safeguards, journal, .. } = stored;
        let time = self.now.saturating_sub(progress.started_at);

        for Reply { waiter, outcome, is_unchanged } in
            self.by_workflow.get(workflow).into_iter().flatten()
        {
            let place = progress.open.iter().position(|(id, _)| *id == waiter.id);
            let Some(place) = place.filter(|_| waiter.run == progress.run) else { continue };
            progress.open.remove(place);

            // A plain workflow gets `Replied` also for a call that has changed nothing.
            if let Some(is_unchanged) =
                is_unchanged.filter(|is_unchanged| *is_unchanged || safeguards.declared.is_saga)
            {
                append(&(time, Entry::Repeatable(waiter.id, is_unchanged)), journal);
            }
            append(&(time, Entry::Done(waiter.id, outcome.clone(), Attempts::default())), journal);
        }
    }
}

impl Reply {
    fn of(message: &[u8]) -> Option<Self> {
        let (header, message) = AskHeader::split(message);
        let LibraryMessage::Internal(control) = decode(message).ok()? else { return None };
        let answer = || Some(header.as_ref()?.outcome()?.clone().map_err(Into::into));

        let (waiter, outcome, is_unchanged) = match control {
            Control::Replied(waiter) => (waiter, answer()?, Some(false)),
            Control::RepliedUnchanged(waiter) => (waiter, answer()?, Some(true)),
            Control::Overflow(waiter, outcome) => (waiter, outcome, None),
            _ => return None,
        };
        Some(Self { waiter, outcome, is_unchanged })
    }
}
