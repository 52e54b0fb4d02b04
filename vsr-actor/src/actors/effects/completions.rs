//! Commits the results of many attempts with one request.

use super::job::{Ending, Message, Worker, commit};
use crate::actors::model::{
    command::{Command, Completion},
    value::append,
};
use std::collections::VecDeque;

/// A batch ends with this many results, or before it exceeds this size.
const BATCH_MAX: usize = 64;
const BATCH_BYTES_MAX: usize = 32 << 10;

/// With this many batches in flight, only full ones follow, up to as many again.
const BATCHES_MAX: usize = 4;

/// The attempts that have succeeded, until their results are committed.
#[derive(Default)]
pub(super) struct Completions {
    waiting: VecDeque<(Worker, Message)>,
    batches: usize,
}

impl Completions {
    /// Whether a message is small enough to share a request.
    pub(super) fn accepts(message: &Message) -> bool {
        message.bytes.len() <= BATCH_BYTES_MAX / 8
    }

    pub(super) fn push(&mut self, worker: Worker, message: Message) {
        self.waiting.push_back((worker, message));
    }

    /// Whether the group keeps up, so that further attempts may begin before these are committed.
    pub(super) fn has_room(&self) -> bool {
        self.waiting.len() < BATCHES_MAX * BATCH_MAX
    }

    /// Returns a batch that may be committed now. [`end_batch`](Self::end_batch) must follow.
    pub(super) fn next_batch(&mut self) -> Option<Vec<(Worker, Message)>> {
        let is_full = self.waiting.len() >= BATCH_MAX;
        let batches_max = if is_full { 2 * BATCHES_MAX } else { BATCHES_MAX };
        if self.waiting.is_empty() || self.batches >= batches_max {
            return None;
        }

        let mut bytes = 0;
        let fitting = self.waiting.iter().take(BATCH_MAX).take_while(|(_, message)| {
            bytes += message.bytes.len();
            bytes <= BATCH_BYTES_MAX
        });
        let count = fitting.count();
        self.batches += 1;
        Some(self.waiting.drain(..count).collect())
    }

    pub(super) fn end_batch(&mut self) {
        self.batches -= 1;
    }
}

pub(super) async fn commit_batch(batch: Vec<(Worker, Message)>) -> Vec<(Worker, Ending)> {
    let mut bytes =
        Vec::with_capacity(batch.iter().map(|(_, message)| message.bytes.len() + 48).sum());
    for (worker, message) in &batch {
        let effect = &worker.job.effect;
        let completion = Completion {
            id: effect.id,
            type_name: &effect.actor.type_name,
            message: &message.bytes,
        };
        append(&completion, &mut bytes);
    }

    let (first_worker, _) = &batch[0];
    let connection = &*first_worker.shared.connection;
    let committed =
        commit(connection, Command::FinishEffects, Message::of_library(bytes.into())).await;

    let mut ended = Vec::with_capacity(batch.len());
    for (worker, message) in batch {
        // One result may have caused the refusal of all. Committing the others twice is harmless.
        let ending =
            if committed.is_ok() { None } else { Box::pin(worker.commit_alone(message)).await };
        ended.push((worker, ending));
    }
    ended
}
