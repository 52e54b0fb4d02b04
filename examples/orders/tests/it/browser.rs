//! Workflows on the live page, in Chromium.

use super::*;
use crate::{
    outage::{ERROR, Outage, STUCK},
    shop::{CURRENT, NEXT, Shop},
};
use serde_json::{Value, json};
use vsr_test_support::browser::{Browser, Page};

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
    let cells = "[...document.querySelectorAll('[data-list=Timeline] tr')].slice(1).map(row => [0, 1, 4, 7].map(index => row.cells[index].textContent))";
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
    assert_eq!(
        page.value("document.querySelector('#found .link').textContent"),
        format!("order {KEY}")
    );
    page.picture("workflow.png", "true");
    page.value("window.confirm = () => true, 0");
    page.click("#actor .row button");
    page.until(
        "document.querySelector('[data-list=Timeline]').textContent.includes('cancellation')",
    );
    assert_eq!(page.value("!!(window.hacked || document.querySelector('main img'))"), false);
    assert_eq!(page.errors(), Vec::<Value>::new());
}

fn open<'a>(browser: &'a mut Browser, outage: &Outage, fragment: &str) -> Page<'a> {
    let mut page =
        browser.open(&format!("http://127.0.0.1:{}/{fragment}", outage.shop.ports(0)[2]));
    page.set_viewport(1280, 800, false);
    page
}

/// Waits for an element with this text that is on the first screen as a whole.
fn await_on_screen(page: &mut Page, selector: &str, text: &str) {
    page.until(&format!(
        "[...document.querySelectorAll({})].some(element => element.textContent.includes({})
            && element.checkVisibility() && element.getBoundingClientRect().bottom + scrollY <= 800)",
        json!(selector),
        json!(text)
    ));
}

fn submit(page: &mut Page, form: &str, text: &str) {
    page.click(&format!("{form} input"));
    page.text(text);
    page.key("Enter");
}

#[test]
#[ignore = "needs Chromium: see .ci/browser"]
fn the_first_screen_names_a_stuck_order_and_one_click_shows_its_failing_step() {
    let outage = Outage::start();
    let mut browser = Browser::start();
    let mut page = open(&mut browser, &outage, "");

    let link = "[data-list='Stuck workflows'] tr:last-child .link";
    await_on_screen(&mut page, "#headline", "1 stuck, 1 undo failed, 3 steps failing");
    await_on_screen(&mut page, link, &format!("order {STUCK}"));
    await_on_screen(&mut page, "#failing td", "undo: refund");
    await_on_screen(&mut page, "#failing td", ERROR);
    await_on_screen(&mut page, "#look-up", "Show");
    assert_eq!(
        page.value("[document.title, $('replicas').checkVisibility()]"),
        json!(["orders", false])
    );
    page.picture("attention.png", "true");

    page.click(link);
    for text in ["step ship", ERROR, &outage.field(STUCK, "/waits_for/key")] {
        await_on_screen(&mut page, ".obstacle", text);
    }
    assert_eq!(page.value("scrollY"), 0);
    page.picture("stuck.png", "true");
    assert_eq!(page.value("!!(window.hacked || document.querySelector('main img'))"), false);
    assert_eq!(page.errors(), Vec::<Value>::new());

    // The URL works from a ticket, also on a phone.
    let fragment = page.value("location.hash");
    let mut page = open(&mut browser, &outage, fragment.as_str().unwrap());
    await_on_screen(&mut page, "#actor h3", &format!("Workflow order {STUCK}"));
    page.set_viewport(390, 800, true);
    assert_eq!(page.value("document.documentElement.scrollWidth"), 390);

    outage.shop.ok("workflows resolve order unrefunded --note done");
    await_on_screen(&mut page, "#headline", "1 stuck, 3 steps failing");
}

