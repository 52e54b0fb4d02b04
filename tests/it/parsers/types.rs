//! The description of types that a backup ends with. The file `types` has the same formats.
//!
//! An input is the text of format 1, or the first byte of format 2 followed by what its checksum covers.

use super::files::{Scratch, described_backup};
use serde::{Deserialize, Serialize};
use std::{collections::BTreeMap, fs};
use vsr_actor::{Backup, Commit, Config, FileLog, ReplicaId, Snapshot, StateMachine};
use vsr_core::checksum;

const FORMAT_2: &[u8] = b"\xfftypes 2\n";

/// Describes [`Ledger`] as release `ba03735` does.
const FORMAT_1: &str = "Operation enum Close Pay\nOperation.Pay struct to cents\nOperation.Pay.to text\nOperation.Pay.cents i64\n\
                        State struct accounts last\nState.accounts list\nState.accounts.each.0 text\nState.accounts.each.1 i64\n\
                        State.last option\nState.last.some u32\n";

#[derive(Debug, Default, PartialEq, Serialize, Deserialize)]
struct Ledger {
    accounts: BTreeMap<String, i64>,
    last: Option<u32>,
}

#[derive(Serialize, Deserialize)]
enum Order {
    Close,
    Pay { to: String, cents: i64 },
}

impl StateMachine for Ledger {
    type Operation = Order;
    type Reply = ();

    fn handle_commit(&mut self, _: &Commit, _: Order) {}
}

fn ledger() -> Ledger {
    Ledger { accounts: [("ada".into(), 100)].into(), last: Some(7) }
}

/// Returns the description of one state machine in both formats.
pub(crate) fn seeds() -> Vec<Vec<u8>> {
    let Scratch(directory) = &Scratch::new();
    let (log, config) = (FileLog::new(directory), Config::default());
    let runtime = tokio::runtime::Builder::new_current_thread().enable_time().build();
    let seeded = runtime.expect("cannot start a runtime").block_on(log.seed(
        ReplicaId(0),
        &config,
        ledger(),
    ));
    seeded.expect("the directory is empty");
    let written = fs::read(directory.join("types")).expect("a new group describes its types");
    vec![FORMAT_1.into(), [&written[..1], &written[FORMAT_2.len() + 8..]].concat()]
}

/// Returns whether a backup with this description is loaded. If so, it must give the state that is in it.
pub(crate) fn check(input: &[u8]) -> bool {
    let description = match input.strip_prefix(&FORMAT_2[..1]) {
        Some(body) => [FORMAT_2, &checksum(body).to_le_bytes(), body].concat(),
        None => input.to_vec(),
    };
    let mut state = Vec::new();
    ledger().snapshot().write(&mut state).expect("writing to memory cannot fail");
    let Scratch(directory) = &Scratch::new();
    let path = directory.join("backup");
    fs::write(&path, described_backup(&state, &description)).expect("cannot write a file");
    let Ok((_, loaded)) = Backup::load(&path, Ledger::default()) else { return false };
    assert_eq!(loaded, ledger());
    true
}
