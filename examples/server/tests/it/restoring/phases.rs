//! Holds a restore in each of its phases, so that a test can interrupt it there.

use super::group::{EARLY_TOTAL, FOUNDER, Group, IDS};
use std::{
    fs::{self, File},
    io::Write as _,
    process::Command,
};
use vsr_actor::FileLog;
use vsr_test_support::until;

/// The archive of the restored group. While it is blocked, the founder waits between the agreement and the restore.
const OWN_ARCHIVE: &str = "new";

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
        let source = match phase {
            Phase::Restoring => "slow".into(),
            _ => format!("archive --restore-until {}", moment.op),
        };
        let flags = format!("--archive {OWN_ARCHIVE} --restore-from {source} {more_flags}");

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

        // With both ends, opening it waits for no reader.
        let mut pipe = File::options().read(true).write(true).open(&slow).unwrap();
        let mut backup = fs::read(directory.join("monday")).unwrap();
        let rest = backup.split_off(backup.len() - 1);
        pipe.write_all(&backup).unwrap();

        self.group.start_missing(&self.flags);
        let log = FileLog::new(self.group.site.data(FOUNDER));
        until(|| log.is_interrupted().then_some(()).ok_or("the restore does not begin".into()));

        // A founder that starts again finds the whole file, and so does one that has yet to open it.
        fs::rename(directory.join("monday"), slow).unwrap();
        self.pipe = Some((pipe, rest));
    }

    fn admit_all_but(&mut self, absent: usize) {
        self.group.block(OWN_ARCHIVE);
        self.group.start_missing(&self.flags);
        self.group.await_reason(FOUNDER, "waits for the archive");

        self.group.kill(absent);
        self.group.unblock(OWN_ARCHIVE);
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

    /// Starts the servers that are down, and lets the restore go on.
    pub(super) fn release(&mut self) {
        if let Some((mut pipe, rest)) = self.pipe.take() {
            pipe.write_all(&rest).unwrap();
        }
        self.group.start_missing(&self.flags);
    }

    #[track_caller]
    pub(super) fn assert_completes(mut self) {
        self.release();
        self.group.assert_one_group(EARLY_TOTAL);
    }
}
