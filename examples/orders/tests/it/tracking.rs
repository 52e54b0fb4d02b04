//! Customers and clerks read and change orders over HTTP.

use crate::{
    gateway::send,
    of,
    shop::{CURRENT, Shop},
};
use axum::{Json, Router, routing::post};
use serde_json::{Value, json};
use std::sync::mpsc::{Receiver, channel};
use vsr_test_support::until;

fn request(shop: &Shop, line: &str, body: &str) -> (u16, Value) {
    let (status, answer) = send(shop, line, "Accept: */*", body);
    let (_, body) = answer.split_once("\r\n\r\n").unwrap();
    (status, serde_json::from_str(body).expect(&answer))
}

fn change(shop: &Shop, route: &str, key: &str, body: &Value) -> (u16, Value) {
    request(shop, &format!("POST /order/{route}?key={key}"), &body.to_string())
}

fn order_desks(shop: &Shop, key: &str, count: u32) {
    assert_eq!(change(shop, "start", key, &json!(of("desk", count))).0, 200);
}

fn result(shop: &Shop, key: &str) -> (u16, Value) {
    request(shop, &format!("GET /order/result?key={key}"), "")
}

pub(crate) fn change_address(shop: &Shop, key: &str, address: &str) -> (u16, Value) {
    change(shop, "change-address", key, &json!({ "address": address }))
}

fn await_answer(shop: &Shop, line: &str, is_expected: impl Fn(&Value) -> bool) {
    until(|| match request(shop, line, "") {
        (200, answer) if is_expected(&answer) => Ok(()),
        (status, answer) => Err(format!("{line}: {status} {answer}")),
    });
}

pub(crate) fn await_state(shop: &Shop, key: &str, state: &Value) {
    await_answer(shop, &format!("GET /order/state?key={key}"), |answer| answer["state"] == *state);
}

fn await_approvals(shop: &Shop, keys: &[&str]) {
    await_answer(shop, "GET /order/needs-approval", |page| {
        page["rows"].as_array().unwrap().iter().map(|row| &row["key"]).eq(keys)
    });
}

/// Starts a provider that accepts everything. Returns the setting for it, and the shipments that it receives.
fn start_carrier(shop: &Shop) -> (String, Receiver<Value>) {
    let (sender, shipments) = channel();
    let record = move |Json(shipment)| async move { sender.send(shipment).unwrap() };
    let routes = Router::new().route("/shipments", post(record)).fallback(async || ());

    let listener = shop.runtime.block_on(tokio::net::TcpListener::bind("127.0.0.1:0")).unwrap();
    let setting = format!("ORDERS_PROVIDER_URL=http://{}", listener.local_addr().unwrap());
    shop.runtime.spawn(axum::serve(listener, routes).into_future());
    (setting, shipments)
}

#[test]
fn the_parcel_goes_to_the_last_accepted_address_even_after_a_crash() {
    let shop = Shop::new(1);
    let (setting, shipments) = start_carrier(&shop);
    let (shop, mut server) = shop.stocked(&setting);
    shop.runtime.block_on(shop.connect().hold_effects(Some("ship"))).unwrap();

    order_desks(&shop, "17", 1);
    await_state(&shop, "17", &json!({ "stage": "awaiting-approval", "address": null }));
    assert_eq!(change_address(&shop, "17", "office"), (200, json!("awaiting-approval")));
    assert_eq!(change_address(&shop, "17", "").0, 400);

    server.kill();
    let _server = shop.start(CURRENT, 0, &setting);
    shop.await_ready(0);

    change(&shop, "signal", "17", &json!(true));
    let (status, problem) = change_address(&shop, "17", "beach");
    assert_eq!((status, &problem["reason"]), (409, &json!("too-late")));
    await_state(&shop, "17", &json!({ "stage": "shipping", "address": "office" }));

    shop.ok("effects resume --type ship");
    assert_eq!(result(&shop, "17").0, 200);
    assert_eq!(shipments.try_recv().unwrap()["address"], "office");
    assert_eq!(change_address(&shop, "17", "beach").1["code"], "workflow-ended");
}

#[test]
fn a_clerk_lists_only_the_orders_that_await_approval() {
    let (shop, _server) = Shop::small();
    let keys = ["approved", "cancelled", "rejected", "waiting"];
    for key in keys {
        order_desks(&shop, key, 1);
    }
    await_approvals(&shop, &keys);

    // All four keep running, so their status does not tell them apart.
    for step in ["ship", "refund"] {
        shop.runtime.block_on(shop.connect().hold_effects(Some(step))).unwrap();
    }
    change(&shop, "signal", "approved", &json!(true));
    change(&shop, "signal", "rejected", &json!(false));
    shop.ok("workflows cancel order cancelled");
    await_approvals(&shop, &["waiting"]);
}

#[test]
fn a_caller_tells_sold_out_from_declined_by_the_reason() {
    let (shop, _server) = Shop::small();

    for (reason, count) in [("sold-out", 10), ("declined", 3)] {
        order_desks(&shop, reason, count);

        let (status, problem) = result(&shop, reason);
        assert_eq!(status, 409);
        assert_eq!([&problem["code"], &problem["reason"]], ["failed", reason]);
    }
    assert!(shop.ledger().0.is_empty(), "nothing is charged or refunded");
}

#[test]
fn an_operator_cannot_set_an_empty_or_overlong_address() {
    let (shop, _server) = Shop::small();
    order_desks(&shop, "17", 1);
    await_approvals(&shop, &["17"]);

    for (length, reply) in
        [(0, "invalid-length"), (501, "invalid-length"), (500, "awaiting-approval")]
    {
        let change = json!({ "address": "é".repeat(length) });
        let (_, output) = shop.run(&format!("workflows update order 17 change-address {change}"));
        assert!(output.contains(reply), "{length}: {output}");
    }
}
