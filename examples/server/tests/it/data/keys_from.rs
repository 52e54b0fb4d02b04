use super::{AWKWARD, Books, open};
use serde_json::json;

/// Returns the keys of the workflows that still wait for their signal.
fn waiting(books: &Books, type_name: &str) -> Vec<String> {
    let list = books.command(&format!("workflows list {type_name} --status running --json"));
    let rows = list.lines().map(super::parse).filter(|row| row["cancel_requested"] == false);
    let mut keys = Vec::from_iter(rows.map(|row| row["key"].as_str().unwrap().to_owned()));
    keys.sort();
    keys
}

#[test]
fn only_the_listed_workflows_change_whatever_the_form_of_the_file() {
    let books = Books::alone("");
    books.start_workflows("payout", &["a", "b", "c d", "e", "f", "g", "kept"]);

    let files =
        ["\u{feff}a\r\n\r\na\r\n", "\"b\"\nc d\n", "[\"e\"]", "{\"key\":\"f\",\"cents\":5}\n"];
    for (file, expected) in files.into_iter().zip([
        "selected 1 workflow: payout a\n  payout: 1\n",
        "2 of 2 workflows",
        "1 of 1 workflow",
        "1 of 1 workflow",
    ]) {
        books.directory.write("keys", file);
        let output = books.command("workflows cancel payout --keys-from keys --yes");
        assert!(output.contains(expected), "{output}");
    }

    books.directory.write("keys", "order_id\ng\n");
    books.refuses(
        "workflows cancel payout --keys-from keys --yes",
        "skipped 1 (does not exist): payout order_id",
    );
    assert_eq!(waiting(&books, "payout"), ["kept"]);
}

#[test]
fn an_export_selects_awkward_keys_of_several_types_and_counts_each_type() {
    let books = Books::alone("");
    books.start_workflows("payout", &AWKWARD);
    books.start_workflows("refund", &["r", "kept"]);

    let payouts = AWKWARD.map(|key| json!({"type": "payout", "key": key}));
    books.write_lines("keys", payouts.into_iter().chain([json!({"type": "refund", "key": "r"})]));
    books.refuses("workflows cancel --keys-from keys", "\n  payout: 9\n  refund: 1\n");
    books.refuses("workflows cancel --older-than 1ms", "\n  payout: 9\n  refund: 2\n");

    books.command("workflows cancel --keys-from keys --yes");
    assert!(waiting(&books, "payout").is_empty());
    assert_eq!(waiting(&books, "refund"), ["kept"]);
}

#[test]
fn an_empty_or_unclear_file_changes_nothing() {
    let books = Books::alone("");
    books.start_workflows("payout", &["a", "7"]);
    let cancel = "workflows cancel payout --keys-from keys --yes";

    for (file, reason) in [
        ("key\na\n", "line 1: this may be a header"),
        ("a\n 7\n", "line 2: it is unclear what the key is"),
        ("{\"key\":\"a\"}\n{\"key\":7}", "line 2: `key` is no valid JSON string"),
        ("{\"key\":\"a\",\"type\":\"refund\"}", "line 1: its type is \"refund\""),
        ("{\"id\":\"a\"}", "line 1: missing field `key`"),
        ("a,5\n7,5\n", "some keys in the file belong to no workflow"),
    ] {
        books.directory.write("keys", file);
        books.refuses(cancel, reason);
    }
    books.refuses("workflows cancel --keys-from keys --yes", "line 1: its type is unknown");

    books.directory.write("keys", "a\n");
    assert!(
        books.command(&format!("{cancel} --status stuck")).contains("does not match the filter")
    );
    books.directory.write("keys", "");
    assert_eq!(books.command(cancel), "no workflow to change\n");
    assert_eq!(waiting(&books, "payout"), ["7", "a"]);
}

#[test]
fn signal_answer_retry_and_resolve_take_a_file_too() {
    let books = Books::alone("");
    books.start_workflows("payout", &["a", "b", "kept"]);
    books.directory.write("both", "a\nb\n");
    books.directory.write("first", "a\n");

    books.command(r#"workflows signal payout "go" --keys-from both --idempotency-key 1 --yes"#);
    for key in ["a", "b"] {
        books.await_workflow("payout", key, |line| line["waits_for"] == "step wire");
        // Nothing reads this one, so the saga ends as a possible loss.
        books.command(&format!(r#"workflows signal payout {key} "unread""#));
    }
    books.command("effects discard --type wire");
    for key in ["a", "b"] {
        books.await_workflow("payout", key, |line| line["status"] == "stuck");
    }

    let retried = books.command("workflows retry payout --keys-from both --yes");
    assert!(retried.contains("skipped 2 (asks a question)"), "{retried}");

    books.directory.write("online", "");
    assert!(
        books.command("workflows answer payout retry --keys-from first --yes").contains("1 of 1")
    );
    books.await_workflow("payout", "a", |line| line["possible_loss"].is_string());

    let resolved = books.command("workflows resolve payout --keys-from both --note seen --yes");
    assert!(resolved.contains("resolved 1 of 1") && resolved.contains("skipped 1"), "{resolved}");

    let [first, second, kept] = &books.exported("payout")[..] else { panic!("not three") };
    assert!(
        first["possible_loss"].is_null() && first["answers"][1]["answer"] == "resolved",
        "{first}"
    );
    assert!(second["status"] == "stuck" && kept["waits_for"] == "wait for a signal");
}

#[test]
fn at_a_terminal_a_command_that_destroys_many_counts_them_and_asks() {
    let books = Books::alone("");
    let post = json!({"Post": {"to": "full", "cents": 1}});
    let lines = [super::line("ada", post, "1"), super::line("ada", json!({"Notify": {}}), "2")];
    books.send("account", [open("full", i128::MAX)].into_iter().chain(lines));
    vsr_test_support::until(|| {
        books.command("dead-letters list").find("full").ok_or("no letter".into())
    });

    for (command, counts, done) in [
        (
            "effects discard --type mail",
            "gives up 1 effect permanently:\r\n  account: 1",
            "discarded 1 effect",
        ),
        (
            "dead-letters discard --all",
            "discards 1 dead letter permanently:\r\n  account: 1",
            "discarded 1 dead letter",
        ),
        (
            "actors delete account --all",
            "deletes 2 actors permanently:\r\n  account: 2",
            "deleted 2 actors",
        ),
    ] {
        let (code, output) = books.at_terminal(command, "no");
        assert!(code == 1 && output.contains(counts), "{output}");

        let (code, output) = books.at_terminal(command, "yes");
        assert!(code == 0 && output.contains(counts) && output.contains(done), "{output}");
    }

    books.send("account", [open("bob", 1)]);
    assert_eq!(books.at_terminal("actors delete account --all --yes", "no").0, 0);
    assert!(books.exported("account").is_empty());
}
