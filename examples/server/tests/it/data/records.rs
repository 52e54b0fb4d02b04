use super::{BOOKS, Books, line, open, parse};
use crate::process::{Site, await_output};
use serde_json::json;
use vsr_test_support::until;

/// Runs a command, and waits for a line in the log that names the operator, the command and the actors.
#[track_caller]
fn assert_recorded(books: &Books, line: &str, command: &str, actors: &str) {
    let replica = &books.replicas[0];
    let before = replica.output().len();
    books.command(line);

    let parts =
        ["an operator is changing", "ada (name not verified) from 127.0.0.1", command, actors];
    until(|| {
        let log = replica.output().split_off(before);
        let is_recorded = log.lines().any(|line| parts.iter().all(|part| line.contains(part)));
        if is_recorded { Ok(()) } else { Err(format!("no {parts:?} in:\n{log}")) }
    });
}

#[track_caller]
fn assert_no_payloads(books: &Books) {
    let log = books.replicas[0].output();
    assert!(!log.contains("PAYLOAD"), "{log}");
}

#[test]
fn changes_of_actors_name_the_operator_and_the_keys_but_no_payload() {
    let books = Books::alone("");
    let append = |key| line(key, json!({"Append": {"text": "PAYLOAD"}}), "PAYLOAD");
    books.write_lines("file", [append("a"), append("b")]);

    assert_recorded(
        &books,
        "actors send account --from file --yes",
        "actors send --from",
        "account: [b]",
    );
    assert_recorded(
        &books,
        r#"actors send account c {"Append":{"text":"PAYLOAD"}}"#,
        "actors send",
        "account: [c]",
    );
    assert_recorded(&books, "actors delete account c", "actors delete", "account: [c]");
    assert_recorded(&books, "actors delete account --all", "actors delete --all", "account: all");
    assert_recorded(&books, "actors limits timers_max=7", "actors limits timers_max=7", "");
    assert_recorded(&books, "actors erase", "actors erase", "");

    books.refuses(r#"actors send account d {"Append":"PAYLOAD"}"#, "the message is invalid");
    await_output(&[&books.replicas[0]], "an operator's change has failed");
    assert_no_payloads(&books);
}

#[test]
fn changes_of_effects_and_dead_letters_name_their_actors() {
    let books = Books::alone("");
    let post = line("ada", json!({"Post": {"to": "full", "cents": 1}}), "1");
    let notify = |key| line(key, json!({"Notify": {}}), "2");
    books.send("account", [open("full", i128::MAX), post, notify("bob"), notify("cy")]);
    let await_letter =
        || until(|| books.command("dead-letters list").find("full").ok_or("no letter".into()));

    await_letter();
    assert_recorded(
        &books,
        "dead-letters retry --all",
        "dead-letters retry --all",
        "account: [full]",
    );
    await_letter();
    let id = parse(&books.command("dead-letters list --json"))["id"].to_string();
    assert_recorded(
        &books,
        &format!("dead-letters discard {id}"),
        "dead-letters discard",
        "account: [full]",
    );

    let first = parse(books.command("effects list --json").lines().next().unwrap());
    let delete = format!("effects delete {}", first["id"].as_str().unwrap());
    assert_recorded(&books, &delete, &delete, "account: [bob]");
    assert_recorded(
        &books,
        "effects discard --type mail",
        "effects discard --type mail",
        "account: [cy]",
    );
}

#[test]
fn changes_of_workflows_name_those_that_were_changed_but_no_value_or_note() {
    let books = Books::alone("");
    books.start_workflows("payout", &["a", "b", "c"]);

    assert_recorded(&books, "workflows cancel payout c", "workflows cancel", "payout: [c]");
    let signal = r#"workflows signal payout "PAYLOAD" --older-than 1ms --idempotency-key 1 --yes"#;
    books.await_workflow("payout", "c", |line| line["status"] == "cancelled");
    assert_recorded(&books, signal, "workflows signal", "payout: [a b]");

    books.await_workflow("payout", "a", |line| line["waits_for"] == "step wire");
    books.command("effects discard --type wire");
    books.await_workflow("payout", "a", |line| line["status"] == "stuck");
    let number =
        parse(&books.command("workflows show payout a --json"))["question"]["number"].take();
    let answer =
        format!(r#"workflows answer payout a {number} done --value "PAYLOAD" --note PAYLOAD"#);
    assert_recorded(&books, &answer, &format!("workflows answer {number} done"), "payout: [a]");
    assert_no_payloads(&books);
}

#[test]
fn reads_leave_no_record_and_members_and_own_routes_do() {
    let books = Books::alone("");
    for read in [
        "actors list",
        "actors limits",
        "workflows attention",
        "export --to out",
        "backup --to monday",
    ] {
        books.command(read);
    }

    let replica = &books.replicas[0];
    replica.post("/own?operator=bob", "Connection: close\r\n", "PAYLOAD");
    books.refuses("members promote 7", "");
    await_output(&[replica], "members promote 7");

    let log = replica.output();
    let records =
        Vec::from_iter(log.lines().filter(|line| line.contains("an operator is changing")));
    let [own, members] = records[..] else { panic!("{log}") };
    assert!(own.contains("POST /own") && own.contains("bob ("), "{own}");
    assert!(members.contains("changing the members") && members.contains("ada ("), "{members}");
    assert_no_payloads(&books);
}

#[test]
fn the_record_precedes_the_change_and_no_log_level_hides_it() {
    let site = Site::new(BOOKS);
    let replica = site.start_alone_with("RUST_LOG=error", "--handler-timeout 10m").ready();

    // The handler returns once the file exists, so nothing is committed before that.
    let admin = replica.ports.admin_address();
    let send = format!(r#"actors send account slow {{"Linger":{{}}}} --admin {admin}"#);
    let send = site.spawn(BOOKS, &send, replica.ports);
    await_output(&[&replica], "account: [slow]");

    site.directory.write("online", "");
    assert_eq!(send.ended().0, 0);
}
