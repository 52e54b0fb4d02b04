//! The primary's request queue: requests that are ready to be proposed, and those that arrived out of order
//! (rules B12 and P6).

use crate::{
    answer::Asked,
    config::{Config, Limits},
    heads::Origin,
    id::{ClientId, OpNumber, RequestNumber, SessionId, Time},
    run::{Request, Run},
    trace_context::TraceContext,
};
use alloc::{
    collections::{BTreeMap, BTreeSet, VecDeque},
    sync::Arc,
    vec,
    vec::Vec,
};
use bytes::{Buf, Bytes, BytesMut};

/// Requests that wait at the primary.
#[derive(Clone, Debug, Hash)]
pub(crate) struct RequestQueue {
    /// The admitted requests, in the order in which they will be proposed.
    ready: VecDeque<Ready>,
    /// The operations of `ready`, concatenated as in an entry.
    operations: BytesMut,
    /// Requests that were admitted together into an empty queue, and the replica whose client sent them.
    /// Usually they become the next entry unchanged, which saves a copy. Otherwise [`unpack`](Self::unpack)
    /// moves them behind what is `ready`.
    run: Option<(Run, usize)>,
    /// Requests that arrived before a lower number of their session.
    pub(crate) held: BTreeMap<(SessionId, RequestNumber), HeldRequest>,
    /// The queue usage of each replica's clients.
    waiting: Vec<Waiting>,
    /// The highest admitted number of each session, by slot. Sessions without a request in this view have
    /// none.
    admitted: Vec<Option<(SessionId, RequestNumber)>>,
    /// The same for sessions whose registration is not applied yet. Their slots still belong to others.
    opening: BTreeMap<SessionId, RequestNumber>,
    /// Clients whose registration is not committed yet.
    pub(crate) registering: BTreeSet<ClientId>,
    /// Sessions whose requests may be proposed only in this view.
    pub(crate) staying: BTreeSet<SessionId>,
}

/// A request that was admitted.
#[derive(Clone, Debug, Hash)]
pub(crate) struct Ready {
    pub(crate) origin: Origin,
    /// The length of its operation.
    pub(crate) bytes: usize,
    pub(crate) trace: Option<Arc<TraceContext>>,
    /// The replica that received it from the client.
    pub(crate) from: usize,
}

/// A request that waits for a lower number of its session.
#[derive(Clone, Debug, Hash)]
pub(crate) struct HeldRequest {
    pub(crate) request: Request,
    pub(crate) from: usize,
    pub(crate) since: Time,
}

/// The number and total size of the queued requests from one replica.
#[derive(Clone, Copy, Debug, Default, Hash)]
struct Waiting {
    ops: usize,
    bytes: usize,
}

/// Whether a request is within the window that starts at the first request whose reply the client
/// has not acknowledged.
pub(crate) fn is_in_window(
    request: RequestNumber,
    acked_below: RequestNumber,
    window: u64,
) -> bool {
    acked_below <= request && request.0 - acked_below.0 < window
}

impl Waiting {
    /// The last request may exceed the limit, because a host learns its size only by taking it.
    pub(crate) fn has_room(self, ops_max: usize, bytes_max: usize) -> bool {
        self.ops < ops_max && self.bytes < bytes_max
    }

    fn add(&mut self, bytes: usize) {
        self.ops += 1;
        self.bytes += bytes;
    }

    fn remove(&mut self, bytes: usize) {
        self.ops -= 1;
        self.bytes -= bytes;
    }
}

/// A larger operation buffer is freed when it becomes empty.
const BUFFER_KEPT_MAX: usize = 64 << 10;

impl RequestQueue {
    pub(crate) fn new(replicas: usize) -> Self {
        Self {
            ready: VecDeque::new(),
            operations: BytesMut::new(),
            run: None,
            held: BTreeMap::new(),
            waiting: vec![Waiting::default(); replicas],
            admitted: Vec::new(),
            opening: BTreeMap::new(),
            registering: BTreeSet::new(),
            staying: BTreeSet::new(),
        }
    }

