//! Workflows on the live page, in Chromium.

use super::*;
use crate::shop::{NEXT, Shop};
use serde_json::{Value, json};
use vsr_test_support::browser::Browser;

const KEY: &str = "<img/src=x/onerror=window.hacked=1>&amp;";

#[test]
#[ignore = "needs Chromium: see .ci/browser"]
fn a_stuck_workflow_is_listed_and_its_timeline_has_attempts_and_errors() {
    let (shop, mut server) = Shop::small();
    let order = shop.connect().workflow::<Order>(KEY);
    shop.runtime.block_on(order.start(of("desk", 1))).unwrap();
    shop.await_output(&format!("workflows show order {KEY}"), "wait for a signal");
    server.stop();
    let _server = shop.start(NEXT, 0, "CARELESS=1 ORDERS_HOLD_VERSION=true");
    shop.await_output(&format!("workflows retry order {KEY}"), "retried");
    shop.await_output("workflows list order", "stuck");

    let mut browser = Browser::start();
    let mut page = browser.open(&format!("http://127.0.0.1:{}/", shop.ports(0)[2]));
    page.set_viewport(1200, 1500, false);
    let link = "[data-list='Stuck workflows'] .link";
    page.until(&format!(
        "document.querySelector({})?.textContent === {}",
        json!(link),
        json!(format!("order {KEY}"))
    ));
    page.click(link);
    page.until("!!document.querySelector('[data-list=Timeline]')");
    let cells = "[...document.querySelectorAll('[data-list=Timeline] tr')].slice(1).map(row => [0, 1, 4, 6].map(index => row.cells[index].textContent))";
    let expected = json!([
        ["call product desk", "done", "–", "–"],
        ["step charge", "done", "2", "the provider answered 500 Internal Server Error"],
        ["wait for a signal", "pending", "–", "–"],
    ]);
    assert_eq!(page.value(cells), expected);
    page.click("#equals");
    page.text("ada");
    page.value("document.querySelector('#query').value = 'summary'");
    page.key("Enter");
    page.until("document.querySelector('[data-list=Found]')?.textContent.includes('stuck')");
    assert_eq!(page.value("document.querySelector('#found .link').textContent"), format!("order {KEY}"));
    page.picture("workflow.png", "true");
    page.value("window.confirm = () => true, 0");
    page.click("#actor .row button");
    page.until("document.querySelector('[data-list=Timeline]').textContent.includes('cancellation')");
    assert_eq!(page.value("!!(window.hacked || document.querySelector('main img'))"), false);
    assert_eq!(page.errors(), Vec::<Value>::new());
}
