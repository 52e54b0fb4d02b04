//! Starts the processes of a site.

use crate::http;
use auction::Types;
use vsr_actor::{
    ClientSecurity, RemoteClient,
    actors::{ActorError, ActorSystem, Actors},
};
use vsr_test_support::{Directory, Process, command, free_ports, until};

pub(crate) const CURRENT: &str = env!("CARGO_BIN_EXE_auction");
pub(crate) const NEXT: &str = env!("CARGO_BIN_EXE_auction-next");

const SECRET: &str = "0123456789abcdef0123456789abcdef";

/// The directory and the ports of a site.
pub(crate) struct Site {
    pub(crate) directory: Directory,
    pub(crate) peers: Vec<u16>,
    pub(crate) clients: Vec<u16>,
    pub(crate) admins: Vec<u16>,
    pub(crate) fronts: [u16; 2],
    pub(crate) mock: u16,
}

impl Site {
    pub(crate) fn new(servers: u16) -> Self {
        let (first, directory) = (free_ports(3 + 3 * servers), Directory::default());
        let row = |row: u16| (0..servers).map(|id| first + 3 + row * servers + id).collect();
        directory.write("secret", SECRET);
        let (peers, clients, admins) = (row(0), row(1), row(2));
        Self { directory, peers, clients, admins, fronts: [first, first + 1], mock: first + 2 }
    }

    /// Starts the mock, one server and the first front end.
    pub(crate) fn small() -> (Self, [Process; 3]) {
        let site = Self::new(1);
        let (mock, server) = (site.start_mock(), site.start_server(CURRENT, 0));
        site.await_ready(0);
        let front = site.start_front(CURRENT, 0);
        (site, [mock, server, front])
    }

    pub(crate) fn spawn(&self, binary: &str, line: &str) -> Process {
        Process::spawn(&mut command(binary, line, &self.directory), &self.directory)
    }

    /// Runs a command that must succeed, and returns its output.
    pub(crate) fn run(&self, line: &str) -> String {
        let mut command = self.spawn(CURRENT, line);
        assert!(command.wait().success(), "{}", command.output());
        command.output()
    }

    pub(crate) fn start_mock(&self) -> Process {
        let mock = self.spawn(CURRENT, &format!("mock --flaky --listen 127.0.0.1:{}", self.mock));
        port_after(&mock, "Mock: ");
        mock
    }

    /// Starts a server with frequent snapshots. It may not be ready yet.
    ///
    /// With a shorter heartbeat timeout, a busy machine causes one view change after another.
    pub(crate) fn start_server(&self, binary: &str, id: usize) -> Process {
        self.start_server_with(binary, id, "")
    }

    pub(crate) fn start_server_with(&self, binary: &str, id: usize, flags: &str) -> Process {
        let peers = self
            .peers
            .iter()
            .enumerate()
            .map(|(id, port)| format!(" --peer {id}=127.0.0.1:{port}"));
        let (peers, mock) = (peers.collect::<String>(), format!("http://127.0.0.1:{}", self.mock));
        let (clients, admin, is_group) = (self.clients[id], self.admins[id], self.peers.len() > 1);
        let line = format!(
            "AUCTION_AUTO_REPLACE={is_group} serve --id {id} --data data-{id} {peers}
             --clients 127.0.0.1:{clients} --admin 127.0.0.1:{admin} --client-secret-file secret
             --payment-url {mock}/charges --webhook-url {mock}/webhooks
             --heartbeat-timeout 1s --snapshot-interval 500 {flags}"
        );
        self.spawn(binary, &line)
    }

    fn servers(&self) -> Vec<String> {
        self.clients.iter().map(|port| format!("127.0.0.1:{port}")).collect()
    }

    /// Starts a front end, and waits until it listens.
    pub(crate) fn start_front(&self, binary: &str, index: usize) -> Process {
        let (port, servers) = (self.fronts[index], self.servers().join(","));
        let flags = "--client-secret-file secret --deadline 2s";
        let front = self
            .spawn(binary, &format!("front --listen 127.0.0.1:{port} --servers {servers} {flags}"));
        port_after(&front, "Auctions: ");
        front
    }

    pub(crate) fn await_ready(&self, id: usize) -> serde_json::Value {
        http::await_value(self.admins[id], "/status", "/ready", true)
    }

    /// Calls the servers directly, as an operator would.
    pub(crate) fn operate<T>(&self, work: impl AsyncFn(ActorSystem) -> Result<T, ActorError>) -> T {
        let runtime =
            tokio::runtime::Builder::new_current_thread().enable_all().build().expect("a runtime");
        until(|| {
            runtime.block_on(async {
                let security = ClientSecurity::shared_secret(SECRET).expect("long enough");
                let client = RemoteClient::<Actors<Types>>::connect(self.servers(), security).await;
                let system = ActorSystem::remote(client.map_err(|error| error.to_string())?);
                work(system).await.map_err(|error| error.to_string())
            })
        })
    }

    /// Makes the group drop its events at once, so that no stream can resume.
    pub(crate) fn keep_no_events(&self) {
        self.operate(async |system| {
            let mut limits = system.stats().await?.disk_limits;
            limits.event_disk_bytes_max = 1;
            system.set_disk_limits(limits).await
        });
    }
}

/// Waits until a process prints a local URL after `label`, and returns its port.
pub(crate) fn port_after(process: &Process, label: &str) -> u16 {
    let port = |output: &str| {
        output.split_once(&format!("{label}http://127.0.0.1:"))?.1.split_once('/')?.0.parse().ok()
    };
    until(|| port(&process.output()).ok_or_else(|| process.output()))
}
