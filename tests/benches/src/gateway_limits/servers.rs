//! Three server processes with default settings, seen from outside.

use super::connection::{Connection, Request};
use crate::processes::{Process, Program, flags, free_ports};
use serde_json::Value;
use std::{path::Path, time::Duration};
use tokio::time::{sleep, timeout};
use vsr_benches::deployment::Fallible;

const DEADLINE: Duration = Duration::from_secs(60);
const POLL_INTERVAL: Duration = Duration::from_millis(100);

pub(super) struct Servers(Vec<Server>);

pub(super) struct Primary {
    /// That of its gateway.
    pub(super) port: u16,
    pub(super) view: u64,
}

struct Server {
    process: Process,
    http_port: u16,
    admin_port: u16,
}

impl Servers {
    pub(super) async fn start(directory: &Path) -> Fallible<Self> {
        let ports = free_ports(12)?;
        let (ports, _) = ports.as_chunks();
        let servers = (0..ports.len()).map(|id| Server::start(id, ports, directory));
        let servers = Self(servers.collect::<Fallible<_>>()?);

        for server in &servers.0 {
            until("a server is not ready", async || server.ask_admin("/readyz").await).await?;
        }
        Ok(servers)
    }

    pub(super) async fn primary(&self) -> Fallible<Primary> {
        until("the servers agree on no primary", async || self.agreed_primary().await).await
    }

    async fn agreed_primary(&self) -> Option<Primary> {
        let mut views = Vec::new();
        let mut primary = None;
        for server in &self.0 {
            let status: Value = serde_json::from_slice(&server.ask_admin("/status").await?).ok()?;
            let view = status["protocol"]["view"].as_u64()?;
            views.push(view);
            if status["protocol"]["is_primary"] == true {
                primary = Some(Primary { port: server.http_port, view });
            }
        }
        primary.filter(|primary| views.iter().all(|view| *view == primary.view))
    }

    pub(super) fn peaks_mib(&self) -> Fallible<Vec<u64>> {
        let peaks: Option<_> =
            self.0.iter().map(|server| server.process.peak_resident_mib()).collect();
        Ok(peaks.ok_or("cannot read the memory of a server: it has ended, or this is not Linux")?)
    }

    /// Returns the growth of the server that has grown most.
    pub(super) fn growth_mib(&self, earlier_peaks: &[u64]) -> Fallible<u64> {
        let peaks = self.peaks_mib()?.into_iter().zip(earlier_peaks);
        Ok(peaks.map(|(now, earlier)| now.saturating_sub(*earlier)).max().unwrap_or(0))
    }
}

impl Server {
    fn start(id: usize, ports: &[[u16; 4]], directory: &Path) -> Fallible<Self> {
        let address = |port: u16| format!("127.0.0.1:{port}");
        let [_, http_port, admin_port, client_port] = ports[id];

        let mut arguments = vec!["serve".to_owned()];
        arguments.extend(flags([
            ("--id", id.to_string()),
            ("--data", directory.join(format!("data-{id}")).display().to_string()),
            ("--http-listen", address(http_port)),
            ("--admin", address(admin_port)),
            ("--clients", address(client_port)),
        ]));
        for (peer, [peer_port, ..]) in ports.iter().enumerate() {
            arguments.extend(flags([("--peer", format!("{peer}={}", address(*peer_port)))]));
        }

        let output = directory.join(format!("log-{id}"));
        let process = Program { path: std::env::current_exe()?, arguments, output }.start()?;
        Ok(Self { process, http_port, admin_port })
    }

    async fn ask_admin(&self, path: &str) -> Option<Vec<u8>> {
        let mut connection = Connection::open(self.admin_port).await.ok()?;
        let mut body = Vec::new();
        let status = connection.ask(&Request::get(path), &mut body).await.ok()?;
        (status == 200).then_some(body)
    }
}

async fn until<T>(failure: &str, attempt: impl AsyncFn() -> Option<T>) -> Fallible<T> {
    let attempts = async {
        loop {
            match attempt().await {
                Some(value) => return value,
                None => sleep(POLL_INTERVAL).await,
            }
        }
    };
    Ok(timeout(DEADLINE, attempts).await.map_err(|_| format!("{failure} after {DEADLINE:?}"))?)
}
