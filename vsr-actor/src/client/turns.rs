//! For how long a client that runs its replicas itself keeps its worker.
//!
//! It never waits, so tokio's budget ends its turn, after 128 requests. That is too late where hundreds of such clients share a worker: each of them and every
//! heartbeat would wait for longer than a time-out. It is too early for a single one with quick requests: each time it wakes another worker for the spare backup.

use crate::Config;
use std::{
    cell::Cell,
    sync::atomic::{AtomicUsize, Ordering},
    time::Duration,
};
use tokio::{runtime::Handle as Runtime, time::Instant};

/// Requests of a turn where clients take turns. Several, since the first one finds its group's memory cold.
const TURN: u32 = 32;
/// The same while the runtime's global queue has a backlog of so many tasks.
const SHORT_TURN: u32 = 8;
const BACKLOG: usize = 256;

/// A request is quick if it began so soon after the one before. So many of them count as one in tokio's budget.
const QUICK: Duration = Duration::from_micros(10);
const QUICK_ONES: u32 = 3;
/// The spare backup's mailbox must hold the messages of two such turns.
const MAILBOX_MIN: usize = 1024;

thread_local! {
    /// The client that ran its replicas on this thread last, how often in a row, and when. One that nobody takes turns with is beyond the end of a turn.
    static LAST: Cell<Option<(usize, u32, Instant)>> = const { Cell::new(None) };
}

/// What a client knows of its turns.
pub(super) struct Turns {
    /// Names the client. Its address would not do: a later client may get the same one, and a run in virtual time would depend on that.
    client: usize,
    may_be_long: bool,
}

/// What a caller does before it returns a reply that it has.
#[derive(Debug, PartialEq, Eq)]
pub(super) enum Next {
    GoOn,
    /// The request counts in the task's budget.
    AskTheRuntime,
    GiveWay,
}

impl Turns {
    pub(super) fn new(config: &Config, runtime: &Runtime) -> Self {
        static NEXT: AtomicUsize = AtomicUsize::new(0);
        let may_be_long = runtime.metrics().num_workers() > 1 && config.mailboxes.peers >= MAILBOX_MIN;
        Self { client: NEXT.fetch_add(1, Ordering::Relaxed), may_be_long }
    }

    /// Whether no other client has taken a turn on this thread lately. Otherwise all workers are likely to have work.
    #[inline]
    pub(super) fn is_undisputed(&self) -> bool {
        LAST.get().is_none_or(|(client, requests, _)| client == self.client && requests > TURN)
    }

    /// Counts a request for which the client has run its replicas.
    #[inline]
    pub(super) fn count(&self, began: Instant) -> Next {
        let (requests, is_quick) = match LAST.get() {
            Some((client, requests, before)) if client == self.client => {
                (requests.wrapping_add(1), began < before + QUICK)
            }
            Some(_) => (1, false),
            None => (TURN + 1, false),
        };
        LAST.set(Some((self.client, requests, began)));
        let has_backlog = || Runtime::current().metrics().global_queue_depth() >= BACKLOG;
        if requests == TURN || requests == SHORT_TURN && has_backlog() {
            Next::GiveWay
        } else if self.may_be_long && is_quick && !requests.is_multiple_of(QUICK_ONES) {
            Next::GoOn
        } else {
            Next::AskTheRuntime
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use tokio::runtime::Builder;

    #[test]
    fn a_turn_begins_with_another_client_and_is_shorter_with_a_backlog() {
        let runtime = Builder::new_current_thread().build().expect("it needs nothing");
        let _entered = runtime.enter();
        let clients = [(); 2].map(|()| Turns::new(&Config::default(), runtime.handle()));
        let turn = |at: usize| (1..1000).find(|_| clients[at].count(Instant::now()) == Next::GiveWay);
        assert_eq!([0, 0, 1, 0].map(turn), [None, None, Some(TURN), Some(TURN)]);
        assert!(!clients.iter().any(Turns::is_undisputed));
        assert_eq!((turn(0), clients.each_ref().map(Turns::is_undisputed)), (None, [true, false]));
        (0..BACKLOG).for_each(|_| drop(runtime.spawn(async {})));
        assert_eq!(turn(1), Some(SHORT_TURN));
    }

    #[test]
    fn quick_requests_count_for_less_where_another_worker_and_a_mailbox_take_what_gathers() {
        for (workers, peers, apart, counted) in [
            (2, MAILBOX_MIN, QUICK / 2, 100),
            (2, MAILBOX_MIN, QUICK, 300),
            (2, MAILBOX_MIN - 1, QUICK / 2, 300),
            (1, MAILBOX_MIN, QUICK / 2, 300),
        ] {
            let runtime =
                Builder::new_multi_thread().worker_threads(workers).build().expect("it needs threads");
            let _entered = runtime.enter();
            let mut config = Config::default();
            config.mailboxes.peers = peers;
            let (turns, start) = (Turns::new(&config, runtime.handle()), Instant::now());
            let all: Vec<_> = (0..400).map(|request| turns.count(start + apart * request)).collect();
            assert_eq!(all[100..].iter().filter(|next| **next == Next::AskTheRuntime).count(), counted);
        }
    }
}
