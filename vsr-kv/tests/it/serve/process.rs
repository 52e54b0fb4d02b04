//! Helpers that start `vsr-kv serve` processes and query their ports.

use std::{
    io::{BufRead, BufReader, Read, Write},
    net::{SocketAddr, TcpStream},
    ops::Deref,
    path::Path,
    process::{Command, Stdio},
};
use vsr_test_support::{PATIENCE, Process, ProcessGroup, http, until_some};

/// Three replicas and their directories.
pub(super) struct KvGroup {
    group: ProcessGroup,
    /// The values of `--peer`, which some tests change.
    pub(super) peers: Vec<String>,
}

impl Deref for KvGroup {
    type Target = ProcessGroup;

    fn deref(&self) -> &Self::Target {
        &self.group
    }
}

impl KvGroup {
    pub(super) fn new() -> Self {
        let group = ProcessGroup::new(3);
        let peers = (0..3).map(|id| format!("{id}={}", group.ports[id].peer_address())).collect();
        Self { group, peers }
    }

    /// A group that has only R0.
    pub(super) fn alone() -> Self {
        let mut group = Self::new();
        group.peers.truncate(1);
        group
    }

    /// The arguments of a replica, but for its data.
    pub(super) fn arguments(&self, id: usize) -> Vec<String> {
        let mut arguments = vec!["--id".to_owned(), id.to_string()];
        for peer in &self.peers {
            arguments.extend(["--peer".to_owned(), peer.clone()]);
        }
        let more = "--redis 127.0.0.1:0 --admin 127.0.0.1:0 --heartbeat-interval 20ms --heartbeat-timeout 150ms";
        arguments.extend(more.split(' ').map(str::to_owned));
        arguments
    }

    pub(super) fn start(&self, id: usize) -> Replica {
        self.start_with(id, &[])
    }

    pub(super) fn start_with(&self, id: usize, more: &[String]) -> Replica {
        let mut arguments = self.arguments(id);
        arguments.extend(["--data".to_owned(), self.data(id).display().to_string()]);
        arguments.extend_from_slice(more);
        Replica::start(&arguments, &self.directory.join(format!("log-{id}")))
    }

    pub(super) fn start_all(&self) -> Vec<Replica> {
        let replicas: Vec<_> = (0..3).map(|id| self.start(id)).collect();
        replicas.iter().for_each(Replica::await_ready);
        replicas
    }
}

const PROGRAM: &str = env!("CARGO_BIN_EXE_vsr-kv");

fn program() -> Command {
    Command::new(PROGRAM)
}

/// A running replica. Killed, if the test fails before it ends.
pub(super) struct Replica {
    process: Process,
    pub(super) redis: SocketAddr,
    pub(super) admin: SocketAddr,
}

fn spawn(mut program: Command, arguments: &[String], log: &Path) -> Process {
    Process::logging_to(
        program.arg("serve").args(arguments).stdin(Stdio::null()).stdout(Stdio::piped()),
        log,
    )
}

/// How a replica ends that is refused: its exit code, and all it logged.
pub(super) fn refused(arguments: &[String], log: &Path) -> (Option<i32>, String) {
    let mut process = spawn(program(), arguments, log);
    (process.wait().code(), process.output())
}

impl Replica {
    pub(super) fn start(arguments: &[String], log: &Path) -> Self {
        Self::start_as(program(), arguments, log)
    }

    /// One that may have so many files open at a time.
    pub(super) fn start_with_files(files_max: u32, arguments: &[String], log: &Path) -> Self {
        let mut shell = Command::new("sh");
        shell.args(["-c", &format!("ulimit -n {files_max} && exec \"$0\" \"$@\""), PROGRAM]);
        Self::start_as(shell, arguments, log)
    }

    /// Returns without waiting until it listens. Only its admin port, which the arguments fix, can be used.
    pub(super) fn start_without_banner(arguments: &[String], log: &Path, admin: &str) -> Self {
        let admin = admin.parse().expect("an address");
        Self { process: spawn(program(), arguments, log), redis: admin, admin }
    }

