//! A backend with a local store instead of a group, and a server in front of it.

use super::{super::*, peer::Peer};
use crate::store::{Meter, Moment, Operation, Reply, Store};
use std::pin::Pin;
use std::sync::Mutex;
use std::sync::atomic::{AtomicUsize, Ordering};
use tokio::sync::{Notify, Semaphore};
use tokio::task::JoinHandle;
use vsr_actor::{RequestError, RequestId};

/// Executes at once, but for keys whose names say otherwise: `held` is answered when the test releases it,
/// `refused`, `overloaded` and `unknown` fail, and a transaction that watches `contended` is aborted.
#[derive(Clone)]
pub(super) struct Fake {
    store: Arc<Mutex<Store>>,
    pub(super) meter: Meter,
    orders: Arc<Mutex<Vec<Control>>>,
    executed: Arc<AtomicUsize>,
    progress: Arc<Notify>,
    held: Arc<Semaphore>,
    released: Arc<Semaphore>,
    reads: Arc<Mutex<Vec<Freshness>>>,
    pub(super) dev: bool,
    /// Whether the group serves no reads.
    pub(super) refuses_looks: bool,
    pub(super) state: &'static str,
    /// The time of the log.
    pub(super) milliseconds: u64,
    /// How far that is ahead of the time of day.
    pub(super) ahead: i64,
}

impl Default for Fake {
    fn default() -> Self {
        let meter = Meter::default();
        Self {
            store: Arc::new(Mutex::new(Store::with_meter(meter.clone()))),
            meter,
            orders: Arc::default(),
            executed: Arc::default(),
            progress: Arc::default(),
            held: Arc::new(Semaphore::new(0)),
            released: Arc::new(Semaphore::new(0)),
            reads: Arc::default(),
            dev: true,
            refuses_looks: false,
            state: "normal",
            milliseconds: 0,
            ahead: 0,
        }
    }
}

impl Fake {
    /// Waits until a request of `held` is there, and answers it.
    pub(super) async fn release(&self) {
        self.wait_until_held().await;
        self.released.add_permits(1);
    }

    pub(super) async fn wait_until_held(&self) {
        drop(self.held.acquire().await.expect("never closed"));
    }

    pub(super) fn orders(&self) -> Vec<Control> {
        self.orders.lock().expect("no panic").clone()
    }

    /// What was looked up beside the log.
    pub(super) fn reads(&self) -> Vec<Freshness> {
        self.reads.lock().expect("no panic").clone()
    }

    /// How many operations were executed, without those that are held.
    pub(super) fn executed(&self) -> usize {
        self.executed.load(Ordering::SeqCst)
    }

    pub(super) async fn wait_until_executed(&self, count: usize) {
        loop {
            let progress = self.progress.notified();
            if self.executed() >= count {
                return;
            }
            progress.await;
        }
    }
}

impl Backend for Fake {
    type Ticket = Pin<Box<dyn Future<Output = Result<Reply, RequestError>> + Send>>;

    async fn submit(&self, operation: Operation) -> Result<Self::Ticket, RequestError> {
        let waited = Duration::from_secs(1);
        if let Operation::Transaction { watched, .. } = &operation
            && watched.iter().any(|(key, _)| key == "contended")
        {
            return Ok(Box::pin(async { Ok(Reply::Aborted) }));
        }
        let key = match &operation {
            Operation::Get { key } | Operation::Add { key, .. } => key.clone(),
            _ => "".into(),
        };
        match &key[..] {
            b"held" => {
                self.held.add_permits(1);
                let released = self.released.clone();
                return Ok(Box::pin(async move {
                    released.acquire().await.expect("never closed").forget();
                    Ok(Reply::Nil)
                }));
            }
            b"refused" => return Err(RequestError::NoPrimary { waited, hint: None }),
            b"overloaded" => return Err(RequestError::Overloaded { waited }),
            b"unknown" => {
                return Ok(Box::pin(async move {
                    Err(RequestError::Deadline { waited, request: RequestId::default() })
                }));
            }
            _ => {}
        }
        let op = self.executed() as u64 + 1;
        let moment = Moment { timestamp: self.milliseconds * 1_000_000, op };
        let reply = self.store.lock().expect("no panic").apply(moment, &operation);
        self.executed.fetch_add(1, Ordering::SeqCst);
        self.progress.notify_one();
        Ok(Box::pin(async move { Ok(reply) }))
    }

    fn read<T: Send + 'static>(
        &self,
        freshness: Freshness,
        read: impl Fn(&Store) -> T + Send + Sync + 'static,
    ) -> impl Future<Output = Result<T, RequestError>> + Send + 'static {
        self.reads.lock().expect("no panic").push(freshness);
        let (store, refuses) = (self.store.clone(), self.refuses_looks);
        async move {
            if refuses {
                return Err(RequestError::NoPrimary { waited: Duration::from_secs(1), hint: None });
            }
            Ok(read(&store.lock().expect("no panic")))
        }
    }

    async fn time_ahead(&self, _sure: bool) -> Result<i64, RequestError> {
        Ok(self.ahead)
    }

    fn replica(&self) -> u64 {
        0
    }

    fn replicas(&self) -> Vec<ReplicaLine> {
        let state = self.state.to_owned();
        let progress = Some(Progress { op: 3, commit: 2, applied: 1 });
        vec![ReplicaLine { id: 0, state, view: 7, is_primary: true, progress }]
    }

    fn is_dev(&self) -> bool {
        self.dev
    }

    async fn control(&self, order: Control) -> Result<(), String> {
        if let Control::Crash(id) = order
            && id > 0
        {
            return Err(format!("there is no replica {id}"));
        }
        self.orders.lock().expect("no panic").push(order);
        Ok(())
    }
}

pub(super) struct Server {
    address: SocketAddr,
    stop: watch::Sender<bool>,
    task: JoinHandle<io::Result<()>>,
}

pub(super) async fn start(fake: &Fake) -> Server {
    start_with(fake, Settings::default()).await
}

pub(super) async fn start_with(fake: &Fake, settings: Settings) -> Server {
    start_for(fake, settings, Access::default()).await
}

pub(super) async fn start_for(fake: &Fake, settings: Settings, access: Access) -> Server {
    // A paused clock jumps to the next timer whenever a test waits for a socket.
    start_within(fake, settings, access, Bounds { auth_timeout: None, ..Bounds::default() }).await
}

pub(super) async fn start_within(
    fake: &Fake,
    settings: Settings,
    access: Access,
    bounds: Bounds,
) -> Server {
    let listener = TcpListener::bind("127.0.0.1:0").await.expect("a free port");
    let address = listener.local_addr().expect("a bound socket");
    let (stop, stopped) = watch::channel(false);
    let (fake, sender) = (fake.clone(), stop.clone());
    let task = tokio::spawn(async move {
        // The server stops when the last sender is dropped, and tests may drop their `Server` early.
        let _sender = sender;
        serve_within(listener, fake, settings, access, bounds, stopped).await
    });
    Server { address, stop, task }
}

impl Server {
    pub(super) fn address(&self) -> SocketAddr {
        self.address
    }

    pub(super) async fn connect(&self) -> Peer {
        Peer::connect(self.address.port()).await
    }

    pub(super) fn order_to_stop(&self) {
        self.stop.send_replace(true);
    }

    pub(super) async fn ended(self) {
        self.task.await.expect("no panic").expect("no error");
    }
}
