//! The slow tests of durable actors: workflows, actors on disk, code that hangs, and older releases.

mod asks;
#[path = "../../replica/tests/common/mod.rs"]
#[allow(dead_code, reason = "the tests of vsr-replica use the rest")]
mod common;
mod deploys;
#[cfg(feature = "disk")]
mod disk;
#[cfg(feature = "disk")]
mod disk_damage;
#[cfg(feature = "disk")]
mod disk_faults;
#[cfg(feature = "disk")]
mod disk_group;
#[cfg(feature = "disk")]
mod disk_memory;
#[cfg(feature = "disk")]
mod disk_recovery;
#[cfg(feature = "disk")]
mod disk_reserve;
#[cfg(feature = "disk")]
mod disk_space;
#[cfg(feature = "disk")]
mod disk_transfer;
#[cfg(feature = "disk")]
mod erasure;
mod fair_shares;
#[cfg(all(feature = "disk", target_os = "linux"))]
mod full_volume;
#[allow(dead_code, reason = "`main.rs` uses the rest")]
mod gateway;
mod hangs;
mod logs;
#[allow(dead_code, unused_imports, reason = "the other program uses the rest")]
mod probe;
mod released;
#[cfg(all(feature = "disk", unix))]
mod released_format_7;
#[cfg(all(feature = "disk", target_os = "linux"))]
mod small_volumes;
#[cfg(feature = "disk")]
mod start_warnings;
mod workflows;

use probe::*;

/// The actors of single modules share one group type, because each `Actors<..>` compiles its own client and builder.
type Shared = Actors<(
    Probe,
    asks::Asker,
    (fair_shares::Order, vsr_actor::actors::workflows::Run<fair_shares::Webhook>),
)>;
