//! Rewinds a group of real processes, and follows the runbook in `README.md`.

use serde_json::{Value, json};
use std::fs;
use vsr_test_support::{Process, ProcessGroup, http, until};

const BINARY: &str = env!("CARGO_BIN_EXE_tenants");
const RUNBOOK: &str = include_str!("../../README.md");
const GROUP_FLAGS: &str = "--table table.toml --groups-secret-file secret";

/// A group of one replica, with one tenant of the same name.
struct Bank {
    group: ProcessGroup,
    name: &'static str,
}

impl Bank {
    fn entry(&self) -> String {
        let Self { group, name } = self;
        let gateway = format!("gateway = 'http://127.0.0.1:{}'", group.ports[0].http);
        let clients = group.client_addresses();
        format!(
            "[[group]]\nname = '{name}'\n{gateway}\nclients = {clients:?}\ntenants = ['{name}']\n"
        )
    }

    fn found(&self, table: &str) -> Process {
        fs::write(self.group.directory.join("table.toml"), table).unwrap();
        fs::write(
            self.group.directory.join("secret"),
            "a secret that both groups of this test share",
        )
        .unwrap();

        let server = self.start("");
        self.command(&format!(r#"actors send tenant {} {{"Admit":{{}}}}"#, self.name));
        server
    }

    fn start(&self, flags: &str) -> Process {
        let line = format!(
            "{} --http-listen 127.0.0.1:{} {GROUP_FLAGS} --client-secret-file secret --archive archive {flags}",
            self.group.serve_line(0),
            self.group.ports[0].http
        );
        let server = self.group.spawn(BINARY, &line);
        self.group.await_ready(0);
        server
    }

    fn command(&self, line: &str) -> String {
        let admin = self.group.ports[0].admin_address();
        self.group.output_of(BINARY, &format!("{line} --admin {admin}"))
    }

    /// Returns the last operation, once the archive has the whole log.
    fn archived_op(&self) -> u64 {
        until(|| {
            let status = self.group.status(0)?;
            let op = status["archive"]["restorable_op"].as_u64();
            op.filter(|op| status["protocol"]["op"] == *op).ok_or(status.to_string())
        })
    }

    /// The target is also the idempotency key.
    fn send(&self, method: &str, target: &str, body: &str) -> (u16, String) {
        let request = format!(
            "{method} {target} HTTP/1.1\r\nHost: localhost\r\nConnection: close\r\nIdempotency-Key: {target}\r\n\
             Content-Type: application/json\r\nContent-Length: {}\r\n\r\n{body}",
            body.len()
        );
        let response = http(("127.0.0.1", self.group.ports[0].http), &request, None).unwrap();
        let (head, body) = response.split_once("\r\n\r\n").expect("the response has a head");
        (head[9..12].parse().unwrap(), body.into())
    }

    fn post(&self, target: &str, body: Value) {
        let (status, answer) = self.send("POST", target, &body.to_string());
        assert_eq!(status, 200, "{target}: {answer}");
    }

    fn open(&self, account: &str) {
        self.post(&format!("/account/open?key={account}"), json!({}));
    }

    fn begin(&self, key: &str, payee: &str, cents: u64) {
        self.post(&format!("/transfer/start?key={key}"), json!({ "to": payee, "cents": cents }));
    }

    fn await_result(&self, key: &str, expected: u16) {
        until(|| {
            let (status, answer) = self.send("GET", &format!("/transfer/result?key={key}"), "");
            (status == expected).then_some(()).ok_or(format!("{key}: {status} {answer}"))
        });
    }

    fn balance(&self, account: &str) -> u64 {
        self.send("GET", &format!("/account/balance?key={account}"), "").1.trim().parse().unwrap()
    }

    /// Runs the runbook's commands that end the hold.
    fn end_hold(&self) {
        let lines = RUNBOOK.lines().filter_map(|line| line.strip_prefix("restored "));
        for line in lines.filter_map(|line| line.strip_suffix(" --cacert secrets/ca.crt")) {
            self.command(line);
        }
    }

    fn reconcile(&self, flags: &str) {
        let line = format!("reconcile {} {GROUP_FLAGS} {flags}", self.name);
        until(|| {
            let mut command = self.group.spawn(BINARY, &line);
            command.wait().success().then_some(()).ok_or_else(|| command.output())
        });
    }
}

#[test]
fn after_a_rewind_a_refused_transfer_stays_refused_and_the_later_ones_are_paid_once() {
    let [east, west] = ["acme", "globex"].map(|name| Bank { group: ProcessGroup::new(1), name });
    let table = east.entry() + &west.entry();
    let mut east_server = east.found(&table);
    let mut west_server = west.found(&table);

    let deposit = |account: &str, cents: u64| {
        west.post(&format!("/account/deposit?key=globex/{account}"), json!({ "cents": cents }));
    };
    let pay =
        || west.post("/account/pay?key=globex/eve", json!({ "to": "globex/bob", "cents": 50 }));
    ["globex/ada", "globex/bob", "globex/eve"].into_iter().for_each(|account| west.open(account));
    deposit("ada", 1000);

    east_server.stop();
    west.begin("globex/ada/17", "acme/payee", 300);
    until(|| (west.balance("globex/ada") == 700).then_some(()).ok_or("no debit yet".into()));
    let cut = west.archived_op();

    let _east_server = east.start("");
    west.await_result("globex/ada/17", 409);
    east.open("acme/payee");
    west.begin("globex/ada/18", "acme/payee", 300);
    west.await_result("globex/ada/18", 200);

    east.begin("acme/payee/1", "globex/ada", 20);
    east.await_result("acme/payee/1", 200);

    // This transfer stays within the group. It needs a lost deposit, and a lost payment needs its credit.
    deposit("bob", 200);
    west.begin("globex/bob/1", "globex/eve", 200);
    west.await_result("globex/bob/1", 200);
    pay();

    west_server.stop();
    west.group.lose_disk(0);
    let _west_server = west.start(&format!("--restore-from archive --restore-until {cut}"));

    west.end_hold();
    west.reconcile("");
    deposit("bob", 200);
    pay();
    west.reconcile("--debits");

    // East still has its client of the old group, which had the same cluster id.
    east.begin("acme/payee/2", "globex/ada", 1);
    east.await_result("acme/payee/2", 200);

    assert_eq!(east.balance("acme/payee"), 300 - 21);
    assert_eq!(
        ["globex/ada", "globex/bob", "globex/eve"].map(|key| west.balance(key)),
        [721, 50, 150]
    );
    for (key, status) in [("globex/ada/17", 409), ("globex/ada/18", 200), ("globex/bob/1", 200)] {
        west.await_result(key, status);
    }
}
