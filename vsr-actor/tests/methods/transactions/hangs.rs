//! Callees that hang in a transaction whose next run differs. These tests need the watchdog, and so the real clock.

use crate::Bank;
use std::{
    sync::atomic::{AtomicUsize, Ordering::Relaxed},
    thread,
    time::Duration,
};
use vsr_actor::{
    Config,
    actors::{Failure, prelude::*},
};
use vsr_test_support::Wait;

const WAIT: Wait = Wait::every(Duration::from_millis(20));
const TIMEOUT: Duration = Duration::from_secs(1);

/// Stands for a UUID, or for the order of a `HashMap`.
static RUNS: AtomicUsize = AtomicUsize::new(0);

fn hang_if(is_broken: bool) {
    if is_broken {
        loop {
            thread::park();
        }
    }
}

#[derive(Default, Serialize, Deserialize)]
pub(crate) struct Worker {
    wages: u64,
    has_broken_handler: bool,
    has_broken_index: bool,
}

#[vsr_actor::actor(name = "worker")]
impl Worker {
    #[message]
    fn replace(&mut self, state: Worker) {
        *self = state;
    }

    #[message]
    fn earn(&mut self) {
        hang_if(self.has_broken_handler);
        self.wages += 1;
    }

    #[transaction]
    fn pay_all(&mut self, tx: &mut Transaction<Self>) -> Result<(), ()> {
        let first = RUNS.fetch_add(1, Relaxed);
        for number in first..first + 10 {
            tx.invoke((number % 10).to_string(), Earn);
        }
        Ok(())
    }

    #[message]
    fn pay_soon(&mut self, cx: &mut ActorContext<Self>) {
        cx.send::<Self>(cx.key(), PayAll.into());
    }

    #[transaction]
    fn hire(&mut self, tx: &mut Transaction<Self>, state: Worker) -> Result<(), ()> {
        tx.invoke(RUNS.fetch_add(1, Relaxed).to_string(), Replace { state });
        Ok(())
    }

    #[index]
    fn by_wages(&self) -> Option<u64> {
        hang_if(self.has_broken_index);
        Some(self.wages)
    }
}

async fn start() -> (Cluster<Bank>, ActorSystem) {
    let mut config = Config::default();
    config.handler_timeout = TIMEOUT;
    let cluster = Cluster::builder(1, Bank::default).config(config).start().await.unwrap();
    let system = ActorSystem::new(cluster.client()).with_deadline(60 * TIMEOUT);
    (cluster, system)
}

#[tokio::test]
async fn only_the_hanging_callee_is_paused_until_a_dead_letter_is_retried() {
    assert_paused_until_retried(["a", "b", "c", "d"]).await;
}

#[tokio::test]
async fn a_retry_also_ends_a_pause_for_which_the_letters_own_actor_waits() {
    assert_paused_until_retried(["a"; 4]).await;
}

async fn assert_paused_until_retried(firms: [&str; 4]) {
    let (_cluster, system) = start().await;
    let broken = Worker { has_broken_handler: true, ..Worker::default() };
    system.actor("7").invoke(Replace { state: broken }).await.unwrap();
    for firm in firms {
        system.actor(firm).invoke(PaySoon).await.unwrap();
    }
    WAIT.until("the last firm waits", async || system.stats().await.unwrap().waiting_actors == 1)
        .await;

    let stats = system.stats().await.unwrap();
    let paused = Vec::from_iter(stats.paused_code.iter().map(ToString::to_string));
    assert_eq!(paused, [r#"the message Earn of worker "7""#]);
    assert_eq!((stats.lost_threads, stats.dead_letters), (3, 3));

    let repaired = system.actor::<Worker>("7");
    repaired.invoke(Replace { state: Worker::default() }).await.unwrap();
    system.retry_dead_letters(None).await.unwrap();
    WAIT.until("the letters have run", async || repaired.state().await.unwrap().0.wages >= 3).await;
    assert_eq!(system.stats().await.unwrap().paused_code, []);
    WAIT.until("the last firm has paid", async || repaired.state().await.unwrap().0.wages == 4)
        .await;
}

#[tokio::test]
async fn an_index_that_hangs_for_a_callee_with_a_fresh_key_takes_one_thread() {
    let (_cluster, system) = start().await;
    let broken = Worker { has_broken_index: true, ..Worker::default() };
    let outcome = system.actor("firm").invoke(Hire { state: broken }).await;

    assert_eq!(outcome, Err(Failure::TimedOut { after: TIMEOUT }.into()));
    assert_eq!(system.stats().await.unwrap().lost_threads, 1);
}
