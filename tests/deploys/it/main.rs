//! Deploys changed handlers, and the library itself, to three servers under load.
//!
//! ```sh
//! .ci/former 34a88bf
//! FORMER_BANK=$PWD/target/former/34a88bf/deploy-bank cargo test -p vsr-deploy-tests -- --ignored --skip transactions::
//! ```
#![cfg(unix)]

mod check;
mod group;
mod transactions;

use check::Violation;
use group::{BankServers, Build, IDS};
use serde_json::Value;
use std::{env, fs, path::Path};
use vsr_actor::FileLog;
use vsr_deploy_tests::Release;

const FIRST: Release =
    Release { version: 0, fee: 1, publishes: false, panics: true, random_ids: true };
const WITH_EVENT: Release = Release { fee: 2, publishes: true, ..FIRST };
const FIXED: Release = Release { fee: 3, panics: false, ..FIRST };

/// The handlers with which a group of 34a88bf starts. That release needs them to be deterministic.
const DETERMINISTIC: Release = Release { random_ids: false, ..FIRST };

fn current(release: Release) -> Build {
    Build { binary: env!("CARGO_BIN_EXE_deploy-bank").as_ref(), release }
}

/// Returns the bank with the library of 34a88bf, if that was built.
fn former() -> Option<Build> {
    let Some(path) = env::var_os("FORMER_BANK") else {
        println!(
            "skipped: FORMER_BANK is not set. `.ci/former 34a88bf` builds it, in a clone with history"
        );
        return None;
    };
    let binary = fs::canonicalize(path).expect("FORMER_BANK names a file");
    Some(Build { binary: Box::leak(binary.into()), release: DETERMINISTIC })
}

#[test]
#[ignore = "takes a minute: see .ci/run"]
fn changed_handlers_are_deployed_and_rolled_back_between_crashes() {
    let builds = [FIRST, WITH_EVENT, FIXED].map(current);
    let (mut previous, mut running) = (0, 0);
    // Frequent snapshots, so that replicas restart from a snapshot and a log of different releases.
    let mut group =
        BankServers::start(builds[running], "--snapshot-interval 500", &[builds[running].binary]);
    for round in 0..20 {
        let is_rollback = round % 3 == 2;
        (previous, running) =
            (running, if is_rollback { previous } else { (running + 1) % builds.len() });
        group.deploy(builds[running], round / 2 % 3);
        if round % 4 == 1 {
            let primary = group.primary();
            group.crash(&[primary], builds[running]);
        } else if round % 4 == 3 {
            // No replica is left that has run the handlers which wrote the log.
            (previous, running) = (running, previous);
            group.crash(&IDS, builds[running]);
        }

        // The group sets a payout aside once four kills have cut off its attempts. A round has at most two kills.
        group.await_pending_payouts();
    }
    group.finish(check::History::assert_correct);
}

#[test]
#[ignore = "needs a build of 34a88bf: see .ci/release"]
fn a_group_of_34a88bf_switches_to_logging_results_under_load() {
    let Some(former) = former() else { return };
    let library = current(DETERMINISTIC);
    // With the default interval, only a graceful stop or the switch causes a snapshot.
    let mut group = BankServers::start(former, "", &[former.binary, library.binary]);
    group.await_refusal();
    for (build, killed) in [(library, 0), (former, 1), (library, 2)] {
        group.deploy(build, killed);
    }

    let next = |release| current(Release { version: 1, ..release });
    for id in [0, 1] {
        group.terminate(id);
        group.start_servers(&[id], next(DETERMINISTIC));
    }
    group.kill(2);
    group.await_payments(|receipt| receipt.version == 0);
    let op =
        |status: &Value, name: &str| status["protocol"][name].as_u64().expect("it is an op number");
    let before = op(&group.await_status(0, |_| true), "applied");
    group.start_servers(&[2], next(DETERMINISTIC));
    group.await_payments(|receipt| receipt.version == 1);
    // The handlers may change only once no replica has requests left to replay.
    for id in IDS {
        group.await_status(id, |status| op(status, "snapshot") > before);
    }

    group.crash(&IDS, next(WITH_EVENT));
    group.deploy(next(FIXED), 1);
    group.await_payments(|receipt| receipt.payment.is_unlucky());

    // A killed replica has results in its log. The old library must refuse them even with the new version.
    for (id, stop) in
        [(0, BankServers::kill as fn(&mut BankServers, usize)), (1, BankServers::terminate)]
    {
        stop(&mut group, id);
        let before = contents(&group.data(id));
        for version in [0, 1] {
            let mut old =
                group.spawn_server(id, Build { release: Release { version, ..FIRST }, ..former });
            assert_eq!(
                old.wait().code(),
                Some(vsr_server::NEEDS_A_PERSON.into()),
                "{}",
                old.output()
            );
            assert!(
                contents(&group.data(id)) == before,
                "34a88bf has changed the data, and {}",
                old.output()
            );
        }
        group.start_servers(&[id], next(FIXED));
    }
    group.await_payments(|_| true);
    group.finish(check::History::assert_correct);
}

/// Shows that the checks detect the faults of a library that runs handlers again when it replays its log.
#[test]
#[ignore = "needs a build of 34a88bf: see .ci/release"]
fn a_changed_handler_rewrites_the_history_of_34a88bf() {
    let Some(former) = former() else { return };
    let mut group = BankServers::start(former, "", &[former.binary]);
    group.await_refusal();
    group.await_payments(|_| true);
    let release = Release { publishes: true, random_ids: false, ..FIXED };
    group.crash(&IDS, Build { release, ..former });
    group.finish(|history| {
        use Violation::*;
        let found = history.findings().0;
        let expected = [WrongBalance, ReceiptChanged, RefusedCallExecuted, SecondKey];
        assert!(expected.iter().all(|violation| found.contains_key(violation)), "{found:#?}");
    });
}

/// Describes the record, the snapshot and every entry of a directory.
///
/// The files are not compared, because a start repairs what a crash has left, such as a torn write, before it
/// looks at the version.
fn contents(directory: &Path) -> String {
    format!(
        "{:?}",
        FileLog::new(directory).inspect().expect("it is readable").expect("it has a replica")
    )
}
