//! An order service whose carrier is down, so that its orders come to ask an operator.

use crate::{
    of,
    shop::{Shop, json},
};
use axum::{
    extract::Request,
    http::StatusCode,
    middleware::{Next, from_fn},
    response::IntoResponse,
};
use orders::{
    domain::Order,
    mock::{self, Ledger},
};
use serde_json::Value;
use std::sync::{
    Arc,
    atomic::{AtomicBool, Ordering::SeqCst},
};
use tokio::{net::TcpListener, task::JoinSet};
use vsr_test_support::{Process, until};

pub(crate) const CARRIER_ERROR: &str = "the provider answered 503 Service Unavailable";

pub(crate) struct CarrierOutage {
    _server: Process,
    pub(crate) shop: Shop,
    port: u16,
    is_down: Arc<AtomicBool>,
}

impl CarrierOutage {
    pub(crate) fn start() -> Self {
        let shop = Shop::new(1);
        let is_down = Arc::new(AtomicBool::new(true));
        let port = shop.runtime.block_on(serve_provider(is_down.clone()));
        let (shop, _server) = shop.stocked(&format!("ORDERS_PROVIDER_URL=http://127.0.0.1:{port}"));
        Self { _server, shop, port, is_down }
    }

    /// Waits until this many shipments are failing.
    pub(crate) fn await_failing(&self, count: usize) {
        until(|| {
            let failing = self.shop.ok("effects list --failing").matches(CARRIER_ERROR).count();
            if failing == count { Ok(()) } else { Err(format!("{failing} shipments are failing")) }
        });
    }

    /// Gives up this many failing shipments, and waits until their orders ask.
    pub(crate) fn give_up(&self, count: usize) {
        self.await_failing(count);
        self.shop.ok("effects discard --type ship");
        self.shop.await_output("workflows list", "\norder 0 ");
    }

    pub(crate) fn end(&self) {
        self.is_down.store(false, SeqCst);
    }

    /// Checks that this many orders have completed, each with one charge, one parcel and no refund.
    pub(crate) fn assert_books_agree(&self, count: usize) {
        self.shop.await_output("workflows list", &format!("order 0 0 0 {count} 0 0\n"));

        let Ledger(orders) = json(self.port, "/").unwrap();
        assert_eq!(orders.len(), count);
        for (order, requests) in orders {
            let bookings = requests
                .iter()
                .flat_map(|(path, keys)| keys.values().map(move |cents| format!("{path} {cents}")));
            assert_eq!(Vec::from_iter(bookings), ["charges 250", "shipments 250"], "{order}");
        }

        let pens: Value = serde_json::from_str(&self.shop.ok("actors show product pen")).unwrap();
        assert_eq!(pens["state"]["taken"], count, "{pens}");
    }
}

/// While it is down, the carrier sends about half of the parcels, and confirms none.
async fn serve_provider(is_down: Arc<AtomicBool>) -> u16 {
    let intercept = move |request: Request, next: Next| {
        let fails = is_down.load(SeqCst) && request.uri().path() == "/shipments";
        async move {
            if !fails {
                return next.run(request).await;
            }
            if request.headers()["Idempotency-Key"].as_bytes()[0].is_multiple_of(2) {
                next.run(request).await;
            }
            StatusCode::SERVICE_UNAVAILABLE.into_response()
        }
    };

    let listener = TcpListener::bind("127.0.0.1:0").await.unwrap();
    let port = listener.local_addr().unwrap().port();
    tokio::spawn(axum::serve(listener, mock::routes().layer(from_fn(intercept))).into_future());
    port
}

/// Orders one pen under each key.
pub(crate) fn order_pens(shop: &Shop, keys: impl IntoIterator<Item: ToString>) {
    order_each(shop, "pen", keys);
}

/// Starts orders that wait for their approval. Their turns are then held, so that they keep waiting after a signal.
pub(crate) fn start_waiting(shop: &Shop, keys: impl IntoIterator<Item: ToString>) {
    let keys = Vec::from_iter(keys);
    let count = keys.len();
    shop.ok(r#"actors send product desk {"Add":{"count":500,"cents":40000}}"#);
    order_each(shop, "desk", keys);

    until(|| {
        let waiting = shop.ok("workflows list order --json").matches("wait for a signal").count();
        if waiting == count { Ok(()) } else { Err(format!("{waiting} orders wait")) }
    });
    shop.runtime.block_on(shop.connect().hold_effects(Some("workflow-turn"))).unwrap();
}

fn order_each(shop: &Shop, product: &'static str, keys: impl IntoIterator<Item: ToString>) {
    let system = shop.connect();
    let orders =
        Vec::from_iter(keys.into_iter().map(|key| system.workflow::<Order>(key.to_string())));

    // On a busy machine, a start can miss its deadline behind the others. It is safe to repeat.
    for batch in orders.chunks(50) {
        until(|| {
            let starts =
                batch.iter().cloned().map(|order| async move { order.start(of(product, 1)).await });
            let results =
                shop.runtime.block_on(async { JoinSet::from_iter(starts).join_all().await });
            results
                .into_iter()
                .try_for_each(|result| result.map(drop).map_err(|error| error.to_string()))
        });
    }
}
