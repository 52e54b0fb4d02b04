//! Directories written by earlier releases open without data loss, and their groups can be reconfigured.

use super::{
    members::remove,
    process::{KvGroup, Replica},
};
use std::{fs, path::Path, process::Command};
use vsr_test_support::until_some;

/// Keys that all of them have.
const VALUES: [(&str, &str); 6] = [
    ("hello", "there"),
    ("empty", ""),
    ("counter", "42"),
    ("ends-in-2100", "later"),
    ("text", "abcdef"),
    ("t2", "two"),
];

fn unpack(name: &str, group: &KvGroup) {
    let archive =
        Path::new(env!("CARGO_MANIFEST_DIR")).join(format!("tests/fixtures/{name}.tar.gz"));
    let unpacked = Command::new("tar")
        .arg("-xzf")
        .arg(archive)
        .arg("-C")
        .arg(group.directory.join(""))
        .status();
    assert!(unpacked.expect("there is tar").success(), "{name}");
}

/// Checks the keys that all fixtures of format 3 have.
fn assert_keys_of_format_3(replica: &Replica, keys: usize) {
    replica.await_ready();
    assert_eq!(replica.say("DBSIZE"), [format!(":{keys}")]);
    for (key, value) in [
        ("hello", "there"),
        ("counter", "250"),
        ("ends-in-2100", "later"),
        ("after-the-change", "yes"),
    ] {
        assert_eq!(replica.value(key), value);
    }
    assert_eq!(replica.say("EXPIRETIME ends-in-2100"), [":4102444800"]);
    let binary = r#""bin\x00\x01\xff\r\nend""#;
    assert_eq!(replica.say(&format!("CAS binary {binary} {binary}")), [":1"]);
    let names: Vec<_> = (0..250).map(|number| format!("key-{number:04}")).collect();
    let values = replica.say(&format!("MGET {}", names.join(" "))).into_iter().skip(2).step_by(2);
    assert!(values.eq((0..250).map(|number| format!("value-{number}"))));
}

#[test]
fn directories_of_format_3_start_with_their_old_flags() {
    // The members' addresses are stored in the directories, so concurrent runs of this test take turns.
    let turn =
        fs::File::open(concat!(env!("CARGO_MANIFEST_DIR"), "/tests/fixtures/members.tar.gz"))
            .expect("it exists");
    turn.lock().expect("files can be locked");
    // The directories of the fixtures store these ports.
    let ports = [24_500, 24_501, 24_502];
    let addresses = ports.map(|port| format!("127.0.0.1:{port}"));
    for (name, more, keys) in
        [("members", "", 255), ("restored", " --cluster-id 6694764529502817141", 256)]
    {
        let are_free =
            || ports.iter().all(|port| vsr_test_support::probe_port(*port).is_ok()).then_some(());
        until_some(are_free, || format!("another program uses one of {addresses:?}"));
        let group = KvGroup::new();
        unpack(name, &group);
        let replicas = [0, 1, 2].map(|id| {
            let flags = match id {
                0 => format!("--peer 0={}{more}", addresses[0]),
                _ => format!("--join {} --listen {}", addresses[0], addresses[id]),
            };
            let line = format!("--id {id} {flags} --redis 127.0.0.1:0 --admin 127.0.0.1:0 --data");
            let data = group.directory.join(format!("{name}/d{id}")).display().to_string();
            let arguments: Vec<_> = line.split(' ').map(str::to_owned).chain([data]).collect();
            Replica::start(&arguments, &group.directory.join(format!("log-{id}")))
        });
        replicas.iter().for_each(|replica| assert_keys_of_format_3(replica, keys));
        let [first, second, third] = replicas;
        first.kill();
        second.set("hello", "again");
        assert_eq!(third.value("hello"), "again", "{name}");
    }
}

#[test]
fn a_backup_of_format_3_is_restored_whole() {
    let group = KvGroup::alone();
    group.restore(0);
    assert_keys_of_format_3(&group.start(0), 255);
}

#[test]
fn directories_of_format_2_open_and_their_members_change() {
    for (name, keys) in [("fresh", 8), ("snapshot", 259), ("torn", 139)] {
        let group = KvGroup::new();
        unpack(name, &group);
        let start = |id: usize| {
            fs::rename(group.directory.join(format!("d{id}")), group.data(id))
                .expect("it was unpacked");
            let mut arguments = group.arguments(id);
            let data = group.data(id).display().to_string();
            arguments.extend([
                "--data".to_owned(),
                data,
                "--cluster-id".to_owned(),
                "4242".to_owned(),
            ]);
            Replica::start(&arguments, &group.directory.join(format!("log-{id}")))
        };
        let replicas = [0, 1, 2].map(start);
        for replica in &replicas {
            replica.await_ready();
            for (key, value) in VALUES {
                assert_eq!(replica.value(key), value, "{name}: {key}");
            }
            assert_eq!(replica.say("DBSIZE"), [format!(":{keys}")], "{name}");
            assert_eq!(replica.say("EXPIRETIME ends-in-2100"), [":4102444800"], "{name}");
        }
        let [first, second, third] = replicas;
        remove(2, &third, &[&first, &second]);
        let (code, told) = third.ended();
        assert_eq!(code, Some(0), "{name}: {told}");
        second.set("hello", "again");
        assert_eq!(first.value("hello"), "again", "{name}");
        // The first write has made the time skip the group's downtime.
        assert_eq!(first.say("EXPIRETIME ends-in-2100"), [":4102444800"], "{name}");
    }
}
