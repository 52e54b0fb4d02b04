//! Who waits at this replica for which request, and the replies that are on their way there. Knows neither the protocol nor the state
//! machine.

use crate::{
    RequestError,
    client::SessionRef,
    hint::{seldom, unlikely},
    replica::due_replies::DueReplies,
    replies::{Callers, Compact},
};
use std::{
    collections::{HashMap, VecDeque},
    mem::take,
};
use vsr_core::{ClientId, Consecutive, OpNumber, RequestNumber, Run, SessionId, Time};

pub(crate) struct PendingRequests<R> {
    /// By session slot, so that a request is found without hashing. Never more than `sessions_max`.
    slots: Vec<Slot<R>>,
    /// Never more than `sessions_max`.
    registrations: HashMap<ClientId, SessionRef<R>>,
    sessions_max: usize,
    /// Each of a session that has its slot: all are sent before a client hears of an eviction, or its slot is used again.
    pub(super) due: DueReplies<R>,
    /// Whom they go to; kept for its capacity.
    callers: Vec<Callers<R>>,
    /// Who sent the latest requests.
    latest: SessionId,
    /// How many replies have since gone out one by one.
    in_a_row: u32,
}

/// After so many requests that were answered one by one, a client is taken to be the only one.
const ALONE_FROM: u32 = 3;

struct Slot<R> {
    /// The latest session of this slot that has sent something here.
    session: OpNumber,
    /// The client of that session; nothing only as long as there was none.
    session_ref: Option<SessionRef<R>>,
    /// In order of their numbers; at most a window of them, as clients of this crate never have more under way in a session. They
    /// leave when they are answered or replaced. Those of a session whose eviction is not noticed here stay until a later session in
    /// this slot sends something: a client that still waits sends again before, and is told.
    waiting: VecDeque<PendingRequest>,
}

/// A request that waits for its reply here.
#[derive(Clone, Copy, Debug)]
pub(crate) struct PendingRequest {
    pub(crate) request: RequestNumber,
    pub(crate) checksum: u64,
    /// When it came.
    pub(crate) since: Time,
}

/// What must be done before the requests of a session may wait here.
pub(crate) enum Opened<R> {
    /// Nothing.
    Ready,
    /// An earlier session had the slot: its eviction is committed, and these waited in it.
    Evicted(SessionId, SessionRef<R>, VecDeque<PendingRequest>),
    /// They may not: a later session has the slot, so it is this one that was evicted.
    Outdated(SessionRef<R>),
    /// They may not: there is no such slot.
    Unknown(SessionRef<R>),
}

/// The replica has ended: the copies it had are gone.
impl<R> Drop for PendingRequests<R> {
    fn drop(&mut self) {
        for Slot { session_ref, waiting, .. } in &self.slots {
            if let Some(session_ref) = session_ref.as_ref().filter(|_| !waiting.is_empty()) {
                session_ref.lose(waiting.iter().map(|waiting| waiting.request.0));
            }
        }
        for (session, numbers) in self.due.requests() {
            if let Some(session_ref) = self.session_ref(session) {
                session_ref.lose(numbers);
            }
        }
        self.registrations.values().for_each(|session_ref| session_ref.lose([].into_iter()));
    }
}

impl<R> PendingRequests<R> {
    pub(crate) fn new(sessions_max: u32) -> Self {
        Self {
            slots: Vec::new(),
            registrations: HashMap::new(),
            sessions_max: sessions_max as usize,
            due: DueReplies::new(),
            callers: Vec::new(),
            latest: SessionId { slot: 0, number: OpNumber(0) },
            in_a_row: 0,
        }
    }

    /// A client waits here for its session. Comes back if there is no room.
    #[cold]
    #[inline(never)]
    pub(crate) fn register(
        &mut self,
        client: ClientId,
        session_ref: SessionRef<R>,
    ) -> Result<(), SessionRef<R>> {
        if self.registrations.len() >= self.sessions_max {
            // Clients that are gone wait for nothing.
            self.registrations.retain(|_, session_ref| session_ref.is_open());
        }
        if self.registrations.len() >= self.sessions_max && !self.registrations.contains_key(&client) {
            return Err(session_ref);
        }
        self.registrations.insert(client, session_ref);
        Ok(())
    }

