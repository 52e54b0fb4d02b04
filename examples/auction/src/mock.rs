//! A payment provider and a webhook receiver for the demo. Both honour the idempotency key, in memory.

use crate::web::{IdempotencyKey, unix_millis};
use axum::{
    Json, Router,
    extract::State,
    http::StatusCode,
    routing::{get, post},
};
use serde::Serialize;
use serde_json::{Value, json};
use std::{
    collections::BTreeMap,
    sync::{Arc, Mutex},
    time::SystemTime,
};

/// Larger charges are declined.
const CENTS_MAX: u64 = 100_000;

/// The first request for each idempotency key.
#[derive(Default, Serialize)]
struct Ledger {
    charges: BTreeMap<String, Entry>,
    webhooks: BTreeMap<String, Entry>,
    is_flaky: bool,
}

#[derive(Serialize)]
struct Entry {
    body: Value,
    status: u16,
    received_at: u64,
    attempts: u64,
}

type Shared = State<Arc<Mutex<Ledger>>>;

pub(crate) fn routes(is_flaky: bool) -> Router {
    Router::new()
        .route("/charges", post(charge))
        .route("/webhooks", post(webhook))
        .route("/", get(show))
        .with_state(Arc::new(Mutex::new(Ledger { is_flaky, ..Ledger::default() })))
}

async fn show(ledger: Shared) -> Json<Value> {
    Json(json!(*ledger.lock().expect("no handler panics")))
}

async fn charge(ledger: Shared, key: IdempotencyKey, Json(body): Json<Value>) -> StatusCode {
    let is_paid = body["cents"].as_u64().is_some_and(|cents| cents <= CENTS_MAX);
    let status = if is_paid { StatusCode::OK } else { StatusCode::PAYMENT_REQUIRED };

    let Ledger { charges, is_flaky, .. } = &mut *ledger.lock().expect("no handler panics");
    record(charges, *is_flaky, key, body, status)
}

async fn webhook(ledger: Shared, key: IdempotencyKey, Json(body): Json<Value>) -> StatusCode {
    let Ledger { webhooks, is_flaky, .. } = &mut *ledger.lock().expect("no handler panics");
    record(webhooks, *is_flaky, key, body, StatusCode::OK)
}

fn record(
    entries: &mut BTreeMap<String, Entry>,
    is_flaky: bool,
    IdempotencyKey(key): IdempotencyKey,
    body: Value,
    status: StatusCode,
) -> StatusCode {
    let count = entries.len();
    let received_at = unix_millis(SystemTime::now());
    let entry = entries.entry(key).or_insert_with(|| Entry {
        body: body.clone(),
        status: status.as_u16(),
        received_at,
        attempts: 0,
    });
    entry.attempts += 1;

    if entry.body != body {
        StatusCode::UNPROCESSABLE_ENTITY
    } else if is_flaky && entry.attempts == 1 && count.is_multiple_of(3) {
        // The hard case for a caller: the request took effect, but the answer says otherwise.
        StatusCode::INTERNAL_SERVER_ERROR
    } else {
        status
    }
}

/// Serves the mock on a free port of this machine, and returns its URL.
pub(crate) fn spawn() -> std::io::Result<String> {
    let socket = tokio::net::TcpSocket::new_v4()?;
    socket.bind(([127, 0, 0, 1], 0).into())?;
    let url = format!("http://{}/", socket.local_addr()?);
    tokio::spawn(axum::serve(socket.listen(128)?, routes(false)).into_future());
    Ok(url)
}
