//! The server of the wallets, on which the tests of transactions run.

mod actors;

use actors::{Wallets, stored::Notice};
use std::process::ExitCode;
use vsr_server::prelude::*;

fn main() -> ExitCode {
    let effects = Effects::new().on(|_: Notice, _| async { Ok(()) });
    Server::<Wallets>::with_actors("deploy-wallets", effects).run()
}
