//! A group with a few small types, behind any gateway.

use super::*;
use futures_util::StreamExt;
use std::collections::BTreeMap;
use tokio::time::sleep;
use vsr_actor::actors::ActorTypes;

pub(super) const SECOND: Duration = Duration::from_secs(1);
pub(super) const ONCE: &[(&str, &str)] = &[("idempotency-key", "once")];

/// Keeps its last message, and replies with it.
#[derive(Default, Serialize, Deserialize, JsonSchema)]
pub(super) struct Note(String);

impl Actor for Note {
    const NAME: &str = "note";
    type Message = String;
    type Reply = String;

    fn handle_commit(&mut self, _: &mut ActorContext<Self>, text: String) -> String {
        self.0.clone_from(&text);
        text
    }
}

#[derive(Default, Serialize, Deserialize, JsonSchema)]
pub(super) struct Rate(pub(super) Option<f64>);

impl Actor for Rate {
    const NAME: &str = "rate";
    type Message = Option<f64>;
    type Reply = Option<f64>;

    fn handle_commit(&mut self, _: &mut ActorContext<Self>, rate: Option<f64>) -> Option<f64> {
        self.0 = rate;
        rate
    }
}

/// Prices by row and seat. JSON has no such keys, so it can express only an empty map.
type Tickets = BTreeMap<(u8, u8), u32>;

#[derive(Default, Serialize, Deserialize)]
pub(super) struct Hall {
    pub(super) sold: u8,
}

impl Actor for Hall {
    const NAME: &str = "hall";
    type Message = u8;
    type Reply = Tickets;

    fn handle_commit(&mut self, cx: &mut ActorContext<Self>, seats: u8) -> Tickets {
        let tickets: Tickets = (0..seats).map(|seat| ((1, self.sold + seat), 900)).collect();
        self.sold += seats;
        cx.publish(tickets.clone());
        tickets
    }
}

impl Publish for Hall {
    type Event = Tickets;
}

/// Is forgotten long before an idempotency key.
#[derive(Serialize, Deserialize, JsonSchema)]
pub(super) struct Payout(pub(super) i64);

impl Workflow for Payout {
    const NAME: &str = "payout";
    const RETENTION: Duration = Duration::from_secs(60);
    type Signal = ();
    type Output = Result<i64, String>;
}

pub(super) type Types = (
    Wallet,
    Note,
    Rate,
    Hall,
    listings::Basket,
    Run<Review>,
    Run<Payout>,
    Run<callers::Expense>,
    Run<steering::Order>,
    methods::Locker,
);

pub(super) struct Bank<T: ActorTypes = Types> {
    cluster: Cluster<Actors<T>>,
    pub(super) system: ActorSystem,
    pub(super) router: Router,
}

pub(super) fn gateway() -> Gateway {
    Gateway::new("bank")
}

/// A body without an announced length.
pub(super) fn chunked(text: &str) -> Body {
    let parts =
        text.as_bytes().chunks(text.len() / 3 + 1).map(|part| io::Result::Ok(part.to_vec()));
    Body::from_stream(stream::iter(Vec::from_iter(parts)))
}

/// Returns what a stream sends within three seconds.
pub(super) async fn heard(stream: Response) -> String {
    let parts = stream.into_body().into_data_stream().take_until(sleep(3 * SECOND));
    parts.map(|part| String::from_utf8(part.unwrap().into()).unwrap()).collect().await
}

#[track_caller]
pub(super) fn assert_problem((status, problem): (u16, Value), expected: u16, code: &str) {
    assert_eq!((status, problem["code"].as_str()), (expected, Some(code)), "{problem}");
}

#[track_caller]
pub(super) fn assert_refused((status, problem): (u16, Value), reason: &str) {
    let message = problem["message"].as_str().unwrap_or_default();
    assert!(
        status == 400 && message.contains(reason),
        "expected {reason:?}, got {status} {problem}"
    );
}

impl Bank {
    pub(super) async fn start(gateway: Gateway) -> Self {
        let bank = Self::with_types(gateway).await;
        bank.system.actor::<Note>("first").request(String::new()).await.unwrap();
        bank
    }
}

impl<T: ActorTypes> Bank<T> {
    /// The gateway is at the primary, and each token is its caller's name.
    pub(super) async fn with_types(gateway: Gateway) -> Self {
        let cluster = Cluster::in_process(3, Actors::default).await.unwrap();
        let system = ActorSystem::new(cluster.client_at(cluster.primary().await.unwrap()).unwrap());

        let router =
            gateway.router(system.clone(), |access| ready(access.bearer_token().map(Into::into)));
        Self { cluster, system, router: Router::new().nest("/api", router) }
    }

    pub(super) fn run(&self, effects: Effects) {
        tokio::spawn(effects.run_in(&self.cluster));
    }

    pub(super) async fn stall_backups(&self) {
        let primary = self.cluster.primary().await.unwrap();
        for id in self.cluster.ids().iter().filter(|id| **id != primary) {
            self.cluster.pause(*id).unwrap();
        }
    }

    pub(super) async fn state<A: Actor>(&self, key: &str) -> A {
        self.system.actor::<A>(key).state().await.unwrap().0
    }

    pub(super) async fn send(
        &self,
        line: &str,
        headers: &[(&str, &str)],
        body: impl Into<Body>,
    ) -> Response {
        send(&self.router, line, headers, body.into()).await
    }

    pub(super) async fn ask(&self, line: &str, body: impl Into<Body>) -> (u16, Value) {
        self.ask_with(line, &[], body).await
    }

    pub(super) async fn ask_with(
        &self,
        line: &str,
        headers: &[(&str, &str)],
        body: impl Into<Body>,
    ) -> (u16, Value) {
        parsed(self.send(line, headers, body).await).await
    }
}
