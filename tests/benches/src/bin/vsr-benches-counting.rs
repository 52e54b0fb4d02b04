//! Measures one system once, like `vsr-benches memory-once`, and counts every allocation. It is a separate
//! binary because counting takes time.

use clap::Parser;
use stats_alloc::{INSTRUMENTED_SYSTEM, StatsAlloc};
use std::{alloc::System, process::ExitCode};
use vsr_benches::memory::once;

#[global_allocator]
static COUNTED: &StatsAlloc<System> = &INSTRUMENTED_SYSTEM;

#[derive(Debug, Parser)]
struct Arguments {
    #[command(flatten)]
    options: once::Options,
}

fn main() -> ExitCode {
    once::run(&Arguments::parse().options, Some(allocations))
}

/// Reallocations count too.
fn allocations() -> u64 {
    let stats = COUNTED.stats();
    (stats.allocations + stats.reallocations) as u64
}
