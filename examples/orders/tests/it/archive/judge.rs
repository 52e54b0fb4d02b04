//! Takes ordinary backups under load and faults, restores the archive to their operations, and compares the two.

use super::{
    group::{Group, IDS},
    snapshot::Snapshot,
};
use crate::load::Load;
use std::collections::BTreeSet;
use vsr_test_support::until;

/// The store of an archive, as far as the judge must control it.
pub(super) trait Outages {
    /// Makes the store fail while `meanwhile` runs.
    fn fail_during(&mut self, meanwhile: impl FnOnce());
}

pub(super) struct Judge<'a> {
    pub(super) group: Group<'a>,
    load: Load<'a>,
    /// Each has the name of its moment.
    backups: Vec<(&'static str, Snapshot)>,
}

impl<'a> Judge<'a> {
    /// `group` must come from [`Group::start_with_records`].
    pub(super) fn start(group: Group<'a>) -> Self {
        let load = Load::start(group.shop);
        group.await_archived();
        Self { group, load, backups: Vec::new() }
    }

    /// Lets orders end, which shows that the group commits, and then takes a backup.
    pub(super) fn witness(&mut self, moment: &'static str) {
        let shop = self.group.shop;
        let file = format!("backup-{}", self.backups.len());
        self.load.await_orders();

        // A view change on a busy machine may interrupt it.
        until(|| match shop.run_at(shop.primary(), &format!("backup --to {file}")) {
            (true, _) => Ok(()),
            (false, output) => Err(output),
        });
        self.backups.push((moment, Snapshot::read(&shop.directory.join(file))));
    }

    /// The survivors must archive what the primary has not written yet.
    pub(super) fn kill_the_primary(&mut self) {
        self.witness("just before the primary was killed");
        self.group.kill(self.group.shop.primary());
        self.witness("without the killed primary");

        self.group.start_missing();
        self.group.await_archived();
    }

    /// The primary dies too, so only the other servers have the entries of the outage.
    pub(super) fn fail_the_store(&mut self, store: &mut impl Outages) {
        store.fail_during(|| {
            self.group.await_failure();
            self.witness("while the store failed");
            self.group.kill(self.group.shop.primary());
            self.witness("while the store failed, without the killed primary");
        });

        self.group.await_archived();
        self.group.start_missing();
    }

    /// The entries of the last second may have been trimmed from the logs, and then a new base must end the gap.
    pub(super) fn kill_the_group(&mut self) {
        self.group.kill_all();
        self.group.start_missing();
        self.group.await_archived();

        self.witness("after all servers were killed");
        self.group.await_archived();
    }

    /// Ends the load and the servers, and compares every backup with its restore.
    pub(super) fn conclude(self) -> Group<'a> {
        let Self { mut group, load, backups } = self;
        load.audit();
        group.await_archived();
        IDS.into_iter().for_each(|id| group.stop(id));

        group.run("archive verify").unwrap();
        group.lose_disks();

        for (moment, backup) in &backups {
            let differences = differences_at(&group, backup.op, backup);
            assert!(differences.is_empty(), "{moment}, at {}: {differences:?}", backup.op);
            println!("{} equal frames at operation {}, {moment}", backup.frames.len(), backup.op);
        }

        // Not for each backup, because an operation such as a client's registration changes no state.
        let differs = |backup: &Snapshot| !differences_at(&group, backup.op - 1, backup).is_empty();
        assert!(backups.iter().any(|(_, backup)| differs(backup)), "the cut makes no difference");
        group
    }
}

fn differences_at(group: &Group<'_>, op: u64, backup: &Snapshot) -> BTreeSet<String> {
    group.restore("restored", &format!("--exactly --until {op}")).unwrap();
    backup.differences(&Snapshot::restored_in(&group.shop.directory.join("restored")))
}
