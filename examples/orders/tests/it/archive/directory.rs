//! The short run of the judge, on a directory.

use super::{
    group::Group,
    judge::{Judge, Outages},
};
use crate::shop::Shop;
use std::{fs, os::unix::fs::symlink, path::PathBuf};

const ARCHIVE: &str = "archive";

/// The folder of the group's line is a link, so that one rename takes it away or brings it back. A link above the
/// archive would not do, because a server resolves the archive's path when it starts.
struct Volume {
    line: PathBuf,
    directory: PathBuf,
}

impl Volume {
    fn take_over_the_line(group: &mut Group<'_>) -> Self {
        group.await_archived();
        group.kill_all();

        let directory = group.shop.directory.to_path_buf();
        let volume = Self { line: directory.join(ARCHIVE).join(group.line()), directory };
        fs::rename(&volume.line, volume.directory.join("volume")).unwrap();
        fs::write(volume.directory.join("plain-file"), "").unwrap();
        volume.link_to("volume");

        group.start_missing();
        volume
    }

    fn link_to(&self, target: &str) {
        let link = self.directory.join("link");
        symlink(self.directory.join(target), &link).unwrap();
        fs::rename(link, &self.line).unwrap();
    }
}

impl Outages for Volume {
    fn fail_during(&mut self, meanwhile: impl FnOnce()) {
        self.link_to("plain-file");
        meanwhile();
        self.link_to("volume");
    }
}

#[test]
#[ignore = "takes up to half a minute: see .ci/run"]
fn restores_equal_backups_through_kills_and_an_outage() {
    let shop = Shop::new(3);
    let mut group = Group::start_with_records(&shop, ARCHIVE, "");
    let mut volume = Volume::take_over_the_line(&mut group);

    let mut judge = Judge::start(group);
    judge.kill_the_primary();
    judge.fail_the_store(&mut volume);
    judge.kill_the_group();
    judge.conclude();
}
