//! The HTML pages that show simulator runs.

use std::fs;
use vsr_test::{
    disk::Switches,
    scenario,
    simulation::{self, Options},
};
use vsr_test_support::{Directory, browser::Browser};

/// A page in a file of its own, which goes with this value.
struct Page(Directory);

impl Page {
    fn new(text: &str) -> Self {
        let directory = Directory::default();
        directory.write("page.html", text);
        Self(directory)
    }

    fn url(&self) -> String {
        format!("file://{}/page.html", self.0.display())
    }
}

#[test]
#[ignore = "needs Chromium: see .ci/browser"]
fn a_short_failure_fits_without_scrolling_and_client_input_is_shown_as_text() {
    let text = "# What <b>it</b> is about.\ncluster 3\nclients c1\nrequest R0 c1 put <script>document.title='owned'</script> 1\nsettle\n\
                expect R2 applied 9\n";
    let file = Page::new(
        &scenario::picture("a <i>title</i>", text, Switches::default()).expect("a group"),
    );
    let mut browser = Browser::start();
    let mut page = browser.open(&file.url());
    page.set_viewport(1200, 900, false);
    assert_eq!(page.value("document.querySelector('h1').textContent"), "a <i>title</i>");
    assert_eq!(
        page.value("document.querySelector('#why').textContent"),
        "What <b>it</b> is about."
    );
    assert!(
        page.value("document.querySelector('#wrong').textContent")
            .to_string()
            .contains("expect R2 applied 9")
    );
    page.until(
        "document.querySelector('#scroll').scrollHeight <= document.querySelector('#scroll').clientHeight",
    );
    page.until("document.querySelector('#moment table').textContent.includes('<script>')");
    // Without a mouse.
    page.value("document.querySelector('#scroll').focus()");
    page.key("ArrowUp");
    page.until(
        "!document.querySelector('#moment h2').textContent.startsWith('Step ' + moments.length)",
    );
    assert!(page.value("document.title").to_string().starts_with("\"a <i>title</i>"));
    assert_eq!(page.errors(), Vec::<serde_json::Value>::new());
}

#[test]
#[ignore = "needs Chromium: see .ci/browser"]
fn the_diagram_of_a_passing_scenario_shows_no_failure_and_can_be_filtered() {
    let name = "operation_in_flight_commits_in_the_next_view";
    let text = fs::read_to_string(scenario::directory().join(name).with_extension("txt"))
        .expect("a scenario");
    let title = name.replace('_', " ");
    let file = Page::new(&scenario::picture(&title, &text, Switches::default()).expect("a group"));
    let mut browser = Browser::start();
    let mut page = browser.open(&file.url());
    page.set_viewport(1200, 800, false);
    assert_eq!(page.value("document.querySelector('#wrong').hidden"), true);
    // Less of it is seen if somebody wants less.
    let rows = page.value("rows.length").as_u64();
    page.click("#filters label:first-child input");
    assert!(page.value("rows.length").as_u64() < rows);
    page.click("#filters label:first-child input");
    assert_eq!(page.value("rows.length").as_u64(), rows);
    page.picture("diagram.png", "true");
    assert_eq!(page.errors(), Vec::<serde_json::Value>::new());
}

#[test]
#[ignore = "needs Chromium: see .ci/browser"]
fn a_hundred_thousand_steps_open_and_scroll() {
    let options = Options {
        operations: 2_500,
        changes: Some(false),
        replicas: Some(3),
        ..Options::default()
    };
    let (report, text) = simulation::picture(7, options);
    assert_eq!(report.violation, None);
    let file = Page::new(&text);
    let mut browser = Browser::start();
    let mut page = browser.open(&file.url());
    let steps = page.until("document.querySelector('#moment h2') && moments.length");
    let opened = page.value("performance.getEntriesByType('navigation')[0].domInteractive");
    assert!(steps.as_u64() >= Some(100_000), "{steps}");
    let frames = page.value(
        "(async () => {
            const scroll = document.querySelector('#scroll'), long = scroll.scrollHeight, times = [];
            for (let step = 0; step < 50; step += 1) {
                const began = performance.now();
                scroll.scrollTop = long * step / 50;
                draw();
                times.push(performance.now() - began);
                await new Promise(requestAnimationFrame);
            }
            return times.sort((one, other) => one - other)[25];
        })()",
    );
    println!(
        "{} MB with {steps} steps: open after {opened} ms, {frames} ms for a frame",
        text.len() >> 20
    );
    assert_eq!(page.errors(), Vec::<serde_json::Value>::new());
}
