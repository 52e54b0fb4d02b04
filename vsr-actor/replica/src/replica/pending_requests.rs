//! The requests that wait at this replica for their commit, by session.

use crate::client::{SessionRef, source::Report};
use std::{
    collections::{HashMap, VecDeque},
    mem::take,
    time::Duration,
};
use vsr_core::{ClientId, OpNumber, Refusal, RequestNumber, SessionId, Time};

/// When the table is full, a registration of this age is dropped to make room, because the replica
/// may have missed its commit.
const REGISTRATION_AGE_MAX: Duration = Duration::from_secs(1);

pub(crate) struct PendingRequests {
    /// Indexed by session slot, so that a request is found without hashing. Never more than
    /// `sessions_max`.
    slots: Vec<Slot>,
    /// Never more than `sessions_max`.
    registrations: HashMap<ClientId, Registration>,
    /// Counts the registrations, so that they are answered in a repeatable order.
    registered: u64,
    pub(super) sessions_max: usize,
}

struct Registration {
    serial: u64,
    since: Time,
    session_ref: SessionRef,
}

struct Slot {
    /// The latest session in this slot that has sent a request to this replica.
    session: OpNumber,
    /// The client of that session. `None` only before the first one.
    session_ref: Option<SessionRef>,
    /// Ordered by request number, and at most one window long. A request is removed when it is answered or
    /// replaced. The requests of an evicted session stay until its client retries and learns of the
    /// eviction, or until a later session uses the slot.
    waiting: VecDeque<PendingRequest>,
}

/// A request that waits for its reply here.
#[derive(Clone, Copy, Debug)]
pub(crate) struct PendingRequest {
    pub(crate) request: RequestNumber,
    pub(crate) checksum: u64,
    /// When the request arrived.
    pub(crate) since: Time,
    /// Whether it has replaced an earlier copy, which may have been proposed.
    pub(crate) is_copy: bool,
}

/// The result of opening a session for pending requests.
pub(crate) enum Opened {
    /// The requests may wait.
    Ready,
    /// The requests may wait. The slot's previous session was evicted, and these requests of it need an
    /// answer.
    Evicted(SessionId, SessionRef, VecDeque<PendingRequest>),
    /// Refused: a later session has the slot, so this one was evicted.
    Outdated(SessionRef),
    /// Refused: there is no such slot.
    Unknown(SessionRef),
    /// Refused: a later connection of the same client has the session.
    Superseded(SessionRef),
}

/// Reports to the clients that this replica's copies of their requests are lost.
impl Drop for PendingRequests {
    fn drop(&mut self) {
        for Slot { session_ref, waiting, .. } in &self.slots {
            if let Some(session_ref) = session_ref.as_ref().filter(|_| !waiting.is_empty()) {
                session_ref.notify(Report::Lost(
                    waiting.iter().map(|waiting| waiting.request.0).collect(),
                ));
            }
        }
        for client in self.registrations() {
            self.registrations[&client].session_ref.notify(Report::Lost(Vec::new()));
        }
    }
}

impl PendingRequests {
    pub(crate) fn new(sessions_max: u32) -> Self {
        Self {
            slots: Vec::new(),
            registrations: HashMap::new(),
            registered: 0,
            sessions_max: sessions_max as usize,
        }
    }

    /// Records a client that waits for its session. Returns the client as the error if the table is full.
    pub(crate) fn register(
        &mut self,
        client: ClientId,
        session_ref: SessionRef,
        now: Time,
    ) -> Result<(), SessionRef> {
        if self.registrations.len() >= self.sessions_max {
            self.refuse_stale_registrations(now);
        }
        if self.registrations.len() >= self.sessions_max
            && !self.registrations.contains_key(&client)
        {
            return Err(session_ref);
        }

        self.registered += 1;
        self.registrations
            .insert(client, Registration { serial: self.registered, since: now, session_ref });
        Ok(())
    }

