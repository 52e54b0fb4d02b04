//! The outgoing queue of one peer. It is bounded in messages and in bytes, and pushing never waits.
//!
//! A full queue drops its oldest messages. Later messages, such as a heartbeat, a resent entry or a higher
//! view, repeat what matters in earlier ones, so the newest are the most useful to a peer that was
//! unreachable.

use super::count::Count;
use parking_lot::{Mutex, MutexGuard};
use std::collections::VecDeque;
use tokio::sync::Notify;
use vsr_core::{Incarnation, Message};

pub(super) struct SendQueue {
    messages_max: usize,
    bytes_max: usize,
    waiting: Mutex<Waiting>,
    /// Notified when the queue becomes non-empty or is closed. Only one task waits.
    filled: Notify,
    dropped: Count,
}

#[derive(Debug, Default)]
struct Waiting {
    messages: VecDeque<(Message, usize)>,
    bytes: usize,
    closed: bool,
    /// The incarnation of the last message's sender.
    incarnation: Option<Incarnation>,
}

/// The size of the queue, and the number of messages dropped so far.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) struct Depth {
    pub(super) messages: usize,
    pub(super) bytes: usize,
    pub(super) dropped: u64,
}

impl SendQueue {
    pub(super) fn new(messages_max: usize, bytes_max: usize, dropped: Count) -> Self {
        Self { messages_max, bytes_max, waiting: Mutex::default(), filled: Notify::new(), dropped }
    }

    /// Queues a message. Blocks only briefly, for the lock.
    pub(super) fn push(&self, message: Message) {
        let bytes = message.size_hint();
        let mut out = Vec::new();
        let mut waiting = self.waiting();
        if waiting.closed || bytes > self.bytes_max {
            self.dropped.add(1);
            return;
        }
        while waiting.messages.len() >= self.messages_max || waiting.bytes + bytes > self.bytes_max
        {
            let Some((oldest, bytes)) = waiting.messages.pop_front() else { break };
            waiting.bytes -= bytes;
            out.push(oldest);
        }
        let was_empty = waiting.messages.is_empty();
        waiting.incarnation = Some(message.incarnation);
        waiting.bytes += bytes;
        waiting.messages.push_back((message, bytes));
        drop(waiting);
        if was_empty {
            self.filled.notify_one();
        }
        if !out.is_empty() {
            self.dropped.add(out.len());
        }
    }

    /// Moves the oldest messages into `batch`: about `bytes_max` bytes, and at least one. Returns `false`
    /// once the queue is closed and empty. Cancel-safe.
    pub(super) async fn pop(&self, bytes_max: usize, batch: &mut Vec<Message>) -> bool {
        loop {
            {
                let mut waiting = self.waiting();
                let mut bytes_taken = 0;
                while bytes_taken < bytes_max
                    && let Some((message, bytes)) = waiting.messages.pop_front()
                {
                    waiting.bytes -= bytes;
                    bytes_taken += bytes;
                    batch.push(message);
                }
                if !batch.is_empty() {
                    return true;
                }
                if waiting.closed {
                    return false;
                }
            }
            self.filled.notified().await;
        }
    }

    /// Waits until a message is queued. Never completes if the queue is closed and empty. Cancel-safe.
    pub(super) async fn filled(&self) {
        while self.waiting().messages.is_empty() {
            self.filled.notified().await;
        }
        // Consuming the notification is harmless, because `pop` checks the queue before it waits.
    }

    /// Drops all queued messages.
    pub(super) fn clear(&self) {
        let mut waiting = self.waiting();
        let old = std::mem::take(&mut waiting.messages);
        waiting.bytes = 0;
        // Payloads are freed without the lock.
        drop(waiting);
        self.dropped.add(old.len());
    }

    /// Rejects further messages. Queued ones can still be popped.
    pub(super) fn close(&self) {
        self.waiting().closed = true;
        self.filled.notify_one();
    }

    /// Counts a message that could not be sent.
    pub(super) fn count_dropped(&self) {
        self.dropped.add(1);
    }

    pub(super) fn incarnation(&self) -> Option<Incarnation> {
        self.waiting().incarnation
    }

    pub(super) fn depth(&self) -> Depth {
        let waiting = self.waiting();
        Depth {
            messages: waiting.messages.len(),
            bytes: waiting.bytes,
            dropped: self.dropped.get(),
        }
    }

    fn waiting(&self) -> MutexGuard<'_, Waiting> {
        // No user code runs under the lock, so a panic cannot leave the queue inconsistent.
        self.waiting.lock()
    }
}
