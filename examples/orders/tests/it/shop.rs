//! Starts the processes of a shop.

use super::*;
use orders::mock::{self, Ledger};
use serde_json::{Value, json};
use std::ops::Deref;
use tokio::runtime::Runtime;
use vsr_actor::{
    ClientSecurity, RemoteClient,
    actors::{ActorSystem, ActorTypes, Actors, Effects},
};
use vsr_server::{Running, Server};
use vsr_test_support::{Ports, Process, ProcessGroup, free_ports, get, until};

pub(crate) const CURRENT: &str = env!("CARGO_BIN_EXE_orders");
pub(crate) const NEXT: &str = env!("CARGO_BIN_EXE_orders-next");

pub(crate) struct Shop {
    pub(crate) runtime: Runtime,
    group: ProcessGroup,
    pub(crate) servers: u16,
    mock_port: u16,
}

impl Deref for Shop {
    type Target = ProcessGroup;

    fn deref(&self) -> &Self::Target {
        &self.group
    }
}

impl Shop {
    /// Starts the mock.
    pub(crate) fn new(servers: u16) -> Self {
        let runtime = Runtime::new().unwrap();
        let mock_port = free_ports(1);
        runtime.block_on(async { mock::spawn(([127, 0, 0, 1], mock_port).into()) }).unwrap();

        // Commands name the first server's port even if there is no server.
        let group = ProcessGroup::new(servers.max(1).into());
        Self { runtime, group, servers, mock_port }
    }

    /// Also starts one server, with pens and desks.
    pub(crate) fn small() -> (Self, Process) {
        Self::new(1).stocked("")
    }

