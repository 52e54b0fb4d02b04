//! Transactions in three processes: through `kill -9`, and beside replicas of an earlier release.
//!
//! ```sh
//! .ci/former 0.1.6
//! FORMER_WALLETS=$PWD/target/former/bce76742/former-wallets cargo test -p vsr-deploy-tests -- --ignored transactions::
//! ```

#[path = "../../wallets/actors/mod.rs"]
mod actors;
mod kills;
mod load;
mod rolling;
mod servers;
mod upgrade;

use actors::{ByBalance, Deposit, stored::Wallet};
use std::time::Duration;
use vsr_actor::actors::ActorSystem;
use vsr_test_support::Wait;

const WAIT: Wait = Wait::every(Duration::from_millis(10));

async fn open_wallet(system: &ActorSystem, key: &str, cents: u64) {
    assert_eq!(system.actor::<Wallet>(key).invoke(Deposit { cents }).await, Ok(Ok(cents)));
}

/// Returns all balances from one page of their index, the lowest first.
async fn balances(system: &ActorSystem) -> Vec<(String, u64)> {
    let read = async || system.find::<ByBalance>(..).states().await.ok();
    let page = WAIT.until_some("the balances are listed", read).await;

    page.rows.into_iter().map(|(key, wallet)| (key, wallet.cents)).collect()
}
