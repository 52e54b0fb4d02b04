//! A running group is given a peer secret, and then rejects replicas without it.

use super::{
    lost_majority::told,
    process::{KvGroup, refused},
    refuse,
};
use std::fs;
use vsr_test_support::until_some;

#[test]
fn a_group_gets_its_secret_in_two_rounds_of_restarts_and_does_not_forget_it() {
    let group = KvGroup::new();
    let secret = group.directory.join("secret");
    fs::write(&secret, "0cc175b9c0f1b6a831c399e269772661\n").expect("there is room");
    let with_secret = ["--peer-secret-file".to_owned(), secret.display().to_string()];
    let optional = [&with_secret[..], &["--peer-security-optional".to_owned()]].concat();
    let mut replicas = group.start_all();
    replicas[0].set("writes", "0");
    let mut writes = 0;
    for arguments in [&optional[..], &with_secret] {
        for id in 0..3 {
            assert_eq!(replicas.remove(id).terminate(), Some(0));
            // Two of three go on, whatever each of them has.
            assert_eq!(replicas[0].say("INCR writes")[..], [format!(":{}", writes + 1)]);
            replicas.insert(id, group.start_with(id, arguments));
            replicas[id].await_ready();
            writes += 1;
        }
    }
    assert_eq!(replicas[2].value("writes"), "6");

    // Neither a flag that was left out, nor another secret.
    assert_eq!(replicas.remove(0).terminate(), Some(0));
    let (code, said) = refuse(&group, &group.arguments(0), 0);
    assert!(code == Some(2) && said.contains("give --peer-secret-file"), "{said}");
    fs::write(&secret, "short").expect("there is room");
    let arguments =
        [group.arguments(0), with_secret.to_vec(), vec!["--data".into(), "unused".into()]].concat();
    let (code, said) = refused(&arguments, &group.directory.join("short"));
    assert!(code == Some(2) && said.contains("openssl rand -hex 32"), "{said}");
    fs::write(&secret, "of somebody who is no member of this group").expect("there is room");
    let stranger = group.start_with(0, &with_secret);
    let has_told = || stranger.log().contains("the other side has another secret").then_some(());
    until_some(has_told, || stranger.log());
    assert_eq!(stranger.get("/readyz").0, 503);

    // Nor does it take for dead who only does not trust it.
    assert_eq!(stranger.terminate(), Some(0));
    let settings = group.directory.join("settings.toml");
    let peers = group.peers.iter().map(|peer| format!("\"{peer}\"")).collect::<Vec<_>>().join(", ");
    let text =
        format!("peer = [{peers}]\ndata = {:?}\npeer-secret-file = {secret:?}\n", group.data(0));
    fs::write(&settings, text).expect("there is room");
    let (done, text) = told(&["force", "--yes", "--config", &settings.display().to_string()]);
    assert!(
        !done
            && text.contains("cannot tell whether a replica")
            && text.contains("has another secret"),
        "{text}"
    );
    assert_eq!(replicas[0].value("writes"), "6");
}
