//! Three servers of a tally that lose their disks, and the check that they are one group again.

use crate::{
    archive::files_below,
    process::{Process, Site, TALLY},
};
use serde_json::Value;
use std::{fs, path::PathBuf, sync::LazyLock};
use vsr_test_support::until;

pub(super) const IDS: [usize; 3] = [0, 1, 2];

/// The server that restores.
pub(super) const FOUNDER: usize = 0;

/// The total of a lost group at its [`Moment`], which is also that of its backup `monday`.
pub(super) const EARLY_TOTAL: u64 = 5;
/// The total of a lost group at its end.
pub(super) const LAST_TOTAL: u64 = 105;

const NEEDS_A_PERSON: i32 = 78;

/// A point in an archive.
#[derive(Clone)]
pub(super) struct Moment {
    pub(super) line: String,
    pub(super) op: u64,
    pub(super) time: String,
}

/// What a group has left outside its disks.
struct Remains {
    files: Vec<(PathBuf, Vec<u8>)>,
    moment: Moment,
}

impl Remains {
    fn of_a_new_group() -> Self {
        let mut group = Group::new();
        let moment = group.live("");
        group.kill_all();

        let directory = &group.site.directory;
        let read = |file: PathBuf| {
            (file.strip_prefix(&**directory).unwrap().into(), fs::read(&file).unwrap())
        };
        let files = ["archive", "monday"].map(|name| files_below(directory.join(name)));
        Self { files: files.into_iter().flatten().map(read).collect(), moment }
    }
}

pub(super) struct Group {
    servers: [Option<Process>; 3],
    pub(super) site: Site,
}

impl Group {
    /// Starts no server.
    pub(super) fn new() -> Self {
        Self { servers: Default::default(), site: Site::new(TALLY) }
    }

    /// Returns a group without servers and disks. It has left `archive` and the backup `monday`.
    pub(super) fn lost() -> (Self, Moment) {
        // A group takes seconds to archive its life, so the tests share the remains of one.
        static REMAINS: LazyLock<Remains> = LazyLock::new(Remains::of_a_new_group);

        let group = Self::new();
        for (name, content) in &REMAINS.files {
            let path = group.site.directory.join(name);
            fs::create_dir_all(path.parent().unwrap()).unwrap();
            fs::write(path, content).unwrap();
        }
        (group, REMAINS.moment.clone())
    }

    /// Founds the group with an archive, and takes it through [`EARLY_TOTAL`] to [`LAST_TOTAL`].
    pub(super) fn live(&mut self, flags: &str) -> Moment {
        self.start_missing(&format!("--archive archive {flags}"));
        self.await_voters();

        self.add(EARLY_TOTAL);
        let moment = self.await_archived();
        self.back_up("monday");

        self.add(LAST_TOTAL - EARLY_TOTAL);
        self.await_archived();
        moment
    }

    /// `{id}` in the flags stands for the server's id.
    pub(super) fn start(&mut self, id: usize, flags: &str) {
        assert!(self.servers[id].is_none(), "server {id} runs already");
        self.servers[id] = Some(self.site.start(id, &flags.replace("{id}", &id.to_string())));
    }

    pub(super) fn start_missing(&mut self, flags: &str) {
        for id in IDS {
            if self.servers[id].is_none() {
                self.start(id, flags);
            }
        }
    }

    pub(super) fn server(&self, id: usize) -> &Process {
        self.servers[id].as_ref().expect("the server runs")
    }

    /// Sends SIGKILL if the server was started, and checks that it had not exited by itself.
    pub(super) fn kill(&mut self, id: usize) {
        if let Some(mut server) = self.servers[id].take() {
            server.process.kill();
        }
    }

    pub(super) fn kill_all(&mut self) {
        self.servers = Default::default();
    }

    pub(super) fn lose(&mut self, id: usize) {
        self.servers[id] = None;

        // A server that has only waited may have no directory.
        if self.site.data(id).exists() {
            self.site.lose_disk(id);
        }
    }

    pub(super) fn lose_all(&mut self) {
        self.kill_all();
        IDS.into_iter().for_each(|id| self.lose(id));
    }

    pub(super) fn add(&self, amount: u64) -> u64 {
        self.site.add(self.server(FOUNDER), amount.try_into().unwrap())
    }

