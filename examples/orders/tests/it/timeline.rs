//! What the commands show of an order whose shipment has no answer.

use crate::{
    carrier::{CARRIER_ERROR, CarrierOutage, order_pens},
    shop::{CURRENT, Shop},
};
use serde_json::Value;
use vsr_server::prelude::*;

fn failing_order() -> CarrierOutage {
    let outage = CarrierOutage::start();
    order_pens(&outage.shop, [17]);
    outage.await_failing(1);
    outage
}

fn timeline(shop: &Shop) -> Value {
    let output = shop.ok("workflows show order 17 --json");
    serde_json::from_str::<Value>(&output).unwrap()["timeline"].take()
}

#[track_caller]
fn assert_prints(shop: &Shop, line: &str, text: &str) {
    let output = Vec::from_iter(shop.ok(line).split_whitespace()).join(" ");
    assert!(output.contains(text), "{output}");
}

#[test]
fn a_failing_step_says_how_long_it_is_retried() {
    let outage = failing_order();
    let shipment = timeline(&outage.shop)[2].take();
    let until = shipment["retry_until"].as_str().unwrap();
    assert_prints(
        &outage.shop,
        "workflows show order 17",
        &format!("retrying step ship until {until}"),
    );
}

#[test]
fn rows_name_the_key_of_a_step_and_the_method_of_a_call() {
    let outage = failing_order();
    let shipment = timeline(&outage.shop)[2].take();
    let key = shipment["key"].as_str().unwrap();
    assert_prints(
        &outage.shop,
        "effects list",
        &format!("step with the key {key} \"{CARRIER_ERROR}"),
    );
    assert_prints(
        &outage.shop,
        "workflows show order 17 --wide",
        r#"call product pen {"Reserve":"#,
    );
}

#[test]
fn an_unanswered_step_is_unknown_and_its_question_is_open() {
    let outage = failing_order();
    outage.give_up(1);

    let rows = timeline(&outage.shop);
    assert_eq!([&rows[2]["status"], &rows[3]["status"]], ["unknown", "open"]);
    assert_prints(&outage.shop, "workflows show order 17", "step ship unknown");
    assert_prints(&outage.shop, "workflows show order 17", "question open");
}

#[test]
fn a_discarded_step_keeps_the_error_of_its_receiver() {
    let outage = failing_order();
    outage.give_up(1);

    let output = outage.shop.ok("workflows show order 17");
    let row = output.lines().find(|line| line.contains("was given up")).unwrap();
    assert!(row.contains(CARRIER_ERROR), "{output}");
}

#[test]
fn an_answer_says_what_is_known_of_its_author() {
    const TOKEN: &str = "0123456789abcdef0123456789abcdef";
    let (shop, mut server) = Shop::small();
    shop.runtime.block_on(shop.connect().hold_effects(Some("ship"))).unwrap();
    order_pens(&shop, [17]);
    shop.await_output("workflows show order 17", "step ship pending");
    shop.ok("effects discard --type ship");
    let question = shop.await_question("order 17");

    server.stop();
    shop.directory.write("token", TOKEN);
    let _server = shop.start(CURRENT, 0, "ORDERS_ADMIN_TOKEN_FILE=token");
    shop.await_ready(0);

    let workflows = format!("VSR_ADMIN_TOKEN={TOKEN} SUDO_USER=zoë\u{1b}(root) workflows");
    shop.ok(&format!("{workflows} answer order 17 {question} done"));
    let author = "by zoë__root_ (name not verified) from 127.0.0.1 with the admin token";
    assert_prints(&shop, &format!("{workflows} show order 17"), author);
}

#[derive(Serialize, Deserialize)]
struct Relay(u8);

#[workflow(name = "relay")]
impl Relay {
    async fn run(self, cx: WorkflowContext<Self>) -> Result<(), WorkflowError> {
        if self.0 > 0 {
            drop(cx.child("taken", self));
        }
        Ok(())
    }
}

#[test]
fn the_dead_letter_of_a_workflow_shows_no_private_type() {
    let shop = Shop::new(1);
    let _server = shop.serve_in_process::<Run<Relay>>(Actors::<Run<Relay>>::workflows(()));
    shop.ok(r#"actors send relay taken {"Start":0}"#);
    shop.ok(r#"actors send relay parent {"Start":1}"#);

    shop.await_output("dead-letters list", "relay parent");
    assert_prints(&shop, "dead-letters list", "a report for the workflow");
}
