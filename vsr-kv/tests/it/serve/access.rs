//! Access to the data of a running process: file modes, proxies, client certificates, the password, and
//! SIGHUP.

use super::{
    lost_majority::told,
    process::{KvGroup, Replica},
};
use std::{
    fs,
    io::{Read, Write},
    net::TcpStream,
    os::unix::fs::PermissionsExt as _,
    path::{Path, PathBuf},
    process::Command,
};
use vsr_test_support::{certificates::with_authority, free_ports, until_some};

fn start(group: &KvGroup) -> Replica {
    let replica = group.start(0);
    replica.await_ready();
    replica
}

fn mode(path: &Path) -> u32 {
    fs::metadata(path).expect("it exists").permissions().mode() & 0o777
}

#[test]
fn other_users_can_read_neither_the_log_nor_a_backup() {
    let group = KvGroup::alone();
    let replica = start(&group);
    replica.set("card", "4111");
    let backup = group.directory.join("backup");
    let (done, text) =
        told(&["backup", "--to", &backup.to_string_lossy(), "--admin", &replica.admin.to_string()]);
    assert!(done, "{text}");
    assert_eq!(replica.terminate(), Some(0));
    let logs = || -> Vec<PathBuf> {
        let files = fs::read_dir(group.data(0)).expect("a directory").flatten();
        files
            .filter(|it| it.file_name().to_string_lossy().starts_with("log-"))
            .map(|it| it.path())
            .collect()
    };
    assert_eq!([mode(&group.data(0)), mode(&backup), mode(&logs()[0])], [0o700, 0o600, 0o600]);

    // As earlier releases created them.
    logs().iter().for_each(|it| {
        fs::set_permissions(it, fs::Permissions::from_mode(0o644)).expect("our file")
    });
    assert_eq!(start(&group).terminate(), Some(0));
    assert!(logs().iter().all(|it| mode(it) & 0o007 == 0));
}

#[test]
fn a_backup_is_refused_through_a_proxy() {
    let group = KvGroup::alone();
    let replica = start(&group);
    let get = |version: &str, header: &str| {
        let mut stream = TcpStream::connect(replica.admin).expect("it listens");
        write!(stream, "GET /backup HTTP/{version}\r\nHost: {}\r\n{header}\r\n\r\n", replica.admin)
            .expect("open");
        let mut answer = Vec::new();
        stream.read_to_end(&mut answer).expect("an answer");
        String::from_utf8_lossy(&answer).into_owned()
    };
    assert!(get("1.1", "Accept: */*").starts_with("HTTP/1.1 200"));
    for (version, header) in [
        ("1.0", "Accept: */*"),
        ("1.1", "X-Forwarded-For: 192.0.2.1"),
        ("1.1", "X-Real-IP: 192.0.2.1"),
        ("1.1", "Forwarded: for=192.0.2.1"),
        ("1.1", "Via: 1.1 gateway"),
    ] {
        let answer = get(version, header);
        assert!(
            answer.contains(" 403 ") && answer.contains("through a proxy"),
            "{header}: {answer}"
        );
    }
}

#[test]
fn sighup_does_not_end_the_process() {
    let group = KvGroup::alone();
    let replica = start(&group);
    replica.signal(&["HUP"]);
    until_some(|| replica.log().contains("SIGHUP is ignored").then_some(()), || replica.log());
    replica.set("a", "1");
    assert_eq!(replica.terminate(), Some(0));
}

#[test]
fn an_empty_password_is_refused() {
    for (flags, name) in [(&[][..], "VSR_REQUIREPASS"), (&["--requirepass", ""], "--requirepass")] {
        let mut serve = Command::new(env!("CARGO_BIN_EXE_vsr-kv"));
        let output =
            serve.arg("serve").args(flags).env("VSR_REQUIREPASS", "").output().expect("it starts");
        let said = String::from_utf8_lossy(&output.stderr);
        assert!(
            said.contains(&format!("{name} cannot be used as the password: it is empty")),
            "{said}"
        );
        assert_eq!(output.status.code(), Some(2));
    }
}

#[test]
fn backup_and_top_present_a_client_certificate() {
    let group = KvGroup::alone();
    let write = |name: &str, text: String| {
        let path = group.directory.join(name);
        fs::write(&path, text).expect("writable");
        path.display().to_string()
    };
    // This name resolves everywhere, but the admin port takes it for a host name like any other.
    let (ca, [server, client]) = with_authority(["LocalHost", "app"]);
    let [ca, server, client] =
        [("ca", ca), ("server", server), ("client", client)].map(|(name, text)| write(name, text));
    let (port, data) = (free_ports(1), group.data(0).display().to_string());
    let (listen, admin) = (format!("127.0.0.1:{port}"), format!("LocalHost:{port}"));
    let flags = [
        ["--id", "0"],
        ["--peer", &group.peers[0]],
        ["--data", &data],
        ["--redis", "127.0.0.1:0"],
        ["--admin", &listen],
        ["--tls-cert-file", &server],
        ["--tls-key-file", &server],
        ["--tls-ca-cert-file", &ca],
    ];
    let flags: Vec<_> = flags.concat().into_iter().map(str::to_owned).collect();
    let replica = Replica::start_without_banner(&flags, &group.directory.join("log"), &listen);
    let backup = group.directory.join("backup").display().to_string();
    for command in [&["backup", "--to", &backup][..], &["top", "--once"]] {
        let anonymous = [command, &["--admin", &admin, "--cacert", &ca]].concat();
        let certified = [&anonymous[..], &["--cert", &client, "--key", &client]].concat();
        until_some(|| told(&certified).0.then_some(()), || told(&certified).1 + &replica.log());
        let _ = fs::remove_file(&backup);
        let (done, text) = told(&anonymous);
        assert!(!done && text.contains("give --cert and --key"), "{text}");
    }
}
