//! The live page of `vsr-kv dev`.

use crate::patient_dev;
use serde_json::{Value, json};
use std::net::SocketAddr;
use tokio::{
    io::{AsyncReadExt, AsyncWriteExt},
    net::TcpListener,
    task::spawn_blocking,
};
use vsr_actor::{ReplicaId, Verdict, observe::prometheus};
use vsr_kv::dev::Dev;
use vsr_test_support::browser::{Browser, Page};

const REPLICA: &str = "document.querySelector('[data-role=primary]')?.dataset.replica";

async fn shown() -> (Dev, SocketAddr) {
    // There is one recorder in a process: that of the first test.
    let metrics = prometheus::record().ok();
    let mut dev = patient_dev().await;
    let page = dev.open_page(0, metrics).await.expect("a free port");
    (dev, page)
}

/// Clicks the button that gives an order, as soon as the page offers it. A button changes its order with the
/// state of its replica.
fn order(page: &mut Page<'_>, what: &str, replica: &Value) {
    page.click(&format!("[data-order='{what} {}']", replica.as_str().expect("text")));
}

/// Types a command, and returns everything that was replied so far.
fn ask(page: &mut Page<'_>, line: &str) -> String {
    page.click("#line");
    page.text(line);
    page.key("Enter");
    let asked = json!(format!("> {line}\n"));
    page.until(&format!("document.querySelector('#replies').textContent.includes({asked})"));
    page.value("document.querySelector('#replies').textContent").as_str().expect("text").to_owned()
}

#[tokio::test(flavor = "multi_thread")]
#[ignore = "needs Chromium: see .ci/browser"]
async fn a_click_crashes_the_primary_and_the_page_shows_the_new_primary() {
    let (dev, address) = shown().await;
    let seen = spawn_blocking(move || {
        let mut browser = Browser::start();
        let mut page = browser.open(&format!("http://{address}/"));
        page.set_viewport(1200, 900, false);
        let first = page.until(REPLICA);
        page.click("#write");
        page.until("/[1-9]\\d* written/.test(document.querySelector('#written').textContent)");
        // By its number: on a busy machine the primary may have changed by itself.
        order(&mut page, "crash", &first);
        let next = page.until(&format!("{REPLICA} !== {first} && {REPLICA}"));
        println!("shown {} ms after the view began", page.value("Date.now() - views.at(-1).at"));
        page.until(&format!(
            "document.querySelector('[data-replica=\"{}\"]').innerText.includes('crashed')",
            first.as_str().expect("text")
        ));
        // Clients go on: nobody has to be told that there was a failover.
        let written = "[...document.querySelector('#written').textContent.matchAll(/(\\d+) written/g)].reduce((all, it) => all + +it[1], 0)";
        let before = page.value(written);
        page.until(&format!("{written} > {before} + 20"));
        assert!(
            !page
                .value("document.querySelector('#written').textContent")
                .to_string()
                .contains("failed")
        );
        page.until("document.querySelector('#events').textContent.includes('became primary')");
        // Without a mouse: the button that has the focus starts it again.
        page.value(&format!("document.querySelector('[data-replica={first}] button').focus()"));
        page.key("Enter");
        page.until("!document.querySelector('#replicas').innerText.includes('crashed')");
        page.picture("live.png", "seconds.length > 15");
        page.set_viewport(390, 1400, true);
        assert_eq!(
            page.value("document.documentElement.scrollWidth"),
            390,
            "nothing is wider than a phone"
        );
        assert_eq!(page.errors(), Vec::<Value>::new());
        (first, next)
    });
    let (first, next) = seen.await.expect("no panic");
    assert_ne!(first, next);
    assert!(dev.cluster().handle(ReplicaId(0)).is_ok(), "it was started again");
    dev.shutdown().await.expect("no replica had stopped by itself");
}

#[tokio::test(flavor = "multi_thread")]
#[ignore = "needs Chromium: see .ci/browser"]
async fn a_replica_is_paused_and_cut_off_and_comes_back() {
    let (dev, address) = shown().await;
    let seen = spawn_blocking(move || {
        let mut browser = Browser::start();
        let mut page = browser.open(&format!("http://{address}/"));
        // The others do not wait for a primary that stands still, nor does the page.
        let first = page.until(REPLICA);
        order(&mut page, "pause", &first);
        page.until(&format!("{REPLICA} !== {first} && {REPLICA}"));
        order(&mut page, "resume", &first);
        page.until("!document.querySelector('#replicas').innerText.includes('paused')");
        let replica = "document.querySelector('[data-replica=\"2\"]').innerText";
        order(&mut page, "pause", &json!("2"));
        page.until(&format!("{replica}.includes('paused')"));
        order(&mut page, "resume", &json!("2"));
        page.until(&format!("!{replica}.includes('paused')"));
        // The primary, too: the page does not go by what it still believes.
        let first = page.until(REPLICA);
        order(&mut page, "cut", &first);
        page.until(&format!("{REPLICA} !== {first} && {REPLICA}"));
        page.until("document.querySelector('#replicas').innerText.includes('cut off')");
        order(&mut page, "heal", &first);
        page.until("!document.querySelector('#replicas').innerText.includes('cut off')");
        page.until(&format!("{replica}.includes('R0 R1')"));
        assert_eq!(page.errors(), Vec::<Value>::new());
    });
    seen.await.expect("no panic");
    dev.shutdown().await.expect("no replica had stopped by itself");
}

