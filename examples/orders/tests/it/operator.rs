//! The commands with which an operator finds and repairs workflows during an outage.

use crate::{
    outage::{ERROR, Outage, STUCK},
    shop::Shop,
};
use serde_json::Value;

fn keys(shop: &Shop, filter: &str) -> Vec<Value> {
    let output = shop.ok(&format!("workflows list {filter} --json"));
    output.lines().map(|line| serde_json::from_str::<Value>(line).unwrap()["key"].take()).collect()
}

fn assert_fails(shop: &Shop, line: &str, message: &str) {
    let (has_succeeded, output) = shop.run(line);
    assert!(!has_succeeded && output.contains(message), "{line}: {output}");
}

#[test]
fn lists_say_what_workflows_wait_for_and_filter_all_types() {
    let outage = Outage::start();
    let shop = &outage.shop;

    assert_eq!(keys(shop, "--failing"), ["undoing", STUCK, "child"]);
    assert_eq!(keys(shop, "--status stuck --status undo-failed"), ["unrefunded", STUCK]);
    assert_eq!(keys(shop, "--status stuck --failing"), [STUCK]);
    assert_eq!(
        keys(shop, "order --older-than 1ms"),
        ["waiting", "undoing", "unrefunded", STUCK, "child"]
    );
    assert!(keys(shop, "--older-than 1h").is_empty());

    for text in ["order undoing running, cancel requested, undoing", "undo: step refund", ERROR] {
        shop.await_output("workflows list order --wide", text);
    }
    shop.await_output(
        "workflows attention",
        &format!("order ship 2 {STUCK} child \"retry after 3600s: {ERROR}\"\norder undo: refund 1 undoing"),
    );

    // Scripts get the narrow tables.
    shop.await_output("workflows list order", "key status version started reason\n");
    shop.await_output("workflows show order child", "last error effect\n");
}

#[test]
fn a_timeline_has_the_errors_of_children_and_keeps_keys_and_results() {
    let outage = Outage::start();
    let shop = &outage.shop;

    shop.await_output(
        "workflows show basket parent --wide",
        &format!("step ship, attempt 1: retry after 3600s: {ERROR}"),
    );
    shop.await_output("workflows show order child --wide", "parent basket parent\n");

    let key = outage.field("waiting", "/timeline/0/key");
    shop.ok("workflows signal order waiting true");
    for text in
        ["status completed", "state \"home\"", "sleep dropped", &format!("4200 - - {key}\n")]
    {
        shop.await_output("workflows show order waiting --wide", text);
    }
    assert!(!keys(shop, "--older-than 1ms").contains(&"waiting".into()));
    assert_eq!(keys(shop, "--older-than 1ms --status completed"), ["waiting"]);
}

#[test]
fn a_retry_ends_the_backoff_and_reports_the_status_after_the_turn() {
    let outage = Outage::start();
    let shop = &outage.shop;

    let output = shop.ok(&format!("workflows retry order {STUCK}"));
    assert!(output.contains("Its status is now stuck") && output.contains("a bug"), "{output}");

    outage.end();
    assert!(shop.ok("workflows retry order child").starts_with("retried order child\n"));
    shop.await_output("workflows list basket", "parent completed");

    shop.ok("effects hold");
    assert!(shop.ok("workflows retry order unrefunded").contains("has not finished its turn"));
    shop.await_output("workflows attention", "effects held");
}

#[test]
fn all_possible_losses_are_resolved_at_once_but_no_failed_undo() {
    let outage = Outage::start();
    let shop = &outage.shop;
    shop.ok("effects hold");
    for _ in 0..2 {
        shop.ok("workflows signal order waiting false");
    }
    shop.ok("effects resume");
    shop.await_output("workflows attention", "1 possible loss");

    let reason = "it has ended without reading a signal that it had accepted";
    let output = shop.ok("workflows resolve order --all --note harmless");
    assert_eq!(output, format!("waiting: {reason}\nresolved 1 possible loss\n"));

    assert!(!shop.ok("workflows attention").contains("possible loss"));
    shop.await_output("workflows show order waiting", "harmless");
    assert_eq!(keys(shop, "--status undo-failed"), ["unrefunded"]);
    assert_fails(shop, "workflows resolve order --note harmless", "<KEY>");
}

#[test]
fn resolving_keeps_the_record_and_deleting_names_what_is_left() {
    let outage = Outage::start();
    let shop = &outage.shop;

    assert_fails(
        shop,
        "workflows resolve order waiting --note no",
        "only a workflow that is undo-failed",
    );
    assert_eq!(
        shop.ok("workflows resolve order unrefunded --note paid-in-cash"),
        "resolved order unrefunded\n"
    );
    shop.await_output(
        "workflows show order unrefunded",
        "status failed\nreason \"not approved\"\n",
    );
    shop.await_output("workflows show order unrefunded", "paid-in-cash");
    assert!(keys(shop, "--status undo-failed").is_empty());

    let key = outage.field("child", "/timeline/0/key");
    let output = shop.ok("workflows delete order child");
    assert!(
        output.contains(&format!("not undone by the deletion: step charge (key {key}).")),
        "{output}"
    );
    assert!(output.contains("may have taken effect: step ship"), "{output}");
}

#[test]
fn an_update_prints_its_reply_and_bad_values_change_nothing() {
    let outage = Outage::start();
    let shop = &outage.shop;

    for _ in 0..2 {
        assert_eq!(
            shop.ok(r#"workflows update order waiting move "office" --idempotency-key 1"#),
            "\"home\"\n"
        );
    }
    for (line, message) in [
        (r#"update order waiting move "moon""#, r#"refused the update: "too far""#),
        ("update order waiting move 5", "expected a string"),
        ("update order waiting move home", "not JSON"),
        ("update order waiting paint 5", "this type has move"),
        ("signal order waiting 5", "expected a boolean"),
        ("signal order waiting \u{feff}5", "expected a boolean"),
        ("signal order missing true", "no workflow has this key"),
        ("signal product pen true", "there is no workflow type"),
    ] {
        assert_fails(shop, &format!("workflows {line}"), message);
    }
    assert_eq!(outage.field("waiting", "/state"), "office");
}

#[test]
fn an_update_is_parsed_by_its_own_type() {
    let outage = Outage::start();
    let reply = outage.shop.ok(r#"workflows update order waiting route {"7":"192.0.2.1"}"#);
    assert!(reply.contains("{7: 192.0.2.1}"), "{reply}");
}
