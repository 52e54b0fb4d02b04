//! One durable actor per account: `cargo run -p vsr-examples --example accounts`.
use vsr_server::prelude::*;

#[derive(Default, Serialize, Deserialize)]
struct Account {
    cents: u64,
}

#[actor(name = "account")]
impl Account {
    #[message]
    fn open(&mut self) {} // its first message creates an actor

    #[transaction]
    fn deposit(&mut self, cents: u64) -> Result<(), String> {
        self.cents = self.cents.checked_add(cents).ok_or("too much money")?;
        Ok(())
    }

    #[transaction]
    fn pay(&mut self, tx: &mut Transaction<Self>, to: String, cents: u64) -> Result<u64, String> {
        if to == tx.key() || !tx.exists::<Account>(&to) {
            return Err("the payee must be another open account".into());
        }

        self.cents = self.cents.checked_sub(cents).ok_or("not enough money")?;
        tx.invoke(to, Deposit { cents })?; // both accounts change, or neither does
        Ok(self.cents)
    }
}

#[tokio::main]
async fn main() -> Result<(), Box<dyn std::error::Error>> {
    let cluster = Cluster::in_process(3, Actors::<Account>::default).await?;
    let bank = ActorSystem::new(cluster.client());

    let [ada, bob] = ["ada", "bob"].map(|key| bank.actor::<Account>(key));
    bob.invoke(Open).await?;
    ada.invoke(Deposit { cents: 50 }).await??;
    cluster.crash(cluster.primary().await?).await?; // fail over

    let balance = ada.invoke(Pay { to: "bob".into(), cents: 20 }).await??;
    let (bob, _position) = bob.state().await?;
    println!("ada has {balance}");
    println!("bob has {}", bob.cents);

    Ok(cluster.shutdown().await?)
}
