//! The files in `deploy`: nginx before three strict servers, with curl, a generated client and Chromium as callers.

use crate::{
    gateway::shell,
    shop::{CURRENT, Shop},
};
use orders::domain::Product;
use serde_json::json;
use std::fs;
use vsr_test_support::{
    Process,
    browser::{Browser, Page},
    free_ports, get, until,
};

const FILES: [(&str, &str); 4] = [
    ("orders.toml", include_str!("../../deploy/orders.toml")),
    ("make-tokens", include_str!("../../deploy/make-tokens")),
    ("deliver.sh", include_str!("../clients/deliver.sh")),
    ("order.py", include_str!("../clients/order.py")),
];

/// What both clients print after a success, and before a repeat.
const CONFIRMED: &str = "confirmed";
const RETRY: &str = "Will retry";

struct Deployment {
    url: String,
    _nginx: Process,
    servers: [Process; 3],
    shop: Shop,
}

impl Deployment {
    fn start() -> Self {
        let shop = Shop::new(3);
        for (name, text) in FILES {
            shop.directory.write(name, text);
        }
        shell(&shop, "sh make-tokens");

        let servers = [0, 1, 2].map(|id| start_server(&shop, id));
        (0..3).for_each(|id| _ = shop.await_ready(id));

        let port = free_ports(1);
        Self {
            url: format!("http://127.0.0.1:{port}"),
            _nginx: start_nginx(&shop, port),
            servers,
            shop,
        }
    }

    fn server(&mut self, id: u16) -> &mut Process {
        &mut self.servers[usize::from(id)]
    }

    /// Starts a server again, once the clients have made progress without it.
    fn bring_back(&mut self, id: u16, clients: &mut [Process]) {
        await_more(clients, CONFIRMED, 3);

        *self.server(id) = start_server(&self.shop, id);
        (0..3).for_each(|id| _ = self.shop.await_ready(id));
        await_more(clients, CONFIRMED, 3);
    }

    /// The stalled backups commit the primary's last requests after their callers have given up on them.
    fn kill_the_primary_in_a_stall(&mut self, clients: &mut [Process]) {
        let primary = self.shop.primary();
        let backups = [1, 2].map(|offset| (primary + offset) % 3);
        backups.iter().for_each(|id| self.server(*id).signal(&["STOP"]));
        await_more(clients, RETRY, 2);

        self.server(primary).kill();
        backups.iter().for_each(|id| self.server(*id).signal(&["CONT"]));
        self.bring_back(primary, clients);
    }

    fn start_clients(&self) -> [Process; 2] {
        let Self { shop, url, .. } = self;
        shell(
            shop,
            &format!("openapi-python-client generate --url {url}/openapi.json --meta none"),
        );

        [("sh", "deliver.sh"), ("python", "order.py")]
            .map(|(program, script)| shop.spawn(program, &format!("no_proxy=* {script} {url}")))
    }

    /// The page never opens a second stream, so the browser must resume this one by itself.
    fn follow_events<'a>(&self, browser: &'a mut Browser) -> Page<'a> {
        let token = fs::read_to_string(self.shop.directory.join("secrets/events.token")).unwrap();
        let mut page = browser.open(&format!("{}/openapi.json", self.url));
        page.value(&format!(
            "document.body.replaceChildren();
             window.seen = [];
             window.counts = {{ open: 0, start: 0, reset: 0 }};
             window.source = new EventSource('/order/all-events?access_token={}');
             source.onmessage = ({{ data }}) => seen.push(Number(JSON.parse(data).key));
             for (const name in counts) source.addEventListener(name, () => counts[name]++);",
            token.trim()
        ));

        page.until("counts.start");
        page
    }

    /// Returns how many items were stocked, and how many were taken.
    fn stock(&self, key: &str) -> [usize; 2] {
        let actor = self.shop.connect().actor::<Product>(key);
        let product = self.shop.runtime.block_on(actor.state()).unwrap().0;
        [product.stocked as usize, product.taken as usize]
    }

    fn status(&self, arguments: &str) -> String {
        shell(&self.shop, &format!("curl -sS -o answer -w '%{{http_code}}' {arguments}"))
    }
}

/// The shop's flags override the addresses in the file.
fn start_server(shop: &Shop, id: u16) -> Process {
    shop.start(CURRENT, id, "ORDERS_CONFIG=orders.toml")
}

