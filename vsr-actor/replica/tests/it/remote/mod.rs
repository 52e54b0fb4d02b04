//! Remote clients and client ports.

mod edge_cases;
mod evictions;
mod faults;
mod groups;
mod lagging;
mod lines;
mod recovery;
mod rules;
mod seeded;
mod strangers;
mod tcp;
mod types;

use crate::common::{
    line,
    network::{self, Network},
};
use std::{sync::Arc, time::Duration};
use vsr_replica::{ClientPort, Config, ConnectError, Query, RemoteClient, prelude::*};
use vsr_test_support::Wait;

const WAIT: Wait = Wait::every(Duration::from_millis(1));

/// Keeps what it is given, in order, so that loss, repetition and disorder are visible.
#[derive(Clone, Debug, Default, Serialize, Deserialize)]
struct Ledger(Vec<u64>);

#[derive(Clone, Debug, Serialize, Deserialize)]
enum Write {
    /// The reply is the item's position.
    Add(u64),
    /// Like `Add`, with a reply of this many bytes.
    Large(u64, usize),
    Pad(String),
}

impl StateMachine for Ledger {
    type Operation = Write;
    type Reply = (usize, String);

    fn handle_commit(&mut self, _: &Commit, write: Write) -> (usize, String) {
        let (item, bytes) = match write {
            Write::Add(item) => (item, 0),
            Write::Large(item, bytes) => (item, bytes),
            Write::Pad(_) => return (0, String::new()),
        };
        self.0.push(item);
        (self.0.len() - 1, "x".repeat(bytes))
    }
}

#[derive(Clone, Serialize, Deserialize)]
struct Items;

impl Query<Items> for Ledger {
    type Answer = Vec<u64>;
    const NAME: &str = "items";

    fn query(&self, _: Items) -> Vec<u64> {
        self.0.clone()
    }
}

/// Panics if there is no such position.
#[derive(Serialize, Deserialize)]
struct At(usize);

impl Query<At> for Ledger {
    type Answer = u64;
    const NAME: &str = "at";

    fn query(&self, At(position): At) -> u64 {
        self.0[position]
    }
}

/// The answer has this many bytes. The text only makes the query large.
#[derive(Clone, Serialize, Deserialize)]
struct Report(usize, String);

impl Query<Report> for Ledger {
    type Answer = String;
    const NAME: &str = "report";

    fn query(&self, Report(bytes, _): Report) -> String {
        "x".repeat(bytes)
    }
}

/// The ledger as a newer client knows it.
#[derive(Serialize, Deserialize)]
struct NewerLedger;

#[derive(Serialize, Deserialize)]
enum NewerWrite {
    Add(u64),
    Large(u64, usize),
    Pad(String),
    Unknown,
}

impl StateMachine for NewerLedger {
    type Operation = NewerWrite;
    type Reply = (usize, String);

    fn handle_commit(&mut self, _: &Commit, _: NewerWrite) -> (usize, String) {
        unreachable!("only clients use this type")
    }
}

impl<Q: vsr_replica::Payload> Query<Q> for NewerLedger
where
    Ledger: Query<Q>,
{
    type Answer = <Ledger as Query<Q>>::Answer;
    const NAME: &str = <Ledger as Query<Q>>::NAME;

    fn query(&self, _: Q) -> Self::Answer {
        unreachable!("only clients use this type")
    }
}

async fn connect_newer(network: &Network) -> Result<RemoteClient<NewerLedger>, ConnectError> {
    network.connect_with(RemoteClient::builder().name("Ledger")).await
}

fn with_queries(port: ClientPort<Ledger>) -> ClientPort<Ledger> {
    port.query::<Items>().query::<At>().query::<Report>()
}

fn ms(count: u64) -> Duration {
    Duration::from_millis(count)
}

fn config(sessions_max: u32) -> Config {
    let mut config = Config::default();
    config.replicated.sessions_max = sessions_max;
    config
}

async fn start(replicas: usize, config: Config) -> (Arc<Cluster<Ledger>>, Network) {
    let cluster = Cluster::builder(replicas, Ledger::default).config(config).seed(7).start().await;
    let cluster = Arc::new(cluster.unwrap());
    cluster.primary().await.unwrap();
    (cluster.clone(), Network::new(&cluster, with_queries))
}

async fn items(cluster: &Cluster<Ledger>) -> Vec<u64> {
    cluster.client().query(Items).await.unwrap()
}
