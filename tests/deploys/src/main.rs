//! The bank's server, with the commands of `vsr-server`. `deploy-bank client NAME ADDRESS...` is its client.

mod client;

use std::{env, fs::File, io::Write, process::ExitCode, time::Duration};
use vsr_actor::actors::{Attempt, EffectError, Effects};
use vsr_deploy_tests::{Bank, LEDGER, LedgerLine, Payout, Release};
use vsr_server::Server;

async fn pay_out(Payout(receipt): Payout, attempt: Attempt) -> Result<(), EffectError> {
    // One write, because all servers append to this file. It starts a new line, because a killed server may
    // have left half of one.
    let line = format!("\n{}", serde_json::to_string(&LedgerLine { key: attempt.key, receipt })?);
    File::options().create(true).append(true).open(LEDGER)?.write_all(line.as_bytes())?;
    // Keeps some payouts in flight, so that each new primary repeats them.
    tokio::time::sleep(Duration::from_millis(100)).await;
    Ok(())
}

fn serve<const VERSION: u32>() -> ExitCode {
    Server::<Bank<VERSION>>::with_actors("deploy-bank", Effects::new().on(pay_out)).run()
}

fn main() -> ExitCode {
    match &env::args().collect::<Vec<_>>()[1..] {
        [command, name, servers @ ..] if command == "client" => client::run(name, servers),
        _ if Release::current().version == 0 => serve::<0>(),
        _ => serve::<1>(),
    }
}
