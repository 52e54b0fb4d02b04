//! Runs the application's binary.

use std::ops::Deref;
use vsr_test_support::{Ports, Process, ProcessGroup, get, http, until};

/// The application that listens on some ports.
pub(crate) trait Application {
    /// Returns the flags for all ports but that of the peers.
    fn web_flags(self) -> String;
    fn await_ready(self);
    fn get(self, path: &str) -> String;
    fn post(self, path: &str, key: &str, json: &str) -> Result<String, String>;
}

impl Application for Ports {
    fn web_flags(self) -> String {
        let Self { admin, http, .. } = self;
        format!(
            "--listen 127.0.0.1:{http} --replica-admin 127.0.0.1:{admin} --replica-clients 127.0.0.1:0"
        )
    }

    fn await_ready(self) {
        until(|| body(get(("127.0.0.1", self.admin), "/readyz")));
    }

    fn get(self, path: &str) -> String {
        until(|| body(get(("127.0.0.1", self.http), path)))
    }

    fn post(self, path: &str, key: &str, json: &str) -> Result<String, String> {
        let request = format!(
            "POST {path} HTTP/1.1\r\nHost: localhost\r\nConnection: close\r\nIdempotency-Key: {key}\r\n\
             Content-Type: application/json\r\nContent-Length: {}\r\n\r\n{json}",
            json.len()
        );
        body(http(("127.0.0.1", self.http), &request, None))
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

pub(crate) struct Site(ProcessGroup);

impl Deref for Site {
    type Target = ProcessGroup;

    fn deref(&self) -> &Self::Target {
        &self.0
    }
}

impl Site {
    pub(crate) fn new(replicas: usize) -> Self {
        Self(ProcessGroup::new(replicas))
    }

    pub(crate) fn web_command(&self, id: usize) -> String {
        let peers = peers(&self.ports);
        let ports = self.ports[id].web_flags();
        format!("web --replica-id {id} --replica-data data-{id} --replica-peer {peers} {ports}")
    }

    pub(crate) fn spawn(&self, line: &str) -> Process {
        self.0.spawn(env!("CARGO_BIN_EXE_billing"), line)
    }

    /// Runs a command that must exit with this code, and returns its output.
    #[track_caller]
    pub(crate) fn run(&self, code: i32, line: &str) -> String {
        let mut process = self.spawn(line);
        assert_eq!(process.wait().code(), Some(code), "{line}: {}", process.output());
        process.output()
    }
}