    pub(crate) fn stocked(self, variables: &str) -> (Self, Process) {
        let (server, shop) = (self.start(CURRENT, 0, variables), self);
        shop.await_ready(0);
        shop.ok(r#"actors send product pen {"Add":{"count":500,"cents":250}}"#);
        shop.ok(r#"actors send product desk {"Add":{"count":9,"cents":40000}}"#);
        (shop, server)
    }

    /// Returns the ports for peers, clients, operators and the gateway.
    pub(crate) fn ports(&self, id: u16) -> [u16; 4] {
        let Ports { peers, clients, admin, http } = self.group.ports[usize::from(id)];
        [peers, clients, admin, http]
    }

    pub(crate) fn provider_url(&self) -> String {
        format!("http://127.0.0.1:{}", self.mock_port)
    }

    pub(crate) fn spawn(&self, binary: &str, line: &str) -> Process {
        let line = format!("ORDERS_PROVIDER_URL={} {line}", self.provider_url());
        self.group.spawn(binary, &line)
    }

    /// `before` has variables, and `serve` follows it. With a shorter heartbeat timeout, a busy machine causes one view
    /// change after another.
    pub(crate) fn start(&self, binary: &str, id: u16, before: &str) -> Process {
        self.start_among(self.servers, binary, id, before)
    }

    pub(crate) fn start_among(&self, servers: u16, binary: &str, id: u16, before: &str) -> Process {
        let peers: String = (0..servers)
            .map(|id| format!(" --peer {id}=127.0.0.1:{}", self.ports(id)[0]))
            .collect();
        let ([_, clients, admin, http], is_group) = (self.ports(id), servers > 1);
        let line = format!(
            "ORDERS_AUTO_REPLACE={is_group} ORDERS_HTTP_LISTEN=127.0.0.1:{http} {before}
             serve --id {id} --data data-{id} {peers} --clients 127.0.0.1:{clients}
             --admin 127.0.0.1:{admin} --heartbeat-timeout 1s --snapshot-interval 500"
        );
        self.spawn(binary, &line)
    }

    /// Starts the only server, with other types than those of the shop.
    pub(crate) fn serve_in_process<T: ActorTypes>(&self, effects: Effects) -> Running<Actors<T>> {
        let server = Server::<Actors<T>>::with_actors("orders", effects);

        let [peer, clients, admin, _] = self.ports(0).map(|port| format!("127.0.0.1:{port}"));
        let settings = json!({
            "id": 0,
            "data": self.directory.join("data"),
            "peer": [format!("0={peer}")],
            "clients": clients,
            "admin": admin,
        });
        let options = server.options(serde_json::from_value(settings).unwrap()).unwrap();
        let running = self.runtime.block_on(server.start(options, None)).unwrap();
        self.await_ready(0);
        running
    }

    /// Replaces the only server, which must have stopped, with one from the file `backup`.
    pub(crate) fn restore(&self) -> Process {
        self.lose_disk(0);
        let line =
            format!("restore --from backup --data data-0 --peer 0=127.0.0.1:{}", self.ports(0)[0]);
        let mut command = self.spawn(CURRENT, &line);
        command.await_success();

        let output = command.output();
        let cluster =
            output.split("cluster-").nth(1).and_then(|rest| rest.split(',').next()).expect(&output);
        let server = self.start(CURRENT, 0, &format!("ORDERS_CLUSTER_ID={cluster}"));
        self.await_ready(0);
        server
    }

    /// Runs a command against the first server, and returns whether it has succeeded, and its output.
    pub(crate) fn run(&self, line: &str) -> (bool, String) {
        self.run_at(0, line)
    }

    pub(crate) fn run_at(&self, id: u16, line: &str) -> (bool, String) {
        let mut process =
            self.spawn(CURRENT, &format!("{line} --admin 127.0.0.1:{}", self.ports(id)[2]));
        (process.wait().success(), process.output())
    }

    pub(crate) fn ok(&self, line: &str) -> String {
        let (has_succeeded, output) = self.run(line);
        assert!(has_succeeded, "{line}: {output}");
        output
    }

    /// Repeats a command until its output has a text. Runs of spaces count as one.
    pub(crate) fn await_output(&self, line: &str, text: &str) {
        until(|| {
            let output = self
                .run(line)
                .1
                .split(' ')
                .filter(|word| !word.is_empty())
                .collect::<Vec<_>>()
                .join(" ");
            if output.contains(text) {
                Ok(())
            } else {
                Err(format!("{line} does not print {text}: {output}"))
            }
        });
    }

    /// Returns the number of the question that a saga asks, given its type and key.
    pub(crate) fn await_question(&self, saga: &str) -> u64 {
        until(|| {
            let output = self.ok(&format!("workflows show {saga} --json"));
            serde_json::from_str::<Value>(&output).unwrap()["question"]["number"]
                .as_u64()
                .ok_or(output)
        })
    }

    pub(crate) fn status(&self, id: u16) -> Result<Value, String> {
        self.group.status(id.into())
    }

    pub(crate) fn await_ready(&self, id: u16) -> Value {
        self.group.await_ready(id.into())
    }

    /// Waits until the servers' version is active and its migration has ended. The next version refuses to start before that.
    pub(crate) fn await_migration(&self) {
        let system = self.connect();
        until(|| {
            let versions = self.status(0)?["versions"].take();
            if versions["active"] != versions["members"][0]["offers"] {
                return Err(versions.to_string());
            }

            let stats = self.runtime.block_on(async {
                // The migration begins with the first command under the new version.
                system.resume_effects().await?;
                system.stats().await
            });
            let migrations = stats.map_err(|error| error.to_string())?.migrations;
            if migrations.is_empty() { Ok(()) } else { Err(format!("{migrations:?}")) }
        });
    }

    pub(crate) fn primary(&self) -> u16 {
        let leads =
            |status: Value| status["ready"] == true && status["protocol"]["is_primary"] == true;
        until(|| {
            (0..self.servers)
                .find(|id| self.status(*id).is_ok_and(leads))
                .ok_or("there is no primary".into())
        })
    }

    pub(crate) fn ledger(&self) -> Ledger {
        json(self.mock_port, "/").unwrap()
    }

    pub(crate) fn connect(&self) -> ActorSystem {
        self.connect_to(0..self.servers)
    }

    pub(crate) fn connect_to(&self, ids: impl IntoIterator<Item = u16>) -> ActorSystem {
        let servers: Vec<_> =
            ids.into_iter().map(|id| format!("127.0.0.1:{}", self.ports(id)[1])).collect();
        let client = RemoteClient::<Actors<Types>>::connect(servers, ClientSecurity::none());
        ActorSystem::remote(self.runtime.block_on(client).unwrap())
    }
}

pub(crate) fn json<T: serde::de::DeserializeOwned>(port: u16, path: &str) -> Result<T, String> {
    let answer = get(("127.0.0.1", port), path).map_err(|error| error.to_string())?;
    serde_json::from_str(answer.split_once("\r\n\r\n").unwrap_or_default().1).map_err(|_| answer)
}

#[test]
#[cfg(target_os = "linux")]
fn a_probe_that_lives_on_in_a_child_leaves_the_port_free() {
    use vsr_test_support::probe_port;

    let port = free_ports(1);
    let _probe = probe_port(port).unwrap();

    let _listener = std::net::TcpListener::bind(("127.0.0.1", port)).unwrap();
    assert!(probe_port(port).is_err());
}
