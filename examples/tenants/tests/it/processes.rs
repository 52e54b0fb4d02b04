//! Two groups of three processes, and the router in front of them.

use crate::programs::{
    BINARY, Router, Servers, entry, entry_at, forwarded, parse, request, response_to,
};
use serde_json::{Value, json};
use std::{fs, io::Write, net::TcpListener};
use vsr_test_support::{Directory, Process, ProcessGroup, command, http, until};

#[test]
fn money_moves_between_two_groups_through_the_router() {
    let mut east = Servers::new("acme", 3);
    let mut west = Servers::new("globex", 3);
    let table = east.entry("acme") + &west.entry("globex");
    east.start(&table);
    west.start(&table);
    east.admit("acme");
    west.admit("globex");

    let mut router = Router::start(&table);
    open_accounts(&router);
    refuses_bad_requests(&router);
    refuses_a_wrong_table(&Router::start(&(east.entry("globex") + &west.entry("acme"))));
    transfers_through_an_outage(&router, &mut west);
    router.process.stop();
}

fn open_accounts(router: &Router) {
    for key in ["acme/ada", "globex%2Fbob"] {
        assert_eq!(
            router.call("staff", &format!("POST /account/open?key={key}"), json!({})).0,
            200
        );
    }

    for _repeat in 0..2 {
        let line = "POST /account/deposit?key=acme/ada";
        assert_eq!(router.call("staff", line, json!({ "cents": 1000 })).0, 200);
    }
    assert_eq!(router.balance("acme/ada"), 1000);
}

fn refuses_bad_requests(router: &Router) {
    let payment = |to: &str, cents: i64| json!({ "to": to, "cents": cents });
    let start = "POST /transfer/start?key=acme/ada/1";

    for (token, line, body, status) in [
        ("guess", start, payment("globex/bob", 5), 401),
        ("globex", start, payment("globex/bob", 5), 401),
        ("acme", "POST /account/deposit?key=acme/ada", json!({ "cents": 5 }), 403),
        ("acme", start, payment("globex/bob", 0), 400),
        ("acme", start, payment("globex/bob", -5), 400),
        ("acme", start, payment("globex/../bob", 5), 400),
        ("staff", "POST /account/debit?key=acme/ada", json!({ "cents": 5 }), 404),
        ("staff", "POST /tenant/admit?key=acme", json!({}), 404),
        ("staff", "POST /account/open?key=initech/joe", json!({}), 404),
        ("staff", "POST /account/open?key=ACME/joe", json!({}), 404),
        ("staff", "POST /account/open?key=acme%252Fjoe", json!({}), 404),
        ("staff", "POST /account/open", json!({}), 400),
        ("staff", "POST /account/open?key=acme/joe&k%65y=globex/joe", json!({}), 400),
        ("staff", "POST /account/open?key=acme/%FF", json!({}), 400),
        ("staff", "POST /account/open?key=acme/joe%26key%3Dglobex", json!({}), 409),
    ] {
        let answer = router.call(token, line, body);
        assert_eq!(answer.0, status, "{line} as {token}: {}", answer.1);
    }
}

fn refuses_a_wrong_table(router: &Router) {
    let answer = router.call("staff", "POST /account/open?key=acme/ada", json!({}));
    assert_eq!(answer, (409, json!("wrong-group")));
    assert_eq!(router.balance("acme/ada"), Value::Null);
}

fn transfers_through_an_outage(router: &Router, west: &mut Servers) {
    let transfer = json!({ "to": "globex/bob", "cents": 300 });
    let first = "POST /transfer/start?key=acme/ada/1&wait=5";
    assert_eq!(router.call("acme", first, transfer.clone()).1["output"], transfer);

    west.processes.iter_mut().for_each(Process::kill);
    let read = request("globex", "GET /account/balance?key=globex/bob", &Value::Null);
    assert_eq!(router.send(&read).0, 503);

    let second = "POST /transfer/start?key=acme/ada/2";
    assert_eq!(router.call("acme", second, transfer.clone()).0, 200);
    until(|| (router.balance("acme/ada") == 400).then_some(()).ok_or("no debit yet".into()));

    west.processes = (0..3).map(|id| west.spawn(id)).collect();
    let result = router.call("acme", "GET /transfer/result?key=acme/ada/2", Value::Null);
    assert_eq!(result, (200, transfer.clone()));

    assert_eq!(router.call("acme", first, transfer).0, 200);
    assert_eq!([router.balance("acme/ada"), router.balance("globex/bob")], [400, 600]);
}