    pub(crate) fn take_registration(&mut self, client: ClientId) -> Option<SessionRef<R>> {
        self.registrations.remove(&client)
    }

    /// Requests of a session are about to [wait](Self::insert) here.
    #[inline(always)]
    pub(crate) fn open(&mut self, session: SessionId, session_ref: SessionRef<R>) -> Opened<R> {
        let index = session.slot as usize;
        if index >= self.sessions_max {
            return Opened::Unknown(session_ref);
        }
        if index >= self.slots.len() {
            let empty = || Slot { session: OpNumber(0), session_ref: None, waiting: VecDeque::new() };
            seldom(|| self.slots.resize_with(index + 1, empty));
        }
        if self.latest != session {
            (self.latest, self.in_a_row) = (session, 0);
        }
        let slot = &mut self.slots[index];
        if slot.session > session.number {
            return Opened::Outdated(session_ref);
        }
        // Also that of the same session: the client may have been elsewhere since the last one.
        let before = slot.session_ref.replace(session_ref);
        if slot.session == session.number {
            return Opened::Ready;
        }
        unlikely();
        let outdated = SessionId { number: std::mem::replace(&mut slot.session, session.number), ..session };
        match before.filter(|_| !slot.waiting.is_empty()) {
            Some(session_ref) => Opened::Evicted(outdated, session_ref, take(&mut slot.waiting)),
            // A client that waits for nothing is told when it asks.
            None => Opened::Ready,
        }
    }

    /// One more waits in a session that is [open](Self::open). Another copy of the same request is replaced.
    #[inline(always)]
    pub(crate) fn insert(&mut self, session: SessionId, waiting: PendingRequest) {
        let Some(slot) = self.slot(session) else { return };
        if slot.waiting.back().is_none_or(|last| last.request < waiting.request) {
            slot.waiting.push_back(waiting);
            return;
        }
        unlikely();
        match slot.waiting.binary_search_by_key(&waiting.request, |old| old.request) {
            Ok(at) => {
                slot.waiting[at] = waiting;
                if let Some(session_ref) = &slot.session_ref {
                    session_ref.lose([waiting.request.0].into_iter());
                }
            }
            Err(at) => slot.waiting.insert(at, waiting),
        }
    }

    /// [`insert`](Self::insert) for each of them.
    pub(crate) fn insert_all(&mut self, requests: &Consecutive<'_>, since: Time) {
        let Consecutive { session, first, .. } = *requests;
        let requests = requests.checksums().enumerate().map(|(index, checksum)| PendingRequest {
            request: RequestNumber(first.0 + index as u64),
            checksum,
            since,
        });
        let Some(slot) = self.slot(session) else { return };
        if slot.waiting.back().is_none_or(|last| last.request < first) {
            slot.waiting.extend(requests);
        } else {
            requests.for_each(|waiting| self.insert(session, waiting));
        }
    }

    /// The one who waits for a request, if there is one here. To be answered by the session's [`session_ref`](Self::session_ref).
    #[inline(always)]
    pub(crate) fn take(&mut self, session: SessionId, request: RequestNumber) -> Option<PendingRequest> {
        let slot = self.slot(session)?;
        let front = slot.waiting.front()?;
        if front.request > request {
            return None;
        }
        if front.request == request {
            return slot.waiting.pop_front();
        }
        unlikely();
        let at = slot.waiting.binary_search_by_key(&request, |waiting| waiting.request).ok()?;
        slot.waiting.remove(at)
    }

    /// Whose session it is, if any of its requests ever waited here.
    pub(crate) fn session_ref(&self, session: SessionId) -> Option<&SessionRef<R>> {
        session_ref(&self.slots, session)
    }

