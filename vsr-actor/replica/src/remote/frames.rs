//! Reads and writes the frames of a connection, with timeouts, keep-alives and bounded buffers.

use super::{
    security::{Stream, describe},
    wire::{CloseReason, MAGIC, REPLY_TAG, VERSION, read_message, write_frame},
};
use crate::{client::activity::Activity, transport::tcp::frame::next_length};
use bytes::{Buf, Bytes, BytesMut};
use parking_lot::{Mutex, MutexGuard};
use serde::{Serialize, de::DeserializeOwned};
use std::{io, sync::Arc, time::Duration};
use tokio::{
    io::{AsyncReadExt, AsyncWriteExt, ReadHalf, WriteHalf},
    sync::Notify,
    time::timeout,
};
use tokio_util::sync::CancellationToken;

/// A side that has nothing to send writes an empty frame this often.
pub(super) const KEEP_ALIVE: Duration = Duration::from_secs(1);
/// The default for how long a read or a write may make no progress.
pub(super) const TIMEOUT: Duration = Duration::from_secs(5);

const READ_BYTES: usize = 32 << 10;
/// Larger buffers are freed when a connection is idle.
const IDLE_BYTES_MAX: usize = 64 << 10;

pub(super) fn split(stream: Stream, timeout: Duration) -> (Reader, Writer) {
    let (read, write) = tokio::io::split(stream);
    let reader = Reader { half: read, buffer: BytesMut::new(), timeout, activity: None };
    (reader, Writer { half: write, timeout, activity: None })
}

/// Prepares a client's connection after its handshake. Its writes never time out, because a port reads
/// nothing while it sends a long reply. The reader notices a dead connection.
pub(super) fn report_to(activity: &Arc<Activity>, reader: &mut Reader, writer: &mut Writer) {
    (reader.activity, writer.activity) = (Some(activity.clone()), Some(activity.clone()));
    writer.timeout = Duration::MAX;
}

async fn in_time<T>(
    limit: Duration,
    what: &str,
    io: impl Future<Output = io::Result<T>>,
) -> Result<T, CloseReason> {
    match timeout(limit, io).await {
        Ok(result) => result.map_err(|error| describe(&error)),
        Err(_) => {
            Err(CloseReason::temporary(format!("the other side has {what} nothing for {limit:?}")))
        }
    }
}

pub(super) struct Reader {
    half: ReadHalf<Stream>,
    buffer: BytesMut,
    timeout: Duration,
    activity: Option<Arc<Activity>>,
}

impl Reader {
    /// Waits for more bytes. Cancel-safe.
    pub(super) async fn fill(&mut self) -> Result<(), CloseReason> {
        // The buffer grows with the bytes that arrive, not with the length that a frame claims.
        if self.buffer.capacity() - self.buffer.len() < READ_BYTES / 8 {
            self.buffer.reserve(READ_BYTES);
        }
        match in_time(self.timeout, "sent", self.half.read_buf(&mut self.buffer)).await? {
            0 => Err(CloseReason::temporary("the other side closed the connection")),
            _ => Ok(()),
        }
    }

    /// Reads the start of the stream, and returns the other side's protocol version.
    pub(super) async fn preamble(&mut self, other_side: &str) -> Result<u32, CloseReason> {
        loop {
            let start = &self.buffer[..self.buffer.len().min(MAGIC.len())];
            match start {
                // The record types of a TLS alert and of a TLS handshake.
                [0x15 | 0x16, ..] => {
                    let reason = format!("the {other_side} uses TLS, and the other side does not");
                    return Err(CloseReason::refusal(
                        reason + ": give both the same kind of client security",
                    ));
                }
                _ if !MAGIC.starts_with(start) => {
                    let reason = format!("the {other_side} does not speak the client protocol");
                    return Err(CloseReason::refusal(
                        reason + ": check the address and the port number",
                    ));
                }
                _ if self.buffer.len() >= MAGIC.len() + 4 => {
                    self.buffer.advance(MAGIC.len());
                    return Ok(self.buffer.get_u32_le());
                }
                _ => self.fill().await?,
            }
        }
    }

    /// Returns the next message and its payload, if a whole frame has arrived.
    pub(super) fn buffered<T: DeserializeOwned>(
        &mut self,
        bytes_max: usize,
    ) -> Result<Option<(T, Bytes)>, CloseReason> {
        let too_long = |length| {
            CloseReason::refusal(format!(
                "a frame has {length} bytes, but the limit is {bytes_max}"
            ))
        };
        let Some(length) = next_length(&mut self.buffer, bytes_max).map_err(too_long)? else {
            return Ok(None);
        };
        let body = self.buffer.split_to(length).freeze();
        if length > IDLE_BYTES_MAX && self.buffer.len() < length {
            self.buffer = BytesMut::from(&self.buffer[..]);
        }
        read_message(body).map(Some)
    }

    pub(super) async fn next<T: DeserializeOwned>(
        &mut self,
        bytes_max: usize,
    ) -> Result<(T, Bytes), CloseReason> {
        loop {
            match self.buffered(bytes_max)? {
                Some(frame) => return Ok(frame),
                None => {
                    let is_reply = self.buffer.get(4..8) == Some(&REPLY_TAG.to_le_bytes());
                    self.activity
                        .iter()
                        .filter(|_| !self.buffer.is_empty())
                        .for_each(|it| it.moved(is_reply));
                    self.fill().await?;
                }
            }
        }
    }

