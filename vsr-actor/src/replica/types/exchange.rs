//! Sends the description of the types to other replicas.
//!
//! A replica that fetches log entries or a snapshot first asks its source for the description, and holds the request back until the answer
//! has passed the check. The protocol repeats the request, so a lost message cannot let data through unchecked.
//!
//! A founder may never fetch anything. A primary therefore sends its description once per view, and a replica without data accepts no
//! entries until it has seen a description.

use super::Description;
use crate::{ReplicaError, StateMachine, StorageError, replica::task::ReplicaTask};
use std::collections::BTreeMap;
use vsr_core::{Body, DescriptionMessage, Effect, Message, Nonce, ReplicaId, ViewNumber};

/// How many messages an unverified replica holds back. The protocol repeats those that are dropped.
const WAITING_MAX: usize = 64;

pub(crate) struct Exchange {
    /// For each source, the latest transfer, and its request while that is held back.
    transfers: BTreeMap<ReplicaId, (Nonce, Option<Message>)>,
    /// The view in which this replica last sent its description as the primary.
    pub(crate) announced: Option<ViewNumber>,
    /// Whether the types were compared with stored data or with a peer, or are those of the first primary.
    pub(crate) is_verified: bool,
    /// Messages with entries that arrived before that.
    waiting: Vec<Message>,
}

impl Exchange {
    pub(crate) fn new(is_verified: bool) -> Self {
        Self { transfers: BTreeMap::new(), announced: None, is_verified, waiting: Vec::new() }
    }
}

impl<M: StateMachine> ReplicaTask<M> {
    /// Returns the message to send in place of `message`, which may be a request for data.
    #[cold]
    pub(crate) fn ask_for_types_first(&mut self, to: ReplicaId, message: Message) -> Message {
        let Some((transfer, request)) = message.description_request() else { return message };
        let is_checked =
            matches!(self.exchange.transfers.get(&to), Some((known, None)) if *known == transfer);
        if is_checked || self.machine.types().description().is_empty() {
            return message;
        }
        self.exchange.transfers.insert(to, (transfer, Some(message)));
        request
    }

    /// Sends the description to all other members.
    #[cold]
    pub(crate) fn announce_types(&mut self, view: ViewNumber) -> Result<(), ReplicaError> {
        (self.exchange.announced, self.machine.types_have_grown) = (Some(view), false);
        self.exchange.is_verified = true;
        let description = self.machine.types().description();
        if description.is_empty() {
            return Ok(());
        }
        let message = self.core.description_message(description.encode().into());
        let members = self.core.membership().into_iter().flat_map(|it| it.everybody());
        let others: Vec<_> = members.map(|it| it.id).filter(|id| *id != message.from).collect();
        others.into_iter().try_for_each(|to| self.send(to, message.clone()))
    }

    /// Handles the messages about descriptions in the inbox, and leaves the others to the protocol.
    #[cold]
    pub(crate) fn take_type_messages(&mut self) -> Result<(), ReplicaError> {
        for message in std::mem::take(&mut self.inbox.peers) {
            let is_own_group = (message.cluster, message.group) == (self.config.cluster, self.config.group);
            match message.as_description().filter(|_| is_own_group) {
                Some(DescriptionMessage::Request) => {
                    let description = self.machine.types().description().encode();
                    let reply = self.core.description_message(description.into());
                    self.effects.push(Effect::Send { to: message.from, message: reply });
                }
                Some(DescriptionMessage::Description(bytes)) => {
                    self.on_description(&message, Some(&bytes))?
                }
                Some(DescriptionMessage::Unsupported) => self.on_description(&message, None)?,
                _ if is_own_group && !self.exchange.is_verified && has_entries(&message.body) => {
                    let request = self.core.first_description_request(&message);
                    self.effects.push(Effect::Send { to: message.from, message: request });
                    if self.exchange.waiting.len() < WAITING_MAX {
                        self.exchange.waiting.push(message);
                    }
                }
                _ => self.inbox.peers.push(message),
            }
        }
        Ok(())
    }

    fn on_description(&mut self, message: &Message, bytes: Option<&[u8]>) -> Result<(), ReplicaError> {
        let peer = message.from;
        let held = self.exchange.transfers.get_mut(&peer).and_then(|(_, held)| held.take());
        let is_member = match self.core.membership() {
            Some(members) => {
                members.everybody().any(|it| (it.id, it.incarnation) == (peer, message.incarnation))
            }
            None => self.members.contains(&peer),
        };
        if held.is_none() && !is_member {
            return Ok(());
        }
        match bytes.map(Description::decode) {
            Some(Ok(theirs)) => self.machine.check_peer(peer, theirs, !self.exchange.is_verified)?,
            Some(Err(problem)) => {
                let what = format!("the description of the types that {peer} sent {problem}");
                return Err(StorageError::new(what).for_a_person().into());
            }
            None => self.machine.types().warn(format!(
                "cannot check that {peer} has the same types, because it runs an earlier version of the library. Its data is read with the types of this binary"
            )),
        }
        self.exchange.is_verified = true;
        self.inbox.peers.append(&mut self.exchange.waiting);
        self.effects.extend(held.map(|message| Effect::Send { to: peer, message }));
        Ok(())
    }
}

/// Returns whether a message brings entries that the receiver has not asked for.
fn has_entries(body: &Body) -> bool {
    match body {
        Body::Prepare { .. } => true,
        Body::StartView(body) => !body.suffix.entries.is_empty(),
        Body::DoViewChange(body) => !body.suffix.entries.is_empty(),
        _ => false,
    }
}
