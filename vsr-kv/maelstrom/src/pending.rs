//! Requests in flight, and their replies.

use super::{envelope::Requester, fault::Fault, registers::Reply};
use bytes::Bytes;
use parking_lot::{Mutex, MutexGuard};
use serde_json::json;
use std::{collections::HashMap, sync::Arc};
use tokio::sync::mpsc::OwnedPermit;
use vsr_actor::{Replies, ReplyTo, RequestError};

/// A request in flight. Its output capacity is reserved in advance, so replying never waits.
pub(super) struct PendingRequest {
    pub(super) requester: Requester,
    pub(super) place: OwnedPermit<String>,
}

impl PendingRequest {
    pub(super) fn answer(self, line: impl FnOnce(&Requester) -> String) {
        self.place.send(line(&self.requester));
    }

    pub(super) fn fail(self, fault: &Fault) {
        self.answer(|requester| requester.error(fault));
    }
}

/// The requests in flight, by their local number. Clones share the table.
#[derive(Clone, Default)]
pub(super) struct PendingRequests(Arc<Mutex<RequestTable>>);

#[derive(Default)]
struct RequestTable {
    last: u64,
    asked: HashMap<u64, (PendingRequest, &'static str)>,
}

impl PendingRequests {
    /// Registers a request and returns its number. `ok` is the message type of a successful reply.
    pub(super) fn insert(&self, asked: PendingRequest, ok: &'static str) -> Bytes {
        let mut state = self.state();
        state.last += 1;
        let number = state.last;
        state.asked.insert(number, (asked, ok));
        Bytes::copy_from_slice(&number.to_be_bytes())
    }

    /// Replies to a request, unless it was already answered.
    pub(super) fn answer(&self, number: &[u8], reply: Result<Reply, RequestError>) {
        let Ok(number) = number.try_into().map(u64::from_be_bytes) else { return };
        let Some((asked, ok)) = self.state().asked.remove(&number) else { return };
        match reply {
            Ok(Reply::Done) => asked.answer(|requester| requester.answer(json!({ "type": ok }))),
            Ok(Reply::Missing) => asked.fail(&Fault::missing()),
            Ok(Reply::Differs) => asked.fail(&Fault::differs()),
            Err(error) => asked.fail(&error.into()),
        }
    }

    /// Fails all requests, because the replica has stopped.
    pub(super) fn fail_all(&self) {
        let asked = std::mem::take(&mut self.state().asked);
        for (asked, _) in asked.into_values() {
            asked.fail(&Fault::replica_ended());
        }
    }

    fn state(&self) -> MutexGuard<'_, RequestTable> {
        // No panic can leave the table half updated.
        self.0.lock()
    }
}

/// Implements `send_reply` by queuing a line for the client.
impl Replies<Reply> for PendingRequests {
    fn send_reply(&mut self, to: ReplyTo<Reply>, reply: Result<Reply, RequestError>) {
        match to {
            ReplyTo::Custom(number) => self.answer(&number, reply),
            to => to.send(reply),
        }
    }
}