#[tokio::test(flavor = "multi_thread")]
#[ignore = "needs Chromium: see .ci/browser"]
async fn the_chart_has_labelled_axes_and_shows_p50_and_p99() {
    let (dev, address) = shown().await;
    let seen = spawn_blocking(move || {
        let mut browser = Browser::start();
        let mut page = browser.open(&format!("http://{address}/"));
        page.until(REPLICA);
        // From here on, only this test updates the page.
        page.value("source.close(); heard = Infinity");
        let seconds = json!([
            { "at": 0, "writes": 0, "median": null, "p99": null },
            { "at": 30_000, "writes": 2700, "median": 0.4, "p99": 600 },
            { "at": 60_000, "writes": 2000, "median": 1, "p99": 10 },
        ]);
        let update =
            json!({ "first": true, "dev": true, "replicas": [], "events": [], "seconds": seconds });
        let texts = |selector: &str| {
            format!("[...document.querySelectorAll('{selector}')].map(it => it.textContent)")
        };
        for (width, times) in [(1200, 13), (390, 7)] {
            page.set_viewport(width, 1400, false);
            page.value(&format!("applyUpdate({update})"));
            assert_eq!(page.value("$('now').textContent"), "2000 writes/s, p50 1.00 ms, p99 10 ms");
            assert_eq!(
                page.value(&texts("#chart .title")),
                json!([
                    "Throughput (writes/s)",
                    "Latency (ms, log scale)",
                    "Primary",
                    "Time (seconds ago)"
                ])
            );
            assert_eq!(page.value(&texts("#chart .legend")), json!(["p50", "p99"]));
            assert_eq!(
                page.value(&texts("#throughput .tick")),
                json!(["0", "1,000", "2,000", "3,000"])
            );
            assert_eq!(
                page.value(&texts("#latency .tick")),
                json!(["0.1", "1", "10", "100", "1,000"])
            );
            let ticks: Vec<_> =
                (0..times).map(|tick| (tick * 60 / (times - 1)).to_string()).collect();
            assert_eq!(page.value(&texts("#ago .tick")), json!(ticks), "{width} pixels wide");
            // Each line ends on the grid line of its last value.
            for (line, panel, tick) in
                [("polyline", "#throughput", 2), ("#p50", "#latency", 1), ("#p99", "#latency", 2)]
            {
                let distance = page.value(&format!(
                    "Math.abs(document.querySelector('{line}').getPointAtLength(1e6).y
                        - document.querySelectorAll('{panel} line')[{tick}].y1.baseVal.value)"
                ));
                assert!(distance.as_f64().is_some_and(|it| it < 0.5), "{line}: {distance}");
            }
            let clipped = page.value(
                "[...$('chart').querySelectorAll('text')].filter(it => {
                    const box = it.getBBox();
                    return box.x < -1 || box.x + box.width > $('chart').clientWidth + 1;
                }).map(it => it.textContent)",
            );
            assert_eq!(clipped, json!([]), "{width} pixels wide");
        }
        assert_eq!(page.errors(), Vec::<Value>::new());
    });
    seen.await.expect("no panic");
    dev.shutdown().await.expect("no replica had stopped by itself");
}

/// People click most while a failover changes what is shown.
#[tokio::test(flavor = "multi_thread")]
#[ignore = "needs Chromium: see .ci/browser"]
async fn no_control_moves_when_updates_arrive() {
    let (dev, address) = shown().await;
    let seen = spawn_blocking(move || {
        let mut browser = Browser::start();
        let mut page = browser.open(&format!("http://{address}/"));
        page.until(REPLICA);
        // From here on the page hears only this test.
        page.value("source.close(); heard = Infinity");
        let calm = ("normal", None, 1, "at R0: 1 written");
        let long =
            "no quorum: this primary heard too few of the others, and gave up its view. ".repeat(3);
        let failed = format!("failed: {long}");
        let troubles = [
            ("cut off", Some(&long), 1, "at R0: 1 written"),
            ("paused", None, 1, "at R0: 1 written"),
            ("crashed", None, 1, &long),
            (&failed, None, 100, "at R0: 1 written"),
        ];
        for width in [1200, 700, 390] {
            page.set_viewport(width, 1400, false);
            let mut places = |(state, unready, events, written): (
                &str,
                Option<&String>,
                usize,
                &str,
            )| {
                let replicas = [0, 1, 2].map(|id| {
                    json!({ "id": id, "role": "voter", "is_primary": id == 0 && state == "normal", "state": state, "unready": unready,
                        "address": "", "view": "v1", "op": 1, "commit": 1, "applied": 1, "behind": 0, "hears": [] })
                });
                let event = json!({ "at": 0, "replica": 0, "level": "INFO", "name": "", "meaning": "something", "fields": "" });
                let update = json!({ "first": true, "dev": true, "epoch": 0, "settled": true, "replicas": replicas, "seconds": [],
                    "events": vec![event; events] });
                page.value(&format!(
                    "applyUpdate({update}); setText($('written'), {});
                    [...document.querySelectorAll(':is(button, input, select):not(#inspector *)')].map(it => it.getBoundingClientRect())
                        .map(it => [it.x + scrollX, it.y + scrollY, it.width, it.height].join(' '))",
                    json!(written)
                ))
            };
            let before = places(calm);
            assert_eq!(before.as_array().map(Vec::len), Some(14));
            for trouble in troubles {
                assert_eq!(places(trouble), before, "{width} pixels wide, {trouble:?}");
            }
        }
        assert!(
            page.value("$('replicas').innerText").to_string().contains(failed.trim()),
            "why it failed"
        );
        assert_eq!(page.errors(), Vec::<Value>::new());
    });
    seen.await.expect("no panic");
    dev.shutdown().await.expect("no replica had stopped by itself");
}

