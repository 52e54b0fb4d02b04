//! The examples of `docs/indexes.md`.

use std::{cmp::Reverse, error::Error};
use vsr_server::prelude::*;

type TestResult = Result<(), Box<dyn Error>>;

#[derive(Default, Serialize, Deserialize)]
struct Invoice {
    customer: String,
    cents: u64,
    is_paid: bool,
}

#[actor(name = "invoice")]
impl Invoice {
    #[message]
    fn issue(&mut self, customer: String, cents: u64) {
        *self = Self { customer, cents, is_paid: false };
    }

    #[message]
    fn pay(&mut self) {
        self.is_paid = true;
    }

    /// The unpaid invoices of each customer, the largest first.
    #[index]
    fn unpaid(&self) -> Option<(String, Reverse<u64>)> {
        (!self.is_paid).then(|| (self.customer.clone(), Reverse(self.cents)))
    }

    #[query]
    fn total(&self) -> u64 {
        self.cents
    }
}

async fn with_invoices() -> Result<(Cluster<Actors<Invoice>>, ActorSystem), Box<dyn Error>> {
    let cluster = Cluster::in_process(3, Actors::<Invoice>::default).await?;
    let system = ActorSystem::new(cluster.client());

    for (key, customer, cents) in [("1", "ada", 500), ("2", "ada", 900), ("3", "bob", 700)] {
        system.actor::<Invoice>(key).invoke(Issue { customer: customer.into(), cents }).await?;
    }
    Ok((cluster, system))
}

#[tokio::test(start_paused = true)]
async fn an_index_is_sorted_and_changes_with_its_actor() -> TestResult {
    let (cluster, system) = with_invoices().await?;

    let page = system.find_equal::<Unpaid>("ada").query(Total).await?;
    assert_eq!(page.rows, [("2".into(), 900), ("1".into(), 500)]);

    system.actor::<Invoice>("2").invoke(Pay).await?;
    assert_eq!(system.find_equal::<Unpaid>("ada").keys().await?.rows, ["1"]);

    assert_eq!(system.find_prefix::<Unpaid>("b").keys().await?.rows, ["3"]);
    assert_eq!(system.find_all::<Invoice>().states().await?.rows.len(), 3);
    Ok(cluster.shutdown().await?)
}

#[tokio::test(start_paused = true)]
async fn a_query_of_a_missing_actor_sees_the_default_state() -> TestResult {
    let (cluster, system) = with_invoices().await?;

    assert_eq!(system.actor::<Invoice>("1").query(Total).await?, 500);
    assert_eq!(system.actor::<Invoice>("no such invoice").query(Total).await?, 0);
    Ok(cluster.shutdown().await?)
}

#[tokio::test(start_paused = true)]
async fn pages_continue_each_other() -> TestResult {
    let (cluster, system) = with_invoices().await?;

    let mut keys = Vec::new();
    let mut cursor = None;
    loop {
        let page = system.find::<Unpaid>(..).limit(2).after(cursor).keys().await?;
        keys.extend(page.rows);
        cursor = page.next;
        if cursor.is_none() {
            break;
        }
    }

    assert_eq!(keys, ["2", "1", "3"]);
    Ok(cluster.shutdown().await?)
}
