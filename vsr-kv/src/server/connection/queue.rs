//! The pending replies of a connection, in request order.

use super::reads::Reads;
use super::reply_format::ReplyFormat;
use crate::server::work::{self, COPY_BYTES, Failure, ReadFuture, Sharing};
use crate::store::{Operation, Reply};
use bytes::{Bytes, BytesMut};
use std::{
    collections::VecDeque,
    future::poll_fn,
    pin::Pin,
    task::{Poll, ready},
};
use vsr_actor::RequestError;

/// A reply in the queue.
enum Pending<T> {
    /// The operation goes through the log.
    Ticket { ticket: T, reply_format: ReplyFormat, size: Weight, writes: bool },
    /// A read that bypasses the log. It takes the next reply of the read batches.
    Read { reply_format: ReplyFormat, size: Weight },
    /// A finished reply that waits for earlier ones.
    Done(Bytes),
    /// A reply that was taken and put back.
    Arrived(ReadyReply),
}

#[derive(Clone, Copy)]
struct Weight {
    /// Bytes that are in memory now.
    held: usize,
    /// Estimated bytes of the reply.
    expected: usize,
}

impl<T> Pending<T> {
    fn size(&self) -> Weight {
        match self {
            Self::Ticket { size, .. } | Self::Read { size, .. } => *size,
            Self::Done(bytes) => Weight { held: bytes.len(), expected: 0 },
            Self::Arrived(_) => Weight { held: 0, expected: 0 },
        }
    }
}

/// The first reply, taken off the queue.
pub(super) enum ReadyReply {
    /// The store's reply, and how to encode it.
    Store(Result<Reply, Failure>, ReplyFormat),
    /// An encoded reply.
    Done(Bytes),
}

pub(super) struct ReplyQueue<T> {
    pending: VecDeque<Pending<T>>,
    reads: Reads,
    bytes: usize,
    /// How many pending operations go through the log, and how many of those are writes.
    tickets: usize,
    writes: usize,
    /// The largest reply so far. Replies in flight are assumed to be as large.
    reply_bytes: usize,
    /// The part of `bytes` that stands for replies which have not arrived.
    expected_bytes: usize,
    /// Bytes received since the last read was queued. Its keys are slices of the input buffer, and may keep
    /// all of them in memory.
    input_bytes: usize,
    sharing: Sharing,
    /// At most this many operations in flight copy a value. Each copy is held by a reply.
    copies: usize,
}

/// The assumed size of a reply until a larger one was seen.
const REPLY_BYTES: usize = 4 << 10;

impl<T: Future<Output = Result<Reply, RequestError>> + Unpin> ReplyQueue<T> {
    pub(super) fn new() -> Self {
        Self {
            pending: VecDeque::new(),
            reads: Reads::default(),
            bytes: 0,
            tickets: 0,
            writes: 0,
            reply_bytes: REPLY_BYTES,
            expected_bytes: 0,
            input_bytes: 0,
            sharing: Sharing::default(),
            copies: 0,
        }
    }

    pub(super) fn is_empty(&self) -> bool {
        self.pending.is_empty()
    }

    pub(super) fn len(&self) -> usize {
        self.pending.len()
    }

    /// Returns the bytes of operations in flight, finished replies and expected replies.
    pub(super) fn bytes(&self) -> usize {
        self.bytes
    }

    /// Returns the bytes of requests and replies that are in memory now.
    pub(super) fn held_bytes(&self) -> usize {
        self.bytes - self.expected_bytes + self.copies * self.reply_bytes
    }

    pub(super) fn note_input(&mut self, bytes: usize) {
        self.input_bytes = self.input_bytes.saturating_add(bytes);
    }

    /// Returns the size that the next operation for the log counts as.
    pub(super) fn weigh(&mut self, operation: &Operation) -> usize {
        let copies = self.sharing.is_copied_by(operation);
        self.input_bytes = 0;
        self.copies += usize::from(copies);
        work::weight(operation) + if copies { COPY_BYTES } else { 0 }
    }

    /// Returns whether a write is in flight.
    pub(super) fn has_writes(&self) -> bool {
        self.writes > 0
    }

