//! Three servers and their clients.

use crate::check::History;
use serde_json::Value;
use std::{
    fs,
    io::{BufRead, BufReader},
    path::{Path, PathBuf},
    process::{Command, Stdio},
    sync::{Arc, Mutex},
    thread::{self, JoinHandle},
};
use vsr_actor::Backup;
use vsr_deploy_tests::{Bank, LEDGER, Receipt, Release, Reply};
use vsr_test_support::{Process, ProcessGroup, command, until};

pub(crate) const IDS: [usize; 3] = [0, 1, 2];

/// A release of the bank, and the binary with the library that it runs on.
#[derive(Clone, Copy, Debug)]
pub(crate) struct Build {
    pub(crate) binary: &'static Path,
    pub(crate) release: Release,
}

struct Client {
    process: Process,
    replies: Arc<Mutex<Vec<Reply>>>,
    reader: JoinHandle<()>,
}

pub(crate) struct BankServers {
    servers: [Option<Process>; 3],
    clients: Vec<Client>,
    /// The build that was started last.
    build: Build,
    flags: &'static str,
    processes: usize,
    // Last, so that the processes have ended before their directory is removed.
    group: ProcessGroup,
}

impl BankServers {
    /// Starts a new group whose servers get `flags`, and a client with each binary of `clients`.
    pub(crate) fn start(build: Build, flags: &'static str, clients: &[&'static Path]) -> Self {
        let mut group = Self {
            servers: Default::default(),
            clients: Vec::new(),
            build,
            flags,
            processes: 0,
            group: ProcessGroup::new(IDS.len()),
        };
        group.start_servers(&IDS, build);
        clients.iter().for_each(|binary| group.start_client(binary));
        group.await_payments(|_| true);
        group
    }

    pub(crate) fn data(&self, id: usize) -> PathBuf {
        self.group.data(id)
    }

    fn command(&self, build: Build, line: &str) -> Command {
        let release = serde_json::to_string(&build.release).expect("it has no maps");
        let mut command = command(build.binary, line, &self.group.directory);
        // The bank panics often, and a backtrace takes long in a debug build.
        command.env("RUST_BACKTRACE", "0").env(Release::VARIABLE, release);
        command
    }

    fn spawn(&mut self, build: Build, line: &str, stdout: Stdio) -> Process {
        let mut command = self.command(build, line);
        command.stdin(Stdio::piped()).stdout(stdout);

        self.processes += 1;
        Process::logging_to(
            &mut command,
            &self.group.directory.join(format!("output-{:03}", self.processes)),
        )
    }

    /// Starts a server that the group does not keep track of.
    pub(crate) fn spawn_server(&mut self, id: usize, build: Build) -> Process {
        let line = format!("{} {}", self.group.serve_line(id), self.flags);
        self.spawn(build, &line, Stdio::null())
    }

    /// Starts stopped servers, and waits until they are ready.
    pub(crate) fn start_servers(&mut self, ids: &[usize], build: Build) {
        self.build = build;
        for &id in ids {
            self.servers[id] = Some(self.spawn_server(id, build));
        }
        for &id in ids {
            self.await_status(id, |status| status["ready"] == true);
        }
    }

    fn start_client(&mut self, binary: &'static Path) {
        let servers = IDS.map(|id| self.group.ports[id].client_address()).join(" ");
        let line = format!("client client-{} {servers}", self.clients.len());
        let mut process = self.spawn(Build { binary, ..self.build }, &line, Stdio::piped());
        let output = BufReader::new(process.child.stdout.take().expect("it is piped"));
        let replies = Arc::new(Mutex::new(Vec::new()));
        let received = replies.clone();
        let reader = thread::spawn(move || {
            for line in output.lines() {
                let reply =
                    serde_json::from_str(&line.expect("it is text")).expect("it is a reply");
                received.lock().expect("no panic").push(reply);
            }
        });
        self.clients.push(Client { process, replies, reader });
    }

    /// Like [`until`], but fails at once if a server or a client has exited by itself.
    #[track_caller]
    fn until<T>(&mut self, mut attempt: impl FnMut(&mut Self) -> Result<T, String>) -> T {
        until(|| {
            let clients = self.clients.iter_mut().map(|client| &mut client.process);
            self.servers.iter_mut().flatten().chain(clients).for_each(Process::assert_running);
            attempt(self)
        })
    }

    /// Waits until a server's `/status` meets a condition, and returns it.
    #[track_caller]
    pub(crate) fn await_status(&mut self, id: usize, condition: impl Fn(&Value) -> bool) -> Value {
        self.until(|servers| match servers.group.status(id)? {
            status if condition(&status) => Ok(status),
            status => Err(format!("replica {id} still reports {status}")),
        })
    }

    pub(crate) fn primary(&mut self) -> usize {
        let status = self.await_status(0, |status| status["ready"] == true);
        status["protocol"]["primary"].as_u64().expect("it is an id") as usize
    }

    /// Waits until every client has received some new receipts that meet a condition.
    #[track_caller]
    pub(crate) fn await_payments(&mut self, condition: impl Fn(&Receipt) -> bool) {
        const COUNT: usize = 8;
        let earlier: Vec<_> =
            self.clients.iter().map(|it| it.replies.lock().expect("no panic").len()).collect();
        self.until(|group| {
            for (index, client) in group.clients.iter().enumerate() {
                let new = &client.replies.lock().expect("no panic")[earlier[index]..];
                if new.iter().filter(|it| matches!(it, Reply::Paid(it) if condition(it))).count()
                    < COUNT
                {
                    return Err(format!(
                        "client {index} has {} new replies, up to {:?}",
                        new.len(),
                        new.last()
                    ));
                }
            }
            Ok(())
        });
    }

    /// Waits until a call has ended in a panic.
    pub(crate) fn await_refusal(&mut self) {
        let has_refusal = |client: &Client| {
            client
                .replies
                .lock()
                .expect("no panic")
                .iter()
                .any(|reply| matches!(reply, Reply::Refused(_)))
        };
        self.until(|group| {
            group.clients.iter().any(has_refusal).then_some(()).ok_or("no refusal".into())
        });
    }

    /// Waits until the payouts that are pending now have their results. The clients keep adding others.
    pub(crate) fn await_pending_payouts(&mut self) {
        let earlier = self.until(|group| group.pending_payouts());

        self.until(|group| {
            let mut left = group.pending_payouts()?;
            left.retain(|payout| earlier.iter().any(|known| known["id"] == payout["id"]));
            left.first().map_or(Ok(()), |payout| Err(format!("a payout has no result: {payout}")))
        });
    }

    fn pending_payouts(&self) -> Result<Vec<Value>, String> {
        let line = format!("effects list --json --admin {}", self.group.ports[0].admin_address());
        let output = self.command(self.build, &line).output().expect("the binary starts");
        if !output.status.success() {
            return Err(format!("`{line}` has failed: {output:?}"));
        }

        let payouts = serde_json::Deserializer::from_slice(&output.stdout).into_iter();
        Ok(payouts.map(|payout| payout.expect("it is JSON")).collect())
    }

    pub(crate) fn kill(&mut self, id: usize) {
        self.servers[id].take().expect("it runs").kill();
    }

    pub(crate) fn terminate(&mut self, id: usize) {
        self.servers[id].take().expect("it runs").stop();
    }

    /// Kills some servers at once, and starts them with `build`.
    pub(crate) fn crash(&mut self, ids: &[usize], build: Build) {
        ids.iter().for_each(|&id| self.kill(id));
        self.start_servers(ids, build);
        self.await_payments(|_| true);
    }

    /// Restarts one server after the other with `build`, and waits until its handlers have served calls.
    ///
    /// One of them is killed. A graceful stop takes a snapshot, after which `build` has no log to replay.
    pub(crate) fn deploy(&mut self, build: Build, killed: usize) {
        println!("deploying {} as {:?}", build.binary.display(), build.release);
        for id in IDS {
            if id == killed {
                self.kill(id)
            } else {
                self.terminate(id)
            }
            self.start_servers(&[id], build);
            self.await_payments(|_| true);
        }
        self.await_payments(|receipt| receipt.fee == build.release.fee);
    }

    /// Returns the state that one replica holds, and the number of its last operation.
    fn state_of(&mut self, id: usize) -> Result<(u64, Bank<1>), String> {
        let file = self.group.directory.join(format!("backup-{id}"));
        let _ = fs::remove_file(&file);
        let line =
            format!("backup --admin {} --to backup-{id}", self.group.ports[id].admin_address());
        let mut command = self.spawn(self.build, &line, Stdio::null());
        if !command.wait().success() {
            return Err(command.output());
        }
        let (backup, bank) = Backup::load(file, Bank::default()).expect("the backup is whole");
        Ok((backup.op.0, bank))
    }

    /// Stops the clients, and lets the group finish its work. Then passes all that has happened to `check`,
    /// while a failure still keeps the logs.
    pub(crate) fn finish(mut self, check: impl FnOnce(&History)) {
        let mut replies = Vec::new();
        for mut client in std::mem::take(&mut self.clients) {
            drop(client.process.child.stdin.take());
            client.process.await_success();
            client.reader.join().expect("every line is a reply");
            replies.append(&mut client.replies.lock().expect("no panic"));
        }
        let states = self.until(|group| {
            let (op, first) = group.state_of(0)?;
            let stats = first.stats();
            if stats.timers + stats.queued_messages + stats.pending_effects > 0 {
                return Err(format!("work is left: {stats:?}"));
            }
            match [group.state_of(1)?, group.state_of(2)?] {
                [(a, second), (b, third)] if [a, b] == [op; 2] => Ok([first, second, third]),
                [(a, _), (b, _)] => {
                    Err(format!("the replicas are at the operations {op}, {a} and {b}"))
                }
            }
        });
        let ledger =
            fs::read_to_string(self.group.directory.join(LEDGER)).expect("there were payouts");
        // A server that was killed in the middle of a line has not finished that payout.
        let ledger = ledger.lines().filter_map(|line| serde_json::from_str(line).ok()).collect();
        check(&History { replies, ledger, states });
    }
}
