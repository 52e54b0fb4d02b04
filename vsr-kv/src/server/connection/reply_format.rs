//! Writes a reply of the store with the settings that the connection had when it sent the request.

use super::times::Times;
use crate::resp::{Protocol, Writer};
use crate::server::{memory::Reservation, work::Failure};
use crate::store::Reply;
use bytes::{Bytes, BytesMut};
use vsr_actor::RequestError;

#[derive(Debug, Default)]
pub(super) struct ReplyFormat {
    protocol: Protocol,
    muted: bool,
    /// For a transaction, the source of each reply.
    sources: Vec<ReplySource>,
    times: Times,
    /// Released when the reply is written.
    _reservation: Reservation,
}

/// Where the reply to one command of a transaction comes from.
#[derive(Debug)]
pub(super) enum ReplySource {
    /// The reply is already encoded.
    Written(Bytes),
    /// The store's next reply, to be encoded in this protocol version.
    Store(Protocol),
}

impl ReplyFormat {
    pub(super) fn new(protocol: Protocol, muted: bool) -> Self {
        Self { protocol, muted, ..Self::default() }
    }

    /// Sets the reply sources of a transaction.
    pub(super) fn with_sources(self, sources: Vec<ReplySource>) -> Self {
        Self { sources, ..self }
    }

    /// Sets the conversion for replies that are absolute times.
    pub(super) fn with_times(self, times: Times) -> Self {
        Self { times, ..self }
    }

    pub(super) fn holding(self, reservation: Reservation) -> Self {
        Self { _reservation: reservation, ..self }
    }

    /// Returns the memory that it holds for the replies of a transaction.
    pub(super) fn held_bytes(&self) -> usize {
        let written = |source: &ReplySource| {
            if let ReplySource::Written(bytes) = source { bytes.len() } else { 0 }
        };
        self.sources.iter().map(|source| size_of::<ReplySource>() + written(source)).sum()
    }

    pub(super) fn write(
        self,
        mut reply: Result<Reply, Failure>,
        out: &mut BytesMut,
        error_reply: impl FnOnce(&RequestError) -> String,
    ) {
        if self.muted {
            return;
        }
        if let Ok(reply) = &mut reply {
            self.times.move_back(reply);
        }
        let mut writer = Writer::new(out, self.protocol);
        match reply {
            Err(Failure::Request(error)) => writer.error(&error_reply(&error)),
            Err(Failure::Refused(text)) => writer.error(&text),
            Ok(Reply::Many(replies)) => {
                writer.array(self.sources.len());
                let mut replies = replies.iter();
                for source in &self.sources {
                    match source {
                        ReplySource::Written(bytes) => out.extend_from_slice(bytes),
                        ReplySource::Store(protocol) => {
                            let reply = replies.next();
                            reply
                                .into_iter()
                                .for_each(|reply| Writer::new(out, *protocol).reply(reply));
                        }
                    }
                }
            }
            Ok(reply) => writer.reply(&reply),
        }
    }
}
