//! The session table, which ensures that a session's requests are executed in order and at most once (rules
//! P6, P7 and P9).

use crate::{
    config::ReplicatedLimits,
    copy_on_write::CopyOnWrite,
    heads::Origin,
    id::{ClientId, OpNumber, RequestNumber, SessionId},
    kept_replies::{Kept, KeptReplies, Stored, reply_memory},
    run::Run,
};
use alloc::vec::Vec;
use bytes::Bytes;
use core::{cmp::Reverse, ops::Range};
use serde::{Deserialize, Serialize};

/// The session table. It is replicated state: only committed operations change it (rule H3).
#[derive(Clone, Debug, PartialEq, Eq, Hash, Serialize, Deserialize)]
pub struct Sessions {
    limits: ReplicatedLimits,
    /// A slot is never emptied, only reused. Each session is shared with the snapshot being written, if any.
    slots: Vec<CopyOnWrite<Session>>,
}

#[derive(Clone, Debug, Default, PartialEq, Eq, Hash, Serialize, Deserialize)]
#[serde(into = "Written", try_from = "Written")]
struct Session {
    client: ClientId,
    number: OpNumber,
    /// The highest request executed.
    last: RequestNumber,
    /// The op of the last change: the session with the lowest one is evicted first (rule H3).
    last_op: OpNumber,
    /// The newest executed requests, up to `last`; a reply that is not in yet is pending.
    kept: KeptReplies,
}

/// A session in a snapshot.
#[derive(Serialize, Deserialize)]
#[serde(rename = "Session")]
struct Written {
    client: ClientId,
    number: OpNumber,
    last: RequestNumber,
    last_op: OpNumber,
    kept: Vec<Kept>,
    kept_bytes: u64,
}

/// The state of a request in the session table.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Lookup {
    /// The table has no such session.
    NoSession,
    /// The request has not been executed yet.
    New,
    /// The request is being executed.
    Pending,
    /// The request was executed, and this was its reply.
    Reply(Bytes),
    /// The request was executed, but its reply is no longer kept.
    Gone,
    /// A different operation was executed under the same request number.
    Conflict,
}

/// What committing a request means.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Begin {
    /// The state machine must execute it.
    Execute,
    /// It was executed before (rule H5).
    Duplicate,
    /// Its session is gone.
    NoSession,
}

/// What committing a registration did.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) struct Registered {
    pub(crate) session: SessionId,
    pub(crate) fresh: bool,
    pub(crate) evicted: Option<SessionId>,
}

impl Sessions {
    pub(crate) fn new(limits: ReplicatedLimits) -> Self {
        Self { limits, slots: Vec::new() }
    }

    /// Returns a copy-on-write clone. The cost depends on the number of sessions, not on the size of their
    /// replies.
    pub(crate) fn share(&mut self) -> Self {
        Self { limits: self.limits, slots: self.slots.iter_mut().map(CopyOnWrite::share).collect() }
    }

    /// Returns the number of open sessions.
    #[must_use]
    pub fn len(&self) -> usize {
        self.slots.len()
    }

    /// Returns whether no session is open.
    #[must_use]
    pub fn is_empty(&self) -> bool {
        self.slots.is_empty()
    }

    /// Looks up a request. `checksum` is the checksum of its operation.
    #[must_use]
    pub fn lookup(&self, session: SessionId, request: RequestNumber, checksum: u64) -> Lookup {
        let Some(found) = self.get(session) else { return Lookup::NoSession };
        if request > found.last {
            return Lookup::New;
        }
        match found.kept_index(request).map(|index| found.kept.get(index)) {
            None => Lookup::Gone,
            Some(kept) if kept.checksum != checksum => Lookup::Conflict,
            Some(Kept { reply: Stored::Pending, .. }) => Lookup::Pending,
            Some(Kept { reply: Stored::Gone, .. }) => Lookup::Gone,
            Some(Kept { reply: Stored::Here(reply), .. }) => Lookup::Reply(reply),
        }
    }

