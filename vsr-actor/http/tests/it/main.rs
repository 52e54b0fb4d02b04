//! The router on an in-process cluster, in virtual time. `examples/orders` tests it on real connections.

mod arrivals;
mod bank;
mod bodies;
mod budgets;
mod callers;
mod drawn_bodies;
mod floats;
mod followers;
mod listings;
mod methods;
mod renames;
mod repeats;
mod steering;
mod streams;
mod unwanted_bodies;
mod uploads;
mod waits;

use axum::{Router, body::Body, http::Request, response::Response};
use futures_util::stream;
use http_body_util::BodyExt;
use percent_encoding::{NON_ALPHANUMERIC, utf8_percent_encode};
use schemars::JsonSchema;
use serde_json::{Value, json};
use std::{
    future::ready,
    io,
    sync::{
        Arc,
        atomic::{AtomicBool, Ordering::SeqCst},
    },
    time::Duration,
};
use tokio::time::timeout;
use tower::ServiceExt;
use vsr_actor::actors::{prelude::*, reads::*, workflows::*};
use vsr_gateway::{Access, Gateway, Problem};

#[derive(Default, Serialize, Deserialize, JsonSchema)]
#[serde(default)]
struct Wallet {
    cents: i64,
}

impl Actor for Wallet {
    const NAME: &str = "wallet";
    type Message = i64;
    type Reply = Result<i64, String>;

    fn handle_commit(&mut self, cx: &mut ActorContext<Self>, cents: i64) -> Self::Reply {
        assert_ne!(cents, 13, "private data");
        self.cents = Some(self.cents + cents).filter(|sum| *sum >= 0).ok_or("overdrawn")?;
        cx.publish(self.cents);
        Ok(self.cents)
    }

    fn reads() -> Reads<Self> {
        Reads::new().index::<Self>().query::<i64>()
    }
}

impl Publish for Wallet {
    type Event = i64;
}

impl Index for Wallet {
    const NAME: &str = "by-cents";
    type Actor = Self;
    type Key = i64;

    fn keys(_: &str, wallet: &Self) -> impl IntoIterator<Item = i64> {
        [wallet.cents]
    }
}

impl ActorQuery<i64> for Wallet {
    const QUERY: &str = "times";
    type Answer = i64;

    fn query(&self, factor: i64) -> i64 {
        self.cents * factor
    }
}

#[derive(Serialize, Deserialize, JsonSchema)]
struct Review(u8);

impl Workflow for Review {
    const NAME: &str = "review";
    type Signal = bool;
    type Output = Option<bool>;
}

struct Site {
    cluster: Cluster<Actors<(Wallet, Run<Review>)>>,
    router: Router,
    is_closed: Arc<AtomicBool>,
}

impl Site {
    /// Each token is its caller's name.
    async fn start() -> Self {
        let cluster = Cluster::in_process(3, Actors::default).await.unwrap();
        tokio::spawn(
            Effects::new().workflow(|_: Review, cx| cx.signal(Duration::MAX)).run_in(&cluster),
        );
        let gateway = Gateway::new("test")
            .try_call::<Wallet, _>("add", |it: Wallet| it.cents)
            .call::<Wallet, ()>("tip", |()| 1)
            .state::<Wallet>()
            .query::<Wallet, i64>()
            .find::<Wallet, i64>()
            .events::<Wallet>()
            .workflow::<Review>();
        let is_closed = Arc::<AtomicBool>::default();
        let flag = is_closed.clone();
        let authorize = move |access: Access| {
            ready(if flag.load(SeqCst) {
                Err(Problem::forbidden("closed"))
            } else {
                access.bearer_token().map(Into::into)
            })
        };
        let router = Router::new()
            .nest("/api", gateway.router(ActorSystem::new(cluster.client()), authorize));
        Self { cluster, router, is_closed }
    }

    async fn send(&self, line: &str, headers: &[(&str, &str)], body: impl Into<Body>) -> Response {
        send(&self.router, line, headers, body.into()).await
    }

    async fn ask(&self, line: &str, body: impl Into<Body>) -> (u16, Value) {
        parsed(self.send(line, &[], body).await).await
    }

