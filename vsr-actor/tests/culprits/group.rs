//! Three replica processes, and a supervisor that restarts those that end.

use crate::{
    application::Bank,
    fault::{Bug, CAUSE_FILE, STRIKES_FILE},
    server::{REPLICAS, commit_file, peer_variable},
};
use std::{
    cell::{Cell, RefCell},
    env, fs,
    path::Path,
    pin::pin,
    process::{Command, Stdio},
    time::{Duration, Instant},
};
use tokio::time::timeout;
use vsr_actor::{ClientConfig, ClientSecurity, RemoteClient, ReplicaId, actors::ActorSystem};
use vsr_test_support::{Ports, Process, ProcessGroup, Wait};

pub(crate) const POLL_INTERVAL: Duration = Duration::from_millis(50);

/// Its time limit is never reached, because [`SupervisedGroup::supervise`] enforces a shorter one.
pub(crate) const WAIT: Wait = Wait::every(POLL_INTERVAL).at_most(Duration::from_secs(3600));

pub(crate) struct SupervisedGroup {
    bug: Option<Bug>,
    release: Cell<u32>,
    processes: RefCell<Vec<Process>>,
    ended: Cell<usize>,
    goal: RefCell<String>,
    // Last, so that the processes have ended before their directory is removed.
    group: ProcessGroup,
}

impl SupervisedGroup {
    pub(crate) fn start(bug: Option<Bug>) -> Self {
        let group = Self {
            bug,
            release: Cell::new(1),
            processes: RefCell::default(),
            ended: Cell::new(0),
            goal: RefCell::new("the group starts".into()),
            group: ProcessGroup::new(REPLICAS.len()),
        };

        group.restart_all();
        group
    }

    pub(crate) fn directory(&self) -> &Path {
        &self.group.directory
    }

    fn ports(&self, id: ReplicaId) -> Ports {
        self.group.ports[id.0 as usize]
    }

    fn spawn(&self, id: ReplicaId) -> Process {
        let peers = REPLICAS.map(|peer| (peer_variable(peer), self.ports(peer).peer_address()));

        let mut command = Command::new("sh");
        command
            .args([
                "-c",
                r#"ulimit -c 0 && exec "$0" --ignored --nocapture --exact server::replica"#,
            ])
            .arg(env::current_exe().unwrap())
            .current_dir(self.directory())
            .env("CULPRITS_ID", id.0.to_string())
            .envs(peers)
            .env("CULPRITS_CLIENTS", self.ports(id).client_address())
            .env("CULPRITS_RELEASE", self.release.get().to_string())
            .env("CULPRITS_BUG", self.bug.map(Bug::name).unwrap_or_default())
            // Printing a backtrace can take longer than a handler may.
            .env("RUST_BACKTRACE", "0")
            .stdin(Stdio::piped())
            .stdout(Stdio::null());

        Process::logging_to(&mut command, &self.directory().join(format!("log-{}", id.0)))
    }

    /// Runs `scenario` while restarting processes. Panics if it takes too long, or too many processes end.
    pub(crate) async fn supervise(
        &self,
        scenario: impl Future,
        patience: Duration,
        ended_max: usize,
    ) {
        let began = Instant::now();
        let mut scenario = pin!(scenario);

        while timeout(POLL_INTERVAL, &mut scenario).await.is_err() {
            self.restart_ended();

            let goal = self.goal.borrow();
            assert!(
                self.ended() <= ended_max,
                "over {ended_max} processes ended while waiting until {goal}"
            );
            assert!(began.elapsed() < patience, "timed out waiting until {goal}");
        }
    }

    /// Records what the scenario waits for next, for the message of a failure.
    pub(crate) fn begin(&self, goal: impl Into<String>) {
        self.goal.replace(goal.into());
    }

    fn restart_ended(&self) {
        for (process, id) in self.processes.borrow_mut().iter_mut().zip(REPLICAS) {
            if process.child.try_wait().unwrap().is_some() {
                self.ended.set(self.ended() + 1);
                *process = self.spawn(id);
            }
        }
    }

    /// Returns how many processes have ended without the test killing them.
    pub(crate) fn ended(&self) -> usize {
        self.ended.get()
    }

    pub(crate) fn kill_and_restart(&self, id: ReplicaId) {
        let process = &mut self.processes.borrow_mut()[id.0 as usize];
        process.kill();
        *process = self.spawn(id);
    }

    pub(crate) fn restart_all(&self) {
        let mut processes = self.processes.borrow_mut();
        processes.clear();
        processes.extend(REPLICAS.map(|id| self.spawn(id)));
    }

    pub(crate) fn deploy_second_release(&self) {
        self.release.set(2);
        self.restart_all();
    }

    /// Returns a new client whose calls outlast any scenario.
    pub(crate) async fn client(&self) -> RemoteClient<Bank<1>> {
        let mut config = ClientConfig::default();
        config.deadline = Duration::from_secs(3600);

        let addresses = REPLICAS.map(|id| self.ports(id).client_address());
        let builder = RemoteClient::builder().config(config).lazy();
        builder.connect(addresses, ClientSecurity::none()).await.unwrap()
    }

    pub(crate) async fn connect(&self) -> ActorSystem {
        ActorSystem::remote(self.client().await)
    }

    /// Waits until every replica has committed more than any has now. The group must be under load.
    pub(crate) async fn await_progress_of_all(&self) {
        self.begin("every replica commits");
        let highest = WAIT
            .until_some("every replica reports its commits", async || {
                self.commits()?.into_iter().max()
            })
            .await;

        WAIT.until("every replica has committed more", async || {
            self.commits().is_some_and(|commits| commits.iter().all(|&commit| commit > highest))
        })
        .await;
    }

    fn commits(&self) -> Option<Vec<u64>> {
        REPLICAS.into_iter().map(|id| self.read(&commit_file(id)).parse().ok()).collect()
    }

    pub(crate) fn add_cause(&self) {
        fs::write(self.directory().join(CAUSE_FILE), "").unwrap();
    }

    pub(crate) fn remove_cause(&self) {
        fs::remove_file(self.directory().join(CAUSE_FILE)).unwrap();
    }

    pub(crate) fn strikes(&self) -> String {
        self.read(STRIKES_FILE)
    }

    /// Returns the logs of all processes, including those that have ended.
    pub(crate) fn logs(&self) -> String {
        self.processes.borrow().iter().map(Process::output).collect()
    }

    fn read(&self, file: &str) -> String {
        fs::read_to_string(self.directory().join(file)).unwrap_or_default()
    }
}
