//! Maelstrom's messages: one JSON line each, with a source, a destination and a body.

use super::{fault::Fault, registers::Json};
use base64::{Engine, prelude::BASE64_STANDARD_NO_PAD as BASE64};
use serde_json::{Map, Number, Value, json};
use vsr_actor::Message;
use vsr_actor::vsr_core::DecodeError;

/// A received message. Other fields of the line are ignored.
#[derive(Debug)]
pub(super) struct Envelope {
    pub(super) src: String,
    pub(super) dest: String,
    pub(super) body: Map<String, Value>,
}

/// Why a line is not a message. No error can be sent, because the sender is unknown.
#[derive(Debug, thiserror::Error)]
pub(super) enum NoMessage {
    #[error("the line is not JSON: {0}")]
    NotJson(serde_json::Error),
    #[error("the line is not an object with a string field {0:?}")]
    Without(&'static str),
}

impl Envelope {
    pub(super) fn parse(line: &[u8]) -> Result<Self, NoMessage> {
        let mut message: Value = serde_json::from_slice(line).map_err(NoMessage::NotJson)?;
        let mut field = |name| message.get_mut(name).map(Value::take);
        let Some(Value::String(src)) = field("src") else { return Err(NoMessage::Without("src")) };
        let Some(Value::String(dest)) = field("dest") else {
            return Err(NoMessage::Without("dest"));
        };
        // A missing body has no type, so the sender receives an error.
        let body = match field("body") {
            Some(Value::Object(body)) => body,
            _ => Map::new(),
        };
        Ok(Self { src, dest, body })
    }

    /// Returns the message's type, or `None` if it has none.
    pub(super) fn kind(&self) -> Option<&str> {
        self.body.get("type")?.as_str()
    }

    /// Returns whether this is a reply. Replies are never answered, or two nodes could answer each other
    /// forever.
    pub(super) fn is_answer(&self) -> bool {
        self.body.contains_key("in_reply_to") || self.kind() == Some("error")
    }

    /// Returns the destination for a reply.
    pub(super) fn requester(&self) -> Requester {
        let msg_id = match self.body.get("msg_id") {
            Some(Value::Number(number)) => Some(number.clone()),
            _ => None,
        };
        Requester { node: self.dest.clone(), client: self.src.clone(), msg_id }
    }
}

/// The sender and recipient of a request.
#[derive(Clone, Debug)]
pub(super) struct Requester {
    node: String,
    client: String,
    /// If `None`, the reply has no `in_reply_to`.
    msg_id: Option<Number>,
}

impl Requester {
    /// Returns the reply line with this body.
    pub(super) fn answer(&self, mut body: Value) -> String {
        if let Some(msg_id) = &self.msg_id {
            body["in_reply_to"] = Value::Number(msg_id.clone());
        }
        json!({ "src": self.node, "dest": self.client, "body": body }).to_string()
    }

    /// Returns the reply line for a read.
    pub(super) fn value(&self, value: &Json) -> String {
        self.answer(json!({ "type": "read_ok", "value": value.value() }))
    }

    /// Returns the reply line for an error.
    pub(super) fn error(&self, fault: &Fault) -> String {
        self.answer(json!({ "type": "error", "code": fault.code as u16, "text": fault.text }))
    }
}

/// The type of messages between replicas.
pub(super) const VSR: &str = "vsr";

/// Returns the line that carries a message to a peer. The binary encoding in base64 is shorter than JSON,
/// where each byte of an operation would be a number, and it includes a checksum and a version.
pub(super) fn peer_line(src: &str, dest: &str, message: &Message) -> String {
    let message = BASE64.encode(message.encode());
    json!({ "src": src, "dest": dest, "body": { "type": VSR, "message": message } }).to_string()
}

/// Why a peer's message cannot be read.
#[derive(Debug, thiserror::Error)]
pub(super) enum Unreadable {
    #[error("the body has no string field \"message\"")]
    Missing,
    #[error("\"message\" is not base64: {0}")]
    NotBase64(base64::DecodeError),
    #[error("\"message\" is not a valid protocol message: {0}")]
    NoMessage(DecodeError),
}

/// Decodes a message that [`peer_line`] wrote.
pub(super) fn peer_message(body: &Map<String, Value>) -> Result<Message, Unreadable> {
    let text = body.get("message").and_then(Value::as_str).ok_or(Unreadable::Missing)?;
    let bytes = BASE64.decode(text).map_err(Unreadable::NotBase64)?;
    Message::decode(bytes.into()).map_err(Unreadable::NoMessage)
}
