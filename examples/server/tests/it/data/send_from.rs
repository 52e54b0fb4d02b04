use super::{BOOKS, Books, cents_of, line, open};
use serde_json::{Value, json};
use std::fs::File;
use vsr_test_support::{command, get, until};

const SEND: &str = "actors send account --from file --yes";

fn add(key: &str, cents: i128, idempotency_key: &str) -> Value {
    line(key, json!({"Add": {"cents": cents}}), idempotency_key)
}

fn balances(books: &Books) -> Vec<i128> {
    books.exported("account").iter().map(cents_of).collect()
}

#[test]
fn refusals_and_failures_are_reported_with_their_lines_and_a_repeat_changes_nothing() {
    let books = Books::alone("");
    let pay = |cents: i128| {
        line("ada", json!({"Pay": {"to": "bob", "cents": cents}}), &cents.to_string())
    };
    books.write_lines(
        "file",
        [open("ada", 10), pay(11), pay(4), add("bob", i128::MAX, "1"), pay(1)],
    );

    for totals in ["accepted 3 of 5, accepted earlier 0,", "accepted 0 of 5, accepted earlier 3,"] {
        let (code, output) = books.run(&books.online(SEND));
        assert_eq!(code, 1, "{output}");
        for expected in [
            "checked 5 messages for 2 actors of type account\n  Add: 1\n  Open: 1\n  Pay: 3\n",
            "nothing twice within 1day",
            "line 2: ada has refused: \"not covered\"\n",
            "line 4: bob has failed: the actor panicked",
            &format!("{totals} refused 1, failed 1\n"),
        ] {
            assert!(output.contains(expected), "{expected}: {output}");
        }
        assert_eq!(balances(&books), [5, 5]);
    }
}

#[test]
fn it_asks_first_and_sends_nothing_without_a_yes() {
    let books = Books::alone("");
    books.write_lines("file", [add("ada", 5, "1")]);
    let send = "actors send account --from file";

    books.refuses(send, "give --yes");
    let (code, output) = books.at_terminal(send, "no");
    assert!(code == 1 && output.contains("checked 1 message for 1 actor"), "{output}");
    assert!(balances(&books).is_empty());

    assert_eq!(books.at_terminal(send, "yes").0, 0);
    assert_eq!(balances(&books), [5]);
}