    /// A request that was [taken](Self::take) has its reply, which is due with the others of its run.
    #[inline(always)]
    pub(crate) fn reply_is_due(
        &mut self,
        session: SessionId,
        request: RequestNumber,
        reply: Result<R, RequestError>,
    ) {
        self.due.push(session, request.0, reply.map_err(Box::new));
    }

    /// [`take`](Self::take) and [`reply_is_due`](Self::reply_is_due) for all `replies`, which are those to the operations from `start` on, if these are the
    /// oldest that wait in one session and came together. When that was; otherwise nothing has changed.
    #[inline(never)] // A turn with one request pays nothing for it.
    pub(crate) fn answer_all(
        &mut self,
        run: &Run,
        start: usize,
        replies: &mut Vec<Option<R>>,
    ) -> Option<Time> {
        let count = replies.len();
        let requests = run.consecutive(start..start + count).filter(|requests| requests.len() == count)?;
        let Consecutive { session: id, first, .. } = requests;
        let waiting = &mut self.slot(id)?.waiting;
        let last = *waiting.get(count - 1)?;
        // Numbers rise, so those between the two are the right ones.
        let are_the_oldest = waiting[0].request == first && last.request.0 - first.0 == count as u64 - 1;
        let is_meant =
            |(checksum, it): (u64, &PendingRequest)| checksum == it.checksum && it.since == last.since;
        if !(are_the_oldest && requests.checksums().zip(&*waiting).all(is_meant)) {
            return None;
        }
        waiting.drain(..count);
        self.due.extend(
            id,
            first.0,
            replies.drain(..).map(|reply| Ok(reply.expect("only a tick has no reply"))),
        );
        Some(last.since)
    }

    /// The state machine takes its time: see [`Inline`](crate::replica::inline::Inline).
    pub(crate) fn may_not_wait_inline(&mut self) {
        self.in_a_row = 0;
    }

    /// Whether there are some to be [taken](Self::take_replies).
    pub(crate) fn has_replies(&self) -> bool {
        self.due.ready() > 0
    }

    /// The replies that may be sent now, and whom they go to. Their requests were executed by `op`. Each client is asked once, however
    /// many replies it gets.
    pub(crate) fn take_replies(
        &mut self,
        op: OpNumber,
    ) -> (impl Iterator<Item = Compact<R>>, impl Iterator<Item = Callers<R>>) {
        self.in_a_row = if self.due.ready() == 1 { self.in_a_row.saturating_add(1) } else { 0 };
        let is_alone = self.in_a_row >= ALONE_FROM;
        let Self { slots, due, callers, .. } = self;
        let replies = due.take(|session, numbers| match session_ref(slots, session) {
            Some(session_ref) => session_ref.complete(numbers, op, is_alone, callers),
            None => seldom(|| callers.extend(numbers.map(|_| Callers::One(None)))),
        });
        (replies, callers.drain(..))
    }

    /// Nobody waits in a session any more: it was evicted, and its client knows.
    pub(crate) fn forget(&mut self, session: SessionId) {
        if let Some(slot) = self.slot(session) {
            slot.waiting.clear();
        }
    }

    #[inline]
    fn slot(&mut self, session: SessionId) -> Option<&mut Slot<R>> {
        self.slots.get_mut(session.slot as usize).filter(|slot| slot.session == session.number)
    }

    /// Whether no request ever waited here.
    pub(crate) fn are_unused(&self) -> bool {
        self.slots.is_empty()
    }

    /// How many wait for requests.
    pub(crate) fn len(&self) -> usize {
        self.slots.iter().map(|slot| slot.waiting.len()).sum()
    }

    /// Everyone who waits for a request, by session.
    pub(crate) fn requests(&self) -> Vec<(SessionId, RequestNumber, u64)> {
        let of_slot = |(index, slot): (usize, &Slot<R>)| {
            let session = SessionId { slot: index as u32, number: slot.session };
            slot.waiting.iter().map(|w| (session, w.request, w.checksum)).collect::<Vec<_>>()
        };
        self.slots.iter().enumerate().flat_map(of_slot).collect()
    }

    /// Every client that waits for its session.
    pub(crate) fn registrations(&self) -> Vec<ClientId> {
        self.registrations.keys().copied().collect()
    }
}

