//! The directories and the backup of each release open, and their workflows finish with that release's step keys.
//! `tests/fixtures/README.md` describes them.

use crate::{
    shop::{CURRENT, NEXT, Shop, json},
    tracking::{await_state, change_address},
};
use axum::{
    Json, Router,
    extract::{Path, State},
    http::{HeaderMap, StatusCode},
    routing::post,
};
use orders::domain::{ChangeAddress, DAY, Order, Subscription};
use serde_json::{Value, json};
use std::{
    collections::BTreeSet,
    fs,
    sync::{Arc, Mutex},
    thread,
};
use tokio::time::timeout;
use vsr_test_support::{PATIENCE, Process, command};

/// Its workflows have format 1.
const FIRST: &str = "7e24123";
/// Its workflows have a state and updates, but are no sagas.
const SECOND: &str = "a2346846";
/// Its workflows are sagas.
const THIRD: &str = "42f9a8ff";
/// Its sagas reserve their stock with a transaction.
pub(crate) const LATEST: &str = "bce76742";
pub(crate) const RELEASES: [&str; 4] = [FIRST, SECOND, THIRD, LATEST];

fn has_sagas(release: &str) -> bool {
    ![FIRST, SECOND].contains(&release)
}

pub(crate) fn fixture(release: &str, file: &str) -> String {
    format!("{}/tests/fixtures/{release}/{file}", env!("CARGO_MANIFEST_DIR"))
}

/// A provider that lists the requests that it receives.
#[derive(Default)]
struct Recorder {
    requests: Mutex<BTreeSet<String>>,
    has_outage: bool,
}

async fn record(
    State(recorder): State<Arc<Recorder>>,
    Path(path): Path<String>,
    headers: HeaderMap,
    Json(body): Json<Value>,
) -> StatusCode {
    let order = body["order"].as_str().unwrap();
    // This order starts after the fixtures were written, so the release draws its keys at random.
    let key =
        if order == "sleeping/1" { "any" } else { headers["Idempotency-Key"].to_str().unwrap() };
    recorder.requests.lock().unwrap().insert(format!("{order} {path} {} {key}\n", body["cents"]));

    match (order, path.as_str()) {
        _ if !recorder.has_outage => StatusCode::OK,
        ("retrying", "charges") | ("undoing", "refunds") => StatusCode::SERVICE_UNAVAILABLE,
        ("undo-failed", "refunds") | ("asking", "shipments") => StatusCode::PAYMENT_REQUIRED,
        _ => StatusCode::OK,
    }
}

struct RecordedShop {
    servers: Vec<Process>,
    shop: Shop,
    recorder: Arc<Recorder>,
    /// The variables of all servers.
    variables: String,
}

impl RecordedShop {
    fn new(servers: u16, recorder: Recorder) -> Self {
        let shop = Shop::new(servers);
        let recorder = Arc::new(recorder);
        let listener = shop.runtime.block_on(tokio::net::TcpListener::bind("127.0.0.1:0")).unwrap();
        let mut variables =
            format!("ORDERS_PROVIDER_URL=http://{}", listener.local_addr().unwrap());
        if servers > 1 {
            // The directories store the id, whose default follows from the ports.
            variables += " ORDERS_CLUSTER_ID=7";
        }
        let routes = Router::new().route("/{path}", post(record)).with_state(recorder.clone());
        shop.runtime.spawn(axum::serve(listener, routes).into_future());
        Self { servers: Vec::new(), shop, recorder, variables }
    }

    fn from_directories(release: &str, binary: &str) -> Self {
        let mut group = Self::new(3, Recorder::default());
        let mut tar = command("tar", "-xzf", &group.shop.directory);
        assert!(tar.arg(fixture(release, "directories.tar.gz")).status().unwrap().success());
        group.restart(binary, "");
        group
    }

    fn from_backup(release: &str, binary: &str) -> Self {
        let mut group = Self::new(1, Recorder::default());
        let shop = &group.shop;
        fs::copy(fixture(release, "backup.bin"), shop.directory.join("backup")).unwrap();
        let line =
            format!("restore --from backup --data data-0 --peer 0=127.0.0.1:{}", shop.ports(0)[0]);
        shop.spawn(binary, &line).await_success();

        group.restart(binary, "");
        group.shop.ok("effects resume");
        group
    }

    /// Kills all servers, and starts them with this binary.
    fn restart(&mut self, binary: &str, variables: &str) {
        let variables = format!("{} {variables}", self.variables);
        self.servers.clear();
        self.servers
            .extend((0..self.shop.servers).map(|id| self.shop.start(binary, id, &variables)));
        (0..self.shop.servers).for_each(|id| _ = self.shop.await_ready(id));
    }

    fn await_status(&self, workflow: &str, key: &str, status: &str) {
        self.shop
            .await_output(&format!("workflows list {workflow}"), &format!("\n{key} {status} "));
    }

