//! The state machines and helpers that the tests share.

mod directory;
pub(crate) mod line;
pub(crate) mod machines;
pub(crate) mod network;

pub(crate) use directory::Directory;

use std::{
    future::{Future, poll_fn},
    pin::{Pin, pin},
    sync::Arc,
    task::{self, Poll, Wake, Waker},
    thread::{self, Thread},
};
use vsr_replica::{Client, Cluster, Config, RequestError, linearizability::Model, prelude::*};

/// Keeps what it is given, in order, and shows it when asked: loss, repetition and disorder are visible.
#[derive(Clone, Debug, Default, PartialEq, Serialize, Deserialize)]
pub(crate) struct Journal {
    items: Vec<u64>,
}

impl Journal {
    pub(crate) fn items(&self) -> &[u64] {
        &self.items
    }
}

impl FromIterator<u64> for Journal {
    fn from_iter<I: IntoIterator<Item = u64>>(items: I) -> Self {
        Self { items: items.into_iter().collect() }
    }
}

#[derive(Clone, Debug, Serialize, Deserialize)]
pub(crate) enum Ask {
    /// Keep this; the reply is how many there are.
    Add(u64),
    /// Show everything.
    Read,
    /// Panic.
    Panic,
    /// Be large.
    Pad(Vec<u8>),
}

impl StateMachine for Journal {
    type Operation = Ask;
    type Reply = Vec<u64>;

    fn handle_commit(&mut self, _commit: &Commit, ask: Ask) -> Vec<u64> {
        match ask {
            Ask::Add(item) => {
                self.items.push(item);
                vec![self.items.len() as u64]
            }
            Ask::Read => self.items.clone(),
            Ask::Panic => panic!("asked to"),
            Ask::Pad(_) => Vec::new(),
        }
    }
}

pub(crate) async fn cluster(n: usize) -> Cluster<Journal> {
    cluster_with(n, Config::default()).await
}

pub(crate) async fn cluster_with(n: usize, config: Config) -> Cluster<Journal> {
    let cluster = Cluster::builder(n, Journal::default).config(config).seed(7).start().await;
    cluster.expect("the configuration is valid")
}

pub(crate) async fn add(client: &Client<Journal>, item: u64) -> Result<u64, RequestError> {
    client.request(Ask::Add(item)).await.map(|reply| reply[0])
}

pub(crate) async fn read(client: &Client<Journal>) -> Vec<u64> {
    client.request(Ask::Read).await.expect("the group is healthy")
}

/// Polls once.
pub(crate) async fn is_pending<F: Future>(mut future: Pin<&mut F>) -> bool {
    poll_fn(|context| Poll::Ready(future.as_mut().poll(context).is_pending())).await
}

/// An executor that is not tokio.
pub(crate) fn block_on<T>(future: impl Future<Output = T>) -> T {
    struct Unpark(Thread);

    impl Wake for Unpark {
        fn wake(self: Arc<Self>) {
            self.0.unpark();
        }
    }

    let mut future = pin!(future);
    let waker = Waker::from(Arc::new(Unpark(thread::current())));
    loop {
        match future.as_mut().poll(&mut task::Context::from_waker(&waker)) {
            Poll::Ready(output) => return output,
            Poll::Pending => thread::park(),
        }
    }
}

/// Waits until as many tasks are left: what was aborted is gone after a few turns of the runtime.
pub(crate) async fn until_tasks_are(wanted: usize) {
    let metrics = tokio::runtime::Handle::current().metrics();
    for _ in 0..1000 {
        if metrics.num_alive_tasks() == wanted {
            return;
        }
        tokio::task::yield_now().await;
    }
    panic!("{} tasks are left, {wanted} were there before", metrics.num_alive_tasks());
}

/// The journal as a sequential model: adds an item, or shows all.
pub(crate) struct Spec;

impl Model for Spec {
    type State = Vec<u64>;
    type Op = Option<u64>;
    type Reply = Vec<u64>;

    fn initial() -> Vec<u64> {
        Vec::new()
    }

    fn step(state: &Vec<u64>, add: &Option<u64>) -> (Vec<u64>, Vec<u64>) {
        let mut state = state.clone();
        let Some(item) = add else { return (state.clone(), state) };
        state.push(*item);
        let reply = vec![state.len() as u64];
        (state, reply)
    }
}
