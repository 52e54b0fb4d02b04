//! Handlers that block. They have a thread only on the real clock.

use super::*;
use std::{
    cell::RefCell,
    sync::{Condvar, Mutex},
};
use tokio::sync::Notify;
use vsr_actor::{
    Outcome,
    actors::reads::{ActorQuery, Reads},
};

/// A place at which handlers block until the test lets them go.
struct Gate {
    /// How many have arrived, and whether it is open.
    state: Mutex<(usize, bool)>,
    opened: Condvar,
    /// Notified when a thread that has come here ends.
    thread_ended: Notify,
}

struct Visitor(&'static Gate);

impl Drop for Visitor {
    fn drop(&mut self) {
        self.0.thread_ended.notify_one();
    }
}

thread_local!(static VISITS: RefCell<Vec<Visitor>> = const { RefCell::new(Vec::new()) });

static GATES: [Gate; 8] = [const {
    Gate {
        state: Mutex::new((0, false)),
        opened: Condvar::new(),
        thread_ended: Notify::const_new(),
    }
}; 8];

impl Gate {
    fn pass(&'static self) {
        VISITS.with_borrow_mut(|visits| visits.push(Visitor(self)));
        let mut state = self.state.lock().unwrap();
        state.0 += 1;
        drop(self.opened.wait_while(state, |(_, is_open)| !*is_open));
    }

    fn arrivals(&self) -> usize {
        self.state.lock().unwrap().0
    }

    fn set_open(&self, is_open: bool) {
        self.state.lock().unwrap().1 = is_open;
        self.opened.notify_all();
    }
}

#[derive(Default, Serialize, Deserialize)]
struct Slow(u64);

#[derive(Serialize, Deserialize)]
enum Ask {
    Count,
    Pass(usize),
    PassLater(usize),
}

impl Actor for Slow {
    const NAME: &str = "slow";
    type Message = Ask;
    type Reply = u64;

    fn handle_commit(&mut self, cx: &mut ActorContext<Self>, ask: Ask) -> u64 {
        self.0 += 1;
        match ask {
            Ask::Count => {}
            Ask::Pass(gate) => GATES[gate].pass(),
            Ask::PassLater(gate) => cx.set_timer("later", Duration::ZERO, Ask::Pass(gate)),
        }
        self.0
    }

    fn reads() -> Reads<Self> {
        Reads::new().query::<usize>()
    }
}

impl ActorQuery<usize> for Slow {
    const QUERY: &str = "pass-unless-new";
    type Answer = ();

    fn query(&self, gate: usize) {
        if self.0 > 0 {
            GATES[gate].pass();
        }
    }
}

async fn start(handler_timeout: Duration) -> (Cluster<Actors<Slow>>, ActorSystem) {
    let mut config = Config::default();
    // A busy machine must not cause a failover, after which the handler would run again.
    (config.handler_timeout, config.heartbeat_timeout) = (handler_timeout, 600 * SECOND);
    let cluster =
        Cluster::builder(3, Actors::<Slow>::default).config(config).start().await.unwrap();
    let system = ActorSystem::new(cluster.client()).with_deadline(120 * SECOND);
    (cluster, system)
}

#[tokio::test]
async fn a_primary_serves_reads_while_a_handler_blocks() {
    let (_cluster, system) = start(600 * SECOND).await;
    let ada = system.actor::<Slow>("ada");
    assert_eq!(ada.request(Ask::Count).await, Ok(1));
    let meanwhile = async {
        while GATES[0].arrivals() == 0 {
            tokio::task::yield_now().await;
        }
        // A linearizable read needs the primary's task, and its heartbeats.
        assert_eq!(ada.state().await.unwrap().0.0, 1);
        GATES[0].set_open(true);
    };
    assert_eq!(tokio::join!(ada.request(Ask::Pass(0)), meanwhile).0, Ok(2));
    assert_eq!(GATES[0].arrivals(), 1, "backups run no handler");
}

#[tokio::test]
async fn a_call_whose_handler_never_returns_fails_and_other_calls_continue() {
    let (cluster, system) = start(SECOND).await;
    let ada = system.actor::<Slow>("ada");
    assert_eq!(ada.request(Ask::Count).await, Ok(1));
    let view = || cluster.statuses()[0].protocol.view;
    let before = view();
    let (stuck, next) = tokio::join!(ada.request(Ask::Pass(1)), ada.request(Ask::Count));
    assert_eq!((&stuck, next), (&Err(Failure::TimedOut { after: SECOND }.into()), Ok(2)));
    assert_eq!(stuck.unwrap_err().outcome(), Outcome::NotExecuted);

    assert!(ada.request(Ask::Pass(1)).await.is_err());
    assert_eq!(GATES[1].arrivals(), 1, "a repeat takes no second thread");
    GATES[1].set_open(true);
    assert_eq!(ada.request(Ask::Count).await, Ok(3), "the late result is dropped");
    assert_eq!(view(), before);
}

#[tokio::test]
async fn a_timer_whose_handler_never_returns_becomes_a_dead_letter() {
    let (_cluster, system) = start(SECOND).await;
    let ada = system.actor::<Slow>("ada");
    assert_eq!(ada.request(Ask::PassLater(2)).await, Ok(1));
    system.until(|stats| stats.dead_letters == 1).await;
    let reason = &system.dead_letters(None).await.unwrap()[0].reason;
    assert!(reason.contains("did not return within 1s"), "{reason}");
    assert_eq!(ada.request(Ask::Count).await, Ok(2));
    GATES[2].set_open(true);
}

#[tokio::test]
async fn a_repeat_gets_the_first_reply_while_an_equal_message_has_timed_out() {
    let (_cluster, system) = start(SECOND).await;
    let call = async |key| {
        system.actor::<Slow>("ada").with_idempotency_key(key).request(Ask::Pass(3)).await
    };
    GATES[3].set_open(true);
    assert_eq!(call("first").await, Ok(1));
    GATES[3].set_open(false);
    assert!(call("second").await.is_err());
    assert_eq!(call("first").await, Ok(1));
    GATES[3].set_open(true);
}

#[tokio::test]
async fn a_message_runs_again_once_its_overdue_thread_has_ended() {
    let (_cluster, system) = start(SECOND).await;
    let ada = system.actor::<Slow>("ada");
    for gate in [4, 5] {
        assert!(ada.request(Ask::Pass(gate)).await.is_err());
    }
    GATES[4].set_open(true);
    GATES[4].thread_ended.notified().await;
    assert_eq!(ada.request(Ask::Pass(4)).await, Ok(1));
    GATES[5].set_open(true);
}

#[tokio::test]
async fn a_replica_with_128_lost_threads_stops_with_an_error_that_a_restart_cures() {
    let mut config = Config::default();
    config.handler_timeout = SECOND / 50;
    let cluster =
        Cluster::builder(1, Actors::<Slow>::default).config(config).start().await.unwrap();
    let (replica, system) =
        (cluster.handle(cluster.ids()[0]).unwrap(), ActorSystem::new(cluster.client()));
    for key in 0..256 {
        let actor = system.with_deadline(600 * SECOND).actor::<Slow>(key.to_string());
        tokio::spawn(async move { actor.request(Ask::Pass(6)).await });
    }
    let error = replica.join().await.unwrap_err();
    assert!(matches!(error, vsr_actor::ReplicaError::Handlers { .. }), "{error}");
    GATES[6].set_open(true);
}

#[tokio::test]
async fn many_callers_of_a_query_that_hangs_take_four_threads_and_a_listing_names_its_actor() {
    let mut config = Config::default();
    config.handler_timeout = SECOND;
    let cluster =
        Cluster::builder(1, Actors::<Slow>::default).config(config).start().await.unwrap();
    let system = ActorSystem::new(cluster.client()).with_deadline(120 * SECOND);
    let ada = system.actor::<Slow>("ada");
    ada.request(Ask::Count).await.unwrap();

    for answer in futures_util::future::join_all((0..200).map(|_| ada.query(7))).await {
        assert_eq!(answer, Err(Failure::TimedOut { after: SECOND }.into()));
    }
    assert!(GATES[7].arrivals() <= 4);
    assert_eq!(system.actor::<Slow>("bob").query(7).await, Ok(()));

    let error = system.find_all::<Slow>().query(7).await.unwrap_err();
    assert!(
        matches!(&error, ActorError::Failed(Failure::RowFailed { key, .. }) if key == "ada"),
        "{error}"
    );
    GATES[7].set_open(true);
}
