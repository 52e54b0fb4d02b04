//! The live page of a server with actors, in Chromium. `.ci/browser` runs this.

#[expect(dead_code, reason = "the tests of vsr-kv use the rest")]
#[path = "../../../../vsr-kv/tests/it/browser/driver.rs"]
mod driver;

use crate::{
    actors::Customer,
    commands::start_dev,
    process::{SHOP, Site},
};
use driver::Browser;
use serde_json::{Value, json};

#[test]
#[ignore = "needs Chromium: see .ci/browser"]
fn the_page_shows_actors_and_their_pending_work_as_text() {
    let site = Site::new(SHOP);
    let dev = start_dev(&site);
    let mut browser = Browser::start("actors");
    let mut page = browser.open(&format!("http://{}/", dev.ports.admin()));
    page.set_viewport(1200, 1100, false);
    let shows = |figures: &str| {
        let rows = "[...document.querySelectorAll('#panels dt')]";
        format!(
            "{rows}.map(it => it.textContent + ' ' + it.nextSibling.textContent).join(', ') === '{figures}'"
        )
    };
    page.until(&shows("order 0, stock 0, queued 0, timers 0, dead letters 0, pending 0, failed 0"));
    Customer::of(&dev).order("1", "pen");
    page.until(&shows("order 1, stock 0, queued 0, timers 1, dead letters 1, pending 1, failed 1"));
    page.until("$('panels').textContent.includes('`shop dead-letters list` shows why')");
    page.picture("actors.png", "true");

    // From here on, only this test updates the page.
    page.value("source.close(); heard = Infinity");
    let name = "<img/src=x/onerror=document.title='owned'>".repeat(4);
    page.set_viewport(390, 1400, true);
    let panels = json!([{ "title": "Actors", "figures": [[name, "1000000"]], "warning": name }]);
    page.value(&format!("showPanels({panels})"));
    assert_eq!(page.value("$('panels').textContent"), format!("Actors{name}1000000{name}"));
    assert_eq!(page.value("document.documentElement.scrollWidth"), 390, "nothing is wider than a phone");
    assert_eq!(page.errors(), Vec::<Value>::new());
}