    /// Refuses the registrations that are too old or whose client is gone, in the order of their arrival.
    fn refuse_stale_registrations(&mut self, now: Time) {
        let is_stale = |registration: &Registration| {
            !registration.session_ref.is_open()
                || registration.since.after(REGISTRATION_AGE_MAX) <= now
        };
        let mut stale: Vec<_> = self
            .registrations
            .extract_if(|_, registration| is_stale(registration))
            .map(|(_, registration)| registration)
            .collect();

        stale.sort_by_key(|registration| registration.serial);
        for registration in &stale {
            registration.session_ref.notify(Report::RegistrationRefused(Refusal::NoPrimary));
        }
    }

    /// Returns the highest request number that is pending for a session.
    pub(crate) fn last_of(&self, session: SessionId) -> Option<u64> {
        let slot =
            self.slots.get(session.slot as usize).filter(|slot| slot.session == session.number)?;
        slot.waiting.back().map(|last| last.request.0)
    }

    pub(crate) fn take_registration(&mut self, client: ClientId) -> Option<SessionRef> {
        self.registrations.remove(&client).map(|registration| registration.session_ref)
    }

    /// Prepares a session's slot for [`insert`](Self::insert).
    #[inline]
    pub(crate) fn open(&mut self, session: SessionId, session_ref: SessionRef) -> Opened {
        let index = session.slot as usize;
        if index >= self.sessions_max {
            return Opened::Unknown(session_ref);
        }
        if index >= self.slots.len() {
            let empty =
                || Slot { session: OpNumber(0), session_ref: None, waiting: VecDeque::new() };
            self.slots.resize_with(index + 1, empty);
        }

        let slot = &mut self.slots[index];
        if slot.session > session.number {
            return Opened::Outdated(session_ref);
        }

        // Only one connection gets the session's replies. The other must close, or its client would take
        // their absence as proof that the requests were not executed.
        let current = slot.session_ref.as_ref().filter(|_| slot.session == session.number);
        if let Some(current) = current.filter(|current| !current.has_same_source(&session_ref)) {
            if session_ref.stamp.connection < current.stamp.connection && current.is_open() {
                return Opened::Superseded(session_ref);
            }
            current.notify(Report::Superseded);
        }

        // The reference is replaced even for the same session, because the client may have used
        // another replica in between.
        let previous_ref = slot.session_ref.replace(session_ref);
        if slot.session == session.number {
            return Opened::Ready;
        }

        // A later session takes the slot, which means that the previous one was evicted.
        let outdated =
            SessionId { number: std::mem::replace(&mut slot.session, session.number), ..session };
        match previous_ref.filter(|_| !slot.waiting.is_empty()) {
            Some(session_ref) => Opened::Evicted(outdated, session_ref, take(&mut slot.waiting)),
            // A client without pending requests learns of its eviction with its next request.
            None => Opened::Ready,
        }
    }

    /// Adds a request to an [open](Self::open) session, replacing an earlier copy of it.
    #[inline]
    pub(crate) fn insert(&mut self, session: SessionId, waiting: PendingRequest) {
        let Some(slot) = self.slot(session) else { return };
        // Requests usually arrive in order.
        if slot.waiting.back().is_none_or(|last| last.request < waiting.request) {
            slot.waiting.push_back(waiting);
            return;
        }

        match slot.waiting.binary_search_by_key(&waiting.request, |old| old.request) {
            Ok(at) => {
                // The duration of a request counts from its first copy.
                let since = slot.waiting[at].since;
                slot.waiting[at] = PendingRequest { is_copy: true, since, ..waiting };
                if let Some(session_ref) = &slot.session_ref {
                    session_ref.notify(Report::Lost(vec![waiting.request.0]));
                }
            }
            Err(at) => slot.waiting.insert(at, waiting),
        }
    }

    /// Removes and returns a pending request. The caller answers it through the
    /// [`session_ref`](Self::session_ref).
    #[inline]
    pub(crate) fn take(
        &mut self,
        session: SessionId,
        request: RequestNumber,
    ) -> Option<PendingRequest> {
        let slot = self.slot(session)?;
        // Requests are usually answered in order.
        let front = slot.waiting.front()?;
        if front.request > request {
            return None;
        }
        if front.request == request {
            return slot.waiting.pop_front();
        }

        let at = slot.waiting.binary_search_by_key(&request, |waiting| waiting.request).ok()?;
        slot.waiting.remove(at)
    }

