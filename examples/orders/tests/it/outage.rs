//! A server in this process whose workflows need an operator. The commands of any binary with workflows can operate it.

use crate::shop::Shop;
use serde_json::{Value, json};
use std::{
    sync::{
        Arc,
        atomic::{AtomicBool, Ordering},
    },
    time::Duration,
};
use vsr_actor::actors::{Actors, Effects, Retry, prelude::*, reads::Reads, workflows::*};
use vsr_server::Running;

pub(crate) const STUCK: &str = "<img/src=x/onerror=window.hacked=1>&amp;#%";
pub(crate) const ERROR: &str = "503 <img src=x onerror=window.hacked=2>";

const HOUR: Duration = Duration::from_secs(3600);

type Machine = Actors<(Run<Order>, Run<Basket>)>;

#[derive(Clone, Copy, PartialEq, Serialize, Deserialize)]
enum Order {
    /// Waits for a signal after its payment.
    Healthy,
    /// Its shipment fails until the outage ends. A signal makes its code panic.
    Unshippable,
    /// Like `Healthy`, but its refund fails until the outage ends.
    Unrefundable,
}

impl Workflow for Order {
    const NAME: &str = "order";
    type Signal = bool;
    type Output = ();

    fn reads() -> Reads<Run<Self>> {
        Reads::new().update::<String>().update::<Gates>()
    }
}

impl WorkflowState for Order {
    type State = String;
}

impl WorkflowUpdate<String> for Order {
    const UPDATE: &str = "move";
    /// The previous address.
    type Accepted = String;
    type Refused = String;

    fn update(address: &mut String, new: String) -> Result<String, String> {
        if new == "moon" { Err("too far".into()) } else { Ok(std::mem::replace(address, new)) }
    }
}

/// Its keys and its values are stored in another form than their JSON.
type Gates = std::collections::BTreeMap<u8, std::net::Ipv4Addr>;

impl WorkflowUpdate<Gates> for Order {
    const UPDATE: &str = "route";
    type Accepted = String;
    type Refused = ();

    fn update(_: &mut String, gates: Gates) -> Result<String, ()> {
        Ok(format!("{gates:?}"))
    }
}

#[expect(deprecated, reason = "operators still meet workflows with undo actions")]
async fn order(
    order: Order,
    cx: WorkflowContext<Order>,
    has_ended: Arc<AtomicBool>,
) -> Result<(), WorkflowError> {
    let post = move |_| {
        let is_up = order == Order::Healthy || has_ended.load(Ordering::SeqCst);
        // With this backoff, only an operator causes another attempt.
        async move { if is_up { Ok(()) } else { Err(Retry::after(HOUR, ERROR).into()) } }
    };
    let refund = post.clone();

    cx.state(|address| *address = "home".into());
    cx.step("charge", async |_| Ok(4200)).undo(&cx, move |cx, _| cx.step("refund", refund)).await?;

    if order == Order::Unshippable {
        return tokio::select! {
            biased;
            shipped = cx.step("ship", post) => shipped,
            _ = cx.signal(HOUR) => panic!("a bug"),
        };
    }

    let verdict = tokio::select! {
        biased;
        _ = cx.sleep(HOUR) => None,
        verdict = cx.signal(2 * HOUR) => verdict?,
    };
    if verdict == Some(true) { Ok(()) } else { Err("not approved".into()) }
}

#[derive(Serialize, Deserialize)]
struct Basket;

impl Workflow for Basket {
    const NAME: &str = "basket";
    type Signal = ();
    type Output = ();
}

async fn basket(_: Basket, cx: WorkflowContext<Basket>) -> Result<(), WorkflowError> {
    cx.child("child", Order::Unshippable).await
}

pub(crate) struct Outage {
    _server: Running<Machine>,
    pub(crate) shop: Shop,
    has_ended: Arc<AtomicBool>,
}

impl Outage {
    /// Starts the orders `waiting`, `undoing`, `unrefunded` and [`STUCK`], and the basket `parent` with its order `child`.
    pub(crate) fn start() -> Self {
        let outage = Self::serve();
        let shop = &outage.shop;
        for (key, kind) in [
            ("waiting", "Healthy"),
            ("undoing", "Unrefundable"),
            ("unrefunded", "Unrefundable"),
            (STUCK, "Unshippable"),
        ] {
            shop.ok(&format!("actors send order {key} {}", json!({ "Start": kind })));
            shop.await_output(&format!("workflows show order {key}"), "wait for a signal pending");
        }
        shop.ok(r#"actors send basket parent {"Start":null}"#);
        shop.ok("workflows cancel order undoing");
        shop.ok("workflows signal order unrefunded false");
        shop.await_output("workflows attention", "4 steps failing");

        let warning = shop
            .ok(&format!("effects discard {}", outage.field("unrefunded", "/waits_for/effect")));
        assert!(
            warning.contains("undo-failed and wait for an operator (1 in all): order unrefunded."),
            "{warning}"
        );
        shop.await_output("workflows attention", "1 undo failed");

        shop.ok(&format!("workflows signal order {STUCK} true"));
        shop.await_output("workflows attention", "1 stuck, 1 undo failed, 3 steps failing\n");
        outage
    }

    fn serve() -> Self {
        let shop = Shop::new(1);
        let has_ended = Arc::<AtomicBool>::default();
        let shared = has_ended.clone();
        let effects = Effects::new()
            .workflow(move |input, cx| order(input, cx, shared.clone()))
            .workflow(basket);
        Self { _server: shop.serve_in_process(effects), shop, has_ended }
    }

    pub(crate) fn end(&self) {
        self.has_ended.store(true, Ordering::SeqCst);
    }

    /// Returns a text from an order's `workflows show --json`.
    pub(crate) fn field(&self, key: &str, pointer: &str) -> String {
        let output = self.shop.ok(&format!("workflows show order {key} --json"));
        let order: Value = serde_json::from_str(&output).unwrap();
        order.pointer(pointer).and_then(Value::as_str).expect(&output).into()
    }
}
