//! The three measurements.

use super::{
    group::{Group, VALUE_BYTES, Writer},
    throttle::Throttle,
};
use std::{ops::Range, time::Duration};
use tokio::{
    task::JoinSet,
    time::{Instant, sleep, timeout},
};
use vsr_benches::deployment::Fallible;

const SECOND: Duration = Duration::from_secs(1);
const POLL_INTERVAL: Duration = Duration::from_millis(50);
const PATIENCE: Duration = Duration::from_secs(40);
const IMPORTERS: u64 = 256;

/// Each value crosses the link once for each of two backups.
const LINK_BYTES: u64 = 2 * VALUE_BYTES as u64;

/// What has not finished in time has a figure that is not finite.
pub(super) type Figures = Vec<(&'static str, f64)>;

/// Stalls the link for a second, under writes that need half of it.
pub(super) async fn stall(group: &Group, throttle: &Throttle) -> Fallible<Figures> {
    let pause = throttle.time_for(LINK_BYTES) * 2;
    let count = (6 * SECOND).div_duration_f64(pause) as u64;
    let writes = paced_writes(&group.writer().await?, 0..count, pause);

    sleep(2 * SECOND).await;
    throttle.stall(SECOND).await;
    let slowest = writes.join_all().await.into_iter().fold(0.0, f64::max);

    let needed_megabytes = (count * LINK_BYTES) as f64 / 1e6;
    Ok(vec![
        ("stall: slowest write, s", slowest),
        ("stall: bytes sent ÷ needed", throttle.carried_megabytes().await / needed_megabytes),
    ])
}

/// Writes as fast as possible, and ends when all members have all values.
pub(super) async fn import(group: &Group, throttle: &Throttle, count: u64) -> Fallible<Figures> {
    let writer = group.writer().await?;
    let mut importers = JoinSet::new();
    for first in 0..IMPORTERS {
        let writer = writer.clone();
        importers.spawn(async move {
            for key in (first..count).step_by(IMPORTERS as usize) {
                write(&writer, key).await;
            }
        });
    }

    let seconds = seconds_for(async {
        importers.join_all().await;
        catch_up(group).await;
    })
    .await;

    let share = throttle.time_for(count * LINK_BYTES).as_secs_f64() / seconds;
    Ok(vec![("import: % of the link", if seconds.is_finite() { 100.0 * share } else { seconds })])
}

/// Adds a learner to a group with `count` values, under writes that need a fifth of the link.
pub(super) async fn new_replica(
    group: &mut Group,
    throttle: &Throttle,
    count: u64,
) -> Fallible<Figures> {
    // A load that every system can take, so that all begin with the same state.
    let writer = group.writer().await?;
    let filling = paced_writes(&writer, 0..count, throttle.time_for(LINK_BYTES) * 2);
    if filling.join_all().await.contains(&f64::INFINITY) {
        return Ok(vec![("new replica: s", f64::INFINITY)]);
    }

    let pause = throttle.time_for(LINK_BYTES) * 5;
    let more = PATIENCE.div_duration_f64(pause) as u64;
    let _writes = paced_writes(&writer, count..count + more, pause);

    let began = Instant::now();
    group.add_learner().await?;
    let seconds = began.elapsed().as_secs_f64() + seconds_for(catch_up(group)).await;
    Ok(vec![("new replica: s", seconds)])
}

/// Begins each write on time, whether or not the earlier ones are answered. Each returns its seconds.
fn paced_writes(writer: &Writer, keys: Range<u64>, pause: Duration) -> JoinSet<f64> {
    let mut writes = JoinSet::new();
    for (index, key) in (0..).zip(keys) {
        let writer = writer.clone();
        writes.spawn(async move {
            sleep(pause * index).await;
            seconds_for(write(&writer, key)).await
        });
    }
    writes
}

async fn write(writer: &Writer, key: u64) {
    while writer.write(key).await.is_err() {
        sleep(SECOND / 4).await;
    }
}

/// Waits until every member has applied what any had applied one poll earlier.
async fn catch_up(group: &Group) {
    let mut target = u64::MAX;
    loop {
        if let Ok(positions) = group.applied().await {
            if positions.iter().all(|position| *position >= target) {
                return;
            }
            target = positions.into_iter().max().unwrap_or(target);
        }
        sleep(POLL_INTERVAL).await;
    }
}

async fn seconds_for(work: impl Future<Output = ()>) -> f64 {
    let began = Instant::now();
    timeout(PATIENCE, work).await.map_or(f64::INFINITY, |()| began.elapsed().as_secs_f64())
}
