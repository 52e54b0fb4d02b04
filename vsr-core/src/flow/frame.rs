//! The messages of flow control, and their encoding (flow format 1).
//!
//! Programs match on all variants of [`Body`], so it cannot gain one. A frame travels as a snapshot
//! chunk with a nonce that no transfer has. Every transport carries that, every host loads it from
//! disk, and earlier releases ignore it.

use crate::{
    codec::{decode_value, encode_value},
    id::{Hash, OpNumber, ViewNumber},
    message::{Body, Message, NewState, Part},
    nonces::NewStateKind,
    snapshot::{Piece, SnapshotHeader},
    trailing::Trailing,
};
use alloc::{boxed::Box, vec::Vec};
use serde::{Deserialize, Serialize};

const FIRST: u64 = 1;
const LAST: u64 = 1 << 1;
const CHUNK: u64 = 1 << 2;
const ANSWER: u64 = 1 << 3;

/// What a message of flow control is: see [`Message::flow_kind`].
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
#[non_exhaustive]
pub enum FlowKind {
    /// Asks for a receipt for all that was sent before it.
    Mark = 1,
    /// A part of another message. It is also a mark.
    Segment = 2,
    /// Tells the sender of a mark what has arrived.
    Receipt = 3,
    /// Announces a view change like `DoViewChange`, but without the log.
    Invitation = 4,
}

impl Message {
    /// Returns what this message does for flow control, or `None` if it belongs to the protocol.
    ///
    /// These messages have the body [`NewState`](Body::NewState). A transport treats them like any other.
    #[must_use]
    #[inline]
    pub fn flow_kind(&self) -> Option<FlowKind> {
        if !matches!(&self.body, Body::NewState(body) if body.kind() == NewStateKind::Frame) {
            return None;
        }

        let code = self.body.piece()?.header.protocol_bytes;
        [FlowKind::Mark, FlowKind::Segment, FlowKind::Receipt, FlowKind::Invitation]
            .into_iter()
            .find(|kind| *kind as u64 == code)
    }
}

#[derive(Clone, Debug, PartialEq)]
pub(crate) enum Frame {
    Mark(Mark),
    Segment(Mark, Segment),
    Receipt(Receipt),
    Invitation,
}

#[derive(Clone, Copy, Debug, Default, PartialEq)]
pub(crate) struct Mark {
    /// Differs for each peer and each start of the sender.
    pub(crate) stream: u64,
    /// Counts the marks of the stream from 1.
    pub(crate) stamp: u64,
    /// The sender no longer has the segments below this one.
    pub(crate) floor: u64,
}

#[derive(Clone, Debug, Default, PartialEq)]
pub(crate) struct Segment {
    pub(crate) number: u64,
    pub(crate) is_first: bool,
    pub(crate) is_last: bool,
    /// Whether the bytes belong to the snapshot chunk that follows the encoded message.
    pub(crate) is_chunk: bool,
    /// Whether the message is a `NewState`.
    pub(crate) is_answer: bool,
    pub(crate) bytes: Trailing,
}

#[derive(Clone, Debug, Default, PartialEq, Serialize, Deserialize)]
pub(crate) struct Receipt {
    pub(crate) stream: u64,
    /// The mark that it answers.
    pub(crate) stamp: u64,
    /// The receiver has used up the segments below this one.
    pub(crate) next: u64,
    /// The last segment of the latest message that was of no use.
    pub(crate) refused: Option<u64>,
    /// The sum for the forwarded requests before the mark: see `replica/flow/forwarding.rs`.
    pub(crate) requests: u64,
    /// How often the receiver has dropped requests that had arrived.
    pub(crate) dropped_requests: u64,
    /// Set by a backup that wants entries from the sender.
    pub(crate) log_end: Option<LogEnd>,
    /// Which of the segments from `next` on have arrived.
    pub(crate) arrived: Vec<bool>,
}

/// The end of a backup's log. It need not be durable, so it is no acknowledgement.
#[derive(Clone, Copy, Debug, PartialEq, Serialize, Deserialize)]
pub(crate) struct LogEnd {
    pub(crate) view: ViewNumber,
    pub(crate) op: OpNumber,
    pub(crate) hash: Hash,
}

impl Frame {
    pub(crate) fn into_body(self) -> Body {
        match self {
            Self::Mark(mark) => pack(FlowKind::Mark, mark, Segment::default()),
            Self::Segment(mark, segment) => pack(FlowKind::Segment, mark, segment),
            Self::Invitation => pack(FlowKind::Invitation, Mark::default(), Segment::default()),
            Self::Receipt(receipt) => {
                let content =
                    Segment { bytes: encode_value(&receipt).into(), ..Segment::default() };
                pack(FlowKind::Receipt, Mark::default(), content)
            }
        }
    }

    /// Returns `None` unless the message is a well-formed frame.
    pub(crate) fn of(message: &Message) -> Option<Self> {
        let Piece { header, offset, bytes } = message.body.piece()?;
        let mark =
            Mark { stream: header.hash.0 as u64, stamp: header.timestamp, floor: header.op.0 };
        let has = |flag| header.state_bytes & flag != 0;

        Some(match message.flow_kind()? {
            FlowKind::Mark => Self::Mark(mark),
            FlowKind::Invitation => Self::Invitation,
            FlowKind::Receipt => Self::Receipt(decode_value(bytes.here()).ok()?),
            FlowKind::Segment if bytes.is_empty() || !bytes.is_complete() => return None,
            FlowKind::Segment => {
                let segment = Segment {
                    number: *offset,
                    is_first: has(FIRST),
                    is_last: has(LAST),
                    is_chunk: has(CHUNK),
                    is_answer: has(ANSWER),
                    bytes: bytes.clone(),
                };
                Self::Segment(mark, segment)
            }
        })
    }
}

fn pack(kind: FlowKind, mark: Mark, segment: Segment) -> Body {
    let flag = |flag, is_set| if is_set { flag } else { 0 };
    let header = SnapshotHeader {
        op: OpNumber(mark.floor),
        hash: Hash(mark.stream.into()),
        timestamp: mark.stamp,
        protocol_bytes: kind as u64,
        state_bytes: flag(FIRST, segment.is_first)
            | flag(LAST, segment.is_last)
            | flag(CHUNK, segment.is_chunk)
            | flag(ANSWER, segment.is_answer),
        digest: 0,
    };

    Body::NewState(Box::new(NewState {
        view: ViewNumber(0),
        nonce: NewStateKind::Frame.nonce(),
        normal: false,
        start_op: OpNumber(0),
        commit: OpNumber(0),
        part: Part::Snapshot(Piece { header, offset: segment.number, bytes: segment.bytes }),
    }))
}
