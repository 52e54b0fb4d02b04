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
    time::SystemTime,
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

#[derive(Default)]
struct Books {
    ledger: Ledger,
    last_requests: BTreeMap<String, SystemTime>,
    /// The path at which each idempotency key was first used.
    paths: BTreeMap<String, String>,
}

type Shared = State<Arc<Mutex<Books>>>;

async fn receive(
    books: Shared,
    Path(path): Path<String>,
    headers: HeaderMap,
    Json(body): Json<Body>,
) -> StatusCode {
    let Some(key) = headers.get("Idempotency-Key").and_then(|key| key.to_str().ok()) else {
        return StatusCode::BAD_REQUEST;
    };
    let Books { ledger: Ledger(orders), last_requests, paths } =
        &mut *books.lock().expect("no handler panics");

    // Like Stripe, it binds a key to its first endpoint.
    if *paths.entry(key.into()).or_insert_with(|| path.clone()) != path {
        return StatusCode::BAD_REQUEST;
    }
    if path == "charges" && body.cents > CENTS_MAX {
        return StatusCode::PAYMENT_REQUIRED;
    }

    last_requests.insert(body.order.clone(), SystemTime::now());

    let is_flaky = path == "charges" && orders.len() % 3 == 0;
    let requests = orders.entry(body.order).or_default().entry(path).or_default();
    let is_new = requests.insert(key.into(), body.cents).is_none();

    // The hard case for a caller: the request took effect, but the answer says otherwise.
    if is_new && is_flaky { StatusCode::INTERNAL_SERVER_ERROR } else { StatusCode::OK }
}

async fn show(books: Shared) -> Json<Ledger> {
    Json(books.lock().expect("no handler panics").ledger.clone())
}

/// Lists the orders that have had a request since a time, one in each line, as a provider's export would.
async fn orders_since(books: Shared, Path(time): Path<String>) -> Result<String, StatusCode> {
    let since = humantime::parse_rfc3339(&time).map_err(|_| StatusCode::BAD_REQUEST)?;
    let books = books.lock().expect("no handler panics");
    let recent = books.last_requests.iter().filter(|(_, last)| **last >= since);
    Ok(recent.flat_map(|(order, _)| [order, "\n"]).collect())
}

/// Returns a mock with an empty ledger.
pub fn routes() -> Router {
    Router::new()
        .route("/{path}", post(receive))
        .route("/", get(show))
        .route("/orders-since/{time}", get(orders_since))
        .with_state(Arc::default())
}

/// Serves the mock in a task, and returns its URL.
pub fn spawn(address: SocketAddr) -> Result<String, Box<dyn Error + Send + Sync>> {
    let listener = bind(address).map_err(|error| format!("cannot listen on {address}: {error}"))?;
    let url = format!("http://{}", listener.local_addr()?);

    tokio::spawn(axum::serve(listener, routes()).into_future());
    Ok(url)
}

/// Binds without an await, because the function that makes the effects is synchronous.
fn bind(address: SocketAddr) -> std::io::Result<tokio::net::TcpListener> {
    let listener = std::net::TcpListener::bind(address)?;
    listener.set_nonblocking(true)?;
    tokio::net::TcpListener::from_std(listener)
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
        let url = spawn(listen).map_err(|error| error.to_string())?;
        println!("Use --provider-url {url}");

        Ok(stop.received().await?)
    })
}
