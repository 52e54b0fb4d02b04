//! The logic of one watcher, without I/O.
//!
//! A watcher reads the ring itself until it has caught up, and then receives its events from the shared
//! feed. If it is slow, the feed drops it, and it reads by itself again.

use super::fanout::Notice;
use crate::actors::{
    model::Position,
    state::events::{Batch, Event},
};
use std::collections::VecDeque;

pub(in crate::actors) enum Item {
    Event(Position, Event),
    Progress(Position),
    Reset,
}

/// What a watcher must do to get more items.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(in crate::actors) enum Phase {
    /// Read the events after the cursor.
    CatchUp,
    /// Subscribe to the feed.
    Subscribe,
    /// Receive the first notice of the subscription.
    Attach,
    /// Read the events after the cursor, up to the position at which the subscription starts.
    Join(Position),
    /// Receive the next notice.
    Live,
    Ended,
}

pub(in crate::actors) struct Follower {
    /// All events through this position were returned or are in `items`.
    pub(in crate::actors) cursor: Position,
    pub(in crate::actors) phase: Phase,
    pub(in crate::actors) items: VecDeque<Item>,
}

impl Follower {
    pub(in crate::actors) fn new(cursor: Position) -> Self {
        Self { cursor, phase: Phase::CatchUp, items: VecDeque::new() }
    }

    /// Takes the answer to a linearizable read of the events after the cursor.
    pub(in crate::actors) fn on_batch(&mut self, batch: Option<Batch>) {
        let Some(Batch { events, through, head, .. }) = batch else {
            self.phase = Phase::Ended;
            self.items.push_back(Item::Reset);
            return;
        };

        self.advance(events, through);
        self.phase = match self.phase {
            Phase::Join(start) if through.era == start.era && through >= start => Phase::Live,
            // A subscription of another era, or beyond the head, belongs to a history that was replaced.
            _ if through == head => Phase::Subscribe,
            phase => phase,
        };
    }

    /// Takes a notice of the subscription, or `None` if the feed has dropped it.
    pub(in crate::actors) fn on_notice(&mut self, notice: Option<Notice>) {
        match notice {
            None => self.phase = Phase::CatchUp,
            Some(Notice::Attached(start)) if start == self.cursor => self.phase = Phase::Live,
            // Even a cursor beyond the start is read again, because the two may be of different histories.
            Some(Notice::Attached(start)) => self.phase = Phase::Join(start),
            Some(Notice::Events(events, through)) => match events.upgrade() {
                Some(events) => self.advance(events.to_vec(), through),
                None => self.phase = Phase::CatchUp,
            },
            Some(Notice::Progress(through)) => self.advance(Vec::new(), through),
        }
    }

    fn advance(&mut self, events: Vec<(Position, Event)>, through: Position) {
        let cursor = self.cursor;
        let new = events.into_iter().filter(|(position, _)| *position > cursor);
        self.items.extend(new.map(|(position, event)| Item::Event(position, event)));
        if self.items.is_empty() && through > cursor {
            self.items.push_back(Item::Progress(through));
        }
        self.cursor = cursor.max(through);
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn at(op: u64, era: u64) -> Position {
        Position { op, index: 0, era }
    }

    /// Returns the phase of a watcher whose subscription starts at `start`, after a read up to `head`.
    fn joined(start: Position, head: Position) -> Phase {
        let mut follower = Follower::new(at(5, 1));
        follower.on_notice(Some(Notice::Attached(start)));
        follower.on_batch(Some(Batch::new(Vec::new(), head, head)));
        follower.phase
    }

    #[test]
    fn a_subscription_of_a_replaced_history_is_not_used() {
        // Two restores of one backup continue at the same op numbers.
        assert_eq!(joined(at(100, 2), at(101, 3)), Phase::Subscribe);
        assert_eq!(joined(at(100, 2), at(101, 2)), Phase::Live);
    }
}
