//! The admin port: HTTP for operators, health probes and Prometheus.

mod activation;
mod backup_body;
mod faults;
mod guard;
mod state;

pub(crate) use activation::await_activation;
pub(crate) use state::{Phase, ProcessState, refusals};

use crate::{
    Options,
    auth::Operator,
    group::Group,
    http::{
        self, BACKUP_STORED, CONFIRMED_BACKUP, Caller, FINAL, IdleTimer, PROMETHEUS, ResponseBody,
        Site, TEXT, full_response, response,
    },
    live::{self, Live},
    machine::App,
    members::{MemberChange, MembersError, Roster},
    settings::SecretFile,
    tls::Tls,
    versions::Versions,
};
use activation::{activate, parse_activation};
use guard::Guard;
use http_body_util::{BodyExt, Limited};
use hyper::{
    Method, Request, Response, StatusCode,
    body::Incoming,
    header::{ALLOW, HeaderValue},
};
use std::{future::pending, sync::Arc, time::Duration};
use tokio::{net::TcpListener, task::JoinSet, time::sleep};
use vsr_actor::observe::prometheus::Metrics;

const BINARY: HeaderValue = HeaderValue::from_static("application/octet-stream");
const JSON: HeaderValue = HeaderValue::from_static("application/json");

/// The paths that answer GET and HEAD. `dev` has only the first four.
const PAGES: [&str; 8] =
    ["/", "/live", "/metrics", "/members", "/healthz", "/readyz", "/status", "/backup"];
/// The maximum size of the body of a POST request.
const BODY_BYTES_MAX: usize = 64 << 10;
/// How long a POST request may take.
const WORK_SECONDS_MAX: u32 = 60;

/// Returns whether a path belongs to the admin port itself.
pub(crate) fn is_built_in(path: &str) -> bool {
    PAGES.contains(&path) || path == "/do"
}

/// The state from which requests are answered.
#[derive(Debug)]
pub(crate) struct Admin {
    app: Arc<App>,
    /// `None` in `dev`, where no single replica stands for the process.
    state: Option<Arc<ProcessState>>,
    live: Live,
    /// `None` if the host application exports the metrics of this process.
    metrics: Option<Metrics>,
    guard: Guard,
    tls: Option<Tls>,
    secret_files: Vec<SecretFile>,
}

type Refusal = (StatusCode, String);

/// The body of a POST request to `/members`.
enum Order {
    Change(MemberChange),
    Activate(u32),
}

impl Admin {
    pub(crate) fn new(
        app: Arc<App>,
        options: &Options,
        state: Arc<ProcessState>,
        live: Live,
        metrics: Option<Metrics>,
    ) -> Self {
        let (guard, tls) = (Guard::new(&app.program, options), options.tls.clone());
        Self {
            app,
            state: Some(state),
            live,
            metrics,
            guard,
            tls,
            secret_files: options.secret_files.clone(),
        }
    }

    pub(crate) fn of_dev(app: Arc<App>, live: Live, metrics: Option<Metrics>) -> Self {
        Self {
            app,
            state: None,
            live,
            metrics,
            guard: Guard::default(),
            tls: None,
            secret_files: Vec::new(),
        }
    }

    /// Serves the admin port until dropped.
    pub(crate) async fn serve(self, listener: TcpListener) {
        self.serve_until(listener, pending()).await;
    }

    /// Serves the admin port until `stop` completes, and closes all connections.
    pub(crate) async fn serve_until(self, listener: TcpListener, stop: impl Future<Output = ()>) {
        let mut reloads = JoinSet::new();
        for file in &self.secret_files {
            reloads.spawn(file.clone().watch(self.guard.token()));
        }

        let tls = self.tls.clone();
        let admin = Arc::new(self);
        let site = Site::new(move |request, caller| {
            let admin = admin.clone();
            async move {
                let answer = admin.answer(request, caller).await;
                answer.unwrap_or_else(|(status, reason)| full_response(status, TEXT, reason + "\n"))
            }
        });
        http::serve(listener, tls, site, stop).await;
    }

    async fn answer(
        &self,
        request: Request<Incoming>,
        caller: Caller,
    ) -> Result<Response<ResponseBody>, Refusal> {
        let path = request.uri().path();
        let pages = &PAGES[..if self.state.is_some() { PAGES.len() } else { 4 }];
        let is_route = self.app.routes.iter().any(|(route, _)| *route == path);
        let is_action = is_route
            || path == "/members"
            || path == if self.state.is_some() { BACKUP_STORED } else { "/do" };
        // hyper omits the body of a response to HEAD.
        let allowed = match (request.method(), pages.contains(&path), is_action) {
            (&Method::GET | &Method::HEAD, true, _) => return self.page(&request, caller).await,
            (&Method::POST, _, true) => return self.post(request, caller).await,
            (_, false, false) => {
                return Err((
                    StatusCode::NOT_FOUND,
                    format!("not found: use one of {}", pages.join(", ")),
                ));
            }
            (_, true, true) => "GET, HEAD, POST",
            (_, true, false) => "GET, HEAD",
            (_, false, true) => "POST",
        };
        let text = format!("this path allows only {allowed}\n");
        let mut response = full_response(StatusCode::METHOD_NOT_ALLOWED, TEXT, text);
        response.headers_mut().insert(ALLOW, HeaderValue::from_static(allowed));
        Ok(response)
    }