    /// Returns the client of a session that has sent requests to this replica.
    pub(crate) fn session_ref(&self, session: SessionId) -> Option<&SessionRef> {
        let slot = self.slots.get(session.slot as usize)?;
        slot.session_ref.as_ref().filter(|_| slot.session == session.number)
    }

    /// Returns the client of an earlier session in the slot of `newcomer`, if it has pending requests.
    pub(crate) fn evicted_by(&self, newcomer: SessionId) -> Option<&SessionRef> {
        let slot = self.slots.get(newcomer.slot as usize)?;
        let is_waiting = slot.session < newcomer.number && !slot.waiting.is_empty();
        slot.session_ref.as_ref().filter(|_| is_waiting)
    }

    /// Returns how many requests of a session are pending, or `None` if it is not [open](Self::open).
    pub(crate) fn len_of(&self, session: SessionId) -> Option<usize> {
        let slot = self.slots.get(session.slot as usize)?;
        (slot.session == session.number && slot.session_ref.is_some()).then_some(slot.waiting.len())
    }

    /// Removes and returns all pending requests of a session.
    pub(crate) fn take_all(&mut self, session: SessionId) -> VecDeque<PendingRequest> {
        self.slot(session).map(|slot| take(&mut slot.waiting)).unwrap_or_default()
    }

    #[inline]
    fn slot(&mut self, session: SessionId) -> Option<&mut Slot> {
        self.slots.get_mut(session.slot as usize).filter(|slot| slot.session == session.number)
    }

    /// Returns whether no request has ever waited here.
    pub(crate) fn are_unused(&self) -> bool {
        self.slots.is_empty()
    }

    /// Returns the number of pending requests.
    pub(crate) fn len(&self) -> usize {
        self.slots.iter().map(|slot| slot.waiting.len()).sum()
    }

    /// Returns the session, number and checksum of each pending request.
    pub(crate) fn requests(&self) -> Vec<(SessionId, RequestNumber, u64)> {
        let of_slot = |(index, slot): (usize, &Slot)| {
            let session = SessionId { slot: index as u32, number: slot.session };
            slot.waiting
                .iter()
                .map(|pending| (session, pending.request, pending.checksum))
                .collect::<Vec<_>>()
        };
        self.slots.iter().enumerate().flat_map(of_slot).collect()
    }

