//! Lets a workflow's code log when it sees an entry for the first time, and silences it when it replays one.

use crate::{
    TraceContext,
    actors::{
        model::ActorId,
        spans::turn::{TurnSpan, is_anything_logged, silence},
        workflow_data::journal::{Entry, entries},
    },
};
use tracing::{dispatcher::DefaultGuard, span::EnteredSpan};

/// The default never logs, as for a trial or a check.
#[derive(Default)]
pub(super) struct Logging {
    /// The code has seen the entries that begin before this offset, in this process or another. 0 means unknown.
    seen: Option<usize>,
    trace: Option<TraceContext>,
    /// Whether this future has reached a new entry. It is never silenced again, because a span that it dropped in
    /// silence would keep its parent open for ever.
    is_live: bool,
    turn: Option<Box<TurnSpan>>,
}

/// Decides where the logs of this thread go, until it is dropped.
pub(super) enum Scope {
    Silent { _guard: DefaultGuard },
    Live { _span: EnteredSpan },
}

impl Logging {
    pub(super) fn enable(&mut self, seen: usize, trace: Option<TraceContext>) {
        self.seen = self.seen.max(Some(seen));
        self.trace = trace;
    }

    /// Returns the logging of a new future for the same journal.
    pub(super) fn for_restart(&self) -> Self {
        Self { seen: self.seen, trace: self.trace, ..Self::default() }
    }

    /// Notes that the code has seen the journal up to this length.
    pub(super) fn advance_to(&mut self, length: usize) {
        self.seen = self.seen.map(|seen| seen.max(length));
    }

    /// Takes back a wrong guess at this offset. If only its time was wrong, the code has still seen that entry.
    pub(super) fn correct_guess(&mut self, offset: usize, guessed: &[u8], stored: &[u8]) {
        let success_in = |bytes| match entries(bytes).next()? {
            Ok((_, Entry::Done(step, Ok(_), _))) => Some(step),
            _ => None,
        };
        let is_same_entry = success_in(guessed) == success_in(stored);
        self.seen = self.seen.map(|_| offset + usize::from(is_same_entry));
    }

    /// Returns the index of the first new entry. `bytes` are the encoding of `played`, and begin at the offset `from`.
    pub(super) fn first_new(
        &self,
        from: usize,
        bytes: &[u8],
        played: &[(u64, Entry)],
    ) -> Option<usize> {
        let seen = self.seen.filter(|_| !self.is_live && is_anything_logged())?;
        let index = if seen == 0 {
            // An earlier release has kept no count, but the code must have got as far as its last operation.
            played.iter().rposition(|(_, entry)| matches!(entry, Entry::Issued(_))).unwrap_or(0)
        } else {
            // An entry that is cut off counts too, as an error.
            entries(&bytes[..seen.saturating_sub(from).min(bytes.len())]).count()
        };

        // A late signal takes the place of a timeout, so the code is on a new path from there.
        let replaced = played[index..].iter().find_map(|(_, entry)| match entry {
            Entry::LateSignal(wait, _) => outcome_of(*wait, &played[..index]),
            _ => None,
        });
        Some(replaced.unwrap_or(index))
    }

    pub(super) fn go_live(&mut self) {
        self.is_live = true;
    }

    /// Returns the scope for a poll of the code.
    #[inline]
    pub(super) fn enter(&mut self, workflow: &ActorId) -> Option<Scope> {
        if !self.is_live {
            return self.silence_replay();
        }

        let turn = self.turn.get_or_insert_with(|| Box::new(TurnSpan::begin(workflow, self.trace)));
        Some(Scope::Live { _span: turn.enter() })
    }

    /// Silences a future that has seen no new entry.
    #[inline]
    pub(super) fn silence_replay(&self) -> Option<Scope> {
        (!self.is_live && is_anything_logged()).then(|| Scope::Silent { _guard: silence() })
    }

    pub(super) fn end_turn(&mut self, is_stuck: bool) {
        if let Some(turn) = self.turn.take()
            && is_stuck
        {
            turn.mark_stuck();
        }
    }
}

fn outcome_of(operation: u32, entries: &[(u64, Entry)]) -> Option<usize> {
    entries.iter().position(|(_, entry)| matches!(entry, Entry::Done(id, ..) if *id == operation))
}
