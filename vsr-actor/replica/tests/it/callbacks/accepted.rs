//! What a server has accepted is executed or refused, and its sender learns which.

use std::{
    sync::{Arc, Mutex},
    time::Duration,
};
use tokio::time::{Instant, advance, sleep};
use vsr_replica::{
    CallError, Handle, Outcome, ReplicaId, Replies, ReplyTo, RequestError, Rule, Verdict,
    prelude::*,
};

const MILLISECOND: Duration = Duration::from_millis(1);
const MINUTE: Duration = Duration::from_secs(60);
const PRIMARY: ReplicaId = ReplicaId(0);
const BACKUP: ReplicaId = ReplicaId(1);

type Answer = Result<i64, RequestError>;

#[derive(Default)]
struct Seen {
    answers: Vec<Answer>,
    replies_to_waiters: usize,
    steps_skipped: u32,
    roles: Vec<(ReplicaId, bool)>,
}

struct Till {
    cents: i64,
    steps_left: u32,
    seen: Arc<Mutex<Seen>>,
}

impl Snapshot for Till {
    delegate_snapshot!(cents);
}

impl StateMachine for Till {
    type Operation = i64;
    type Reply = i64;

    fn handle_commit(&mut self, _: &Commit, cents: i64) -> i64 {
        self.cents += cents;
        self.cents
    }
}

impl VsrServer for Till {
    fn send_reply(&mut self, to: ReplyTo<i64>, reply: Answer, default: &mut dyn Replies<i64>) {
        let mut seen = self.seen.lock().unwrap();
        if let ReplyTo::Custom(_) = to {
            return seen.answers.push(reply);
        }
        seen.replies_to_waiters += 1;
        default.send_reply(to, reply);
    }

    fn role_changed(&mut self, is_primary: bool, ctx: &mut Context<Self>) -> Next {
        self.seen.lock().unwrap().roles.push((ctx.node_id(), is_primary));
        if !is_primary {
            self.seen.lock().unwrap().steps_skipped += std::mem::take(&mut self.steps_left);
        }
        Next::Wait
    }

    fn handle_continue(&mut self, ctx: &mut Context<Self>) -> Next {
        if self.steps_left == 0 {
            return ctx.request_detached(1);
        }
        self.steps_left -= 1;
        Next::Continue
    }
}

/// Adds one cent after this many continuations, or once the replica has ceased to be the primary.
struct Steps(u32);

impl HandleCast<Steps> for Till {
    fn handle_cast(&mut self, Steps(count): Steps, _: &mut Context<Self>) -> Next {
        self.steps_left = count;
        Next::Continue
    }
}

/// Adds one cent this many times.
struct Coins(u32);

impl HandleCast<Coins> for Till {
    fn handle_cast(&mut self, Coins(count): Coins, ctx: &mut Context<Self>) -> Next {
        (0..count).for_each(|_| _ = ctx.request_detached(1));
        Next::Wait
    }
}

/// Casts one cent to the server itself.
struct PassOn;

impl HandleCast<PassOn> for Till {
    fn handle_cast(&mut self, _: PassOn, ctx: &mut Context<Self>) -> Next {
        ctx.server().try_cast(Coins(1)).unwrap();
        Next::Wait
    }
}

/// Keeps the window full from a timer.
struct Flood;

impl HandleInfo<Flood> for Till {
    fn handle_info(&mut self, _: Flood, ctx: &mut Context<Self>) -> Next {
        ctx.send_after(MILLISECOND, Flood);
        self.handle_cast(Coins(1500), ctx)
    }
}

/// Adds one cent, and gets the answer as an info.
struct Noted;

impl HandleCast<Noted> for Till {
    fn handle_cast(&mut self, _: Noted, ctx: &mut Context<Self>) -> Next {
        ctx.request_info(1, |answer| answer)
    }
}

impl HandleInfo<Answer> for Till {
    fn handle_info(&mut self, answer: Answer, _: &mut Context<Self>) -> Next {
        self.seen.lock().unwrap().answers.push(answer);
        Next::Wait
    }
}

impl HandleCall<i64> for Till {
    type Answer = i64;

    fn handle_call(&mut self, cents: i64, from: ReplyToken<i64>, ctx: &mut Context<Self>) -> Next {
        ctx.request(cents, from, |total| total)
    }
}

struct Shop {
    cluster: Cluster<Till>,
    replica: Handle<Till>,
    seen: Arc<Mutex<Seen>>,
    latency: Rule,
}

