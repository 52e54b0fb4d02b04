//! Checks that reads, writes, pipelines and transactions are linearizable. Clients use all Redis ports over
//! TCP while primaries crash and are partitioned.

use super::peer::Peer;
use super::{dev, port, roles};
use std::sync::Arc;
use tokio::sync::watch;
use tokio::task::JoinSet;
use vsr_actor::linearizability::{
    Call, CallId, Recorder,
    register::{self, Op, Reply},
};
use vsr_test::Prng;

type History = Recorder<(u64, Op), Reply>;

async fn value(peer: &mut Peer) -> Result<Reply, String> {
    match peer.line().await.as_str() {
        "$-1" => Ok(Reply::Missing),
        line if line.starts_with('$') => {
            Ok(Reply::Value(peer.line().await.parse().expect("a number")))
        }
        other => Err(other.to_owned()),
    }
}

/// Reads the reply to `op`. Returns `None` for an error reply, which leaves the outcome unknown.
async fn reply(peer: &mut Peer, op: Op) -> Option<Reply> {
    match op {
        Op::Read => value(peer).await.ok(),
        Op::Swap(new) => {
            for _ in 0..4 {
                peer.line().await;
            }
            if !peer.line().await.starts_with("*3") {
                return None;
            }
            let before = value(peer).await.expect("a value");
            assert_eq!(peer.line().await, "+OK");
            assert_eq!(
                value(peer).await,
                Ok(Reply::Value(new)),
                "a transaction reads its own write"
            );
            Some(before)
        }
        _ => (peer.line().await == "+OK").then_some(Reply::Done),
    }
}

fn request(key: u64, op: Op) -> String {
    match op {
        Op::Read => format!("GET {key}\r\n"),
        Op::Write(new) => format!("SET {key} {new}\r\n"),
        Op::Swap(new) => format!("MULTI\r\nGET {key}\r\nSET {key} {new}\r\nGET {key}\r\nEXEC\r\n"),
        _ => panic!("no client sends {op:?}"),
    }
}

struct Client {
    peer: Peer,
    random: Prng,
    number: u64,
    written: u64,
    history: Arc<History>,
    done: watch::Sender<u64>,
}

impl Client {
    fn next(&mut self) -> (u64, Op) {
        self.written += 1;
        // No two clients ever write the same.
        let new = self.number * 1_000_000 + self.written;
        let op = match self.random.below(10) {
            0..=4 => Op::Read,
            5..=7 => Op::Write(new),
            _ => Op::Swap(new),
        };
        (self.random.below(4), op)
    }

    /// A few requests in one piece: each is called when the piece is sent, and their replies come in order.
    async fn work(mut self, stop: watch::Receiver<bool>) {
        while !*stop.borrow() {
            let requests: Vec<(u64, Op)> =
                (0..self.random.range(1, 6)).map(|_| self.next()).collect();
            let calls: Vec<CallId> =
                requests.iter().map(|&request| self.history.invoke(request)).collect();
            let bytes: String = requests.iter().map(|&(key, op)| request(key, op)).collect();
            self.peer.send(&bytes).await;
            for (&(_, op), call) in requests.iter().zip(calls) {
                if let Some(seen) = reply(&mut self.peer, op).await {
                    self.history.returned(call, seen);
                }
                self.done.send_modify(|done| *done += 1);
            }
        }
    }
}

/// Waits for some hundred requests more.
async fn progress(done: &mut watch::Receiver<u64>) {
    let wanted = *done.borrow_and_update() + 300;
    done.wait_for(|done| *done >= wanted).await.expect("clients at work");
}

/// The history of clients at all front-ends of a group to which bad things happen.
async fn record() -> Arc<History> {
    let dev = dev().await;
    let history = Arc::new(History::new());
    let (stop, stopped) = watch::channel(false);
    let (done, mut done_seen) = watch::channel(0);
    let mut clients = JoinSet::new();
    for number in 0..6 {
        let address = dev.addresses()[number as usize % 3];
        let client = Client {
            peer: Peer::connect(address.port()).await,
            random: Prng::new(number),
            number,
            written: 0,
            history: history.clone(),
            done: done.clone(),
        };
        clients.spawn(client.work(stopped.clone()));
    }
    for _ in 0..2 {
        progress(&mut done_seen).await;
        let (primary, backups) = roles(&dev).await;
        let mut control = Peer::connect(port(&dev, backups[0])).await;
        assert_eq!(control.ask("VSR.PARTITION").await, "+OK");
        progress(&mut done_seen).await;
        assert_eq!(control.ask("VSR.HEAL").await, "+OK");
        progress(&mut done_seen).await;
        let primary = dev.cluster().primary().await.unwrap_or(primary);
        dev.cluster().crash(primary).await.expect("it runs");
        progress(&mut done_seen).await;
        dev.cluster().restart(primary).await.expect("it is down");
    }
    progress(&mut done_seen).await;
    stop.send_replace(true);
    clients.join_all().await;
    dev.shutdown().await.expect("healthy replicas");
    history
}

fn calls(history: Arc<History>) -> Vec<Call<(u64, Op), Reply>> {
    Arc::into_inner(history).expect("the clients are gone").into_calls()
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn reads_and_writes_of_all_ports_are_linearizable_while_primaries_die() {
    let calls = calls(record().await);
    register::check(&calls).unwrap_or_else(|wrong| panic!("{wrong:?}"));
}

/// And what is not confirmed would be found: the check above can fail.
#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_stale_read_at_a_port_that_is_cut_off_is_found_to_be_one() {
    let dev = dev().await;
    let (primary, backups) = roles(&dev).await;
    let mut cut_off = Peer::connect(port(&dev, primary)).await;
    assert_eq!(cut_off.ask("READONLY").await, "+OK");
    let mut others = Peer::connect(port(&dev, backups[0])).await;
    assert_eq!(others.ask("VSR.PARTITION").await, "+OK");
    let history = Arc::new(History::new());
    for (peer, op) in [(&mut others, Op::Write(1)), (&mut cut_off, Op::Read)] {
        let call = history.invoke((0, op));
        peer.send(&request(0, op)).await;
        let seen = reply(peer, op).await.expect("an answer");
        history.returned(call, seen);
    }
    assert_eq!(others.ask("VSR.HEAL").await, "+OK");
    dev.shutdown().await.expect("healthy replicas");
    register::check(&calls(history)).expect_err("a stale read");
}
