//! Chapter 13 of the guide: effects and events.
use vsr_actor::actors::prelude::*;

#[derive(Default, Serialize, Deserialize)]
struct Account {
    cents: u64,
}

#[derive(Serialize, Deserialize)]
enum Message {
    Deposit(u64),
    Withdraw { iban: String, cents: u64 },
}

impl Actor for Account {
    const NAME: &str = "account";
    type Message = Message;
    type Reply = Result<(), String>;

    fn handle_commit(&mut self, cx: &mut ActorContext<Self>, message: Message) -> Self::Reply {
        match message {
            Message::Deposit(cents) => self.cents += cents,
            Message::Withdraw { iban, cents } => {
                self.cents = self.cents.checked_sub(cents).ok_or("not enough money")?;
                cx.effect(Payout { iban, cents });
            }
        }
        cx.publish(Balance(self.cents));
        Ok(())
    }
}

#[derive(Serialize, Deserialize)]
struct Payout {
    iban: String,
    cents: u64,
}

impl Effect for Payout {
    const NAME: &str = "payout";
    type Actor = Account;
    /// Whether the other bank has accepted the money.
    type Output = bool;

    fn into_message(self, result: Result<bool, GaveUp>) -> Option<Message> {
        (result == Ok(false)).then_some(Message::Deposit(self.cents))
    }
}

/// Stands in for an HTTP call, which would send `attempt.key` in the header `Idempotency-Key`.
async fn pay_out(payout: Payout, attempt: Attempt) -> Result<bool, EffectError> {
    println!("attempt {} to pay {} to {}", attempt.number, payout.cents, payout.iban);
    if attempt.number == 1 {
        return Err("connection reset".into());
    }
    Ok(payout.iban != "closed")
}

#[derive(Serialize, Deserialize)]
struct Balance(u64);

impl Publish for Account {
    type Event = Balance;
}

#[tokio::main]
async fn main() -> Result<(), Box<dyn std::error::Error>> {
    let cluster = Cluster::in_process(3, Actors::<Account>::default).await?;
    tokio::spawn(Effects::new().on(pay_out).run_in(&cluster));
    let ada = ActorSystem::new(cluster.client()).actor::<Account>("ada");

    let (_account, position) = ada.state().await?;
    ada.request(Message::Deposit(500)).await??;
    ada.request(Message::Withdraw { iban: "closed".into(), cents: 200 }).await??;

    let (mut watch, mut balances) = (ada.watch(position), Vec::new());
    while balances.len() < 3 {
        match watch.next().await.ok_or("the watch has ended")?? {
            Watched::Event { event: Balance(cents), .. } => balances.push(cents),
            Watched::Progress(_) => {}
            Watched::Reset => return Err("events were missed: read the state again".into()),
        }
    }
    println!("the balances were {balances:?}");
    Ok(cluster.shutdown().await?)
}