    /// Counts a request in the log as admitted, so that a resent copy is not proposed again (rule P6).
    pub(crate) fn note_logged(&mut self, origin: Origin, sessions_max: u32, applied: OpNumber) {
        match origin {
            Origin::Register { client } => {
                self.registering.insert(client);
            }
            Origin::Request { session, request, .. } if session.slot < sessions_max => {
                self.note_if_opening(session, applied);
                self.note_admitted(session, request);
            }
            Origin::Request { .. } | Origin::Tick | Origin::Change => {}
        }
    }

    /// Tracks a session apart from its slot if its registration follows the operation `applied`.
    pub(crate) fn note_if_opening(&mut self, session: SessionId, applied: OpNumber) {
        if session.number > applied {
            self.opening.entry(session).or_insert(RequestNumber(0));
        }
    }

    /// Records that the registration at `op` was applied, and has given the client this session.
    pub(crate) fn opened(&mut self, op: OpNumber, session: SessionId) {
        let admitted = self.opening.remove(&session);
        self.opening.retain(|other, _| other.number > op);
        admitted.into_iter().for_each(|request| self.note_admitted(session, request));
    }

    fn note_admitted(&mut self, session: SessionId, request: RequestNumber) {
        if let Some(highest) = self.opening.get_mut(&session) {
            *highest = request.max(*highest);
            return;
        }

        let slot = session.slot as usize;
        if self.admitted.len() <= slot {
            self.admitted.resize(slot + 1, None);
        }
        let known =
            self.admitted[slot].filter(|(found, _)| *found == session).map(|(_, known)| known);
        self.admitted[slot] = Some((session, known.map_or(request, |known| known.max(request))));
    }

    /// Returns the highest request number of a session in the table (`last`), the log or this
    /// queue.
    pub(crate) fn highest(&self, session: SessionId, last: RequestNumber) -> RequestNumber {
        match self.admitted.get(session.slot as usize) {
            Some(Some((found, admitted))) if *found == session => last.max(*admitted),
            _ => self.opening.get(&session).map_or(last, |admitted| last.max(*admitted)),
        }
    }

    /// Admits a request at the end of the queue.
    pub(crate) fn admit(&mut self, request: &Request, from: usize) {
        self.waiting[from].add(request.operation.len());
        self.push_ready(request, from);
    }

    fn push_ready(&mut self, request: &Request, from: usize) {
        self.unpack();
        let Request { origin, operation, trace } = request;
        self.operations.extend_from_slice(operation);
        self.ready.push_back(Ready {
            origin: *origin,
            bytes: operation.len(),
            trace: trace.clone(),
            from,
        });
    }

    pub(crate) fn hold(&mut self, session: SessionId, request: RequestNumber, held: HeldRequest) {
        self.waiting[held.from].add(held.request.operation.len());
        self.held.insert((session, request), held);
    }

    /// Admits the next request of a session, and those that were held because it was missing.
    pub(crate) fn admit_next(
        &mut self,
        session: SessionId,
        number: RequestNumber,
        request: &Request,
        from: usize,
    ) {
        self.admit(request, from);
        let last = if self.held.is_empty() { number } else { self.admit_held(session, number) };
        self.note_admitted(session, last);
    }

    /// Admits the leading `requests` that continue `session` without a gap and fit its window and the limits
    /// for local clients. `last` is the session's last executed request. Returns how many were admitted.
    pub(crate) fn admit_consecutive(
        &mut self,
        session: SessionId,
        last: RequestNumber,
        requests: &[Request],
        me: usize,
        config: &Config,
    ) -> usize {
        let limits = &config.limits;
        let window = u64::from(config.replicated.window);

        let before = self.waiting[me];
        let mut waiting = before;
        let mut highest = self.highest(session, last);
        for Request { origin, operation, .. } in requests {
            let Origin::Request { session: of, request, acked_below, .. } = *origin else { break };
            let is_next = of == session && request.0 == highest.0 + 1;
            let fits = operation.len() <= limits.operation_bytes_max
                && waiting.has_room(limits.queue_ops_max, limits.queue_bytes_max);
            if !is_next || !fits || !is_in_window(request, acked_below, window) {
                break;
            }
            waiting.add(operation.len());
            highest = request;
        }

        let admitted = &requests[..waiting.ops - before.ops];
        let bytes = waiting.bytes - before.bytes;
        if admitted.is_empty() {
            return 0;
        }

        self.waiting[me] = waiting;
        self.note_admitted(session, highest);

        // Requests that can become an entry on their own are packed as one now, which saves a copy.
        if !self.has_admitted()
            && admitted.len() <= limits.entry_ops_max
            && bytes <= limits.entry_bytes_max
        {
            self.run = Some((Run::from_requests(admitted, bytes), me));
        } else {
            admitted.iter().for_each(|request| self.push_ready(request, me));
        }
        admitted.len()
    }