    /// The live session of a client.
    pub(crate) fn of_client(&self, client: ClientId) -> Option<SessionId> {
        self.slots.iter().position(|session| session.client == client).map(|slot| self.id_of(slot))
    }

    /// The highest request executed in a session.
    pub(crate) fn last(&self, session: SessionId) -> Option<RequestNumber> {
        self.get(session).map(|found| found.last)
    }

    /// Commits a registration: the client's live session, a free slot, or the slot of the session unused for
    /// longest.
    pub(crate) fn register(&mut self, client: ClientId, op: OpNumber) -> Registered {
        // A registration may be resent, and must not open a second session.
        if let Some(session) = self.of_client(client) {
            return Registered { session, fresh: false, evicted: None };
        }

        let fresh = Session {
            client,
            number: op,
            last: RequestNumber(0),
            last_op: op,
            kept: KeptReplies::default(),
        };
        let (slot, evicted) = if self.slots.len() < self.limits.sessions_max as usize {
            self.slots.push(fresh.into());
            (self.slots.len() - 1, None)
        } else {
            // The choice depends only on the log, so all replicas evict the same session (rule H3).
            let slot = self.oldest();
            let evicted = self.id_of(slot);
            self.slots[slot] = fresh.into();
            (slot, Some(evicted))
        };
        Registered { session: SessionId { slot: slot as u32, number: op }, fresh: true, evicted }
    }

    /// Commits a request; its reply is pending from here until [`finish`](Self::finish).
    pub(crate) fn begin(
        &mut self,
        session: SessionId,
        request: RequestNumber,
        acked_below: RequestNumber,
        checksum: u64,
        op: OpNumber,
    ) -> Begin {
        let window = u64::from(self.limits.window);
        let Some(found) = self.get_mut(session) else { return Begin::NoSession };
        // A resent request can be in the log twice, and must execute only once (rule H5).
        if request <= found.last {
            return Begin::Duplicate;
        }

        assert_eq!(
            request.0,
            found.last.0 + 1,
            "the primary admits the requests of a session without a gap"
        );

        found.last = request;
        found.last_op = op;
        found.kept.keep(kept_max(request, acked_below, window) - 1);
        found.kept.begin_one(checksum);
        Begin::Execute
    }

    /// Calls [`begin`](Self::begin) for the leading operations of `range` that are the next requests of one
    /// session, and returns their count. `first` is the op-number of the first. All of them must be executed.
    pub(crate) fn begin_consecutive(
        &mut self,
        run: &Run,
        range: Range<usize>,
        first: OpNumber,
    ) -> usize {
        let window = u64::from(self.limits.window);
        let Origin::Request { session, request, .. } = run.origin(range.start) else { return 0 };
        // Checked before scanning the range, or a long run of duplicates would take quadratic time.
        let Some(found) = self.get_mut(session).filter(|found| request.0 == found.last.0 + 1)
        else {
            return 0;
        };
        let Some(requests) = run.consecutive(range) else { return 0 };

        let count = requests.len();
        found.last.0 += count as u64;
        let kept = kept_max(found.last, requests.acked_below, window);
        found.kept.keep(kept.saturating_sub(count));
        found.kept.begin(requests.checksums());
        // Drops the replies that later requests in this run have acknowledged.
        found.kept.keep(kept);
        found.last_op = OpNumber(first.0 + count as u64 - 1);
        count
    }

    /// Stores the reply of a request, unless its session or its place in the window is gone.
    pub(crate) fn finish(&mut self, session: SessionId, request: RequestNumber, reply: &[u8]) {
        let bytes_max = self.limits.session_reply_bytes_max as usize;
        if let Some(found) = self.get_mut(session).filter(|found| found.owes_first(request)) {
            found.kept.store(reply, bytes_max);
        }
    }

