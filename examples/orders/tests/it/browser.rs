//! Workflows on the live page, in Chromium.

use super::*;
use crate::{
    carrier::{CARRIER_ERROR, CarrierOutage, order_pens, start_waiting},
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
    let cells = "[...document.querySelectorAll('[data-list=Timeline] tr')].slice(1).map(row => [row.cells[0], row.cells[1], row.cells[4], row.querySelector('[data-fact$=error]')].map(cell => cell?.textContent ?? '–'))";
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

    // On a phone, no reason is cut off, and no row needs scrolling within the list.
    page.set_viewport(390, 800, true);
    let overflowing = "[...document.querySelectorAll('#failing :is(.rows, td)')].filter(part => \
         part.scrollWidth > part.clientWidth + 1 || part.scrollHeight > part.clientHeight + 1).length";
    assert_eq!(page.value(overflowing), 0);
    page.picture("attention-phone.png", "true");
    let mut page = open(&mut browser, &outage, "");
    await_on_screen(&mut page, link, &format!("order {STUCK}"));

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

    lose_next_answer(&mut page, "idempotency_key");
    submit(&mut page, "#signal", "true");
    await_on_screen(&mut page, "#said", "does not respond");
    page.key("Enter");
    await_on_screen(&mut page, "#said", "queued the signal");
    page.picture("running.png", "true");

    shop.runtime.block_on(system.resume_effects()).unwrap();
    await_on_screen(&mut page, "#actor .word", "completed");
    assert_eq!(shop.runtime.block_on(order.status()).unwrap().unwrap().unread_signals, 0);
}

/// A second load would draw the workflow again, and clear what the operator has typed since the first.
#[test]
#[ignore = "needs Chromium: see .ci/browser"]
fn a_slow_first_load_is_not_started_again() {
    let (shop, _server) = Shop::small();
    let mut browser = Browser::start();
    let mut page = browser.open(&format!("http://127.0.0.1:{}/", shop.ports(0)[2]));
    page.until("document.querySelector('#find')?.hidden === false");

    let loads = page.value(
        "let loads = 0;
         window.refresh = async () => { if (++loads === 1) await new Promise(() => {}); };
         listedHeadline = null;
         load();
         followHeadline().then(() => loads)",
    );
    assert_eq!(loads, 1);
}

/// Its picture is the one in the README.
#[test]
#[ignore = "needs Chromium: see .ci/browser"]
fn the_first_order_of_the_demo_shows_the_error_that_a_retry_has_resolved() {
    let shop = Shop::new(1);
    let [_, _, admin, http] = shop.ports(0);
    let _demo =
        shop.spawn(CURRENT, &format!("dev --admin-port {admin} --http-listen 127.0.0.1:{http}"));
    shop.await_output("workflows show order 1", "status completed");

    let mut browser = Browser::start();
    let mut page = browser.open(&format!("http://127.0.0.1:{admin}/#workflows/order/1"));
    page.set_viewport(1160, 850, false);
    await_on_screen(&mut page, "[data-list=Timeline] dd", "the provider answered 500");
    page.value("document.documentElement.style.scrollbarWidth = 'none'");
    page.picture("order.png", "$('tolerance').className === 'good'");
}

/// Checks that the page fits a phone and a desktop, and takes a picture of each.
fn check_both_widths(page: &mut Page, name: &str) {
    for (width, height) in [(390, 2700), (1280, 1250)] {
        page.set_viewport(width, height, false);
        page.value("scrollTo(0, 0), 0");
        page.picture(&format!("{name}-{width}.png"), "true");

        let overflows = "[document.documentElement, ...document.querySelectorAll('.rows')].some(box => box.scrollWidth > box.clientWidth)";
        assert_eq!(page.value(overflows), false, "{name} at {width}");
    }
}

fn await_text(page: &mut Page, selector: &str, text: &str) {
    page.until(&format!(
        "document.querySelector({})?.textContent.includes({})",
        json!(selector),
        json!(text)
    ));
}