    /// Moves the requests of `run` to `ready`.
    pub(crate) fn unpack(&mut self) {
        let Some((run, from)) = self.run.take() else { return };
        self.operations.extend_from_slice(run.body());
        self.ready.extend((0..run.len()).map(|index| Ready {
            origin: run.origin(index),
            bytes: run.part(index).len(),
            trace: run.trace(index).map(Arc::new),
            from,
        }));
    }

    /// Admits the requests that were held until `request` arrived. Returns the highest admitted number.
    fn admit_held(&mut self, session: SessionId, request: RequestNumber) -> RequestNumber {
        // A held copy of the request that was just admitted is no longer needed.
        if let Some(earlier) = self.held.remove(&(session, request)) {
            self.waiting[earlier.from].remove(earlier.request.operation.len());
        }

        let mut last = request;
        while let Some(next) = self.held.remove(&(session, RequestNumber(last.0 + 1))) {
            self.push_ready(&next.request, next.from);
            last.0 += 1;
        }
        last
    }

    pub(crate) fn has_room(&self, from: usize, own: bool, limits: &Limits) -> bool {
        let waiting = self.waiting[from];
        let (ops_max, bytes_max) = if own {
            (limits.queue_ops_max, limits.queue_bytes_max)
        } else {
            (limits.forward_ops_max, limits.forward_bytes_max)
        };
        waiting.has_room(ops_max, bytes_max)
    }

    pub(crate) fn has_admitted(&self) -> bool {
        !self.ready.is_empty() || self.run.is_some()
    }

    /// Takes all admitted requests if they are a single run that `fits`. Otherwise moves them to
    /// [`ready`](Self::ready) and returns `None`.
    pub(crate) fn take_run(&mut self, fits: impl FnOnce(&Run) -> bool) -> Option<Run> {
        let Some((run, from)) = self.run.take_if(|(run, _)| self.ready.is_empty() && fits(run))
        else {
            self.unpack();
            return None;
        };

        self.waiting[from].ops -= run.len();
        self.waiting[from].bytes -= run.body().len();
        Some(run)
    }

    /// Returns the admitted requests in proposal order. Call it after [`take_run`](Self::take_run).
    pub(crate) fn ready(&self) -> impl Iterator<Item = &Ready> {
        self.ready.iter()
    }

    /// Removes the first `ops` requests, whose operations total `bytes`. Returns those operations and the
    /// metadata of each.
    pub(crate) fn take(
        &mut self,
        ops: usize,
        bytes: usize,
    ) -> (Bytes, impl Iterator<Item = Ready>) {
        let Self { ready, operations, waiting, .. } = self;
        let taken = ready.drain(..ops).inspect(|ready| {
            if !matches!(ready.origin, Origin::Tick) {
                waiting[ready.from].remove(ready.bytes);
            }
        });

        // Copy to an exact allocation, because entries live long and the buffer is reused.
        let body = Bytes::copy_from_slice(&operations[..bytes]);
        if bytes == operations.len() && operations.capacity() > BUFFER_KEPT_MAX {
            *operations = BytesMut::new();
        } else {
            operations.advance(bytes);
        }
        (body, taken)
    }

