//! `chaos --actors`: the replicas host actors and workflows on disk.
//!
//! ```text
//! workload ──▶ one actor for each key
//! payers ────▶ payment workflow ──call──▶ wallet ──timer, message──▶ next wallet
//!                     └──steps──▶ bank, a file outside the data directories
//! ```
//!
//! The workload is checked for linearizability as in the other modes. The payments are judged by the bank's
//! file, which no fault touches.

mod application;
mod audit;
mod bank;
mod books;
mod damage;
mod payments;
pub(super) mod server;

use super::{Broken, group::Group, host::SNAPSHOT_TAKEN, nemesis::text};
use bank::Statement;
use books::Books;
pub(super) use payments::Payments;
use std::{
    fs::{self, File},
    io,
};

const BANK_FILE: &str = "bank.log";
const SNAPSHOT_INSTALLED: &str = "vsr.state_transfer.snapshot_installed";

/// Creates the bank, and makes the replicas of a group that has not started yet host actors.
pub(super) fn attach(group: &mut Group, broken: Option<Broken>) -> io::Result<()> {
    let bank = group.root.join(BANK_FILE);
    File::create(&bank)?;

    for replica in &mut group.replicas {
        replica.arguments[0] = "chaos-actors".into();
        replica.arguments.extend(["--bank".into(), bank.clone().into()]);
        replica.arguments.extend(broken.map(|broken| format!("--broken={}", broken.name()).into()));
    }
    Ok(())
}

/// The result of an audit.
pub(super) struct Report {
    pub(super) summary: String,
    pub(super) problems: Vec<String>,
}

/// Stops the payments of a healed group, waits for their end, and compares the actors with the bank.
pub(super) async fn check(group: &Group, payments: Payments) -> Result<Report, String> {
    let acknowledged = payments.stop().await?;
    let books = Books::wait_until_idle(group.replicas[0].redis).await?;
    let statement = Statement::read(&group.root.join(BANK_FILE)).map_err(text)?;
    let mut problems = audit::problems(&acknowledged, &books, &statement);

    // Books that still change cannot be compared.
    if books.is_idle() {
        for (id, replica) in group.replicas.iter().enumerate().skip(1) {
            if Books::wait_until_idle(replica.redis).await? != books {
                problems.push(format!(
                    "replica {id} has different workflows or wallets from replica 0"
                ));
            }
        }
    }

    let checkpoints = count_events(group, SNAPSHOT_TAKEN)?;
    let transfers = count_events(group, SNAPSHOT_INSTALLED)?;
    let summary = format!(
        "{books}\n{statement}\n{checkpoints} checkpoints, {transfers} transfers of the whole state"
    );
    Ok(Report { summary, problems })
}

/// Counts an event in the replicas' logs, because a counter would not survive a kill.
fn count_events(group: &Group, name: &str) -> Result<usize, String> {
    let logs = group.replicas.iter().map(|replica| fs::read_to_string(&replica.log).map_err(text));
    logs.map(|log| Ok(log?.matches(name).count())).sum()
}