#[test]
#[ignore = "needs Chromium: see .ci/browser"]
fn an_operator_retries_500_asking_orders_in_one_action_and_the_books_agree() {
    let outage = CarrierOutage::start();
    order_pens(&outage.shop, 1..500);
    order_pens(&outage.shop, [KEY]);
    outage.give_up(500);

    let mut browser = Browser::start();
    let mut page = browser.open(&format!("http://127.0.0.1:{}/", outage.shop.ports(0)[2]));
    page.click("#counts a[href$='type=order&status=stuck']");
    await_text(&mut page, "#recent h3", "Newest: 50 of 500");
    await_text(&mut page, "#recent .link", KEY);
    check_both_widths(&mut page, "list");

    page.click("#recent .link");
    await_text(&mut page, "[data-list=Timeline]", CARRIER_ERROR);
    await_text(&mut page, "#question dd", "Possible until");
    let statuses = "[...document.querySelectorAll('[data-list=Timeline] tr:has(time) [data-heading=status] span')].map(label => [label.textContent, label.classList[1]])";
    assert_eq!(
        page.value(statuses),
        json!([["done", "good"], ["done", "good"], ["unknown", "warn"], ["open", "warn"]])
    );
    check_both_widths(&mut page, "question");
    let order_url = page.value("location.hash");

    outage.end();
    page.value("history.back(), window.confirm = () => false, 0");
    page.until("!$('listing').hidden && !!document.querySelector('#recent h3')");
    page.click("#bulk-operator");
    page.text("ada");
    submit(&mut page, "#retry-all", ERROR);
    await_text(&mut page, "#said", "Nothing was changed.");

    page.value("window.confirm = text => { window.warning = text; return true; }, 0");
    page.click("#retry-all button");
    page.until("window.warning?.startsWith('Answer retry for 500 workflows of the type order?')");
    outage.assert_books_agree(500);
    await_text(&mut page, "#said", "Answered retry for 500 of 500 workflows.");
    await_text(&mut page, "#recent h3", "Newest: none");

    page.value(&format!("location.hash = {order_url}"));
    await_text(&mut page, "[data-fact=by]", "ada (name not verified) from 127.0.0.1 with no token");
    await_text(&mut page, "[data-list=Timeline]", ERROR);
    page.picture("retried.png", "true");
    assert_eq!(page.value("!!(window.hacked || document.querySelector('main img'))"), false);
    assert_eq!(page.errors(), Vec::<Value>::new());
}

#[test]
#[ignore = "needs Chromium: see .ci/browser"]
fn the_page_repeats_an_interrupted_signal_safely_and_cancels_only_what_it_lists() {
    let outage = CarrierOutage::start();
    let shop = &outage.shop;
    order_pens(shop, ["failing"]);
    outage.await_failing(1);
    start_waiting(shop, ["waiting"]);

    let mut browser = Browser::start();
    let mut page = browser.open(&format!(
        "http://127.0.0.1:{}/#workflows?type=order&status=running",
        shop.ports(0)[2]
    ));
    await_text(&mut page, "#recent h3", "Newest: 2");
    page.value("window.confirm = () => true, 0");

    lose_next_answer(&mut page, "change-batch");
    page.click("#bulk-key");
    page.text("ticket-7");
    submit(&mut page, "#signal-all", "true");
    await_text(&mut page, "#said.bad", "More may have been changed");
    page.click("#signal-all button");
    await_text(&mut page, "#said", "Skipped 2 (waits for no signal now)");

    type_through_a_reload(&mut page, "older-than", "2h");
    page.value("$('older-than').blur(), 0");
    await_text(&mut page, "#recent .bad", "whole minutes");
    page.click("#cancel-all button");
    await_text(&mut page, "#said.bad", "whole minutes");
    page.value("$('older-than').value = '', 0");

    page.click("#only-failing");
    await_text(&mut page, "#recent h3", "Newest: 1");
    page.click("#cancel-all button");
    await_text(&mut page, "#said", "Requested the cancellation of 1 of 1");

    for (key, expected) in [("failing", [0, 1]), ("waiting", [1, 0])] {
        let timeline = shop.ok(&format!("workflows show order {key} --json"));
        let counts = ["signal", "cancellation"]
            .map(|row| timeline.matches(&format!(r#""operation":"{row}""#)).count());
        assert_eq!(counts, expected, "{timeline}");
    }

    page.click("#recent .link");
    await_text(&mut page, "[data-list=Timeline] [data-fact=retried]", "at the latest");
    type_through_a_reload(&mut page, "key", "another");
    assert_eq!(page.errors(), Vec::<Value>::new());
}

/// Types into a field, and checks that the reload after an action leaves the text there.
fn type_through_a_reload(page: &mut Page, id: &str, text: &str) {
    page.click(&format!("#{id}"));
    page.value(&format!("$('{id}').select(), 0"));
    page.text(text);

    page.value("load().then(() => 0)");
    assert_eq!(page.value(&format!("$('{id}').value")), text);
}

/// Lets the next request with this text reach the server, and drops its answer.
fn lose_next_answer(page: &mut Page, text: &str) {
    page.value(&format!(
        "const deliver = fetch;
         window.fetch = async (url, options) => {{
             const answer = await deliver(url, options);
             if (!options.body.includes('{text}')) return answer;
             window.fetch = deliver;
             throw 'the answer is lost';
         }}; 0"
    ));
}
