//! Child processes, ports and the admin port.

use serde_json::Value;
use std::{
    fs::{self, File},
    io::{Read, Write},
    net::{TcpListener, TcpStream},
    os::unix::process::ExitStatusExt,
    path::PathBuf,
    process::{Child, Command, ExitStatus, Stdio},
    time::{Duration, Instant},
};

/// How long anything may take on a busy machine.
const PATIENCE: Duration = Duration::from_secs(60);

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

/// Reserves nine ports, below those that the system and other tests hand out, and returns the first.
///
/// The ports of a killed process are unbound. So the returned listener holds the port before them, which
/// keeps concurrent tests away.
pub(crate) fn reserve_ports() -> (u16, TcpListener) {
    const BLOCK_SIZE: u16 = 10;
    let bind = |port| TcpListener::bind(("127.0.0.1", port)).ok();
    let reserve = |start: u16| {
        let lock = bind(start)?;
        (start + 1..start + BLOCK_SIZE).all(|port| bind(port).is_some()).then_some((start + 1, lock))
    };
    (11_000..11_500).step_by(BLOCK_SIZE.into()).find_map(reserve).expect("a block of ports is free")
}

/// Returns the answer of an admin port to `GET /status`.
pub(crate) fn status(port: u16) -> Result<Value, String> {
    let get = || -> Result<Value, Box<dyn std::error::Error>> {
        let (mut stream, mut answer) = (TcpStream::connect(("127.0.0.1", port))?, String::new());
        stream.set_read_timeout(Some(PATIENCE))?;
        stream.write_all(b"GET /status HTTP/1.1\r\nHost: localhost\r\nConnection: close\r\n\r\n")?;
        stream.read_to_string(&mut answer)?;
        Ok(serde_json::from_str(answer.split_once("\r\n\r\n").ok_or("no body")?.1)?)
    };
    get().map_err(|error| format!("the admin port {port}: {error}"))
}

/// A running process. Dropping it sends SIGKILL.
pub(crate) struct Process {
    pub(crate) child: Child,
    log: PathBuf,
}

impl Process {
    /// Starts a process that writes its standard error to `log`.
    pub(crate) fn spawn(command: &mut Command, log: PathBuf) -> Self {
        // The bank panics often, and a backtrace takes long in a debug build.
        command.env("RUST_BACKTRACE", "0").stdin(Stdio::piped());
        fs::write(&log, format!("$ {command:?}\n")).expect("writable");
        command.stderr(File::options().append(true).open(&log).expect("writable"));
        Self { child: command.spawn().expect("the binary starts"), log }
    }

    /// Returns the name and the last lines of its log.
    pub(crate) fn output(&self) -> String {
        let output = String::from_utf8_lossy(&fs::read(&self.log).expect("it was created")).into_owned();
        let lines: Vec<_> = output.lines().collect();
        format!("{} ends with:\n{}", self.log.display(), lines[lines.len().saturating_sub(10)..].join("\n"))
    }

    pub(crate) fn assert_running(&mut self) {
        let exit = self.child.try_wait().expect("it is our child");
        assert!(exit.is_none(), "a process has exited with {exit:?}, and {}", self.output());
    }

    pub(crate) fn wait(&mut self) -> ExitStatus {
        until(|| {
            let exit = self.child.try_wait().expect("it is our child");
            exit.ok_or_else(|| format!("a process does not exit, and {}", self.output()))
        })
    }

    pub(crate) fn await_success(&mut self) {
        assert!(self.wait().success(), "a process has failed, and {}", self.output());
    }

    /// Sends SIGKILL, and checks that the process had not exited by itself.
    pub(crate) fn kill(&mut self) {
        self.child.kill().expect("it is our child");
        assert_eq!(self.child.wait().expect("it is our child").signal(), Some(9), "{}", self.output());
    }

    /// Sends SIGTERM, and checks that the process shuts down gracefully.
    pub(crate) fn terminate(&mut self) {
        self.assert_running();
        let sent = Command::new("sh").args(["-c", &format!("kill -TERM {}", self.child.id())]).status();
        assert!(sent.expect("sh runs").success());
        self.await_success();
    }
}

impl Drop for Process {
    fn drop(&mut self) {
        // This fails if it has exited already.
        let _ = self.child.kill();
        let _ = self.child.wait();
    }
}
