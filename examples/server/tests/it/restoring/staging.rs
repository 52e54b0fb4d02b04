//! A copy is restored beside a running group, with the same cluster id.

use super::group::{Group, IDS, LAST_TOTAL};
use crate::archive::files_below;
use std::{fs, path::PathBuf};

const SHARED: &str = "--cluster-id 7 --auto-replace";

fn objects_in(folder: PathBuf) -> Vec<(Vec<u8>, PathBuf)> {
    files_below(folder).into_iter().map(|file| (fs::read(&file).unwrap(), file)).collect()
}

fn restore_a_copy(shares_the_archive: bool) {
    let mut production = Group::new();
    let line = production.live(SHARED).line;
    let archive = production.site.directory.join("archive");

    // An idle group writes nothing after its proof.
    production.await_proof();
    let watched = if shares_the_archive { archive.join(&line) } else { archive.clone() };
    let before = objects_in(watched.clone());

    let mut staging = Group::new();
    let own = if shares_the_archive { archive.clone() } else { "own".into() };
    staging.start_missing(&format!(
        "{SHARED} --restore-from {} --archive {} --archive-keep 1h",
        archive.display(),
        own.display()
    ));
    staging.assert_one_group(LAST_TOTAL);
    staging.add(1000);
    staging.await_proof();

    assert_ne!(staging.await_archived().line, line);
    assert!(objects_in(watched) == before, "the copy has changed the line {line}");

    let total = production.assert_one_group(LAST_TOTAL);
    assert_eq!(production.await_archived().line, line);
    for id in IDS {
        assert!(production.site.status(id).unwrap()["archive"]["failure"].is_null());
    }

    production.lose_all();
    production.start_missing(&format!("{SHARED} --archive archive --restore-from archive/{line}"));
    production.assert_one_group(total);
}

#[test]
fn a_copy_with_the_same_archive_leaves_the_line_of_production_alone() {
    restore_a_copy(true);
}

#[test]
fn a_copy_with_another_archive_only_reads_that_of_production() {
    restore_a_copy(false);
}
