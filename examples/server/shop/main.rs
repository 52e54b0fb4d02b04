//! Durable actors as a service. Receipts are written to the directory `receipts`, and fail without it.
//!
//! Run `cargo run -p vsr-example-servers --bin shop -- dev`, and then `… -- actors list` beside it.

mod actors;

use actors::{Receipt, Shop};
use std::process::ExitCode;
use vsr_actor::actors::{Attempt, EffectConfig, EffectError, Effects};
use vsr_server::Server;

/// A repeated attempt has the same key, so it only writes the same file again.
async fn write_receipt(receipt: Receipt, attempt: Attempt) -> Result<(), EffectError> {
    Ok(tokio::fs::write(format!("receipts/{}", attempt.key), receipt.item).await?)
}

fn main() -> ExitCode {
    let mut config = EffectConfig::default();
    config.attempts_max = Some(1);
    Server::<Shop>::with_actors("shop", Effects::new().on_with(config, write_receipt)).run()
}
