//! Starts the example servers and their commands.

use std::{
    fs,
    io::{Read, Write},
    net::{TcpListener, TcpStream},
    path::PathBuf,
    process::{Child, Command, Stdio},
    sync::atomic::{AtomicU16, Ordering},
    time::{Duration, Instant},
};

/// How long anything may take on a busy machine.
const PATIENCE: Duration = Duration::from_secs(60);

/// A binary of this package.
#[derive(Clone, Copy, Debug)]
pub(crate) struct Binary {
    pub(crate) name: &'static str,
    pub(crate) path: &'static str,
}

/// Durable actors, whose version is the variable `RELEASE`.
pub(crate) const ALARM: Binary = Binary { name: "alarm", path: env!("CARGO_BIN_EXE_alarm") };
/// A plain state machine.
pub(crate) const BANK: Binary = Binary { name: "bank", path: env!("CARGO_BIN_EXE_bank") };
pub(crate) const BANK_CLIENT: Binary =
    Binary { name: "bank-client", path: env!("CARGO_BIN_EXE_bank-client") };
/// Durable actors.
pub(crate) const SHOP: Binary = Binary { name: "shop", path: env!("CARGO_BIN_EXE_shop") };
/// A `VsrServer`.
pub(crate) const TALLY: Binary = Binary { name: "tally", path: env!("CARGO_BIN_EXE_tally") };

/// The ports of one replica.
#[derive(Clone, Copy, Debug)]
pub(crate) struct Ports(pub(crate) u16);

impl Ports {
    /// Returns three free ports in a row, below those that the system and the tests of `vsr-kv` hand out.
    pub(crate) fn free() -> Self {
        static NEXT: AtomicU16 = AtomicU16::new(0);
        let start = (std::process::id() % 10) as u16 * 900;
        loop {
            let first = 11_000 + (start + NEXT.fetch_add(3, Ordering::Relaxed)) % 9000;
            if (first..first + 3).all(|port| TcpListener::bind(("127.0.0.1", port)).is_ok()) {
                return Self(first);
            }
        }
    }

    pub(crate) fn peers(self) -> String {
        format!("127.0.0.1:{}", self.0)
    }

    pub(crate) fn clients(self) -> String {
        format!("127.0.0.1:{}", self.0 + 1)
    }

    pub(crate) fn admin(self) -> String {
        format!("127.0.0.1:{}", self.0 + 2)
    }

    /// Returns the flags for all ports but the peers'.
    pub(crate) fn flags(self) -> String {
        format!("--clients {} --admin {}", self.clients(), self.admin())
    }
}

/// The directory in which a test runs its commands, and the ports of its first three replicas.
pub(crate) struct Site {
    pub(crate) binary: Binary,
    pub(crate) directory: PathBuf,
    pub(crate) ports: [Ports; 3],
}

impl Site {
    pub(crate) fn new(binary: Binary) -> Self {
        let ports = [(); 3].map(|()| Ports::free());
        let directory =
            std::env::temp_dir().join(format!("vsr-server-{}-{}", std::process::id(), ports[0].0));
        let _ = fs::remove_dir_all(&directory);
        fs::create_dir_all(&directory).expect("writable");
        Self { binary, directory, ports }
    }

    pub(crate) fn write(&self, name: &str, text: &str) {
        fs::write(self.directory.join(name), text).expect("writable");
    }

    pub(crate) fn lose_disk(&self, id: usize) {
        fs::remove_dir_all(self.directory.join(format!("data-{id}"))).expect("it exists");
    }

    /// Builds a command from a line. As in a shell, words like `NAME=value` at its start are variables.
    pub(crate) fn command(&self, binary: Binary, line: &str) -> Command {
        let mut command = Command::new(binary.path);
        let mut words = line.split_whitespace().peekable();
        while let Some(variable) = words.next_if(|word| word.contains('=') && !word.starts_with('-')) {
            command.envs(variable.split_once('='));
        }
        command.args(words).current_dir(&self.directory).stdin(Stdio::null());
        command
    }

