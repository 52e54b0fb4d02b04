//! The offline commands with pipes, read-only files, unrelated files and interruptions.

use super::{
    lost_majority::told,
    process::{KvGroup, refused},
};
use std::{
    fs,
    io::Write as _,
    path::Path,
    process::{Command, Output, Stdio},
};
use vsr_test_support::until_some;

const PROGRAM: &str = env!("CARGO_BIN_EXE_vsr-kv");

/// A backup with 255 keys.
pub(super) const BACKUP: &str =
    concat!(env!("CARGO_MANIFEST_DIR"), "/tests/fixtures/backup-ba03735.bin");

impl KvGroup {
    /// Restores [`BACKUP`] as one replica. Returns the output.
    pub(super) fn restore(&self, id: usize) -> String {
        let data = self.data(id).display().to_string();
        let (done, text) =
            told(&["restore", "--from", BACKUP, "--data", &data, "--peer", &self.peers[id]]);
        assert!(done, "{text}");
        text
    }

    /// Starts a replica that must exit by itself. Returns its exit code and its log.
    pub(super) fn refuses(&self, id: usize, more: &[&str]) -> (Option<i32>, String) {
        let mut arguments = self.arguments(id);
        arguments.extend(["--data".to_owned(), self.data(id).display().to_string()]);
        arguments.extend(more.iter().map(ToString::to_string));
        let log = self.directory.join("refused");
        let _ = fs::remove_file(&log);
        refused(&arguments, &log)
    }
}

fn run_with_input(directory: &Path, arguments: &[&str], input: &[u8]) -> Output {
    let mut command = Command::new(PROGRAM);
    command.args(arguments).current_dir(directory);
    let child = command.stdin(Stdio::piped()).stdout(Stdio::piped()).stderr(Stdio::piped()).spawn();
    let mut child = child.expect("the program starts");
    child.stdin.take().expect("it is piped").write_all(input).expect("it reads");
    let output = child.wait_with_output().expect("it ends");
    assert!(output.status.success(), "{arguments:?}: {}", String::from_utf8_lossy(&output.stderr));
    output
}

#[cfg(unix)]
#[test]
fn a_backup_goes_through_pipes() {
    let (group, restored) = (KvGroup::alone(), KvGroup::alone());
    let replica = group.start(0);
    replica.set("a", "1");
    let (admin, here) = (replica.admin.to_string(), restored.directory.join(""));
    let backup = run_with_input(&here, &["backup", "--admin", &admin, "--to", "-"], b"").stdout;
    assert_eq!(fs::read_dir(&here).expect("readable").count(), 0, "no file is written");
    let verified = run_with_input(&here, &["verify", "-"], &backup).stdout;
    assert!(String::from_utf8_lossy(&verified).contains("\n1 keys"));
    run_with_input(
        &here,
        &["restore", "--from", "-", "--data", "data-0", "--peer", &restored.peers[0]],
        &backup,
    );
    assert_eq!(restored.start(0).value("a"), "1");
}

#[test]
fn a_backup_leaves_other_files_alone() {
    let group = KvGroup::alone();
    let replica = group.start(0);
    replica.await_ready();
    let here = group.directory.join("backups");
    fs::create_dir(&here).expect("writable");
    fs::write(here.join("monday.part"), "foreign").expect("writable");
    run_with_input(
        &here,
        &["backup", "--admin", &replica.admin.to_string(), "--to", "monday"],
        b"",
    );
    assert_eq!(fs::read_to_string(here.join("monday.part")).expect("it is still there"), "foreign");
    assert_eq!(fs::read_dir(&here).expect("readable").count(), 2);
}

#[cfg(unix)]
#[test]
fn a_killed_restore_stops_serve_until_it_is_repeated() {
    let group = KvGroup::alone();
    let data = group.data(0).display().to_string();
    // It waits for a backup that never comes.
    let arguments = ["restore", "--from", "-", "--data", &data, "--peer", &group.peers[0]];
    let restore =
        Command::new(PROGRAM).args(arguments).stdin(Stdio::piped()).stdout(Stdio::null()).spawn();
    let mut restore = restore.expect("the program starts");
    let has_begun = || group.data(0).join("forced.new").exists().then_some(());
    until_some(has_begun, || "the restore leaves no mark".to_owned());
    restore.kill().expect("it runs");
    restore.wait().expect("it ends");

    let (code, text) = group.refuses(0, &[]);
    assert!(code == Some(78) && text.contains("run `vsr-kv restore` again"), "{text}");
    let (done, text) = told(&["inspect", "--data", &data]);
    assert!(!done && text.contains("is unfinished"), "{text}");
    group.restore(0);
    assert_eq!(group.start(0).say("DBSIZE"), [":255"]);
}

#[cfg(unix)]
#[test]
fn read_only_backups_and_directories_can_be_read() {
    use std::os::unix::{fs::MetadataExt as _, process::CommandExt as _};
    const NOBODY: u32 = 65_534;
    let group = KvGroup::alone();
    let here = group.directory.join("");
    let chmod = |arguments: &[&str]| {
        assert!(
            Command::new("chmod")
                .args(arguments)
                .current_dir(&here)
                .status()
                .expect("chmod")
                .success()
        );
    };
    group.restore(0);
    fs::copy(BACKUP, here.join("backup")).expect("writable");
    // Root may write to anything, so the program runs as another user then, who must be able to reach it.
    let is_root = here.metadata().expect("it exists").uid() == 0;
    if is_root {
        assert!(Command::new("cp").arg(PROGRAM).arg(&here).status().expect("cp").success());
        chmod(&["a+rwx", ".", "vsr-kv"]);
    }
    chmod(&["-R", "a=rX", "backup", "data-0"]);
    let outputs = [
        "verify backup",
        "inspect --data data-0",
        "restore --from backup --data one --peer 1=127.0.0.1:1",
        "force --yes --from data-0 --data two --peer 1=127.0.0.1:1",
    ]
    .map(|line| {
        let mut command = Command::new(if is_root { here.join("vsr-kv") } else { PROGRAM.into() });
        if is_root {
            command.uid(NOBODY).gid(NOBODY);
        }
        command.args(line.split(' ')).current_dir(&here).output().expect("the program starts")
    });
    chmod(&["-R", "u+w", "data-0"]);
    for output in outputs {
        assert!(output.status.success(), "{}", String::from_utf8_lossy(&output.stderr));
    }
    if is_root {
        // A restore by root into the directory of a service leaves files that the service can open.
        fs::create_dir(here.join("three")).expect("writable");
        std::os::unix::fs::chown(here.join("three"), Some(NOBODY), None).expect("root may");
        run_with_input(
            &here,
            &["restore", "--from", "backup", "--data", "three", "--peer", "1=127.0.0.1:1"],
            b"",
        );
        for file in fs::read_dir(here.join("three")).expect("readable").flatten() {
            assert_eq!(file.metadata().expect("it exists").uid(), NOBODY, "{file:?}");
        }
    }
}
