//! The guards of the admin port, and the routes, tasks and panels that an application adds.

use crate::{
    commands::start_dev,
    process::{Site, TALLY},
};
use vsr_test_support::certificates::self_signed;

#[test]
fn changes_are_refused_from_other_sites_through_proxies_and_by_get() {
    let site = Site::new(TALLY);
    let replica = site.start_alone("").ready();
    for (path, body) in [("/members", "lead 0"), ("/add", "1")] {
        for header in [
            "Origin: http://evil.example",
            "Origin: null",
            "Host: rebound.example\r\nOrigin: http://rebound.example",
            "X-Forwarded-For: 192.0.2.1",
        ] {
            let answer = replica.post(path, &format!("{header}\r\n"), body);
            assert!(answer.starts_with("HTTP/1.1 403"), "{path} {header}: {answer}");
        }
    }
    assert!(replica.await_page("/add", "\r\n\r\n").starts_with("HTTP/1.1 405"));
    assert!(
        replica.post("/do", "", "crash 0").starts_with("HTTP/1.1 404"),
        "only `dev` injects faults"
    );
    assert!(replica.post("/members", "", "remove everybody").starts_with("HTTP/1.1 400"));
    assert!(replica.post("/add", "", &"1".repeat((64 << 10) + 1)).starts_with("HTTP/1.1 400"));
    let answer = replica.post("/add", "Origin: http://localhost\r\n", "1");
    assert!(answer.ends_with("\r\n\r\n1"), "none of the refused requests was executed: {answer}");
    site.fails(
        &format!("add many --admin {}", replica.ports.admin_address()),
        1,
        "\"many\" is not an amount",
    );
}

#[test]
fn an_image_or_a_link_on_another_site_starts_no_backup() {
    let site = Site::new(TALLY);
    let replica = site.start_alone("").ready();
    for (path, from, status) in [
        ("/backup", "cross-site", 403),
        ("/backup", "same-site", 403),
        ("/backup", "same-origin", 200),
        ("/backup", "none", 200),
        ("/", "cross-site", 200),
    ] {
        let request =
            format!("GET {path} HTTP/1.1\r\nHost: localhost\r\nSec-Fetch-Site: {from}\r\n\r\n");
        let answer = replica.http(&request, None).expect("it answers");
        assert!(answer.starts_with(&format!("HTTP/1.1 {status}")), "{path} {from}: {answer}");
    }
}

#[test]
fn a_token_with_a_final_line_break_works_as_a_variable() {
    let site = Site::new(TALLY);
    site.directory.write("token", "right\n");
    let replica = site.start_alone("--admin-token-file token").ready();
    for token in ["right\n", "\u{feff}right\r\n"] {
        let (code, text) = site.run_with(
            "VSR_ADMIN_TOKEN",
            token,
            &format!("add 1 --admin {}", replica.ports.admin_address()),
        );
        assert_eq!(code, 0, "{token:?}: {text}");
    }
}

#[test]
fn a_token_guards_backups_changes_and_routes_with_and_without_tls() {
    for has_tls in [false, true] {
        let site = Site::new(TALLY);
        let (certificate, key) = self_signed();
        site.directory.write("cert", certificate);
        site.directory.write("key", key);
        site.directory.write("token", "right\n");
        let (server, client) = if has_tls {
            ("--tls-cert-file cert --tls-key-file key", "--cacert cert")
        } else {
            ("", "")
        };
        let replica = site.start_alone(&format!("--admin-token-file token {server}"));
        let at = format!("--admin {} {client}", replica.ports.admin_address());
        site.eventually(&format!("members list {at}"));
        for command in ["add 1", "members promote 0", "backup --to monday"] {
            for token in ["", "VSR_ADMIN_TOKEN=wrong"] {
                site.fails(
                    &format!("{token} {command} {at}"),
                    1,
                    "a token is needed: set VSR_ADMIN_TOKEN",
                );
            }
            site.eventually(&format!("VSR_ADMIN_TOKEN=right {command} {at}"));
        }
        assert!(site.ok("verify monday").contains("the total is 1"));
    }
}

#[test]
fn the_figures_of_a_task_reach_the_metrics_and_the_live_page() {
    let site = Site::new(TALLY);
    let replica = site.start_alone("").ready();
    site.add(&replica, 5);
    replica.await_page("/metrics", "tally_total{replica=\"0\"} 5");
    replica.await_page("/live", r#""panels":[{"title":"Tally","figures":[["total","5"]]},"#);
    replica.await_page("/status", &format!("\"version\": \"{}\"", env!("CARGO_PKG_VERSION")));
}

#[test]
fn a_task_starts_again_with_its_replica_in_dev() {
    let site = Site::new(TALLY);
    let dev = start_dev(&site);
    site.add(&dev, 5);
    dev.await_page("/metrics", "tally_total{replica=\"2\"} 5");
    assert!(dev.post("/do", "", "crash 2").ends_with("done"));
    site.add(&dev, 1);
    assert!(dev.post("/do", "", "restart 2").ends_with("done"));
    dev.await_page("/metrics", "tally_total{replica=\"2\"} 6");
}
