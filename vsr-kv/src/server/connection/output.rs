//! Buffers the replies that a client has not read yet.
//!
//! Most client libraries write a whole pipeline before they read the first reply, so the server keeps reading
//! requests and buffers far more replies than the socket can hold. There is a limit per connection and one
//! per port. At a limit the connection stops reading. If the client still reads nothing, both sides would
//! wait forever, so the connection is closed.

use super::{super::stream::Writing, idle};
use bytes::{Buf, BytesMut};
use std::{
    collections::VecDeque,
    io, mem,
    net::SocketAddr,
    sync::{
        Arc,
        atomic::{AtomicUsize, Ordering},
    },
    time::Duration,
};
use tokio::{
    io::AsyncWriteExt,
    time::{Instant, timeout},
};
use tracing::warn;

/// Replies are appended to a chunk until it has this size. Each chunk is freed once it is sent.
const PIECE_BYTES: usize = 256 << 10;
/// The limit per connection, as a multiple of the amount that every connection may always buffer.
const CONNECTION_FACTOR: usize = 64;
/// The limit per port, in the same unit.
const TOGETHER_FACTOR: usize = 128;
/// How long a client at a limit may read nothing.
const PATIENCE: Duration = Duration::from_secs(5);
/// How often a slow client is checked.
const LOOK: Duration = Duration::from_millis(500);

pub(super) struct Output {
    peer: SocketAddr,
    /// The amount that this connection may buffer regardless of the others.
    own_max: usize,
    /// Replaces all other bounds while it is set.
    cap: Option<usize>,
    /// Bytes in the full chunks of all connections.
    together: Arc<AtomicUsize>,
    together_max: usize,
    full: VecDeque<BytesMut>,
    full_bytes: usize,
    /// Where the next reply goes.
    open: BytesMut,
    /// Written bytes may still need a flush.
    unflushed: bool,
    /// Since when the buffer has been full without the client reading.
    stuck: Option<Instant>,
}

impl Output {
    pub(super) fn new(peer: SocketAddr, own_max: usize, together: Arc<AtomicUsize>) -> Self {
        let (full, open) = (VecDeque::new(), BytesMut::new());
        let together_max = own_max.saturating_mul(TOGETHER_FACTOR);
        Self {
            peer,
            own_max,
            cap: None,
            together,
            together_max,
            full,
            full_bytes: 0,
            open,
            unflushed: false,
            stuck: None,
        }
    }

    /// Stays below the port's limit on memory, so that slow readers are made to wait before they would be
    /// closed.
    pub(super) fn within(mut self, port_bytes_max: usize) -> Self {
        self.together_max = self.together_max.min(port_bytes_max / 3 * 2);
        self
    }

    pub(super) fn is_empty(&self) -> bool {
        self.open.is_empty() && self.full.is_empty() && !self.unflushed
    }

    pub(super) fn set_cap(&mut self, cap: Option<usize>) {
        self.cap = cap;
    }

    pub(super) fn len(&self) -> usize {
        self.full_bytes + self.open.len()
    }

    /// Returns whether another reply may be buffered.
    pub(super) fn has_room(&self) -> bool {
        let len = self.len();
        if let Some(cap) = self.cap {
            return len < cap;
        }
        len < self.own_max
            || (len < self.own_max.saturating_mul(CONNECTION_FACTOR)
                && self.together.load(Ordering::Relaxed) < self.together_max)
    }

    /// Returns the buffer for the next reply.
    pub(super) fn end(&mut self) -> &mut BytesMut {
        if self.open.len() >= PIECE_BYTES {
            self.full_bytes += self.open.len();
            self.together.fetch_add(self.open.len(), Ordering::Relaxed);
            self.full.push_back(mem::take(&mut self.open));
        }
        &mut self.open
    }

    /// Frees an empty buffer that has grown large.
    pub(super) fn rest(&mut self) {
        idle::give_back(&mut self.open);
    }

