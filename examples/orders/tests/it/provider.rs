//! Orders whose provider is down, or repeats an error.

use crate::{
    gateway::shell,
    of,
    shop::{CURRENT, Shop, json},
};
use axum::{
    extract::Request,
    http::StatusCode,
    middleware::{Next, from_fn},
    response::IntoResponse,
};
use orders::{
    domain::{Add, Order, Product, SAGAS_SINCE, Types, workflows},
    mock::{self, Ledger},
    provider::Provider,
};
use std::time::Duration;
use tokio::{
    net::TcpListener,
    task::spawn_blocking,
    time::{Instant, sleep},
};
use vsr_actor::{
    Config,
    actors::{
        prelude::*,
        workflows::{Run, WorkflowStatus},
    },
};
use vsr_test_support::Metrics;

const MINUTE: Duration = Duration::from_secs(60);
const RUNBOOKS: &str = include_str!("../../../../docs/runbooks.md");

#[derive(Clone, Copy)]
enum Fault {
    /// The provider answers 500, and does nothing.
    Before,
    /// The provider does the work, and answers 500.
    After,
}

/// The mock, with a fault for some requests.
#[derive(Clone, Copy)]
struct FaultyMock {
    port: u16,
}

impl FaultyMock {
    async fn start(
        fault_at: impl Fn(&str) -> Option<Fault> + Copy + Send + Sync + 'static,
    ) -> Self {
        let intercept = move |request: Request, next: Next| async move {
            match fault_at(request.uri().path()) {
                None => return next.run(request).await,
                Some(Fault::After) => _ = next.run(request).await,
                Some(Fault::Before) => {}
            }
            StatusCode::INTERNAL_SERVER_ERROR.into_response()
        };

        let listener = TcpListener::bind("127.0.0.1:0").await.unwrap();
        let port = listener.local_addr().unwrap().port();
        tokio::spawn(axum::serve(listener, mock::routes().layer(from_fn(intercept))).into_future());
        Self { port }
    }

    fn url(self) -> String {
        format!("http://127.0.0.1:{}", self.port)
    }

    /// Returns the paths of an order's bookings, once for each idempotency key.
    async fn books(self, order: &str) -> String {
        let ledger = spawn_blocking(move || json::<Ledger>(self.port, "/")).await.unwrap();
        let requests = ledger.unwrap().0.remove(order).unwrap_or_default();
        let paths = requests.into_iter().flat_map(|(path, keys)| vec![path; keys.len()]);
        Vec::from_iter(paths).join(" ")
    }
}

/// Starts a group that has stock, and runs no workflows yet.
async fn open_shop() -> (Cluster<Actors<Types, SAGAS_SINCE>>, ActorSystem) {
    let mut config = Config::default();
    // Each wake-up takes real time. With rarer heartbeats, the paused clock would jump too far during a request to the mock.
    config.idle_heartbeat_interval = Some(Duration::from_secs(1));
    config.client.retry_max = MINUTE;
    let cluster = Cluster::builder(1, Actors::default).config(config).start().await.unwrap();

    let shop = ActorSystem::new(cluster.client());
    for (product, cents) in [("pen", 250), ("desk", 40_000)] {
        shop.actor::<Product>(product).invoke(Add { count: 100, cents }).await.unwrap().unwrap();
    }
    (cluster, shop)
}

#[tokio::test]
async fn the_mock_refuses_a_key_at_a_second_endpoint() {
    let mock = FaultyMock::start(|_| None).await;
    let post =
        |path| Provider::new(&mock.url()).post(path, Attempt::new::<Run<Order>>("17", "key"), 5);

    post("shipments").await.unwrap();
    assert!(post("refunds").await.unwrap_err().to_string().contains("400"));
    post("shipments").await.unwrap();
    assert_eq!(mock.books("17").await, "shipments");
}

