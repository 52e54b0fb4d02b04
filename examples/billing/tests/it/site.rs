//! Runs the application's binary.

use vsr_test_support::{Directory, Process, command, free_ports, get, http, until};

/// The ports of one process.
#[derive(Clone, Copy)]
pub(crate) struct Ports {
    pub(crate) peers: u16,
    pub(crate) admin: u16,
    pub(crate) web: u16,
}

impl Ports {
    pub(crate) fn free() -> Self {
        let first = free_ports(3);
        Self { peers: first, admin: first + 1, web: first + 2 }
    }

    /// Returns the flags for all ports but that of the peers.
    pub(crate) fn flags(self) -> String {
        let Self { admin, web, .. } = self;
        format!(
            "--listen 127.0.0.1:{web} --replica-admin 127.0.0.1:{admin} --replica-clients 127.0.0.1:0"
        )
    }

    pub(crate) fn await_ready(self) {
        until(|| body(get(("127.0.0.1", self.admin), "/readyz")));
    }

    pub(crate) fn get(self, path: &str) -> String {
        until(|| body(get(("127.0.0.1", self.web), path)))
    }

    pub(crate) fn post(self, path: &str, key: &str, json: &str) -> Result<String, String> {
        let request = format!(
            "POST {path} HTTP/1.1\r\nHost: localhost\r\nConnection: close\r\nIdempotency-Key: {key}\r\n\
             Content-Type: application/json\r\nContent-Length: {}\r\n\r\n{json}",
            json.len()
        );
        body(http(("127.0.0.1", self.web), &request, None))
    }
}

/// Returns the body of a success, or else the whole answer.
pub(crate) fn body(answer: std::io::Result<String>) -> Result<String, String> {
    let answer = answer.map_err(|error| error.to_string())?;
    match answer.split_once("\r\n\r\n") {
        Some((head, body)) if head.starts_with("HTTP/1.1 2") => Ok(body.trim().to_owned()),
        _ => Err(answer),
    }
}

/// Returns the value of `--peer`.
pub(crate) fn peers(ports: &[Ports]) -> String {
    let peers = (0..).zip(ports).map(|(id, ports)| format!("{id}=127.0.0.1:{}", ports.peers));
    peers.collect::<Vec<_>>().join(",")
}

pub(crate) struct Site {
    directory: Directory,
    pub(crate) ports: Vec<Ports>,
}

impl Site {
    pub(crate) fn new(replicas: usize) -> Self {
        Self {
            directory: Directory::default(),
            ports: (0..replicas).map(|_| Ports::free()).collect(),
        }
    }

    pub(crate) fn web_command(&self, id: usize) -> String {
        let peers = peers(&self.ports);
        let ports = self.ports[id].flags();
        format!("web --replica-id {id} --replica-data data-{id} --replica-peer {peers} {ports}")
    }

    pub(crate) fn spawn(&self, line: &str) -> Process {
        Process::spawn(
            &mut command(env!("CARGO_BIN_EXE_billing"), line, &self.directory),
            &self.directory,
        )
    }

    /// Runs a command that must exit with this code, and returns its output.
    #[track_caller]
    pub(crate) fn run(&self, code: i32, line: &str) -> String {
        let mut process = self.spawn(line);
        assert_eq!(process.wait().code(), Some(code), "{line}: {}", process.output());
        process.output()
    }
}