    /// Calls [`finish`](Self::finish) for the consecutive operations from `start` on, whose `replies` end at
    /// `ends`. Returns `false` and stores nothing unless all belong to one session and fit without an
    /// eviction.
    pub(crate) fn finish_consecutive(
        &mut self,
        run: &Run,
        start: usize,
        replies: &[u8],
        ends: &[usize],
    ) -> bool {
        let bytes_max = self.limits.session_reply_bytes_max as usize;
        let Origin::Request { session: id, request: first, .. } = run.origin(start) else {
            return false;
        };

        // A session's requests have no gaps, so matching ends leave no space for other operations.
        let last = run.origin(start + ends.len() - 1);
        let expected = (id, first.0 + ends.len() as u64 - 1);
        matches!(last, Origin::Request { session, request, .. } if (session, request.0) == expected)
            && self.get_mut(id).is_some_and(|found| {
                found.owes_first(first) && found.kept.store_all(replies, ends, bytes_max)
            })
    }

    /// Returns `session`. With `anybody`, which a mutation sets, returns the session that now has its slot.
    pub(crate) fn meant(&self, session: SessionId, anybody: bool) -> SessionId {
        let taken = anybody && (session.slot as usize) < self.slots.len();
        if taken { self.id_of(session.slot as usize) } else { session }
    }

    /// Drops the replies of the sessions that have had no request after `op`.
    pub(crate) fn forget_replies(&mut self, op: OpNumber) {
        for session in
            self.slots.iter_mut().filter(|session| session.last_op <= op && session.kept.len() > 0)
        {
            session.change().kept.keep(0);
        }
    }

    /// Keeps the replies of the sessions that were used last, as far as they fit into `bytes_max`.
    pub(crate) fn forget_oldest_replies(&mut self, bytes_max: u64) {
        let mut sessions: Vec<_> = self.slots.iter().collect();
        sessions.sort_unstable_by_key(|session| Reverse(session.last_op));

        let mut bytes = 0;
        let first_beyond = sessions.into_iter().find(|session| {
            bytes += reply_memory(session.kept.len(), session.kept.bytes());
            bytes > bytes_max
        });
        if let Some(op) = first_beyond.map(|session| session.last_op) {
            self.forget_replies(op);
        }
    }

    fn oldest(&self) -> usize {
        let slots = 0..self.slots.len();
        slots
            .min_by_key(|slot| self.slots[*slot].last_op)
            .expect("a full table has at least one slot")
    }

    fn id_of(&self, slot: usize) -> SessionId {
        SessionId { slot: slot as u32, number: self.slots[slot].number }
    }

    fn get(&self, session: SessionId) -> Option<&Session> {
        self.slots
            .get(session.slot as usize)
            .map(|found| &**found)
            .filter(|found| found.number == session.number)
    }

    fn get_mut(&mut self, session: SessionId) -> Option<&mut Session> {
        let found = self.slots.get_mut(session.slot as usize)?.change();
        (found.number == session.number).then_some(found)
    }

    /// Returns whether a decoded table is valid for these limits, with all replies up to `op` present.
    pub(crate) fn is_well_formed(&self, limits: ReplicatedLimits, op: OpNumber) -> bool {
        let is_valid = |session: &CopyOnWrite<Session>| {
            session.kept.pending() == 0
                && session.kept.bytes() <= limits.session_reply_bytes_max as usize
                && session.kept.len() <= limits.window as usize
                && session.kept.len() as u64 <= session.last.0
                && session.last.0 < u64::MAX
                && session.number <= session.last_op
                && session.last_op <= op
        };

        self.limits == limits
            && self.slots.len() <= limits.sessions_max as usize
            && self.slots.iter().all(is_valid)
    }

    /// Checks what must always hold; called by `check_invariants`.
    pub(crate) fn check(&self) {
        assert!(
            self.slots.len() <= self.limits.sessions_max as usize,
            "sessions within their bound"
        );
        for session in &self.slots {
            assert!(
                session.kept.len() <= self.limits.window as usize,
                "replies within their window"
            );
            assert!(session.kept.len() as u64 <= session.last.0, "no reply without a request");
        }
    }
}

