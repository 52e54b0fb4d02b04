//! The settings and the commands of the archive, in a directory.

use crate::{
    actors::Customer,
    process::{BANK, Binary, Ports, Process, SHOP, Site, TALLY, await_output},
};
use serde_json::{Value, json};
use std::{fs, path::PathBuf, process::Command};
use vsr_test_support::{command, until};

pub(crate) const KEY: &str = "0123456789abcdef0123456789abcdef";
const OTHER_KEY: &str = "fedcba9876543210fedcba9876543210";

fn status(replica: &Process) -> Value {
    let answer = replica.await_page("/status", "\"version\"");
    let (_, body) = answer.split_once("\r\n\r\n").expect(&answer);
    serde_json::from_str(body).unwrap_or_default()
}

/// Waits until all that the replica has committed can be restored, and returns the state of its archive.
pub(crate) fn archived(replica: &Process) -> Value {
    until(|| {
        let status = status(replica);
        let op = &status["archive"]["restorable_op"];
        let is_current = op.is_u64() && *op == status["protocol"]["commit"];
        if is_current { Ok(status["archive"].clone()) } else { Err(status.to_string()) }
    })
}

/// Runs `restore` with these flags, and starts the new group as its advice says.
fn restored(site: &Site, flags: &str, more: &str) -> Process {
    let ports = Ports::free();
    let advice = site.ok(&format!(
        "restore {flags} --data new-{} --peer 7={}",
        ports.admin,
        ports.peer_address()
    ));

    let start = advice.split_once(&format!("`{} serve", site.binary.name)).expect(&advice).1;
    let flags = start.split('`').next().expect(&advice).replace('\'', "");
    site.serve(ports, &format!("{flags} {more}")).ready()
}

fn json_lines(output: &str) -> Vec<Value> {
    output.lines().filter_map(|line| serde_json::from_str(line).ok()).collect()
}

pub(crate) fn files_below(folder: PathBuf) -> Vec<PathBuf> {
    let Ok(children) = fs::read_dir(&folder) else { return vec![folder] };
    let mut files: Vec<_> = children.flat_map(|child| files_below(child.unwrap().path())).collect();
    files.sort();
    files
}

fn any_moment_can_be_restored(binary: Binary) {
    let site = Site::new(binary);
    let replica = site.start_alone("--archive archive").ready();
    site.add(&replica, 5);
    let moment = archived(&replica);
    site.add(&replica, 100);

    // A graceful stop writes the rest.
    replica.stop();
    site.lose_disk(0);

    let time = moment["restorable_until"].as_str().unwrap();
    for (cut, total) in [
        (format!("--until {}", moment["restorable_op"]), 6),
        (format!("--until {time}"), 6),
        (String::new(), 106),
    ] {
        let replica = restored(&site, &format!("--from archive {cut}"), "");
        assert_eq!(site.add(&replica, 1), total, "{cut}");
    }
    site.fails("archive history account ada --from archive", 1, "only actors");
}

#[test]
fn a_plain_state_machine_can_be_restored_to_any_moment() {
    any_moment_can_be_restored(BANK);
}

#[test]
fn a_server_with_callbacks_can_be_restored_to_any_moment() {
    any_moment_can_be_restored(TALLY);
}

#[test]
fn a_restored_group_begins_a_line_that_must_be_named_until_the_old_one_is_forgotten() {
    let site = Site::new(TALLY);
    let first = site.start_alone("--archive archive").ready();
    site.add(&first, 5);
    let old = archived(&first)["line"].as_str().unwrap().to_owned();
    first.stop();

    let second = restored(&site, "--from archive", "--archive archive");
    site.add(&second, 10);
    let new = archived(&second)["line"].as_str().unwrap().to_owned();
    second.stop();

    let list = site.ok("TALLY_ARCHIVE=archive archive list");
    assert!(list.find(&old).unwrap() < list.find(&new).unwrap(), "{list}");
    site.fails(
        "restore --from archive --data other --peer 0=127.0.0.1:1",
        1,
        "choose one with --line",
    );
    assert_eq!(site.add(&restored(&site, &format!("--from archive --line {old}"), ""), 0), 5);

    site.fails(&format!("archive forget {old} --from archive"), 1, "nothing was changed");
    site.ok(&format!("archive forget {old} --from archive --yes"));
    site.fails(&format!("archive forget {old} --from archive --yes"), 1, "has no line");
    assert!(!site.directory.join("archive").join(&old).exists());
    assert_eq!(site.add(&restored(&site, "--from archive", ""), 0), 15);
}

