//! The gateway of a real server: its flags, its tokens, and other people's clients.

use crate::shop::{CURRENT, Shop};
use serde_json::{Value, json};
use std::{
    io::{BufRead, BufReader, Read, Write},
    net::TcpStream,
    process::{Command, Output},
};
use vsr_test_support::{
    PATIENCE, Process, browser::Browser, certificates, free_ports, get, http, until,
};

/// The tokens are `ada` and `staff`.
const TOKENS: &str = r#"
[[token]]
name = "ada"
sha256 = "fdee430d40bd57deeac186cd9790033d0f06f909a8806e7ce6e717ab7c7d5029"
routes = ["order/*"]
key-prefixes = ["ada/"]

[[token]]
name = "staff"
sha256 = "1562206543da764123c21bd524674f0a8aaf49c8a89744c97352fe677f7e4006"
routes = ["*"]
key-prefixes = [""]
listings = ["*"]
"#;

const PEN: &str = r#"{"customer":"ada","product":"pen","count":1}"#;
const WITH_TOKENS: &str = "ORDERS_HTTP_TOKENS=tokens.toml";

fn shop_with(variables: &str) -> (Shop, Process) {
    let shop = Shop::new(1);
    shop.directory.write("tokens.toml", TOKENS);
    shop.stocked(variables)
}

/// Returns the status, and the whole answer.
pub(crate) fn send(shop: &Shop, line: &str, header: &str, body: &str) -> (u16, String) {
    let request = format!(
        "{line} HTTP/1.1\r\n{header}\r\nHost: localhost\r\nConnection: close\r\nContent-Type: application/json\r\n\
         Content-Length: {}\r\n\r\n{body}",
        body.len()
    );
    let answer = http(("127.0.0.1", shop.ports(0)[3]), &request, Some("retry:")).unwrap();
    (answer[9..12].parse().unwrap(), answer)
}

fn status(shop: &Shop, token: &str, line: &str, body: &str) -> u16 {
    send(shop, line, &format!("Authorization: Bearer {token}"), body).0
}

fn await_status(shop: &Shop, token: &str, line: &str, expected: u16) {
    until(|| {
        (status(shop, token, line, "") == expected)
            .then_some(())
            .ok_or(format!("{line} is not {expected}"))
    });
}

fn await_log(server: &Process, text: &str) {
    until(|| if server.output().contains(text) { Ok(()) } else { Err(server.output()) });
}