    /// Returns whether a read that bypasses the log is unanswered.
    pub(super) fn has_reads(&self) -> bool {
        !self.reads.is_empty()
    }

    /// Returns the log position of the last read that bypassed the log.
    pub(super) fn read_op(&self) -> Option<u64> {
        self.reads.op()
    }

    pub(super) fn push_ticket(
        &mut self,
        ticket: T,
        reply_format: ReplyFormat,
        size: usize,
        writes: bool,
    ) {
        self.tickets += 1;
        self.writes += usize::from(writes);
        let size = Weight { held: size + reply_format.held_bytes(), expected: self.reply_bytes };
        self.push(Pending::Ticket { ticket, reply_format, size, writes });
    }

    /// Queues a read that bypasses the log.
    pub(super) fn push_read(&mut self, operation: Operation, reply_format: ReplyFormat) {
        let keys = match &operation {
            Operation::GetMany { keys } | Operation::Exists { keys } => keys.len(),
            _ => 0,
        };
        // The first read keeps one buffer at most, however much input came before it.
        let input = std::mem::take(&mut self.input_bytes);
        let input = if self.pending.is_empty() { 0 } else { input };
        let held = operation.size().max(input) + keys * size_of::<Bytes>();
        let size = Weight { held, expected: self.reply_bytes };
        self.reads.gather(operation);
        self.push(Pending::Read { reply_format, size });
    }

    /// Starts the queued reads, unless an earlier command is still in flight.
    pub(super) fn start_reads(&mut self, read_batch: impl FnOnce(Vec<Operation>) -> ReadFuture) {
        if self.tickets == 0 {
            self.reads.start(read_batch);
        }
    }

    pub(super) fn push_done(&mut self, bytes: Bytes) {
        self.push(Pending::Done(bytes));
    }

    /// Puts a reply back at the front of the queue.
    pub(super) fn put_back(&mut self, answer: ReadyReply) {
        self.pending.push_front(Pending::Arrived(answer));
    }

    fn push(&mut self, pending: Pending<T>) {
        let Weight { held, expected } = pending.size();
        self.bytes += held + expected;
        self.expected_bytes += expected;
        self.pending.push_back(pending);
    }

    /// Waits for the first reply. Never completes if the queue is empty. Cancel-safe.
    pub(super) async fn next(&mut self) -> ReadyReply {
        poll_fn(|context| {
            let Some(first) = self.pending.front_mut() else { return Poll::Pending };
            let size = first.size();
            let answer = match first {
                Pending::Arrived(answer) => {
                    std::mem::replace(answer, ReadyReply::Done(Bytes::new()))
                }
                Pending::Done(bytes) => ReadyReply::Done(std::mem::take(bytes)),
                Pending::Ticket { ticket, reply_format, writes, .. } => {
                    let reply = ready!(Pin::new(ticket).poll(context));
                    self.tickets -= 1;
                    self.copies = self.copies.min(self.tickets);
                    self.writes -= usize::from(*writes);
                    ReadyReply::Store(reply.map_err(Failure::from), std::mem::take(reply_format))
                }
                Pending::Read { reply_format, .. } => {
                    let reply = ready!(self.reads.poll_next(context));
                    ReadyReply::Store(reply, std::mem::take(reply_format))
                }
            };
            if let ReadyReply::Store(Ok(reply), _) = &answer {
                self.reply_bytes = self.reply_bytes.max(reply.size());
            }
            self.pending.pop_front();
            self.bytes -= size.held + size.expected;
            self.expected_bytes -= size.expected;
            Poll::Ready(answer)
        })
        .await
    }
}

impl ReadyReply {
    pub(super) fn value_bytes(&self) -> usize {
        match self {
            Self::Store(Ok(reply), _) => reply.size(),
            // A local reply was counted when it was produced.
            Self::Store(Err(_), _) | Self::Done(_) => 0,
        }
    }