#[test]
fn the_history_of_an_actor_and_the_effects_after_a_moment_are_listed() {
    let site = Site::new(SHOP);
    fs::create_dir(site.directory.join("receipts")).unwrap();
    site.directory.write("shop.toml", "archive = 'archive'\narchive-before-effects = true");
    let replica = site.start_alone("--config shop.toml").ready();
    let admin = replica.ports.admin_address();
    archived(&replica);

    site.ok(&format!(
        r#"actors send stock pen {{"Add":2}} --idempotency-key delivery --admin {admin}"#
    ));
    let cut = archived(&replica)["restorable_op"].clone();
    Customer::of(&replica).order("1\n", "pen");
    let receipt =
        until(|| files_below(site.directory.join("receipts")).pop().ok_or("no receipt".into()));
    let effects =
        json_lines(&site.ok(&format!("archive effects --after {cut} --json --config shop.toml")));

    let [effect] = &effects[..] else {
        panic!("the archive had the effect before its attempt: {effects:?}")
    };
    assert_eq!(effect["key"].as_str(), receipt.file_name().unwrap().to_str());
    assert_eq!(effect["actor"], json!({ "type": "order", "key": "1\n" }));
    assert_eq!(
        (&effect["effect"], &effect["was_pending"]),
        (&json!({ "item": "pen" }), &json!(false))
    );

    let history =
        |flags: &str| site.ok(&format!("archive history stock pen --from archive {flags}"));
    let versions = until(|| {
        let versions = json_lines(&history("--json --since 1h"));
        if versions.len() == 3 { Ok(versions) } else { Err(format!("{versions:?}")) }
    });
    let field = |name: &str| Value::from_iter(versions.iter().map(|version| version[name].clone()));
    assert_eq!(field("state"), json!([null, { "count": 2 }, { "count": 1 }]));
    assert_eq!(field("idempotency_key"), json!([null, "delivery", null]));
    assert_eq!(field("message"), json!([null, null, "Take"]));

    let text = history(&format!("--since {cut}"));
    let ends = [r#"{"count":2}  (at the start)"#, r#"{"count":1}  after "Take" from order "1\n""#];
    assert!(
        text.lines().count() == 2 && text.lines().zip(ends).all(|(line, end)| line.ends_with(end)),
        "{text}"
    );
    assert!(
        site.ok("archive history stok pen --from archive").contains("check its type and its key")
    );
}

#[test]
fn a_failing_archive_is_shown_and_holds_effects_but_no_commit() {
    let site = Site::new(SHOP);
    let receipts = site.directory.join("receipts");
    fs::create_dir(&receipts).unwrap();
    let replica = site.start_alone("--archive archive --archive-before-effects").ready();
    let top = || site.ok(&format!("top --once --admin {}", replica.ports.admin_address()));

    until(|| {
        if status(&replica)["archive"]["proved_at"].is_string() {
            Ok(())
        } else {
            Err("no proof".into())
        }
    });
    archived(&replica);
    assert!(
        top().contains("archive: restorable until now, operation") && !top().contains("never"),
        "{}",
        top()
    );
    replica.await_page("/live", r#"{"title":"Archive","figures":[["restorable until","now"#);
    replica.await_page("/metrics", "vsr_archive_failing{replica=\"0\"} 0");

    // As if its volume were unmounted.
    fs::rename(site.directory.join("archive"), site.directory.join("away")).unwrap();
    Customer::of(&replica).order("1", "pen");
    replica.await_page("/metrics", "vsr_archive_failing{replica=\"0\"} 1");
    await_output(&[&replica], "that its volume is mounted");
    assert!(top().contains("The archive fails: cannot"), "{}", top());
    replica.await_page("/readyz", "200 OK");
    assert_eq!(files_below(receipts.clone()), [""; 0].map(PathBuf::from));

    fs::rename(site.directory.join("away"), site.directory.join("archive")).unwrap();
    until(|| files_below(receipts.clone()).pop().ok_or("no receipt".into()));
    replica.await_page("/metrics", "vsr_archive_failing{replica=\"0\"} 0");
}

#[test]
fn a_restore_that_cannot_reach_its_cut_says_why_and_creates_no_group() {
    let site = Site::new(TALLY);
    site.directory.write("key", format!("\u{feff}{KEY}\r\n"));
    site.directory.write("other-key", OTHER_KEY);
    let replica = site.start_alone("--archive archive --archive-key-file key").ready();
    site.add(&replica, 5);
    let state = archived(&replica);
    site.ok(&format!("backup --to monday --admin {}", replica.ports.admin_address()));
    site.add(&replica, 100);
    replica.stop();

    let refused = |flags: &str, code, cause: &str| {
        site.fails(&format!("restore --data new --peer 0=127.0.0.1:1 {flags}"), code, cause);
        site.fails("inspect --data new", 1, "is not the directory of a replica");
    };
    refused("--from archive", 1, "give its file with --archive-key-file");
    refused("--from archive --archive-key-file other-key", 1, "add the missing key");
    refused("--from archive --until 2027-01-04T14:02:00", 2, "has no zone");
    refused("--from archive --until 2001-01-04T14:02:00Z", 1, "the archive begins later");
    refused("--from archive --until 1000000", 1, "The nearest that can be restored is operation");
    refused("--from monday --until 1", 1, "is a backup");
    refused("--from archive/lines", 1, "neither an archive nor a replica");
    refused("--from archiv --until 1", 1, "holds no archive");
    site.fails("force --from archive --data new --peer 0=127.0.0.1:1", 1, "use `tally restore`");

    let verify = "archive verify --from archive --archive-key-file key";
    assert!(site.ok(verify).contains("read back    intact"));
    if cfg!(target_os = "linux") {
        let mut to_full_disk = command(TALLY.path, verify, &site.directory);
        let output = to_full_disk.stdout(fs::File::create("/dev/full").unwrap()).output().unwrap();
        assert!(
            String::from_utf8_lossy(&output.stderr).contains("cannot write to standard output")
        );
    }

    let log = site.directory.join("archive").join(state["line"].as_str().unwrap()).join("log");
    let last_chunk = files_below(log).pop().unwrap();
    let mut bytes = fs::read(&last_chunk).unwrap();
    *bytes.last_mut().unwrap() ^= 1;
    fs::write(&last_chunk, bytes).unwrap();

    site.fails(verify, 1, "does not match its checksum");
    refused("--from archive --archive-key-file key", 1, "The nearest that can be restored");
    let before_damage =
        format!("--from archive --archive-key-file key --until {}", state["restorable_op"]);
    assert_eq!(site.add(&restored(&site, &before_damage, ""), 0), 5);
}

#[test]
fn a_new_key_gets_a_base_and_the_old_key_keeps_the_older_part() {
    let site = Site::new(TALLY);
    let flags = "--archive archive --archive-key-file keys";
    let list = || site.ok(&format!("archive list {flags}"));

    site.directory.write("keys", format!("{KEY}\n{OTHER_KEY}\n"));
    let replica = site.start_alone(flags).ready();
    site.add(&replica, 5);
    let before = archived(&replica)["restorable_op"].clone();
    replica.stop();
    assert!(list().contains("No object has key 2 of the key file"), "{}", list());

    site.directory.write("keys", format!("{OTHER_KEY}\n{KEY}\n"));
    let replica = site.start_alone(flags).ready();
    site.add(&replica, 100);
    await_output(&[&replica], "a base was archived");
    replica.stop();
    assert!(!list().contains("No object"), "{}", list());

    site.directory.write("new-key", OTHER_KEY);
    assert_eq!(site.add(&restored(&site, "--from archive --archive-key-file new-key", ""), 0), 105);
    let older = format!("--from archive --archive-key-file keys --until {before}");
    assert_eq!(site.add(&restored(&site, &older, ""), 0), 5);
}

/// The volume exists only for the replica, in a namespace of its own.
#[test]
#[ignore = "mounts a volume: see the part `disk` of .ci/release"]
fn a_full_archive_says_what_to_do_and_stops_no_commit() {
    let site = Site::new(TALLY);
    let ports = site.ports[0];
    fs::create_dir(site.directory.join("volume")).unwrap();

    let script = format!(
        "mount -t tmpfs -o size=64k none volume && head -c 65536 /dev/zero >volume/filler && \
         exec \"$0\" serve --id 0 --data data --peer 0={} {} --archive volume/archive",
        ports.peer_address(),
        ports.flags()
    );
    let mut command = Command::new("unshare");
    command
        .args(["--map-root-user", "--mount", "sh", "-c", &script, TALLY.path])
        .current_dir(&*site.directory);
    let replica = site.spawn_command(command, ports).ready();

    site.add(&replica, 5);
    await_output(&[&replica], "Enlarge the archive's volume");
    assert_eq!(site.add(&replica, 1), 6);

    fs::remove_file(format!("/proc/{}/cwd/volume/filler", replica.process.child.id())).unwrap();
    archived(&replica);
}

#[test]
fn settings_that_cannot_give_an_archive_are_refused_at_the_start() {
    let site = Site::new(TALLY);
    site.directory.write("short-key", "hunter2");
    site.directory.write("tally.toml", "archive = 'archive'\narchive-keep = 7");

    for (variables, flags, cause) in [
        ("", "--archive data/archive", "inside the data directory"),
        ("", "--archive archive --archive-keep 6m", "at least 1h"),
        ("", "--archive archive --archive-key-file short-key", "openssl rand"),
        ("", "--archive archive --archive-key-file nowhere", "nowhere"),
        ("", "--archive-before-effects", "archive is missing"),
        ("", "--config tally.toml", "line 2"),
        ("TALLY_ARCHIVE=", "", "is empty"),
        ("TALLY_ARCHIVE=s3://key:hunter2@shop", "", "environment variables"),
    ] {
        let (code, text) =
            site.run(&format!("{variables} serve --id 0 --peer 0=127.0.0.1:1 --data data {flags}"));
        assert!(
            code == 2 && text.contains(cause) && !text.contains("hunter2"),
            "{variables}{flags}: {text}"
        );
    }
    assert!(!site.directory.join("data").exists());
    site.fails("archive list", 2, "Give --from");
}
