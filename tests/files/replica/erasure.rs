//! An erasure that a crash interrupts loses nothing, and finishes after the restart.

use super::{
    group::{ORDERS, OrderCluster, check_orders, settle, start, store_orders, until},
    orders::{Command, order, text_of},
};
use crate::{
    directories::{copy, paths_in},
    disk::{Kind, Operation, Rule, Verdict},
};
use std::{
    collections::BTreeMap,
    fs,
    path::{Path, PathBuf},
    sync::{Arc, OnceLock, mpsc},
};
use vsr_actor::actors::prelude::*;
use vsr_test_support::Directory;

const SECRET: &str = "the address of a former customer";
const DELETED: u32 = ORDERS + 1;

struct Crash {
    operation: Operation,
    directory: Directory,
    /// `None` if the erasure was not acknowledged yet.
    erasure: Option<u64>,
}

fn files_with_secret(directory: &Path) -> Vec<PathBuf> {
    let has_secret = |path: &PathBuf| {
        String::from_utf8_lossy(&fs::read(path).unwrap_or_default()).contains(SECRET)
    };
    paths_in(directory).into_iter().filter(|path| path.is_file()).filter(has_secret).collect()
}

async fn until_erased(group: &OrderCluster, system: &ActorSystem, erasure: u64) {
    until(group, async || system.stats().await.unwrap().disk.erased_through >= Some(erasure)).await;
}

/// Crashes at the first change of each kind, and then at every `stride`th.
async fn erase_with_crashes(
    group: &OrderCluster,
    system: &ActorSystem,
    directory: &Path,
    stride: usize,
) -> Vec<Crash> {
    let (sender, crashes) = mpsc::channel();
    let acknowledged = Arc::new(OnceLock::new());
    let shared = acknowledged.clone();
    let original = directory.to_owned();
    let mut counts = BTreeMap::from(Kind::CHANGES.map(|kind| (kind, (0..stride).cycle())));

    let _rule = Rule::new(directory, move |operation| {
        if counts.get_mut(&operation.kind).and_then(Iterator::next) == Some(0) {
            let erasure = shared.get().copied();
            _ = sender.send(Crash {
                operation: operation.clone(),
                directory: copy(&original),
                erasure,
            });
        }
        Verdict::Pass
    });

    let erasure = system.erase().await.unwrap();
    acknowledged.set(erasure).unwrap();
    until_erased(group, system, erasure).await;
    crashes.try_iter().collect()
}

/// Each restart has a clock of its own. It would otherwise find an ever older erasure, which a quiet group finishes
/// more slowly.
#[tokio::main(flavor = "current_thread", start_paused = true)]
async fn check_recovery(crash: Crash) {
    println!("restarting after a crash at {:?}", crash.operation);
    let (group, system) = start(1, &crash.directory).await;
    let erasure = match crash.erasure {
        Some(erasure) => erasure,
        None => system.erase().await.unwrap(),
    };
    until_erased(&group, &system, erasure).await;
    assert_eq!(files_with_secret(&crash.directory), Vec::<PathBuf>::new());

    check_orders(&system).await;
    assert_eq!(text_of(&system, DELETED).await, "");
    group.shutdown().await.unwrap();
}

#[tokio::main(flavor = "current_thread", start_paused = true)]
async fn crashes_of_erasure(stride: usize) -> Vec<Crash> {
    let directory = Directory::default();
    let (group, system) = start(1, &directory).await;
    order(&system, DELETED).request(Command::Store(SECRET.into())).await.unwrap();
    store_orders(&system).await;
    order(&system, DELETED).request(Command::Append(SECRET.into())).await.unwrap();
    order(&system, DELETED).request(Command::Delete).await.unwrap();
    settle().await;

    let files = files_with_secret(&directory);
    assert!(files.len() >= 2, "the log and a table must have the secret: {files:?}");

    let crashes = erase_with_crashes(&group, &system, &directory, stride).await;
    group.shutdown().await.unwrap();
    for kind in Kind::CHANGES {
        assert!(crashes.iter().any(|crash| crash.operation.kind == kind), "no crash at {kind:?}");
    }
    crashes
}

#[test]
fn an_erasure_survives_crashes() {
    crashes_of_erasure(13).into_iter().for_each(check_recovery);
}

#[test]
#[ignore = "exhaustive"]
fn an_erasure_survives_every_crash() {
    crashes_of_erasure(1).into_iter().for_each(check_recovery);
}
