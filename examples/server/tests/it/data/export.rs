use super::{AWKWARD, BOOKS, Books, cents_of, line, open, parse};
use crate::process::{SHOP, Site};
use serde_json::{Value, json};
use std::{
    fs,
    io::Write,
    os::unix::fs::PermissionsExt,
    path::Path,
    process::Stdio,
    sync::atomic::{AtomicBool, Ordering::Relaxed},
    thread,
};
use vsr_test_support::{command, get, until};

fn names_in(directory: &Path) -> Vec<String> {
    let entries = fs::read_dir(directory).unwrap().map(Result::unwrap);
    let mut names = Vec::from_iter(entries.map(|entry| entry.file_name().into_string().unwrap()));
    names.sort();
    names
}

#[test]
fn an_export_has_a_private_file_for_each_type_and_counts_them() {
    let books = Books::alone("");
    books.send("account", [open("max", i128::MAX), open("min", i128::MIN)]);
    let output = books.command("export --to deep/er");

    let directory = books.directory.join("deep/er");
    let files = [
        "%2E.%2Fgrid.jsonl",
        "account.jsonl",
        "manifest.json",
        "other",
        "payout.jsonl",
        "refund.jsonl",
    ];
    assert_eq!(names_in(&directory), files);
    for name in files.into_iter().chain(["", "other/undelivered.jsonl", "other/unreadable.jsonl"]) {
        let mode = fs::metadata(directory.join(name)).unwrap().permissions().mode();
        assert_eq!(mode & 0o077, 0, "{name}");
    }

    let text = fs::read_to_string(directory.join("account.jsonl")).unwrap();
    let state = format!(r#"{{"cents":{},"highest":{},"name":"min"}}"#, i128::MIN, u64::MAX);
    assert!(text.contains(&format!("{{\"key\":\"min\",\"state\":{state}}}\n")), "{text}");

    let manifest = books.manifest("deep/er");
    let account = json!({"name": "account", "kind": "actor", "file": "account.jsonl", "count": 2});
    assert_eq!((&manifest["format"], &manifest["types"][1]), (&json!(1), &account));
    assert_eq!(manifest["types"][2]["kind"], "workflow");
    assert!(output.contains(&format!("as of operation {},", manifest["operation"])), "{output}");

    let metrics = get(books.ports[0].admin_address(), "/metrics").unwrap();
    assert!(!metrics.contains("vsr_last_backup_timestamp_seconds{"), "an export is no backup");
}

#[test]
fn awkward_keys_and_texts_come_back_unchanged() {
    let books = Books::alone("");
    let mut keys = [&AWKWARD[..], &["\0"]].concat();
    books.send("account", keys.iter().map(|key| open(key, 1)));

    keys.sort_unstable();
    let lines = books.exported("account");
    assert_eq!(Vec::from_iter(lines.iter().map(|line| &line["key"])), keys);
    assert_eq!(Vec::from_iter(lines.iter().map(|line| &line["state"]["name"])), keys);
}

#[test]
fn a_workflow_has_its_values_steps_and_answers() {
    let books = Books::alone("");
    books.send("payout", [line("p", json!({"Start": {"cents": i128::MAX}}), "start")]);
    let waiting = books.await_workflow("payout", "p", |line| !line["waits_for"].is_null());
    assert_eq!(waiting["input"], json!({"cents": i128::MAX}));
    assert_eq!(waiting["state"], json!({"cents": -i128::MAX}));
    assert_eq!((&waiting["status"], &waiting["ended_at"]), (&json!("running"), &Value::Null));

    books.command(r#"workflows signal payout p "approved""#);
    books.await_workflow("payout", "p", |line| line["waits_for"] == "step wire");
    books.command("effects discard --type wire");
    books.await_workflow("payout", "p", |line| line["status"] == "stuck");

    let shown = parse(&books.command("workflows show payout p --json"));
    let number = &shown["question"]["number"];
    books.command(&format!(
        r#"workflows answer payout p {number} done --value "r-1" --note called"#
    ));
    let ended = books.await_workflow("payout", "p", |line| line["status"] == "completed");

    assert_eq!((&ended["result"], &ended["has_all_steps"]), (&json!(i128::MAX), &json!(true)));
    assert!(ended["started_at"].as_str() <= ended["ended_at"].as_str());
    let steps = ended["steps"].as_array().unwrap();
    let wire = steps.iter().find(|step| step["operation"] == "step wire").unwrap();
    assert!(
        wire["status"] == "done" && wire["value"] == "r-1" && wire["key"].is_string(),
        "{wire}"
    );

    let answer = &ended["answers"][0];
    assert!(answer["answer"] == "done" && answer["value"] == "r-1" && answer["note"] == "called");
    assert!(answer["author"].as_str().unwrap().starts_with("ada "), "{answer}");
}

#[test]
fn an_expired_saga_has_its_kept_outcome_and_the_same_fields() {
    let books = Books::alone("");
    books.start_workflows("refund", &["done", "stopped", "waiting"]);
    books.command("workflows signal refund done true");
    books.command("workflows cancel refund stopped");

    let done = books.await_workflow("refund", "done", |line| line["expired"] == true);
    assert!(done["status"] == "completed" && done["result"] == 5 && done["input"].is_null());
    assert!(done["started_at"].is_string() && done["ended_at"].is_string(), "{done}");
    assert_eq!(done["has_all_steps"], false);

    let stopped = books.await_workflow("refund", "stopped", |line| line["expired"] == true);
    assert!(stopped["status"] == "cancelled" && stopped["error"].is_string(), "{stopped}");

    let page = include_str!("../../../../../docs/reference/export.md");
    let waiting = books.await_workflow("refund", "waiting", |line| line["expired"] == false);
    for field in waiting.as_object().unwrap().keys() {
        assert!(done.get(field).is_some() && page.contains(&format!("`{field}`")), "{field}");
    }
}

#[test]
fn values_that_cannot_be_shown_are_reported_with_their_stored_form() {
    let books = Books::alone("");
    books.send("account", [open("good", 1), open("bad", 2)]);
    books.send("../grid", [line("g", json!({"Mark": {}}), "1")]);

    books.refuses("UNREADABLE_NAME=bad export --to out", "are null in the files: 2");
    let accounts = books.lines("out/account.jsonl");
    assert_eq!(accounts[0], json!({"key": "bad", "state": null}));
    assert_eq!(cents_of(&accounts[1]), 1);

    let [bad, grid] = &books.lines("out/other/unreadable.jsonl")[..] else { panic!("not two") };
    assert!(bad["error"].as_str().unwrap().contains("this name is unreadable"), "{bad}");
    assert_eq!(bad["stored"]["name"], "bad");
    assert_eq!(grid["stored"], json!({"cells": [[[1, 2], true]]}));
    assert_eq!(books.manifest("out")["unreadable"], 2);
}

#[test]
fn money_in_queued_messages_and_dead_letters_is_exported_too() {
    let post = |to, cents: i128| line("ada", json!({"Post": {"to": to, "cents": cents}}), to);
    let mut books = Books::alone("");
    books.send("account", [open("ada", 100), open("full", i128::MAX), post("full", 7)]);
    until(|| books.command("dead-letters list").find("full").ok_or("no letter".into()));

    books.replicas.pop().unwrap().stop();
    books.replicas.push(books.start_alone("--hold-deliveries").ready());
    books.send("account", [post("bob", 30)]);

    assert!(books.command("export --to out").contains("dead letters: 2."));
    assert_eq!(cents_of(&books.lines("out/account.jsonl")[0]), 63);
    let [queued, dead] = &books.lines("out/other/undelivered.jsonl")[..] else { panic!("not two") };

    let from = json!({"type": "account", "key": "ada"});
    let message = json!({"Add": {"cents": 30}});
    let expected = json!({"type": "account", "key": "bob", "from": from, "message": message, "answer": null, "dead_letter": null});
    assert_eq!(*queued, expected);
    assert!(dead["message"]["Add"]["cents"] == 7 && dead["dead_letter"].is_string(), "{dead}");
}

#[test]
fn the_group_a_backup_and_the_archive_give_the_same_export() {
    // The short interval puts most actors on disk, so that the state is a stream of records.
    let books = Books::alone("--archive archive --snapshot-interval 100");
    books.send("account", (0..500).map(|number| open(&format!("a{number}"), number)));
    books.start_workflows("payout", &["p"]);

    books.command("export --to live");
    books.command("backup --to monday");
    books.send("account", [open("later", 1)]);
    until(|| {
        let status = books.status(0)?;
        let is_archived = status["archive"]["restorable_op"] == status["protocol"]["commit"];
        is_archived.then_some(()).ok_or(status.to_string())
    });

    books.ok("export --from monday --to backup");
    let manifest = books.manifest("backup");
    books.ok(&format!("export --from archive --until {} --to op", manifest["operation"]));
    books.ok(&format!(
        "export --from archive --until {} --to time",
        manifest["time"].as_str().unwrap()
    ));

    for directory in ["backup", "op", "time"] {
        assert_eq!(books.manifest(directory), manifest, "{directory}");
        for file in ["account.jsonl", "payout.jsonl"] {
            let lines = books.lines(&format!("{directory}/{file}"));
            assert_eq!(lines, books.lines(&format!("live/{file}")), "{directory}/{file}");
        }
    }

    books.ok("export --from archive --to end account");
    assert_eq!(books.lines("end/account.jsonl").len(), 501);
    assert_eq!(names_in(&books.directory.join("end")), ["account.jsonl", "manifest.json", "other"]);
}

#[test]
fn exports_under_load_add_up_through_a_failover() {
    const ACCOUNTS: i128 = 1500;
    let mut books = Books::of_three();
    books.send("account", (0..ACCOUNTS).map(|number| open(&number.to_string(), 100)));

    let transfer = |number: i128| {
        let method = if number % 2 == 0 { "Pay" } else { "Post" };
        let to = ((number * 7 + 1) % ACCOUNTS).to_string();
        line(
            &(number % ACCOUNTS).to_string(),
            json!({method: {"to": to, "cents": 1}}),
            &number.to_string(),
        )
    };
    books.write_lines("load.jsonl", (0..20_000).map(transfer));
    let load = books.online("actors send account --from load.jsonl --yes");
    let mut load = books.spawn(BOOKS, &load, books.ports[0]);
    books.await_operations(1000);

    let mut primary = books.replicas.remove(books.await_primary().0);
    let admins = books.ports.iter().map(|ports| ports.admin_address());
    let admins = Vec::from_iter(admins).join(",");
    let is_loaded = AtomicBool::new(true);

    let exports = thread::scope(|scope| {
        let exports = scope.spawn(|| {
            let numbers = (0..).take_while(|number| *number < 3 || is_loaded.load(Relaxed));
            let export =
                |number| books.eventually(&format!("export --to out-{number} --admin {admins}"));
            numbers.map(export).count()
        });
        primary.process.kill();
        let exit = load.process.child.wait().unwrap();
        is_loaded.store(false, Relaxed);
        assert!(exit.success(), "{}", load.output());
        exports.join().unwrap()
    });

    assert!(load.output().contains("refused 0, failed 0"), "{}", load.output());
    for number in 0..exports {
        let accounts = books.lines(&format!("out-{number}/account.jsonl"));
        let messages = books.lines(&format!("out-{number}/other/undelivered.jsonl"));
        let in_accounts: i128 = accounts.iter().map(cents_of).sum();
        assert_eq!(in_accounts + messages.len() as i128, ACCOUNTS * 100, "export {number}");
    }
}

#[test]
fn an_interrupted_export_leaves_nothing_that_looks_complete() {
    let books = Books::alone("");
    books.send("account", [open("ada", 1)]);
    books.command("backup --to monday");
    let backup = fs::read(books.directory.join("monday")).unwrap();
    let out = books.directory.join("out");

    // It waits for the second half of the backup.
    let start_half = || {
        let mut export = command(BOOKS.path, "export --from - --to out", &books.directory);
        export.stdin(Stdio::piped());
        let mut export = books.spawn_command(export, books.ports[0]).process;
        export.child.stdin.as_mut().unwrap().write_all(&backup[..backup.len() / 2]).unwrap();
        until(|| fs::metadata(out.join(".incomplete/lock")).map_err(|error| error.to_string()));
        export
    };

    let mut export = start_half();
    export.signal(&["TERM"]);
    assert_eq!(export.wait().code(), Some(1));
    assert!(!out.exists(), "{}", export.output());

    let mut export = start_half();
    export.kill();
    assert_eq!(names_in(&out), [".incomplete"]);

    let lock = fs::File::open(out.join(".incomplete/lock")).unwrap();
    lock.lock().unwrap();
    books.fails("export --from monday --to out", 1, "another export is writing there");
    lock.unlock().unwrap();

    books.directory.write("out/.incomplete/account.jsonl.part", "half a line");
    books.ok("export --from monday --to out account");
    assert_eq!(names_in(&out), ["account.jsonl", "manifest.json", "other"]);
    assert_eq!(books.lines("out/account.jsonl").len(), 1);
}

#[test]
fn a_mistake_is_named_and_leaves_no_files() {
    let books = Books::alone("");
    books.send("account", [open("ada", 1)]);
    books.command("backup --to monday");
    let backup = fs::read(books.directory.join("monday")).unwrap();
    books.directory.write("half", &backup[..backup.len() - 10]);

    books.refuses(
        "export --to out acount",
        "there is no type \"acount\": use one of ../grid, account",
    );
    books.refuses("export --to out --until 5", "need an archive");
    books.fails("export --to out --from monday --until 5", 1, "need an archive");
    books.fails("export --to out --from missing", 1, "neither a backup nor an archive");
    books.fails("export --to out --from half", 1, "is damaged");
    let by_shop = books.spawn(SHOP, "export --to out --from monday", books.ports[0]).ended();
    assert!(by_shop.1.contains("none of the stored actor types"), "{by_shop:?}");
    assert!(!books.directory.join("out").exists());

    fs::create_dir(books.directory.join("used")).unwrap();
    books.directory.write("used/account.jsonl", "mine");
    books.refuses("export --to used", "an export replaces nothing");
    assert_eq!(names_in(&books.directory.join("used")), ["account.jsonl"]);
    assert_eq!(fs::read(books.directory.join("used/account.jsonl")).unwrap(), b"mine");
}

#[test]
fn dev_can_be_exported() {
    let site = Site::new(BOOKS);
    let admin = site.ports[0].admin_address();
    let dev = format!("dev --memory --port 0 --admin-port {}", site.ports[0].admin);
    let _dev = site.spawn(BOOKS, &dev, site.ports[0]);

    site.eventually(&format!(
        r#"actors send account ada {{"Add":{{"cents":5}}}} --idempotency-key 1 --admin {admin}"#
    ));
    site.ok(&format!("export --to out --admin {admin}"));
    assert_eq!(
        cents_of(&parse(&fs::read_to_string(site.directory.join("out/account.jsonl")).unwrap())),
        5
    );
}