fn start_nginx(shop: &Shop, port: u16) -> Process {
    let mut config = include_str!("../../deploy/nginx.conf").to_owned();
    for (usual, free) in (8080..).zip([port, shop.ports(0)[3], shop.ports(1)[3], shop.ports(2)[3]])
    {
        let usual = format!(":{usual}");
        assert!(config.contains(&usual), "nginx.conf has no {usual}");
        config = config.replace(&usual, &format!(":{free}"));
    }
    shop.directory.write("nginx.conf", config);

    // As a single process, nginx leaves no worker behind when it is killed.
    let mut command =
        vsr_test_support::command("nginx", "-p . -e stderr -c nginx.conf -g", &shop.directory);
    let nginx = Process::spawn(command.arg("daemon off; master_process off;"), &shop.directory);
    until(|| get(("127.0.0.1", port), "/").map_err(|_| nginx.output()));
    nginx
}

fn count(client: &Process, text: &str) -> usize {
    client.output().matches(text).count()
}

/// Waits until each client has printed `text` that many more times.
fn await_more(clients: &mut [Process], text: &str, times: usize) {
    let goals = Vec::from_iter(clients.iter().map(|client| count(client, text) + times));
    for (client, goal) in clients.iter_mut().zip(goals) {
        until(|| {
            client.assert_running();
            if count(client, text) >= goal { Ok(()) } else { Err(client.output()) }
        });
    }
}

fn assert_one_event_each(page: &mut Page, orders: usize) {
    page.until(&format!(
        "new Set(seen).size >= {orders} || source.readyState === EventSource.CLOSED"
    ));
    assert_eq!(
        page.value("seen.sort((left, right) => left - right)"),
        json!(Vec::from_iter(0..orders))
    );
    assert_eq!(page.value("[counts.open > 1, counts.start, counts.reset]"), json!([true, 1, 0]));
}

#[test]
#[ignore = "needs other programs: see .ci/gateway"]
fn failovers_and_a_rolling_restart_double_no_call_and_lose_no_event() {
    let mut deployment = Deployment::start();
    let mut browser = Browser::start();
    let mut page = deployment.follow_events(&mut browser);
    let mut clients = deployment.start_clients();
    await_more(&mut clients, CONFIRMED, 3);

    deployment.kill_the_primary_in_a_stall(&mut clients);

    let primary = deployment.shop.primary();
    deployment.server(primary).kill();
    deployment.bring_back(primary, &mut clients);

    for id in 0..3 {
        deployment.server(id).stop();
        deployment.bring_back(id, &mut clients);
    }

    deployment.shop.directory.write("stop", "");
    clients.iter_mut().for_each(Process::await_success);

    let [desks, pens] = clients.map(|client| count(&client, CONFIRMED));
    assert_one_event_each(&mut page, pens);
    assert_eq!([deployment.stock("desk"), deployment.stock("pen")], [[desks, 0], [pens, pens]]);

    let ledger = deployment.shop.ledger().0;
    for path in ["charges", "shipments"] {
        assert_eq!(
            ledger.values().map(|requests| requests[path].len()).sum::<usize>(),
            pens,
            "{path}"
        );
    }
}

#[test]
#[ignore = "needs other programs: see .ci/gateway"]
fn the_deployment_is_strict_and_needs_its_tokens() {
    let deployment = Deployment::start();
    let add = format!("'{}/product/add?key=pen' --json", deployment.url);
    let keyless = format!(r#"{add} '{{"count":1,"cents":250}}'"#);
    let correct = format!("{keyless} -H 'Idempotency-Key: 1'");
    let unknown_field =
        format!(r#"{add} '{{"count":1,"cents":250,"note":0}}' -H 'Idempotency-Key: 2'"#);
    let backup = format!("127.0.0.1:{}/backup", deployment.shop.ports(0)[2]);

    assert_eq!([deployment.status(&correct), deployment.status(&backup)], ["401", "401"]);
    for (token, request, expected) in [
        ("events", &correct, "403"),
        ("staff", &keyless, "400"),
        ("staff", &unknown_field, "400"),
        ("staff", &correct, "200"),
        ("admin", &backup, "200"),
    ] {
        let arguments = format!("{request} --oauth2-bearer $(cat secrets/{token}.token)");
        assert_eq!(deployment.status(&arguments), expected, "{arguments}");
    }
    assert_eq!(deployment.stock("pen"), [1, 0]);
}
