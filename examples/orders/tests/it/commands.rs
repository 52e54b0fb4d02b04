//! The demo, and the command `workflows`.

use crate::shop::{CURRENT, NEXT, Shop};
use orders::domain::{Add, Product};
use vsr_test_support::{get, until};

const START_DESK: &str = r#"{"Start":{"customer":"ada","product":"desk","count":1}}"#;

#[test]
fn the_demo_prints_what_the_readme_shows() {
    let shop = Shop::new(0);
    let mut demo = shop.spawn(CURRENT, "dev --admin-port 0 --http-listen 127.0.0.1:0");
    let (_, expected) = include_str!("../../README.md").split_once("```text\n").unwrap();
    let (expected, _) = expected.split_once("```").unwrap();
    until(|| if demo.output().contains(expected) { Ok(()) } else { Err(demo.output()) });
    assert!(demo.output().starts_with("Three replicas"), "{}", demo.output());
    demo.stop();
}

#[test]
fn an_operator_lists_shows_cancels_and_deletes_workflows() {
    let (shop, _server) = Shop::small();
    for key in ["a", "b", "c"] {
        shop.ok(&format!("actors send order {key} {START_DESK}"));
        shop.await_output(
            &format!("workflows show order {key}"),
            "wait for a signal pending due 2",
        );
    }
    shop.await_output("workflows show order a", r#"step charge done"#);
    shop.await_output(
        "workflows show order a",
        r#" 2 {"Ok":null} "the provider answered 500 Internal Server Error""#,
    );
    shop.await_output(
        "workflows show order a --json",
        r#""input":{"customer":"ada","product":"desk","count":1}"#,
    );
    assert_eq!(shop.ok("workflows cancel order a"), "requested the cancellation of order a\n");
    shop.ok(r#"actors send order b {"Signal":true}"#);
    shop.await_output("workflows list", "order 1 0 0 1 0 1\n");
    shop.await_output("workflows show order a", "undo: step refund done");
    assert_eq!(
        shop.ok("workflows list order --json --status completed --status cancelled")
            .lines()
            .count(),
        2
    );
    shop.await_output("workflows list order --version 2", "reason\nc running 2 2");
    let (has_succeeded, output) = shop.run("actors delete order --all");
    assert!(!has_succeeded && output.contains("have not ended"), "{output}");
    assert!(
        shop.ok("workflows delete order c").starts_with("deleted order c\nDone, and not undone")
    );
    for (line, message) in [
        ("workflows show order c", "no workflow has this key"),
        ("workflows retry order c", "no workflow has this key"),
        ("workflows cancel order b", "the workflow has ended"),
        (
            "workflows cancel product pen",
            "there is no workflow type \"product\": use one of order, subscription",
        ),
        ("workflows list order --status broken", "possible values: running, stuck"),
        (r#"actors send order b {"Internal":"Wake"}"#, "callers may only start"),
        ("actors delete order", "<KEY>"),
        ("actors delete ordr --all", "there is no actor type"),
        ("actors delete product sofa", "does not exist"),
    ] {
        let (has_succeeded, output) = shop.run(line);
        assert!(!has_succeeded && output.contains(message), "{line}: {output}");
    }

    assert_eq!(shop.ok("actors delete product desk"), "deleted actor desk\n");
    // The deleted order has left a record that counts the uses of its key.
    assert_eq!(shop.ok("actors delete order --all"), "deleted 3 actors and dead letters\n");
    shop.await_output("workflows list", "order 0 0 0 0 0 0\n");
}

#[test]
fn a_careless_deploy_is_found_in_a_backup_or_undone_by_a_rollback() {
    let (shop, mut server) = Shop::small();
    shop.ok(&format!("actors send order a {START_DESK}"));
    shop.await_output("workflows show order a", "wait for a signal");
    shop.ok("backup --to backup");
    let reason = "operation 0 was `call product desk`, but the code now does `step screen`";
    for (variable, code, text) in [("", 0, "continues all 1 unfinished"), ("CARELESS=1", 1, reason)]
    {
        let mut check = shop.spawn(NEXT, &format!("{variable} workflows check backup"));
        assert!(
            check.wait().code() == Some(code) && check.output().contains(text),
            "{}",
            check.output()
        );
    }
    assert!(!shop.ledger().0["a"].contains_key("screenings"));

    server.stop();
    let mut server = shop.start(NEXT, 0, "CARELESS=1 ORDERS_HOLD_VERSION=true");
    shop.await_ready(0);
    shop.ok(r#"actors send order a {"Signal":true}"#);
    shop.await_output("workflows list order --status stuck", reason);
    until(|| {
        let metrics = get(("127.0.0.1", shop.ports(0)[2]), "/metrics").unwrap();
        let is_stuck =
            |line: &str| line.starts_with("vsr_workflows_stuck{") && line.ends_with("\"order\"} 1");
        if metrics.lines().any(is_stuck) { Ok(()) } else { Err(metrics) }
    });
    assert_eq!(shop.ok("workflows retry order --all"), "retried 1 workflow\n");
    shop.ok("backup --to stuck");
    let mut check = shop.spawn(NEXT, "CARELESS=1 workflows check stuck");
    assert!(
        check.wait().success()
            && check.output().contains("stuck already, and not resumed by this binary: 1")
            && check.output().contains("continues 0 of 1 unfinished"),
        "{}",
        check.output()
    );

    server.stop();
    let _server = shop.start(CURRENT, 0, "");
    shop.await_output("workflows list order", "a completed");
}

#[test]
fn an_operator_finds_and_queries_orders() {
    let (shop, _server) = Shop::small();
    for key in ["a", "b", "c"] {
        shop.ok(&format!("actors send order {key} {START_DESK}"));
    }
    shop.ok("workflows cancel order b");
    shop.await_output(
        "actors find order by-status cancelled --query summary",
        r#"b {"order":{"customer":"ada""#,
    );
    shop.await_output(
        "actors indexes",
        "order by-customer text, time (descending) 3 ready summary",
    );
    assert_eq!(shop.ok("actors find order by-customer ada --limit 2"), "c\nb\n");
    assert_eq!(shop.ok("actors find order by-status --prefix run"), "a\nc\n");
    assert_eq!(shop.ok("actors find order by-customer ada --below 2000-01-01T00:00:00Z"), "");
    assert!(shop.ok("actors query order a summary").contains("running"));
    for (line, expected) in [
        ("find order by-customer ada --from today", "is not a time"),
        ("find order by-price", "no index"),
        ("query order a price", "no query"),
        ("query order a summary 5", "another argument: invalid type: integer"),
    ] {
        let (has_succeeded, output) = shop.run(&format!("actors {line}"));
        assert!(!has_succeeded && output.contains(expected), "{line}: {output}");
    }
}

#[test]
fn an_operator_is_told_which_orders_a_discard_fails_and_finds_their_unread_signals() {
    let (shop, _server) = Shop::small();
    shop.ok(&format!("actors send order a {START_DESK}"));
    shop.runtime.block_on(shop.connect().hold_effects(Some("ship"))).unwrap();
    for verdict in [true, false] {
        shop.ok(&format!(r#"actors send order a {{"Signal":{verdict}}}"#));
    }
    shop.await_output("workflows show order a", "step ship pending");

    let output = shop.ok("effects discard --type ship");
    assert!(output.contains("may ask an operator (1 in all): order a."), "{output}");
    shop.ok(&format!("workflows answer order a {} not-done", shop.await_question("order a")));
    shop.await_output("workflows list order --unread", "a failed");
    shop.await_output("workflows show order a", "unread signal done 0s - false");
    assert_eq!(shop.ok("workflows list order --committed --json"), "");
}

#[test]
fn an_operator_erases_what_was_deleted_and_follows_the_erasure() {
    let (shop, _server) = Shop::small();
    let (has_succeeded, output) = shop.run("actors erase --follow");
    assert!(!has_succeeded && output.contains("the group has begun no erasure yet"), "{output}");

    shop.ok("actors delete product desk");
    let erased = shop.ok("actors erase");
    assert!(erased.contains("All replicas do the same"), "{erased}");

    let followed = shop.ok("actors erase --follow");
    assert!(
        followed.starts_with("this replica has erased what was deleted before 2"),
        "{followed}"
    );
    assert!(erased.contains(&followed), "{followed} is about another erasure than {erased}");
}

#[test]
fn a_command_refuses_a_field_that_its_message_would_drop() {
    let (shop, _server) = Shop::small();
    let (has_succeeded, output) =
        shop.run(r#"actors send product pen {"Add":{"count":1,"cents":250,"discount":50}}"#);
    assert!(!has_succeeded && output.contains("Add.discount: "), "{output}");
}

#[test]
fn inspect_checks_the_actors_without_a_temporary_directory() {
    let (shop, mut server) = Shop::small();
    let system = shop.connect();

    // A few actors would all be in the snapshot's file.
    for number in 0..1200 {
        let product = system.actor::<Product>(format!("{number:0>200}"));
        shop.runtime.block_on(product.invoke(Add { count: 1, cents: 1 })).unwrap().unwrap();
    }
    server.stop();

    let inspect = || {
        let mut process = shop.spawn(CURRENT, "TMPDIR=missing inspect --data data-0");
        process.await_success();
        process.output()
    };
    let intact = inspect();
    assert!(!intact.contains("damaged") && !intact.contains("unchecked"), "{intact}");

    std::fs::remove_dir_all(shop.directory.join("data-0/actor-records")).unwrap();
    let damaged = inspect();
    assert!(damaged.contains("damaged actors"), "{damaged}");
}
