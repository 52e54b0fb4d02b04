//! A system under load.

use super::{etcd, members::Members, system::System, vsr_kv};
use crate::{
    load::{self, Figures, Load},
    processes::{self, Process},
};
use std::{path::Path, time::Duration};

/// Running servers. Dropping this kills them.
#[derive(Debug)]
pub(crate) struct Running {
    endpoint: Endpoint,
    members: Members,
}

/// The leader's client port. Clients connect to it directly, so that no system pays for forwarding.
#[derive(Clone, Copy, Debug)]
enum Endpoint {
    Etcd(u16),
    Resp(u16),
}

impl Running {
    /// Starts a system in an empty directory and waits until it accepts writes.
    pub(crate) async fn start(system: &System, directory: &Path) -> Result<Self, String> {
        let members = system.start(directory, None).await?;
        let endpoint = match system {
            System::Etcd => Endpoint::Etcd(members.ports[etcd::leader(&members.ports).await?]),
            // The primary of a new vsr-kv group is replica 0. The other systems have one port.
            _ => Endpoint::Resp(members.ports[0]),
        };
        Ok(Self { endpoint, members })
    }

    /// How often the leader has flushed its log, if it tells.
    pub(crate) async fn flushes(&self) -> Result<Option<u64>, String> {
        match self.members.admin.first() {
            Some(port) => vsr_kv::flushes(*port).await.map(Some),
            None => Ok(None),
        }
    }

    /// Runs a load from its own thread, and adds the CPU time of the servers and of the load generator.
    pub(crate) async fn load(&self, load: Load) -> Result<Figures, String> {
        let endpoint = self.endpoint;
        let (servers, own) = (self.processor_time(), processes::own_processor_time());
        let run = move || match endpoint {
            Endpoint::Etcd(port) => etcd::load(port, load),
            Endpoint::Resp(port) => load::pipelines::run(port, &load),
        };
        let ran = tokio::task::spawn_blocking(run).await.map_err(|error| error.to_string())?;
        let mut figures = ran?;
        let spent = [
            ("cpu_us_per_operation", servers, self.processor_time()),
            ("load_cpu_us_per_operation", own, processes::own_processor_time()),
        ];
        for (name, before, after) in spent {
            if let Some((before, after)) = before.zip(after) {
                let spent = (after - before).as_secs_f64() * 1e6 / figures.answered as f64;
                figures.more.insert(name.to_owned(), spent);
            }
        }
        Ok(figures)
    }

    /// Gives every key a value.
    pub(crate) async fn fill(&self) -> Result<(), String> {
        let endpoint = self.endpoint;
        let run = move || match endpoint {
            Endpoint::Etcd(port) => etcd::fill(port),
            Endpoint::Resp(port) => load::resp::fill(port),
        };
        tokio::task::spawn_blocking(run).await.map_err(|error| error.to_string())?
    }

    /// Where a client of the Redis protocol goes.
    pub(crate) fn redis_port(&self) -> Option<u16> {
        match self.endpoint {
            Endpoint::Resp(port) => Some(port),
            Endpoint::Etcd(_) => None,
        }
    }

    /// Of all processes together.
    pub(crate) fn processor_time(&self) -> Option<Duration> {
        self.members.processes.iter().map(Process::processor_time).sum()
    }
}
