//! A payment provider and a carrier for the demo and the tests. It keeps its ledger in memory, and shows it at `/`.

use axum::{
    Json, Router,
    extract::{Path, State},
    http::{HeaderMap, StatusCode},
    routing::{get, post},
};
use serde::{Deserialize, Serialize};
use std::{
    collections::BTreeMap,
    error::Error,
    net::SocketAddr,
    process::ExitCode,
    sync::{Arc, Mutex},
};
use vsr_server::{
    Program,
    process::{self, Level, StopSignal},
};

/// Larger charges are declined.
pub const CENTS_MAX: u64 = 100_000;

/// The cents of each request, by its order, its path and its idempotency key.
#[derive(Clone, Debug, Default, Serialize, Deserialize)]
pub struct Ledger(pub BTreeMap<String, BTreeMap<String, BTreeMap<String, u64>>>);

#[derive(Deserialize)]
struct Body {
    order: String,
    cents: u64,
}

type Shared = State<Arc<Mutex<Ledger>>>;

async fn receive(
    ledger: Shared,
    Path(path): Path<String>,
    headers: HeaderMap,
    Json(body): Json<Body>,
) -> StatusCode {
    let Some(key) = headers.get("Idempotency-Key").and_then(|key| key.to_str().ok()) else {
        return StatusCode::BAD_REQUEST;
    };
    if path == "charges" && body.cents > CENTS_MAX {
        return StatusCode::PAYMENT_REQUIRED;
    }
    let Ledger(orders) = &mut *ledger.lock().expect("no handler panics");
    let is_flaky = path == "charges" && orders.len() % 3 == 0;
    let is_new = orders
        .entry(body.order)
        .or_default()
        .entry(path)
        .or_default()
        .insert(key.into(), body.cents)
        .is_none();
    // The hard case for a caller: the request took effect, but the answer says otherwise.
    if is_new && is_flaky { StatusCode::INTERNAL_SERVER_ERROR } else { StatusCode::OK }
}

/// Serves the mock in a task, and returns its URL.
pub fn spawn(address: SocketAddr) -> Result<String, Box<dyn Error + Send + Sync>> {
    let listener = std::net::TcpListener::bind(address)
        .map_err(|error| format!("cannot listen on {address}: {error}"))?;
    listener.set_nonblocking(true)?;
    let url = format!("http://{}", listener.local_addr()?);
    let routes = Router::new()
        .route("/{path}", post(receive))
        .route("/", get(async |ledger: Shared| Json(ledger.lock().expect("no handler panics").clone())));
    tokio::spawn(
        axum::serve(tokio::net::TcpListener::from_std(listener)?, routes.with_state(Arc::default()))
            .into_future(),
    );
    Ok(url)
}

/// Only `dev` may use the mock without being told to.
pub(crate) fn spawn_for_dev(program: &Program) -> Result<String, Box<dyn Error + Send + Sync>> {
    if !program.is_dev() {
        return Err("--provider-url is missing: `orders mock` prints one for a trial".into());
    }
    spawn(([127, 0, 0, 1], 0).into())
}

/// Runs a mock payment provider and carrier. It declines charges above 1000.00.
#[derive(clap::Args)]
pub(crate) struct Mock {
    /// The address to listen on.
    #[arg(long, value_name = "ADDRESS", default_value = "127.0.0.1:3200")]
    listen: SocketAddr,
}

pub(crate) fn command(program: &Program, Mock { listen }: Mock) -> ExitCode {
    process::run(program, Level::WARN, async {
        let mut stop = StopSignal::new()?;
        println!("Use --provider-url {}", spawn(listen).map_err(|error| error.to_string())?);
        Ok(stop.received().await?)
    })
}
