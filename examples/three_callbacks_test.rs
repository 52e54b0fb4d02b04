//! Runs the `send_vsr` and `send_reply` of `three_callbacks.rs` through a crash and a partition.

#[path = "three_callbacks.rs"]
#[expect(dead_code, reason = "only its server is used here")]
mod three_callbacks;

use std::{
    sync::{Arc, Mutex},
    time::Duration,
};
use three_callbacks::{Counter, Total};
use tokio::{sync::mpsc, time::sleep};
use vsr_replica::{Handle, MemoryStorage, Message, ReplicaBuilder, ReplicaId, ReplyTo};

const IDS: [ReplicaId; 3] = [ReplicaId(0), ReplicaId(1), ReplicaId(2)];

/// The receiving end of the network, where a test loses messages.
#[derive(Default)]
struct Switch {
    replicas: [Option<Handle<Counter>>; 3],
    cut_off: Option<ReplicaId>,
}

impl Switch {
    fn deliver(&self, to: ReplicaId, message: Message) {
        let is_cut = self.cut_off.is_some_and(|id| id == to || id == message.from);
        if let Some(replica) = self.replicas[to.0 as usize].as_ref().filter(|_| !is_cut) {
            replica.deliver(message);
        }
    }
}

struct Group {
    switch: Arc<Mutex<Switch>>,
    peers: Vec<mpsc::Sender<Vec<u8>>>,
    /// Each survives the crash of its replica.
    logs: [MemoryStorage; 3],
    answers: mpsc::UnboundedSender<(String, Total)>,
    answered: mpsc::UnboundedReceiver<(String, Total)>,
}

impl Group {
    async fn new() -> Self {
        let switch = Arc::<Mutex<Switch>>::default();
        let peers = IDS.map(|id| {
            let (peer, mut inbox) = mpsc::channel::<Vec<u8>>(1024);
            let switch = switch.clone();
            tokio::spawn(async move {
                while let Some(bytes) = inbox.recv().await {
                    switch.lock().unwrap().deliver(id, Message::decode(bytes.into()).unwrap());
                }
            });
            peer
        });

        let (answers, answered) = mpsc::unbounded_channel();
        let group =
            Self { switch, peers: peers.into(), logs: Default::default(), answers, answered };
        for id in IDS {
            group.start(id).await;
        }
        group
    }

    async fn start(&self, id: ReplicaId) {
        let index = id.0 as usize;
        let counter =
            Counter { total: 0, peers: self.peers.clone(), answers: self.answers.clone() };
        let builder = ReplicaBuilder::server(id, IDS, counter).storage(self.logs[index].clone());
        let replica = builder.start().await.unwrap();
        self.switch.lock().unwrap().replicas[index] = Some(replica);
    }

    /// Dropping the last handle aborts a replica.
    fn crash(&self, id: ReplicaId) {
        self.switch.lock().unwrap().replicas[id.0 as usize] = None;
    }

    fn cut_off(&self, id: Option<ReplicaId>) {
        self.switch.lock().unwrap().cut_off = id;
    }

    fn replica(&self, id: ReplicaId) -> Handle<Counter> {
        self.switch.lock().unwrap().replicas[id.0 as usize].clone().unwrap()
    }

    fn submit(&self, at: ReplicaId, name: &'static str, add: i64) {
        self.replica(at).try_submit_to(add, ReplyTo::Custom(name.into())).unwrap();
    }

    async fn expect(&mut self, name: &str, total: i64) {
        assert_eq!(self.answered.recv().await, Some((name.into(), Ok(total))));
    }
}

#[tokio::test(start_paused = true)]
async fn each_request_is_answered_once_through_a_crash_and_a_partition() {
    let mut group = Group::new().await;
    group.submit(IDS[2], "ada", 1);
    group.expect("ada", 1).await;

    assert!(group.replica(IDS[0]).status().protocol.is_primary);
    group.crash(IDS[0]);
    group.submit(IDS[2], "bob", 10);
    group.expect("bob", 11).await;
    group.start(IDS[0]).await;

    // The request at the primary that is cut off must wait until the network is whole again.
    assert!(group.replica(IDS[1]).status().protocol.is_primary);
    group.cut_off(Some(IDS[1]));
    group.submit(IDS[1], "eve", 100);
    group.submit(IDS[0], "max", 1000);
    group.expect("max", 1011).await;
    group.cut_off(None);
    group.expect("eve", 1111).await;

    sleep(Duration::from_secs(60)).await;
    assert!(group.answered.is_empty());
    for id in IDS {
        let total = group.replica(id).client().read_stale(|counter| counter.total).await;
        assert_eq!(total.unwrap().value, 1111, "{id}");
    }
}