    /// Discards input until the other side closes. Closing a socket with unread input would reset the
    /// connection, and the other side might not get the last message.
    pub(super) async fn drain(&mut self) {
        while self.fill().await.is_ok() {
            self.buffer.clear();
        }
    }
}

pub(super) struct Writer {
    half: WriteHalf<Stream>,
    timeout: Duration,
    activity: Option<Arc<Activity>>,
}

impl Writer {
    /// Writes the start of the stream and its first message.
    pub(super) async fn begin(
        &mut self,
        message: &(impl Serialize + Sync),
    ) -> Result<(), CloseReason> {
        let mut bytes = [*MAGIC, VERSION.to_le_bytes()].concat();
        write_frame(message, &[], &mut bytes);
        self.write(&bytes).await
    }

    async fn write(&mut self, mut bytes: &[u8]) -> Result<(), CloseReason> {
        while !bytes.is_empty() {
            match in_time(self.timeout, "read", self.half.write(bytes)).await? {
                0 => return Err(CloseReason::temporary("the other side closed the connection")),
                count => bytes = &bytes[count..],
            }
            self.activity.iter().filter(|_| !bytes.is_empty()).for_each(|it| it.moved(false));
        }
        in_time(self.timeout, "read", self.half.flush()).await
    }

    /// Writes the frames of `output` until it is closed and empty.
    pub(super) async fn run(&mut self, output: &FrameQueue) -> Result<(), CloseReason> {
        let mut batch = Vec::new();
        loop {
            let is_closed = output.swap(&mut batch);
            if !batch.is_empty() {
                self.write(&batch).await?;
            } else if is_closed {
                return self.end().await;
            } else if timeout(KEEP_ALIVE, output.has_frames.notified()).await.is_err() {
                batch.shrink_to(IDLE_BYTES_MAX);
                self.write(&[0; 4]).await?;
            }
        }
    }

    pub(super) async fn end(&mut self) -> Result<(), CloseReason> {
        in_time(self.timeout, "read", self.half.shutdown()).await
    }
}

/// The frames that wait for a connection's writer. Those that are added during one write form the next one.
#[derive(Default)]
pub(super) struct FrameQueue {
    state: Mutex<OutputState>,
    has_frames: Notify,
    /// Notified when the writer has taken the frames, or finished a write.
    shrunk: Notify,
    closed: CancellationToken,
}

#[derive(Default)]
struct OutputState {
    frames: Vec<u8>,
    /// The bytes of the write in progress.
    writing: usize,
    /// Why no more frames are accepted.
    failure: Option<CloseReason>,
}

impl FrameQueue {
    fn state(&self) -> MutexGuard<'_, OutputState> {
        // No user code runs under this lock.
        self.state.lock()
    }

    /// Queues a frame, unless the output is closed. Returns false instead if more than `bytes_max` already
    /// wait for the next write.
    pub(super) fn try_push(
        &self,
        message: &impl Serialize,
        payload: &[u8],
        bytes_max: usize,
    ) -> bool {
        let mut state = self.state();
        let was_empty = state.frames.is_empty();
        if state.frames.len() > bytes_max {
            return false;
        }
        if state.failure.is_none() {
            write_frame(message, payload, &mut state.frames);
        }
        drop(state);
        if was_empty {
            self.has_frames.notify_one();
        }
        true
    }

    pub(super) fn has_room(&self, bytes_max: usize) -> bool {
        self.state().frames.len() <= bytes_max
    }

    pub(super) fn push(&self, message: &impl Serialize, payload: &[u8]) {
        self.try_push(message, payload, usize::MAX);
    }

    /// Exchanges the batch that was written for the next one, and returns whether the output is closed.
    fn swap(&self, batch: &mut Vec<u8>) -> bool {
        batch.clear();
        let mut state = self.state();
        std::mem::swap(&mut state.frames, batch);
        state.writing = batch.len();
        let is_closed = state.failure.is_some();
        drop(state);
        self.shrunk.notify_one();
        is_closed
    }

    /// Waits until at most `bytes` are unwritten. Only one task may wait. Cancel-safe.
    pub(super) async fn wait_for_backlog_of(&self, bytes: usize) {
        let backlog = || {
            let state = self.state();
            state.frames.len() + state.writing
        };
        while backlog() > bytes {
            self.shrunk.notified().await;
        }
    }

    /// Accepts no more frames after `last`. Only the first call has an effect.
    pub(super) fn close(&self, failure: &CloseReason, last: &impl Serialize) {
        let mut state = self.state();
        if state.failure.is_none() {
            write_frame(last, &[], &mut state.frames);
            state.failure = Some(failure.clone());
        }
        drop(state);
        self.has_frames.notify_one();
        self.closed.cancel();
    }

    /// Frees the frames of a closed output.
    pub(super) fn discard(&self) {
        self.state().frames = Vec::new();
    }

    pub(super) fn is_closed(&self) -> bool {
        self.closed.is_cancelled()
    }

    /// Waits until the output is closed, and returns the reason.
    pub(super) async fn closed(&self) -> CloseReason {
        self.closed.cancelled().await;
        self.state().failure.clone().expect("the reason is set before the token is cancelled")
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_full_output_refuses_frames_and_a_discarded_one_holds_no_memory() {
        let output = FrameQueue::default();
        assert!(output.try_push(&(), &[0; 1000], 100), "one frame may exceed the limit");
        assert!(!output.try_push(&(), &[], 100));
        output.close(&CloseReason::temporary("closed"), &());
        output.discard();
        output.push(&(), &[0; 1000]);
        assert_eq!(output.state().frames.capacity(), 0);
    }
}