impl Session {
    fn first_kept(&self) -> RequestNumber {
        RequestNumber(self.last.0 + 1 - self.kept.len() as u64)
    }

    fn kept_index(&self, request: RequestNumber) -> Option<usize> {
        let index = request.0.checked_sub(self.first_kept().0)?;
        (index < self.kept.len() as u64).then_some(index as usize)
    }

    /// Whether `request` is the first that is pending. One that was forgotten since it began is not.
    fn owes_first(&self, request: RequestNumber) -> bool {
        request <= self.last && self.last.0 - request.0 + 1 == self.kept.pending() as u64
    }
}

impl From<Session> for Written {
    fn from(Session { client, number, last, last_op, kept }: Session) -> Self {
        Self {
            client,
            number,
            last,
            last_op,
            kept: kept.list().collect(),
            kept_bytes: kept.bytes() as u64,
        }
    }
}

impl TryFrom<Written> for Session {
    type Error = &'static str;

    fn try_from(
        Written { client, number, last, last_op, kept, kept_bytes }: Written,
    ) -> Result<Self, Self::Error> {
        let kept = KeptReplies::from_list(&kept).filter(|kept| kept.bytes() as u64 == kept_bytes);
        Ok(Self {
            client,
            number,
            last,
            last_op,
            kept: kept.ok_or("the stored replies of a session are inconsistent")?,
        })
    }
}

/// How many replies a session keeps when `request` is its latest.
fn kept_max(request: RequestNumber, acked_below: RequestNumber, window: u64) -> usize {
    (request.0.saturating_sub(acked_below.0) + 1).min(window) as usize
}

#[cfg(test)]
mod tests {
    use super::*;

    fn sessions(sessions_max: u32, window: u32, session_reply_bytes_max: u32) -> Sessions {
        Sessions::new(ReplicatedLimits {
            sessions_max,
            window,
            session_reply_bytes_max,
            ..ReplicatedLimits::default()
        })
    }

    /// Commits request `n` of a session at `op` and answers it.
    fn execute(
        sessions: &mut Sessions,
        session: SessionId,
        n: u64,
        acked_below: u64,
        op: u64,
        reply: &[u8],
    ) -> Begin {
        let begun =
            sessions.begin(session, RequestNumber(n), RequestNumber(acked_below), n, OpNumber(op));
        if begun == Begin::Execute {
            sessions.finish(session, RequestNumber(n), reply);
        }
        begun
    }

    fn lookup(sessions: &Sessions, session: SessionId, n: u64) -> Lookup {
        sessions.lookup(session, RequestNumber(n), n)
    }

    #[test]
    fn a_request_is_executed_once_and_its_reply_kept() {
        let mut table = sessions(2, 4, 100);
        let session = table.register(ClientId(1), OpNumber(1)).session;
        assert_eq!(lookup(&table, session, 1), Lookup::New);
        assert_eq!(execute(&mut table, session, 1, 1, 2, b"first"), Begin::Execute);
        assert_eq!(execute(&mut table, session, 1, 1, 3, b"again"), Begin::Duplicate);
        assert_eq!(lookup(&table, session, 1), Lookup::Reply(Bytes::from_static(b"first")));
        assert_eq!(table.lookup(session, RequestNumber(1), 99), Lookup::Conflict);
    }

    #[test]
    fn the_replies_of_the_sessions_that_were_used_first_give_way() {
        let mut table = sessions(3, 4, 1000);
        let ids = [1, 2, 3].map(|op| table.register(ClientId(op.into()), OpNumber(op)).session);
        for (op, session) in (4..).zip([ids[1], ids[0], ids[2]]) {
            execute(&mut table, session, 1, 1, op, &[0; 1000]);
        }

        table.forget_oldest_replies(2500);
        let is_kept = ids.map(|session| matches!(lookup(&table, session, 1), Lookup::Reply(_)));
        assert_eq!(is_kept, [true, false, true]);
        assert_eq!(execute(&mut table, ids[1], 1, 1, 7, b"again"), Begin::Duplicate);
    }

