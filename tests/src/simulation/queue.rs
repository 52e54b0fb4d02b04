//! The queue of future events, ordered by time. Simultaneous events keep their insertion order.

use std::{cmp::Reverse, collections::BinaryHeap};
use vsr_core::{Message, OpNumber, Request, WriteId};

/// Something that will happen.
#[derive(Clone, Debug)]
pub(super) enum Event {
    Deliver {
        replica: usize,
        message: Message,
    },
    Persisted {
        replica: usize,
        id: WriteId,
    },
    SnapshotWritten {
        replica: usize,
        op: OpNumber,
        boot: u64,
    },
    Staged {
        replica: usize,
        boot: u64,
    },
    Requests {
        replica: usize,
        client: usize,
        requests: Vec<Request>,
    },
    Read {
        replica: usize,
        client: usize,
        number: u64,
    },
    Turn {
        replica: usize,
    },
    Timer {
        replica: usize,
    },
    Restart {
        replica: usize,
    },
    Client {
        client: usize,
    },
    /// Only moves the clock.
    Nothing,
    Fault,
    Operator,
    DiskFault,
    DiskHasRoom {
        replica: usize,
    },
    Heal {
        generation: u64,
    },
}

impl Event {
    /// The replica that must be awake for it.
    pub(super) fn replica(&self) -> Option<usize> {
        match self {
            Self::Deliver { replica, .. }
            | Self::Requests { replica, .. }
            | Self::Read { replica, .. }
            | Self::Turn { replica }
            | Self::Timer { replica } => Some(*replica),
            // A disk does not pause with its machine's scheduler, nor do other threads; the rest is the
            // outside world.
            Self::Persisted { .. }
            | Self::SnapshotWritten { .. }
            | Self::Staged { .. }
            | Self::Restart { .. }
            | Self::Client { .. }
            | Self::Nothing
            | Self::Fault
            | Self::Operator
            | Self::DiskFault
            | Self::DiskHasRoom { .. }
            | Self::Heal { .. } => None,
        }
    }
}

/// The future. The heap orders small keys; events are large, and stay where they are until their time has
/// come.
#[derive(Clone, Debug, Default)]
pub(super) struct EventQueue {
    /// Time, number, place in `events`.
    heap: BinaryHeap<Reverse<(u64, u64, usize)>>,
    events: Vec<Option<Event>>,
    free: Vec<usize>,
    sequence: u64,
}

impl EventQueue {
    pub(super) fn at(&mut self, at: u64, event: Event) {
        self.sequence += 1;
        let place = self.free.pop().unwrap_or_else(|| {
            self.events.push(None);
            self.events.len() - 1
        });
        self.events[place] = Some(event);
        self.heap.push(Reverse((at, self.sequence, place)));
    }

    pub(super) fn pop(&mut self) -> Option<(u64, Event)> {
        let Reverse((at, _, place)) = self.heap.pop()?;
        self.free.push(place);
        Some((at, self.events[place].take()?))
    }

    /// What is under way to a replica does not arrive.
    pub(super) fn drop_messages_to(&mut self, replica: usize) {
        let (events, free) = (&mut self.events, &mut self.free);
        self.heap.retain(|Reverse((_, _, place))| {
            let lost = matches!(&events[*place], Some(Event::Deliver { replica: to, .. }) if *to == replica);
            if lost {
                events[*place] = None;
                free.push(*place);
            }
            !lost
        });
    }

    pub(super) fn len(&self) -> usize {
        self.heap.len()
    }
}
