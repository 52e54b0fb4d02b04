//! Starts the example servers and their commands.

use std::{ops::Deref, process::Command};
pub(crate) use vsr_test_support::Ports;
use vsr_test_support::{ProcessGroup, command, http, until};

/// A binary of this package.
#[derive(Clone, Copy, Debug)]
pub(crate) struct Binary {
    pub(crate) name: &'static str,
    pub(crate) path: &'static str,
}

/// Durable actors, whose version is the variable `RELEASE`.
pub(crate) const ALARM: Binary = Binary { name: "alarm", path: env!("CARGO_BIN_EXE_alarm") };
/// A plain state machine.
pub(crate) const BANK: Binary = Binary { name: "bank", path: env!("CARGO_BIN_EXE_plain-bank") };
pub(crate) const BANK_CLIENT: Binary =
    Binary { name: "bank-client", path: env!("CARGO_BIN_EXE_plain-bank-client") };
/// Durable actors.
pub(crate) const SHOP: Binary = Binary { name: "shop", path: env!("CARGO_BIN_EXE_shop") };
/// A `VsrServer`.
pub(crate) const TALLY: Binary = Binary { name: "tally", path: env!("CARGO_BIN_EXE_tally") };

/// A group of three replicas of one binary, and the commands of that binary.
pub(crate) struct Site {
    pub(crate) binary: Binary,
    group: ProcessGroup,
}

impl Deref for Site {
    type Target = ProcessGroup;

    fn deref(&self) -> &Self::Target {
        &self.group
    }
}

impl Site {
    pub(crate) fn new(binary: Binary) -> Self {
        Self { binary, group: ProcessGroup::new(3) }
    }

    /// Runs a command to its end. Returns its exit code and all its output.
    pub(crate) fn run(&self, line: &str) -> (i32, String) {
        self.spawn(self.binary, line, self.ports[0]).ended()
    }

    /// Like [`run`](Self::run), with a variable whose value may contain white space.
    pub(crate) fn run_with(&self, name: &str, value: &str, line: &str) -> (i32, String) {
        let mut command = command(self.binary.path, line, &self.directory);
        command.env(name, value);
        self.spawn_command(command, self.ports[0]).ended()
    }

    /// Runs a command that must succeed, and returns its output.
    #[track_caller]
    pub(crate) fn ok(&self, line: &str) -> String {
        let (code, text) = self.run(line);
        assert_eq!(code, 0, "{line}: {text}");
        text
    }

    /// Runs a command that must fail with this exit code and this in its message.
    #[track_caller]
    pub(crate) fn fails(&self, line: &str, code: i32, message: &str) {
        let ended = self.run(line);
        assert!(ended.0 == code && ended.1.contains(message), "{line}: {ended:?}");
    }

    /// Repeats a command until it succeeds. A busy machine may cause a failover at any time.
    pub(crate) fn eventually(&self, line: &str) -> String {
        until(|| match self.run(line) {
            (0, text) => Ok(text),
            (_, text) => Err(format!("{line}: {text}")),
        })
    }

    /// Changes the members at whichever of these replicas is the primary.
    pub(crate) fn members(&self, change: &str, replicas: &[&Process]) {
        let admins: Vec<_> = replicas.iter().map(|replica| replica.ports.admin_address()).collect();
        self.eventually(&format!("members {change} --admin {}", admins.join(",")));
    }

    /// Adds an amount to the state through one replica, and returns the total.
    pub(crate) fn add(&self, replica: &Process, amount: u32) -> u64 {
        let (binary, line) = match self.binary.name {
            "bank" => (BANK_CLIENT, format!("{} Ada {amount}", replica.clients)),
            _ => (TALLY, format!("add {amount} --admin {}", replica.ports.admin_address())),
        };
        let (code, text) = self.spawn(binary, &line, replica.ports).ended();
        assert_eq!(code, 0, "{line}: {text}\n{}", replica.output());
        text.split_whitespace().last().and_then(|total| total.parse().ok()).expect(&text)
    }

    pub(crate) fn spawn(&self, binary: Binary, line: &str, ports: Ports) -> Process {
        self.spawn_command(command(binary.path, line, &self.directory), ports)
    }

    pub(crate) fn spawn_command(&self, mut command: Command, ports: Ports) -> Process {
        let process = vsr_test_support::Process::spawn(&mut command, &self.directory);
        Process { process, ports, clients: ports.client_address() }
    }

    /// Starts a replica, with timeouts that keep the tests short.
    pub(crate) fn serve(&self, ports: Ports, flags: &str) -> Process {
        self.serve_with("", ports, flags)
    }

