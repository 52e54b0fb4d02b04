//! A counter with all three callbacks. It needs only `vsr-replica`, and its channels stand in for sockets.
//!
//! Run it with `cargo run -p vsr-examples --example three_callbacks`.
use tokio::sync::mpsc::{self, Sender, UnboundedSender};
use vsr_replica::{
    Message, ReplicaBuilder, ReplicaId, Replies, ReplyTo, RequestError, Transport, prelude::*,
};

pub(crate) type Total = Result<i64, RequestError>;

pub(crate) struct Counter {
    pub(crate) total: i64,
    /// One channel to each replica, ordered by id.
    pub(crate) peers: Vec<Sender<Vec<u8>>>,
    pub(crate) answers: UnboundedSender<(String, Total)>,
}

impl Snapshot for Counter {
    delegate_snapshot!(total); // only this field is replicated
}

impl StateMachine for Counter {
    type Operation = i64;
    type Reply = i64;

    fn handle_commit(&mut self, _: &Commit, add: i64) -> i64 {
        self.total = self.total.saturating_add(add);
        self.total
    }
}

impl VsrServer for Counter {
    fn send_vsr(&mut self, to: ReplicaId, message: Message, _: &mut dyn Transport) {
        // This must not block. If the channel is full, the protocol sends the message again.
        _ = self.peers[to.0 as usize].try_send(message.encode().into());
    }

    fn send_reply(&mut self, to: ReplyTo<i64>, total: Total, default: &mut dyn Replies<i64>) {
        match to {
            ReplyTo::Custom(name) => {
                _ = self.answers.send((String::from_utf8_lossy(&name).into(), total));
            }
            caller => default.send_reply(caller, total), // the caller of a `Client`
        }
    }
}

#[tokio::main]
async fn main() -> Result<(), Box<dyn std::error::Error>> {
    let ids = [0, 1, 2].map(ReplicaId);
    let (peers, inboxes): (Vec<_>, Vec<_>) = ids.iter().map(|_| mpsc::channel(1024)).unzip();
    let (answers, mut answered) = mpsc::unbounded_channel();

    let mut replicas = Vec::new();
    for (id, mut inbox) in ids.into_iter().zip(inboxes) {
        let counter = Counter { total: 0, peers: peers.clone(), answers: answers.clone() };
        // `server` connects the methods of `VsrServer`, which `new` does not.
        let replica = ReplicaBuilder::server(id, ids, counter).start().await?;
        replicas.push(replica.clone());

        tokio::spawn(async move {
            while let Some(bytes) = inbox.recv().await {
                _ = Message::decode(bytes.into()).map(|message| replica.deliver(message));
            }
        });
    }

    replicas[1].try_submit_to(5, ReplyTo::Custom("ada".into()))?;
    let (name, total) = answered.recv().await.ok_or("all replicas have stopped")?;
    println!("{name} gets {}", total?);
    Ok(())
}
