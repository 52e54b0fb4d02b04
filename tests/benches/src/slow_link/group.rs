//! Servers of either system that reach each other only through the throttle.

use super::throttle::Throttle;
use crate::{
    group::said,
    processes::{Process, Program, flags, free_ports},
    servers::{etcd, eventually},
    service_group::connection::{Connection, Request},
};
use serde_json::Value;
use std::path::{Path, PathBuf};
use vsr_benches::deployment::Fallible;

pub(super) const VALUE_BYTES: usize = 50_000;
const FOUNDERS: usize = 3;

#[derive(Clone)]
pub(super) enum System {
    /// The server of `gateway-limits` in this build of the benchmarks.
    Actors(PathBuf),
    Etcd,
}

pub(super) struct Group {
    system: System,
    directory: PathBuf,
    /// Those of the founders and of one learner.
    ports: Vec<Ports>,
    processes: Vec<Process>,
}

struct Ports {
    throttled: u16,
    peers: u16,
    writes: u16,
    admin: u16,
    remote_clients: u16,
}

#[derive(Clone)]
pub(super) enum Writer {
    Gateway(u16),
    Etcd(etcd::Client),
}

impl Writer {
    /// Stores a new value. An actor makes its own, which the primary then replicates.
    pub(super) async fn write(&self, key: u64) -> Result<(), String> {
        match self {
            Self::Etcd(client) => client.put_bytes(key, VALUE_BYTES).await,
            Self::Gateway(port) => {
                let path = format!("/catalog/fill-text?key={key}");
                ask(*port, Request::post(&path, &VALUE_BYTES.to_string())).await.map(drop)
            }
        }
    }
}

impl Group {
    pub(super) async fn start(
        system: &System,
        throttle: &Throttle,
        directory: &Path,
    ) -> Fallible<Self> {
        let mut ports = Vec::new();
        let free = free_ports(5 * (FOUNDERS as u16 + 1))?;
        for &[throttled, peers, writes, admin, remote_clients] in free.as_chunks().0 {
            throttle.forward(throttled, peers).await?;
            ports.push(Ports { throttled, peers, writes, admin, remote_clients });
        }

        let mut group = Self {
            system: system.clone(),
            directory: directory.into(),
            ports,
            processes: Vec::new(),
        };
        for _ in 0..FOUNDERS {
            group.start_next()?;
        }
        eventually("the group accepts no writes", async || {
            group.writer().await?.write(u64::MAX).await
        })
        .await?;
        Ok(group)
    }

    pub(super) async fn writer(&self) -> Result<Writer, String> {
        let port = self.primary().await?.writes;
        Ok(match self.system {
            System::Actors(_) => Writer::Gateway(port),
            System::Etcd => Writer::Etcd(etcd::Client::connect(port).await?),
        })
    }

    pub(super) async fn add_learner(&mut self) -> Result<(), String> {
        let address = address(self.ports[FOUNDERS].throttled);
        match self.system {
            System::Actors(_) => {
                self.start_next()?;
                let request = Request::post("/members", &format!("add {FOUNDERS} {address}"));
                let add = async || ask(self.primary().await?.admin, request.clone()).await;
                eventually("cannot add the learner", add).await.map(drop)
            }
            System::Etcd => {
                let add = async || etcd::add_learner(self.primary().await?.writes, &address).await;
                eventually("cannot add the learner", add).await?;
                self.start_next()
            }
        }
    }

    /// Returns the position in the log up to which each member has applied it.
    pub(super) async fn applied(&self) -> Result<Vec<u64>, String> {
        let mut positions = Vec::new();
        for ports in &self.ports[..self.processes.len()] {
            positions.push(match self.system {
                System::Etcd => etcd::applied(ports.writes).await?,
                System::Actors(_) => {
                    status(ports).await?["applied"].as_u64().ok_or("a server is starting")?
                }
            });
        }
        Ok(positions)
    }

    async fn primary(&self) -> Result<&Ports, String> {
        for ports in &self.ports[..FOUNDERS] {
            let is_primary = match self.system {
                System::Etcd => etcd::leader(&[ports.writes]).await.is_ok(),
                System::Actors(_) => status(ports).await?["is_primary"] == true,
            };
            if is_primary {
                return Ok(ports);
            }
        }
        Err("the group has no primary".into())
    }

    fn start_next(&mut self) -> Result<(), String> {
        let id = self.processes.len();
        let data = self.directory.join(format!("data-{id}")).display().to_string();
        let (path, arguments) = match &self.system {
            System::Actors(program) => (program.clone(), self.server_arguments(id, data)),
            System::Etcd => ("etcd".into(), self.etcd_arguments(id, data)),
        };

        let output = self.directory.join(format!("log-{id}"));
        self.processes.push(Program { path, arguments, output }.start()?);
        Ok(())
    }

    fn server_arguments(&self, id: usize, data: String) -> Vec<String> {
        let ports = &self.ports[id];
        let mut arguments = vec!["serve".to_owned()];
        arguments.extend(flags([
            ("--id", id.to_string()),
            ("--data", data),
            ("--listen", address(ports.peers)),
            ("--http-listen", address(ports.writes)),
            ("--admin", address(ports.admin)),
            ("--clients", address(ports.remote_clients)),
        ]));

        for (founder, ports) in self.ports[..FOUNDERS].iter().enumerate() {
            let address = address(ports.throttled);
            arguments.push(match id {
                FOUNDERS => format!("--join={address}"),
                _ => format!("--peer={founder}={address}"),
            });
        }
        arguments
    }

    fn etcd_arguments(&self, id: usize, data: String) -> Vec<String> {
        let url = |port| format!("http://{}", address(port));
        let members: Vec<_> = (0..FOUNDERS.max(id + 1))
            .map(|member| format!("m{member}={}", url(self.ports[member].throttled)))
            .collect();

        let ports = &self.ports[id];
        flags([
            ("--name", format!("m{id}")),
            ("--data-dir", data),
            ("--listen-peer-urls", url(ports.peers)),
            ("--initial-advertise-peer-urls", url(ports.throttled)),
            ("--listen-client-urls", url(ports.writes)),
            ("--advertise-client-urls", url(ports.writes)),
            ("--initial-cluster", members.join(",")),
            ("--initial-cluster-state", if id < FOUNDERS { "new" } else { "existing" }.into()),
            ("--logger", "zap".into()),
            ("--log-level", "error".into()),
        ])
    }
}

fn address(port: u16) -> String {
    format!("127.0.0.1:{port}")
}

async fn status(ports: &Ports) -> Result<Value, String> {
    let body = ask(ports.admin, Request::get("/status")).await?;
    let status: Value = serde_json::from_slice(&body).map_err(said)?;
    Ok(status["protocol"].clone())
}

async fn ask(port: u16, request: Request) -> Result<Vec<u8>, String> {
    let mut connection = Connection::open(port).await.map_err(said)?;
    let mut body = Vec::new();
    match connection.ask(&request, &mut body).await.map_err(said)? {
        200 => Ok(body),
        status => Err(format!("status {status}: {}", String::from_utf8_lossy(&body))),
    }
}
