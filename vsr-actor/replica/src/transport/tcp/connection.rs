//! Reads and writes messages on an established connection.

use super::{
    ConnectionError, TcpConfig,
    config::SILENT_INTERVALS,
    frame::{self, Frames},
    state::TransportState,
    status::Peer,
    stream::Stream,
};
use crate::util::panics::caught;
use std::{io, pin::Pin, time::Duration};
use tokio::{
    io::{AsyncRead, AsyncWrite, AsyncWriteExt},
    select,
    time::{Instant, Interval, MissedTickBehavior, interval_at, timeout},
};

/// The approximate number of bytes in one write.
const WRITE_BYTES: usize = 64 << 10;

/// The write buffer is shrunk if a large message has grown it beyond this size.
const BUFFER_BYTES_MAX: usize = 1 << 20;

/// Reads and writes until the connection ends, and returns the reason. Dropping the future closes the
/// connection.
pub(super) fn run<'a>(
    stream: Stream,
    peer: &'a Peer,
    shared: &'a TransportState,
) -> Pin<Box<dyn Future<Output = ConnectionError> + Send + 'a>> {
    match stream {
        // The halves of a plain stream need no lock.
        Stream::Plain(mut stream) => Box::pin(async move {
            let (reader, writer) = stream.split();
            both_ways(reader, writer, peer, shared).await
        }),
        #[cfg(feature = "tls")]
        Stream::Secured(stream) => Box::pin(async move {
            let renewed = stream.renewed();
            let (reader, writer) = tokio::io::split(stream);
            select! {
                ended = both_ways(reader, writer, peer, shared) => ended,
                // The peer may not pass verification against the new CAs and CRLs.
                () = renewed => ConnectionError::Renewed,
            }
        }),
    }
}

pub(super) async fn both_ways(
    reader: impl AsyncRead + Unpin,
    writer: impl AsyncWrite + Unpin,
    peer: &Peer,
    shared: &TransportState,
) -> ConnectionError {
    select! {
        ended = read(reader, peer, shared) => ended,
        ended = write(writer, peer, &shared.config) => ended,
    }
}

fn ticks(period: Duration) -> Interval {
    let mut ticks = interval_at(Instant::now() + period, period);
    ticks.set_missed_tick_behavior(MissedTickBehavior::Delay);
    ticks
}

async fn read(
    mut stream: impl AsyncRead + Unpin,
    peer: &Peer,
    shared: &TransportState,
) -> ConnectionError {
    let keep_alive = shared.config.keep_alive;
    let mut frames = Frames::new(shared.config.frame_bytes_max);
    let mut ticks = ticks(keep_alive);
    let mut silent = 0;
    loop {
        let read = select! {
            biased;
            read = frames.fill(&mut stream) => read,
            _ = ticks.tick() => {
                silent += 1;
                if silent > SILENT_INTERVALS {
                    return ConnectionError::Silent(keep_alive * SILENT_INTERVALS);
                }
                continue;
            }
        };
        match read {
            Ok(0) => return ConnectionError::Closed,
            Ok(bytes) => peer.bytes_in.add(bytes),
            Err(error) => return broken(&error),
        }
        silent = 0;
        if let Err(ended) = deliver(&mut frames, peer, shared) {
            return ended;
        }
    }
}

/// Delivers all complete messages in the read buffer.
fn deliver(
    frames: &mut Frames,
    peer: &Peer,
    shared: &TransportState,
) -> Result<(), ConnectionError> {
    let delivery = shared.delivery();
    let mut last_sender = None;
    while let Some(message) = frames.next()? {
        peer.messages_in.add(1);
        // The core trusts the sender field of a message (rule A1).
        if message.from != peer.id {
            peer.forged.add(1);
            continue;
        }
        // Takes a lock, so it is done once for a run of messages.
        let sender = (message.group, message.incarnation);
        if last_sender.replace(sender) != Some(sender) {
            peer.heard(message.group, message.incarnation);
        }
        let Some(delivery) = &delivery else { continue };
        caught(|| delivery.deliver(message))
            .map_err(|reason| ConnectionError::DeliveryPanicked { reason })?;
    }
    Ok(())
}

async fn write(
    mut stream: impl AsyncWrite + Unpin,
    peer: &Peer,
    config: &TcpConfig,
) -> ConnectionError {
    let mut ticks = ticks(config.keep_alive);
    let mut quiet = false;
    let (mut batch, mut buffer) = (Vec::new(), Vec::new());
    loop {
        select! {
            biased;
            more = peer.queue.pop(WRITE_BYTES, &mut batch) => if !more {
                let _ = timeout(config.write_timeout, stream.shutdown()).await;
                return ConnectionError::ShutDown;
            },
            _ = ticks.tick() => {
                if std::mem::replace(&mut quiet, true) {
                    buffer.extend_from_slice(&frame::KEEP_ALIVE);
                }
            }
        }
        for message in batch.drain(..) {
            if frame::put(&message, config.frame_bytes_max, &mut buffer) {
                peer.messages_out.add(1);
            } else {
                peer.queue.count_dropped();
            }
        }
        if buffer.is_empty() {
            continue;
        }
        quiet = false;
        if let Err(ended) = write_out(&mut stream, &buffer, peer, config.write_timeout).await {
            return ended;
        }
        buffer.clear();
        if buffer.capacity() > BUFFER_BYTES_MAX {
            buffer.shrink_to(WRITE_BYTES);
        }
    }
}

/// Writes all bytes. The timeout restarts whenever the peer accepts any of them.
async fn write_out(
    stream: &mut (impl AsyncWrite + Unpin),
    mut bytes: &[u8],
    peer: &Peer,
    patience: Duration,
) -> Result<(), ConnectionError> {
    while !bytes.is_empty() {
        match timeout(patience, stream.write(bytes)).await {
            Ok(Ok(0)) => return Err(ConnectionError::Closed),
            Ok(Ok(written)) => {
                peer.bytes_out.add(written);
                bytes = &bytes[written..];
            }
            Ok(Err(error)) => return Err(broken(&error)),
            Err(_) => return Err(ConnectionError::NotTaking(patience)),
        }
    }
    // TLS may still buffer some of the bytes.
    match timeout(patience, stream.flush()).await {
        Ok(flushed) => flushed.map_err(|error| broken(&error)),
        Err(_) => Err(ConnectionError::NotTaking(patience)),
    }
}

fn broken(error: &io::Error) -> ConnectionError {
    ConnectionError::Broken { reason: error.to_string() }
}