#[test]
fn a_fault_in_the_last_line_stops_the_first() {
    let books = Books::alone("");
    let long = line("b", json!({"Append": {"text": "x".repeat(70_000)}}), "1").to_string();
    let long_key = add(&"k".repeat(1025), 1, "1").to_string();
    let faults = [
        (
            r#"{"key":7,"message":{"Add":{"cents":1}},"idempotency_key":"1"}"#,
            "`key` is no valid JSON string",
        ),
        (
            r#"{"key":"b","message":{"Add":{"cents":1}},"idempotency_key":null}"#,
            "`idempotency_key` is no valid",
        ),
        (
            r#"{"key":"b","message":{"Add":{"cents":1}},"idempotency_key":""}"#,
            "`idempotency_key` is empty",
        ),
        (r#"{"key":"b","message":{"Add":{"cents":1}}}"#, "missing field `idempotency_key`"),
        (
            r#"{"key":"b","key":"c","message":{"Add":{"cents":1}},"idempotency_key":"1"}"#,
            "duplicate field `key`",
        ),
        (
            r#"{"key":"b","message":{"Add":{"cents":1}},"idempotency_key":"1","type":"x"}"#,
            "unknown field `type`",
        ),
        (
            r#"{"key":"b","message":{"Add":{"cents":1.5}},"idempotency_key":"1"}"#,
            "the message is invalid",
        ),
        (
            r#"{"key":"b","message":{"Add":{"cents":1,"fee":1}},"idempotency_key":"1"}"#,
            "the message is invalid",
        ),
        (
            r#"{"key":"a","message":{"Add":{"cents":1}},"idempotency_key":"1"}"#,
            "line 1 has the same key",
        ),
        (r#"{"key":"b","message":"#, "the file ends inside"),
        (&long, "the message has 70019 bytes, but message_bytes_max is 65536"),
        (&long_key, "KEY_BYTES_MAX is 1024"),
    ];

    for (fault, reason) in faults {
        books.directory.write("file", format!("{}\n\n{fault}", add("a", 1, "1")));
        books.refuses(SEND, &format!("line 3: {reason}"));
    }
    books
        .directory
        .write("file", r#"{"key":"b","message":{"Add":{"cents":1.0}},"idempotency_key":"1"}"#);
    books.refuses(SEND, "must be an integer");
    books.directory.write("file", "key,cents\na,1\n");
    books.refuses(SEND, "line 1: this is no JSON object");
    books.directory.write("file", "\n");
    books.refuses(SEND, "has no messages");
    books.refuses("actors send acount --from file", "there is no actor type");
    assert!(balances(&books).is_empty());
}

#[test]
fn a_pipe_with_an_array_in_utf_16_works_and_so_do_the_largest_messages() {
    let books = Books::alone("");
    let text = "\"🦀".repeat(13_000);
    let append = |number: u32| line(&number.to_string(), json!({"Append": {"text": text}}), "1");
    let array =
        format!("\u{feff}{:#}", Value::from_iter((0..20).map(append))).replace('\n', "\r\n");
    let file = books
        .directory
        .write("file", Vec::from_iter(array.encode_utf16().flat_map(u16::to_le_bytes)));

    let mut send =
        command(BOOKS.path, &books.online("actors send account --from - --yes"), &books.directory);
    send.stdin(File::open(file).unwrap());
    let (code, output) = books.spawn_command(send, books.ports[0]).ended();

    assert_eq!(code, 0, "{output}");
    let lines = books.exported("account");
    assert!(lines.len() == 20 && lines.iter().all(|line| line["state"]["name"] == text));
}

#[test]
fn lines_run_once_and_in_order_although_the_replica_that_takes_them_is_killed() {
    send_through_a_fault("KILL");
}

#[test]
fn it_turns_to_another_replica_if_its_own_freezes() {
    send_through_a_fault("STOP");
}

fn send_through_a_fault(signal: &str) {
    const LINES: usize = 12_000;
    let books = Books::of_three();
    let append = |number: usize| {
        let message = json!({"Append": {"text": format!("{number},")}});
        line(&(number % 100).to_string(), message, &number.to_string())
    };
    books.write_lines("file", (0..LINES).map(append));

    let mut send = books.spawn(BOOKS, &books.online(SEND), books.ports[0]);
    books.await_operations(1000);
    books.replicas[0].process.signal(&[signal]);
    assert!(send.process.child.wait().unwrap().success(), "{}", send.output());
    assert!(send.output().contains("trying again"), "{}", send.output());

    let accounts = books.exported("account");
    assert_eq!(accounts.len(), 100);
    for account in accounts {
        let first: usize = account["key"].as_str().unwrap().parse().unwrap();
        let expected: String =
            (first..LINES).step_by(100).map(|number| format!("{number},")).collect();
        assert_eq!(account["state"]["name"], expected);
    }
}

#[test]
fn it_waits_for_an_overload_to_end() {
    let books = Books::alone("");
    books.directory.write("online", "");
    books.command("actors limits effects_max=10");
    books.command("effects hold");
    books.write_lines(
        "file",
        (0..30).map(|number| line(&number.to_string(), json!({"Notify": {}}), "1")),
    );

    let send = books.spawn(BOOKS, &books.online(SEND), books.ports[0]);
    until(|| send.output().find("trying again: overloaded").ok_or(send.output()));
    books.command("effects resume");

    let (code, output) = send.ended();
    assert!(code == 0 && output.contains("accepted 30 of 30"), "{output}");
    assert_eq!(books.exported("account").len(), 30);
}

#[test]
fn a_reply_without_json_still_counts_as_accepted_or_refused() {
    let books = Books::alone("");
    books.write_lines("file", ["1", "2"].map(|number| line("g", json!({"Mark": {}}), number)));
    books.refuses(
        "actors send ../grid --from file --yes",
        "accepted 1 of 2, accepted earlier 0, refused 1, failed 0",
    );
}

#[test]
fn a_repeat_is_reported_as_one_even_after_a_deletion_until_its_key_expires() {
    let books = Books::alone("");
    books.send("account", [add("ada", 5, "1")]);
    books.command("actors delete account --all");

    let output = books.send("account", [add("ada", 5, "1")]);
    assert!(
        output.contains("accepted 0 of 1, accepted earlier 1") && output.contains("was deleted"),
        "{output}"
    );
    assert!(balances(&books).is_empty());

    books.command("actors limits idempotency_retention=1ms");
    let output = books.send("account", [add("ada", 5, "1")]);
    assert!(output.contains("within 1ms") && output.contains("accepted 1 of 1"), "{output}");
    assert_eq!(balances(&books), [5]);
}

#[test]
fn its_batches_share_one_session_and_so_evict_no_other_client() {
    let books = Books::alone("");
    let registered = || {
        let metrics = get(books.ports[0].admin_address(), "/metrics").unwrap();
        let line = metrics.lines().find(|line| line.starts_with("vsr_sessions_registered_total"));
        line.expect(&metrics).to_owned()
    };

    books.send("account", [add("ada", 1, "first")]);
    let before = registered();
    books.send("account", (0..100).map(|number| add("ada", 1, &number.to_string())));
    assert_eq!(registered(), before);
}
