//! The systems of the in-memory benchmark. Each replicates the same table three times, and replies once an
//! operation is committed and applied.
//!
//! All are driven in the same way: each replica is a task that drains its inbox, and each reply uses a
//! oneshot channel.

mod floor;
mod inbox;
mod omnipaxos;
mod openraft;
mod vsr;

use crate::{
    callers::{self, Figures},
    workload::Client,
};
use std::{future::Future, time::Duration};

/// The maximum log length, for systems whose log the driver must trim.
const LOG_MAX: usize = 100_000;

/// Messages that a replica takes out of its inbox at once.
const DRAIN_MAX: usize = 4096;

#[derive(Clone, Copy, Debug, PartialEq, Eq, clap::ValueEnum)]
pub(crate) enum System {
    Vsr,
    Floor,
    #[value(name = "openraft-0.9")]
    Openraft,
    Omnipaxos,
}

impl System {
    /// Those that are measured unless `--only` names others.
    pub(crate) const DEFAULT: [Self; 4] = [Self::Vsr, Self::Floor, Self::Openraft, Self::Omnipaxos];

    pub(crate) fn name(self) -> &'static str {
        match self {
            Self::Vsr => "vsr",
            Self::Floor => "floor",
            Self::Openraft => "openraft-0.9",
            Self::Omnipaxos => "omnipaxos",
        }
    }

    /// Starts it and puts it under load.
    ///
    /// # Errors
    /// It does not start, or fails.
    pub(crate) async fn measure(
        self,
        clients: usize,
        time: Duration,
        allocations: Option<fn() -> u64>,
    ) -> Result<Figures, String> {
        match self {
            Self::Vsr => measure::<vsr::Group>(clients, time, allocations).await,
            Self::Floor => measure::<floor::Group>(clients, time, allocations).await,
            Self::Openraft => measure::<openraft::Group>(clients, time, allocations).await,
            Self::Omnipaxos => measure::<omnipaxos::Group>(clients, time, allocations).await,
        }
    }
}

/// A running group. Dropping it stops its tasks.
trait Running: Sized {
    type Client: Client;

    fn start() -> impl Future<Output = Result<Self, String>>;

    fn client(&self) -> Self::Client;
}

async fn measure<R: Running>(
    clients: usize,
    time: Duration,
    allocations: Option<fn() -> u64>,
) -> Result<Figures, String> {
    let running = R::start().await?;
    let clients = (0..clients).map(|_| running.client()).collect();
    Ok(callers::run(clients, time, allocations).await?.0)
}
