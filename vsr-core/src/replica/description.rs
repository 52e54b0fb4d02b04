//! Messages in which hosts exchange a description of their state machine's types, or a report of crashes. The
//! protocol never reads them.
//!
//! They are a `GetState` and a `NewState` with a reserved nonce, so every transport carries them. A host that
//! does not know them passes them to its replica, which ignores a description and answers a request with its
//! log.

use super::Replica;
use crate::{
    id::{Hash, Nonce, OpNumber},
    message::{Body, Message, NewState, Part},
    nonces::{GetStateKind, NewStateKind},
    snapshot::{Piece, SnapshotHeader},
};
use alloc::boxed::Box;
use bytes::Bytes;

/// A message that is meant for the host: see [`Message::as_description`].
#[derive(Clone, Debug, PartialEq, Eq)]
#[non_exhaustive]
pub enum DescriptionMessage {
    /// The sender asks for [`Replica::description_message`].
    Request,
    /// The sender's description.
    Description(Bytes),
    /// The sender has answered a request, but its host does not exchange descriptions.
    Unsupported,
}

impl Message {
    /// Returns the report if this is a [`Replica::crash_report_message`].
    #[must_use]
    #[inline]
    pub fn as_crash_report(&self) -> Option<&[u8]> {
        let Body::NewState(body) = &self.body else { return None };
        match &body.part {
            Part::Snapshot(piece)
                if body.kind() == NewStateKind::CrashReport && piece.header.protocol_bytes == 0 =>
            {
                Some(piece.bytes.here())
            }
            _ => None,
        }
    }

    /// If this message asks for log entries or a snapshot, returns the nonce of that transfer and a request
    /// for the receiver's description. Every replica that would answer this message also answers the request.
    #[must_use]
    pub fn description_request(&self) -> Option<(Nonce, Self)> {
        let mut request = self.clone();
        let Body::GetState { nonce, .. } = &mut request.body else { return None };
        let GetStateKind::Transfer(transfer) = GetStateKind::of(*nonce) else { return None };
        *nonce = GetStateKind::Description.nonce();
        Some((transfer, request))
    }

    /// Returns this message as a description message, or `None` if it belongs to the protocol.
    #[must_use]
    #[inline]
    pub fn as_description(&self) -> Option<DescriptionMessage> {
        match &self.body {
            Body::GetState { nonce, .. }
                if GetStateKind::of(*nonce) == GetStateKind::Description =>
            {
                Some(DescriptionMessage::Request)
            }
            Body::NewState(body) if body.kind() == NewStateKind::Description => {
                Some(match &body.part {
                    // A real snapshot always has a protocol part.
                    Part::Snapshot(piece) if piece.header.protocol_bytes == 0 => {
                        DescriptionMessage::Description(Bytes::copy_from_slice(piece.bytes.here()))
                    }
                    _ => DescriptionMessage::Unsupported,
                })
            }
            _ => None,
        }
    }
}

impl Replica {
    /// Returns a request for the description of the sender of `message`, from a replica whose log is empty.
    #[must_use]
    pub fn first_description_request(&self, message: &Message) -> Message {
        let view = message.view;
        let after = OpNumber(0);
        let hash = Hash::default();
        let nonce = GetStateKind::Description.nonce();
        self.host_message(Body::GetState { view, after, hash, nonce, held: None })
    }

    /// Returns a message that carries the host's `description` to another replica.
    #[must_use]
    pub fn description_message(&self, description: Bytes) -> Message {
        self.carrying(NewStateKind::Description, description)
    }

    /// Returns a message that tells another host of crashes. A replica that receives it ignores it.
    #[must_use]
    pub fn crash_report_message(&self, report: Bytes) -> Message {
        self.carrying(NewStateKind::CrashReport, report)
    }

    /// Wraps `bytes` as a snapshot chunk without a protocol part, which no real snapshot lacks.
    fn carrying(&self, kind: NewStateKind, bytes: Bytes) -> Message {
        let nonce = kind.nonce();
        let op = OpNumber(0);
        let view = self.durability.view();
        let state_bytes = bytes.len() as u64;

        let header = SnapshotHeader {
            op,
            hash: Hash(0),
            timestamp: 0,
            protocol_bytes: 0,
            state_bytes,
            digest: 0,
        };

        let part = Part::Snapshot(Piece { header, offset: 0, bytes: bytes.into() });
        let body = NewState { view, nonce, normal: false, start_op: op, commit: op, part };
        self.host_message(Body::NewState(Box::new(body)))
    }

    /// Builds a message for the host to send. It carries the durable view, because the host may
    /// send it at any time (rule F1).
    pub(super) fn host_message(&self, body: Body) -> Message {
        Message {
            cluster: self.config.cluster,
            group: self.config.group,
            epoch: self.epoch(),
            view: self.durability.view(),
            from: self.config.replica,
            incarnation: self.incarnation,
            body,
        }
    }
}
