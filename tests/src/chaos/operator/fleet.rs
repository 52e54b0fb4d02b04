//! The operator's processes, with their addresses, flags and directories.

use super::{
    Outcome, POLL_INTERVAL, TIMEOUT,
    command::{Members, ask},
};
use crate::chaos::{
    SNAPSHOT_INTERVAL,
    group::common_flags,
    nemesis::text,
    ports::Ports,
    replica::{Replica, readiness, status, tail},
};
use std::{
    ffi::OsString,
    fs::{self, File},
    io::{self, Write},
    net::SocketAddr,
    ops::{Index, IndexMut},
    path::{self, Path, PathBuf},
    process::Stdio,
    time::SystemTime,
};
use tokio::time::{Instant, sleep, timeout};

/// How many more sites than voters exist. Few, so that addresses are reused often.
pub(super) const SPARE_SITES: usize = 2;

/// The addresses of one machine.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) struct Site {
    pub(super) peer: SocketAddr,
    redis: SocketAddr,
    admin: SocketAddr,
}

/// Identifies a [`Node`]. A replica id cannot, because a replaced process shares its id with its successor.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) struct Process(usize);

/// What the operator believes a process to be.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Role {
    Newcomer,
    Voter,
    /// Removed or replaced, or about to be. It may still be running.
    Retired,
}

pub(super) struct Node {
    pub(super) id: u32,
    pub(super) site: Site,
    /// `--peer` or `--join` as given at the first start. They are never updated.
    pub(super) flags: Vec<String>,
    pub(super) role: Role,
    pub(super) frozen: bool,
    pub(super) replica: Replica,
}

pub(super) struct Fleet {
    pub(super) root: PathBuf,
    /// The binary for new processes and offline commands. The path is absolute, because those commands run in
    /// `root`.
    program: PathBuf,
    nodes: Vec<Node>,
    sites: Vec<Site>,
    /// A Redis port that the clients do not know.
    private: SocketAddr,
    journal: File,
    _ports: Ports,
}

impl Index<Process> for Fleet {
    type Output = Node;

    fn index(&self, process: Process) -> &Node {
        &self.nodes[process.0]
    }
}

impl IndexMut<Process> for Fleet {
    fn index_mut(&mut self, process: Process) -> &mut Node {
        &mut self.nodes[process.0]
    }
}

impl Node {
    fn is_awake(&self) -> bool {
        self.replica.child.is_some() && !self.frozen
    }
}

impl Fleet {
    pub(super) fn new(program: &Path, root: &Path, size: usize) -> io::Result<Self> {
        fs::create_dir_all(root)?;
        let ports = Ports::reserve(3 * (size + SPARE_SITES) + 1)?;
        let site = |&[peer, redis, admin]: &[SocketAddr; 3]| Site { peer, redis, admin };
        Ok(Self {
            root: root.to_owned(),
            program: path::absolute(program)?,
            nodes: Vec::new(),
            sites: ports.addresses[1..].as_chunks().0.iter().map(site).collect(),
            private: ports.addresses[0],
            journal: File::create(root.join("operator.log"))?,
            _ports: ports,
        })
    }

    /// Appends a line to `operator.log`, with the time of day in UTC as in the logs of the replicas.
    pub(super) fn note(&self, line: &str) {
        let millis = SystemTime::UNIX_EPOCH.elapsed().unwrap_or_default().as_millis();
        let (hour, minute, second) =
            (millis / 3_600_000 % 24, millis / 60_000 % 60, millis / 1000 % 60);
        // The journal only helps with diagnosis, so a failed write does not end the run.
        let _ = writeln!(
            &self.journal,
            "{hour:02}:{minute:02}:{second:02}.{:03} {line}",
            millis % 1000
        );
    }

    fn note_on(&self, process: Process, action: &str) {
        self.note(&format!("{action} {}", self.name(process)));
    }

    /// Returns a name such as `R2.5`: replica 2, and the run's process 5. Its log and directory have the same
    /// name.
    pub(super) fn name(&self, process: Process) -> String {
        format!("R{}.{}", self[process].id, process.0)
    }

    pub(super) fn client_addresses(&self) -> Vec<SocketAddr> {
        self.sites.iter().map(|site| site.redis).collect()
    }