    async fn add(&self, key: &str, cents: i64, headers: &[(&str, &str)]) -> (u16, Value) {
        let line = format!("POST /wallet/add?key={}", utf8_percent_encode(key, NON_ALPHANUMERIC));
        parsed(self.send(&line, headers, json!({ "cents": cents }).to_string()).await).await
    }
}

async fn send(router: &Router, line: &str, headers: &[(&str, &str)], body: Body) -> Response {
    let (method, path) = line.split_once(' ').unwrap();
    let all = headers
        .iter()
        .chain(&[("authorization", "Bearer ada"), ("content-type", "application/json")]);
    let request =
        all.fold(Request::builder(), |request, (name, value)| request.header(*name, *value));
    let request = request.method(method).uri(format!("/api{path}")).body(body).unwrap();
    router.clone().oneshot(request).await.unwrap()
}

async fn parsed(response: Response) -> (u16, Value) {
    (
        response.status().as_u16(),
        serde_json::from_slice(&response.collect().await.unwrap().to_bytes()).unwrap(),
    )
}

/// Returns the next frame that has data.
async fn next(stream: &mut Response) -> Option<String> {
    let read = async {
        loop {
            let text =
                String::from_utf8(stream.frame().await?.unwrap().into_data().unwrap().into())
                    .unwrap();
            if text.contains("data: ") {
                return Some(text);
            }
        }
    };
    timeout(Duration::from_secs(61), read).await.unwrap()
}

#[tokio::test(start_paused = true)]
async fn any_key_is_called_read_and_found_page_by_page() {
    let (site, keys) =
        (Site::start().await, ["..", "a/b", "\"'; --", "größe 💶", "a+b&key=c%20", "\0\n"]);
    for (key, cents) in keys.iter().zip(1..) {
        assert_eq!(site.add(key, cents, &[]).await, (200, json!(cents)));
    }
    assert_eq!(site.ask("GET /wallet/state?key=a/b", "").await.1["state"], json!({ "cents": 2 }));
    assert_eq!(site.ask("POST /wallet/times?key=a/b", "\u{feff}7\r\n").await, (200, json!(14)));
    let mut after = json!("");
    for (key, value) in keys.iter().zip(1..) {
        let (_, page) = site
            .ask(&format!("POST /wallet/by-cents?limit=1&after={}", after.as_str().unwrap()), "1")
            .await;
        assert_eq!(page["rows"], json!([{ "key": key, "value": value }]));
        after = page["next"].clone();
    }
    assert_eq!(after, Value::Null);
    assert_eq!(
        site.ask("POST /wallet/by-cents?from=2&below=3", "0").await.1["rows"],
        json!([{ "key": "a/b", "value": 0 }])
    );
    assert_eq!(site.add("..", -5, &[]).await, (409, json!("overdrawn")));
    assert_eq!(site.ask("POST /wallet/tip?key=..", "").await, (200, json!({ "Ok": 2 })));
}

#[tokio::test(start_paused = true)]
async fn a_token_in_the_url_reaches_the_application_also_if_it_is_not_ascii() {
    let site = Site::start().await;
    let authorize = |access: Access| {
        let header = access.headers.get("authorization");
        let is_known = header.is_some_and(|header| header == "Bearer zoë");
        ready(if is_known { Ok("zoë".into()) } else { Err(Problem::forbidden("unknown")) })
    };
    let gateway = Gateway::new("test").events::<Wallet>();
    let router = gateway.router(ActorSystem::new(site.cluster.client()), authorize);

    for (token, status) in [("zo%C3%AB", 200), ("zoe", 403)] {
        let request = Request::get(format!("/wallet/all-events?access_token={token}"));
        let response = router.clone().oneshot(request.body(Body::empty()).unwrap()).await.unwrap();
        assert_eq!(response.status(), status, "{token}");
    }
}

