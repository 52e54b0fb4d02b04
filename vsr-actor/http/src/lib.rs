//! An HTTP and JSON API for [durable actors](vsr_actor::actors) and workflows, with an OpenAPI document.
//!
//! You write two things: a [`Gateway`] that lists the routes, and a function that authorizes each request. That
//! function receives an [`Access`], and returns the caller's name or a [`Problem`].
//!
//! Only the routes that you list exist, so a caller cannot send an internal message. Their bodies and answers derive
//! [`JsonSchema`](schemars::JsonSchema).
//!
//! ```no_run
//! use vsr_actor::actors::{ActorSystem, doc_example::{Account, Message}};
//! use vsr_gateway::{Access, Gateway, Problem};
//!
//! # async fn user_of(_token: &str) -> Option<String> { None }
//! /// Each user may reach only the account with that name.
//! async fn authorize(access: Access) -> Result<String, Problem> {
//!     let user = user_of(access.bearer_token()?).await.ok_or(Problem::unauthenticated("log in first"))?;
//!     access.key.filter(|key| *key == user).ok_or(Problem::forbidden("this is not your account"))
//! }
//!
//! fn app(system: ActorSystem) -> axum::Router {
//!     // POST /api/account/deposit?key=ada
//!     let gateway = Gateway::new("bank").strict().call::<Account, _>("deposit", Message::Deposit);
//!     axum::Router::new().nest("/api", gateway.router(system, authorize))
//! }
//! ```
//!
//! # Where to go
//!
//! | To | See |
//! |---|---|
//! | call an actor's method | [`Gateway::invoke`], or [`Gateway::try_invoke`] if it returns a `Result` |
//! | read an actor, or a page of an index | [`Gateway::query`], [`Gateway::find`] |
//! | stream events | [`Gateway::events`] |
//! | start, signal, cancel and await a workflow | [`Gateway::workflow`] |
//! | update a running workflow | [`Gateway::update`] |
//! | require idempotency keys, so that retries are safe | [`Gateway::strict`] |
//! | serve the routes in an axum application | [`Gateway::router`] |
//!
//! The router bounds the size and the time of a body. Connections are up to your server, or to `vsr-server`, whose
//! feature `gateway` adds tokens, TLS and CORS.
#![deny(missing_docs)]

mod access;
mod body_schema;
mod budget;
mod calls;
mod events;
mod finite;
mod openapi;
mod parameters;
mod problem;
mod reads;
mod request;
mod response;
mod route;
mod shared;
mod shutdown;
mod span;
mod steering;
mod upload;
mod workflows;

pub use access::{Access, Caller};
pub use problem::Problem;
pub use shutdown::Shutdown;

use access::Authorize;
use axum::{
    Router,
    body::Bytes,
    extract::Request,
    http::{HeaderName, StatusCode, header::CONTENT_TYPE},
    response::{IntoResponse, Response},
    routing::{MethodFilter, get, on},
};
use budget::Budget;
use response::close_if_unread;
use route::Route;
use shared::{Reason, Shared};
use std::{fmt, sync::Arc};
use vsr_actor::actors::ActorSystem;

/// Six times the default limit of a message, because JSON takes that much for an escaped byte.
const BODY_BYTES_MAX: usize = 384 << 10;

const IN_FLIGHT_BYTES_MAX: usize = 32 << 20;

/// The header of a response that names the fields of the request's body which were ignored, percent-encoded.
pub const IGNORED_FIELDS: HeaderName = HeaderName::from_static("ignored-fields");

/// The header of a response in which a `null` stands for NaN or an infinity.
pub const NULL_NUMBERS: HeaderName = HeaderName::from_static("null-numbers");

/// The header of the answer to a query. A stream that starts after this position has all later events.
pub const POSITION: HeaderName = HeaderName::from_static("position");

/// Marks a request whose connection its server cannot spare for a stream or a long poll.
#[doc(hidden)]
#[derive(Clone, Copy, Debug)]
pub struct Brief;