    /// Drops the last held request that came from one replica, and returns it.
    pub(crate) fn drop_last_held(&mut self, from: usize) -> Option<Asked> {
        let (&(session, request), _) = self.held.iter().rfind(|(_, held)| held.from == from)?;
        let held = self.held.remove(&(session, request))?;
        self.waiting[from].remove(held.request.operation.len());
        Some(Asked::Request(session, request))
    }

    /// Drops the held requests that are too old, and returns each with the index of its sender.
    pub(crate) fn expire_held(
        &mut self,
        is_too_old: impl Fn(&HeldRequest) -> bool,
    ) -> Vec<(Asked, usize)> {
        let mut discarded = Vec::new();
        self.held.retain(|(session, request), held| {
            let keep = !is_too_old(held);
            if !keep {
                self.waiting[held.from].remove(held.request.operation.len());
                discarded.push((Asked::Request(*session, *request), held.from));
            }
            keep
        });
        discarded
    }

    /// Queues a tick first, outside the queue limits. At most one waits, although a new primary may ask again
    /// after applying each tick of an earlier view.
    pub(crate) fn push_tick(&mut self, from: usize) {
        if !matches!(self.ready.front(), Some(Ready { origin: Origin::Tick, .. })) {
            self.ready.push_front(Ready { origin: Origin::Tick, bytes: 0, trace: None, from });
        }
    }

    pub(crate) fn len(&self) -> usize {
        self.ready.len() + self.run.as_ref().map_or(0, |(run, _)| run.len()) + self.held.len()
    }

    /// Returns the queued requests of one replica's clients, in order.
    pub(crate) fn requests_of(mut self, replica: usize) -> Vec<Request> {
        self.unpack();
        let mut requests = Vec::new();
        for Ready { origin, bytes, trace, from } in self.ready {
            let operation = self.operations.split_to(bytes).freeze();
            if from == replica && origin != Origin::Tick {
                requests.push(Request { origin, operation, trace });
            }
        }

        let held = self.held.into_values().filter(|held| held.from == replica);
        requests.extend(held.map(|held| held.request));
        requests
    }

    /// Returns the origin of each queued request, and the replica that received it.
    pub(crate) fn origins(&self) -> impl Iterator<Item = (Origin, usize)> {
        let ready = self.ready.iter().map(|ready| (ready.origin, ready.from));
        let run = self
            .run
            .iter()
            .flat_map(|(run, from)| run.heads().iter().map(|head| (head.origin, *from)));
        ready.chain(run).chain(self.held.values().map(|held| (held.request.origin, held.from)))
    }

    pub(crate) fn room_bytes(&self, me: usize, limits: &Limits) -> usize {
        limits.queue_bytes_max.saturating_sub(self.waiting[me].bytes)
    }

    /// Returns how many more requests the clients of the primary `me` may have waiting.
    pub(crate) fn room(&self, me: usize, limits: &Limits) -> usize {
        let waiting = self.waiting[me];
        if waiting.bytes >= limits.queue_bytes_max {
            return 0;
        }
        limits.queue_ops_max.saturating_sub(waiting.ops)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    /// An entry lives long, and a state machine may keep a slice of it even longer, so it must not
    /// keep the queue's buffer alive.
    #[test]
    fn a_batch_taken_from_the_queue_shares_no_memory_with_queued_requests() {
        let mut queue = RequestQueue::new(1);
        for byte in 1..=3 {
            let origin = Origin::Register { client: ClientId(byte.into()) };
            queue.admit(&Request::new(origin, Bytes::from(vec![byte; 100])), 0);
        }

        queue.push_tick(0);
        let (first, taken) = queue.take(3, 200);
        assert_eq!(taken.map(|ready| ready.bytes).collect::<Vec<_>>(), [0, 100, 100]);
        assert_eq!(first, [[1; 100], [2; 100]].concat());

        let (second, taken) = queue.take(1, 100);
        assert_eq!(taken.count(), 1);
        assert_eq!(second, [3; 100].as_slice());
        assert!(first.is_unique() && second.is_unique());
        assert_eq!(queue.len(), 0);
    }
}