    async fn page(
        &self,
        request: &Request<Incoming>,
        caller: Caller,
    ) -> Result<Response<ResponseBody>, Refusal> {
        if request.uri().path() == "/backup" && request.method() != Method::HEAD {
            self.guard.check(request, &caller).await?;
        }
        caller.admission.grant();

        let unavailable = |reason| (StatusCode::SERVICE_UNAVAILABLE, reason);
        let ok = |kind, text: String| full_response(StatusCode::OK, kind, text);
        Ok(match (request.uri().path(), &self.state) {
            ("/live", _) => self.live.feed(request, caller),
            ("/members", _) => ok(TEXT, self.members_table().await?),
            ("/metrics", _) => match &self.metrics {
                Some(metrics) => ok(PROMETHEUS, metrics.render()),
                None => {
                    return Err((
                        StatusCode::NOT_FOUND,
                        "metrics are not exported on this port".into(),
                    ));
                }
            },
            ("/healthz", Some(state)) => {
                state.gateway_health().await.map_err(unavailable)?;
                state.health().map(|()| ok(TEXT, "ok\n".into())).map_err(unavailable)?
            }
            ("/readyz", Some(state)) => {
                state.readiness().await.map(|()| ok(TEXT, "ok\n".into())).map_err(unavailable)?
            }
            ("/status", Some(state)) => ok(JSON, format!("{:#}\n", state.report().await)),
            // A HEAD request must not cost a copy of the state.
            ("/backup", _) if request.method() == Method::HEAD => ok(BINARY, String::new()),
            ("/backup", Some(state)) => {
                let mut body = state.copy(caller.timer).await.map_err(unavailable)?;
                body.counts_for = (request.uri() != CONFIRMED_BACKUP).then_some(state.id);
                response(StatusCode::OK, BINARY, body)
            }
            _ => live::page(),
        })
    }

    /// Handles the requests that change something.
    async fn post(
        &self,
        request: Request<Incoming>,
        caller: Caller,
    ) -> Result<Response<ResponseBody>, Refusal> {
        // A browser may open the connection long before it sends the request.
        caller.timer.renew();
        let (head, body) = request.into_parts();
        let head = Request::from_parts(head, ());
        // The body is read first: closing a socket with unread data would reset it, and lose a refusal.
        let body = Limited::new(body, BODY_BYTES_MAX).collect().await;
        self.guard.check(&head, &caller).await?;
        caller.admission.grant();

        let Some(text) = body.ok().and_then(|body| String::from_utf8(body.to_bytes().into()).ok())
        else {
            return Err((
                StatusCode::BAD_REQUEST,
                "the body is longer than 64 KiB, or not UTF-8".into(),
            ));
        };

        let operator = Operator::new(head.uri().query(), caller.address, self.guard.credential());
        tokio::select! {
            answer = self.act(head.uri().path(), operator, text) => answer,
            () = keep_open(&caller.timer) => {
                let reason = format!("no result after {WORK_SECONDS_MAX} seconds, so the outcome is unknown");
                Err((StatusCode::GATEWAY_TIMEOUT, reason))
            }
        }
    }

    async fn act(
        &self,
        path: &str,
        operator: Operator,
        text: String,
    ) -> Result<Response<ResponseBody>, Refusal> {
        if let ("/do", Some(Group::Dev(cluster))) = (path, self.live.group()) {
            return Ok(outcome(faults::inject(&cluster, text.trim()).await));
        }
        if let Some((_, route)) = self.app.routes.iter().find(|(route, _)| *route == path) {
            return Ok(outcome(route(&self.app, &self.roster()?.replica, operator, text).await));
        }
        if let (BACKUP_STORED, Some(state)) = (path, &self.state) {
            backup_body::note_backup(state.id);
            return Ok(outcome(Ok(String::new())));
        }

        let order = match parse_activation(&text) {
            Some(version) => version.map(Order::Activate),
            None => text.parse().map(Order::Change),
        };
        let order = order.map_err(|reason| (StatusCode::BAD_REQUEST, reason))?;
        let roster = self.roster_of_member()?;
        let answer = match order {
            Order::Change(change) => roster.command(change).await,
            Order::Activate(version) => activate(&roster, version).await,
        };
        let status = roster.replica.status();
        // A primary that is not ready may be cut off, and another replica may have succeeded it.
        let is_final = matches!(answer, Err(MembersError::Refused(_)))
            && status.protocol.is_primary
            && status.is_ready();
        let mut response = outcome(answer.map_err(|error| error.to_string()));
        if is_final {
            response.headers_mut().insert(FINAL, HeaderValue::from_static("true"));
        }
        Ok(response)
    }

    async fn members_table(&self) -> Result<String, Refusal> {
        let roster = self.roster_of_member()?;
        Ok(roster.report().await.table(&Versions::of(&roster.replica), &self.app.program))
    }

    fn roster_of_member(&self) -> Result<Roster, Refusal> {
        let roster = self.roster()?;
        if roster.replica.members().now.members.is_empty() {
            let reason =
                "this replica has no group yet: use another replica, or see /readyz for the reason";
            return Err((StatusCode::SERVICE_UNAVAILABLE, reason.into()));
        }
        Ok(roster)
    }

    fn roster(&self) -> Result<Roster, Refusal> {
        let reason = "no replica runs here at the moment: retry, or use another replica";
        let roster = self.live.group().and_then(|group| group.roster());
        roster.ok_or_else(|| (StatusCode::SERVICE_UNAVAILABLE, reason.into()))
    }
}

fn outcome(answer: Result<String, String>) -> Response<ResponseBody> {
    match answer {
        Ok(text) => full_response(StatusCode::OK, TEXT, text),
        Err(reason) => full_response(StatusCode::CONFLICT, TEXT, reason),
    }
}

/// Keeps a connection from timing out, and returns when its request has taken too long.
async fn keep_open(timer: &IdleTimer) {
    for _ in 0..WORK_SECONDS_MAX {
        sleep(Duration::from_secs(1)).await;
        timer.renew();
    }
}
