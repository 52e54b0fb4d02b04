//! Measures the machine itself, as context for the other results.
//!
//! A virtual machine may get less CPU time than its cores suggest, because the host can pause it under load.

use crate::disk;
use std::{
    path::PathBuf,
    sync::{
        Arc,
        atomic::{AtomicBool, AtomicU32, Ordering},
    },
    thread::{self, JoinHandle},
    time::{Duration, Instant},
};
use vsr_benches::results::Machine;

#[derive(Debug, clap::Args)]
pub(crate) struct Options {
    /// A directory on the disk to measure.
    #[arg(long, default_value = ".")]
    directory: PathBuf,
    /// Duration of each check for stalls, in seconds.
    #[arg(long, default_value_t = 3)]
    seconds: u64,
}

/// Measures the share of time in which the machine was stalled, from how late a sleeping thread wakes up.
pub(crate) struct Watch {
    over: Arc<AtomicBool>,
    thread: JoinHandle<f64>,
}

const NAP: Duration = Duration::from_millis(1);
/// The scheduler rarely delays a mostly sleeping thread this long, even under load.
const LATE: Duration = Duration::from_millis(5);

impl Watch {
    pub(crate) fn start() -> Self {
        let over = Arc::new(AtomicBool::new(false));
        let is_over = over.clone();
        let thread = thread::spawn(move || {
            let (begun, mut still) = (Instant::now(), Duration::ZERO);
            while !is_over.load(Ordering::Relaxed) {
                let lay_down = Instant::now();
                thread::sleep(NAP);
                still +=
                    Some(lay_down.elapsed() - NAP).filter(|late| *late > LATE).unwrap_or_default();
            }
            still.as_secs_f64() / begun.elapsed().as_secs_f64()
        });
        Self { over, thread }
    }

    pub(crate) fn stop(self) -> f64 {
        self.over.store(true, Ordering::Relaxed);
        self.thread.join().unwrap_or(f64::NAN)
    }
}

const LOOKS: u32 = 1_000_000;
const ROUND_TRIPS: u32 = 200_000;
/// The number of threads that fsync during the check.
const WRITERS: usize = 3;

pub(crate) fn run(options: &Options) -> Result<(), String> {
    println!("{}", Machine::this());
    println!("reading the clock                               {:>7.0} ns", look_at_the_clock());
    println!("round trip between two cores                    {:>7.0} ns", round_trip());
    let flush = disk::probe(&options.directory)
        .map_err(|error| format!("cannot probe the disk: {error}"))?;
    println!(
        "4 KiB write over zeros, with fsync              {:>7.0} µs",
        flush.as_secs_f64() * 1e6
    );
    for writers in [0, WRITERS] {
        let still = stands_still(options, writers) * 100.0;
        println!("stalled: all cores busy, {writers} threads fsync        {still:>7.1} %");
    }
    Ok(())
}

fn look_at_the_clock() -> f64 {
    let begun = Instant::now();
    for _ in 0..LOOKS {
        std::hint::black_box(Instant::now());
    }
    begun.elapsed().as_nanos() as f64 / f64::from(LOOKS)
}

fn round_trip() -> f64 {
    let word = AtomicU32::new(0);
    #[expect(clippy::missing_spin_loop, reason = "a pause would be measured as a part of the trip")]
    let wait_for = |value| while word.load(Ordering::Acquire) != value {};
    thread::scope(|scope| {
        scope.spawn(|| {
            for trip in 0..ROUND_TRIPS {
                wait_for(2 * trip + 1);
                word.store(2 * trip + 2, Ordering::Release);
            }
        });
        let begun = Instant::now();
        for trip in 0..ROUND_TRIPS {
            word.store(2 * trip + 1, Ordering::Release);
            wait_for(2 * trip + 2);
        }
        begun.elapsed().as_nanos() as f64 / f64::from(ROUND_TRIPS)
    })
}

/// Returns the share of time in which the machine is stalled while every core is busy and `writers` threads
/// fsync.
fn stands_still(options: &Options, writers: usize) -> f64 {
    let until = Instant::now() + Duration::from_secs(options.seconds);
    let watch = Watch::start();
    thread::scope(|scope| {
        for _ in 0..thread::available_parallelism().map_or(1, usize::from) {
            scope.spawn(|| while Instant::now() < until {});
        }
        for _ in 0..writers {
            scope.spawn(|| {
                let Ok(own) = tempfile::tempdir_in(&options.directory) else { return };
                while Instant::now() < until && disk::probe(own.path()).is_ok() {}
            });
        }
    });
    watch.stop()
}
