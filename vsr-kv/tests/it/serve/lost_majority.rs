//! Two of three machines are permanently lost, and the third continues as a group of one (rule R10).

use super::{
    members::order,
    process::{KvGroup, Replica},
};
use std::process::{Command, Stdio};
use vsr_test_support::until_some;

/// Runs the program to its end. What it says, and whether all went well.
pub(super) fn told(arguments: &[&str]) -> (bool, String) {
    let mut command = Command::new(env!("CARGO_BIN_EXE_vsr-kv"));
    let output = command.args(arguments).stdin(Stdio::null()).output().expect("the program starts");
    (
        output.status.success(),
        String::from_utf8_lossy(&[output.stdout, output.stderr].concat()).into_owned(),
    )
}

#[test]
fn the_last_replica_is_forced_to_be_a_group() {
    let group = KvGroup::new();
    let mut replicas = group.start_all();
    replicas[0].set("a", "1");
    let data = group.data(0).display().to_string();
    let peers: Vec<&str> = group.peers.iter().flat_map(|peer| ["--peer", peer]).collect();
    let force = |rest: &[&str]| told(&[&["force", "--data", &data], rest].concat());

    replicas.remove(0).kill();
    let (done, text) = told(&["inspect", "--data", &data]);
    assert!(done && text.contains("members           R0, R1, R2\n"), "{text}");
    let (done, text) = force(&["--yes"]);
    assert!(!done && text.contains("no address is known for R1 and R2, so force"), "{text}");
    let (done, text) = force(&[&peers[..], &["--yes"]].concat());
    assert!(!done && text.contains("start this one instead"), "{text}");

    // Settings grow old. The group knows where its members are, and they are asked there, too.
    let first = group.start(0);
    first.await_ready();
    let moved = group.peers[1].replacen('=', " ", 1);
    order(&[&first, &replicas[0], &replicas[1]], &format!("VSR.MOVE {moved}"));
    until_some(|| (first.say("VSR.MEMBERS")[3] == ":1").then_some(()), || first.log());
    // Not killed: it shows the epoch before its record is on the disk.
    assert_eq!(first.terminate(), Some(0));
    let old = ["--peer", "1=127.0.0.1:1", "--peer", "2=127.0.0.1:1", "--yes"];
    let (done, text) = force(&old);
    assert!(!done && text.contains("start this one instead"), "{text}");

    replicas.into_iter().for_each(Replica::kill);
    let (done, text) = force(&[&peers[..], &["--yes"]].concat());
    assert!(done && text.contains("R0 is now a group of one"), "{text}");
    let history = &text.split_once("with history ").expect("it is printed").1[..16];
    let (_, text) = told(&["inspect", "--data", &data]);
    assert!(text.contains(&format!("history           {history} (forced)\n")), "{text}");
    let (done, text) = force(&["--yes"]);
    assert!(!done && text.contains("R0 is already a group of one"), "{text}");
    let first = group.start(0);
    first.await_ready();
    assert_eq!(first.value("a"), "1");
    first.set("b", "2");

    // They were not lost after all, and are a majority of the former group.
    for (id, replica) in [(1, group.start(1)), (2, group.start(2))] {
        let (_, text) = replica.ended();
        assert!(text.contains(&format!("the group has removed R{id}")), "{text}");
    }
    assert_eq!(first.value("b"), "2");

    // Somebody looks at a copy, while the group serves.
    first.kill();
    let (copy, peer) = (group.directory.join("copy").display().to_string(), "5=127.0.0.1:1");
    let (done, text) = told(&["force", "--from", &data, "--data", &copy, "--peer", peer, "--yes"]);
    assert!(done && text.contains("vsr-kv serve --id 5"), "{text}");
    let (done, text) = told(&["inspect", "--data", &copy]);
    assert!(
        done && text.starts_with("R5 of cluster-") && text.contains("members           R5\n"),
        "{text}"
    );
    group.start(0).await_ready();
}