#[tokio::test(start_paused = true)]
async fn an_idempotency_key_belongs_to_its_caller_and_resolves_an_unknown_outcome() {
    let site = Site::start().await;
    let add = async |token, key, cents| {
        site.add("w", cents, &[("authorization", token), ("idempotency-key", key)]).await
    };
    for _ in 0..2 {
        assert_eq!(add("Bearer a", "b:c", 1).await, (200, json!(1)));
        assert_eq!(add("Bearer a:b", "c", 1).await, (200, json!(2)));
        assert_eq!(add("Bearer z", "c", 1).await, (200, json!(3)));
    }
    assert_eq!([add("Bearer z", "c", 2).await.0, add("Bearer z", "", 1).await.0], [422, 400]);

    let primary = site.cluster.primary().await.unwrap();
    let backups = Vec::from_iter(site.cluster.ids().iter().copied().filter(|id| *id != primary));
    for id in &backups {
        site.cluster.crash(*id).await.unwrap();
    }
    let response = site.send("POST /wallet/tip?key=w", &[("idempotency-key", "new")], "").await;
    assert_eq!(response.headers()["retry-after"], "1");
    assert!(matches!(parsed(response).await, (503, it) if it["code"] == "outcome-unknown"));
    site.cluster.restart(backups[0]).await.unwrap();
    assert_eq!(add("Bearer ada", "new", 1).await, (200, json!(4)));
}

#[tokio::test(start_paused = true)]
async fn a_full_table_of_idempotency_keys_refuses_only_the_calls_that_have_one() {
    let site = Site::start().await;
    let system = ActorSystem::new(site.cluster.client());
    let mut limits = system.stats().await.unwrap().limits;
    limits.idempotency_bytes_max = 1;
    system.set_limits(limits).await.unwrap();
    assert_eq!(site.add("w", 1, &[("idempotency-key", "1")]).await.0, 200);
    assert_eq!(site.add("w", 1, &[("idempotency-key", "2")]).await.1["code"], "unavailable");
    assert_eq!(
        [site.add("w", 1, &[]).await.0, site.ask("POST /review/start?key=r", "1").await.0],
        [200; 2]
    );
}

