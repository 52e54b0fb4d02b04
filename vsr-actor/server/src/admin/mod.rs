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
    auth::{Change, Operator, Record},
    group::Group,
    http::{
        self, BACKUP_STORED, CONFIRMED_BACKUP, Caller, FINAL, IdleTimer, PROMETHEUS, ResponseBody,
        Site, TEXT, full_response, response,
    },
    live::{self, Live},
    machine::{App, BODY_BYTES_MAX, Route},
    members::{MemberChange, MembersError, Roster},
    settings::SecretFile,
    tls::Tls,
    versions::Versions,
};
use activation::{activate, parse_activation};
use backup_body::BackupBody;
use guard::{Guard, Rights};
use http_body_util::{BodyExt, Limited};
use hyper::{
    Method, Request, Response, StatusCode,
    body::Incoming,
    header::{ALLOW, HeaderValue},
};
use std::{env, future::pending, sync::Arc, time::Duration};
use tokio::{net::TcpListener, task::JoinSet, time::sleep};
use vsr_actor::observe::prometheus::Metrics;

const BINARY: HeaderValue = HeaderValue::from_static("application/octet-stream");
const JSON: HeaderValue = HeaderValue::from_static("application/json");

/// The paths that answer GET and HEAD. None changes anything.
const PAGES: [&str; 8] =
    ["/", "/live", "/metrics", "/members", "/backup", "/healthz", "/readyz", "/status"];
/// `dev` has only the first pages.
const PAGES_OF_DEV: usize = 5;
/// How long a POST request may take.
const WORK_SECONDS_MAX: u32 = 60;

const READ_ONLY: &str =
    "the token is read-only, and this is a change: use the one in --admin-token-file";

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
            reloads.spawn(file.clone().watch(self.guard.tokens()));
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
        let pages = &PAGES[..if self.state.is_some() { PAGES.len() } else { PAGES_OF_DEV }];
        let is_action = self.actions().any(|action| action == path);
        // hyper omits the body of a response to HEAD.
        let allowed = match (request.method(), pages.contains(&path), is_action) {
            (&Method::GET | &Method::HEAD, true, _) => return self.page(&request, caller).await,
            (&Method::POST, _, true) => return self.post(request, caller).await,
            (_, false, false) => {
                let pages = pages.join(", ");
                let actions = Vec::from_iter(self.actions()).join(", ");
                let reason = format!("not found: use one of {pages}, or POST to {actions}");
                return Err((StatusCode::NOT_FOUND, reason));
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

    /// Returns the paths that answer POST.
    fn actions(&self) -> impl Iterator<Item = &'static str> {
        let own = ["/members", if self.state.is_some() { BACKUP_STORED } else { "/do" }];
        own.into_iter().chain(self.app.routes.iter().map(|route| route.path))
    }

    fn route(&self, path: &str) -> Option<&Route> {
        self.app.routes.iter().find(|route| route.path == path)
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
            ("/backup", None) => {
                let replica = self.roster()?.replica;
                let body = BackupBody::make(&replica, &env::temp_dir(), caller.timer).await;
                response(StatusCode::OK, BINARY, body.map_err(unavailable)?)
            }
            _ => live::page(),
        })
    }

    /// Handles the guarded requests that have a body. Only these can change something.
    async fn post(
        &self,
        request: Request<Incoming>,
        caller: Caller,
    ) -> Result<Response<ResponseBody>, Refusal> {
        // A browser may open the connection long before it sends the request.
        caller.timer.renew();
        let (head, body) = request.into_parts();
        let head = Request::from_parts(head, ());
        let path = head.uri().path();
        let (rights, text) = self.admit(&head, body, &caller).await?;

        let change = self.change_in(path, &text);
        if change.is_some() && rights == Rights::Read {
            return Err((StatusCode::FORBIDDEN, READ_ONLY.into()));
        }

        let operator = Operator::new(head.uri().query(), caller.address, self.guard.credential());
        let record = Arc::new(Record::begin(operator, change));
        let response = tokio::select! {
            answer = self.act(path, record.clone(), text) => answer?,
            () = keep_open(&caller.timer) => {
                let reason = format!("no result after {WORK_SECONDS_MAX} seconds, so the outcome is unknown");
                return Err((StatusCode::GATEWAY_TIMEOUT, reason));
            }
        };

        if response.status().is_success() {
            record.succeed();
        }
        Ok(response)
    }

    /// Checks the sender of a request, and reads its body.
    async fn admit(
        &self,
        head: &Request<()>,
        body: Incoming,
        caller: &Caller,
    ) -> Result<(Rights, String), Refusal> {
        let rights = self.guard.check(head, caller).await;
        let route = self.route(head.uri().path()).filter(|_| rights.is_ok());
        let bytes_max = route.map_or(BODY_BYTES_MAX, |route| route.body_bytes_max);

        // The body is read before any refusal: closing a socket with unread data would reset it, and lose the answer.
        let body = Limited::new(body, bytes_max).collect().await;
        let rights = rights?;
        caller.admission.grant();

        let text = body.ok().and_then(|body| String::from_utf8(body.to_bytes().into()).ok());
        let text = text.ok_or_else(|| {
            let reason = format!("the body is longer than {} KiB, or not UTF-8", bytes_max >> 10);
            (StatusCode::BAD_REQUEST, reason)
        })?;
        Ok((rights, text))
    }

    /// Returns `None` if a request only reads. Any that is not known to do so counts as a change.
    fn change_in(&self, path: &str, body: &str) -> Option<Change> {
        let change = |subject, command| Some(Change { subject, command, has_actors: false });
        match (path, self.route(path).and_then(|route| route.change_in)) {
            (_, Some(change_in)) => change_in(body),
            // It completes a backup, and sets only a metric.
            (BACKUP_STORED, None) if self.route(path).is_none() => None,
            ("/members", None) => {
                let order: String = body.chars().take(100).collect();
                change("the members or the version", format!("members {order}"))
            }
            _ => change("the group", format!("POST {path}")),
        }
    }

    async fn act(
        &self,
        path: &str,
        record: Arc<Record>,
        text: String,
    ) -> Result<Response<ResponseBody>, Refusal> {
        if let ("/do", Some(Group::Dev(cluster))) = (path, self.live.group()) {
            return Ok(outcome(faults::inject(&cluster, text.trim()).await));
        }
        if let Some(route) = self.route(path) {
            let answer = (route.answer)(&self.app, &self.roster()?, record, text).await;
            return Ok(outcome(answer));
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
