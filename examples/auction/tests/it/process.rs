//! Starts the processes of a site.

use crate::http;
use auction::Types;
use std::{
    fs,
    net::TcpListener,
    os::unix::process::ExitStatusExt,
    path::PathBuf,
    process::{Child, Command, ExitStatus, Stdio},
    sync::atomic::{AtomicU16, Ordering},
    time::{Duration, Instant},
};
use vsr_actor::{
    ClientSecurity, RemoteClient,
    actors::{ActorError, ActorSystem, Actors},
};

/// How long anything may take on a busy machine.
pub(crate) const PATIENCE: Duration = Duration::from_secs(60);

pub(crate) const CURRENT: &str = env!("CARGO_BIN_EXE_auction");
pub(crate) const NEXT: &str = env!("CARGO_BIN_EXE_auction-next");

const SECRET: &str = "0123456789abcdef0123456789abcdef";

/// Reserves a block of ports, below those that the system and other tests hand out.
///
/// The ports of a killed process are unbound. So the returned listener holds the first port of the block,
/// which keeps concurrent tests away from the others.
fn reserve_ports() -> (u16, TcpListener) {
    const BLOCK_SIZE: u16 = 16;
    let bind = |port| TcpListener::bind(("127.0.0.1", port)).ok();
    let reserve = |start: u16| {
        let lock = bind(start)?;
        (start + 1..start + BLOCK_SIZE).all(|port| bind(port).is_some()).then_some((start + 1, lock))
    };
    (10_000..10_960).step_by(BLOCK_SIZE.into()).find_map(reserve).expect("a block of ports is free")
}

/// The directory and the ports of a site. The directory is kept if the test fails, because it has the logs.
pub(crate) struct Site {
    pub(crate) directory: PathBuf,
    pub(crate) peers: Vec<u16>,
    pub(crate) clients: Vec<u16>,
    pub(crate) admins: Vec<u16>,
    pub(crate) fronts: [u16; 2],
    pub(crate) mock: u16,
    _reservation: TcpListener,
}

impl Site {
    pub(crate) fn new(servers: u16) -> Self {
        let (first, _reservation) = reserve_ports();
        let row = |row: u16| (0..servers).map(|id| first + 3 + row * servers + id).collect();
        let directory = std::env::temp_dir().join(format!("auction-{}-{first}", std::process::id()));
        let _ = fs::remove_dir_all(&directory);
        fs::create_dir_all(&directory).expect("writable");
        fs::write(directory.join("secret"), SECRET).expect("writable");
        let (peers, clients, admins) = (row(0), row(1), row(2));
        Self { directory, peers, clients, admins, fronts: [first, first + 1], mock: first + 2, _reservation }
    }

    /// Starts the mock, one server and the first front end.
    pub(crate) fn small() -> (Self, [Process; 3]) {
        let site = Self::new(1);
        let (mock, server) = (site.start_mock(), site.start_server(CURRENT, 0));
        site.await_ready(0);
        let front = site.start_front(CURRENT, 0);
        (site, [mock, server, front])
    }

    /// Starts a process. As in a shell, words like `NAME=value` at the start of `line` are variables.
    pub(crate) fn spawn(&self, binary: &str, line: &str) -> Process {
        static COUNT: AtomicU16 = AtomicU16::new(0);
        let log = self.directory.join(format!("output-{:03}", COUNT.fetch_add(1, Ordering::Relaxed)));
        fs::write(&log, format!("$ {binary} {line}\n")).expect("writable");
        let file = || fs::File::options().append(true).open(&log).expect("writable");
        let (mut command, mut words) = (Command::new(binary), line.split_whitespace().peekable());
        while let Some(variable) = words.next_if(|word| word.contains('=')) {
            command.envs(variable.split_once('='));
        }
        command.args(words).current_dir(&self.directory).stdin(Stdio::null()).stdout(file()).stderr(file());
        Process { child: command.spawn().expect("the binary starts"), log }
    }

