//! How a reply of the store is written: in the words of the connection when it asked.

use super::times::Times;
use crate::resp::{Protocol, Writer};
use crate::server::{memory::Reservation, work::Failure};
use crate::store::Reply;
use bytes::{Bytes, BytesMut};
use vsr_actor::RequestError;

#[derive(Debug, Default)]
pub(super) struct Form {
    protocol: Protocol,
    muted: bool,
    /// Of a transaction.
    places: Vec<Place>,
    times: Times,
    /// Released when the reply is written.
    _reservation: Reservation,
}

/// Where the reply to one command of a transaction comes from.
#[derive(Debug)]
pub(super) enum Place {
    /// It is written already.
    Written(Bytes),
    /// The next one of the store, in this version of the protocol.
    Store(Protocol),
}

impl Form {
    pub(super) fn new(protocol: Protocol, muted: bool) -> Self {
        Self { protocol, muted, ..Self::default() }
    }

    /// The same for a transaction.
    pub(super) fn with_places(self, places: Vec<Place>) -> Self {
        Self { places, ..self }
    }

    /// The same for an operation whose times of day were moved.
    pub(super) fn with_times(self, times: Times) -> Self {
        Self { times, ..self }
    }

    pub(super) fn holding(self, reservation: Reservation) -> Self {
        Self { _reservation: reservation, ..self }
    }

    /// Returns the memory that it holds for the replies of a transaction.
    pub(super) fn held_bytes(&self) -> usize {
        let written = |place: &Place| if let Place::Written(bytes) = place { bytes.len() } else { 0 };
        self.places.iter().map(|place| size_of::<Place>() + written(place)).sum()
    }

    pub(super) fn write(
        self,
        mut reply: Result<Reply, Failure>,
        out: &mut BytesMut,
        told: impl FnOnce(&RequestError) -> String,
    ) {
        if self.muted {
            return;
        }
        if let Ok(reply) = &mut reply {
            self.times.move_back(reply);
        }
        let mut writer = Writer::new(out, self.protocol);
        match reply {
            Err(Failure::Request(error)) => writer.error(&told(&error)),
            Err(Failure::Refused(text)) => writer.error(&text),
            Ok(Reply::Many(replies)) => {
                writer.array(self.places.len());
                let mut replies = replies.iter();
                for place in &self.places {
                    match place {
                        Place::Written(bytes) => out.extend_from_slice(bytes),
                        Place::Store(protocol) => {
                            let reply = replies.next();
                            reply.into_iter().for_each(|reply| Writer::new(out, *protocol).reply(reply));
                        }
                    }
                }
            }
            Ok(reply) => writer.reply(&reply),
        }
    }
}
