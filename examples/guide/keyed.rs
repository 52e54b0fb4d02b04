//! Chapter 12 of the guide: one actor per account.
use std::time::Duration;
use vsr_actor::actors::prelude::*;

#[derive(Debug, Default, Serialize, Deserialize)]
struct Account {
    cents: u64,
}

#[derive(Serialize, Deserialize)]
enum Message {
    Deposit(u64),
    Pay(Payment),
    Schedule { name: String, after: Duration, payment: Payment },
    Cancel { name: String },
    Close { heir: String },
}

#[derive(Serialize, Deserialize)]
struct Payment {
    to: String,
    cents: u64,
}

impl Actor for Account {
    const NAME: &str = "account";
    type Message = Message;
    type Reply = Result<u64, String>;

    fn handle_commit(&mut self, cx: &mut ActorContext<Self>, message: Message) -> Self::Reply {
        match message {
            Message::Deposit(cents) => self.cents = self.cents.checked_add(cents).expect("too much money"),
            Message::Pay(Payment { to, cents }) => {
                self.cents = self.cents.checked_sub(cents).ok_or("not enough money")?;
                cx.send::<Account>(to, Message::Deposit(cents));
            }
            Message::Schedule { name, after, payment } => cx.set_timer(name, after, Message::Pay(payment)),
            Message::Cancel { name } => cx.cancel_timer(name),
            Message::Close { heir } => {
                cx.send::<Account>(heir, Message::Deposit(self.cents));
                cx.delete();
            }
        }
        Ok(self.cents)
    }
}

#[tokio::main]
async fn main() -> Result<(), Box<dyn std::error::Error>> {
    let cluster = Cluster::in_process(3, Actors::<Account>::default).await?;
    let bank = ActorSystem::new(cluster.client());
    let (ada, bob) = (bank.actor::<Account>("ada"), bank.actor::<Account>("bob"));
    let to_bob = |cents| Payment { to: "bob".into(), cents };
    ada.request(Message::Deposit(500)).await??;
    println!("ada has {} after paying", ada.request(Message::Pay(to_bob(20))).await??);

    for _ in 0..2 {
        let reply = ada.with_idempotency_key("invoice 17").request(Message::Pay(to_bob(30))).await??;
        println!("ada has {reply} after invoice 17");
    }

    let after = Duration::from_secs(1);
    ada.request(Message::Schedule { name: "rent".into(), after, payment: to_bob(100) }).await??;
    cluster.crash(cluster.primary().await?).await?;
    tokio::time::sleep(2 * after).await;
    println!("bob has {} after the rent", bob.state().await?.0.cents);

    println!("{}", bob.request(Message::Deposit(u64::MAX)).await.unwrap_err());
    ada.request(Message::Close { heir: "bob".into() }).await??;
    println!("{:?} is left, with {}", bank.list::<Account>(None).await?, bob.state().await?.0.cents);
    Ok(cluster.shutdown().await?)
}
