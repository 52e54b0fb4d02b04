//! A backup knows nothing about the time after it, so the operator makes the sagas ask.

use super::scene::{CATCH_UP, SHIPPED, Scene, now};
use crate::bulk::assert_has;

#[test]
fn a_group_that_was_never_restored_has_nothing_to_continue() {
    let scene = Scene::open(1, "");

    assert_has(&scene.shop.ok("recovery"), "knows of no restore");
    assert_has(&scene.shop.ok("recovery continue"), "nothing is held");
}

#[test]
fn all_running_orders_are_questioned_at_once_and_each_needs_its_own_answer() {
    let mut scene = Scene::open(1, "");
    scene.order_desks(&["shipped", "quiet"]);
    scene.shop.ok("backup --to monday");
    scene.decide("shipped", true);

    scene.lose_all_disks();
    let lost_at = now();
    scene.restore_from("monday");
    let shop = &scene.shop;

    assert_has(&scene.refused("recovery continue"), "add --yes");
    let summary = shop.ok("recovery");
    for text in ["data ends at", "Held: all effects", "Only your providers know", "continue --yes"]
    {
        assert_has(&summary, text);
    }

    assert_has(&scene.refused("workflows question order --status running"), "give --yes");
    let questioned = shop.ok("workflows question order --status running --yes");
    assert_has(&questioned, "raised a question for 2 of 2");
    assert_has(&shop.ok("recovery continue --yes"), "workflows attention");

    // Without the question, this verdict would refund an order that has shipped.
    shop.ok("workflows signal order shipped false");
    assert_has(&scene.refused(CATCH_UP), "skipped 2 (has no record that it can follow");
    scene.settle("shipped");

    let number = shop.await_question("order quiet");
    shop.ok(&format!("workflows answer order quiet {number} resume"));
    scene.decide("quiet", true);

    assert_eq!(["shipped", "quiet"].map(|key| scene.books(key)), [SHIPPED; 2]);
    assert_eq!(scene.heard_since(&lost_at), ["quiet"]);
    assert_has(&shop.ok("recovery"), "Nothing is left to do");
}