    /// Writes as much as the socket accepts, waiting until it accepts something. Cancel-safe.
    ///
    /// # Errors
    /// The connection was lost, or the buffer is full and the client reads nothing.
    pub(super) async fn write_to(&mut self, write: &mut Writing<'_>) -> io::Result<()> {
        if self.len() < self.own_max {
            return self.write_some(write).await;
        }
        match timeout(LOOK, self.write_some(write)).await {
            Ok(written) => written,
            // Other connections have freed capacity, so this one may resume reading.
            Err(_) if self.has_room() => {
                self.stuck = None;
                Ok(())
            }
            Err(_) if self.stuck.get_or_insert_with(Instant::now).elapsed() < PATIENCE => Ok(()),
            Err(_) => {
                let text = "closed: the reply buffer is full, and the client is not reading its replies; \
                            it should read replies while it sends, or send shorter pipelines";
                warn!(peer = %self.peer, kept_bytes = self.len(), "{text}");
                Err(io::Error::new(io::ErrorKind::TimedOut, text))
            }
        }
    }

    async fn write_some(&mut self, write: &mut Writing<'_>) -> io::Result<()> {
        if let Some(piece) = self.full.front_mut() {
            let count = write.write(piece).await?;
            piece.advance(count);
            if piece.is_empty() {
                self.full.pop_front();
            }
            self.full_bytes -= count;
            self.together.fetch_sub(count, Ordering::Relaxed);
            self.unflushed = write.keeps();
        } else if !self.open.is_empty() {
            let count = write.write(&self.open).await?;
            self.open.advance(count);
            self.unflushed = write.keeps();
        } else {
            write.flush().await?;
            self.unflushed = false;
        }
        self.stuck = None;
        Ok(())
    }
}

impl Drop for Output {
    fn drop(&mut self) {
        self.together.fetch_sub(self.full_bytes, Ordering::Relaxed);
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn output(own_max: usize, together: &Arc<AtomicUsize>) -> Output {
        Output::new(SocketAddr::from(([127, 0, 0, 1], 1)), own_max, together.clone())
    }

    #[test]
    fn a_slow_reader_waits_before_it_reaches_the_limit_of_the_port() {
        let mut out = output(PIECE_BYTES, &Arc::default()).within(12 * PIECE_BYTES);
        while out.has_room() {
            out.end().resize(PIECE_BYTES, 0);
        }
        assert_eq!(out.len(), 9 * PIECE_BYTES);
    }

    #[test]
    fn a_cap_replaces_the_other_bounds() {
        let mut out = output(PIECE_BYTES, &Arc::default());
        out.end().resize(100, 0);
        out.set_cap(Some(100));
        assert!(!out.has_room());
        out.set_cap(None);
        assert!(out.has_room());
    }

    #[test]
    fn total_buffered_output_is_bounded_and_each_connection_keeps_a_minimum() {
        let together = Arc::new(AtomicUsize::new(0));
        let (mut much, mut little) =
            (output(PIECE_BYTES, &together), output(PIECE_BYTES, &together));
        little.end().resize(PIECE_BYTES - 1, 0);
        while much.has_room() {
            much.end().resize(PIECE_BYTES, 0);
        }
        assert_eq!(much.len(), CONNECTION_FACTOR * PIECE_BYTES);
        let mut more = output(PIECE_BYTES, &together);
        while more.has_room() {
            more.end().resize(PIECE_BYTES, 0);
        }
        assert!(more.len() == CONNECTION_FACTOR * PIECE_BYTES && little.has_room());
        let mut last = output(PIECE_BYTES, &together);
        while last.has_room() {
            last.end().resize(PIECE_BYTES, 0);
        }
        assert!(last.len() < 4 * PIECE_BYTES && little.has_room());
        drop((much, more));
        assert!(last.has_room());
        drop((last, little));
        assert_eq!(together.load(Ordering::Relaxed), 0);
    }
}
