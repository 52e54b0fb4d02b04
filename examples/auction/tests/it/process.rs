//! Starts the processes of a site.

use auction::Types;
use std::ops::Deref;
use vsr_actor::{
    ClientSecurity, RemoteClient,
    actors::{ActorError, ActorSystem, Actors},
};
use vsr_test_support::{Process, ProcessGroup, free_ports, until};

pub(crate) const CURRENT: &str = env!("CARGO_BIN_EXE_auction");
pub(crate) const NEXT: &str = env!("CARGO_BIN_EXE_auction-next");

const SECRET: &str = "0123456789abcdef0123456789abcdef";

/// A group of servers, and the ports of the front ends and of the mock.
pub(crate) struct Site {
    group: ProcessGroup,
    pub(crate) fronts: [u16; 2],
    pub(crate) mock: u16,
}

impl Deref for Site {
    type Target = ProcessGroup;

    fn deref(&self) -> &Self::Target {
        &self.group
    }
}

impl Site {
    pub(crate) fn new(servers: u16) -> Self {
        let group = ProcessGroup::new(servers.into());
        group.directory.write("secret", SECRET);

        let first = free_ports(3);
        Self { group, fronts: [first, first + 1], mock: first + 2 }
    }

    /// Starts the mock, one server and the first front end.
    pub(crate) fn small() -> (Self, [Process; 3]) {
        let site = Self::new(1);
        let (mock, server) = (site.start_mock(), site.start_server(CURRENT, 0));
        site.await_ready(0);
        let front = site.start_front(CURRENT, 0);
        (site, [mock, server, front])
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
        let mock = format!("http://127.0.0.1:{}", self.mock);
        let is_group = self.ports.len() > 1;
        let serve = self.serve_line(id);
        let line = format!(
            "AUCTION_AUTO_REPLACE={is_group} {serve} --client-secret-file secret
             --payment-url {mock}/charges --webhook-url {mock}/webhooks
             --heartbeat-timeout 1s --snapshot-interval 500 {flags}"
        );
        self.spawn(binary, &line)
    }

    fn servers(&self) -> Vec<String> {
        self.ports.iter().map(|ports| ports.client_address()).collect()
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

    /// Calls the servers directly, as an operator would.
    pub(crate) fn operate<T>(&self, work: impl AsyncFn(ActorSystem) -> Result<T, ActorError>) -> T {
        let runtime =
            tokio::runtime::Builder::new_current_thread().enable_all().build().expect("a runtime");
        until(|| {
            runtime.block_on(async {
                let security = ClientSecurity::shared_secret(SECRET).expect("long enough");
                let client =
                    RemoteClient::<Actors<Types, 1>>::connect(self.servers(), security).await;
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
