//! Data directories whose path has text that only a shell would have removed or expanded.

use crate::process::{Site, TALLY, await_output};
use std::fs;

#[test]
fn serve_refuses_a_new_directory_with_a_mistyped_path() {
    let site = Site::new(TALLY);
    let line =
        format!("serve --id 0 --peer 0={} {}", site.ports[0].peer_address(), site.ports[0].flags());
    for (path, reason) in [
        ("\"volume\"", "quote"),
        ("volume\r", "line break"),
        ("volume\n", "line break"),
        ("volume ", "white space"),
        ("volume # the disk", "comment"),
        ("~/volume", "~"),
        ("$HOME/volume", "variable"),
    ] {
        let (code, text) = site.run_with("TALLY_DATA", path, &line);
        assert!(
            code == 2 && text.contains(&format!("{path:?}")) && text.contains(reason),
            "{text}"
        );
        assert!(!site.directory.join(path).exists(), "{path:?}");
    }
}

#[test]
fn a_mistyped_directory_that_holds_a_replica_stays_in_use() {
    let site = Site::new(TALLY);
    let replica = site.start_alone("").ready();
    site.add(&replica, 5);
    replica.stop();
    fs::rename(site.directory.join("data-0"), site.directory.join("'data'")).expect("writable");
    let flags = format!("--id 0 --peer 0={} --data 'data'", site.ports[0].peer_address());
    let replica = site.serve(site.ports[0], &flags).ready();
    assert_eq!(site.add(&replica, 1), 6);
    await_output(&[&replica], "move the directory");
}

#[test]
fn restore_force_and_dev_refuse_a_mistyped_directory() {
    let site = Site::new(TALLY);
    let replica = site.start_alone("").ready();
    site.eventually(&format!("backup --to monday --admin {}", replica.ports.admin_address()));
    let peer = format!("--peer 0={}", site.ports[1].peer_address());
    for line in [
        format!("restore --from monday --data=~/volume {peer}"),
        format!("TALLY_DATA=~/volume force --yes --from monday {peer}"),
        "dev --port 0 --admin-port 0 --data=~/volume".to_owned(),
    ] {
        site.fails(&line, 1, "\"~/volume\" starts with ~");
        assert!(!site.directory.join("~").exists(), "{line}");
    }
}

#[test]
fn the_error_for_a_missing_file_explains_a_mistyped_path() {
    let site = Site::new(TALLY);
    for name in ["TALLY_CONFIG", "TALLY_ADMIN_TOKEN_FILE"] {
        let (code, text) = site.run_with(name, "file\r", "serve");
        assert!(code == 2 && text.contains("line break"), "{text}");
    }
}