impl Shop {
    /// Starts a group, in which this replica has opened its session.
    async fn at(id: ReplicaId) -> Self {
        let seen = Arc::<Mutex<Seen>>::default();
        let shared = seen.clone();
        let till = move || Till { cents: 0, steps_left: 0, seen: shared.clone() };
        let cluster = Cluster::servers(3, till).await.unwrap();
        let latency = cluster.rule(|_, _, _| Verdict::Delay(2 * MILLISECOND));

        let replica = cluster.handle(id).unwrap();
        replica.server().call(0).await.unwrap();
        Self { cluster, replica, seen, latency }
    }

    fn submit(&self, count: usize) -> Result<(), RequestError> {
        (0..count).try_for_each(|_| self.replica.try_submit_to(1, ReplyTo::Custom("ada".into())))
    }

    fn answers(&self) -> Vec<Answer> {
        self.seen.lock().unwrap().answers.clone()
    }

    async fn total(&self) -> i64 {
        sleep(MINUTE).await;
        self.cluster.client().request(0).await.unwrap()
    }
}

#[tokio::test(start_paused = true)]
async fn every_request_of_a_burst_of_casts_is_executed() {
    let shop = Shop::at(PRIMARY).await;
    for _ in 0..2500 {
        shop.replica.server().cast(Coins(3)).await.unwrap();
    }
    assert_eq!(shop.total().await, 7500);
}

#[tokio::test(start_paused = true)]
async fn an_outage_holds_casts_back_and_loses_none() {
    let shop = Shop::at(BACKUP).await;
    shop.cluster.isolate(BACKUP).unwrap();
    sleep(MINUTE).await;

    let mut accepted = 0;
    while shop.replica.server().cast_timeout(Coins(1), MINUTE).await.is_ok() {
        accepted += 1;
        assert!(accepted < 5000, "the mailbox never fills");
    }
    shop.cluster.heal();
    assert_eq!(shop.total().await, accepted);
}

#[tokio::test(start_paused = true)]
async fn each_role_answers_all_that_it_has_accepted_before_it_stops() {
    for id in [BACKUP, PRIMARY] {
        let shop = Shop::at(id).await;
        let client = shop.replica.client();
        client.request(0).await.unwrap();

        shop.submit(100).unwrap();
        let ticket = client.try_submit(0).unwrap();
        sleep(MILLISECOND).await;
        shop.replica.server().cast(Noted).await.unwrap();

        let began = Instant::now();
        shop.replica.shutdown().await.unwrap();
        assert!(began.elapsed() < 500 * MILLISECOND, "{id} has waited for a timeout");
        assert_eq!(shop.answers(), Vec::from_iter((1..=101).map(Ok)), "{id}");
        assert!(ticket.await.is_ok(), "{id}");
    }
}

#[tokio::test(start_paused = true)]
async fn casts_that_wait_in_the_mailbox_are_executed_before_a_stop() {
    for id in [BACKUP, PRIMARY] {
        let shop = Shop::at(id).await;
        for _ in 0..3000 {
            shop.replica.server().cast(Coins(1)).await.unwrap();
        }
        shop.replica.shutdown().await.unwrap();
        assert_eq!(shop.total().await, 3000, "{id}");
    }
}

#[tokio::test(start_paused = true)]
async fn busy_clients_neither_delay_a_stop_nor_get_unknown_outcomes() {
    for id in [BACKUP, PRIMARY] {
        let shop = Shop::at(id).await;
        let mut callers = tokio::task::JoinSet::new();
        for _ in 0..10 {
            let client = shop.replica.client();
            callers.spawn(async move {
                loop {
                    if let Err(error) = client.request(1).await {
                        return error.outcome();
                    }
                }
            });
            sleep(7 * MILLISECOND).await;
        }

        let began = Instant::now();
        shop.replica.shutdown().await.unwrap();
        assert!(began.elapsed() < 500 * MILLISECOND, "{id} has waited for a timeout");
        assert_eq!(callers.join_all().await, [Outcome::NotExecuted; 10], "{id}");
    }
}

