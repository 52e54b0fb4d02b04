//! The accounts of `vsr-benches actors` as a Restate virtual object, and the workflow of `vsr-benches workflows`.
//! The only argument is the address to listen on.

use restate_sdk::prelude::*;
use serde::{Deserialize, Serialize};
use std::error::Error;

const CENTS: &str = "cents";

#[derive(Serialize, Deserialize)]
struct Payment {
    to: String,
    cents: i64,
}

struct Account;

#[object]
impl Account {
    #[handler]
    async fn deposit(&self, cx: ObjectContext<'_>, cents: i64) -> Result<i64, TerminalError> {
        add(&cx, cents).await
    }

    /// Sends the deposit without waiting for it, as the actor does.
    #[handler]
    async fn pay(
        &self,
        cx: ObjectContext<'_>,
        payment: Json<Payment>,
    ) -> Result<i64, TerminalError> {
        let Payment { to, cents } = payment.0;
        let balance = add(&cx, -cents).await?;
        cx.object_client::<AccountClient>(to).deposit(cents).send();
        Ok(balance)
    }
}

async fn add(cx: &ObjectContext<'_>, cents: i64) -> Result<i64, TerminalError> {
    let balance = cx.get::<i64>(CENTS).await?.unwrap_or(0) + cents;
    cx.set(CENTS, balance);
    Ok(balance)
}

struct Chain;

#[workflow]
impl Chain {
    #[handler]
    async fn run(&self, cx: WorkflowContext<'_>, steps: u64) -> Result<u64, TerminalError> {
        let mut sum = 0;
        for _ in 0..steps {
            sum += cx.run(|| async { Ok(1_u64) }).await?;
        }
        Ok(sum)
    }
}

#[tokio::main]
async fn main() -> Result<(), Box<dyn Error>> {
    let address = std::env::args().nth(1).ok_or("usage: vsr-benches-restate ADDRESS")?.parse()?;
    HttpServer::new(Endpoint::builder().bind(Account).bind(Chain).build())
        .listen_and_serve(address)
        .await;
    Ok(())
}