    fn select(&self, wanted: impl Fn(&Node) -> bool) -> Vec<Process> {
        (0..self.nodes.len()).map(Process).filter(|process| wanted(&self[*process])).collect()
    }

    pub(super) fn voters(&self) -> Vec<Process> {
        self.select(|node| node.role == Role::Voter)
    }

    pub(super) fn awake_voters(&self) -> Vec<Process> {
        self.select(|node| node.role == Role::Voter && node.is_awake())
    }

    /// Returns the processes that can answer for the group: the voters, and newcomers that may have become
    /// voters.
    pub(super) fn awake_members(&self) -> Vec<Process> {
        self.select(|node| node.role != Role::Retired && node.is_awake())
    }

    pub(super) fn voter_replicas(&self) -> Vec<&Replica> {
        self.voters().into_iter().map(|process| &self[process].replica).collect()
    }

    fn in_use(&self) -> impl Iterator<Item = &Node> {
        self.nodes.iter().filter(|node| node.role != Role::Retired || node.replica.child.is_some())
    }

    pub(super) fn free_sites(&self) -> Vec<Site> {
        self.sites
            .iter()
            .copied()
            .filter(|site| self.in_use().all(|node| node.site != *site))
            .collect()
    }

    /// Returns the ids of former members, followed by one id that was never used.
    pub(super) fn free_ids(&self) -> Vec<u32> {
        let fresh = self.nodes.iter().map(|node| node.id + 1).max().unwrap_or(0);
        (0..=fresh).filter(|id| self.in_use().all(|node| node.id != *id)).collect()
    }

    /// Registers a process with an empty directory, without starting it.
    pub(super) fn add(&mut self, id: u32, site: Site, flags: Vec<String>, role: Role) -> Process {
        let process = Process(self.nodes.len());
        let name = format!("R{id}.{}", process.0);
        let replica = Replica {
            program: self.program.clone(),
            arguments: Vec::new(),
            data: self.root.join(&name),
            log: self.root.join(name + ".log"),
            redis: site.redis,
            admin: site.admin,
            child: None,
        };
        self.nodes.push(Node { id, site, flags, role, frozen: false, replica });
        process
    }

    pub(super) fn start(&mut self, process: Process) -> Outcome {
        self.start_serving(process, self[process].site.redis)
    }

    /// Starts a process that may believe itself to be a group of its own. It cannot know better before it
    /// hears another replica, so the clients are kept away from it.
    pub(super) fn start_without_clients(&mut self, process: Process) -> Outcome {
        self.start_serving(process, self.private)
    }

    fn start_serving(&mut self, process: Process, redis: SocketAddr) -> Outcome {
        let Node { id, site, flags, replica, .. } = &mut self[process];
        (replica.redis, replica.admin) = (redis, site.admin);
        let mut arguments =
            common_flags(*id as usize, redis, site.admin, &replica.data, SNAPSHOT_INTERVAL);
        arguments.extend(["--listen".into(), site.peer.to_string().into()]);
        arguments.extend(flags.iter().map(OsString::from));
        replica.arguments = arguments;
        replica.start().map_err(text)?;
        let node = &self[process];
        self.note(&format!(
            "start {} at {}: {}",
            self.name(process),
            node.site.peer,
            node.flags.join(" ")
        ));
        Ok(())
    }

    pub(super) async fn kill(&mut self, process: Process) -> Outcome {
        self.note_on(process, "kill");
        self[process].frozen = false;
        self[process].replica.kill().await.map_err(text)
    }

    pub(super) async fn kill_all(&mut self) -> Outcome {
        for process in self.select(|node| node.replica.child.is_some()) {
            self.kill(process).await?;
        }
        Ok(())
    }

    pub(super) async fn freeze(&mut self, process: Process) -> Outcome {
        self.note_on(process, "freeze");
        self[process].frozen = true;
        self[process].replica.signal("STOP").await.map_err(text)
    }

    /// Resumes a frozen process, or starts a stopped one.
    pub(super) async fn wake(&mut self, process: Process) -> Outcome {
        if self[process].replica.child.is_none() {
            return self.start(process);
        }
        self.note_on(process, "resume");
        self[process].frozen = false;
        self[process].replica.signal("CONT").await.map_err(text)
    }

