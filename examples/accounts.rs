//! One durable actor per account: `cargo run -p vsr-examples --example accounts`.
use vsr_actor::actors::prelude::*;

#[derive(Default, Serialize, Deserialize)]
struct Account {
    cents: u64,
}

#[derive(Serialize, Deserialize)]
enum Message {
    Deposit(u64),
    Pay { to: String, cents: u64 },
}

impl Actor for Account {
    const NAME: &str = "account";
    type Message = Message;
    type Reply = Option<u64>;

    fn handle_commit(&mut self, cx: &mut ActorContext<Self>, message: Message) -> Option<u64> {
        match message {
            Message::Deposit(cents) => self.cents += cents,
            Message::Pay { to, cents } => {
                self.cents = self.cents.checked_sub(cents)?;
                cx.send::<Account>(to, Message::Deposit(cents)); // exactly once, committed with the debit
            }
        }
        Some(self.cents)
    }
}

#[tokio::main]
async fn main() -> Result<(), Box<dyn std::error::Error>> {
    let cluster = Cluster::in_process(3, Actors::<Account>::default).await?;
    let bank = ActorSystem::new(cluster.client());

    let ada = bank.actor::<Account>("ada"); // created by its first message
    ada.request(Message::Deposit(50)).await?;
    cluster.crash(cluster.primary().await?).await?; // fail over

    let balance = ada.request(Message::Pay { to: "bob".into(), cents: 20 }).await?;
    let (bob, _position) = bank.actor::<Account>("bob").state().await?;
    println!("ada has {balance:?}");
    println!("bob has {}", bob.cents);

    Ok(cluster.shutdown().await?)
}