#[tokio::test(start_paused = true)]
async fn bad_requests_get_a_status_and_a_reason_and_change_nothing() {
    let (site, add) = (Site::start().await, "POST /wallet/add?key=w");
    let endless = Body::from_stream(stream::repeat_with(|| io::Result::Ok(vec![b' '; 1000])));
    for (line, body, status, reason) in [
        (add, Body::from("{"), 400, "EOF"),
        (add, r#"{"cents": "5"}"#.into(), 400, "cents: invalid type"),
        (add, "{} {}".into(), 400, "trailing"),
        (add, b"\xff\xfe{\0}\0"[..].into(), 400, "not UTF-8"),
        (add, endless, 413, "send less"),
        (add, Body::from_stream(stream::pending::<io::Result<String>>()), 408, "10s"),
        (add, r#"{"cents": 13}"#.into(), 500, "panicked"),
        ("POST /wallet/tip?key=w", "5".into(), 400, "expected unit"),
        ("POST /wallet/tip", "".into(), 400, "add ?key="),
        (&format!("{add}{}", "x".repeat(1024)), "{}".into(), 400, "1024 bytes"),
        ("POST /wallet/tip?key=%ff", "".into(), 400, "not UTF-8"),
        ("GET /wallet/tip?key=w", "".into(), 405, "another method"),
        ("POST /wallet/credit?key=w", "".into(), 404, "no such route"),
        ("POST /wallet/by-cents?equal=5", "1".into(), 400, "this route has equals"),
        ("POST /wallet/by-cents?equals=five", "1".into(), 400, "not a whole number"),
        ("POST /wallet/by-cents?limit=1001", "1".into(), 400, "from 1 to 1000"),
        ("POST /wallet/by-cents?after=00", "1".into(), 400, "another listing"),
        ("GET /wallet/all-events?after=now", "".into(), 400, "not a position"),
    ] {
        let (found, problem) = site.ask(line, body).await;
        let message = problem["message"].as_str().unwrap_or_default();
        assert!(
            found == status && message.contains(reason) && !message.contains("private"),
            "{line}: {problem}"
        );
    }
    assert_eq!(site.add("w", 1, &[("content-type", "text/plain")]).await.0, 415);
    assert_eq!(site.add("w", 1, &[("authorization", "Basic ada")]).await.0, 401);
    assert_eq!(site.ask("POST /wallet/by-cents", "1").await.1["rows"], json!([]));
}

#[tokio::test(start_paused = true)]
async fn a_stream_resumes_reports_a_gap_and_ends_once_its_caller_is_refused() {
    let site = Site::start().await;
    let mut all = site.send("GET /wallet/all-events", &[], "").await;
    for (key, cents) in [("a", 1), ("b", 7), ("a", 1)] {
        site.add(key, cents, &[]).await;
    }
    assert!(next(&mut all).await.unwrap().contains("event: start"));
    let first = next(&mut all).await.unwrap();
    assert!(first.contains(r#"data: {"key":"a","event":1,"time":"2"#), "{first}");
    let id = first.lines().find_map(|line| line.strip_prefix("id: ")).unwrap();
    let mut one =
        site.send("GET /wallet/events?key=a&after=0-0-0", &[("last-event-id", id)], "").await;
    assert!(next(&mut one).await.unwrap().contains(r#""event":2"#));

    let mut foreign = site.send("GET /wallet/events?key=a&after=1-1-1", &[], "").await;
    assert!(next(&mut foreign).await.unwrap().contains("event: reset"));
    site.add("a", 1, &[]).await;
    assert!(next(&mut foreign).await.unwrap().contains(r#""event":3"#));
    site.is_closed.store(true, SeqCst);
    assert!(next(&mut foreign).await.unwrap().contains("forbidden"));
    assert_eq!(next(&mut foreign).await, None);
}

#[tokio::test(start_paused = true)]
async fn a_workflow_is_started_once_and_its_result_is_a_long_poll() {
    let site = Site::start().await;
    for (line, body, status, text) in [
        ("GET /review/result?key=r", "", 404, "no-workflow"),
        ("POST /review/start?key=r", "1", 200, "true"),
        ("POST /review/start?key=r", "1", 200, "false"),
        ("POST /review/start?key=r", "2", 422, "key-reused"),
        ("GET /review/result?key=r", "", 202, "running"),
        ("POST /review/signal?key=r", "false", 200, "changed"),
        ("GET /review/result?key=r", "", 200, "false"),
        ("GET /review/result?key=r&wait=0", "", 200, "false"),
        ("GET /review/status?key=r", "", 200, "completed"),
        ("POST /review/signal?key=r", "true", 409, "workflow-ended"),
        ("POST /review/start?key=s", "1", 200, "true"),
        ("POST /review/cancel?key=s", "", 200, "true"),
        ("GET /review/result?key=s", "", 409, "cancelled"),
    ] {
        let answer = site.ask(line, body).await;
        assert!(answer.0 == status && answer.1.to_string().contains(text), "{line}: {answer:?}");
    }
}

#[tokio::test(start_paused = true)]
async fn the_document_has_two_schemas_for_a_type_that_is_read_differently() {
    let (_, document) = Site::start().await.ask("GET /openapi.json", "").await;
    let schema =
        |reference: &Value| document.pointer(&reference["$ref"].as_str().unwrap()[1..]).unwrap();
    let body = &document["paths"]["/wallet/add"]["post"]["requestBody"]["content"]["application/json"]
        ["schema"];
    let state = &document["components"]["schemas"]["WalletState"]["properties"]["state"];
    assert_eq!(
        [&schema(body)["required"], &schema(state)["required"]],
        [&Value::Null, &json!(["cents"])]
    );
}

#[tokio::test(start_paused = true)]
async fn a_panic_in_the_function_of_a_route_is_status_500() {
    let mut site = Site::start().await;
    let gateway = Gateway::new("test").call::<Wallet, _>("share", |people: i64| 100 / people);
    let router =
        gateway.router(ActorSystem::new(site.cluster.client()), |_| ready(Ok(String::new())));
    site.router = Router::new().nest("/api", router);
    assert_eq!(site.ask("POST /wallet/share?key=w", "0").await.0, 500);
}

#[test]
fn only_errors_that_can_pass_ask_for_a_retry() {
    use vsr_actor::{
        RequestError,
        actors::{ActorError, Failure},
    };
    let errors: [ActorError; 3] = [
        RequestError::TooLarge { bytes: 2, bytes_max: 1 }.into(),
        RequestError::ReadPanicked { reason: String::new() }.into(),
        // A replica answers this during the deploy of a new type.
        Failure::UnknownType { name: "new".into() }.into(),
    ];
    assert_eq!(errors.map(|error| Problem::from(error).status.as_u16()), [413, 500, 503]);
}
