//! A running replica waits for its disk, reports why, and continues by itself.

use super::{
    group::{
        ORDERS, SECOND, check_orders, settle, start, stored_orders, stored_text, until,
        until_all_are_ready,
    },
    orders::{Command, order, send_to_each, text_of},
};
use crate::disk::{Kind, Rule, Verdict};
use futures_util::FutureExt;
use std::{io, sync::mpsc};
use tokio::time::{self, sleep};
use vsr_actor::{ErrorChain, Status};
use vsr_test_support::PATIENCE;

fn is_stalled_by(status: &Status, code: i32) -> bool {
    let cause = io::Error::from_raw_os_error(code).to_string();
    status
        .storage_stalled
        .as_ref()
        .is_some_and(|error| ErrorChain(error).to_string().contains(&cause))
}

async fn write_during_outage(kinds: [Kind; 2], code: i32) {
    let directory = stored_orders(3).await;
    let (group, system) = start(3, &directory).await;
    until_all_are_ready(&group).await;
    check_orders(&system).await;

    let rule = Rule::new(&directory, move |operation| {
        let fails = operation.is_on_records() && kinds.contains(&operation.kind);
        if fails { Verdict::Fail(code) } else { Verdict::Pass }
    });
    let append = || send_to_each(&system, 0..ORDERS, Command::Append("+".into()));
    let outage = async {
        until(&group, async || group.statuses().iter().any(|status| is_stalled_by(status, code)))
            .await;

        // These orders are in no cache, so they need the engine after it has failed.
        let create = send_to_each(&system, 100..110, Command::Fill(1));
        tokio::join!(create, append(), sleep(3 * SECOND).map(|()| drop(rule)));
    };
    tokio::join!(outage, append());

    until_all_are_ready(&group).await;
    for number in 0..ORDERS {
        assert!(
            text_of(&system, number).await == stored_text(number) + "++",
            "order {number} is wrong"
        );
    }
    group.shutdown().await.unwrap();
}

#[tokio::test(start_paused = true)]
async fn three_seconds_without_file_descriptors_stop_no_replica() {
    write_during_outage([Kind::Open, Kind::Create], libc::EMFILE).await;
}

#[tokio::test(start_paused = true)]
async fn three_seconds_of_failed_reads_stop_no_replica() {
    write_during_outage([Kind::Read, Kind::ReadAt], libc::EIO).await;
}

#[tokio::test(start_paused = true)]
async fn a_slow_read_is_not_reported_as_a_lost_quorum() {
    let directory = stored_orders(1).await;
    let (group, system) = start(1, &directory).await;
    until_all_are_ready(&group).await;
    text_of(&system, ORDERS - 1).await;
    settle().await;

    let (release, released) = mpsc::channel::<()>();
    let _rule = Rule::new(&directory, move |operation| {
        if operation.is_on_records() && operation.kind.is_read() {
            _ = released.recv_timeout(PATIENCE);
        }
        Verdict::Pass
    });

    // Virtual time would stand still during the read.
    time::resume();
    let result = order(&system.with_deadline(SECOND), 0).state().await;
    drop(release);

    let text = result.map(drop).unwrap_err().to_string();
    assert!(!text.contains("no primary") && !text.contains("quorum"), "{text}");
    group.shutdown().await.unwrap();
}
