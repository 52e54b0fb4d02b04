//! The group goes back to an earlier moment, and the archive knows what its orders have done since.

use super::scene::{CAREFUL_ARCHIVE, CATCH_UP, CHARGED, REFUNDED, SHIPPED, Scene, now};
use crate::{bulk::assert_has, shop::CURRENT};

/// Returns a shop without disks, and the operation to go back to.
fn lost() -> (Scene, u64) {
    let mut scene = Scene::open(1, CAREFUL_ARCHIVE);
    scene.order_desks(&["approved", "rejected", "quiet"]);
    let cut = scene.await_archived();

    scene.order("later", "pen");
    scene.order("unknown", "lamp");
    scene.order_desks(&["later-waiting"]);
    scene.decide("approved", true);
    scene.decide("rejected", false);
    scene.await_status("later", "completed");
    scene.await_status("unknown", "failed");
    scene.await_archived();

    scene.lose_all_disks();
    (scene, cut)
}

/// Returns the restored shop, and the time at which the lost one has ended.
fn rewound() -> (Scene, String) {
    let (mut scene, cut) = lost();
    let lost_at = now();

    scene.restore_from(&format!("archive ORDERS_RESTORE_UNTIL={cut}"));
    (scene, lost_at)
}

#[test]
fn one_answer_settles_all_recorded_orders_without_the_provider() {
    let (scene, lost_at) = rewound();
    let shop = &scene.shop;

    let summary = shop.ok("recovery");
    for text in [
        "- 2 sagas of the restored data went on",
        "- 2 sagas began, and may have dealt with a provider",
        "- 1 saga began, and had no step and no signal",
        "knows every request",
        CATCH_UP,
    ] {
        assert_has(&summary, text);
    }

    assert_has(&shop.ok("recovery continue"), CATCH_UP);
    assert_has(&scene.refused("workflows answer retry --status stuck --yes"), "skipped 4");
    assert_has(&shop.ok(CATCH_UP), "answered catch-up for 4 of 4");

    for (key, status, books) in [
        ("approved", "completed", SHIPPED),
        ("rejected", "failed", REFUNDED),
        ("later", "completed", SHIPPED),
        ("later-waiting", "running", CHARGED),
    ] {
        scene.await_status(key, status);
        assert_eq!(scene.books(key), books, "{key}");
    }
    shop.await_output("workflows show order later-waiting", "wait for a signal");
    assert_eq!(scene.heard_since(&lost_at), [""; 0]);
    assert_eq!(["pen", "desk"].map(|product| scene.taken(product)), [1, 3]);

    for key in ["quiet", "later-waiting"] {
        scene.decide(key, true);
        assert_eq!(scene.books(key), SHIPPED, "{key}");
    }
    assert_eq!(shop.ok(CATCH_UP), "no workflow to change\n");
    assert_has(&shop.ok("recovery"), "Nothing is left to do");

    scene.order("unknown", "lamp");
    shop.await_output(
        "workflows show order unknown",
        "has the key of a saga that a restore has lost",
    );
}

#[test]
fn a_question_shows_the_recorded_steps_with_the_keys_that_the_provider_has() {
    let (scene, _) = rewound();
    let ledger = scene.shop.ledger().0;

    for (key, step, path, end) in [
        ("approved", "step ship", "shipments", "end as completed"),
        ("rejected", "undo: step refund", "refunds", "end as failed"),
        ("later", "step charge", "charges", "end as completed"),
    ] {
        let step_key = ledger[key][path].keys().next().unwrap();
        let question = scene.show(key)["question"].take();
        let recorded = question["recorded"].as_array().unwrap();

        let entry = recorded.iter().find(|entry| entry["key"] == **step_key);
        let entry = entry.unwrap_or_else(|| panic!("{step_key} is missing from {question}"));
        assert!(entry["operation"] == step && entry["status"] == "done", "{entry}");
        assert_eq!(recorded.last().unwrap()["operation"], end);

        let text = scene.shop.ok(&format!("workflows show order {key}"));
        let has_row = |parts: &[&str]| {
            let mut rows = text.lines().filter(|row| row.starts_with("recorded"));
            rows.any(|row| parts.iter().all(|part| row.contains(part)))
        };
        assert!(has_row(&[step, step_key, ": done"]) && has_row(&[end]), "{text}");
        assert_has(&text, "\ncatch-up ");
    }
    assert!(scene.show("quiet")["question"].is_null());
}

#[test]
fn an_order_whose_price_differs_from_the_record_asks_again_and_pays_nothing() {
    let (scene, lost_at) = rewound();
    let shop = &scene.shop;

    shop.ok(r#"actors send product pen {"Add":{"count":0,"cents":300}}"#);
    shop.ok("recovery continue");
    shop.ok(CATCH_UP);

    shop.await_output("workflows show order later", "differs from the record");
    shop.await_output("workflows list", "order 2 1 0 1 1 0\n");
    assert_has(&scene.refused(CATCH_UP), "needs its own answer): order later");
    assert_eq!(scene.heard_since(&lost_at), [""; 0]);
}

#[test]
fn the_command_restore_records_the_same_and_the_older_commands_end_its_holds() {
    let (mut scene, cut) = lost();
    let lost_at = now();

    let peer = format!("0=127.0.0.1:{}", scene.shop.ports(0)[0]);
    let line = format!("restore --from archive --until {cut} --data data-0 --peer {peer}");
    scene.shop.output_of(CURRENT, &line);
    scene.start("");

    for command in ["effects resume", "workflows release", CATCH_UP] {
        scene.shop.ok(command);
    }
    scene.shop.await_output("workflows list", "order 2 0 0 2 1 0\n");
    assert_eq!(scene.heard_since(&lost_at), [""; 0]);
}
