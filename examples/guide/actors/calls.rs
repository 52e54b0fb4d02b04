//! Chapter 2: calls and errors.
use std::time::Duration;
use vsr_server::{prelude::*, vsr_actor::Verdict};

#[derive(Default, Serialize, Deserialize)]
struct Account {
    cents: u64,
}

#[actor(name = "account")]
impl Account {
    #[message]
    fn deposit(&mut self, cents: u64) {
        self.cents = self.cents.checked_add(cents).expect("too much money");
    }

    #[transaction]
    fn withdraw(&mut self, cents: u64) -> Result<u64, String> {
        self.cents = self.cents.checked_sub(cents).ok_or("not enough money")?;
        Ok(self.cents)
    }

    #[message]
    fn close(&mut self, cx: &mut ActorContext<Self>) {
        cx.delete();
    }
}

#[tokio::main]
async fn main() -> Result<(), Box<dyn std::error::Error>> {
    let cluster = Cluster::in_process(3, Actors::<Account>::default).await?;
    let bank = ActorSystem::new(cluster.client());
    let ada = bank.actor::<Account>("ada");
    ada.invoke(Deposit { cents: 500 }).await?;
    println!("{:?}", ada.invoke(Withdraw { cents: 900 }).await?);
    println!("{}", ada.invoke(Deposit { cents: u64::MAX }).await.unwrap_err());

    let network_is_down = cluster.rule(|_from, _to, _message| Verdict::Drop);
    let hasty = bank.with_deadline(Duration::from_millis(50)).actor::<Account>("ada");
    let error =
        hasty.with_idempotency_key("invoice 17").invoke(Withdraw { cents: 30 }).await.unwrap_err();
    println!("the outcome is {:?}", error.outcome());
    drop(network_is_down);

    for _ in 0..2 {
        let left = ada.with_idempotency_key("invoice 17").invoke(Withdraw { cents: 30 }).await??;
        println!("ada has {left} after invoice 17");
    }

    bank.actor::<Account>("bob").invoke(Deposit { cents: 1 }).await?;
    println!("ada has {}", ada.state().await?.0.cents);
    ada.invoke(Close).await?;
    println!("{:?} is left", bank.list::<Account>(None).await?);
    Ok(cluster.shutdown().await?)
}
