//! The optional parts of `StateMachine`: ticks, prefetching, versions and snapshots.

mod large_states;
mod prefetch;
mod restoring;
mod slow_snapshots;
mod snapshots;
mod ticks;
mod upgrades;
