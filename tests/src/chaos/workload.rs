//! The clients. Each has one connection and one operation in flight, and switches replicas if it gets no
//! reply.

use super::{
    history::History,
    model::{Act, Key, Kind, Operation},
};
use crate::resp_client::{Connection, Reply};
use std::{
    net::SocketAddr,
    sync::{
        Arc,
        atomic::{AtomicU64, Ordering},
    },
    time::Duration,
};
use tokio::{
    sync::{RwLock, RwLockWriteGuard, watch},
    task::JoinSet,
    time::{sleep, timeout},
};
use vsr_test::Prng;

/// Keys of each kind that are in use at the same time.
const KEYS: u64 = 8;
/// After so many operations, other keys are used: the history of a key stays short enough to be checked, also
/// with unknown outcomes.
const GENERATION_OPS: u64 = 4000;
/// How long a client waits for a reply, or for a connection.
const PATIENCE: Duration = Duration::from_secs(5);
/// How long after a failure it tries elsewhere.
const RETRY_AFTER: Duration = Duration::from_millis(20);
/// Of a thousand operations, reads of keys of an earlier generation.
const OLD_READS_PER_MILLE: u64 = 50;

/// What clients share.
#[derive(Debug)]
pub(super) struct Workload {
    pub(super) history: History,
    pub(super) addresses: Vec<SocketAddr>,
    /// The longest rest between two operations of a client, in microseconds.
    pub(super) rest_max: u64,
    /// Reads are stale on purpose: to see whether that is found.
    pub(super) stale_reads: bool,
    next: AtomicU64,
    /// Each operation holds a read lock.
    running: RwLock<()>,
}

impl Workload {
    pub(super) fn new(addresses: Vec<SocketAddr>, rest_max: u64, stale_reads: bool) -> Self {
        Self {
            history: History::new(),
            addresses,
            rest_max,
            stale_reads,
            next: AtomicU64::new(1),
            running: RwLock::new(()),
        }
    }

    /// Waits for the operations in flight, and holds back new ones until the guard is dropped.
    pub(super) async fn pause(&self) -> RwLockWriteGuard<'_, ()> {
        self.running.write().await
    }

    /// Writes a new key at one replica, and then reads it at another. It repeats each until it is answered.
    pub(super) async fn write_then_read(&self, writer: usize, reader: usize) {
        let key = Key { kind: Kind::Register, number: u64::MAX };
        let write = Act::Write(self.next.fetch_add(1, Ordering::Relaxed));
        for (replica, act) in [(writer, write), (reader, Act::Read)] {
            let attempt = async || {
                self.ask(&mut self.connect(self.addresses[replica]).await?, Operation { key, act })
                    .await
            };
            while matches!(attempt().await, None | Some(Reply::Error(_))) {
                sleep(RETRY_AFTER).await;
            }
        }
    }

    /// Appends to a new key at one replica, until that is refused for lack of space.
    pub(super) async fn append_until_refused_for_space(&self, replica: usize) {
        let key = Key { kind: Kind::Text, number: u64::MAX };
        let attempt = async || {
            let act = Act::Append(self.next.fetch_add(1, Ordering::Relaxed));
            let mut connection = self.connect(self.addresses[replica]).await?;
            self.ask(&mut connection, Operation { key, act }).await
        };

        while !matches!(attempt().await, Some(Reply::Error(text)) if outcome(&text) == ErrorOutcome::NoSpace)
        {
            sleep(RETRY_AFTER).await;
        }
    }

    async fn connect(&self, address: SocketAddr) -> Option<Connection> {
        let mut connection = timeout(PATIENCE, Connection::open(address)).await.ok()?.ok()?;
        if self.stale_reads {
            let readonly = ["READONLY".to_owned()];
            timeout(PATIENCE, connection.ask(&[&readonly])).await.ok()?.ok()?;
        }
        Some(connection)
    }

    /// Sends an operation, and records its outcome. After `None`, the connection must be closed, because a late
    /// reply would be mistaken for that of the next operation.
    async fn ask(&self, connection: &mut Connection, operation: Operation) -> Option<Reply> {
        let commands = operation.commands();
        let commands: Vec<_> = commands.iter().map(Vec::as_slice).collect();
        let ticket = self.history.invoke(operation);
        let reply = timeout(PATIENCE, connection.ask(&commands)).await.ok()?.ok()?.pop()?;
        match &reply {
            Reply::Error(text) => match outcome(text) {
                ErrorOutcome::NotExecuted => self.history.refused(ticket),
                ErrorOutcome::NoSpace if operation.is_write() => {
                    self.history.refused_for_space(ticket)
                }
                ErrorOutcome::Unknown => {}
                // A read needs no space.
                ErrorOutcome::NoSpace | ErrorOutcome::Unexpected => {
                    let message = format!("{operation:?} was answered by {text:?}");
                    self.history.failed_unexpectedly(message);
                }
            },
            reply => self.history.returned(ticket, operation.seen(reply)),
        }
        Some(reply)
    }
}

/// Clients that work until they are told to stop.
pub(super) struct Clients {
    tasks: JoinSet<()>,
    stop: watch::Sender<bool>,
}

impl Clients {
    pub(super) fn start(shared: &Arc<Workload>, count: usize, seed: u64) -> Self {
        let (stop, stopped) = watch::channel(false);
        let mut tasks = JoinSet::new();
        for client in 0..count {
            let random = Prng::new(seed ^ ((client as u64 + 1) << 32));
            tasks.spawn(
                Client { shared: shared.clone(), random, connection: None }.run(stopped.clone()),
            );
        }
        Self { tasks, stop }
    }

    /// Lets each finish what it has under way.
    pub(super) async fn stop(mut self) {
        self.stop.send_replace(true);
        while self.tasks.join_next().await.is_some() {}
    }
}

