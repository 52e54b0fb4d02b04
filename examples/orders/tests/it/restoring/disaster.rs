//! All disks are lost, and the archive is restored to its end.

use super::scene::{ARCHIVE, CAREFUL_ARCHIVE, CHARGED, SHIPPED, Scene};
use crate::bulk::assert_has;
use std::fs;
use vsr_test_support::until;

#[test]
fn if_effects_wait_for_the_archive_one_command_lets_all_orders_continue() {
    let mut scene = Scene::open(3, CAREFUL_ARCHIVE);
    scene.order_desks(&["waiting"]);

    // The first of these are charged or shipped at the disaster, and the last may be lost.
    let keys: Vec<_> = (0..30).map(|number| number.to_string()).collect();
    let (early, late) = keys.split_at(20);
    early.iter().for_each(|key| scene.order(key, "pen"));
    until(|| scene.books("0").contains(CHARGED).then_some(()).ok_or("no charge".into()));
    late.iter().for_each(|key| scene.order(key, "pen"));

    scene.lose_all_disks();
    scene.restore_from("archive");
    let shop = &scene.shop;

    let summary = shop.ok("recovery");
    for text in ["Held: all effects", "knows every request", "1. `orders recovery continue` ends"] {
        assert_has(&summary, text);
    }
    assert_eq!(shop.ok("recovery continue"), "effects and sagas continue\n");

    // The customers repeat their orders.
    keys.iter().for_each(|key| scene.order(key, "pen"));
    scene.decide("waiting", true);
    shop.await_output("workflows list", "order 0 0 0 31 0 0\n");

    for key in keys.iter().map(String::as_str).chain(["waiting"]) {
        assert_eq!(scene.books(key), SHIPPED, "{key}");
    }
    assert_eq!(scene.taken("pen"), 30);
    assert_has(&shop.ok("recovery"), "Nothing is left to do");
}

#[test]
fn otherwise_the_summary_says_since_when_only_the_provider_knows() {
    let mut scene = Scene::open(1, ARCHIVE);
    scene.order_desks(&["shipped", "quiet"]);
    scene.await_archived();

    // The archive misses the last moments, as if its volume had failed first.
    let archive = scene.shop.directory.join("archive");
    let away = scene.shop.directory.join("away");
    fs::rename(&archive, &away).unwrap();
    scene.decide("shipped", true);
    scene.lose_all_disks();
    fs::rename(away, archive).unwrap();

    scene.restore_from("archive");
    let shop = &scene.shop;
    assert_has(&scene.refused("recovery continue"), "add --yes");

    let summary = shop.ok("recovery");
    let rest = summary.split_once("has sent them after ").expect(&summary).1;
    let time = rest.split_whitespace().next().unwrap().trim_end_matches('.');
    assert!(scene.heard_since(time).contains(&"shipped".into()), "{summary}");

    shop.ok("workflows question order shipped");
    shop.ok("recovery continue --yes");
    scene.settle("shipped");
    scene.decide("quiet", true);

    assert_eq!(["shipped", "quiet"].map(|key| scene.books(key)), [SHIPPED; 2]);
    assert_eq!(shop.ok("workflows attention"), "nothing needs attention\n");
}

/// Loses a shop whose archive has all its changes, and whose effects have waited for that.
fn lose_careful_shop(last_command: &str) -> Scene {
    let mut scene = Scene::open(1, CAREFUL_ARCHIVE);
    scene.order_desks(&["waiting"]);
    scene.shop.ok(last_command);
    scene.await_archived();

    scene.lose_all_disks();
    scene
}

#[test]
fn servers_that_have_given_up_waiting_for_the_archive_do_not_trust_its_end() {
    let mut scene = lose_careful_shop("workflows list");
    scene.restore_from("archive ORDERS_ARCHIVE_BEFORE_EFFECTS=false");

    assert_has(&scene.shop.ok("recovery"), "Only your providers know");
    assert_has(&scene.refused("recovery continue"), "add --yes");
}

#[test]
fn the_line_of_a_group_that_was_still_held_may_be_that_of_a_copy() {
    let mut scene = lose_careful_shop("workflows list");
    scene.restore_from("archive");
    assert_has(&scene.shop.ok("recovery"), "knows every request");

    scene.await_archived();
    let status = scene.shop.status(0).unwrap();
    let line = status["archive"]["line"].as_str().unwrap();
    scene.lose_all_disks();

    scene.restore_from(&format!("archive/{line}"));
    assert_has(&scene.shop.ok("recovery"), "Only your providers know");
}

#[test]
fn the_hold_of_an_operator_outlasts_the_recovery_and_is_named() {
    let mut scene = lose_careful_shop("effects hold");
    scene.restore_from("archive");

    for command in ["recovery continue", "recovery"] {
        assert_has(&scene.shop.ok(command), "An operator has held all effects");
    }
}