    /// This takes seconds, and polling with a command would start hundreds of processes.
    fn await_second_month(&self) {
        let subscription = self.shop.connect().workflow::<Subscription>("sleeping");
        let result = async { timeout(PATIENCE, subscription.result()).await };
        assert_eq!(self.shop.runtime.block_on(result), Ok(Ok(Ok(2))));
    }

    /// Brings all workflows to their ends, and returns the requests that the provider has received.
    fn finish(mut self, release: &str, next_release: &str) -> String {
        if has_sagas(release) {
            self.attend_to_sagas();
        } else {
            self.await_status("order", "undo-failed", "undo-failed");
            self.shop.ok("workflows retry order undo-failed");
        }

        self.await_status("order", "stuck", "stuck");
        self.shop.ok(r#"actors send order waiting {"Signal":true}"#);
        self.shop.ok(r#"actors send order parent/0 {"Signal":true}"#);
        self.shop.ok(r#"actors send order rejected {"Signal":false}"#);
        self.await_second_month();
        for (workflow, key, status) in [
            ("order", "waiting", "completed"),
            ("order", "rejected", "failed"),
            ("order", "retrying", "completed"),
            ("order", "undoing", "cancelled"),
            ("order", "undo-failed", "cancelled"),
            ("subscription", "parent", "completed"),
            ("subscription", "sleeping", "completed"),
        ] {
            self.await_status(workflow, key, status);
        }

        // Only the code that started the stuck order can continue it.
        self.shop.await_migration();
        self.restart(next_release, "CARELESS=1");
        self.shop.ok("workflows retry order --all");
        self.await_status("order", "stuck", "completed");

        let pens = if has_sagas(release) { 4 } else { 3 };
        for (product, taken) in [("pen", pens), ("desk", 3)] {
            let product = self.shop.connect().actor::<orders::domain::Product>(product);
            assert_eq!(self.shop.runtime.block_on(product.state()).unwrap().0.taken, taken);
        }
        self.recorder.requests.lock().unwrap().iter().cloned().collect()
    }

    /// Ends the holds, checks that the queued update takes effect, and answers the questions.
    fn attend_to_sagas(&self) {
        let state = |address| json!({ "stage": "awaiting-approval", "address": address });
        self.shop.ok("effects resume");
        self.shop.ok("workflows release");
        await_state(&self.shop, "waiting", &state("office"));
        await_state(&self.shop, "rejected", &state("beach"));

        for key in ["asking", "undo-failed"] {
            let number = self.shop.await_question(&format!("order {key}"));
            self.shop.ok(&format!("workflows answer order {key} {number} retry"));
        }
        self.await_status("order", "asking", "completed");
    }

    /// While effects are held, no workflow takes a turn, so an update stays in its queue.
    fn queue_an_update(&self, key: &str, address: &str) {
        self.shop.ok("effects hold");

        let order = self.shop.connect().with_deadline(30 * DAY).workflow::<Order>(key);
        let change = ChangeAddress { address: address.into() };
        self.shop.runtime.spawn(async move { order.update(change).await });

        // The turn that would take the update is a pending effect.
        self.shop.await_output("effects list", key);
    }

    fn order_a_desk(&self, key: &str) {
        self.shop.ok(&format!(r#"actors send order {key} {{"Start":{}}}"#, order_of("desk")));
        self.shop.await_output(&format!("workflows show order {key}"), "wait for a signal");
    }

    fn subscribe(&self, key: &str, product: &str, months: u8) {
        let plan = format!(r#"{{"order":{},"months":{months}}}"#, order_of(product));
        self.shop.ok(&format!(r#"actors send subscription {key} {{"Start":{plan}}}"#));
    }
}

fn order_of(product: &str) -> String {
    serde_json::to_string(&crate::of(product, 1)).unwrap()
}

fn released_requests(release: &str) -> String {
    fs::read_to_string(fixture(release, "requests.txt")).unwrap()
}

/// Runs the releases concurrently, because each has a subscription that sleeps for several more seconds of real time.
fn assert_all_finish(releases: &[&str], open: fn(release: &str, binary: &str) -> RecordedShop) {
    thread::scope(|scope| {
        for &release in releases {
            let finish = move || {
                let requests = open(release, CURRENT).finish(release, NEXT);
                assert_eq!(requests, released_requests(release));
            };
            thread::Builder::new().name(release.into()).spawn_scoped(scope, finish).unwrap();
        }
    });
}

#[test]
fn the_workflows_in_the_directories_finish_with_their_keys() {
    assert_all_finish(&RELEASES, RecordedShop::from_directories);
}

#[test]
fn the_workflows_in_the_backup_of_format_1_finish_with_their_keys() {
    let group = RecordedShop::from_backup(FIRST, CURRENT);

    // An order of format 1 has no state and takes no update, but a clerk still finds it.
    group.shop.await_output("actors find order needs-approval", "waiting\n");
    await_state(&group.shop, "waiting", &Value::Null);
    assert_eq!(change_address(&group.shop, "waiting", "office").1["code"], "not-updatable");

    assert_eq!(group.finish(FIRST, NEXT), released_requests(FIRST));
}

#[test]
fn the_workflows_in_the_backup_of_format_2_keep_their_updates_and_finish_with_their_keys() {
    let group = RecordedShop::from_backup(SECOND, CURRENT);

    let state = json!({ "stage": "awaiting-approval", "address": "office" });
    await_state(&group.shop, "waiting", &state);

    assert_eq!(group.finish(SECOND, NEXT), released_requests(SECOND));
}

#[test]
fn the_sagas_in_the_backups_finish_with_their_keys() {
    let releases = Vec::from_iter(RELEASES.into_iter().filter(|release| has_sagas(release)));
    assert_all_finish(&releases, RecordedShop::from_backup);
}

#[test]
fn the_backups_of_all_releases_are_exported_and_say_which_calls_have_changed_their_actors() {
    let directory = vsr_test_support::Directory::default();
    for release in RELEASES {
        let export = format!("export --from {} --to {release}", fixture(release, "backup.bin"));
        Process::spawn(&mut command(CURRENT, &export, &directory), &directory).await_success();

        let orders = fs::read_to_string(directory.join(release).join("order.jsonl")).unwrap();
        let orders = orders.lines().map(|line| serde_json::from_str::<Value>(line).unwrap());
        let running = Vec::from_iter(orders.filter(|order| order["status"] == "running"));

        assert!(!running.is_empty(), "{release}");
        for order in running {
            let has_reserved = order["steps"][0]["changed"] == true;
            assert!(has_reserved && order["input"]["product"].is_string(), "{release}: {order}");
        }
    }
}

#[test]
#[ignore = "needs the binaries of the release: see tests/fixtures/README.md"]
fn write_the_fixtures() {
    const CENTURY: u64 = 36_500 * 86_400;
    const MONTH: u64 = 30 * 86_400;

    let former = std::env::var("FORMER_ORDERS").unwrap();
    let former_next = format!("{former}-next");
    let library = std::env::var("LIBFAKETIME").unwrap();
    let clock = |seconds| format!("LD_PRELOAD={library} DONT_FAKE_MONOTONIC=1 FAKETIME=+{seconds}");

    let mut group = RecordedShop::new(3, Recorder { has_outage: true, ..Recorder::default() });
    group.restart(&former, &clock(CENTURY));
    group.shop.ok(r#"actors send product pen {"Add":{"count":500,"cents":250}}"#);
    group.shop.ok(r#"actors send product desk {"Add":{"count":9,"cents":40000}}"#);
    group.subscribe("sleeping", "pen", 2);
    group.shop.await_output("workflows show subscription sleeping", "child order sleeping/0 done");

    let almost_a_month_later = clock(CENTURY + MONTH - 12);
    group.restart(
        &former_next,
        &format!("{almost_a_month_later} CARELESS=1 ORDERS_HOLD_VERSION=true"),
    );
    group.order_a_desk("stuck");
    group.restart(&former, &almost_a_month_later);
    group.shop.ok(r#"actors send order stuck {"Signal":true}"#);

    group.subscribe("parent", "desk", 1);
    for key in ["waiting", "rejected", "undoing", "undo-failed"] {
        group.order_a_desk(key);
    }
    assert_eq!(change_address(&group.shop, "waiting", "office").0, 200);
    group.shop.ok("workflows cancel order undo-failed");
    group.shop.ok("workflows cancel order undoing");
    for key in ["retrying", "asking"] {
        group.shop.ok(&format!(r#"actors send order {key} {{"Start":{}}}"#, order_of("pen")));
    }
    group.shop.await_question("order undo-failed");
    group.shop.await_question("order asking");
    group.shop.await_output("workflows show order parent/0", "wait for a signal");
    for key in ["undoing", "retrying"] {
        group.shop.await_output(&format!("workflows show order {key}"), "503 Service");
    }

    group.queue_an_update("rejected", "beach");

    group.shop.ok("backup --to backup");
    fs::copy(group.shop.directory.join("backup"), fixture(LATEST, "backup.bin")).unwrap();
    let document: Value = json(group.shop.ports(0)[3], "/openapi.json").unwrap();
    fs::write(fixture(LATEST, "openapi.json"), format!("{document:#}\n")).unwrap();
    group.shop.await_output("workflows show subscription sleeping", "sleep pending");

    group.servers.clear();
    let mut tar = command("tar", "--sparse -cz data-0 data-1 data-2 -f", &group.shop.directory);
    assert!(tar.arg(fixture(LATEST, "directories.tar.gz")).status().unwrap().success());

    let requests = RecordedShop::from_directories(LATEST, &former).finish(LATEST, &former_next);
    assert_eq!(RecordedShop::from_backup(LATEST, &former).finish(LATEST, &former_next), requests);
    fs::write(fixture(LATEST, "requests.txt"), requests).unwrap();
}