    pub(super) fn back_up(&self, file: &str) {
        let admin = self.site.ports[self.site.await_primary().0].admin_address();
        self.site.eventually(&format!("backup --to {file} --admin {admin}"));
    }

    /// Makes an archive fail that does not exist yet, as a volume does that is not mounted.
    pub(super) fn block(&self, archive: &str) {
        self.site.directory.write(archive, "");
    }

    pub(super) fn unblock(&self, archive: &str) {
        fs::remove_file(self.site.directory.join(archive)).unwrap();
    }

    /// Waits until all that the group has committed can be restored.
    pub(super) fn await_archived(&self) -> Moment {
        let archive = self.await_archive(|status| {
            let op = &status["archive"]["restorable_op"];
            op.is_u64() && *op == status["protocol"]["commit"]
        });

        let text = |name: &str| archive[name].as_str().unwrap().to_owned();
        let op = archive["restorable_op"].as_u64().unwrap();
        Moment { line: text("line"), op, time: text("restorable_until") }
    }

    /// Waits until the primary has read its line back, and has pruned it.
    pub(super) fn await_proof(&self) {
        self.await_archive(|status| status["archive"]["proved_at"].is_string());
    }

    fn await_archive(&self, condition: impl Fn(&Value) -> bool) -> Value {
        until(|| {
            let mut status = self.site.status(self.site.await_primary().0)?;
            if condition(&status) { Ok(status["archive"].take()) } else { Err(status.to_string()) }
        })
    }

    /// Waits until a server is not ready, and gives a reason that contains `text`.
    #[track_caller]
    pub(super) fn await_reason(&self, id: usize, text: &str) -> String {
        let answer = self.server(id).await_page("/readyz", text);
        assert!(answer.contains(" 503 "), "{answer}");
        answer
    }

    /// Waits until a server has exited because it needs a person, and returns its error.
    #[track_caller]
    pub(super) fn await_refusal(&mut self, id: usize, text: &str) -> String {
        let (code, output) = self.servers[id].take().expect("the server was started").ended();
        let error = output.rsplit_once("error: ").unwrap_or_default().1;

        assert!(code == NEEDS_A_PERSON && error.contains(text), "{code}: {output}");
        error.into()
    }

    /// Waits until any server has exited, and returns its id.
    pub(super) fn await_exit(&mut self) -> usize {
        until(|| {
            let has_exited = |server: &mut Option<Process>| {
                server.as_mut().is_some_and(|it| it.process.child.try_wait().unwrap().is_some())
            };
            self.servers.iter_mut().position(has_exited).ok_or("no server exits".into())
        })
    }

    /// Kills all servers, and checks that none has entered a group.
    #[track_caller]
    pub(super) fn assert_no_group(&mut self) {
        self.kill_all();
        for id in IDS {
            let (_, description) = self.site.run(&format!("inspect --data data-{id}"));
            let members = description.lines().find(|line| line.starts_with("members"));
            assert!(members.is_none_or(|line| !line.contains(" R")), "{description}");
        }
    }

    /// Returns the number of voters and that of learners, as one server knows them.
    pub(super) fn roles_at(&self, id: usize) -> (usize, usize) {
        let request = "GET /members HTTP/1.1\r\nHost: localhost\r\n\r\n";
        let page = self.server(id).http(request, None).unwrap_or_default();

        let roles: Vec<_> = page.lines().filter_map(|row| row.split_whitespace().nth(1)).collect();
        let count = |wanted: &str| roles.iter().filter(|role| **role == wanted).count();
        (count("primary") + count("voter"), count("learner"))
    }

    #[track_caller]
    fn await_voters(&self) {
        for id in IDS {
            until(|| {
                let status = self.site.status(id).map_err(|_| self.server(id).output())?;
                if status["ready"] == true && self.roles_at(id) == (IDS.len(), 0) {
                    return Ok(());
                }

                let reason = |id| Some(self.site.status(id).ok()?["not_ready_because"].take());
                Err(format!("server {id} is no ready voter of three: {:#?}", IDS.map(reason)))
            });
        }
    }

    /// Checks that all servers vote in one group with this total. Adds 1 through each, and returns the new total.
    #[track_caller]
    pub(super) fn assert_one_group(&self, total: u64) -> u64 {
        self.await_voters();

        let totals = IDS.map(|id| self.site.add(self.server(id), 1));
        assert_eq!(totals, [total + 1, total + 2, total + 3]);
        total + 3
    }
}
