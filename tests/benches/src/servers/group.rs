//! A group of processes in which one member can be killed and restarted.

use super::{
    etcd,
    members::{Members, Timers, eventually},
    system::System,
    vsr_kv,
};
use crate::{load::resp, resp_client::Connection};
use std::path::Path;

/// Three processes. Dropping this kills them.
#[derive(Debug)]
pub(crate) struct Group {
    kind: Kind,
    members: Members,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum Kind {
    VsrKv,
    Etcd,
}

/// Where clients go, member by member.
#[derive(Clone, Debug)]
pub(crate) enum Endpoints {
    Etcd(Vec<u16>),
    Resp(Vec<u16>),
}

/// A write that was not acknowledged.
#[derive(Debug)]
pub(crate) struct Failed {
    /// The leader, if the member that refused the write named one.
    pub(crate) leader: Option<usize>,
}

/// One client of one member, on a connection of its own.
pub(crate) enum Client {
    Etcd(etcd::Client),
    Resp(Connection),
}

impl Group {
    /// Three processes of one of those that form groups.
    pub(crate) async fn start(
        system: &System,
        directory: &Path,
        timers: Timers,
    ) -> Result<Self, String> {
        let kind = match system {
            System::VsrKv { .. } => Kind::VsrKv,
            System::Etcd => Kind::Etcd,
            other => return Err(format!("{other} has no failover")),
        };
        Ok(Self { kind, members: system.start(directory, Some(timers)).await? })
    }

    pub(crate) fn endpoints(&self) -> Endpoints {
        match self.kind {
            Kind::Etcd => Endpoints::Etcd(self.members.ports.clone()),
            Kind::VsrKv => Endpoints::Resp(self.members.ports.clone()),
        }
    }

    /// Which member leads, once all are there.
    pub(crate) async fn leader(&self) -> Result<usize, String> {
        eventually("no leader was elected", async || match self.kind {
            Kind::VsrKv => vsr_kv::primary(&self.members.admin).await,
            Kind::Etcd => etcd::leader(&self.members.ports).await,
        })
        .await
    }

    /// Kills a member by kill -9.
    pub(crate) async fn kill(&mut self, member: usize) -> Result<(), String> {
        self.members.processes[member].kill().await
    }

    /// Restarts a killed member, and waits until all have caught up.
    pub(crate) async fn restart(&mut self, member: usize) -> Result<(), String> {
        self.members.processes[member] = self.members.programs[member].start()?;
        for member in 0..self.members.programs.len() {
            eventually("a restarted member did not become ready", async || match self.kind {
                Kind::VsrKv => vsr_kv::ready(self.members.admin[member]).await,
                Kind::Etcd => etcd::ready(self.members.ports[member], &self.members.ports).await,
            })
            .await?;
        }
        Ok(())
    }
}

impl Endpoints {
    pub(crate) fn count(&self) -> usize {
        match self {
            Self::Etcd(endpoints) | Self::Resp(endpoints) => endpoints.len(),
        }
    }

    pub(crate) async fn connect(&self, member: usize) -> Result<Client, String> {
        match self {
            Self::Etcd(endpoints) => {
                etcd::Client::connect(endpoints[member]).await.map(Client::Etcd)
            }
            Self::Resp(endpoints) => resp::connect(endpoints[member]).await.map(Client::Resp),
        }
    }
}

impl Client {
    /// Writes a key, and waits for the acknowledgement.
    pub(crate) async fn put(&mut self, number: u64) -> Result<(), Failed> {
        match self {
            Self::Etcd(client) => client.put(number).await.map_err(|_| Failed { leader: None }),
            Self::Resp(connection) => resp::put(connection, number)
                .await
                .map_err(|error| Failed { leader: named_leader(&error) }),
        }
    }
}

/// Returns the member that an error reply such as `-LEADER 2` names.
fn named_leader(error: &str) -> Option<usize> {
    error.strip_prefix("LEADER ")?.parse().ok()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn an_error_reply_may_name_the_leader() {
        assert_eq!(named_leader("LEADER 2"), Some(2));
        assert_eq!(named_leader("ERR there is no leader"), None);
    }
}
