//! Chapter 2: calls and errors.
use std::time::Duration;
use vsr_actor::{Verdict, actors::prelude::*};

#[derive(Default, Serialize, Deserialize)]
struct Account {
    cents: u64,
}

#[derive(Serialize, Deserialize)]
enum Message {
    Deposit(u64),
    Withdraw(u64),
    Close,
}

impl Actor for Account {
    const NAME: &str = "account";
    type Message = Message;
    type Reply = Result<u64, String>;

    fn handle_commit(&mut self, cx: &mut ActorContext<Self>, message: Message) -> Self::Reply {
        match message {
            Message::Deposit(cents) => {
                self.cents = self.cents.checked_add(cents).expect("too much money")
            }
            Message::Withdraw(cents) => {
                self.cents = self.cents.checked_sub(cents).ok_or("not enough money")?
            }
            Message::Close => cx.delete(),
        }
        Ok(self.cents)
    }
}

#[tokio::main]
async fn main() -> Result<(), Box<dyn std::error::Error>> {
    let cluster = Cluster::in_process(3, Actors::<Account>::default).await?;
    let bank = ActorSystem::new(cluster.client());
    let ada = bank.actor::<Account>("ada");
    ada.request(Message::Deposit(500)).await??;
    println!("{:?}", ada.request(Message::Withdraw(900)).await?);
    println!("{}", ada.request(Message::Deposit(u64::MAX)).await.unwrap_err());

    let network_is_down = cluster.rule(|_from, _to, _message| Verdict::Drop);
    let hasty = bank.with_deadline(Duration::from_millis(50)).actor::<Account>("ada");
    let error =
        hasty.with_idempotency_key("invoice 17").request(Message::Withdraw(30)).await.unwrap_err();
    println!("the outcome is {:?}", error.outcome());
    drop(network_is_down);

    for _ in 0..2 {
        let left = ada.with_idempotency_key("invoice 17").request(Message::Withdraw(30)).await??;
        println!("ada has {left} after invoice 17");
    }

    bank.actor::<Account>("bob").request(Message::Deposit(1)).await??;
    println!("ada has {}", ada.state().await?.0.cents);
    ada.request(Message::Close).await??;
    println!("{:?} is left", bank.list::<Account>(None).await?);
    Ok(cluster.shutdown().await?)
}