    /// Runs a command to its end. Returns its exit code and all its output.
    pub(crate) fn run(&self, line: &str) -> (i32, String) {
        self.spawn(self.binary, line, self.ports[0]).ended()
    }

    /// Like [`run`](Self::run), with a variable whose value may contain white space.
    pub(crate) fn run_with(&self, name: &str, value: &str, line: &str) -> (i32, String) {
        let mut command = self.command(self.binary, line);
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
        let admins: Vec<_> = replicas.iter().map(|replica| replica.ports.admin()).collect();
        self.eventually(&format!("members {change} --admin {}", admins.join(",")));
    }

    /// Adds an amount to the state through one replica, and returns the total.
    pub(crate) fn add(&self, replica: &Process, amount: u32) -> u64 {
        let (binary, line) = match self.binary.name {
            "bank" => (BANK_CLIENT, format!("{} Ada {amount}", replica.clients)),
            _ => (TALLY, format!("add {amount} --admin {}", replica.ports.admin())),
        };
        let (code, text) = self.spawn(binary, &line, replica.ports).ended();
        assert_eq!(code, 0, "{line}: {text}\n{}", replica.output());
        text.split_whitespace().last().and_then(|total| total.parse().ok()).expect(&text)
    }

    pub(crate) fn spawn(&self, binary: Binary, line: &str, ports: Ports) -> Process {
        self.spawn_command(self.command(binary, line), ports)
    }

    pub(crate) fn spawn_command(&self, mut command: Command, ports: Ports) -> Process {
        static COUNT: AtomicU16 = AtomicU16::new(0);
        let log = self.directory.join(format!("output-{}", COUNT.fetch_add(1, Ordering::Relaxed)));
        let file = fs::File::create(&log).expect("writable");
        let child = command.stdout(file.try_clone().expect("a descriptor")).stderr(file).spawn();
        Process { child: child.expect("the binary starts"), log, ports, clients: ports.clients() }
    }

    /// Returns the `--peer` flags of the first three replicas.
    pub(crate) fn peers(&self) -> String {
        let flags = self.ports.iter().enumerate().map(|(id, ports)| format!("--peer {id}={}", ports.peers()));
        flags.collect::<Vec<_>>().join(" ")
    }

    /// Starts a replica, with timeouts that keep the tests short.
    pub(crate) fn serve(&self, ports: Ports, flags: &str) -> Process {
        self.serve_with("", ports, flags)
    }

    fn serve_with(&self, variables: &str, ports: Ports, flags: &str) -> Process {
        let timers = "--heartbeat-interval 30ms --heartbeat-timeout 300ms";
        self.spawn(self.binary, &format!("{variables} serve {flags} {} {timers}", ports.flags()), ports)
    }

    /// Starts one of the first three replicas.
    pub(crate) fn start(&self, id: usize, more: &str) -> Process {
        self.start_with("", id, more)
    }

    /// Like [`start`](Self::start), with environment variables.
    pub(crate) fn start_with(&self, variables: &str, id: usize, more: &str) -> Process {
        let flags = format!("--id {id} --data data-{id} {} {more}", self.peers());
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
        let flags = format!("--id 0 --data data-0 --peer 0={} {more}", self.ports[0].peers());
        self.serve_with(variables, self.ports[0], &flags)
    }

    pub(crate) fn join(&self, id: usize, ports: Ports, member: &Process) -> Process {
        let (listen, join) = (ports.peers(), member.ports.peers());
        self.serve(ports, &format!("--id {id} --data data-{id} --listen {listen} --join {join}"))
    }
}

impl Drop for Site {
    fn drop(&mut self) {
        let _ = fs::remove_dir_all(&self.directory);
    }
}

/// A running process. Dropping it sends SIGKILL.
pub(crate) struct Process {
    child: Child,
    log: PathBuf,
    pub(crate) ports: Ports,
    /// The addresses that a client is given, separated by commas.
    pub(crate) clients: String,
}