    /// Returns the clients that wait for a session.
    pub(crate) fn registrations(&self) -> Vec<ClientId> {
        let mut clients: Vec<_> = self.registrations.keys().copied().collect();
        clients.sort_by_key(|client| self.registrations[client].serial);
        clients
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::{
        Commit, StateMachine,
        client::tests::Fixture,
        replica::outbox::{Fate, Outbox},
    };

    const CHECKSUM: u64 = 7;

    #[derive(serde::Serialize, serde::Deserialize)]
    struct Echo;

    impl StateMachine for Echo {
        type Operation = u64;
        type Reply = u64;

        fn handle_commit(&mut self, _: &Commit, number: u64) -> u64 {
            number
        }
    }

    fn session(slot: u32, number: u64) -> SessionId {
        SessionId { slot, number: OpNumber(number) }
    }

    fn waiting(request: u64) -> PendingRequest {
        PendingRequest {
            request: RequestNumber(request),
            checksum: CHECKSUM,
            since: Time(0),
            is_copy: false,
        }
    }

    /// Makes `requests` of `client` pending in the session `of`.
    fn insert(table: &mut PendingRequests, client: &mut Fixture, of: SessionId, requests: &[u64]) {
        assert!(matches!(table.open(of, client.taken()), Opened::Ready));
        requests.iter().for_each(|request| table.insert(of, waiting(*request)));
    }

    fn client() -> (Fixture, [crate::client::tests::Reply; 3]) {
        let mut client = Fixture::new();
        let replies = [client.submit(1), client.submit(1), client.submit(1)];
        client.register(1);
        (client, replies)
    }

    #[test]
    fn requests_are_found_by_slot_and_number() {
        let mut table = PendingRequests::new(4);
        assert!(table.are_unused());
        let (mut client, _replies) = client();
        insert(&mut table, &mut client, session(3, 1), &[2, 3, 1]);

        let mut take = |slot, number, request| {
            table.take(session(slot, number), RequestNumber(request)).map(|found| found.request.0)
        };
        assert_eq!(
            (take(2, 1, 2), take(3, 2, 2), take(3, 1, 4), take(3, 1, 0)),
            (None, None, None, None)
        );
        assert_eq!((take(3, 1, 2), take(3, 1, 2)), (Some(2), None), "once");
        assert_eq!(
            (take(3, 1, 1), take(3, 1, 3)),
            (Some(1), Some(3)),
            "in whatever order they came"
        );
        assert_eq!(table.len(), 0);
    }

    #[test]
    fn a_later_session_in_a_slot_ends_the_earlier_one() {
        let mut table = PendingRequests::new(1);
        let (mut first, _replies) = client();
        let (mut second, _others) = client();
        insert(&mut table, &mut first, session(0, 1), &[1, 2]);

        let Opened::Evicted(before, _, waiting) = table.open(session(0, 5), second.taken()) else {
            panic!("the first one waits")
        };
        assert_eq!((before, waiting.len(), table.len()), (session(0, 1), 2, 0));

        let mut open = |slot, number| table.open(session(slot, number), second.session_ref());
        assert!(matches!(open(0, 1), Opened::Outdated(_)));
        assert!(matches!(open(1, 9), Opened::Unknown(_)), "there is one slot");
        assert!(matches!(open(0, 7), Opened::Ready), "nobody waited in the second");
    }

    #[tokio::test(start_paused = true)]
    async fn copies_are_lost_with_the_table_and_when_another_copy_comes() {
        let mut table = PendingRequests::new(1);
        let (mut client, _replies) = client();
        insert(&mut table, &mut client, session(0, 1), &[1]);
        assert!(client.is_nudged().await, "by its registration");
        assert!(!client.is_nudged().await);
        table.insert(session(0, 1), waiting(1));
        assert!(client.is_nudged().await && table.len() == 1);
        drop(table);
        assert!(client.is_nudged().await, "it sends again at once");
    }

    #[test]
    fn registrations_are_bounded_and_clients_that_are_gone_make_room() {
        let mut table = PendingRequests::new(1);
        let first = Fixture::new();
        let second = Fixture::new();

        let mut register = |client: u128, of: &Fixture| {
            table.register(ClientId(client), of.session_ref(), Time(0)).is_ok()
        };
        assert!(register(1, &first) && register(1, &first), "another copy takes its place");
        assert!(!register(2, &second));
        first.close();
        assert!(register(2, &second));
        assert_eq!(table.registrations(), [ClientId(2)]);
    }

    #[test]
    fn replies_of_a_run_go_to_the_callers_that_are_still_waiting() {
        let mut table = PendingRequests::new(2);
        let (mut first, mut replies) = client();
        let (mut second, mut others) = client();
        insert(&mut table, &mut first, session(0, 1), &[1, 2]);
        insert(&mut table, &mut second, session(1, 2), &[1]);

        let due = [(session(0, 1), 1), (session(0, 1), 2), (session(1, 2), 1), (session(1, 3), 1)];
        let mut outbox = Outbox::new::<Echo>(None, None, std::sync::Arc::default());
        for (number, (session, request)) in (10_u64..).zip(due) {
            table.take(session, RequestNumber(request));
            outbox.push_executed(&mut vec![Some(number)], &mut |_| Fate::Deliver);
            outbox.address(table.session_ref(session), request..request + 1, OpNumber(9));
        }
        outbox.send(None).expect("no panic");

        assert_eq!((replies[0].try_recv(), replies[1].try_recv()), (Ok(Ok(10)), Ok(Ok(11))));
        assert_eq!(
            others[0].try_recv(),
            Ok(Ok(12)),
            "and nobody waits in a session that is not here"
        );
        assert!(outbox.is_empty());
    }
}
