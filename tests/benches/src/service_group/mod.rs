//! Three server processes, seen from outside.

pub(crate) mod connection;

use crate::processes::{Process, Program, flags, free_ports};
use connection::{Connection, Request};
use serde_json::Value;
use std::{path::Path, time::Duration};
use tokio::time::{sleep, timeout};
use vsr_benches::deployment::Fallible;

/// With this variable, this binary has the command line of the service that the value names.
pub(crate) const SERVICE_VARIABLE: &str = "VSR_BENCH_SERVICE";

const DEADLINE: Duration = Duration::from_secs(60);
const POLL_INTERVAL: Duration = Duration::from_millis(100);

pub(crate) struct Servers(Vec<Server>);

pub(crate) struct Primary {
    /// That of its gateway.
    pub(crate) port: u16,
    pub(crate) admin_port: u16,
    pub(crate) view: u64,
}

struct Server {
    process: Process,
    http_port: u16,
    admin_port: u16,
}

impl Servers {
    /// Starts a [service](SERVICE_VARIABLE) with default settings, apart from `settings`.
    pub(crate) async fn start(
        service: &str,
        directory: &Path,
        settings: &[String],
    ) -> Fallible<Self> {
        let ports = free_ports(12)?;
        let (ports, _) = ports.as_chunks();
        let servers =
            (0..ports.len()).map(|id| Server::start(service, id, ports, directory, settings));
        let servers = Self(servers.collect::<Fallible<_>>()?);

        for server in &servers.0 {
            until("a server is not ready", async || get(server.admin_port, "/readyz").await)
                .await?;
        }
        Ok(servers)
    }

    pub(crate) async fn primary(&self) -> Fallible<Primary> {
        until("the servers agree on no primary", async || self.agreed_primary().await).await
    }

    async fn agreed_primary(&self) -> Option<Primary> {
        let mut views = Vec::new();
        let mut primary = None;
        for server in &self.0 {
            let status = status_at(server.admin_port).await?;
            let view = status["protocol"]["view"].as_u64()?;
            views.push(view);
            if status["protocol"]["is_primary"] == true {
                primary =
                    Some(Primary { port: server.http_port, admin_port: server.admin_port, view });
            }
        }
        primary.filter(|primary| views.iter().all(|view| *view == primary.view))
    }

    pub(crate) fn admin_ports(&self) -> impl Iterator<Item = u16> {
        self.0.iter().map(|server| server.admin_port)
    }

    pub(crate) fn peaks_mib(&self) -> Fallible<Vec<u64>> {
        let peaks: Option<_> =
            self.0.iter().map(|server| server.process.peak_resident_mib()).collect();
        Ok(peaks.ok_or("cannot read the memory of a server: it has ended, or this is not Linux")?)
    }

    /// Returns the growth of the server that has grown most.
    pub(crate) fn growth_mib(&self, earlier_peaks: &[u64]) -> Fallible<u64> {
        let peaks = self.peaks_mib()?.into_iter().zip(earlier_peaks);
        Ok(peaks.map(|(now, earlier)| now.saturating_sub(*earlier)).max().unwrap_or(0))
    }
}

impl Server {
    fn start(
        service: &str,
        id: usize,
        ports: &[[u16; 4]],
        directory: &Path,
        settings: &[String],
    ) -> Fallible<Self> {
        let address = |port: u16| format!("127.0.0.1:{port}");
        let [_, http_port, admin_port, client_port] = ports[id];

        let mut arguments = vec![
            format!("{SERVICE_VARIABLE}={service}"),
            std::env::current_exe()?.display().to_string(),
            "serve".to_owned(),
        ];
        arguments.extend_from_slice(settings);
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
        let process = Program { path: "env".into(), arguments, output }.start()?;
        Ok(Self { process, http_port, admin_port })
    }
}

/// Returns the `/status` of the server with this admin port.
pub(crate) async fn status_at(admin_port: u16) -> Option<Value> {
    serde_json::from_slice(&get(admin_port, "/status").await?).ok()
}

async fn get(port: u16, path: &str) -> Option<Vec<u8>> {
    let mut connection = Connection::open(port).await.ok()?;
    let mut body = Vec::new();
    let status = connection.ask(&Request::get(path), &mut body).await.ok()?;
    (status == 200).then_some(body)
}

pub(crate) async fn until<T>(failure: &str, attempt: impl AsyncFn() -> Option<T>) -> Fallible<T> {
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