impl Process {
    /// Returns the most bytes that were resident at once.
    pub(crate) fn peak_memory(&self) -> u64 {
        let status =
            std::fs::read_to_string(format!("/proc/{}/status", self.child.id())).expect("this is Linux");
        let peak = status.lines().find_map(|line| line.strip_prefix("VmHWM:")?.trim().strip_suffix(" kB"));
        peak.and_then(|kibibytes| kibibytes.parse::<u64>().ok()).expect("the status has it") << 10
    }

    /// Returns all that it has printed and logged.
    pub(crate) fn output(&self) -> String {
        String::from_utf8_lossy(&fs::read(&self.log).expect("it was created")).into_owned()
    }

    /// Sends raw HTTP to the admin port, and reads until the answer ends or contains `enough`.
    pub(crate) fn http(&self, request: &str, enough: Option<&str>) -> std::io::Result<String> {
        let mut stream = TcpStream::connect(self.ports.admin())?;
        stream.set_read_timeout(Some(PATIENCE))?;
        stream.write_all(request.as_bytes())?;
        let (mut answer, mut part, began) = (String::new(), [0; 4096], Instant::now());
        while !enough.is_some_and(|enough| answer.contains(enough)) && began.elapsed() < PATIENCE {
            match stream.read(&mut part)? {
                0 => break,
                length => answer += &String::from_utf8_lossy(&part[..length]),
            }
        }
        Ok(answer)
    }

    /// Returns the whole answer to a POST request with these extra header lines.
    pub(crate) fn post(&self, path: &str, headers: &str, body: &str) -> String {
        let host = if headers.contains("Host:") { "" } else { "Host: localhost\r\n" };
        let request =
            format!("POST {path} HTTP/1.1\r\n{host}{headers}Content-Length: {}\r\n\r\n{body}", body.len());
        self.http(&request, None).expect("it answers")
    }

    /// Waits until the answer to a GET request contains `text`, and returns it.
    pub(crate) fn await_page(&self, path: &str, text: &str) -> String {
        until(|| match self.http(&format!("GET {path} HTTP/1.1\r\nHost: localhost\r\n\r\n"), Some(text)) {
            Ok(answer) if answer.contains(text) => Ok(answer),
            other => Err(format!("no {text:?} in {path}: {other:?}\n{}", self.output())),
        })
    }

    pub(crate) fn ready(self) -> Self {
        self.await_page("/readyz", "200 OK");
        self
    }

    /// Waits until it has ended by itself. Returns its exit code and its output.
    pub(crate) fn ended(mut self) -> (i32, String) {
        let status = until(|| self.child.try_wait().expect("it is our child").ok_or_else(|| self.output()));
        (status.code().unwrap_or(-1), self.output())
    }

    /// Sends SIGTERM, and checks that it shuts down gracefully.
    pub(crate) fn stop(self) {
        self.signal("TERM");
        let (code, output) = self.ended();
        assert_eq!(code, 0, "{output}");
    }

    pub(crate) fn signal(&self, name: &str) {
        let sent = Command::new("sh").args(["-c", &format!("kill -{name} {}", self.child.id())]).status();
        assert!(sent.expect("sh runs").success());
    }
}

impl Drop for Process {
    fn drop(&mut self) {
        // This fails if it has ended already.
        let _ = self.child.kill();
        let _ = self.child.wait();
    }
}

/// Waits until one of the processes has printed or logged `text`.
pub(crate) fn await_output(processes: &[&Process], text: &str) {
    until(|| {
        let all: String = processes.iter().map(|process| process.output()).collect();
        if all.contains(text) { Ok(()) } else { Err(format!("no {text:?} in:\n{all}")) }
    });
}

/// Repeats `attempt` until it succeeds, and panics with its last error if that takes too long.
pub(crate) fn until<T>(mut attempt: impl FnMut() -> Result<T, String>) -> T {
    let began = Instant::now();
    loop {
        match attempt() {
            Ok(value) => return value,
            Err(error) => assert!(began.elapsed() < PATIENCE, "{error}"),
        }
        std::thread::sleep(Duration::from_millis(10));
    }
}
