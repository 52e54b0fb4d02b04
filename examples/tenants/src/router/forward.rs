//! Passes one request on, and never repeats it or tries another group.

use crate::{
    followed::Followed,
    table::{Group, Table},
    values::tenant_of,
};
use axum::{
    body::{Body, to_bytes},
    extract::{Request, State},
    http::{HeaderMap, StatusCode, Uri},
    response::Response,
};
use hyper_rustls::{HttpsConnector, HttpsConnectorBuilder};
use hyper_util::{
    client::legacy::{Client, connect::HttpConnector},
    rt::{TokioExecutor, TokioTimer},
};
use std::{
    collections::HashMap,
    error::Error,
    sync::{Arc, Mutex},
    time::Duration,
};
use tokio::{sync::Semaphore, time::timeout};
use tokio_rustls::rustls::ClientConfig;
use vsr_actor::ErrorChain;
use vsr_server::prelude::Problem;

/// For each group and kind of request, so that one that hangs cannot take all of the router's connections.
const IN_FLIGHT_MAX: usize = 256;

const BODY_BYTES_MAX: usize = 64 << 10;
const BODY_TIMEOUT: Duration = Duration::from_secs(10);
const CONNECT_TIMEOUT: Duration = Duration::from_secs(2);

/// A gateway answers a long poll within 55 s, and closes an idle connection after 75 s.
const GATEWAY_TIMEOUT: Duration = Duration::from_secs(70);

/// A gateway without tokens needs `origin` to refuse the pages of other sites.
const REQUEST_HEADERS: &[&str] =
    &["authorization", "content-type", "idempotency-key", "origin", "traceparent"];
const RESPONSE_HEADERS: &[&str] =
    &["allow", "content-type", "position", "retry-after", "www-authenticate"];

pub(super) struct Forwarder {
    table: Followed<Table>,
    client: Client<HttpsConnector<HttpConnector>, Body>,
    /// By the name of the group. They outlive each table, because requests in flight hold them.
    permits: Mutex<HashMap<String, Arc<Permits>>>,
}

struct Permits {
    calls: Semaphore,
    /// A wait for a transfer lasts while the payee's group is down, which must not stop the payer's group.
    waits: Semaphore,
}

impl Permits {
    fn new() -> Self {
        Self { calls: Semaphore::new(IN_FLIGHT_MAX), waits: Semaphore::new(IN_FLIGHT_MAX) }
    }

    fn for_request(&self, uri: &Uri) -> &Semaphore {
        let has_wait = parameters(uri).any(|(name, _value)| name == "wait");
        if has_wait || uri.path().ends_with("/result") { &self.waits } else { &self.calls }
    }
}

fn parameters(uri: &Uri) -> form_urlencoded::Parse<'_> {
    form_urlencoded::parse(uri.query().unwrap_or_default().as_bytes())
}

pub(super) async fn forward(
    State(forwarder): State<Arc<Forwarder>>,
    request: Request,
) -> Result<Response, Problem> {
    let table = forwarder.table.current();
    let group = group_for(&table, request.uri())?;
    let request = addressed_to(group, request).await?;

    let busy = |_full| unavailable("too many requests wait for the tenant's group");
    let permits = forwarder.permits_of(group);
    let _permit = permits.for_request(request.uri()).try_acquire().map_err(busy)?;

    let response = timeout(GATEWAY_TIMEOUT, forwarder.exchange(group, request)).await;
    response.map_err(|elapsed| outcome_unknown(group, &elapsed))?
}

impl Forwarder {
    pub(super) fn new(table: Followed<Table>, tls: ClientConfig) -> Self {
        let mut tcp = HttpConnector::new();
        tcp.enforce_http(false);
        tcp.set_nodelay(true);
        tcp.set_connect_timeout(Some(CONNECT_TIMEOUT));

        let connector = HttpsConnectorBuilder::new().with_tls_config(tls).https_or_http();
        let client = Client::builder(TokioExecutor::new())
            .pool_timer(TokioTimer::new())
            .pool_idle_timeout(GATEWAY_TIMEOUT)
            .build(connector.enable_http1().wrap_connector(tcp));

        Self { table, client, permits: Mutex::default() }
    }

