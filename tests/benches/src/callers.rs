//! Callers in a closed loop: each sends its next operation when it has the reply to the previous one.

use crate::workload::{Client, Put};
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

/// The shortest time before a measurement starts.
pub const WARM_UP: Duration = Duration::from_millis(400);

/// Returns the time before a measurement of this length starts. After the actors are created, their first checkpoint and
/// filling the cache take several seconds.
#[must_use]
pub fn warm_up_for(time: Duration) -> Duration {
    WARM_UP.max(time / 4)
}

const WARMING: u8 = 0;
const MEASURING: u8 = 1;
const OVER: u8 = 2;

/// The result of one measurement. Builds exchange it as JSON, so the field names must not change.
#[derive(Clone, Debug, Serialize, Deserialize)]
pub struct Figures {
    pub operations: u64,
    pub seconds: f64,
    pub p50_us: f64,
    pub p99_us: f64,
    /// The longest call, including those that were still in flight at the end. Zero if it is not known.
    #[serde(default)]
    pub max_us: f64,
    /// User and system time of the whole process.
    pub cpu_ns_per_operation: f64,
    /// `None` unless this binary counts allocations.
    pub allocations_per_operation: Option<f64>,
}

/// One caller in a closed loop.
pub trait Caller: Send + 'static {
    /// Makes the call that a random number selects, and waits for its reply.
    fn call(&mut self, random: u64) -> impl Future<Output = Result<(), String>> + Send;
}

struct Putting<C>(C);

impl<C: Client> Caller for Putting<C> {
    async fn call(&mut self, random: u64) -> Result<(), String> {
        self.0.put(Put::new(random)).await.map(drop)
    }
}

/// Runs clients that write [`Put`]s, and measures for `time` after its warm-up. See [`run_during`].
pub(crate) async fn run<C: Client>(
    clients: Vec<C>,
    time: Duration,
    allocations: Option<fn() -> u64>,
) -> Result<(Figures, u64), String> {
    let measurement = async {
        tokio::time::sleep(time).await;
        Ok(())
    };
    let callers = clients.into_iter().map(Putting).collect();
    run_during(callers, warm_up_for(time), measurement, allocations).await
}

/// Runs the callers, and measures for `time` after its warm-up.
///
/// # Errors
/// Those of [`run_during`].
pub async fn run_for<C: Caller>(callers: Vec<C>, time: Duration) -> Result<(Figures, u64), String> {
    let measurement = async {
        tokio::time::sleep(time).await;
        Ok(())
    };
    run_during(callers, warm_up_for(time), measurement, None).await
}

/// Runs the callers, and measures from the end of the warm-up until `measurement` completes. It is first
/// polled after the warm-up. Also returns the number of all acknowledged operations, including those outside
/// the measurement.
///
/// # Errors
/// `measurement` or an operation failed, or no operation completed.
pub async fn run_during<C: Caller>(
    callers: Vec<C>,
    warm_up: Duration,
    measurement: impl Future<Output = Result<(), String>>,
    allocations: Option<fn() -> u64>,
) -> Result<(Figures, u64), String> {
    let phase = Arc::new(AtomicU8::new(WARMING));
    let mut tasks = JoinSet::new();
    for (number, caller) in (1..).zip(callers) {
        tasks.spawn(repeat(caller, number, histogram()?, phase.clone()));
    }
    tokio::time::sleep(warm_up).await;
    let (allocated, processor, begun) =
        (allocations.map(|count| count()), processor_time(), Instant::now());
    phase.store(MEASURING, Ordering::Relaxed);
    measurement.await?;
    phase.store(OVER, Ordering::Relaxed);
    let (took, processor) = (begun.elapsed(), processor_time() - processor);
    let allocations =
        allocations.map(|count| count()).zip(allocated).map(|(after, before)| after - before);
    let (mut all, mut acknowledged, mut longest) = (histogram()?, 0, Duration::ZERO);
    while let Some(ended) = tasks.join_next().await {
        let (latencies, count, max) = ended.map_err(|error| error.to_string())??;
        all.add(latencies).map_err(|error| error.to_string())?;
        acknowledged += count;
        longest = longest.max(max);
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
        max_us: longest.as_secs_f64() * 1e6,
        cpu_ns_per_operation: each(processor.as_nanos() as f64),
        allocations_per_operation: allocations.map(|count| each(count as f64)),
    };
    Ok((figures, acknowledged))
}

/// Returns the latencies, the number of replies and the longest latency of one caller.
///
/// Reads the clock once per operation: the end of one is the start of the next.
async fn repeat<C: Caller>(
    mut caller: C,
    number: u64,
    mut histogram: Histogram<u32>,
    phase: Arc<AtomicU8>,
) -> Result<(Histogram<u32>, u64, Duration), String> {
    let (mut begun, mut acknowledged, mut longest) = (Instant::now(), 0, Duration::ZERO);
    // Xorshift, so that a caller makes the same calls in every run.
    let mut random = number.wrapping_mul(0x9e37_79b9_7f4a_7c15) | 1;
    loop {
        random ^= random << 13;
        random ^= random >> 7;
        random ^= random << 17;
        caller.call(random).await?;
        acknowledged += 1;
        let ended = Instant::now();
        let latency = ended - begun;
        match phase.load(Ordering::Relaxed) {
            WARMING => {}
            MEASURING => {
                histogram.saturating_record(latency.as_nanos() as u64);
                longest = longest.max(latency);
            }
            _ => return Ok((histogram, acknowledged, longest.max(latency))),
        }
        begun = ended;
    }
}

/// Creates a histogram of nanoseconds, up to ten seconds with 1 % precision. It is small, so that a thousand
/// of them do not fill the CPU caches.
fn histogram() -> Result<Histogram<u32>, String> {
    Histogram::new_with_bounds(8, 10_000_000_000, 2).map_err(|error| error.to_string())
}

/// Returns the user and system time of this process.
#[must_use]
pub fn processor_time() -> Duration {
    let time = clock_gettime(ClockId::ProcessCPUTime);
    Duration::new(time.tv_sec as u64, time.tv_nsec as u32)
}