#[test]
#[ignore = "needs Chromium: see .ci/browser"]
fn the_page_links_parents_and_children_and_steers_workflows() {
    let outage = Outage::start();
    let mut browser = Browser::start();
    let mut page = open(&mut browser, &outage, "#workflows/basket/parent");

    await_on_screen(&mut page, "[data-list=Timeline] td", ERROR);
    page.click("[data-list=Timeline] .link");
    await_on_screen(&mut page, ".parents a", "basket parent");
    page.value("window.confirm = text => { window.warning = text; return true; }, 0");
    page.click(".obstacle button");
    page.until("window.warning?.endsWith('order child fails and runs its undo actions.')");
    await_on_screen(&mut page, "#said", "discarded effect");

    page.value("$('key').value = ''");
    submit(&mut page, "#look-up", "waiting");
    await_on_screen(&mut page, "#actor h3", "order waiting");
    submit(&mut page, "#update", r#""<b>office""#);
    await_on_screen(&mut page, "#said", r#"accepted: "home""#);
    await_on_screen(&mut page, "#actor pre", r#"state: "<b>office""#);
    submit(&mut page, "#signal", "true");
    await_on_screen(&mut page, "#said", "queued the signal");
    outage.shop.await_output("workflows list order", "waiting completed");

    page.click("#headline");
    await_on_screen(&mut page, "#failing a", "order unrefunded");
    page.click("[data-list='Stuck workflows'] .link");
    await_on_screen(&mut page, ".obstacle", "undo: step refund");
    page.picture("undo-failed.png", "true");
    submit(&mut page, "#resolve", "paid in cash");
    await_on_screen(&mut page, "[data-list=Timeline] td", "paid in cash");
    assert_eq!(page.errors(), Vec::<Value>::new());
}

#[test]
#[ignore = "needs Chromium: see .ci/browser"]
fn the_page_asks_for_the_token_and_shows_the_replicas_once_the_majority_is_lost() {
    const TOKEN: &str = "0123456789abcdef0123456789abcdef";
    let shop = Shop::new(3);
    shop.directory.write("token", TOKEN);
    let mut servers =
        Vec::from([0, 1, 2].map(|id| shop.start(CURRENT, id, "ORDERS_ADMIN_TOKEN_FILE=token")));
    let backup = (shop.primary() + 1) % 3;
    shop.await_ready(backup);

    let mut browser = Browser::start();
    let mut page = browser.open(&format!("http://127.0.0.1:{}/", shop.ports(backup)[2]));
    await_on_screen(&mut page, "#headline", "details need the admin token");
    submit(&mut page, "#sign-in", TOKEN);
    await_on_screen(&mut page, "#headline", "nothing needs attention");
    page.until("!$('protocol').open");

    let _survivor = servers.remove(backup.into());
    drop(servers);
    await_on_screen(&mut page, "#headline", "cannot be read");
    page.until("$('protocol').open");
}

#[test]
#[ignore = "needs Chromium: see .ci/browser"]
fn an_operator_settles_an_unanswered_wire() {
    let (shop, _server) = crate::questions::unanswered_wire();
    let mut browser = Browser::start();
    let mut page = browser.open(&format!("http://127.0.0.1:{}/", shop.ports(0)[2]));
    page.set_viewport(1280, 800, false);

    await_on_screen(&mut page, "#failing td", ERROR);
    page.click("[data-list='Stuck workflows'] .link");
    await_on_screen(&mut page, "[data-list='In question'] td", STUCK);
    await_on_screen(&mut page, "[data-list='Stands so far'] td", "step debit");
    await_on_screen(&mut page, "#question dd", "runs no undo action");
    page.picture("question.png", "true");

    page.value("window.confirm = () => true, 0");
    page.click("#answer-done");
    page.until("$('said').textContent.includes('needs a value of the type')");

    page.click("#answer-value");
    page.text(&json!(KEY).to_string());
    page.click("#answer-note");
    page.text(ERROR);
    page.click("#answer-done");
    await_on_screen(&mut page, "#actor pre", &format!("output: {}", json!(KEY)));
    await_on_screen(&mut page, "[data-list=Timeline] td", "answer done");
    page.picture("answered.png", "true");

    assert_eq!(page.value("!!(window.hacked || document.querySelector('main img'))"), false);

    // The browser logs the status of the refused answer.
    let errors = page.errors();
    assert!(
        matches!(&errors[..], [only] if only.to_string().contains("409 (Conflict)")),
        "{errors:?}"
    );
}

#[test]
#[ignore = "needs Chromium: see .ci/browser"]
fn an_open_page_follows_its_order_and_sends_a_repeated_signal_once() {
    let (shop, _server) = Shop::small();
    let system = shop.connect();
    shop.runtime.block_on(system.hold_effects(Some("ship"))).unwrap();
    let order = system.workflow::<Order>("a");
    shop.runtime.block_on(order.start(of("desk", 1))).unwrap();

    let mut browser = Browser::start();
    let mut page =
        browser.open(&format!("http://127.0.0.1:{}/#workflows/order/a", shop.ports(0)[2]));
    page.set_viewport(1280, 800, false);
    await_on_screen(&mut page, "[data-list=Timeline] td", "wait for a signal");

    page.value(
        "const deliver = fetch;
         window.fetch = async (url, options) => {
             const answer = await deliver(url, options);
             if (!options.body.includes('idempotency_key')) return answer;
             window.fetch = deliver;
             throw 'the answer is lost';
         }; 0",
    );
    submit(&mut page, "#signal", "true");
    await_on_screen(&mut page, "#said", "does not respond");
    page.key("Enter");
    await_on_screen(&mut page, "#said", "queued the signal");
    page.picture("running.png", "true");

    shop.runtime.block_on(system.resume_effects()).unwrap();
    await_on_screen(&mut page, "#actor .word", "completed");
    assert_eq!(shop.runtime.block_on(order.status()).unwrap().unwrap().unread_signals, 0);
}
