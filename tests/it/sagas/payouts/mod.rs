//! Wallets and payouts with the attributes, where transactions meet sagas.

mod checks;
mod code;
mod listing;
mod losses;
mod outcomes;
mod starts;
mod stored;

use crate::bank::{SECOND, sleep};
use code::{App, Deposit, Payout, Wallet};
use std::time::Duration;
use vsr_actor::{
    Config,
    actors::{
        prelude::*,
        workflows::{WorkflowInfo, WorkflowRef},
    },
};

const DAY: Duration = Duration::from_secs(86_400);

struct Shop {
    system: ActorSystem,
    cluster: Option<Cluster<App>>,
}

/// Lets a long time pass at once, because a replica ticks ten times in each second of a sleep.
async fn skip(time: Duration) {
    sleep(10 * SECOND).await;
    tokio::time::advance(time).await;
    sleep(10 * SECOND).await;
}

impl Shop {
    async fn open() -> Self {
        Self::with(Config::default()).await
    }

    /// Ada has 10 000 cents.
    async fn with(config: Config) -> Self {
        let cluster = Cluster::builder(1, App::default).config(config).start().await.unwrap();
        tokio::spawn(App::workflows(()).run_in(&cluster));

        let shop = Self { system: ActorSystem::new(cluster.client()), cluster: Some(cluster) };
        shop.ada().invoke(Deposit { cents: 10_000 }).await.unwrap().unwrap();
        shop
    }

    fn ada(&self) -> vsr_actor::actors::ActorRef<Wallet> {
        self.system.actor("ada")
    }

    async fn balance(&self) -> u64 {
        self.ada().state().await.unwrap().0.cents
    }

    fn payout(&self, key: &str) -> WorkflowRef<Payout> {
        self.system.workflow(key)
    }

    async fn info(&self, key: &str) -> WorkflowInfo {
        self.payout(key).status().await.unwrap().expect("it has a status")
    }

    /// Waits until the ended sagas have expired, except for those with these keys.
    async fn await_expiry(&self, remaining: &[&str]) {
        skip(2 * DAY).await;
        let listed = self.system.workflows("payout", None).await.unwrap();
        assert_eq!(Vec::from_iter(listed.iter().map(|info| info.key.as_str())), remaining);
    }
}
