//! Replicas of a running group: failover, recovery, changes of members, and their status.

mod batches;
mod catching_up;
mod determinism;
mod divergence;
mod failover;
mod handle;
mod member_changes;
mod panics;
mod readiness;
mod reconfiguration;
mod recovery;
mod replays;
mod seeded_groups;
mod statuses;
mod threads;
mod traces;