#[tokio::test(start_paused = true)]
async fn charges_shipments_and_refunds_outlast_an_outage_of_an_hour() {
    for fault in [Fault::Before, Fault::After] {
        let start = Instant::now();
        let is_down = move || (MINUTE..61 * MINUTE).contains(&start.elapsed());
        let mock = FaultyMock::start(move |_| is_down().then_some(fault)).await;
        let (cluster, shop) = open_shop().await;
        // Unlike `run`, this does not sample the metrics each second.
        tokio::spawn(workflows(Provider::new(&mock.url())).run_in(&cluster));

        let order = |key| shop.workflow::<Order>(key);
        let status = async |key| order(key).status().await.unwrap().unwrap().status;

        order("approved").start(of("desk", 1)).await.unwrap();
        order("rejected").start(of("desk", 1)).await.unwrap();
        sleep(MINUTE).await;

        order("approved").signal(true).await.unwrap();
        order("rejected").signal(false).await.unwrap();
        order("new").start(of("pen", 1)).await.unwrap();
        sleep(59 * MINUTE).await;
        for key in ["approved", "rejected", "new"] {
            assert_eq!(status(key).await, WorkflowStatus::Running, "{key}");
        }

        sleep(5 * MINUTE).await;
        for (key, end, books) in [
            ("approved", WorkflowStatus::Completed, "charges shipments"),
            ("rejected", WorkflowStatus::Failed, "charges refunds"),
            ("new", WorkflowStatus::Completed, "charges shipments"),
        ] {
            assert_eq!(status(key).await, end, "{key}");
            assert_eq!(mock.books(key).await, books, "{key}");
        }
    }
}

/// `alerts.test.yml` shows that this series makes `VsrEffectOld` fire.
#[tokio::test(start_paused = true)]
async fn the_age_of_a_charge_grows_through_its_retries() {
    let metrics = Metrics::default();
    let _recorder = metrics::set_default_local_recorder(&metrics);
    let mock = FaultyMock::start(|_| Some(Fault::After)).await;
    let (cluster, shop) = open_shop().await;
    let replica = cluster.handle(cluster.primary().await.unwrap()).unwrap();
    tokio::spawn(workflows(Provider::new(&mock.url())).run(replica));
    shop.workflow::<Order>("17").start(of("pen", 1)).await.unwrap();

    for minutes in 1..=20 {
        sleep(MINUTE).await;
        let age = metrics.gauge("vsr_actor_oldest_effect_age", &[("effect", "(step)")]).unwrap();
        assert!((age - f64::from(60 * minutes)).abs() < 10.0, "{age} after {minutes} minutes");
    }
}

/// Runs the command of the runbooks that contains `text`.
fn follow(shop: &Shop, text: &str, variables: &str) -> String {
    let mut commands = RUNBOOKS.lines().filter_map(|line| line.trim().strip_prefix("orders "));
    let command = commands.find(|command| command.contains(text)).expect(text);
    let admin = shop.ports(0)[2];
    shell(shop, &format!("{variables}\nORDERS_ADMIN=127.0.0.1:{admin} '{CURRENT}' {command}"))
}

fn word_after<'a>(start: &str, text: &'a str) -> &'a str {
    let rest = text.split_once(start).expect(text).1.trim_start();
    rest.split([' ', ',', ':', ')', '\n']).next().unwrap()
}

#[test]
fn the_runbook_settles_an_order_whose_provider_repeats_a_500() {
    for (broken, fault, answer, end, books) in [
        ("/charges", Fault::After, " done", "completed", "charges shipments"),
        ("/charges", Fault::Before, " not-done", "failed", ""),
        ("/shipments", Fault::Before, " not-done", "failed", "charges refunds"),
    ] {
        let shop = Shop::new(1);
        let mock = FaultyMock::start(move |path| (path == broken).then_some(fault));
        let mock = shop.runtime.block_on(mock);
        let (shop, _server) = shop.stocked(&format!("ORDERS_PROVIDER_URL={}", mock.url()));
        let order = shop.connect().workflow::<Order>("17");
        shop.runtime.block_on(order.start(of("pen", 1))).unwrap();

        let step = if broken == "/charges" { "charge" } else { "ship" };
        shop.await_output("effects list --failing", step);
        let failing = follow(&shop, "effects list --failing", "");
        let id = failing.lines().nth(1).and_then(|row| row.split(' ').next()).expect(&failing);
        follow(&shop, "effects discard", &format!("ID={id}"));

        shop.await_question("order 17");
        let shown = follow(&shop, "workflows show", "");
        follow(&shop, answer, &format!("QUESTION={}", word_after("question", &shown)));

        shop.await_output("workflows list order", &format!("17 {end}"));
        assert_eq!(shop.runtime.block_on(mock.books("17")), books);
        assert_eq!(shop.ok("workflows attention"), "nothing needs attention\n");
    }
}
