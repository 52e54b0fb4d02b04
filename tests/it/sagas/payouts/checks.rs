//! The check before a deploy also replays the workflows that have ended.

use super::{Shop, code::*};
use crate::bank::{SECOND, sleep};
use vsr_actor::actors::workflows::WorkflowCheck;
use vsr_test_support::Directory;

/// Returns a directory with a backup of payouts that have ended in each way.
async fn backup_of_ended_payouts() -> Directory {
    let shop = Shop::open().await;
    let payouts = [
        ("approved", NEEDS_APPROVAL),
        ("cancelled", NEEDS_APPROVAL),
        ("declined", DECLINED),
        ("receipt", WITH_LONG_RECEIPT),
        ("refused", 20_000),
        ("rejected", NEEDS_APPROVAL),
    ];
    for (key, cents) in payouts {
        shop.payout(key).start(of_ada(cents)).await.unwrap();
    }
    shop.system.workflow("1").start(batch(&[("child", 500)])).await.unwrap();
    shop.system.workflow("glance").signal_with_start(Errand::Glance, true).await.unwrap();
    shop.system.workflow("may").start(Rent).await.unwrap();
    shop.payout("approved").signal(true).await.unwrap();
    shop.payout("rejected").signal(false).await.unwrap();
    shop.payout("cancelled").cancel().await.unwrap();
    sleep(10 * SECOND).await;

    let directory = Directory::default();
    let cluster = shop.cluster.unwrap();
    let primary = cluster.handle(cluster.primary().await.unwrap()).unwrap();
    primary.backup(directory.join("backup"), |_| ()).await.unwrap();
    directory
}

fn check(directory: &Directory) -> WorkflowCheck {
    App::workflows(()).check_backup::<Types, 1>(directory.join("backup"), |_, _| ()).unwrap()
}

#[tokio::test(start_paused = true)]
async fn a_changed_fee_is_found_although_no_wire_is_in_flight() {
    let directory = backup_of_ended_payouts().await;
    assert_eq!(check(&directory), WorkflowCheck::default());

    WIRE_FEE.set(1);
    let WorkflowCheck { stuck, warnings, .. } = check(&directory);
    let mut keys = Vec::from_iter(warnings.iter().map(|(workflow, _)| workflow.key()));
    keys.sort_unstable();
    assert_eq!((keys, stuck.len()), (vec!["approved", "child", "declined", "receipt"], 0));

    let (_, warning) = &warnings[0];
    assert!(
        warning.contains("was `step wire`, but the code now gives it another input"),
        "{warning}"
    );
}

#[tokio::test(start_paused = true)]
async fn a_changed_input_of_a_child_is_found() {
    let directory = backup_of_ended_payouts().await;
    RENT_FEE.set(1);

    let warnings = check(&directory).warnings;
    let [(workflow, warning)] = &warnings[..] else { panic!("{warnings:?}") };
    assert_eq!(workflow.type_name(), "rent");
    assert!(warning.contains("`child wire rent`"), "{warning}");
}
