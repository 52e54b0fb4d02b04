//! Measures the bytes that calls read, apart from those of the background work.

use super::{
    gauges::bytes_read,
    orders::{Message, Shop, Unpaid, key, order},
};
use std::{ops::Range, time::Duration};
use tokio::time::sleep;
use vsr_actor::{Handle, actors::ActorSystem};
use vsr_benches::deployment::Fallible;

const CALLS: u64 = 100;
const ATTEMPTS: u64 = 5;

/// The virtual clock advances only while no background job runs, so none is left after this pause.
const SETTLE: Duration = Duration::from_secs(60);

/// Returns the mean bytes for a call with a new idempotency key, to one of these orders.
pub(super) async fn call(
    replica: &Handle<Shop>,
    system: &ActorSystem,
    orders: Range<u64>,
) -> Fallible<f64> {
    let count = orders.end - orders.start;
    for attempt in 0..ATTEMPTS {
        sleep(SETTLE).await;
        let checkpoint = replica.status().protocol.snapshot;
        let before = bytes_read()?;

        for call in 0..CALLS {
            // The orders of an earlier attempt are in the cache.
            let number = orders.start + (call * count / CALLS + attempt) % count;
            let idempotency_key = format!("probe-{}-{attempt}-{call}", orders.end);
            let order = order(system, number).with_idempotency_key(idempotency_key);
            if order.request(Message::Show).await?.is_empty() {
                return Err(format!("order {number} is lost").into());
            }
        }
        let bytes = bytes_read()? - before;

        // The calls themselves may have caused a checkpoint, and so a merge.
        sleep(SETTLE).await;
        if replica.status().protocol.snapshot == checkpoint {
            return Ok(bytes as f64 / CALLS as f64);
        }
    }
    Err("a checkpoint has disturbed every probe".into())
}

/// Returns the bytes for a listing of the oldest unpaid order, which lies behind the deleted entries of the index.
pub(super) async fn listing(system: &ActorSystem, oldest_unpaid: u64) -> Fallible<f64> {
    sleep(SETTLE).await;
    let before = bytes_read()?;
    let rows = system.find::<Unpaid>(..).limit(1).keys().await?.rows;
    let bytes = bytes_read()? - before;

    if rows != [key(oldest_unpaid)] {
        return Err(format!(
            "the oldest unpaid order is {oldest_unpaid}, but the index has {rows:?}"
        )
        .into());
    }
    Ok(bytes as f64)
}
