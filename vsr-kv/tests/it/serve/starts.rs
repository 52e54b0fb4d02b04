//! Cases in which `serve` refuses to start or has to wait, and whether following its advice works.

use super::{
    members::order,
    process::{KvGroup, Replica, refused},
};
use std::fs;
use vsr_test_support::{free_ports, until_some};

fn address(peer: &str) -> &str {
    peer.split_once('=').expect("an id").1
}

#[test]
fn no_new_group_refuses_only_an_empty_directory() {
    let group = KvGroup::alone();
    let file = group.directory.join("settings.toml").display().to_string();
    fs::write(&file, "no-new-group = true").expect("writable");
    for setting in [&["--no-new-group"][..], &["--config", &file]] {
        let (code, text) = group.refuses(0, setting);
        assert!(
            code == Some(78) && text.contains("holds no group") && text.contains("VSR.REPLACE 0 0"),
            "{text}"
        );
        assert!(!group.data(0).exists());
    }
    group.start(0).set("a", "1");
    let first = group.start_with(0, &["--no-new-group".to_owned()]);
    assert_eq!(first.value("a"), "1");

    let listen = free_ports(1);
    let mut arguments = group.joining(1, listen, address(&group.peers[0]));
    arguments.push("--no-new-group".to_owned());
    let second = Replica::start(&arguments, &group.directory.join("log-1"));
    order(&[&first], &format!("VSR.ADD 1 127.0.0.1:{listen}"));
    second.await_ready();
    for log in [first.log(), second.log()] {
        assert!(!log.contains("vsr.transport.refused"), "a correct join logs no refusal: {log}");
    }
}

#[test]
fn a_restored_directory_does_not_serve_with_the_list_of_a_larger_group() {
    let mut group = KvGroup::new();
    let text = group.restore(0);
    assert!(text.contains("with history "), "{text}");
    let cluster = text
        .split("issue new ones with the DNS name cluster-")
        .nth(1)
        .and_then(|rest| rest.split(',').next());
    let cluster = cluster.unwrap_or_else(|| panic!("the name for certificates is missing: {text}"));
    let advice = format!("start it with only `--peer {}`", group.peers[0]);
    let own = address(&group.peers[0]).to_owned();
    for more in [
        &[][..],
        &["--cluster-id", cluster],
        &["--join", address(&group.peers[1]), "--listen", &own],
    ] {
        let (code, text) = group.refuses(0, more);
        assert!(
            code == Some(78) && text.contains(&advice) && !text.contains("--cluster-id"),
            "{text}"
        );
    }
    group.peers.truncate(1);
    assert_eq!(group.start(0).say("DBSIZE"), [":255"]);
}

#[test]
fn cluster_id_is_not_advised_where_it_cannot_help() {
    let (mut group, other) = (KvGroup::new(), KvGroup::alone());
    let three = group.peers.clone();
    group.peers.truncate(1);
    let (first, wrong) = (group.start(0), other.start(0));
    first.await_ready();

    // --join named the wrong group, and is corrected before the replica was added.
    let listen = free_ports(1);
    let joining = group.join(1, listen, address(&other.peers[0]));
    until_some(
        || wrong.say("VSR.MEMBERS").iter().any(|line| line == "outside").then_some(()),
        || joining.log(),
    );
    assert_eq!(joining.terminate(), Some(0));
    let (code, text) =
        refused(&group.joining(1, listen, address(&three[0])), &group.directory.join("corrected"));
    assert!(
        code == Some(78) && text.contains("empty the directory") && !text.contains("--cluster-id"),
        "{text}"
    );

    // A group does not grow by a longer list of peers.
    first.kill();
    group.peers = three;
    let (code, text) = group.refuses(0, &[]);
    assert!(
        code == Some(78) && text.contains("other members") && !text.contains("--cluster-id"),
        "{text}"
    );
}

#[test]
fn probes_are_answered_while_join_waits() {
    let group = KvGroup::alone();
    let (admin, listen) = (format!("127.0.0.1:{}", free_ports(1)), free_ports(1));
    let mut arguments = group.joining(1, listen, address(&group.peers[0]));
    let flag = arguments.iter().position(|it| it == "--admin").expect("it has one");
    arguments[flag + 1].clone_from(&admin);
    let waiting = Replica::start_without_banner(&arguments, &group.directory.join("log-1"), &admin);
    assert_eq!(until_some(|| waiting.ask("GET", "/healthz").ok(), || waiting.log()).0, 200);
    let (code, reason) = waiting.get("/readyz");
    assert!(
        code == 503 && reason.starts_with("outside") && reason.contains(address(&group.peers[0])),
        "{reason}"
    );
    assert_eq!(waiting.status()["ready"], false);

    let first = group.start(0);
    order(&[&first], &format!("VSR.ADD 1 127.0.0.1:{listen}"));
    waiting.await_ready();
}
