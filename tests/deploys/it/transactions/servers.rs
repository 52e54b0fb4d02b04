//! Three servers of the wallets. Most methods block, so the tests need a runtime with worker threads.

use super::actors::Wallets;
use crate::group::IDS;
use std::env;
use vsr_actor::{ClientSecurity, RemoteClient, actors::ActorSystem};
use vsr_test_support::{PATIENCE, Process, ProcessGroup, until};

const CURRENT: &str = env!("CARGO_BIN_EXE_deploy-wallets");

fn former() -> String {
    env::var("FORMER_WALLETS").expect(
        "FORMER_WALLETS is the absolute path of the `former-wallets` that `.ci/former` builds",
    )
}

#[derive(Clone, Copy)]
pub(super) enum Binary {
    /// Has the library of an earlier release, and no transactions.
    Former { version: u32 },
    /// That release's own server, with transactions and version 1. It exists from 0.1.6 on.
    Released,
    /// Has today's library, and version 1.
    Current,
    /// The same with `--hold-version`.
    Holding,
}

pub(super) struct WalletServers {
    servers: [Option<Process>; 3],
    flags: &'static str,
    // Last, so that the processes have ended before their directory is removed.
    group: ProcessGroup,
}

impl WalletServers {
    /// Starts a new group whose servers get `flags`.
    pub(super) fn new(binary: Binary, flags: &'static str) -> Self {
        let group = ProcessGroup::new(IDS.len());
        let mut servers = Self { servers: Default::default(), flags, group };

        servers.start(&IDS, binary);
        servers
    }

    /// Starts stopped servers, and waits until they are ready.
    pub(super) fn start(&mut self, ids: &[usize], binary: Binary) {
        for &id in ids {
            self.servers[id] = Some(self.spawn(id, binary));
        }
        for &id in ids {
            self.group.await_ready(id);
        }
    }

    fn spawn(&self, id: usize, binary: Binary) -> Process {
        let line = format!("{} {}", self.group.serve_line(id), self.flags);

        match binary {
            Binary::Current => self.group.spawn(CURRENT, &line),
            Binary::Holding => self.group.spawn(CURRENT, &format!("{line} --hold-version")),
            Binary::Former { version } => {
                self.group.spawn(&former(), &format!("WALLETS_VERSION={version} {line}"))
            }
            Binary::Released => self.group.spawn(&format!("{}-released", former()), &line),
        }
    }

    pub(super) fn kill(&mut self, ids: &[usize]) {
        for &id in ids {
            self.servers[id].take().expect("it runs").kill();
        }
    }

    /// Kills some servers at once, and starts them without the group's flags. Later servers get none either.
    pub(super) fn restart_without_flags(&mut self, ids: &[usize], binary: Binary) {
        self.flags = "";
        self.kill(ids);
        self.start(ids, binary);
    }

    /// Restarts one server after the other with `binary`.
    ///
    /// Replica 1 is killed, so that `binary` reads the other binary's log as well as its checkpoints.
    pub(super) fn deploy(&mut self, ids: &[usize], binary: Binary) {
        for &id in ids {
            let mut server = self.servers[id].take().expect("it runs");
            if id == 1 {
                server.kill()
            } else {
                server.stop()
            }

            self.start(&[id], binary);
        }
    }

    pub(super) fn primary(&self) -> usize {
        self.group.await_ready(0)["protocol"]["primary"].as_u64().expect("it is an id") as usize
    }

    /// Makes a replica the primary. The command is repeated, because it fails while that replica is behind.
    pub(super) fn lead(&self, id: usize) {
        until(|| {
            let primary = self.primary();
            if primary == id {
                return Ok(());
            }

            let admin = self.group.ports[primary].admin_address();
            let mut command =
                self.group.spawn(CURRENT, &format!("members lead {id} --admin {admin}"));
            command.wait();
            Err(format!("replica {id} is not the primary: {}", command.output()))
        });
    }

    pub(super) async fn connect(&self) -> ActorSystem {
        let addresses = IDS.map(|id| self.group.ports[id].client_address());
        let client = RemoteClient::<Wallets>::connect(addresses, ClientSecurity::none()).await;

        ActorSystem::remote(client.expect("the group is up")).with_deadline(PATIENCE)
    }
}