    fn serve_with(&self, variables: &str, ports: Ports, flags: &str) -> Process {
        let timers = "--heartbeat-interval 30ms --heartbeat-timeout 300ms";
        self.spawn(
            self.binary,
            &format!("{variables} serve {flags} {} {timers}", ports.flags()),
            ports,
        )
    }

    /// Starts one of the first three replicas.
    pub(crate) fn start(&self, id: usize, more: &str) -> Process {
        self.start_with("", id, more)
    }

    /// Like [`start`](Self::start), with environment variables.
    pub(crate) fn start_with(&self, variables: &str, id: usize, more: &str) -> Process {
        let flags = format!("--id {id} --data data-{id} {} {more}", self.peer_flags());
        self.serve_with(variables, self.ports[id], &flags)
    }

    pub(crate) fn start_all(&self, more: &str) -> [Process; 3] {
        [0, 1, 2].map(|id| self.start(id, more)).map(Process::ready)
    }

    /// Starts replica 0 as a group of one.
    pub(crate) fn start_alone(&self, more: &str) -> Process {
        self.start_alone_with("", more)
    }

    /// Like [`start_alone`](Self::start_alone), with environment variables.
    pub(crate) fn start_alone_with(&self, variables: &str, more: &str) -> Process {
        let flags =
            format!("--id 0 --data data-0 --peer 0={} {more}", self.ports[0].peer_address());
        self.serve_with(variables, self.ports[0], &flags)
    }

    pub(crate) fn join(&self, id: usize, ports: Ports, member: &Process) -> Process {
        let (listen, join) = (ports.peer_address(), member.ports.peer_address());
        self.serve(ports, &format!("--id {id} --data data-{id} --listen {listen} --join {join}"))
    }
}

/// A running process. Dropping it sends SIGKILL.
pub(crate) struct Process {
    pub(crate) process: vsr_test_support::Process,
    pub(crate) ports: Ports,
    /// The addresses that a client is given, separated by commas.
    pub(crate) clients: String,
}

impl Process {
    /// Returns the most bytes that were resident at once.
    pub(crate) fn peak_memory(&self) -> u64 {
        let status = std::fs::read_to_string(format!("/proc/{}/status", self.process.child.id()))
            .expect("this is Linux");
        let peak =
            status.lines().find_map(|line| line.strip_prefix("VmHWM:")?.trim().strip_suffix(" kB"));
        peak.and_then(|kibibytes| kibibytes.parse::<u64>().ok()).expect("the status has it") << 10
    }

    /// Returns all that it has printed and logged.
    pub(crate) fn output(&self) -> String {
        self.process.output()
    }

    /// Sends raw HTTP to the admin port, and reads until the answer ends or contains `enough`.
    pub(crate) fn http(&self, request: &str, enough: Option<&str>) -> std::io::Result<String> {
        http(self.ports.admin_address(), request, enough)
    }

    /// Returns the whole answer to a POST request with these extra header lines.
    pub(crate) fn post(&self, path: &str, headers: &str, body: &str) -> String {
        let host = if headers.contains("Host:") { "" } else { "Host: localhost\r\n" };
        let request = format!(
            "POST {path} HTTP/1.1\r\n{host}{headers}Content-Length: {}\r\n\r\n{body}",
            body.len()
        );
        self.http(&request, None).expect("it answers")
    }

    /// Waits until the answer to a GET request contains `text`, and returns it.
    pub(crate) fn await_page(&self, path: &str, text: &str) -> String {
        until(|| {
            match self.http(&format!("GET {path} HTTP/1.1\r\nHost: localhost\r\n\r\n"), Some(text))
            {
                Ok(answer) if answer.contains(text) => Ok(answer),
                other => Err(format!("no {text:?} in {path}: {other:?}\n{}", self.output())),
            }
        })
    }

    pub(crate) fn ready(self) -> Self {
        self.await_page("/readyz", "200 OK");
        self
    }

    /// Waits until it has ended by itself. Returns its exit code and its output.
    pub(crate) fn ended(mut self) -> (i32, String) {
        (self.process.wait().code().unwrap_or(-1), self.output())
    }

    /// Sends SIGTERM, and checks that it shuts down gracefully.
    pub(crate) fn stop(mut self) {
        self.process.stop();
    }
}

/// Waits until one of the processes has printed or logged `text`.
pub(crate) fn await_output(processes: &[&Process], text: &str) {
    until(|| {
        let all: String = processes.iter().map(|process| process.output()).collect();
        if all.contains(text) { Ok(()) } else { Err(format!("no {text:?} in:\n{all}")) }
    });
}
