//! `vsr-kv backup`, `verify` and `restore`: a backup of three processes is restored into a new group.

use super::{
    lost_majority::told,
    process::{KvGroup, Replica},
};
use std::{fs, process::Command};
use vsr_test_support::free_ports;

#[test]
fn a_running_group_is_saved_and_another_begins_with_it() {
    let group = KvGroup::new();
    let replicas = group.start_all();
    for number in 0..100 {
        replicas[0].set(&format!("key-{number}"), &"value".repeat(1000));
    }
    let file = group.directory.join("monday").display().to_string();
    let admin = replicas[1].admin.to_string();
    let (done, text) = told(&["backup", "--to", &file, "--admin", &admin]);
    assert!(done && text.contains("has the state of cluster-"), "{text}");
    let (done, text) = told(&["verify", &file]);
    let keys = |text: &str| text.lines().last().unwrap_or_default().to_owned();
    let saved = keys(&text);
    assert!(done && saved.starts_with("100 keys, "), "{text}");
    // Nothing is left of it beside the log.
    let files = fs::read_dir(group.data(1))
        .expect("a directory")
        .map(|file| file.expect("a file").file_name());
    assert!(
        files
            .map(|name| name.to_string_lossy().into_owned())
            .all(|name| !name.starts_with("stage-"))
    );
    let (done, text) = told(&["verify", &group.data(0).join("record").display().to_string()]);
    assert!(!done && text.contains("is not a backup"), "{text}");

    // The group goes on, and the new one is another.
    let data = group.directory.join("restored").display().to_string();
    let peer = format!("5=127.0.0.1:{}", free_ports(1));
    let (done, text) = told(&["restore", "--from", &file, "--data", &data, "--peer", &peer]);
    assert!(done && text.contains("vsr-kv serve --id 5"), "{text}");
    let start = |more: &[&str]| {
        let common = format!("--id 5 --peer {peer} --redis 127.0.0.1:0 --admin 127.0.0.1:0 --data");
        let arguments: Vec<_> = common
            .split(' ')
            .chain([&*data])
            .chain(more.iter().copied())
            .map(String::from)
            .collect();
        Replica::start(&arguments, &group.directory.join("log-5"))
    };
    let restored = start(&[]);
    restored.await_ready();
    assert_eq!(restored.value("key-0"), "value".repeat(1000));

    // Whoever may not read the keys gets no copy of them, nor does a page in a browser that calls this port
    // by another name.
    assert_eq!(restored.get("/backup").0, 403);
    restored.kill();
    let restored = start(&["--requirepass", "pässwört"]);
    restored.await_ready();
    let again = group.directory.join("tuesday").display().to_string();
    let admin = restored.admin.to_string();
    let arguments = ["backup", "--to", &again, "--admin", &admin];
    let (done, text) = told(&arguments);
    assert!(!done && text.contains("REDISCLI_AUTH"), "{text}");
    let output = Command::new(env!("CARGO_BIN_EXE_vsr-kv"))
        .args(arguments)
        .env("REDISCLI_AUTH", "pässwört")
        .output();
    let output = output.expect("the program starts");
    assert!(output.status.success(), "{}", String::from_utf8_lossy(&output.stderr));
    restored.kill();
    assert_eq!(keys(&told(&["verify", &again]).1), saved);

    // A group of one at the same address as the one that the backup is of: it gets another name.
    fs::remove_dir_all(&data).expect("it is ours");
    let (done, text) = told(&["restore", "--from", &again, "--data", &data, "--peer", &peer]);
    assert!(done && text.contains("--cluster-id "), "{text}");
}