    /// Kills a process permanently and deletes its directory.
    pub(super) async fn discard(&mut self, process: Process) -> Outcome {
        self[process].role = Role::Retired;
        self.kill(process).await?;
        fs::remove_dir_all(&self[process].replica.data).map_err(text)
    }

    pub(super) async fn upgrade(&mut self, process: Process, program: &Path) -> Outcome {
        self.note_on(process, "upgrade");
        let name = self.name(process);
        self.program = path::absolute(program).map_err(text)?;
        let replica = &mut self[process].replica;
        replica.program = program.to_owned();
        replica.terminate().await.map_err(|problem| format!("{name} {problem}"))?;
        self.start(process)?;
        self.ready(process).await
    }

    pub(super) async fn ready(&mut self, process: Process) -> Outcome {
        let ready = self[process].replica.ready(TIMEOUT).await;
        ready.map(drop).map_err(|problem| format!("{}: {problem}", self.name(process)))
    }

    pub(super) async fn all_ready(&mut self) -> Outcome {
        for process in self.voters() {
            self.ready(process).await?;
        }
        Ok(())
    }

    /// Returns the primary of the highest view, if a running member is one.
    pub(super) async fn current_primary(&self) -> Option<Process> {
        let mut primaries = Vec::new();
        for process in self.awake_members() {
            let status = status(self[process].replica.admin).await.unwrap_or_default();
            if status["protocol"]["is_primary"] == true {
                primaries.push((status["protocol"]["view"].as_u64(), process));
            }
        }
        primaries.into_iter().max_by_key(|(view, _)| *view).map(|(_, process)| process)
    }

    pub(super) async fn primary(&self) -> Outcome<Process> {
        let deadline = Instant::now() + TIMEOUT;
        while Instant::now() < deadline {
            if let Some(primary) = self.current_primary().await {
                return Ok(primary);
            }
            sleep(POLL_INTERVAL).await;
        }
        Err(format!("no primary within {TIMEOUT:?}"))
    }

    pub(super) async fn members_at(&self, process: Process) -> Option<Members> {
        Members::parse(&ask(self[process].replica.redis, "VSR.MEMBERS").await)
    }

    /// Returns the latest membership that a running member reports. A newcomer reports an empty one in epoch
    /// 0.
    pub(super) async fn members(&self) -> Outcome<Members> {
        let mut reports = Vec::new();
        for process in self.awake_members() {
            reports.extend(self.members_at(process).await);
        }
        reports
            .into_iter()
            .max_by_key(|it| (it.epoch, it.roles().len()))
            .ok_or_else(|| "no replica answers VSR.MEMBERS".to_owned())
    }

    /// Runs an offline command of `vsr-kv`. Returns whether it succeeded, and its output.
    pub(super) async fn offline(&self, arguments: &[&str]) -> Outcome<(bool, String)> {
        let mut command = tokio::process::Command::new(&self.program);
        let output =
            command.args(arguments).current_dir(&self.root).stdin(Stdio::null()).kill_on_drop(true);
        let line = format!("vsr-kv {}", arguments.join(" "));
        let output =
            timeout(TIMEOUT, output.output()).await.map_err(|_| format!("{line} timed out"))?;
        let output = output.map_err(|error| format!("{line}: {error}"))?;
        let printed =
            String::from_utf8_lossy(&[output.stdout, output.stderr].concat()).trim().to_owned();
        self.note(&format!("{line}: {}: {printed}", output.status));
        Ok((output.status.success(), printed))
    }

    /// Describes the operator's last actions and the state of each process, for the report of a failure.
    pub(super) async fn describe(&mut self) -> String {
        let mut report = tail(&self.root.join("operator.log"), 30);
        for process in
            self.select(|node| node.role != Role::Retired || node.replica.child.is_some())
        {
            let state = match self[process].replica.has_ended() {
                Ok(Some(status)) => format!("{status}: {}", tail(&self[process].replica.log, 1)),
                _ if !self[process].is_awake() => "stopped by the operator".to_owned(),
                _ => {
                    let ready = readiness(self[process].replica.admin).await.err();
                    let members = self.members_at(process).await.map(|it| it.to_string());
                    format!(
                        "{}; {}",
                        ready.as_deref().unwrap_or("ready"),
                        members.unwrap_or_default()
                    )
                }
            };
            report += &format!("\n{} at {}: {state}", self.name(process), self[process].site.peer);
        }
        report
    }
}