struct Client {
    shared: Arc<Workload>,
    random: Prng,
    connection: Option<Connection>,
}

impl Client {
    async fn run(mut self, stopped: watch::Receiver<bool>) {
        let shared = self.shared.clone();
        while !*stopped.borrow() {
            let running = shared.running.read().await;
            let operation = self.operation();
            self.carry_out(operation).await;
            drop(running);
            sleep(Duration::from_micros(self.random.below(self.shared.rest_max + 1))).await;
        }
    }

    fn operation(&mut self) -> Operation {
        // Numbers are never used twice: what is read says who wrote it.
        let fresh = self.shared.next.fetch_add(1, Ordering::Relaxed);
        let random = &mut self.random;
        let generation = fresh / GENERATION_OPS;
        let old = generation > 0 && random.chance(OLD_READS_PER_MILLE);
        let generation = if old { random.below(generation) } else { generation };
        let key =
            Key { kind: random.pick(&Kind::ALL), number: generation * KEYS + random.below(KEYS) };
        let act = match key.kind {
            _ if old || random.chance(400) => Act::Read,
            // Now and then a comparison hits: with a value that somebody wrote a moment ago.
            Kind::Register if random.chance(300) => {
                Act::CompareAndSet { old: fresh.saturating_sub(random.range(1, 200)), new: fresh }
            }
            Kind::Register => Act::Write(fresh),
            Kind::Counter | Kind::Pair => Act::Increment,
            Kind::Text => Act::Append(fresh),
        };
        Operation { key, act }
    }

    async fn carry_out(&mut self, operation: Operation) {
        let Some(mut connection) = self.connected().await else { return sleep(RETRY_AFTER).await };
        if self.shared.ask(&mut connection, operation).await.is_some() {
            self.connection = Some(connection);
        }
    }

    async fn connected(&mut self) -> Option<Connection> {
        // Sometimes elsewhere without need: every replica is asked.
        if let Some(connection) = self.connection.take().filter(|_| !self.random.chance(10)) {
            return Some(connection);
        }
        self.shared.connect(self.random.pick(&self.shared.addresses)).await
    }
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum ErrorOutcome {
    NotExecuted,
    /// It was not executed, which is right only while disks are short of space.
    NoSpace,
    Unknown,
    Unexpected,
}

/// What an error says of what became of the operation.
fn outcome(text: &str) -> ErrorOutcome {
    let starts = |words: &[&str]| words.iter().any(|word| text.starts_with(word));
    if starts(&["CLUSTERDOWN ", "TRYAGAIN ", "LOADING "]) || text.ends_with("it was not executed") {
        ErrorOutcome::NotExecuted
    } else if starts(&["NOSPACE "]) {
        ErrorOutcome::NoSpace
    } else if starts(&["ERR UNKNOWNOUTCOME "]) {
        ErrorOutcome::Unknown
    } else {
        ErrorOutcome::Unexpected
    }
}

/// Reads keys, at one replica; nothing where that replica does not answer.
pub(super) async fn read_all(
    shared: &Workload,
    address: SocketAddr,
    keys: impl IntoIterator<Item = Key>,
) -> Result<Vec<(Key, Reply)>, String> {
    let message = |error: std::io::Error| format!("the final reads at {address}: {error}");
    let mut connection = Connection::open(address).await.map_err(message)?;
    let mut all = Vec::new();
    for key in keys {
        let operation = Operation { key, act: Act::Read };
        let commands = operation.commands();
        let commands: Vec<_> = commands.iter().map(Vec::as_slice).collect();
        let ticket = shared.history.invoke(operation);
        let replies = timeout(PATIENCE, connection.ask(&commands)).await;
        let replies = replies
            .map_err(|_| format!("{address} does not answer final reads"))?
            .map_err(message)?;
        match replies.into_iter().last() {
            Some(Reply::Error(text)) => {
                return Err(format!("a final read of {key:?} at {address}: {text}"));
            }
            Some(reply) => {
                shared.history.returned(ticket, operation.seen(&reply));
                all.push((key, reply));
            }
            None => return Err("no reply".to_owned()),
        }
    }
    Ok(all)
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::chaos::{front, verify::Verdict};
    use tokio::net::TcpListener;

    #[test]
    fn errors_say_what_became_of_the_operation() {
        let message = "CLUSTERDOWN no primary within 1s: a quorum of replicas cannot be reached";
        assert_eq!(outcome(message), ErrorOutcome::NotExecuted);
        assert_eq!(outcome("ERR UNKNOWNOUTCOME no reply within 1s"), ErrorOutcome::Unknown);
        assert_eq!(outcome("NOSPACE overloaded"), ErrorOutcome::NoSpace);
        assert_eq!(outcome("WRONGTYPE no"), ErrorOutcome::Unexpected);
    }

    #[tokio::test]
    async fn an_unexpected_error_fails_the_run_but_acknowledges_no_write() {
        let listener = TcpListener::bind("127.0.0.1:0").await.expect("a free port");
        let address = listener.local_addr().expect("it is bound");
        tokio::spawn(front::serve_commands(listener, |_| async { Err("ERR broken".to_owned()) }));

        let workload = Workload::new(vec![address], 0, false);
        let mut connection = workload.connect(address).await.expect("a listener");
        let append = Operation { key: Key { kind: Kind::Text, number: 0 }, act: Act::Append(1) };
        workload.ask(&mut connection, append).await;
        assert_eq!(workload.history.acknowledged(), 0);

        let mut problems = Vec::new();
        Verdict::of(workload.history, Ok(None), &mut problems);
        assert_eq!(problems, [format!("{append:?} was answered by \"ERR broken\"")]);
    }
}
