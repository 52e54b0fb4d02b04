//! Handlers that block. They have a thread only on the real clock.

use super::*;
use std::{
    cell::RefCell,
    sync::{
        Condvar, Mutex,
        atomic::{AtomicBool, Ordering::SeqCst},
    },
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
    /// Lets new arrivals pass, while the earlier ones stay.
    is_bypassed: AtomicBool,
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

static GATES: [Gate; 11] = [const {
    Gate {
        state: Mutex::new((0, false)),
        opened: Condvar::new(),
        is_bypassed: AtomicBool::new(false),
        thread_ended: Notify::const_new(),
    }
}; 11];

impl Gate {
    fn pass(&'static self) {
        if self.is_bypassed.load(SeqCst) {
            return;
        }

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
    Cancel,
    /// Sends `Pass` to this many actors.
    Spread(usize, u64),
}

impl Actor for Slow {
    const NAME: &str = "slow";
    type Message = Ask;
    type Reply = u64;

    fn handle_commit(&mut self, cx: &mut ActorContext<Self>, ask: Ask) -> u64 {
        self.0 += 1;
        match ask {
            Ask::Count => {}
            Ask::Cancel => cx.cancel_timer("later"),
            Ask::Spread(gate, count) => {
                (0..count).for_each(|key| cx.send::<Self>(key.to_string(), Ask::Pass(gate)))
            }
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

    for _ in 0..10 {
        assert!(ada.request(Ask::Pass(1)).await.is_err());
    }
    assert_eq!(GATES[1].arrivals(), 3, "a paused message takes no further thread");
    assert_eq!(
        system.stats().await.unwrap().paused_code[0].to_string(),
        r#"the message Pass of slow "ada""#
    );
    GATES[1].set_open(true);
    assert_eq!(ada.request(Ask::Count).await, Ok(3), "the late result is dropped");
    assert_eq!(view(), before);

    assert_eq!(system.actor::<Slow>("bob").request(Ask::Pass(1)).await, Ok(1));
    assert!(matches!(
        ada.request(Ask::Pass(1)).await,
        Err(ActorError::Failed(Failure::Paused { .. }))
    ));
    assert_eq!(system.end_pauses().await, Ok(1));
    assert_eq!(ada.request(Ask::Pass(1)).await, Ok(4));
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
    tokio::spawn(async move {
        let system = system.with_deadline(600 * SECOND);
        while system.end_pauses().await.is_ok() {
            _ = system.actor::<Slow>("ada").request(Ask::Pass(6)).await;
        }
    });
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

async fn on_disk<const VERSION: u32>(
    directory: &std::path::Path,
) -> (Cluster<Actors<Slow, VERSION>>, ActorSystem) {
    let mut config = Config::default();
    config.handler_timeout = SECOND;
    let cluster = Cluster::builder(1, Actors::default)
        .config(config)
        .data_dir(directory)
        .start()
        .await
        .unwrap();
    let system = ActorSystem::new(cluster.client()).with_deadline(120 * SECOND);
    (cluster, system)
}

#[tokio::test]
async fn a_thousand_hanging_actors_cost_nine_timeouts_and_a_new_binary_handles_each_message_once() {
    let directory = vsr_test_support::Directory::default();
    let (cluster, system) = on_disk::<1>(&directory).await;
    system.actor::<Slow>("ada").request(Ask::Spread(8, 1000)).await.unwrap();

    let stats = system.until(|stats| stats.waiting_actors + stats.dead_letters == 1000).await;
    assert_eq!(stats.paused_code[0].to_string(), "the message Pass of every slow");
    assert_eq!((GATES[8].arrivals(), stats.dead_letters), (9, 9));
    assert_eq!(system.actor::<Slow>("bob").request(Ask::Count).await, Ok(1));
    GATES[8].set_open(true);
    cluster.shutdown().await.unwrap();

    let (_cluster, system) = on_disk::<2>(&directory).await;
    system.until(|stats| stats.actors["slow"] == 993).await;
    assert_eq!(system.retry_dead_letters(None).await, Ok(9));
    let stats = system.until(|stats| stats.actors["slow"] == 1002).await;
    assert_eq!((stats.dead_letters, stats.paused_code), (0, Vec::new()));
    let count_of =
        async |key: u64| system.actor::<Slow>(key.to_string()).state().await.unwrap().0.0;
    assert_eq!(futures_util::future::join_all((0..1000).map(count_of)).await, [1; 1000]);
}

#[tokio::test]
async fn a_pause_after_a_passing_stall_ends_by_itself() {
    let (_cluster, system) = start(SECOND).await;
    let ada = system.actor::<Slow>("ada");
    for _ in 0..3 {
        ada.request(Ask::Pass(9)).await.unwrap_err();
    }
    assert_eq!(ada.request(Ask::PassLater(9)).await, Ok(1));
    system.until(|stats| stats.waiting_actors == 1).await;

    // The three threads still hang when the timer gets its trial.
    GATES[9].is_bypassed.store(true, SeqCst);
    system.until(|stats| stats.timers == 0).await;
    assert_eq!(ada.request(Ask::Pass(9)).await, Ok(3));
    GATES[9].set_open(true);
}

#[tokio::test]
async fn a_cancelled_timer_frees_its_paused_actor_and_a_retry_ends_the_pause() {
    let (_cluster, system) = start(SECOND).await;
    let ada = system.actor::<Slow>("ada");
    for count in 1..=4 {
        ada.request(Ask::PassLater(10)).await.unwrap();
        system.until(|stats| stats.dead_letters + stats.waiting_actors == count).await;
    }

    ada.request(Ask::Cancel).await.unwrap();
    assert_eq!(system.until(|stats| stats.waiting_actors == 0).await.paused_code.len(), 1);

    GATES[10].set_open(true);
    assert_eq!(system.retry_dead_letters(None).await, Ok(3));
    assert_eq!(system.stats().await.unwrap().paused_code, []);
}
