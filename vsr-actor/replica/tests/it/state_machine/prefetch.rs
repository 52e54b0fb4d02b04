//! `StateMachine::prefetch` receives operations before they are applied.

use bytes::Bytes;
use std::sync::{Arc, Mutex};
use vsr_replica::{
    Handle, Payload, PayloadError, ReplicaBuilder, ReplicaError, ReplicaId, prelude::*,
};

const UNREADABLE: u8 = 200;
const PANICS: u8 = 201;
const NOT_TO_BE_SHOWN: u8 = 202;

struct Number(u8);

impl Payload for Number {
    fn encode(&self, into: &mut Vec<u8>) {
        into.push(self.0);
    }

    fn decode(from: Bytes) -> Result<Self, PayloadError> {
        match from[0] {
            UNREADABLE => Err(PayloadError { wanted: "Number", why: "on purpose".into() }),
            PANICS => panic!("on purpose"),
            number => Ok(Self(number)),
        }
    }
}

#[derive(Default)]
struct Seen {
    /// How many had been applied, and what was shown.
    shown: Vec<(usize, Vec<u8>)>,
    applied: Vec<u8>,
    last_op: u64,
    ticks: u64,
}

#[derive(Clone, Default, Serialize, Deserialize)]
struct Echo {
    reply_bytes: usize,
    wants_tick: bool,
    #[serde(skip)]
    seen: Arc<Mutex<Seen>>,
}

impl StateMachine for Echo {
    type Operation = Number;
    type Reply = Vec<u8>;
    const PREFETCH: usize = 4;

    fn prefetch(&self, operations: &[Number]) {
        assert!(operations.iter().all(|it| it.0 != NOT_TO_BE_SHOWN));
        let Seen { shown, applied, .. } = &mut *self.seen.lock().expect("nothing panics here");
        shown.push((applied.len(), operations.iter().map(|it| it.0).collect()));
    }

    fn handle_commit(&mut self, commit: &Commit, Number(number): Number) -> Vec<u8> {
        let mut seen = self.seen.lock().expect("nothing panics here");
        seen.applied.push(number);
        (seen.last_op, self.wants_tick) = (commit.op.0, true);
        vec![number; self.reply_bytes]
    }

    fn next_tick(&self) -> Option<u64> {
        self.wants_tick.then_some(0)
    }

    fn handle_tick(&mut self, _: &Commit) {
        self.seen.lock().expect("nothing panics here").ticks += 1;
        self.wants_tick = false;
    }
}

async fn start(echo: &Echo) -> Handle<Echo> {
    let id = ReplicaId(0);
    ReplicaBuilder::new(id, [id], echo.clone()).start().await.expect("it is new")
}

/// Large replies end a row of operations before all that were shown are applied.
#[tokio::test(start_paused = true)]
async fn operations_are_shown_once_and_applied_in_their_order() {
    for reply_bytes in [1, 30_000] {
        let echo = Echo { reply_bytes, ..Echo::default() };
        let replica = start(&echo).await;
        let client = replica.client();
        for numbers in [0..1, 1..10, 10..12] {
            let submit =
                |number| (number, client.try_submit(Number(number)).expect("there is room"));
            for (number, ticket) in numbers.map(submit).collect::<Vec<_>>() {
                assert!(ticket.await.expect("it is answered") == vec![number; reply_bytes]);
            }
        }
        let seen = echo.seen.lock().expect("nothing has panicked");
        assert_eq!(seen.shown, [(1, vec![1, 2, 3, 4]), (5, vec![5, 6, 7, 8]), (10, vec![10, 11])]);
        assert!(seen.applied.iter().copied().eq(0..12) && seen.ticks > 0);
    }
}

#[tokio::test(start_paused = true)]
async fn an_operation_that_cannot_be_read_fails_when_those_before_it_are_applied() {
    for bad in [UNREADABLE, PANICS] {
        let echo = Echo::default();
        let replica = start(&echo).await;
        let client = replica.client();
        client.request(Number(0)).await.expect("the session is open");
        let _tickets =
            [1, 2, bad, 3].map(|number| client.try_submit(Number(number)).expect("there is room"));
        let Err(ReplicaError::Poisoned { op, reason }) = replica.join().await else {
            panic!("{bad} was applied")
        };
        let seen = echo.seen.lock().expect("it was not locked");
        assert_eq!((&seen.applied[..], &seen.shown[..]), (&[0, 1, 2][..], &[(1, vec![1, 2])][..]));
        assert!(op.0 == seen.last_op + 1 && reason.contains("on purpose"), "{op:?}: {reason}");
    }
}

/// It happens on some replicas only, and has changed nothing.
#[tokio::test(start_paused = true)]
async fn a_panic_of_the_hint_stops_nothing() {
    let replica = start(&Echo { reply_bytes: 1, ..Echo::default() }).await;
    let client = replica.client();
    let (first, second) =
        tokio::join!(client.request(Number(1)), client.request(Number(NOT_TO_BE_SHOWN)));
    assert_eq!((first, second), (Ok(vec![1]), Ok(vec![NOT_TO_BE_SHOWN])));
}