/// A list of routes. Each has the path `/TYPE/NAME`, and takes the actor's key as `?key=`.
///
/// # Requests
///
/// - The actor key or workflow key has 1 to 1024 bytes of any text. Percent-encode it, because a
///   plain `+` stands for a space.
/// - A method without parameters needs no body.
/// - JavaScript rounds numbers above 2^53, so use strings for large ids.
/// - A `traceparent` header continues a trace.
///
/// # Idempotency keys
///
/// A request with the header `Idempotency-Key` is handled once, and a repeat gets the first
/// response. The header has 1 to 255 ASCII characters, and belongs to one actor or workflow.
///
/// - A workflow has separate idempotency keys for its start, its signals, its updates and its
///   cancellation, so one value can serve for one of each.
/// - The gateway compares the decoded messages, so `{"cents":50}` and `{ "cents": 50 }` are the
///   same request. The same value with another message gets status 422.
/// - Callers with different [names](Caller) never share idempotency keys or replies.
///
/// # Responses
///
/// The gateway's own errors have a [`Problem`] as their body, and `docs/reference/gateway.md` lists their
/// statuses. The metric `vsr_gateway_requests_total` counts requests by route and status.
///
/// In HTTP/1, an error that leaves the request's body unread has `Connection: close`. JSON has no
/// NaN or infinity, so those are sent as `null`, and the response has the header
/// [`Null-Numbers`](NULL_NUMBERS).
///
/// # Panics
/// Adding a route panics if its path is taken, or if a name has other characters than ASCII letters, digits, `-`, `_`
/// and `.`.
#[derive(Clone)]
#[must_use = "nothing is served before `router`"]
pub struct Gateway {
    title: String,
    routes: Vec<Arc<Route>>,
    body_bytes_max: usize,
    in_flight_bytes_max: usize,
    is_strict: bool,
    reasons: Vec<Reason>,
}

impl Gateway {
    /// Creates a gateway without routes. `title` names the API in its OpenAPI document.
    pub fn new(title: impl Into<String>) -> Self {
        Self {
            title: title.into(),
            routes: Vec::new(),
            body_bytes_max: BODY_BYTES_MAX,
            in_flight_bytes_max: IN_FLIGHT_BYTES_MAX,
            is_strict: false,
            reasons: Vec::new(),
        }
    }

    /// Makes all routes refuse unknown fields, and require an `Idempotency-Key` wherever a repeat would count twice. No
    /// client or proxy that retries can then do anything twice.
    ///
    /// # What is refused
    ///
    /// | Request | Strict | Otherwise |
    /// |---|---|---|
    /// | a call, a signal or an update without an `Idempotency-Key` | 400 | handled, and handled again if it is repeated |
    /// | a start without one, if the workflow is kept for less than a day | 400 | handled |
    /// | an unknown field: `{"cents": 5, "note": "x"}` | 400 | ignored, and named in the header [`Ignored-Fields`](IGNORED_FIELDS) |
    /// | any field at a route that takes no body, such as `cancel` | 400 | ignored, and named in that header |
    /// | an array for a struct: `[5]` | 400 | read by position |
    /// | a likely typo: `dueDate`, while the field `due_date` is absent | 400 | 400 |
    /// | a field twice: `{"cents": 5, "cents": 6}` | 400 | 400 |
    /// | a number or a length outside the schema's bounds, or a number too large for its type | 400 | 400 |
    ///
    /// A likely typo differs from an absent field by case, `_` or `-`, or by one letter in a name
    /// of at least five.
    ///
    /// A schema's patterns and formats are never checked. A server's commands `actors send`,
    /// `workflows signal` and `workflows update`, and its live page, have no schema. They are
    /// strict about fields, but check no bounds, and accept an array for a struct.
    ///
    /// # Unusual serde attributes
    ///
    /// This section matters only if your bodies use attributes such as `flatten`, `untagged` or
    /// `tag`.
    ///
    /// | Request | Strict | Otherwise |
    /// |---|---|---|
    /// | a field that serde drops, such as half of a flattened `Option` | 400 | ignored, and named in `Ignored-Fields` |
    /// | a value of a `#[serde(tag)]` that the schema does not list | 400 | read |
    /// | the tag of a struct with `#[serde(tag)]`, which serde does not read | 400 | accepted, and named in `Ignored-Fields` |
    /// | a value that would change when it is stored, as with an `Option<Option<_>>`, or a `deserialize_with` that turns euros into cents | 400 | 400 |
    ///
    /// The checks have some gaps, and [more](Self::call) if a route's function takes the body
    /// apart:
    ///
    /// - A value that fits several untagged variants needs to meet the bounds of only one, and a
    ///   bound on the untagged enum itself is ignored.
    /// - If a map's key is spelled in two ways, the last one wins.
    /// - Without `strict`, an array for a struct with an optional field is read without bounds.
    pub fn strict(self) -> Self {
        Self { is_strict: true, ..self }
    }