#[tokio::test(start_paused = true)]
async fn a_stop_without_a_majority_refuses_new_requests_and_fails_the_others() {
    let shop = Shop::at(BACKUP).await;
    shop.cluster.isolate(BACKUP).unwrap();
    shop.submit(99).unwrap();
    shop.replica.server().cast(Noted).await.unwrap();

    let too_late = async {
        sleep(10 * MILLISECOND).await;
        assert_eq!(shop.submit(1), Err(RequestError::Stopped { outcome: Outcome::NotExecuted }));
        assert_eq!(shop.replica.server().cast(Coins(1)).await, Err(CallError::Stopped));
    };
    tokio::join!(shop.replica.shutdown(), too_late).0.unwrap();

    assert_eq!(shop.answers(), vec![Err(RequestError::Stopped { outcome: Outcome::Unknown }); 100]);
}

#[tokio::test(start_paused = true)]
async fn the_handle_resolves_the_requests_of_its_own_session() {
    let shop = Shop::at(PRIMARY).await;
    shop.cluster.isolate(PRIMARY).unwrap();
    shop.submit(1).unwrap();
    let called = shop.replica.server().call_timeout(10, MINUTE).await;
    let Err(CallError::Request(RequestError::Deadline { request: of_call, .. })) = called else {
        panic!("{called:?}")
    };

    let replies_before = shop.seen.lock().unwrap().replies_to_waiters;
    shop.cluster.heal();
    assert_eq!(shop.replica.resolve(of_call).await, Ok(11));

    let [Err(RequestError::Deadline { request, .. })] = shop.answers()[..] else {
        panic!("{:?}", shop.answers())
    };
    assert_eq!(shop.replica.resolve(request).await, Ok(1));
    assert_eq!(shop.seen.lock().unwrap().replies_to_waiters, replies_before, "one answer for each");
}

#[tokio::test(start_paused = true)]
async fn a_server_learns_when_it_becomes_and_ceases_to_be_the_primary() {
    let shop = Shop::at(PRIMARY).await;
    let roles = || std::mem::take(&mut shop.seen.lock().unwrap().roles);
    assert_eq!(roles().last(), Some(&(PRIMARY, true)));

    shop.replica.hand_over(Some(BACKUP)).await.unwrap();
    sleep(MINUTE).await;
    assert_eq!(roles(), [(PRIMARY, false), (BACKUP, true)]);

    shop.cluster.isolate(BACKUP).unwrap();
    sleep(MINUTE).await;
    let mut changes = roles();
    changes.sort();
    assert_eq!(changes, [(BACKUP, false), (ReplicaId(2), true)]);
}

#[tokio::test(start_paused = true)]
async fn a_cast_that_continues_is_finished_before_a_stop() {
    let shop = Shop::at(BACKUP).await;
    shop.replica.server().cast(Steps(3)).await.unwrap();
    shop.replica.shutdown().await.unwrap();
    assert_eq!(shop.total().await, 1);
}

#[tokio::test(start_paused = true)]
async fn a_server_that_keeps_continuing_learns_of_its_new_role() {
    let shop = Shop::at(PRIMARY).await;
    shop.replica.server().cast(Steps(u32::MAX)).await.unwrap();
    shop.cluster.isolate(PRIMARY).unwrap();

    // No virtual time passes by itself while the server is busy.
    for _ in 0..200 {
        advance(10 * MILLISECOND).await;
    }
    assert!(shop.seen.lock().unwrap().steps_skipped > 0);
}

#[tokio::test(start_paused = true)]
async fn a_stopping_server_still_casts_to_itself() {
    let shop = Shop::at(PRIMARY).await;
    shop.replica.server().cast(PassOn).await.unwrap();
    shop.replica.shutdown().await.unwrap();
    assert_eq!(shop.total().await, 1);
}

#[tokio::test(start_paused = true)]
async fn a_stop_waits_for_as_long_as_the_mailbox_shrinks() {
    let shop = Shop::at(BACKUP).await;
    drop(shop.latency);
    let _slow = shop.cluster.rule(|_, _, _| Verdict::Delay(40 * MILLISECOND));
    for _ in 0..100 {
        shop.replica.server().cast(Coins(100)).await.unwrap();
    }

    shop.replica.shutdown().await.unwrap();
    assert_eq!(shop.cluster.client().request(0).await, Ok(10_000));
}

#[tokio::test(start_paused = true)]
async fn a_timer_that_fills_the_window_does_not_starve_the_mailbox() {
    let shop = Shop::at(BACKUP).await;
    shop.replica.server().info(Flood).await.unwrap();
    let answer = shop.replica.server().call_timeout(0, 100 * MILLISECOND).await;
    assert!(matches!(answer, Ok(_) | Err(CallError::Request(_))), "{answer:?}");
}
