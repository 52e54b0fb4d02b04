//! Replies of executed requests on their way out of a replica, and how many of them a turn sends.
//!
//! A reply wakes a task on the replica's worker, whose queue holds 256. More overflow into the runtime's global queue, and come back all at once: then
//! callers and replicas work one after the other instead of side by side. So the rest waits here for the next turn. For their sessions those requests
//! are unanswered, with deadline and retries, whatever holds the replica up.

use crate::replies::Compact;
use std::{
    collections::{VecDeque, vec_deque::Drain},
    ops::Range,
    time::Duration,
};
use vsr_core::{SessionId, Time};

const TURN_REPLIES_MAX: usize = 208;
/// A turn that begins so long after the one before has no limit: operations are slow, or the worker has other work.
const TURNS_APART_MAX: Duration = Duration::from_millis(1);

pub(super) struct DueReplies<R> {
    /// In the order of their execution.
    replies: VecDeque<Compact<R>>,
    /// The requests that they answer.
    requests: VecDeque<(SessionId, Range<u64>)>,
    /// How many more this turn may send.
    budget: usize,
    /// When the last turn began.
    turn_began: Time,
}

impl<R> DueReplies<R> {
    pub(super) fn new() -> Self {
        Self { replies: VecDeque::new(), requests: VecDeque::new(), budget: usize::MAX, turn_began: Time(0) }
    }

    pub(super) fn is_empty(&self) -> bool {
        self.replies.is_empty()
    }

    #[inline]
    pub(super) fn push(&mut self, session: SessionId, number: u64, reply: Compact<R>) {
        self.replies.push_back(reply);
        self.note(session, number..number + 1);
    }

    /// Adds the replies to the requests from `first` on.
    pub(super) fn extend(
        &mut self,
        session: SessionId,
        first: u64,
        replies: impl ExactSizeIterator<Item = Compact<R>>,
    ) {
        self.note(session, first..first + replies.len() as u64);
        self.replies.extend(replies);
    }

    #[inline]
    fn note(&mut self, session: SessionId, numbers: Range<u64>) {
        match self.requests.back_mut() {
            Some((of, before)) if *of == session && before.end == numbers.start => before.end = numbers.end,
            _ => self.requests.push_back((session, numbers)),
        }
    }

    /// A turn begins. Without this call there is no limit.
    pub(super) fn limit(&mut self, now: Time) {
        let is_quick = now < self.turn_began.after(TURNS_APART_MAX);
        self.budget = if is_quick { TURN_REPLIES_MAX } else { usize::MAX };
        self.turn_began = now;
    }

    /// For the rest of the turn.
    pub(super) fn lift_limit(&mut self) {
        self.budget = usize::MAX;
    }

    /// How many may be sent now.
    pub(super) fn ready(&self) -> usize {
        self.replies.len().min(self.budget)
    }

