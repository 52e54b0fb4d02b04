//! A simulated client. It has one session at a time and a window of requests, and it resends all unanswered
//! requests in order (rules P6, P7, P8).

use crate::{
    checkers::{Checkers, Violation},
    host::Heard,
};
use bytes::Bytes;
use std::{
    collections::{BTreeMap, VecDeque},
    sync::Arc,
};
use vsr_core::{
    Answer, Asked, ClientId, OpNumber, Origin, Refusal, Request, RequestNumber, SessionId,
    TraceContext, checksum,
};

#[derive(Clone, Debug)]
struct Pending {
    operation: Bytes,
    /// Ops up to here had been answered, to anybody, when this was asked.
    floor: OpNumber,
    answered: bool,
}

/// Returns the trace context of a request, if it has one. Odd-numbered requests are traced in the first half
/// of each block of sixteen, so that runs contain both traced and untraced requests.
#[must_use]
pub fn trace_of(session: SessionId, request: RequestNumber, checksum: u64) -> Option<TraceContext> {
    let trace_id =
        u128::from(checksum) << 64 | u128::from(session.number.0) << 32 | u128::from(request.0);
    let traced = !request.0.is_multiple_of(2) && request.0 % 16 < 8;
    TraceContext::new(trace_id, request.0, TraceContext::SAMPLED).filter(|_| traced)
}

/// The effect of a response on a client.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Outcome {
    /// The client now has a session.
    Registered,
    /// A request received its reply.
    Replied(RequestNumber, Bytes),
    /// A request was executed, but its reply is no longer available.
    Executed(RequestNumber),
    /// The request was refused. The client should retry later, possibly at another replica.
    Refused(Refusal),
    /// The session was evicted, so the outcomes of its pending requests are unknown.
    Evicted,
    /// The response contained nothing new.
    Stale,
}

/// A simulated client.
#[derive(Clone, Debug)]
pub struct Client {
    id: ClientId,
    session: Option<SessionId>,
    /// The number of the request at the front of `pending`.
    first: u64,
    pending: VecDeque<Pending>,
    replies: BTreeMap<u64, Bytes>,
    keep_replies: bool,
    /// The highest op-number that the client has seen in a reply or a read.
    pub seen: OpNumber,
    /// What it says instead of its oldest number without an answer, if it is told to.
    acked_below: Option<u64>,
    /// The number of answered requests.
    pub answered: u64,
    /// The number of requests whose outcome is unknown.
    pub unknown: u64,
}

impl Client {
    /// Creates a client without a session.
    #[must_use]
    pub fn new(id: ClientId) -> Self {
        Self {
            id,
            session: None,
            first: 1,
            pending: VecDeque::new(),
            replies: BTreeMap::new(),
            keep_replies: false,
            seen: OpNumber(0),
            acked_below: None,
            answered: 0,
            unknown: 0,
        }
    }

    /// Creates a client that keeps all replies, for use in scenarios.
    #[must_use]
    pub fn remembering(id: ClientId) -> Self {
        Self { keep_replies: true, ..Self::new(id) }
    }

    /// Returns the client's session, if it has one.
    #[must_use]
    pub fn session(&self) -> Option<SessionId> {
        self.session
    }

    /// Returns the number of requests from the oldest unanswered one to the newest.
    #[must_use]
    pub fn outstanding(&self) -> usize {
        self.pending.len()
    }

    /// Returns the reply to request `number`, if the client has kept one.
    #[must_use]
    pub fn reply(&self, number: u64) -> Option<&Bytes> {
        self.replies.get(&number)
    }

    /// Returns the request that opens a session.
    #[must_use]
    pub fn registration(&self) -> Request {
        Request::new(Origin::Register { client: self.id }, Bytes::new())
    }

    /// Creates a new request. `floor` is the highest op-number answered to any client so far.
    pub fn invoke(&mut self, operation: Bytes, floor: OpNumber) -> Option<Request> {
        self.session?;
        self.pending.push_back(Pending { operation, floor, answered: false });
        self.request(self.first + self.pending.len() as u64 - 1)
    }