fn session_ref<R>(slots: &[Slot<R>], session: SessionId) -> Option<&SessionRef<R>> {
    let slot = slots.get(session.slot as usize)?;
    slot.session_ref.as_ref().filter(|_| slot.session == session.number)
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::client::{Wakers, tests::Fixture};

    const CHECKSUM: u64 = 7;

    fn session(slot: u32, number: u64) -> SessionId {
        SessionId { slot, number: OpNumber(number) }
    }

    fn waiting(request: u64) -> PendingRequest {
        PendingRequest { request: RequestNumber(request), checksum: CHECKSUM, since: Time(0) }
    }

    /// Requests of `client` wait in `session`.
    fn insert(table: &mut PendingRequests<u64>, client: &mut Fixture, of: SessionId, requests: &[u64]) {
        assert!(matches!(table.open(of, client.taken()), Opened::Ready));
        requests.iter().for_each(|request| table.insert(of, waiting(*request)));
    }

    fn send(table: &mut PendingRequests<u64>, op: OpNumber) {
        let (mut replies, callers) = table.take_replies(op);
        callers.for_each(|to| to.send(&mut replies, &mut Wakers::default()));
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
        assert_eq!((take(2, 1, 2), take(3, 2, 2), take(3, 1, 4), take(3, 1, 0)), (None, None, None, None));
        assert_eq!((take(3, 1, 2), take(3, 1, 2)), (Some(2), None), "once");
        assert_eq!((take(3, 1, 1), take(3, 1, 3)), (Some(1), Some(3)), "in whatever order they came");
        assert_eq!(table.len(), 0);
    }

    #[test]
    fn a_later_session_in_a_slot_ends_the_earlier_one() {
        let mut table = PendingRequests::new(1);
        let ((mut first, _replies), (mut second, _others)) = (client(), client());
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
        let (first, second) = (Fixture::new(), Fixture::new());
        let mut register =
            |client: u128, of: &Fixture| table.register(ClientId(client), of.session_ref()).is_ok();
        assert!(register(1, &first) && register(1, &first), "another copy takes its place");
        assert!(!register(2, &second));
        first.close();
        assert!(register(2, &second));
        assert_eq!(table.registrations(), [ClientId(2)]);
    }

    #[test]
    fn replies_of_a_run_go_to_those_who_still_wait() {
        let mut table = PendingRequests::new(2);
        let ((mut first, mut replies), (mut second, mut others)) = (client(), client());
        insert(&mut table, &mut first, session(0, 1), &[1, 2]);
        insert(&mut table, &mut second, session(1, 2), &[1]);
        let due = [(session(0, 1), 1), (session(0, 1), 2), (session(1, 2), 1), (session(1, 3), 1)];
        for (number, (session, request)) in (10..).zip(due) {
            table.take(session, RequestNumber(request));
            table.reply_is_due(session, RequestNumber(request), Ok(number));
        }
        assert!(table.has_replies());
        send(&mut table, OpNumber(9));
        assert_eq!((replies[0].try_recv(), replies[1].try_recv()), (Ok(Ok(10)), Ok(Ok(11))));
        assert_eq!(others[0].try_recv(), Ok(Ok(12)), "and nobody waits in a session that is not here");
        assert!(!table.has_replies());
    }

    #[test]
    fn a_client_is_alone_after_some_replies_one_by_one_that_were_quick() {
        for is_slow in [false, true] {
            let mut table = PendingRequests::new(1);
            let (mut client, _replies) = client();
            insert(&mut table, &mut client, session(0, 1), &[1, 2, 3]);
            for request in 1..=3 {
                assert!(!client.is_alone());
                if is_slow {
                    table.may_not_wait_inline();
                }
                table.take(session(0, 1), RequestNumber(request));
                table.reply_is_due(session(0, 1), RequestNumber(request), Ok(request));
                send(&mut table, OpNumber(request));
            }
            assert_eq!(client.is_alone(), !is_slow);
        }
    }
}
