//! The processes of a started system, and how to wait for them.

use crate::{
    load::resp,
    processes::{Process, Program},
};
use std::time::{Duration, Instant};

const START_TIMEOUT: Duration = Duration::from_secs(30);

/// The heartbeat interval and the election timeout.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) struct Timers {
    pub(crate) heartbeat_ms: u64,
    /// For etcd this is the minimum: it draws up to twice as much.
    pub(crate) timeout_ms: u64,
}

/// Running servers. Dropping this kills them.
#[derive(Debug)]
pub(super) struct Members {
    pub(super) programs: Vec<Program>,
    pub(super) processes: Vec<Process>,
    /// The client port of each member that has one.
    pub(super) ports: Vec<u16>,
    /// The admin port of each `vsr-kv serve`.
    pub(super) admin: Vec<u16>,
}

impl Members {
    pub(super) fn start(programs: Vec<Program>, ports: &[u16]) -> Result<Self, String> {
        let processes = programs.iter().map(Program::start).collect::<Result<_, _>>()?;
        Ok(Self { programs, processes, ports: ports.to_vec(), admin: Vec::new() })
    }

    /// Waits until the first member acknowledges a write over the Redis protocol.
    pub(super) async fn writable(self, name: &str) -> Result<Self, String> {
        let write = async || resp::put(&mut resp::connect(self.ports[0]).await?, 0).await;
        eventually(&format!("{name} accepts no writes"), write).await?;
        Ok(self)
    }
}

/// Retries `attempt` until it succeeds or the start timeout expires.
pub(crate) async fn eventually<T, F>(
    what: &str,
    mut attempt: impl FnMut() -> F,
) -> Result<T, String>
where
    F: Future<Output = Result<T, String>>,
{
    let begun = Instant::now();
    loop {
        match attempt().await {
            Ok(done) => return Ok(done),
            Err(error) if begun.elapsed() > START_TIMEOUT => {
                return Err(format!("{what}: {error}"));
            }
            Err(_) => tokio::time::sleep(Duration::from_millis(50)).await,
        }
    }
}