    /// Returns the unanswered requests, in order.
    #[must_use]
    pub fn unanswered(&self) -> Vec<Request> {
        let open = self.pending.iter().enumerate().filter(|(_, pending)| !pending.answered);
        open.filter_map(|(i, _)| self.request(self.first + i as u64)).collect()
    }

    /// Returns request `number` of the current session, if the client still holds it.
    #[must_use]
    pub fn request(&self, number: u64) -> Option<Request> {
        let pending = self.pending.get(number.checked_sub(self.first)? as usize)?;
        let (session, request) = (self.session?, RequestNumber(number));
        let checksum = checksum(&pending.operation);
        let acked_below = RequestNumber(self.acked_below.unwrap_or(self.first));
        let origin = Origin::Request { session, request, acked_below, checksum };
        let trace = trace_of(session, request, checksum).map(Arc::new);
        Some(Request { origin, operation: pending.operation.clone(), trace })
    }

    /// Forgets the session, as if the reply to the registration had been lost.
    ///
    /// # Errors
    /// Fails if the client has no session, or has already used it.
    pub fn unhear(&mut self) -> Result<(), String> {
        let unused = self.first == 1 && self.pending.is_empty();
        let heard = self.session.take_if(|_| unused);
        heard.map(drop).ok_or_else(|| "the client has no session, or has already used it".into())
    }

    /// Makes later requests acknowledge all replies below `below`.
    pub fn acknowledge(&mut self, below: u64) {
        self.acked_below = Some(below);
    }

    /// Restarts the client with a new id. The outcomes of its pending requests become unknown.
    pub fn reincarnate(&mut self, id: ClientId) {
        self.unknown += self.pending.iter().filter(|pending| !pending.answered).count() as u64;
        self.id = id;
        self.session = None;
        self.first = 1;
        self.pending.clear();
        self.replies.clear();
    }

    /// Takes an answer.
    pub(crate) fn hear(
        &mut self,
        of: Asked,
        heard: &Heard,
        checkers: &mut Checkers,
    ) -> Result<Outcome, Violation> {
        let number = match of {
            Asked::Register(id) => {
                return Ok(match heard {
                    Heard::Told(Answer::Registered(session))
                        if id == self.id && self.session.is_none() =>
                    {
                        self.session = Some(*session);
                        Outcome::Registered
                    }
                    Heard::Told(Answer::Refused(reason)) => Outcome::Refused(*reason),
                    _ => Outcome::Stale,
                });
            }
            Asked::Request(session, number) if Some(session) == self.session => number,
            Asked::Request(..) => return Ok(Outcome::Stale),
        };
        let reply = match heard {
            Heard::Executed(_, reply) | Heard::Told(Answer::Reply(reply)) => Some(reply),
            Heard::Told(Answer::ReplyGone) => None,
            Heard::Told(Answer::Refused(reason)) => return Ok(Outcome::Refused(*reason)),
            Heard::Told(Answer::Evicted) => return Ok(Outcome::Evicted),
            Heard::Told(Answer::Registered(_) | Answer::Conflict) => {
                return Err(Violation::new("client", format!("{of:?} hears {heard:?}")));
            }
        };
        let index = number.0.checked_sub(self.first).map(|index| index as usize);
        let Some(pending) = index.and_then(|index| self.pending.get_mut(index)) else {
            return Ok(Outcome::Stale);
        };
        if pending.answered {
            return Ok(Outcome::Stale);
        }
        let session = self.session.expect("the answer is for this session");
        let op = checkers.on_reply(session, number, pending.floor, reply)?;
        self.seen = self.seen.max(op);
        pending.answered = true;
        self.answered += 1;
        while !self.keep_replies && self.pending.front().is_some_and(|pending| pending.answered) {
            self.pending.pop_front();
            self.first += 1;
        }
        match reply {
            None => Ok(Outcome::Executed(number)),
            Some(reply) => {
                if self.keep_replies {
                    self.replies.insert(number.0, reply.clone());
                }
                Ok(Outcome::Replied(number, reply.clone()))
            }
        }
    }
}
