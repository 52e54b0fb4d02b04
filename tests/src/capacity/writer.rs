//! A client that resends as the local client of `vsr-actor` does: everything, in each new view and after
//! each silence.

use super::Millis;
use crate::{
    client::trace_of,
    host::{Heard, Host},
};
use bytes::Bytes;
use std::{
    collections::{BTreeMap, BTreeSet},
    sync::Arc,
};
use vsr_core::{
    Answer, Asked, ClientId, Input, Origin, Request, RequestNumber, SessionId, ViewNumber, checksum,
};

const CLIENT: ClientId = ClientId(1);
const RETRY_MIN: Millis = 100;
const RETRY_MAX: Millis = 1000;

#[derive(Default)]
pub(super) struct Writer {
    document: Bytes,
    checksum: u64,
    pub(super) session: Option<SessionId>,
    pub(super) made: u64,
    /// Requests by their indices.
    open: BTreeSet<u64>,
    pub(super) answered_at: BTreeMap<u64, Millis>,
    pub(super) forwarded: BTreeSet<u64>,
    /// The next request to hand to the replica.
    next: u64,
    target: (usize, ViewNumber),
    last_sign: Millis,
    retry_after: Millis,
}

impl Writer {
    pub(super) fn new(document: Bytes) -> Self {
        Self { checksum: checksum(&document), document, retry_after: RETRY_MIN, ..Self::default() }
    }

    pub(super) fn make_request(&mut self, now: Millis) {
        if self.open.is_empty() {
            self.last_sign = now;
        }
        self.open.insert(self.made);
        self.made += 1;
    }

    /// Hands a replica as many requests as it has room for.
    pub(super) fn submit(&mut self, now: Millis, host: &mut Host, inputs: &mut Vec<Input>) {
        let Some(core) = &host.core else { return };
        let status = core.status();
        let room = core.room();
        let mut room_bytes = core.room_bytes();
        let starts_over = self.starts_over(now, (host.index, status.log_view));

        let Some(session) = self.session else {
            if starts_over {
                host.wait(Asked::Register(CLIENT), 0, 0);
                inputs.push(Input::Request(Request::new(
                    Origin::Register { client: CLIENT },
                    Bytes::new(),
                )));
            }
            return;
        };

        let Some(&oldest) = self.open.first() else { return };
        let window_end = oldest + u64::from(host.config.replicated.window);
        for &index in self.open.range(self.next..window_end).take(room) {
            if room_bytes == 0 {
                return;
            }
            room_bytes = room_bytes.saturating_sub(self.document.len());
            self.next = index + 1;
            if !status.is_primary {
                self.forwarded.insert(index);
            }

            let request = RequestNumber(index + 1);
            host.wait(Asked::Request(session, request), 0, self.checksum);
            inputs.push(Input::Request(Request {
                origin: Origin::Request {
                    session,
                    request,
                    acked_below: RequestNumber(oldest + 1),
                    checksum: self.checksum,
                },
                operation: self.document.clone(),
                trace: trace_of(session, request, self.checksum).map(Arc::new),
            }));
        }
    }

    fn starts_over(&mut self, now: Millis, target: (usize, ViewNumber)) -> bool {
        if target == self.target && now < self.last_sign + self.retry_after {
            return false;
        }

        self.target = target;
        self.last_sign = now;
        self.retry_after = (2 * self.retry_after).min(RETRY_MAX);
        self.next = 0;
        true
    }

    pub(super) fn hear(&mut self, now: Millis, of: Asked, heard: &Heard) {
        match (of, heard) {
            (_, Heard::Told(Answer::Registered(session))) => self.session = Some(*session),
            (Asked::Request(_, number), Heard::Executed(..) | Heard::Told(Answer::Reply(_))) => {
                self.open.remove(&(number.0 - 1));
                self.answered_at.entry(number.0 - 1).or_insert(now);
            }
            _ => return,
        }
        self.last_sign = now;
        self.retry_after = RETRY_MIN;
    }
}
