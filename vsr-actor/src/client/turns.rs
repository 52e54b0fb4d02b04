//! Lone clients of several groups take turns at a worker.
//!
//! A client that runs its replicas itself never waits, and tokio lets it keep the worker for 128 requests. With hundreds of such clients, each of them and
//! every heartbeat would wait for longer than a time-out. A turn still has several requests: the first one finds its group's memory cold.

use std::{
    cell::Cell,
    sync::atomic::{AtomicUsize, Ordering},
};
use tokio::runtime::Handle as Runtime;

/// Requests of a turn.
const TURN: u32 = 32;
/// The same while the runtime's global queue has a backlog of so many tasks.
const SHORT_TURN: u32 = 8;
const BACKLOG: usize = 256;

thread_local! {
    /// The client that ran its replicas on this thread last, and how often in a row. One that nobody takes turns with passes the ends of a turn only once.
    static LAST: Cell<(usize, u32)> = const { Cell::new((0, 0)) };
}

/// Names a client. Its address would not do: a later client may get the same one, and a run in virtual time would depend on that.
pub(super) fn next_number() -> usize {
    static NEXT: AtomicUsize = AtomicUsize::new(1);
    NEXT.fetch_add(1, Ordering::Relaxed)
}

/// Counts a request for which `client` has run its replicas. Whether others are to go first now.
#[inline]
pub(super) fn is_over(client: usize) -> bool {
    let (last, requests) = LAST.get();
    let requests = if last == client { requests.saturating_add(1) } else { 1 };
    LAST.set((client, requests));
    requests == TURN || requests == SHORT_TURN && Runtime::current().metrics().global_queue_depth() >= BACKLOG
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_turn_begins_with_another_client_and_is_shorter_with_a_backlog() {
        let runtime = tokio::runtime::Builder::new_current_thread().build().expect("it needs nothing");
        let _entered = runtime.enter();
        let turn = |client| (1..1000).find(|_| is_over(client));
        assert_eq!([1, 1, 2, 1].map(turn), [Some(TURN), None, Some(TURN), Some(TURN)]);
        (0..BACKLOG).for_each(|_| drop(runtime.spawn(async {})));
        assert_eq!(turn(2), Some(SHORT_TURN));
    }
}
