//! Sends the description of the types to other replicas.
//!
//! A replica that fetches log entries or a snapshot first asks its source for the description, and holds the
//! request back until the answer has passed the check. The protocol repeats the request, so a lost message
//! cannot let data through unchecked.
//!
//! A founder may never fetch anything. A primary therefore sends its description once per view, and a replica
//! without data accepts no entries until it has seen a description.

use super::TypeCheck;
use crate::{ReplicaError, StorageError, codec::Description, replica::machine::Machine};
use std::collections::BTreeMap;
use vsr_core::{
    Body, ClusterId, DescriptionMessage, Effect, FlowKind, GroupId, Message, Nonce, Replica,
    ReplicaId, ViewNumber,
};

/// How many messages an unverified replica holds back. The protocol repeats those that are dropped.
const WAITING_MAX: usize = 64;

pub(crate) struct Exchange {
    group: (ClusterId, GroupId),
    /// For each source, the latest transfer, and its request while that is held back.
    transfers: BTreeMap<ReplicaId, (Nonce, Option<Message>)>,
    /// The view in which this replica last sent its description as the primary.
    announced: Option<ViewNumber>,
    /// Whether the types were compared with stored data or with a peer, or are those of the first primary.
    is_verified: bool,
    /// Messages with entries that arrived before that.
    waiting: Vec<Message>,
}

impl Exchange {
    pub(crate) fn new(group: (ClusterId, GroupId), is_verified: bool) -> Self {
        Self {
            group,
            transfers: BTreeMap::new(),
            announced: None,
            is_verified,
            waiting: Vec::new(),
        }
    }

    /// Returns the message to send in place of `message`, which may be a request for data.
    pub(crate) fn outgoing(
        &mut self,
        to: ReplicaId,
        message: Message,
        types: &TypeCheck,
    ) -> Message {
        let Some((transfer, request)) = message.description_request() else { return message };
        let is_checked =
            matches!(self.transfers.get(&to), Some((known, None)) if *known == transfer);
        if is_checked || types.description().is_empty() {
            return message;
        }
        self.transfers.insert(to, (transfer, Some(message)));
        request
    }

    /// Returns the messages that give a primary's description to the other members, if they need it.
    pub(crate) fn announcements(
        &mut self,
        view: ViewNumber,
        core: &Replica,
        machine: &mut Machine,
    ) -> Vec<(ReplicaId, Message)> {
        if self.announced == Some(view) && !machine.types_have_grown {
            return Vec::new();
        }

        self.announced = Some(view);
        machine.types_have_grown = false;
        self.is_verified = true;

        let description = machine.types().description();
        if description.is_empty() {
            return Vec::new();
        }

        let message = core.description_message(description.encode().into());
        let members = core.membership().into_iter().flat_map(|membership| membership.everybody());
        members
            .map(|member| member.id)
            .filter(|id| *id != message.from)
            .map(|to| (to, message.clone()))
            .collect()
    }

    /// Handles the messages about descriptions in `messages`, and leaves the others to the protocol.
    pub(crate) fn incoming(
        &mut self,
        messages: &mut Vec<Message>,
        core: &Replica,
        machine: &mut Machine,
        founders: &[ReplicaId],
        effects: &mut Vec<Effect>,
    ) -> Result<(), ReplicaError> {
        let may_describe =
            |message: &Message| matches!(message.body, Body::GetState { .. } | Body::NewState(_));
        if self.is_verified && !messages.iter().any(may_describe) {
            return Ok(());
        }

        for message in std::mem::take(messages) {
            let is_own_group = (message.cluster, message.group) == self.group;
            match message.as_description().filter(|_| is_own_group) {
                Some(DescriptionMessage::Request) => {
                    let description = machine.types().description().encode();
                    let reply = core.description_message(description.into());
                    effects.push(Effect::Send { to: message.from, message: reply });
                }
                Some(DescriptionMessage::Description(bytes)) => self.on_description(
                    &message,
                    Some(&bytes),
                    is_member(&message, core, founders),
                    machine,
                    messages,
                    effects,
                )?,
                Some(DescriptionMessage::Unsupported) => self.on_description(
                    &message,
                    None,
                    is_member(&message, core, founders),
                    machine,
                    messages,
                    effects,
                )?,
                // Entries wait until the sender's description has passed the check.
                _ if is_own_group && !self.is_verified && has_entries(&message) => {
                    let request = core.first_description_request(&message);
                    effects.push(Effect::Send { to: message.from, message: request });
                    if self.waiting.len() < WAITING_MAX {
                        self.waiting.push(message);
                    }
                }
                _ => messages.push(message),
            }
        }
        Ok(())
    }

    /// Checks a peer's description, and then releases the messages that were held back for it.
    /// `bytes` is `None` if the peer's release has no descriptions.
    fn on_description(
        &mut self,
        message: &Message,
        bytes: Option<&[u8]>,
        is_member: bool,
        machine: &mut Machine,
        messages: &mut Vec<Message>,
        effects: &mut Vec<Effect>,
    ) -> Result<(), ReplicaError> {
        let peer = message.from;
        let held = self.transfers.get_mut(&peer).and_then(|(_, held)| held.take());
        if held.is_none() && !is_member {
            return Ok(());
        }

        match bytes.map(Description::decode) {
            Some(Ok(theirs)) => machine.check_peer(peer, theirs, !self.is_verified)?,
            Some(Err(problem)) => {
                let what = format!("the type description from {peer} {problem}");
                return Err(StorageError::new(what).for_a_person().into());
            }
            None => machine.types().warn(format!(
                "cannot check that {peer} has the same types, because it runs an earlier version of the library. Its data is read with the types of this binary"
            )),
        }

        self.is_verified = true;
        messages.append(&mut self.waiting);
        effects.extend(held.map(|message| Effect::Send { to: peer, message }));
        Ok(())
    }
}

fn is_member(message: &Message, core: &Replica, founders: &[ReplicaId]) -> bool {
    match core.membership() {
        Some(members) => members
            .everybody()
            .any(|member| (member.id, member.incarnation) == (message.from, message.incarnation)),
        None => founders.contains(&message.from),
    }
}

/// Returns whether a message may bring entries that the receiver has not asked for.
fn has_entries(message: &Message) -> bool {
    match &message.body {
        Body::Prepare { .. } => true,
        Body::StartView(body) => !body.suffix.entries.is_empty(),
        Body::DoViewChange(body) => !body.suffix.entries.is_empty(),
        _ => message.flow_kind() == Some(FlowKind::Segment),
    }
}
