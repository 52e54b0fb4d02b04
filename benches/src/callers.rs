//! Callers in a closed loop: each sends its next operation when it has the reply to the previous one.

use crate::workload::{Client, Puts};
use hdrhistogram::Histogram;
use rustix::time::{ClockId, clock_gettime};
use serde::{Deserialize, Serialize};
use std::{
    sync::{
        Arc,
        atomic::{AtomicU8, Ordering},
    },
    time::{Duration, Instant},
};
use tokio::task::JoinSet;

/// The time before the measurement starts.
const WARM_UP: Duration = Duration::from_millis(400);

const WARMING: u8 = 0;
const MEASURING: u8 = 1;
const OVER: u8 = 2;

/// The result of one measurement. Builds exchange it as JSON, so the field names must not change.
#[derive(Clone, Debug, Serialize, Deserialize)]
pub(crate) struct Figures {
    pub(crate) operations: u64,
    pub(crate) seconds: f64,
    pub(crate) p50_us: f64,
    pub(crate) p99_us: f64,
    /// User and system time of the whole process.
    pub(crate) cpu_ns_per_operation: f64,
    /// `None` unless this binary counts allocations.
    pub(crate) allocations_per_operation: Option<f64>,
}

/// Runs the callers and measures for `time` after the warm-up. Also returns the number of all acknowledged
/// operations, including those outside the measurement.
///
/// # Errors
/// An operation failed, or none completed.
pub(crate) async fn run<C: Client>(
    clients: Vec<C>,
    time: Duration,
    allocations: Option<fn() -> u64>,
) -> Result<(Figures, u64), String> {
    let phase = Arc::new(AtomicU8::new(WARMING));
    let mut tasks = JoinSet::new();
    for (number, client) in (1..).zip(clients) {
        tasks.spawn(put(client, Puts::of(number), histogram()?, phase.clone()));
    }
    tokio::time::sleep(WARM_UP).await;
    let (allocated, processor, begun) = (allocations.map(|count| count()), processor_time(), Instant::now());
    phase.store(MEASURING, Ordering::Relaxed);
    tokio::time::sleep(time).await;
    phase.store(OVER, Ordering::Relaxed);
    let (took, processor) = (begun.elapsed(), processor_time() - processor);
    let allocations = allocations.map(|count| count()).zip(allocated).map(|(after, before)| after - before);
    let (mut all, mut acknowledged) = (histogram()?, 0);
    while let Some(ended) = tasks.join_next().await {
        let (latencies, count) = ended.map_err(|error| error.to_string())??;
        all.add(latencies).map_err(|error| error.to_string())?;
        acknowledged += count;
    }
    if all.is_empty() {
        return Err("no operation was committed".to_owned());
    }
    let each = |total: f64| total / all.len() as f64;
    let figures = Figures {
        operations: all.len(),
        seconds: took.as_secs_f64(),
        p50_us: all.value_at_quantile(0.5) as f64 / 1e3,
        p99_us: all.value_at_quantile(0.99) as f64 / 1e3,
        cpu_ns_per_operation: each(processor.as_nanos() as f64),
        allocations_per_operation: allocations.map(|count| each(count as f64)),
    };
    Ok((figures, acknowledged))
}

/// Reads the clock once per operation: the end of one is the start of the next.
async fn put<C: Client>(
    mut client: C,
    puts: Puts,
    mut histogram: Histogram<u32>,
    phase: Arc<AtomicU8>,
) -> Result<(Histogram<u32>, u64), String> {
    let (mut begun, mut acknowledged) = (Instant::now(), 0);
    for put in puts {
        client.put(put).await?;
        acknowledged += 1;
        let ended = Instant::now();
        match phase.load(Ordering::Relaxed) {
            WARMING => {}
            MEASURING => histogram.saturating_record((ended - begun).as_nanos() as u64),
            _ => break,
        }
        begun = ended;
    }
    Ok((histogram, acknowledged))
}

/// Creates a histogram of nanoseconds, up to ten seconds with 1 % precision. It is small, so that a thousand
/// of them do not fill the CPU caches.
fn histogram() -> Result<Histogram<u32>, String> {
    Histogram::new_with_bounds(8, 10_000_000_000, 2).map_err(|error| error.to_string())
}

fn processor_time() -> Duration {
    let time = clock_gettime(ClockId::ProcessCPUTime);
    Duration::new(time.tv_sec as u64, time.tv_nsec as u32)
}
