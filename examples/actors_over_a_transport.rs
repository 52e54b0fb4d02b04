//! Durable actors with a custom `send_vsr` and `send_reply`. Channels stand in for sockets.
//!
//! Run it with `cargo run -p vsr-examples --example actors_over_a_transport`.
use bytes::Bytes;
use std::{error::Error, path::Path};
use tokio::sync::mpsc;
use vsr_actor::{
    Handle, Message, ReplicaBuilder, ReplicaId, Replies, ReplyTo, RequestError, Transport,
    actors::{ActorError, ActorOperation, ActorReply, prelude::*},
};

#[derive(Default, Serialize, Deserialize)]
struct Account {
    cents: u64,
}

impl Actor for Account {
    const NAME: &str = "account";
    type Message = u64;
    type Reply = u64;

    fn handle_commit(&mut self, _cx: &mut ActorContext<Self>, deposit: u64) -> u64 {
        self.cents = self.cents.checked_add(deposit).expect("the balance fits");
        self.cents
    }
}

/// Carries the protocol's messages to the other replicas.
struct Wires(Vec<mpsc::Sender<Bytes>>);

impl Transport for Wires {
    fn send_vsr(&mut self, to: ReplicaId, message: Message) {
        // This must not block. The protocol resends what a full channel drops.
        _ = self.0[to.0 as usize].try_send(message.encode());
    }
}

/// Answers each client with a line of text.
struct Lines(mpsc::UnboundedSender<String>);

type Reply = ActorReply<Account, 0>;

impl Replies<Reply> for Lines {
    fn send_reply(&mut self, to: ReplyTo<Reply>, reply: Result<Reply, RequestError>) {
        // The replies for an `ActorSystem` and for effects pass through here too.
        let ReplyTo::Custom(tag) = to else { return to.send(reply) };

        let request_id = String::from_utf8_lossy(&tag);
        let line = match reply.map_err(ActorError::from).and_then(Reply::into_result::<Account>) {
            Ok(cents) => format!("{request_id}: {cents} cents"),
            Err(error) => format!("{request_id}: {:?}: {error}", error.outcome()),
        };
        _ = self.0.send(line);
    }
}

struct Bank {
    replicas: Vec<Handle<Actors<Account>>>,
    lines: mpsc::UnboundedReceiver<String>,
}

impl Bank {
    async fn start(directory: &Path) -> Result<Self, Box<dyn Error>> {
        let ids = [0, 1, 2].map(ReplicaId);
        let (wires, inboxes): (Vec<_>, Vec<_>) = ids.iter().map(|_| mpsc::channel(1024)).unzip();
        let (line_sender, lines) = mpsc::unbounded_channel();

        let mut replicas = Vec::new();
        for (id, inbox) in ids.into_iter().zip(inboxes) {
            let replica = ReplicaBuilder::new(id, ids, Actors::default())
                .data_dir(directory.join(id.0.to_string()))
                .transport(Wires(wires.clone()))
                .replies(Lines(line_sender.clone()))
                .start()
                .await?;
            tokio::spawn(receive(inbox, replica.clone()));
            replicas.push(replica);
        }
        Ok(Self { replicas, lines })
    }

    async fn deposit(&mut self, request_id: &str, cents: u64) -> Result<String, Box<dyn Error>> {
        // Any replica accepts a call: a backup forwards it to the primary.
        let replica = &self.replicas[0];

        // With its id as the idempotency key, a request that is sent again counts once.
        let call = ActorOperation::call::<Account>(replica, "ada", &cents, Some(request_id))?;
        let tag = ReplyTo::Custom(request_id.to_owned().into());

        replica.try_submit_to(call, tag)?;
        Ok(self.lines.recv().await.ok_or("all replicas have stopped")?)
    }

    async fn stop(self) -> Result<(), Box<dyn Error>> {
        for replica in self.replicas {
            replica.shutdown().await?;
        }
        Ok(())
    }
}

async fn receive(mut inbox: mpsc::Receiver<Bytes>, replica: Handle<Actors<Account>>) {
    while let Some(bytes) = inbox.recv().await {
        if let Ok(message) = Message::decode(bytes) {
            replica.deliver(message);
        }
    }
}

#[tokio::main]
async fn main() -> Result<(), Box<dyn Error>> {
    let directory = tempfile::tempdir()?;

    let mut bank = Bank::start(directory.path()).await?;
    assert_eq!(bank.deposit("first", 5).await?, "first: 5 cents");

    // Two of three replicas are enough.
    bank.replicas.remove(0).shutdown().await?;
    assert_eq!(bank.deposit("second", 7).await?, "second: 12 cents");
    bank.stop().await?;

    // The balance and the replies are on disk.
    let mut bank = Bank::start(directory.path()).await?;
    assert_eq!(bank.deposit("first", 5).await?, "first: 5 cents");
    assert_eq!(bank.deposit("third", 1).await?, "third: 13 cents");

    let refusal = bank.deposit("third", 2).await?;
    assert!(refusal.starts_with("third: NotExecuted"), "{refusal}");
    println!("{refusal}");
    bank.stop().await
}