#[tokio::test(flavor = "multi_thread")]
#[ignore = "needs Chromium: see .ci/browser"]
async fn user_input_is_shown_as_text_and_not_as_html() {
    let (dev, address) = shown().await;
    let seen = spawn_blocking(move || {
        let mut browser = Browser::start();
        let mut page = browser.open(&format!("http://{address}/"));
        page.until(REPLICA);
        let key =
            "<script>document.title='owned'</script><img/src=x/onerror=document.title='owned'>";
        assert!(ask(&mut page, &format!("SET \"{key}\" <b>1</b>")).contains("OK"));
        assert!(ask(&mut page, "KEYS *").contains(key));
        assert!(ask(&mut page, "GET").contains("(error) ERR wrong number of arguments"));
        assert_eq!(page.value("document.querySelectorAll('#replies *').length"), 0);
        assert_eq!(page.value("document.title"), "vsr");
        // A command that the server refuses is an answer, which the browser notes as an error of the network.
        page.errors()
    });
    let errors = seen.await.expect("no panic");
    assert!(errors.iter().all(|error| error["entry"]["source"] == "network"), "{errors:?}");
    dev.shutdown().await.expect("no replica had stopped by itself");
}

#[tokio::test(flavor = "multi_thread")]
#[ignore = "needs Chromium: see .ci/browser"]
async fn the_page_of_another_site_changes_nothing() {
    let (dev, address) = shown().await;
    // Another program of this machine, whose page has no rules of its own.
    let other = TcpListener::bind("127.0.0.1:0").await.expect("a free port");
    let site = other.local_addr().expect("it is bound");
    let serving = tokio::spawn(async move {
        while let Ok((mut stream, _)) = other.accept().await {
            let mut request = [0; 4096];
            let _ = stream.read(&mut request).await;
            let _ = stream
                .write_all(b"HTTP/1.1 200 OK\r\ncontent-type: text/html\r\nconnection: close\r\n\r\n<p>hello")
                .await;
        }
    });
    let tried = spawn_blocking(move || {
        let mut browser = Browser::start();
        let mut page = browser.open(&format!("http://{site}/"));
        // Without a look at the answer the browser asks nobody for leave.
        for (path, text) in [("do", "crash 0"), ("ask", "0 SET a b")] {
            let tried = format!(
                "fetch('http://{address}/{path}', {{ method: 'POST', mode: 'no-cors', body: '{text}' }}).then(answer => answer.type)"
            );
            assert_eq!(page.value(&tried), "opaque", "it arrived");
        }
        let mut page = browser.open(&format!("http://{address}/"));
        page.until(REPLICA);
        assert!(ask(&mut page, "EXISTS a").contains("(integer) 0"));
        page.value("document.querySelector('#replicas').innerText")
    });
    let replicas = tried.await.expect("no panic");
    assert!(!replicas.to_string().contains("crashed"), "{replicas}");
    serving.abort();
    dev.shutdown().await.expect("no replica had stopped by itself");
}

#[tokio::test(flavor = "multi_thread")]
#[ignore = "needs Chromium: see .ci/browser"]
async fn the_page_names_a_missing_link_until_it_is_healed() {
    let (dev, address) = shown().await;
    let cut = dev
        .cluster()
        .rule(|from, to, _| if from.0 + to.0 == 3 { Verdict::Drop } else { Verdict::Deliver });
    let seen = spawn_blocking(move || {
        let mut browser = Browser::start();
        let mut page = browser.open(&format!("http://{address}/"));
        page.set_viewport(1200, 900, false);
        let shows =
            |text: &str| format!("document.querySelector('#tolerance')?.textContent === '{text}'");
        page.until(&shows(
            "the group survives no further failure: R1 and R2 cannot reach each other",
        ));
        drop(cut);
        page.until(&shows("the group survives 1 more failure"));
        assert_eq!(page.errors(), Vec::<Value>::new());
    });
    seen.await.expect("no panic");
    dev.shutdown().await.expect("no replica had stopped by itself");
}