    /// Takes out those that are [`ready`](Self::ready), after `answered` has heard which requests they answer.
    #[inline]
    pub(super) fn take(&mut self, mut answered: impl FnMut(SessionId, Range<u64>)) -> Drain<'_, Compact<R>> {
        let count = self.ready();
        let mut left = count as u64;
        while left > 0
            && let Some((session, numbers)) = self.requests.front_mut()
        {
            let taken = numbers.start..numbers.end.min(numbers.start + left);
            left -= taken.end - taken.start;
            numbers.start = taken.end;
            answered(*session, taken);
            if numbers.is_empty() {
                self.requests.pop_front();
            }
        }
        if self.budget != usize::MAX {
            self.budget -= count;
        }
        self.replies.drain(..count)
    }

    pub(super) fn requests(&self) -> impl Iterator<Item = (SessionId, Range<u64>)> {
        self.requests.iter().cloned()
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::{Client, Cluster, Commit, Config, StateMachine, Ticket};
    use serde::{Deserialize, Serialize};
    use std::{
        pin::pin,
        task::{Context, Waker},
    };
    use tokio::{task::unconstrained, time::Instant};
    use vsr_core::OpNumber;

    const MAX: u64 = TURN_REPLIES_MAX as u64;

    /// The slots and requests that are answered now. Each reply is the number of its request.
    fn take(due: &mut DueReplies<u64>) -> Vec<(u32, Range<u64>)> {
        let mut answered = Vec::new();
        let replies = due.take(|session, numbers| answered.push((session.slot, numbers)));
        assert!(replies.eq(answered.iter().flat_map(|(_, numbers)| numbers.clone()).map(Ok)));
        answered
    }

    #[test]
    fn quick_turns_send_a_part_and_a_late_one_sends_all() {
        let mut due = DueReplies::new();
        for (slot, numbers) in [(0, 0..5), (1, 5..8), (1, 9..1000)] {
            numbers.for_each(|number| due.push(SessionId { slot, number: OpNumber(1) }, number, Ok(number)));
        }
        due.limit(Time(1));
        assert_eq!(take(&mut due), [(0, 0..5), (1, 5..8), (1, 9..MAX + 1)]);
        assert_eq!(take(&mut due), []);
        due.limit(Time(2));
        assert_eq!(take(&mut due), [(1, MAX + 1..2 * MAX + 1)]);
        due.limit(Time(2).after(TURNS_APART_MAX));
        assert_eq!(take(&mut due), [(1, 2 * MAX + 1..1000)]);
        assert!(due.is_empty());
    }

    const MANY: u64 = 1000;

    /// Adds, and panics when there is nothing to add.
    #[derive(Default, Serialize, Deserialize)]
    struct Sum(u64);

    impl StateMachine for Sum {
        type Operation = Option<u64>;
        type Reply = u64;

        fn handle_commit(&mut self, _: &Commit, summand: Option<u64>) -> u64 {
            self.0 += summand.expect("asked to panic");
            self.0
        }
    }

    /// A replica with room for one session, which is about to execute many requests in one turn.
    async fn many_requests(mut config: Config) -> (Cluster<Sum>, Client<Sum>, Vec<Ticket<u64>>) {
        config.replicated.sessions_max = 1;
        let cluster = Cluster::builder(1, Sum::default).config(config).start().await.expect("it is valid");
        let client = cluster.client();
        assert_eq!(client.request(Some(0)).await, Ok(0));
        let tickets = (0..MANY).map(|_| client.try_submit(Some(1)).expect("the window has room")).collect();
        (cluster, client, tickets)
    }

    /// Each has its own reply, without having been sent again.
    async fn are_answered(tickets: Vec<Ticket<u64>>) {
        let began = Instant::now();
        for (ticket, sum) in tickets.into_iter().zip(1..) {
            assert_eq!(ticket.await, Ok(sum));
        }
        assert_eq!(began.elapsed(), Duration::ZERO);
    }

    #[tokio::test(start_paused = true)]
    async fn callers_run_between_the_parts_unless_a_snapshot_would_hold_the_rest() {
        for (snapshot_interval_ops, is_whole) in [(10 * MANY, false), (MANY, true)] {
            let mut config = Config::default();
            config.limits.snapshot_interval_ops = snapshot_interval_ops;
            let (_cluster, _client, mut tickets) = many_requests(config).await;
            let (first, mut last) = (tickets.remove(0), tickets.pop().expect("there are many"));
            let caller = tokio::spawn(async move {
                assert_eq!(first.await, Ok(1));
                let polled = pin!(unconstrained(&mut last)).poll(&mut Context::from_waker(Waker::noop()));
                polled.is_ready()
            });
            assert_eq!(caller.await.expect("it does not panic"), is_whole);
        }
    }

    #[tokio::test(start_paused = true)]
    async fn the_rest_follows_by_itself_also_when_the_replica_fails() {
        for last in [Some(0), None] {
            let (_cluster, client, tickets) = many_requests(Config::default()).await;
            drop(client.try_submit(last));
            are_answered(tickets).await;
        }
    }

    #[tokio::test(start_paused = true)]
    async fn all_replies_go_out_before_their_slot_is_used_again() {
        let (cluster, _client, tickets) = many_requests(Config::default()).await;
        let evicting = cluster.client().try_submit(Some(0)).expect("the window has room");
        are_answered(tickets).await;
        assert_eq!(evicting.await, Ok(MANY));
    }

    #[tokio::test(start_paused = true)]
    async fn all_replies_go_out_before_their_client_hears_of_its_eviction() {
        let (cluster, client, mut tickets) = many_requests(Config::default()).await;
        let evicting = cluster.client().try_submit(Some(0)).expect("the window has room");
        let caller = tokio::spawn(async move {
            assert_eq!(tickets.remove(0).await, Ok(1));
            drop(evicting);
            client.request(Some(0)).await
        });
        assert_eq!(caller.await.expect("it does not panic"), Ok(MANY), "none was executed again");
    }
}
