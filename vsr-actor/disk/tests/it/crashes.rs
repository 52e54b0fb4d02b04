//! Restarts and killed processes.

use crate::history::{CACHE, History, last_number};
use fastrand::Rng;
use std::{
    env,
    io::{BufRead, BufReader, Lines},
    path::Path,
    process::{Child, ChildStdout, Command, Stdio},
    thread,
    time::Duration,
};
use vsr_disk::{Engine, Expired, LsmEngine};

pub(crate) const HISTORY: History = History { keys: 500, changes: 100, value_bytes_max: 400 };

/// A process that commits and compacts until it is killed.
pub(crate) struct Writer {
    child: Child,
    lines: Lines<BufReader<ChildStdout>>,
    confirmed: u32,
}

impl Writer {
    pub(crate) fn start(directory: &Path) -> Self {
        let mut child = Command::new(env::current_exe().unwrap())
            .args([
                "--exact",
                "crashes::a_kill_leaves_a_whole_commit_and_no_confirmed_one_is_lost",
                "--nocapture",
            ])
            .env("WRITER_DIRECTORY", directory)
            .stdout(Stdio::piped())
            .spawn()
            .unwrap();
        let lines = BufReader::new(child.stdout.take().unwrap()).lines();
        Self { child, lines, confirmed: 0 }
    }

    fn next_commit(&mut self) -> Option<()> {
        self.confirmed =
            self.lines.find_map(|line| line.unwrap().split_once("committed ")?.1.parse().ok())?;
        Some(())
    }

    /// Kills the process at some point of a later commit, and returns the last number that it has confirmed.
    pub(crate) fn kill(mut self, random: &mut Rng) -> u32 {
        (0..random.u8(1..6)).for_each(|_| self.next_commit().expect("the writer has failed"));
        // This waits for nothing. It spreads the kills over the steps of a commit.
        thread::sleep(Duration::from_micros(random.u64(..5000)));
        self.child.kill().unwrap();
        self.child.wait().unwrap();
        while self.next_commit().is_some() {}
        self.confirmed
    }
}

fn write_forever(engine: &LsmEngine) {
    thread::scope(|scope| {
        let (committed, commits) = std::sync::mpsc::channel();
        scope.spawn(|| {
            commits.into_iter().for_each(|()| _ = engine.compact(&Expired::default()).unwrap())
        });
        for number in last_number(engine) + 1..u32::MAX {
            HISTORY.commit(engine, number).unwrap();
            println!("committed {number}");
            committed.send(()).unwrap();
        }
    });
}

#[test]
fn a_kill_leaves_a_whole_commit_and_no_confirmed_one_is_lost() {
    if let Some(directory) = env::var_os("WRITER_DIRECTORY") {
        return write_forever(&LsmEngine::open(directory, CACHE).unwrap());
    }
    let (parent, mut random) = (tempfile::tempdir().unwrap(), Rng::with_seed(1));
    let directory = parent.path().join("records");
    LsmEngine::create(&directory, CACHE).unwrap();
    for _ in 0..30 {
        let confirmed = Writer::start(&directory).kill(&mut random);
        let found = HISTORY.check(&LsmEngine::open(&directory, CACHE).unwrap());
        assert!((confirmed..=confirmed + 1).contains(&found), "{found} after {confirmed}");
    }
}

#[test]
fn hundreds_of_commits_without_compaction_survive_a_restart() {
    let (parent, history) =
        (tempfile::tempdir().unwrap(), History { keys: 20, changes: 3, value_bytes_max: 9 });
    let directory = parent.path().join("records");
    let engine = LsmEngine::create(&directory, CACHE).unwrap();
    (1..=300).for_each(|number| history.commit(&engine, number).unwrap());
    drop(engine);
    assert_eq!(history.check(&LsmEngine::open(&directory, CACHE).unwrap()), 300);
}
