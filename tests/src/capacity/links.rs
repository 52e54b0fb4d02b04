//! The links that leave one replica. Like TCP connections, they keep messages in order.

use super::Millis;
use std::collections::VecDeque;
use vsr_core::{Body, Message, Part};

/// The queue of `vsr-actor`'s TCP transport, which drops its oldest messages.
const QUEUE_BYTES_MAX: u64 = 64 << 20;

#[derive(Clone, Default)]
pub(super) struct Link {
    /// Each message with the bytes that have yet to leave.
    queue: VecDeque<(u64, Message)>,
    queued_bytes: u64,
    flying: VecDeque<(Millis, Message)>,
    /// The bytes that the receiver's side of the link takes in this millisecond.
    pub(super) budget: u64,
}

pub(super) fn size_of(message: &Message) -> u64 {
    let on_disk = match &message.body {
        Body::NewState(body) => match &body.part {
            Part::Snapshot(piece) if !message.is_loaded() => piece.bytes.len(),
            _ => 0,
        },
        _ => 0,
    };
    message.size_hint() as u64 + on_disk
}

impl Link {
    pub(super) fn send(&mut self, message: Message) {
        let bytes = size_of(&message);
        self.queued_bytes += bytes;
        self.queue.push_back((bytes, message));

        // The first message has begun to leave.
        while self.queued_bytes > QUEUE_BYTES_MAX
            && let Some((dropped, _)) = self.queue.remove(1)
        {
            self.queued_bytes -= dropped;
        }
    }

    fn wanted(&self) -> u64 {
        self.queued_bytes.min(self.budget)
    }

    /// Returns how much of the budget it has used.
    fn transmit(&mut self, budget: u64, arrival: Millis) -> u64 {
        let used = budget.min(self.wanted());
        self.queued_bytes -= used;

        let mut left = used;
        while let Some((unsent, _)) = self.queue.front_mut() {
            if *unsent > left {
                *unsent -= left;
                break;
            }
            left -= *unsent;
            self.flying.extend(self.queue.pop_front().map(|(_, message)| (arrival, message)));
        }
        used
    }

    pub(super) fn receive(&mut self, now: Millis) -> impl Iterator<Item = Message> {
        let count = self.flying.partition_point(|(arrival, _)| *arrival <= now);
        self.flying.drain(..count).map(|(_, message)| message)
    }
}

/// Passes a millisecond on the links of one replica. A shared budget is split evenly among those that need it.
pub(super) fn transmit(links: &mut [Link], mut budget: u64, is_shared: bool, arrival: Millis) {
    let mut busy: Vec<_> = links.iter_mut().filter(|link| link.queued_bytes > 0).collect();
    busy.sort_by_key(|link| std::cmp::Reverse(link.wanted()));

    while let Some(link) = busy.pop() {
        if is_shared {
            budget -= link.transmit(budget / (busy.len() as u64 + 1), arrival);
        } else {
            link.transmit(budget, arrival);
        }
    }
}
