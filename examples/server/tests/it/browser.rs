//! The live page of a server with actors, in Chromium. `.ci/browser` runs this.

use crate::{
    actors::Customer,
    commands::start_dev,
    process::{SHOP, Site},
};
use serde_json::{Value, json};
use vsr_test_support::browser::Browser;

#[test]
#[ignore = "needs Chromium: see .ci/browser"]
fn the_page_shows_actors_and_their_pending_work_as_text() {
    let site = Site::new(SHOP);
    let dev = start_dev(&site);
    let mut browser = Browser::start();
    let mut page = browser.open(&format!("http://{}/", dev.ports.admin_address()));
    page.set_viewport(1200, 1100, false);
    let shows = |figures: &str| {
        let rows = "[...document.querySelectorAll('#panels dt')]";
        format!(
            "{rows}.map(it => it.textContent + ' ' + it.nextSibling.textContent).join(', ') === '{figures}'"
        )
    };
    page.until(&shows(
        "order 0, stock 0, queued 0, waiting actors 0, timers 0, dead letters 0, pending 0, failed 0",
    ));
    Customer::of(&dev).order("1", "pen");
    page.until(&shows("order 1, stock 0, queued 0, waiting actors 0, timers 1, dead letters 1, pending 1, failed 1, receipt of order 1"));
    page.until("$('panels').textContent.includes('`shop dead-letters list` shows why')");

    // From here on, only this test updates the page.
    page.value("source.close(); heard = Infinity");
    let name = "<img/src=x/onerror=document.title='owned'>".repeat(4);
    page.set_viewport(390, 1400, true);
    let panels = json!([{ "title": "Actors", "figures": [[name, "1000000"]], "warning": name }]);
    page.value(&format!("showPanels({panels})"));
    assert_eq!(page.value("$('panels').textContent"), format!("Actors{name}1000000{name}"));
    assert_eq!(
        page.value("document.documentElement.scrollWidth"),
        390,
        "nothing is wider than a phone"
    );
    assert_eq!(page.errors(), Vec::<Value>::new());
}

#[test]
#[ignore = "needs Chromium: see .ci/browser"]
fn the_page_looks_up_an_actor_and_retries_and_discards_only_with_the_token() {
    const TOKEN: &str = "0123456789abcdef0123456789abcdef";
    const MARKUP: &str = "<img/src=x/onerror=window.hacked=1>";
    let site = Site::new(SHOP);
    site.directory.write("token", TOKEN);
    let replica = site.start_alone("--admin-token-file token").ready();
    let customer = Customer::of(&replica);
    customer.order("1042", "fountain pen");
    customer.order(MARKUP, MARKUP);
    replica.await_page("/live", r#"["failed","2"]"#);

    let mut browser = Browser::start();
    let mut page = browser.open(&format!("http://{}/", replica.ports.admin_address()));
    page.set_viewport(1200, 1700, false);
    page.until(
        "$('said').textContent.includes('only with its admin token') && !$('failing').textContent",
    );
    page.click("#token");
    page.text(TOKEN);
    page.key("Enter");
    let has = |place: &str, title: &str| {
        format!(
            "[...document.querySelectorAll('{place} h3')].some(it => it.textContent === {})",
            json!(title)
        )
    };
    page.until(&has("#failing", "Failing effects: 2"));
    page.click("#key");
    page.text("1042");
    page.key("Enter");
    page.until(&has("#actor", "Timers: 1"));
    page.until("$('actor').textContent.includes('No such file') && $('sign-in').hidden");
    page.picture("actors.png", "true");

    page.click("#failing [data-list='Failing effects'] tr:last-child .link");
    page.until(&has("#actor", &format!("State of order {MARKUP}")));
    page.value("window.confirm = () => false");
    page.click("#failing [data-list='Dead letters'] .buttons :last-child");
    page.value("window.confirm = () => true");
    page.click("#failing [data-list='Dead letters'] tr:last-child .buttons :last-child");
    page.until("$('said').textContent === 'discarded dead letter 2\\n'");
    page.until(&has("#failing", "Dead letters: 1"));
    std::fs::create_dir(site.directory.join("receipts")).expect("writable");
    page.click("#actor [data-list='Effects'] .buttons :first-child");
    page.until("$('said').textContent.startsWith('queued effect')");
    replica.await_page("/live", r#"["pending","1"]"#);
    page.click("#refresh");
    page.until(&has("#failing", "Failing effects: 1"));
    page.until(&has("#actor", "Effects: none"));

    assert_eq!(page.value("!!(window.hacked || document.querySelector('main img'))"), false);
    page.set_viewport(390, 1400, true);
    assert_eq!(
        page.value("document.documentElement.scrollWidth"),
        390,
        "nothing is wider than a phone"
    );
}
