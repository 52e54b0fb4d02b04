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