    /// Removes a route, such as `order/signal`.
    ///
    /// # Panics
    /// If there is none with this name.
    pub fn without(mut self, name: &str) -> Self {
        let Some(index) = self.routes.iter().position(|route| route.name == name) else {
            panic!("there is no route {name}: use one of {self:?}")
        };

        self.routes.remove(index);
        self
    }

    /// Sets how many bytes the large bodies in flight may have together, and likewise the large answers of reads. Others
    /// wait up to ten seconds, and then get status 503. Default: 32 MiB.
    pub fn in_flight_bytes_max(self, in_flight_bytes_max: usize) -> Self {
        Self { in_flight_bytes_max, ..self }
    }

    /// Sets the size above which a body is refused with status 413. Default: 384 KiB.
    pub fn body_bytes_max(self, body_bytes_max: usize) -> Self {
        Self { body_bytes_max, ..self }
    }

    /// Returns the [name](Access::route) of each route, and whether it takes a key.
    pub fn routes(&self) -> impl Iterator<Item = (&str, bool)> {
        self.routes.iter().map(|route| (route.name.as_str(), route.has_key()))
    }

    /// Returns the OpenAPI 3.1 document, which the router serves at `/openapi.json` without authorization.
    #[must_use]
    pub fn openapi(&self) -> serde_json::Value {
        openapi::document(&self.title, &self.routes, &self.reasons, self.is_strict)
    }

    /// Returns the routes as a router, to be [nested](Router::nest) or served as it is.
    ///
    /// `authorize` is called before a request's body is read, and every minute during a stream. It returns the
    /// caller's name, which separates the idempotency keys of different callers.
    ///
    /// The router limits the bodies and the reads in flight, but connections and headers are up to
    /// your server. Add a [`Shutdown`], so that streams and long polls end when that server stops.
    /// `docs/axum.md` shows this with a replica from `Server::spawn`.
    pub fn router<F>(
        &self,
        system: ActorSystem,
        authorize: impl Fn(Access) -> F + Send + Sync + 'static,
    ) -> Router
    where
        F: Future<Output = Result<String, Problem>> + Send + 'static,
    {
        self.build(system, Arc::new(move |access| Box::pin(authorize(access))))
    }

    fn build(&self, system: ActorSystem, authorize: Authorize) -> Router {
        route::describe_metrics();
        let shared = Arc::new(Shared {
            system,
            authorize,
            body_bytes_max: self.body_bytes_max,
            is_strict: self.is_strict,
            reasons: self.reasons.clone(),
            shown_outputs: self.routes.iter().filter_map(|route| route.shown_output).collect(),
            bodies: Budget::new(self.in_flight_bytes_max),
            answers: Budget::new(self.in_flight_bytes_max),
        });

        let document =
            ([(CONTENT_TYPE, "application/json")], Bytes::from(self.openapi().to_string()));
        let mut router = Router::new().route("/openapi.json", get(document));
        for route in self.routes.iter().cloned() {
            let path = format!("/{}", route.name);
            let shared = shared.clone();
            let method = if route.is_post { MethodFilter::POST } else { MethodFilter::GET };
            router = router.route(&path, on(method, move |request| route.serve(shared, request)));
        }

        router.method_not_allowed_fallback(wrong_method).fallback(no_route)
    }

    fn with_all(mut self, routes: impl IntoIterator<Item = Route>) -> Self {
        for route in routes {
            self = self.with(route);
        }
        self
    }

    fn with(mut self, route: Route) -> Self {
        let name = &route.name;
        assert!(
            self.routes.iter().all(|other| other.name != *name),
            "two routes are named {name}: rename one"
        );
        self.routes.push(Arc::new(route));
        self
    }
}

impl fmt::Debug for Gateway {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_list().entries(self.routes().map(|(name, _)| name)).finish()
    }
}

async fn wrong_method(request: Request) -> Response {
    let message = "this route takes another method: see the header Allow";
    let problem = Problem::new(StatusCode::METHOD_NOT_ALLOWED, "wrong-method", message);
    close_if_unread(problem.into_response(), request.version(), request.body())
}

async fn no_route(request: Request) -> Response {
    let message = "there is no such route: see openapi.json";
    let problem = Problem::new(StatusCode::NOT_FOUND, "no-route", message);
    close_if_unread(problem.into_response(), request.version(), request.body())
}