    /// Encodes the reply. `error_reply` produces the text for a failed request.
    pub(super) fn write(
        self,
        out: &mut BytesMut,
        error_reply: impl FnOnce(&RequestError) -> String,
    ) {
        match self {
            Self::Done(bytes) => out.extend_from_slice(&bytes),
            Self::Store(reply, reply_format) => reply_format.write(reply, out, error_reply),
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::resp::Protocol;
    use std::future::{Ready, ready};

    type Instant = Ready<Result<Reply, RequestError>>;

    /// How many requests of ten bytes fit under a bound; takes their replies, too.
    async fn room(queue: &mut ReplyQueue<Instant>, bytes_max: usize) -> usize {
        while queue.bytes() < bytes_max {
            queue.push_ticket(
                ready(Ok(Reply::Nil)),
                ReplyFormat::new(Protocol::Resp2, false),
                10,
                true,
            );
        }
        let count = queue.len();
        while !queue.is_empty() {
            queue.next().await;
        }
        assert_eq!(queue.bytes(), 0);
        count
    }

    #[tokio::test]
    async fn after_a_large_reply_fewer_requests_are_in_flight() {
        let (reply_bytes, bytes_max) = (1 << 20, 4 << 20);
        let mut queue = ReplyQueue::new();
        assert_eq!(room(&mut queue, bytes_max).await, bytes_max.div_ceil(REPLY_BYTES + 10));
        let reply = Reply::Bulk(vec![b'v'; reply_bytes].into());
        queue.push_ticket(ready(Ok(reply)), ReplyFormat::new(Protocol::Resp2, false), 10, true);
        queue.next().await;
        assert_eq!(room(&mut queue, bytes_max).await, bytes_max.div_ceil(reply_bytes + 10));
    }

    #[tokio::test]
    async fn values_that_append_copies_count_as_held() {
        let (mut queue, value) = (ReplyQueue::<Instant>::new(), Bytes::from(vec![0; 1 << 20]));
        let pair = [
            Operation::Get { key: "k".into() },
            Operation::Append { key: "k".into(), value: "".into() },
        ];
        for operation in pair.iter().cycle().take(20) {
            let size = queue.weigh(operation);
            queue.push_ticket(
                ready(Ok(Reply::Bulk(value.clone()))),
                ReplyFormat::default(),
                size,
                true,
            );
        }
        assert!(queue.bytes() > 10 * COPY_BYTES);
        queue.next().await;
        assert!(queue.held_bytes() > 10 << 20);
        while !queue.is_empty() {
            queue.next().await;
        }
        assert_eq!(queue.held_bytes(), 0);
    }

    #[tokio::test]
    async fn reads_wait_for_commands_in_flight_run_one_batch_at_a_time_and_reply_in_order() {
        let reads = std::cell::Cell::new(0);
        let read_batch = |operations: Vec<Operation>| -> ReadFuture {
            reads.set(reads.get() + 1);
            let replies = operations.iter().map(|_| Reply::Int(operations.len() as i64)).collect();
            Box::pin(async move { Ok((replies, 7)) })
        };
        let reply_format = || ReplyFormat::new(Protocol::Resp2, false);
        let mut queue = ReplyQueue::new();
        queue.push_ticket(ready(Ok(Reply::Ok)), reply_format(), 10, false);
        queue.push_read(Operation::Size, reply_format());
        queue.push_done(Bytes::from_static(b"+PONG"));
        queue.push_read(Operation::Size, reply_format());
        queue.start_reads(read_batch);
        assert_eq!(reads.get(), 0, "an earlier command is still in flight");
        assert!(matches!(queue.next().await, ReadyReply::Store(Ok(Reply::Ok), _)));
        assert!(!queue.has_writes() && queue.has_reads() && queue.read_op().is_none());
        queue.start_reads(read_batch);
        queue.push_read(Operation::Size, reply_format());
        queue.start_reads(read_batch);
        assert_eq!(reads.get(), 1, "one after the other");
        assert!(matches!(queue.next().await, ReadyReply::Store(Ok(Reply::Int(2)), _)));
        assert!(matches!(queue.next().await, ReadyReply::Done(_)));
        assert!(matches!(queue.next().await, ReadyReply::Store(Ok(Reply::Int(2)), _)));
        queue.start_reads(read_batch);
        assert!(matches!(queue.next().await, ReadyReply::Store(Ok(Reply::Int(1)), _)));
        assert_eq!((queue.bytes(), queue.has_reads(), queue.read_op()), (0, false, Some(7)));
    }
}