    fn permits_of(&self, group: &Group) -> Arc<Permits> {
        let mut permits = self.permits.lock().expect("nothing panics with this lock");
        permits.entry(group.name.clone()).or_insert_with(|| Arc::new(Permits::new())).clone()
    }

    async fn exchange(&self, group: &Group, request: Request) -> Result<Response, Problem> {
        let (head, body) = match self.client.request(request).await {
            Ok(response) => response.into_parts(),
            Err(error) if error.is_connect() => {
                tracing::warn!("cannot reach the group {}: {}", group.name, ErrorChain(&error));
                return Err(unavailable("the tenant's group cannot be reached"));
            }
            Err(error) => return Err(outcome_unknown(group, &error)),
        };

        let body = to_bytes(Body::new(body), BODY_BYTES_MAX).await;
        let body = body.map_err(|error| outcome_unknown(group, &error))?;

        let mut response = Response::new(Body::from(body));
        *response.status_mut() = head.status;
        *response.headers_mut() = only(RESPONSE_HEADERS, &head.headers);
        Ok(response)
    }
}

/// Decodes the key as the gateway does, so that both see the same tenant.
fn group_for<'a>(table: &'a Table, uri: &Uri) -> Result<&'a Group, Problem> {
    let keys: Vec<_> = parameters(uri).filter(|(name, _value)| name == "key").collect();
    let [(_name, key)] = keys.as_slice() else {
        return Err(bad_request("give the URL exactly one key, as in ?key=TENANT/NAME"));
    };

    table.group_of(tenant_of(key)).ok_or_else(|| {
        let message = "the key's tenant is not in the router's table: check its name, or add it";
        Problem::new(StatusCode::NOT_FOUND, "unknown-tenant", message)
    })
}

/// The host comes from the table alone. The path, the query and the headers keep their bytes.
async fn addressed_to(group: &Group, request: Request) -> Result<Request, Problem> {
    let (head, body) = request.into_parts();
    let Ok(Ok(body)) = timeout(BODY_TIMEOUT, to_bytes(body, BODY_BYTES_MAX)).await else {
        let limits = format!("at most {BODY_BYTES_MAX} bytes, within {BODY_TIMEOUT:?}");
        return Err(bad_request(&format!("the body is too large or incomplete: send {limits}")));
    };

    let mut url = Uri::try_from(&group.gateway).expect("the table has checked it").into_parts();
    url.path_and_query = head.uri.path_and_query().cloned();

    let mut request = Request::new(Body::from(body));
    *request.method_mut() = head.method;
    *request.uri_mut() = Uri::from_parts(url).expect("a request with a key has a path");
    *request.headers_mut() = only(REQUEST_HEADERS, &head.headers);
    Ok(request)
}

fn only(names: &[&str], headers: &HeaderMap) -> HeaderMap {
    let kept = headers.iter().filter(|(name, _value)| names.contains(&name.as_str()));
    kept.map(|(name, value)| (name.clone(), value.clone())).collect()
}

fn bad_request(message: &str) -> Problem {
    Problem::new(StatusCode::BAD_REQUEST, "bad-request", message)
}

fn unavailable(reason: &str) -> Problem {
    let message = format!("{reason}, so this request was not sent: retry with the same keys");
    Problem::new(StatusCode::SERVICE_UNAVAILABLE, "unavailable", message)
}

fn outcome_unknown(group: &Group, error: &(dyn Error + 'static)) -> Problem {
    tracing::warn!("the group {} has not answered: {}", group.name, ErrorChain(error));

    let message = "the tenant's group may have handled this request: retry with the same keys";
    Problem::new(StatusCode::SERVICE_UNAVAILABLE, "outcome-unknown", message)
}
