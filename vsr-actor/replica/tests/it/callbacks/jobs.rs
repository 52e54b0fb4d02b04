//! A server that runs jobs only as the primary, and the world that watches it.

use std::{
    collections::{BTreeMap, BTreeSet},
    sync::{Arc, Mutex, MutexGuard},
    time::Duration,
};
use tokio::time::sleep;
use vsr_replica::{Client, Config, RequestError, prelude::*};

pub(super) const MILLISECOND: Duration = Duration::from_millis(1);
pub(super) const SECOND: Duration = Duration::from_secs(1);

/// Jobs are numbers, and so are views.
#[derive(Default)]
pub(super) struct Seen {
    /// The jobs that a client has seen acknowledged, with the view of their commit.
    pub(super) acknowledged: BTreeMap<u64, u64>,
    /// The jobs that are finished, with the view of that commit.
    pub(super) finished: BTreeMap<u64, u64>,
    pub(super) started: Vec<u64>,
    pub(super) roles: usize,
    pub(super) wrongs: Vec<String>,
}

#[derive(Clone, Default)]
pub(super) struct World(Arc<Mutex<Seen>>);

impl World {
    pub(super) fn seen(&self) -> MutexGuard<'_, Seen> {
        self.0.lock().unwrap()
    }

    pub(super) async fn start(&self, config: Config) -> Cluster<Runner> {
        let world = self.clone();
        let runner = move || Runner { world: world.clone(), ..Runner::default() };
        Cluster::server_builder(3, runner).config(config).start().await.unwrap()
    }

    pub(super) async fn add(&self, client: &Client<Runner>, job: u64) -> Result<(), RequestError> {
        let view = client.request(Change::Add(job)).await?;
        self.seen().acknowledged.insert(job, view);
        Ok(())
    }
}

#[derive(Default, Serialize, Deserialize)]
pub(super) struct Book {
    pub(super) open: BTreeSet<u64>,
    done: BTreeSet<u64>,
}

/// The primary's operations carry the view in which it has decided them, only so that the test can check it.
#[derive(Debug, Serialize, Deserialize)]
pub(super) enum Change {
    Add(u64),
    Done { job: u64, view: u64 },
    SignOfLife { view: u64 },
}

#[derive(Default)]
pub(super) struct Runner {
    pub(super) book: Book,
    running: BTreeSet<u64>,
    /// The view of the current role.
    role: Option<u64>,
    world: World,
}

impl Snapshot for Runner {
    delegate_snapshot!(book);
}

impl StateMachine for Runner {
    type Operation = Change;
    /// The view of the commit.
    type Reply = u64;

    fn handle_commit(&mut self, commit: &Commit, change: Change) -> u64 {
        let committed_in = commit.view.0;
        if let Change::Done { view, .. } | Change::SignOfLife { view } = change
            && view != committed_in
        {
            self.wrong(format!("{change:?} is committed in view {committed_in}"));
        }

        match change {
            Change::Add(job) => _ = self.book.open.insert(job),
            Change::Done { job, .. } => {
                self.book.open.remove(&job);
                self.book.done.insert(job);
                self.world.seen().finished.entry(job).or_insert(committed_in);
            }
            Change::SignOfLife { .. } => {}
        }
        committed_in
    }
}

impl VsrServer for Runner {
    fn role_changed(&mut self, is_primary: bool, ctx: &mut Context<Self>) -> Next {
        if is_primary == self.role.is_some() || is_primary != ctx.as_primary().is_some() {
            self.wrong(format!("role_changed({is_primary}) follows the role {:?}", self.role));
        }
        self.role = is_primary.then(|| ctx.status().view.0);
        self.running.clear();

        let Some(primary) = ctx.as_primary() else { return Next::Wait };
        self.world.seen().roles += 1;
        self.check_acknowledged(primary.status().view.0);
        self.start_jobs(primary);
        primary.send_interval(100 * MILLISECOND, Look);
        Next::Wait
    }
}

#[derive(Clone)]
struct Look;

impl HandleInfo<Look> for Runner {
    fn handle_info(&mut self, _: Look, ctx: &mut Context<Self>) -> Next {
        let Some(view) = self.role else {
            self.wrong("a timer has outlived its role".into());
            return Next::Wait;
        };

        self.start_jobs(ctx);
        ctx.request_detached(Change::SignOfLife { view })
    }
}

struct Ran {
    job: u64,
    view: u64,
}

impl HandleInfo<Ran> for Runner {
    fn handle_info(&mut self, Ran { job, view }: Ran, ctx: &mut Context<Self>) -> Next {
        if self.role != Some(view) {
            self.wrong(format!("job {job} has outlived the role of view {view}"));
        }
        ctx.request_detached(Change::Done { job, view })
    }
}

impl Runner {
    fn wrong(&self, what: String) {
        self.world.seen().wrongs.push(what);
    }

    fn check_acknowledged(&self, view: u64) {
        let acknowledged = self.world.seen().acknowledged.clone();
        for (job, _) in acknowledged.into_iter().filter(|(_, added_in)| *added_in <= view) {
            if !self.book.open.contains(&job) && !self.book.done.contains(&job) {
                self.wrong(format!("the primary of view {view} misses job {job}"));
            }
        }
    }

    fn start_jobs(&mut self, primary: &mut Context<Self>) {
        let view = primary.status().view.0;
        for job in &self.book.open - &self.running {
            // A primary that is cut off cannot know what later views have finished.
            let finished_in = self.world.seen().finished.get(&job).copied();
            if finished_in.is_some_and(|finished_in| finished_in <= view) {
                self.wrong(format!("the primary of view {view} starts the finished job {job}"));
            }

            self.running.insert(job);
            self.world.seen().started.push(job);
            primary.spawn(async move {
                sleep(Duration::from_millis(300 + job * 137 % 900)).await;
                Ran { job, view }
            });
        }
    }
}
