//! The HTML pages that show simulator runs.

use super::driver::Browser;
use std::{fs, path::PathBuf};
use vsr_test::{
    disk::Switches,
    scenario,
    simulation::{self, Options},
};

/// A page in a file of its own, which goes with this value.
struct Page(PathBuf);

impl Page {
    fn new(name: &str, text: &str) -> Self {
        let path = std::env::temp_dir().join(format!("vsr-{name}-{}.html", std::process::id()));
        fs::write(&path, text).expect("a directory for temporary files");
        Self(path)
    }

    fn url(&self) -> String {
        format!("file://{}", self.0.display())
    }
}

impl Drop for Page {
    fn drop(&mut self) {
        let _ = fs::remove_file(&self.0);
    }
}

#[test]
#[ignore = "needs Chromium: see .ci/browser"]
fn a_short_failure_is_seen_whole_and_what_clients_said_stays_text() {
    let text = "# What <b>it</b> is about.\ncluster 3\nclients c1\nrequest R0 c1 put <script>document.title='owned'</script> 1\nsettle\n\
                expect R2 applied 9\n";
    let file =
        Page::new("short", &scenario::picture("a <i>title</i>", text, Switches::default()).expect("a group"));
    let mut browser = Browser::start("short");
    let mut page = browser.open(&file.url());
    page.set_viewport(1200, 900, false);
    assert_eq!(page.value("document.querySelector('h1').textContent"), "a <i>title</i>");
    assert_eq!(page.value("document.querySelector('#why').textContent"), "What <b>it</b> is about.");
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
    page.until("!document.querySelector('#moment h2').textContent.startsWith('Step ' + moments.length)");
    assert!(page.value("document.title").to_string().starts_with("\"a <i>title</i>"));
    assert_eq!(page.errors(), Vec::<serde_json::Value>::new());
}

#[test]
#[ignore = "needs Chromium: see .ci/browser"]
fn a_story_without_a_failure_has_nothing_to_complain_of() {
    let name = "operation_in_flight_commits_in_the_next_view";
    let text =
        fs::read_to_string(scenario::directory().join(name).with_extension("txt")).expect("a scenario");
    let title = name.replace('_', " ");
    let file = Page::new("story", &scenario::picture(&title, &text, Switches::default()).expect("a group"));
    let mut browser = Browser::start("story");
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
    let options =
        Options { operations: 2_500, changes: Some(false), replicas: Some(3), ..Options::default() };
    let (report, text) = simulation::picture(7, options);
    assert_eq!(report.violation, None);
    let file = Page::new("long", &text);
    let mut browser = Browser::start("long");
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
    println!("{} MB with {steps} steps: open after {opened} ms, {frames} ms for a frame", text.len() >> 20);
    assert_eq!(page.errors(), Vec::<serde_json::Value>::new());
}