    /// Runs a command that must succeed, and returns its output.
    pub(crate) fn run(&self, line: &str) -> String {
        let mut command = self.spawn(CURRENT, line);
        assert!(command.wait().success(), "{}", command.output());
        command.output()
    }

    pub(crate) fn start_mock(&self) -> Process {
        let mock = self.spawn(CURRENT, &format!("mock --flaky --listen 127.0.0.1:{}", self.mock));
        mock.port_after("Mock: ");
        mock
    }

    /// Starts a server with frequent snapshots. It may not be ready yet.
    ///
    /// With a shorter heartbeat timeout, a busy machine causes one view change after another.
    pub(crate) fn start_server(&self, binary: &str, id: usize) -> Process {
        self.start_server_with(binary, id, "")
    }

    pub(crate) fn start_server_with(&self, binary: &str, id: usize, flags: &str) -> Process {
        let peers = self.peers.iter().enumerate().map(|(id, port)| format!(" --peer {id}=127.0.0.1:{port}"));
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
        let front =
            self.spawn(binary, &format!("front --listen 127.0.0.1:{port} --servers {servers} {flags}"));
        front.port_after("Auctions: ");
        front
    }

    pub(crate) fn await_ready(&self, id: usize) -> serde_json::Value {
        http::await_value(self.admins[id], "/status", "/ready", true)
    }

    /// Calls the servers directly, as an operator would.
    pub(crate) fn operate<T>(&self, work: impl AsyncFn(ActorSystem) -> Result<T, ActorError>) -> T {
        let runtime = tokio::runtime::Builder::new_current_thread().enable_all().build().expect("a runtime");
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
            let mut limits = system.stats().await?.limits;
            limits.event_bytes_max = 1;
            system.set_limits(limits).await
        });
    }
}

impl Drop for Site {
    fn drop(&mut self) {
        if std::thread::panicking() {
            eprintln!("the logs are in {}", self.directory.display());
        } else {
            let _ = fs::remove_dir_all(&self.directory);
        }
    }
}

/// A running process. Dropping it sends SIGKILL.
pub(crate) struct Process {
    child: Child,
    log: PathBuf,
}

impl Process {
    pub(crate) fn output(&self) -> String {
        String::from_utf8_lossy(&fs::read(&self.log).expect("it was created")).into_owned()
    }

    /// Waits until the process prints a local URL after `label`, and returns its port.
    pub(crate) fn port_after(&self, label: &str) -> u16 {
        let port = |output: &str| {
            output.split_once(&format!("{label}http://127.0.0.1:"))?.1.split_once('/')?.0.parse().ok()
        };
        until(|| port(&self.output()).ok_or_else(|| self.output()))
    }

    pub(crate) fn wait(&mut self) -> ExitStatus {
        until(|| self.child.try_wait().expect("it is our child").ok_or_else(|| self.output()))
    }

    /// Sends SIGKILL, and checks that the process had not exited by itself.
    pub(crate) fn kill(&mut self) {
        self.child.kill().expect("it is our child");
        assert_eq!(self.wait().signal(), Some(9), "{}", self.output());
    }

    /// Sends SIGTERM, and checks that the process shuts down gracefully.
    pub(crate) fn stop(&mut self) {
        let sent = Command::new("sh").args(["-c", &format!("kill -TERM {}", self.child.id())]).status();
        assert!(sent.expect("sh runs").success() && self.wait().success(), "{}", self.output());
    }
}

impl Drop for Process {
    fn drop(&mut self) {
        // This fails if it has exited already.
        let _ = self.child.kill();
        let _ = self.child.wait();
    }
}

/// Repeats `attempt` until it succeeds, and panics with its last error if that takes too long.
#[track_caller]
pub(crate) fn until<T>(mut attempt: impl FnMut() -> Result<T, String>) -> T {
    let began = Instant::now();
    loop {
        match attempt() {
            Ok(value) => return value,
            Err(error) => assert!(began.elapsed() < PATIENCE, "{error}"),
        }
        std::thread::sleep(Duration::from_millis(20));
    }
}
