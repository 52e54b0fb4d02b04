//! Durable actors as a service. Receipts are written to the directory `receipts`, and fail without it.
//!
//! Run `cargo run -p vsr-example-servers --bin shop -- dev`, and then `… -- actors list` beside it.

mod actors;

use actors::{Receipt, Shop};
use std::{io, process::ExitCode};
use vsr_actor::actors::{Attempt, EffectConfig, Effects};
use vsr_server::Server;

/// A repeated attempt has the same key, so it only writes the same file again.
async fn write_receipt(receipt: Receipt, attempt: Attempt) -> io::Result<()> {
    tokio::fs::write(format!("receipts/{}", attempt.key), receipt.item).await
}

fn main() -> ExitCode {
    let effects = Effects::new().register(EffectConfig::new().attempts_max(1), write_receipt);
    Server::<Shop>::with_actors("shop", effects).run()
}