#[test]
fn a_token_reaches_only_its_routes_and_keys_until_it_is_revoked() {
    let (shop, server) = shop_with(WITH_TOKENS);
    let large = " ".repeat(8 << 20);
    for (token, line, body, expected) in [
        ("ada", "POST /order/start?key=ada/1", PEN, 200),
        ("ada", "GET /order/result?key=ada/1", "", 200),
        ("staff", "POST /order/start?key=bob/1", PEN, 200),
        ("ada", "GET /order/result?key=bob/1", "", 403),
        ("ada", "GET /order/events?key=bob/1", "", 403),
        ("ada", "GET /order/result?key=ada/../bob/1", "", 404),
        ("ada", "GET /order/result?key=ada/1&key=bob/1", "", 400),
        ("ada", "GET /order/by-customer", "", 403),
        ("ada", "GET /order/all-events", "", 403),
        ("ada", "GET /order/all-events?key=ada/1", "", 400),
        ("ada", "GET /product/state?key=ada/1", "", 403),
        ("staff", "GET /order/by-customer?equals=ada", "", 200),
        ("staff", "POST /product/release?key=pen", "1", 404),
        ("staff", "POST /order/start?key=large", &large, 413),
        ("wrong", "POST /order/start?key=ada/2", &large, 401),
        ("", "GET /order/result?key=ada/1", "", 401),
    ] {
        assert_eq!(status(&shop, token, line, body), expected, "{token}: {line}");
    }
    let metrics = get(("127.0.0.1", shop.ports(0)[2]), "/metrics").unwrap();
    assert!(
        metrics.contains(r#"vsr_gateway_requests_total{route="order/start",status="200"} 2"#),
        "{metrics}"
    );
    shop.directory.write("tokens.toml", "[[tok");
    await_log(&server, "earlier tokens stay valid");
    assert_eq!(status(&shop, "ada", "GET /order/status?key=ada/1", ""), 200);
    shop.directory.write("tokens.toml", "token = []");
    await_status(&shop, "ada", "GET /order/status?key=ada/1", 401);
}

#[test]
fn without_tokens_only_local_programs_and_listed_sites_are_served() {
    let (shop, mut server) = shop_with("ORDERS_HTTP_CORS_ORIGIN=https://Shop.example:443/");
    let read = |header| send(&shop, "GET /product/state?key=pen", header, "");
    assert_eq!(read("Accept: */*").0, 200);
    assert!(
        matches!(read("Origin: https://shop.example"), (200, it) if it.contains("allow-origin: https://shop.example"))
    );
    for header in ["Origin: https://other.example", "Host: other.example", "Via: proxy"] {
        assert_eq!(read(header).0, 403, "{header}");
    }
    server.stop();
    let _server = shop.start(CURRENT, 0, "ORDERS_HTTP_NO_AUTH=true");
    shop.await_ready(0);
    assert_eq!([read("Via: proxy").0, read("Origin: https://other.example").0], [200, 403]);
}

#[test]
fn unsafe_and_wrong_settings_are_refused() {
    let shop = Shop::new(1);
    for (variables, expected) in [
        ("ORDERS_HTTP_LISTEN=0.0.0.0:0", "it has no tokens"),
        ("ORDERS_HTTP_TOKENS=missing.toml", "file missing.toml"),
        ("ORDERS_HTTP_TOKENS=any ORDERS_HTTP_NO_AUTH=true", "contradicts"),
        ("ORDERS_HTTP_CORS_ORIGIN=*", "is not one site"),
        ("ORDERS_HTTP_TLS_KEY=key.pem", "give both"),
    ] {
        let mut server = shop.start(CURRENT, 0, variables);
        assert!(
            server.wait().code() == Some(2) && server.output().contains(expected),
            "{}",
            server.output()
        );
    }
}

#[test]
fn streams_leave_room_for_calls() {
    let (shop, _server) = shop_with("ORDERS_HTTP_CONNECTIONS=2");
    // More than the limit and the spare connections together.
    let streams = Vec::from_iter((0..70).filter_map(|_| open_stream(&shop)));

    assert_eq!(streams.len(), 2);
    assert_eq!(status(&shop, "", "POST /order/start?key=1", PEN), 200);
}

/// Returns `None` if the stream tells its client to come back later.
fn open_stream(shop: &Shop) -> Option<TcpStream> {
    let mut stream = connect(shop);
    stream.set_read_timeout(Some(PATIENCE)).unwrap();
    stream.write_all(b"GET /order/all-events HTTP/1.1\r\nHost: localhost\r\n\r\n").unwrap();

    let first =
        BufReader::new(&stream).lines().map(Result::unwrap).find(|line| line.starts_with("event:"));
    match first.as_deref() {
        Some("event: start") => Some(stream),
        Some("event: problem") => None,
        other => panic!("the stream begins with {other:?}"),
    }
}

fn connect(shop: &Shop) -> TcpStream {
    TcpStream::connect(("127.0.0.1", shop.ports(0)[3])).unwrap()
}

#[test]
fn a_connection_beyond_the_limit_and_the_spare_ones_is_told_to_retry() {
    let (shop, _server) = shop_with("ORDERS_HTTP_CONNECTIONS=1");
    let idle = Vec::from_iter((0..1 + 64).map(|_| connect(&shop)));
    assert_eq!(status(&shop, "", "GET /openapi.json", ""), 503);

    drop(idle);
    await_status(&shop, "", "GET /openapi.json", 200);
}

#[test]
fn ports_without_tokens_warn_of_proxies_in_the_log_and_on_the_live_page() {
    let with_admin_token = "ORDERS_ADMIN_TOKEN_FILE=admin.token";
    for (variables, expected) in [
        ("", [true, true]),
        (WITH_TOKENS, [false, true]),
        (with_admin_token, [true, false]),
        (&format!("{WITH_TOKENS} {with_admin_token}"), [false, false]),
    ] {
        let shop = Shop::new(1);
        shop.directory.write("tokens.toml", TOKENS);
        shop.directory.write("admin.token", "operator");
        let server = shop.start(CURRENT, 0, variables);
        shop.await_ready(0);

        for text in [live_panels(&shop), server.output()] {
            let warns =
                |flag| text.lines().any(|line| line.contains("a proxy") && line.contains(flag));
            assert_eq!(
                ["--http-tokens", "--admin-token-file"].map(warns),
                expected,
                "{variables}: {text}"
            );
        }
    }
}

/// Returns the panels that the live page receives, once the server has sampled them.
fn live_panels(shop: &Shop) -> String {
    let mut stream = TcpStream::connect(("127.0.0.1", shop.ports(0)[2])).unwrap();
    stream.set_read_timeout(Some(PATIENCE)).unwrap();
    stream.write_all(b"GET /live HTTP/1.1\r\nHost: localhost\r\n\r\n").unwrap();

    let mut lines = BufReader::new(stream).lines();
    until(|| {
        let line = lines.next().unwrap().unwrap();
        let data: Value =
            serde_json::from_str(line.trim_start_matches("data:")).unwrap_or_default();
        (data["panels"][0]["title"] == "Actors").then(|| data["panels"].to_string()).ok_or(line)
    })
}

#[test]
fn a_page_of_the_same_site_may_call_through_a_proxy_that_checks_callers() {
    for (variables, expected) in [("ORDERS_HTTP_NO_AUTH=true", [403, 403, 200]), ("", [403; 3])] {
        let (shop, _server) = shop_with(variables);
        let statuses = ["cross-site", "same-site", "same-origin"].map(|site| {
            let headers = format!("Origin: https://shop.example\r\nSec-Fetch-Site: {site}");
            send(&shop, "POST /order/start?key=1", &headers, PEN).0
        });
        assert_eq!(statuses, expected, "{variables}");
    }
}

#[test]
fn a_gauge_shows_that_the_token_file_is_invalid_or_missing() {
    let (shop, _server) = shop_with(WITH_TOKENS);
    let await_gauge = |value: u8| {
        let line = format!("vsr_gateway_tokens_stale{{replica=\"0\"}} {value}\n");
        until(|| {
            let metrics = get(("127.0.0.1", shop.ports(0)[2]), "/metrics").unwrap();
            if metrics.contains(&line) { Ok(()) } else { Err(format!("no {line} in {metrics}")) }
        });
    };
    await_gauge(0);

    shop.directory.write("tokens.toml", "[[tok");
    await_gauge(1);

    let file = shop.directory.write("tokens.toml", TOKENS);
    await_gauge(0);

    std::fs::remove_file(file).unwrap();
    await_gauge(1);
    assert_eq!(status(&shop, "staff", "GET /product/state?key=pen", ""), 200);
}

/// Runs a line of the shell in the shop's directory, with the gateway's address in `$AT`.
pub(crate) fn shell(shop: &Shop, line: &str) -> String {
    let mut command = Command::new("sh");
    command
        .args(["-c", line])
        .env("AT", format!("127.0.0.1:{}", shop.ports(0)[3]))
        .env("no_proxy", "*");
    let Output { status, stdout, stderr } = command.current_dir(&*shop.directory).output().unwrap();
    let output = String::from_utf8_lossy(&[stdout, stderr].concat()).into_owned();
    assert!(status.success(), "{line}: {output}");
    output
}

#[test]
#[ignore = "needs other programs: see .ci/gateway"]
fn a_generated_python_client_orders_over_tls() {
    let (shop, (certificate, key)) = (Shop::new(1), certificates::self_signed());
    let client = include_str!("../../client.py");
    for (name, text) in [
        ("tokens.toml", TOKENS),
        ("cert.pem", &certificate),
        ("key.pem", &key),
        ("client.py", client),
    ] {
        shop.directory.write(name, text);
    }
    // The client of the deployment's test is only type-checked here.
    shop.directory.write("order.py", include_str!("../clients/order.py"));
    let (shop, _server) = shop.stocked(&format!(
        "{WITH_TOKENS} ORDERS_HTTP_TLS_CERT=cert.pem ORDERS_HTTP_TLS_KEY=key.pem"
    ));
    assert!(send(&shop, "GET /openapi.json", "Accept: */*", "").1.contains("use https://"));
    let output = shell(
        &shop,
        "export SSL_CERT_FILE=cert.pem TOKEN=ada &&
         openapi-python-client generate --url https://$AT/openapi.json --meta none --fail-on-warning &&
         mypy --strict --follow-imports silent client.py order.py && python client.py https://$AT",
    );
    assert!(output.contains("shipped 2 of pen for 500 cents"), "{output}");
}

/// Streams never end, and a schema cannot say which cursors and times are valid.
#[test]
#[ignore = "needs other programs: see .ci/gateway"]
fn schemathesis_finds_no_server_error_and_no_mismatch() {
    let (shop, mut server) = shop_with(WITH_TOKENS);
    shop.directory.write("schemathesis.toml", "[parameters]\nwait = 0");
    let line = "schemathesis run http://$AT/openapi.json --url http://$AT -H 'Authorization: Bearer staff' --seed 1 \
                --max-examples 30 --exclude-path-regex events --checks all --exclude-checks positive_data_acceptance";
    println!("{}", shell(&shop, line));
    server.assert_running();
}

#[test]
#[ignore = "needs other programs: see .ci/gateway"]
fn a_page_of_another_site_follows_events_through_nginx_and_resumes_them() {
    let (site, proxy) = (free_ports(1), free_ports(1));
    let (shop, _server) =
        shop_with(&format!("{WITH_TOKENS} ORDERS_HTTP_CORS_ORIGIN=http://127.0.0.1:{site}"));
    let paths = ["client_body", "proxy", "fastcgi", "uwsgi", "scgi"]
        .map(|it| format!("{it}_temp_path {it};"))
        .concat();
    let config = format!(
        "daemon off; master_process off; pid pid; events {{}} http {{ access_log off; {paths}
         server {{ listen 127.0.0.1:{site}; default_type text/html; return 200 page; }}
         server {{ listen 127.0.0.1:{proxy}; location /api/ {{ proxy_pass http://127.0.0.1:{}/; }} }} }}",
        shop.ports(0)[3]
    );
    shop.directory.write("nginx.conf", config);
    let start_nginx = || shop.spawn("nginx", "-p . -e stderr -c nginx.conf");
    let (mut nginx, mut browser) = (start_nginx(), Browser::start());
    until(|| get(("127.0.0.1", site), "/").map_err(|_| nginx.output()));
    let mut page = browser.open(&format!("http://127.0.0.1:{site}/"));
    page.until("document.body?.textContent === 'page'");
    page.value(&format!(
        "window.api = 'http://127.0.0.1:{proxy}/api/order/'; window.seen = [];
         window.source = new EventSource(api + 'all-events?access_token=staff');
         source.onmessage = ({{ data }}) => seen.push(JSON.parse(data)); 0"
    ));
    page.until("source.readyState === EventSource.OPEN");
    let headers = json!({ "Authorization": "Bearer ada", "Content-Type": "application/json" });
    let options = json!({ "method": "POST", "headers": headers, "body": PEN });
    assert_eq!(
        page.value(&format!("fetch(api + 'start?key=ada/1', {options}).then(it => it.status)")),
        200
    );
    page.until("seen.length > 0");
    nginx.kill();
    assert_eq!(status(&shop, "ada", "POST /order/start?key=ada/2", PEN), 200);
    await_status(&shop, "ada", "GET /order/result?key=ada/2", 200);
    let _nginx = start_nginx();
    page.until("seen.length > 1");
    assert_eq!(
        page.value("seen.map(it => [it.key, it.event.output.cents])"),
        json!([["ada/1", 250], ["ada/2", 250]])
    );
}

#[test]
fn a_stop_answers_a_long_poll() {
    let (shop, mut server) = Shop::small();
    assert_eq!(status(&shop, "", "POST /order/start?key=17", &PEN.replace("pen", "desk")), 200);
    let mut poll = connect(&shop);
    poll.write_all(b"GET /order/result?key=17&wait=60 HTTP/1.1\r\nHost: localhost\r\n\r\n")
        .unwrap();
    // The server takes its connections in order.
    assert_eq!(status(&shop, "", "GET /order/status?key=17", ""), 200);
    server.stop();

    let mut answer = String::new();
    poll.read_to_string(&mut answer).unwrap();
    assert!(answer.starts_with("HTTP/1.1 202"), "{answer}");
}

#[test]
fn a_server_answers_503_until_its_group_has_formed() {
    let shop = Shop::new(2);
    let status = || send(&shop, "GET /order/status?key=a", "Accept: */*", "").0;

    let _first = shop.start(CURRENT, 0, "");
    until(|| shop.status(0));
    assert_eq!(status(), 503);

    let _second = shop.start(CURRENT, 1, "");
    shop.await_ready(0);
    assert_eq!(status(), 404);
}
