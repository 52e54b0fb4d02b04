//! The cost of reading a range does not grow with what was deleted in it.

use super::{
    group::{OrderCluster, SECOND, settle, try_start},
    orders::{Command, Unpaid, order, send_to_each, text_of},
};
use crate::faults::Trace;
use std::{path::Path, time::Duration};
use tokio::time::sleep;
use vsr_actor::{Config, actors::prelude::*};
use vsr_test_support::Directory;

const MINUTE: Duration = Duration::from_secs(60);
const HOUR: Duration = Duration::from_secs(3600);
const DAY: Duration = Duration::from_secs(24 * 3600);

/// The deletions of each test take over 3 MB.
const READ_BYTES_MAX: usize = 500_000;

/// Rare heartbeats make days of virtual time cheap.
fn calm() -> Config {
    let mut config = Config::default();
    config.disk_reserve_bytes = Some(0);
    config.heartbeat_interval = 60 * SECOND;
    config.heartbeat_timeout = 300 * SECOND;
    config.client.deadline = HOUR;
    config
}

/// Below 256 MiB, each merge rewrites all records, and so drops all deletions.
async fn large_group(directory: &Path) -> (OrderCluster, ActorSystem) {
    let (group, system) = try_start(1, directory, calm()).await.unwrap();
    send_to_each(&system, 0..1500, Command::Fill(200_000)).await;
    group.shutdown().await.unwrap();

    let mut config = calm();
    config.actor_memory_bytes = 4 << 20;
    let (group, system) = try_start(1, directory, config).await.unwrap();
    make_checkpoints(&system).await;
    (group, system)
}

async fn make_checkpoints(system: &ActorSystem) {
    for round in 0..12 {
        send_to_each(system, 900_000..900_060, Command::Fill(10_000 + round)).await;
        settle().await;
    }
}

fn trace_reads(directory: &Path) -> Trace {
    Trace::start(directory, |operation| operation.is_on_records() && operation.kind.is_read())
}

#[tokio::test(start_paused = true)]
#[ignore = "needs 300 MB of records"]
async fn a_tick_does_not_read_cancelled_timers() {
    let directory = Directory::default();
    let (group, system) = large_group(&directory).await;
    order(&system, 0).request(Command::Remind(365 * DAY)).await.unwrap();
    order(&system, 1).request(Command::Remind(HOUR)).await.unwrap();

    send_to_each(&system, 10_000..20_000, Command::Remind(30 * DAY)).await;
    send_to_each(&system, 10_000..20_000, Command::CancelReminder).await;
    make_checkpoints(&system).await;

    for step in 1..=20 {
        order(&system, 5000 + step).request(Command::Remind(HOUR + step * MINUTE)).await.unwrap();
    }
    sleep(HOUR).await;

    let trace = trace_reads(&directory);
    sleep(30 * MINUTE).await;
    let bytes = trace.bytes() / 20;

    assert_eq!(text_of(&system, 5020).await, "reminded");
    assert!(bytes < READ_BYTES_MAX, "each timer has read {bytes} bytes");
    group.shutdown().await.unwrap();
}

#[tokio::test(start_paused = true)]
#[ignore = "needs 300 MB of records"]
async fn a_listing_does_not_read_entries_removed_eight_days_ago() {
    let directory = Directory::default();
    let (group, system) = large_group(&directory).await;

    send_to_each(&system, 10_000..20_001, Command::Store("unpaid".into())).await;
    send_to_each(&system, 10_000..20_000, Command::Store("paid".into())).await;
    make_checkpoints(&system).await;
    sleep(8 * DAY).await;

    let trace = trace_reads(&directory);
    for _ in 0..10 {
        system.find::<Unpaid>(..).limit(1).keys().await.unwrap();
    }
    let bytes = trace.bytes() / 10;

    assert!(bytes < READ_BYTES_MAX, "each listing of one row has read {bytes} bytes");
    group.shutdown().await.unwrap();
}