#[test]
fn a_group_that_hangs_takes_only_its_own_share_of_the_router() {
    let hanging = TcpListener::bind("127.0.0.1:0").unwrap();
    let healthy = TcpListener::bind("127.0.0.1:0").unwrap();
    let router = Router::start(&(entry_at("acme", &healthy) + &entry_at("globex", &hanging)));

    let read = request("globex", "GET /account/balance?key=globex/bob", &Value::Null);
    let mut waiting: Vec<_> = (0..256).map(|_place| forwarded(&router, &read, &hanging)).collect();
    let refused = http(&router.address, &read, None).unwrap();
    assert_eq!(parse(&refused).1["code"], "unavailable");
    assert!(refused.contains("retry-after"), "{refused}");

    let other = request("acme", "GET /account/balance?key=acme/ada", &Value::Null);
    let (caller, mut gateway) = forwarded(&router, &other, &healthy);
    gateway.write_all(b"HTTP/1.1 200 OK\r\nContent-Length: 1\r\n\r\n7").unwrap();
    assert_eq!(response_to(caller), (200, json!(7)));

    let (caller, gateway) = waiting.pop().unwrap();
    drop(gateway);
    assert_eq!(response_to(caller).1["code"], "outcome-unknown");
}

#[test]
fn waits_for_transfers_leave_room_for_the_calls_of_their_group() {
    let gateway = TcpListener::bind("127.0.0.1:0").unwrap();
    let router = Router::start(&entry_at("acme", &gateway));

    let lines =
        ["POST /transfer/start?key=acme/ada/1&wait=25", "GET /transfer/result?key=acme/a/1"];
    let waits = lines.map(|line| request("acme", line, &Value::Null));
    let forward = |place: usize| forwarded(&router, &waits[place % 2], &gateway);
    let _waiting: Vec<_> = (0..256).map(forward).collect();
    assert_eq!(router.send(&waits[0]).1["code"], "unavailable");

    let read = request("acme", "GET /account/balance?key=acme/ada", &Value::Null);
    let (caller, mut gateway) = forwarded(&router, &read, &gateway);
    gateway.write_all(b"HTTP/1.1 200 OK\r\nContent-Length: 1\r\n\r\n7").unwrap();
    assert_eq!(response_to(caller), (200, json!(7)));
}

#[test]
fn wrong_settings_stop_the_program_with_advice() {
    let directory = Directory::default();
    let table = entry("acme", 1, &["127.0.0.1:1".into()]);
    fs::write(directory.join("plain.toml"), &table).unwrap();
    fs::write(directory.join("tls.toml"), table.replace("http:", "https:")).unwrap();
    let serve = ProcessGroup::new(1).serve_line(0);

    for (line, message) in [
        ("route --table missing.toml", "cannot use the --table missing.toml"),
        ("route --table tls.toml", "name its CA with --cacert"),
        ("route --table tls.toml --cacert tls.toml", "tls.toml must have certificates in PEM"),
        ("route --table plain.toml --listen 0.0.0.0:0", "needs --tls-cert"),
        (&serve, "--table is missing"),
        (&format!("{serve} --table plain.toml"), "--groups-secret-file is missing"),
        (&format!("{serve} --table plain.toml --groups-secret-file no"), "--groups-secret-file no"),
    ] {
        let mut process = Process::spawn(&mut command(BINARY, line, &directory), &directory);
        assert!(!process.wait().success(), "{line}");
        assert!(process.output().contains(message), "{line}: {}", process.output());
    }
}
