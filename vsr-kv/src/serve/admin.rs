//! The admin port: read-only HTTP for operators, health probes and Prometheus.

use super::{Options, state::ProcessState};
use crate::{
    http::{
        self, Caller, PROMETHEUS, ResponseBody, Site, TEXT, full_response, is_called_by_address,
        looks_proxied, response,
    },
    live::{self, Live},
    server::{AuthThrottle, Password},
    tls::Tls,
};
use hyper::{
    Method, Request, Response, StatusCode,
    body::Incoming,
    header::{ALLOW, AUTHORIZATION, HeaderValue},
};
use std::{future::pending, net::IpAddr, sync::Arc};
use tokio::{net::TcpListener, time::sleep_until};
use vsr_actor::observe::prometheus::Metrics;

const BINARY: HeaderValue = HeaderValue::from_static("application/octet-stream");
const JSON: HeaderValue = HeaderValue::from_static("application/json");

/// The state from which requests are answered.
#[derive(Clone, Debug)]
pub(super) struct Admin {
    pub(super) state: Arc<ProcessState>,
    pub(super) live: Live,
    /// `None` if the host application exports the metrics of this process.
    pub(super) metrics: Option<Metrics>,
    /// The credential required for `/backup`.
    key: Option<Credential>,
    tls: Option<Tls>,
    auth_throttle: Arc<AuthThrottle>,
}

/// The secret that requests for data must present.
#[derive(Clone, Debug)]
enum Credential {
    /// A token for this port.
    Token(Password),
    /// The client password of the Redis port.
    Password(Password),
}

impl Admin {
    pub(super) fn new(
        options: &Options,
        state: Arc<ProcessState>,
        live: Live,
        metrics: Option<Metrics>,
    ) -> Self {
        let token = options.admin_token.clone().map(Credential::Token);
        let key = token.or_else(|| options.settings.requirepass.clone().map(Credential::Password));
        Self { state, live, metrics, key, tls: options.access.tls.clone(), auth_throttle: Arc::default() }
    }
}

/// Serves the admin port until dropped.
pub(super) async fn serve(listener: TcpListener, admin: Admin) {
    let tls = admin.tls.clone();
    let site = Site::new(move |request, caller| {
        let admin = admin.clone();
        async move { admin.answer(&request, caller).await }
    });
    http::serve(listener, tls, site, pending()).await;
}

impl Admin {
    async fn answer(&self, request: &Request<Incoming>, caller: Caller) -> Response<ResponseBody> {
        // hyper omits the body of a response to HEAD.
        let is_read = matches!(*request.method(), Method::GET | Method::HEAD);
        match request.uri().path() {
            "/" | "/live" | "/healthz" | "/readyz" | "/status" | "/metrics" | "/backup" if !is_read => {
                let text = "only GET and HEAD are allowed\n";
                let mut response = full_response(StatusCode::METHOD_NOT_ALLOWED, TEXT, text);
                response.headers_mut().insert(ALLOW, HeaderValue::from_static("GET, HEAD"));
                response
            }
            "/" => live::page(),
            "/live" => self.live.feed(request, caller),
            "/healthz" => verdict(self.state.health()),
            "/readyz" => verdict(self.state.readiness().await),
            "/status" => full_response(StatusCode::OK, JSON, format!("{:#}\n", self.state.report().await)),
            "/metrics" => match &self.metrics {
                Some(metrics) => full_response(StatusCode::OK, PROMETHEUS, metrics.render()),
                None => full_response(StatusCode::NOT_FOUND, TEXT, "metrics are not exported on this port\n"),
            },
            // A HEAD request must not cost a copy of the state.
            "/backup" if *request.method() == Method::HEAD => full_response(StatusCode::OK, BINARY, ""),
            "/backup" => self.backup(request, caller).await,
            _ => full_response(
                StatusCode::NOT_FOUND,
                TEXT,
                "not found: use /, /live, /healthz, /readyz, /status, /metrics or /backup\n",
            ),
        }
    }

    async fn check(&self, guess: Option<&[u8]>, from: IpAddr) -> Result<(), Response<ResponseBody>> {
        let (real, text) = match &self.key {
            None => return Ok(()),
            Some(Credential::Token(token)) => {
                (token, "a token is needed: set VSR_ADMIN_TOKEN to the contents of --admin-token-file\n")
            }
            Some(Credential::Password(password)) => {
                (password, "a password is needed: set REDISCLI_AUTH to the client password (--requirepass)\n")
            }
        };
        let Some(guess) = guess else { return Err(full_response(StatusCode::UNAUTHORIZED, TEXT, text)) };
        let is_right = real.is(guess);
        let Ok(turn) = self.auth_throttle.attempt(from, b"", guess, is_right) else {
            let text = "too many wrong passwords or tokens came from this address: try again later\n";
            return Err(full_response(StatusCode::TOO_MANY_REQUESTS, TEXT, text));
        };
        sleep_until(turn).await;
        if is_right { Ok(()) } else { Err(full_response(StatusCode::UNAUTHORIZED, TEXT, text)) }
    }

    /// Returns why a request for data is refused because of where it comes from.
    fn check_origin(&self, request: &Request<Incoming>, caller: &Caller) -> Result<(), &'static str> {
        let is_local = match (&self.tls, &self.key) {
            (Some(_), Some(Credential::Token(_))) => return Ok(()),
            // The certificate rules out DNS rebinding, and forces clients to use the name in it.
            (Some(_), _) => caller.address.is_loopback() || caller.is_at_own_address,
            (None, _) => caller.address.is_loopback() && is_called_by_address(request.headers()),
        };
        if looks_proxied(request) {
            return Err(
                "this request seems to come through a proxy (HTTP/1.0, or a header such as X-Forwarded-For)",
            );
        }
        if is_local { Ok(()) } else { Err("backups are served to this machine only") }
    }

    /// Serves `/backup`. It is the only route that exposes data, so it alone is restricted.
    async fn backup(&self, request: &Request<Incoming>, caller: Caller) -> Response<ResponseBody> {
        if let Err(why) = self.check_origin(request, &caller) {
            let text = format!(
                "{why}: run `vsr-kv backup` on the replica's machine, or start the replica with TLS and --admin-token-file\n"
            );
            return full_response(StatusCode::FORBIDDEN, TEXT, text);
        }
        let guess =
            request.headers().get(AUTHORIZATION).and_then(|value| value.as_bytes().strip_prefix(b"Bearer "));
        if let Err(refusal) = self.check(guess, caller.address).await {
            return refusal;
        }
        match self.state.copy(caller.timer).await {
            Ok(copy) => response(StatusCode::OK, BINARY, copy),
            Err(reason) => full_response(StatusCode::SERVICE_UNAVAILABLE, TEXT, format!("{reason}\n")),
        }
    }
}

fn verdict(verdict: Result<(), String>) -> Response<ResponseBody> {
    match verdict {
        Ok(()) => full_response(StatusCode::OK, TEXT, "ok\n"),
        Err(reason) => full_response(StatusCode::SERVICE_UNAVAILABLE, TEXT, format!("{reason}\n")),
    }
}
