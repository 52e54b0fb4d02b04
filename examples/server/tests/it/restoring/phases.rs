//! Holds a restore in each of its phases, so that a test can interrupt it there.

use super::group::{EARLY_TOTAL, FOUNDER, Group, IDS};
use std::{
    fs::{self, File},
    io::Write as _,
    process::Command,
    thread,
};
use vsr_test_support::until;

#[derive(Clone, Copy, Debug, PartialEq)]
pub(super) enum Phase {
    /// Server 2 has not started.
    Waiting,
    /// The founder has read a backup except for its last byte.
    Restoring,
    /// Server 1 is a learner, and server 2 is down.
    OneLearner,
    /// Server 1 votes, and server 2 is a learner that is down.
    TwoVoters,
}

pub(super) const PHASES: [Phase; 4] =
    [Phase::Waiting, Phase::Restoring, Phase::OneLearner, Phase::TwoVoters];

/// A restore to [`EARLY_TOTAL`].
pub(super) struct Restore {
    pub(super) group: Group,
    pub(super) flags: String,
    /// The pipe that the founder reads as its backup, with the bytes that it has yet to get.
    pipe: Option<(File, Vec<u8>)>,
}

impl Restore {
    pub(super) fn held_in(phase: Phase, more_flags: &str) -> Self {
        let (group, moment) = Group::lost();

        // Only a backup can come through a pipe, which holds the founder while the others are stopped.
        let source = match phase {
            Phase::Waiting => format!("archive --restore-until {}", moment.op),
            _ => "slow".into(),
        };
        let flags = format!("--archive new --restore-from {source} {more_flags}");

        let mut restore = Self { group, flags, pipe: None };
        match phase {
            Phase::Waiting => restore.start_two(),
            Phase::Restoring => restore.feed_most_of_the_backup(),
            Phase::OneLearner => restore.admit_all_but(2),
            Phase::TwoVoters => restore.promote_one(),
        }
        restore
    }

    fn start_two(&mut self) {
        for id in [0, 1] {
            self.group.start(id, &self.flags);
            self.group.await_reason(id, "waits for all servers");
        }
    }

    fn feed_most_of_the_backup(&mut self) {
        let directory = self.group.site.directory.to_path_buf();
        let slow = directory.join("slow");
        assert!(Command::new("mkfifo").arg(&slow).status().unwrap().success());

        self.group.start_missing(&self.flags);

        // This returns once the founder has opened the other end.
        let path = slow.clone();
        let opening = thread::spawn(|| File::options().write(true).open(path).unwrap());
        until(|| opening.is_finished().then_some(()).ok_or(self.group.server(FOUNDER).output()));

        let mut pipe = opening.join().unwrap();
        let mut backup = fs::read(directory.join("monday")).unwrap();
        let rest = backup.split_off(backup.len() - 1);
        pipe.write_all(&backup).unwrap();

        // A founder that starts again finds the whole file.
        fs::rename(directory.join("monday"), slow).unwrap();
        self.pipe = Some((pipe, rest));
    }

    fn feed_the_rest(&mut self) {
        if let Some((mut pipe, rest)) = self.pipe.take() {
            // This fails if the founder was killed.
            _ = pipe.write_all(&rest);
        }
    }

    fn admit_all_but(&mut self, absent: usize) {
        self.feed_most_of_the_backup();
        self.group.kill(absent);
        self.feed_the_rest();

        for id in IDS.into_iter().filter(|id| *id != absent) {
            self.await_roles(id, (1, 1));
        }
    }

    fn promote_one(&mut self) {
        self.admit_all_but(1);
        self.group.kill(2);

        self.group.start(1, &self.flags);
        for id in [0, 1] {
            self.await_roles(id, (2, 1));
        }
    }

    fn await_roles(&self, id: usize, wanted: (usize, usize)) {
        until(|| match self.group.roles_at(id) {
            roles if roles == wanted => Ok(()),
            roles => Err(format!("{roles:?} at server {id}: {}", self.group.server(0).output())),
        });
    }

    /// Starts the servers that are down, and lets the restore continue.
    pub(super) fn release(&mut self) {
        self.feed_the_rest();
        self.group.start_missing(&self.flags);
    }

    #[track_caller]
    pub(super) fn assert_completes(mut self) {
        self.release();
        self.group.assert_one_group(EARLY_TOTAL);
    }
}
