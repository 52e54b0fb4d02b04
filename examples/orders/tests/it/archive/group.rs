//! The three servers of a shop, with an archive.

use crate::shop::{CURRENT, Shop};
use orders::domain::{Add, Product};
use serde_json::Value;
use std::fs;
use vsr_test_support::{Process, until};

pub(super) const IDS: [u16; 3] = [0, 1, 2];

pub(super) struct Group<'a> {
    pub(super) shop: &'a Shop,
    /// A directory or a URL.
    pub(super) archive: String,
    /// For the servers and for the commands.
    pub(super) variables: String,
    servers: [Option<Process>; 3],
}

impl<'a> Group<'a> {
    /// Returns once all servers are ready. They found their group only if they can list the archive.
    pub(super) fn start(shop: &'a Shop, archive: &str, variables: &str) -> Self {
        let mut group = Self {
            shop,
            archive: archive.into(),
            variables: format!("ORDERS_ARCHIVE={archive} {variables}"),
            servers: Default::default(),
        };
        group.start_missing();
        group
    }

    /// Like [`start`](Self::start), but the group gets its archive only after it has applied a result.
    ///
    /// An earlier base has the format `vsr-actors`, and so has its restore while the changes fit into memory. That cannot
    /// be compared with the records of a later backup.
    pub(super) fn start_with_records(shop: &'a Shop, archive: &str, variables: &str) -> Self {
        let servers = IDS.map(|id| shop.start(CURRENT, id, ""));
        for id in IDS {
            shop.await_ready(id);
        }
        shop.await_migration();

        let product = shop.connect().actor::<Product>("first");
        shop.runtime.block_on(product.invoke(Add { count: 1, cents: 1 })).unwrap().unwrap();
        drop(servers);

        Self::start(shop, archive, variables)
    }

    /// Starts the servers that do not run, and waits until all are ready.
    pub(super) fn start_missing(&mut self) {
        for (id, server) in IDS.into_iter().zip(&mut self.servers) {
            server.get_or_insert_with(|| self.shop.start(CURRENT, id, &self.variables));
        }
        for id in IDS {
            self.shop.await_ready(id);
        }
    }

    fn take(&mut self, id: u16) -> Process {
        self.servers[usize::from(id)].take().expect("the server runs")
    }

    pub(super) fn kill(&mut self, id: u16) {
        self.take(id).kill();
    }

    pub(super) fn stop(&mut self, id: u16) {
        self.take(id).stop();
    }

    /// Signals all servers before it waits for any, so that none outlives the others.
    pub(super) fn kill_all(&mut self) {
        let mut servers = IDS.map(|id| self.take(id));
        servers.iter_mut().for_each(Process::assert_running);
        servers.iter_mut().for_each(|server| server.child.kill().unwrap());
    }

    pub(super) fn lose_disks(&self) {
        IDS.into_iter().for_each(|id| self.shop.lose_disk(id.into()));
    }

    /// Returns the `/status` of the primary.
    fn status(&self) -> Result<Value, String> {
        self.shop.status(self.shop.primary())
    }

    /// Waits until the primary knows that all that it has committed by now can be restored.
    pub(super) fn await_archived(&self) {
        let commit = until(|| self.status())["protocol"]["commit"].as_u64().unwrap();

        until(|| {
            let archive = self.status()?["archive"].take();
            let is_archived = archive["restorable_op"].as_u64() >= Some(commit);
            is_archived.then_some(()).ok_or(format!("operation {commit} is missing: {archive}"))
        });
    }

    /// Waits until the primary reports that the archive fails, and returns the reason.
    pub(super) fn await_failure(&self) -> String {
        until(|| {
            let archive = self.status()?["archive"].take();
            archive["failure"].as_str().map(Into::into).ok_or(format!("no failure: {archive}"))
        })
    }

    /// Runs a command that reads the archive, and returns its output.
    pub(super) fn run(&self, command: &str) -> Result<String, String> {
        let line = format!("{} {command} --from {}", self.variables, self.archive);
        let mut process = self.shop.spawn(CURRENT, &line);
        if process.wait().success() { Ok(process.output()) } else { Err(process.output()) }
    }

    /// Returns the first line of the archive.
    pub(super) fn line(&self) -> String {
        let list = self.run("archive list").unwrap();
        list.lines().find_map(|row| row.strip_prefix("line ")).expect(&list).into()
    }

    /// Restores the first server into the directory `data`, which is emptied first.
    pub(super) fn restore(&self, data: &str, flags: &str) -> Result<String, String> {
        _ = fs::remove_dir_all(self.shop.directory.join(data));

        let port = self.shop.ports(0)[0];
        self.run(&format!("restore --data {data} --peer 0=127.0.0.1:{port} {flags}"))
    }
}