    fn start_as(program: Command, arguments: &[String], log: &Path) -> Self {
        let mut process = spawn(program, arguments, log);
        let mut line = String::new();
        let output = process.child.stdout.take().expect("it is piped");
        BufReader::new(output).read_line(&mut line).expect("text");
        let address = |before: &str| {
            let rest = line
                .split(before)
                .nth(1)
                .unwrap_or_else(|| panic!("{line:?}\n{}", process.output()));
            rest.split([',', '/', '\n'])
                .next()
                .and_then(|address| address.parse().ok())
                .expect(before)
        };
        let (redis, admin) = (address("redis "), address("admin http://"));
        Self { process, redis, admin }
    }

    pub(super) fn log(&self) -> String {
        self.process.output()
    }

    /// The status code and the body of an answer of the admin port; the head, too.
    pub(super) fn ask(&self, method: &str, path: &str) -> std::io::Result<(u16, String, String)> {
        let text =
            http(self.admin, &format!("{method} {path} HTTP/1.1\r\nHost: test\r\n\r\n"), None)?;
        let (head, body) = text.split_once("\r\n\r\n").expect("a head");
        let code = head.split(' ').nth(1).and_then(|code| code.parse().ok()).expect("a code");
        Ok((code, head.to_lowercase(), body.to_owned()))
    }

    pub(super) fn get(&self, path: &str) -> (u16, String) {
        let (code, _, body) = self.ask("GET", path).expect("it answers");
        (code, body)
    }

    pub(super) fn status(&self) -> serde_json::Value {
        serde_json::from_str(&self.get("/status").1).expect("JSON")
    }

    pub(super) fn is_primary(&self) -> bool {
        self.status()["protocol"]["is_primary"] == true
    }

    pub(super) fn await_ready(&self) {
        let ready = || (self.get("/readyz").0 == 200).then_some(());
        until_some(ready, || format!("{}\n{}", self.get("/readyz").1, self.log()));
    }

    /// Writes a value, and waits until it is acknowledged.
    pub(super) fn set(&self, key: &str, value: &str) {
        assert_eq!(self.say(&format!("SET {key} {value}"))[..], ["+OK"]);
    }

    /// A value that must be there.
    pub(super) fn value(&self, key: &str) -> String {
        let mut lines = self.say(&format!("GET {key}"));
        assert!(lines.len() == 2 && lines[0].starts_with('$'), "{key}: {lines:?}");
        lines.remove(1)
    }

    /// One line at the Redis port, and the lines of the answer.
    pub(super) fn say(&self, request: &str) -> Vec<String> {
        let mut connection = TcpStream::connect(self.redis).expect("it listens");
        connection.set_read_timeout(Some(PATIENCE)).expect("a connection");
        write!(connection, "{request}\r\nQUIT\r\n").expect("an open connection");
        let mut answer = String::new();
        connection.read_to_string(&mut answer).expect("text, and an orderly end");
        let mut lines: Vec<_> = answer.lines().map(str::to_owned).collect();
        assert_eq!(lines.pop().as_deref(), Some("+OK"), "{request}: the answer to QUIT comes last");
        lines
    }

    /// Has something under way at the Redis port, on a connection that stays open: what was sent with it is
    /// answered.
    pub(super) fn begin(&self, request: &str) -> TcpStream {
        let mut connection = TcpStream::connect(self.redis).expect("it listens");
        connection.set_read_timeout(Some(PATIENCE)).expect("a connection");
        connection
            .write_all(format!("PING\r\n{request}\r\n").as_bytes())
            .expect("an open connection");
        let mut answer = [0; 7];
        connection.read_exact(&mut answer).expect("an answer");
        assert_eq!(&answer, b"+PONG\r\n");
        connection
    }

    pub(super) fn kill(mut self) {
        self.process.child.kill().expect("it runs");
    }

    /// Sends it signals, by their names, one right after the other.
    pub(super) fn signal(&self, names: &[&str]) {
        self.process.signal(names);
    }

    /// Tells it to end, and returns its exit code.
    pub(super) fn terminate(mut self) -> Option<i32> {
        self.signal(&["TERM"]);
        self.process.wait().code()
    }

    /// Waits until it has ended by itself.
    pub(super) fn ended(mut self) -> (Option<i32>, String) {
        (self.process.wait().code(), self.log())
    }
}
