//! Chapter 3: timers, effects and events.
#![expect(unreachable_pub, reason = "the reader types `pub`, and gets no such warning")]
mod account;
mod mail;

use account::{Account, Balance, Bank, Deposit, Pay, Plan, Transfer, Withdraw};
use std::time::Duration;
use vsr_server::prelude::*;

#[tokio::main]
async fn main() -> Result<(), Box<dyn std::error::Error>> {
    let cluster = Cluster::in_process(3, Bank::default).await?;
    tokio::spawn(Effects::new().on(mail::send).run_in(&cluster));
    let bank = ActorSystem::new(cluster.client());
    let ada = bank.actor::<Account>("ada");
    let (_account, position) = ada.state().await?;

    ada.invoke(Deposit { cents: 500 }).await??;
    let rent = bank.actor::<Transfer>("rent");
    let pay = Pay { to: "bob".into(), cents: 100 };
    rent.invoke(Plan { after: Duration::from_secs(1), from: "ada".into(), pay }).await?;
    cluster.crash(cluster.primary().await?).await?;

    let mut watch = ada.watch(position);
    let mut next_balance = async || loop {
        match watch.next().await.ok_or("the watch has ended")?? {
            Watched::Event { event: Balance(cents), .. } => return Ok(cents),
            Watched::Progress(_) => {}
            Watched::Reset => {
                return Err::<_, Box<dyn std::error::Error>>("events were missed".into());
            }
        }
    };
    println!("the rent: {:?}", [next_balance().await?, next_balance().await?]);

    ada.invoke(Withdraw { email: "nowhere".into(), cents: 200 }).await??;
    ada.wait_until(|account| account.bad_email.is_some()).await?;
    println!("the receipt has bounced, and ada has {}", next_balance().await?);
    Ok(cluster.shutdown().await?)
}