    #[test]
    fn a_reply_is_pending_until_it_is_handed_in() {
        let mut table = sessions(2, 4, 100);
        let session = table.register(ClientId(1), OpNumber(1)).session;
        table.begin(session, RequestNumber(1), RequestNumber(1), 1, OpNumber(2));
        assert_eq!(lookup(&table, session, 1), Lookup::Pending);
    }

    #[test]
    fn replies_go_when_they_are_acknowledged_or_out_of_the_window_or_too_many_bytes() {
        let mut table = sessions(2, 3, 100);
        let session = table.register(ClientId(1), OpNumber(1)).session;
        for n in 1..=3 {
            execute(&mut table, session, n, 1, n + 1, b"x");
        }
        execute(&mut table, session, 4, 1, 5, b"x");
        assert_eq!(lookup(&table, session, 1), Lookup::Gone, "the window holds three");
        execute(&mut table, session, 5, 5, 6, b"x");
        assert_eq!(lookup(&table, session, 4), Lookup::Gone, "all below 5 were acknowledged");
        execute(&mut table, session, 6, 5, 7, &[0; 100]);
        assert_eq!(lookup(&table, session, 5), Lookup::Gone, "100 bytes are the bound");
        assert_eq!(lookup(&table, session, 6), Lookup::Reply(Bytes::from(alloc::vec![0; 100])));
        execute(&mut table, session, 7, 5, 8, &[0; 101]);
        assert_eq!(lookup(&table, session, 7), Lookup::Gone, "too large to be kept");
        assert!(matches!(lookup(&table, session, 6), Lookup::Reply(_)), "and nobody else's loss");
    }

    #[test]
    fn the_session_unused_for_longest_makes_room() {
        let mut table = sessions(2, 4, 100);
        let first = table.register(ClientId(1), OpNumber(1)).session;
        let second = table.register(ClientId(2), OpNumber(2)).session;
        execute(&mut table, first, 1, 1, 3, b"x");
        let third = table.register(ClientId(3), OpNumber(4));
        assert_eq!(third.evicted, Some(second));
        assert_eq!(execute(&mut table, second, 1, 1, 5, b"x"), Begin::NoSession);
        assert_eq!(third.session.slot, second.slot);
        assert_ne!(third.session, second, "the slot is used again, the session is not");
    }

    #[test]
    fn a_client_with_a_live_session_gets_it_again() {
        let mut table = sessions(2, 4, 100);
        let session = table.register(ClientId(1), OpNumber(1)).session;
        let again = table.register(ClientId(1), OpNumber(2));
        assert_eq!((again.session, again.fresh, again.evicted), (session, false, None));
    }

    /// Each replica divides the log into turns differently, so the table must not depend on that.
    #[test]
    fn the_table_does_not_depend_on_how_commits_are_cut_into_turns() {
        let ops: Vec<(u64, u64, usize)> = (1..=40u64)
            .map(|n| (n, n.saturating_sub(n % 7).max(1), (n * 13 % 40) as usize))
            .collect();

        let run = |turn: usize| {
            let mut table = sessions(2, 8, 64);
            let session = table.register(ClientId(1), OpNumber(1)).session;
            for ops in ops.chunks(turn) {
                for (n, acked_below, _) in ops {
                    table.begin(
                        session,
                        RequestNumber(*n),
                        RequestNumber(*acked_below),
                        *n,
                        OpNumber(n + 1),
                    );
                }
                for (n, _, bytes) in ops {
                    table.finish(session, RequestNumber(*n), &alloc::vec![7; *bytes]);
                }
            }
            table
        };

        let one_by_one = run(1);
        for turn in 2..=8 {
            assert_eq!(run(turn), one_by_one, "turns of {turn}");
        }
    }
}
