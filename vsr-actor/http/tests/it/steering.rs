//! The routes for the state, the updates and the typed failures of workflows, and their OpenAPI schemas.
#![expect(deprecated, reason = "workflows with undo actions must keep working")]

use super::{bank::*, *};
use std::fmt;

#[derive(Serialize, Deserialize, JsonSchema)]
pub(super) struct Order {
    can_refund: bool,
}

#[derive(Default, Serialize, Deserialize, JsonSchema)]
pub(super) struct Delivery {
    address: String,
}

#[derive(Serialize, Deserialize, JsonSchema)]
pub(super) struct Move {
    to: String,
}

#[derive(Debug, Serialize, Deserialize, JsonSchema)]
pub(super) enum Refusal {
    TooFar,
    SoldOut { left: u8 },
}

impl fmt::Display for Refusal {
    fn fmt(&self, formatter: &mut fmt::Formatter<'_>) -> fmt::Result {
        formatter.write_str("not today")
    }
}

impl FailureReason for Refusal {
    const REASON: &str = "refusal";
}

impl Workflow for Order {
    const NAME: &str = "order";
    /// The stock that is left.
    type Signal = u8;
    type Output = ();

    fn reads() -> Reads<Run<Self>> {
        Reads::new().update::<Move>().update::<f64>()
    }
}

impl WorkflowState for Order {
    type State = Delivery;
}

impl WorkflowUpdate<Move> for Order {
    const UPDATE: &str = "move";
    /// The previous address.
    type Accepted = String;
    type Refused = Refusal;

    fn update(delivery: &mut Delivery, Move { to }: Move) -> Result<String, Refusal> {
        let previous = std::mem::replace(&mut delivery.address, to);
        assert_ne!(delivery.address, "private");
        if delivery.address == "moon" { Err(Refusal::TooFar) } else { Ok(previous) }
    }
}

impl WorkflowUpdate<f64> for Order {
    const UPDATE: &str = "split";
    type Accepted = ();
    /// The share of each part.
    type Refused = f64;

    fn update(_: &mut Delivery, parts: f64) -> Result<(), f64> {
        Err(parts.recip())
    }
}

impl WorkflowState for Review {
    type State = u8;
}

/// `Review::reads` does not declare it.
impl WorkflowUpdate<()> for Review {
    const UPDATE: &str = "touch";
    type Accepted = ();
    type Refused = ();

    fn update(_: &mut u8, (): ()) -> Result<(), ()> {
        Ok(())
    }
}

const MOVE: &str = "POST /order/move?key=o";
const RESULT: &str = "GET /order/result?key=o";

async fn order(order: Order, cx: WorkflowContext<Order>) -> Result<(), WorkflowError> {
    cx.undo(|cx| cx.sleep(SECOND));
    if !order.can_refund {
        cx.undo(|cx| cx.step::<(), _>("refund", async |_| Err(Retry::never("closed").into())));
    }

    let left = cx.signal(Duration::MAX).await?.unwrap();
    Err(Refusal::SoldOut { left }.into())
}

pub(super) fn all_routes() -> Gateway {
    gateway()
        .workflow::<Order>()
        .workflow_events::<Order>()
        .workflow_state::<Order>()
        .update::<Order, Move>()
        .signal_with_start("stock", |_, left: u8| (Order { can_refund: false }, left))
        .workflow_reason::<Order, Refusal>()
}

/// Starts the order "o".
pub(super) async fn shop(gateway: Gateway) -> Bank {
    let bank = Bank::start(gateway).await;
    bank.run(Effects::new().workflow(order));
    bank.system.workflow("o").start(Order { can_refund: true }).await.unwrap();
    bank
}

fn to(address: &str) -> String {
    json!({ "to": address }).to_string()
}

async fn assert_address(bank: &Bank, address: &str) {
    let (status, answer) = bank.ask("GET /order/state?key=o", "").await;
    assert_eq!((status, &answer["state"]), (200, &json!({ "address": address })));
}

#[tokio::test(start_paused = true)]
async fn an_accepted_update_changes_the_state_and_a_refused_one_has_a_reason() {
    let bank = shop(all_routes()).await;
    assert_address(&bank, "").await;
    assert_eq!(bank.ask(MOVE, to("home")).await, (200, json!("")));

    let refused = bank.ask(MOVE, to("moon")).await;
    assert_eq!(refused.1["reason"], "TooFar");
    assert_problem(refused, 409, "refused");
    assert_address(&bank, "home").await;
}

#[tokio::test(start_paused = true)]
async fn a_state_that_is_unused_is_null_and_that_of_a_missing_workflow_is_404() {
    let bank = Bank::start(gateway().workflow_state::<Review>()).await;
    assert_problem(bank.ask("GET /review/state?key=r", "").await, 404, "no-workflow");

    bank.system.workflow("r").start(Review(1)).await.unwrap();
    let (status, body) = bank.ask("GET /review/state?key=r", "").await;
    assert_eq!((status, body.get("state")), (200, Some(&Value::Null)));
}

#[tokio::test(start_paused = true)]
async fn an_update_that_is_not_executed_has_a_code_and_changes_nothing() {
    let bank = shop(all_routes()).await;
    assert_problem(bank.ask("POST /order/move?key=missing", to("home")).await, 404, "no-workflow");
    assert_problem(bank.ask(MOVE, to(&"x".repeat(70_000))).await, 413, "too-large");
    assert_refused(bank.ask(MOVE, r#"{"to": 5}"#).await, "to: invalid type");
    assert_eq!(bank.ask_with(MOVE, &[("authorization", "Basic ada")], to("home")).await.0, 401);

    let (status, problem) = bank.ask(MOVE, to("private")).await;
    assert!(status == 500 && !problem.to_string().contains("private"), "{status} {problem}");

    bank.ask("POST /order/cancel?key=o", "").await;
    assert_problem(bank.ask(MOVE, to("home")).await, 409, "not-updatable");
    assert_problem(bank.ask(RESULT, "").await, 409, "cancelled");
    assert_problem(bank.ask(MOVE, to("home")).await, 409, "workflow-ended");
    assert_address(&bank, "").await;
}

#[tokio::test(start_paused = true)]
async fn an_update_can_be_retried_after_the_turns_were_held() {
    let bank = shop(all_routes()).await;
    bank.system.hold_effects(None).await.unwrap();
    bank.system.workflow("held").start(Order { can_refund: true }).await.unwrap();
    let update = || bank.ask_with("POST /order/move?key=held", ONCE, to("home"));
    assert_problem(update().await, 503, "unavailable");

    bank.system.resume_effects().await.unwrap();
    assert_eq!(update().await, (200, json!("")));
}

#[tokio::test(start_paused = true)]
async fn a_repeated_update_gets_its_first_reply_even_after_the_end() {
    let bank = shop(all_routes()).await;
    let other_caller = [ONCE[0], ("authorization", "Bearer bob")];
    assert_eq!(bank.ask_with(MOVE, ONCE, to("home")).await, (200, json!("")));
    assert_eq!(bank.ask_with(MOVE, &other_caller, to("office")).await, (200, json!("home")));
    assert_eq!(bank.ask_with("POST /order/signal?key=o", ONCE, "2").await.0, 200);
    assert_problem(bank.ask(RESULT, "").await, 409, "failed");

    assert_eq!(bank.ask_with(MOVE, ONCE, to("home")).await, (200, json!("")));
    assert_problem(bank.ask_with(MOVE, ONCE, to("beach")).await, 422, "key-reused");
    assert_address(&bank, "office").await;
}

#[tokio::test(start_paused = true)]
async fn an_update_can_be_made_of_its_caller() {
    let routes = gateway().update_as::<Order, _, ()>(|caller, ()| Move { to: caller.name });
    let bank = shop(routes.workflow_state::<Order>()).await;

    assert_eq!(bank.ask(MOVE, "").await.0, 200);
    assert_address(&bank, "ada").await;
}

#[tokio::test(start_paused = true)]
async fn the_result_and_the_event_of_a_failure_have_its_reason() {
    let bank = shop(all_routes()).await;
    let events = bank.send("GET /order/events?key=o", &[], "").await;
    bank.ask("POST /order/signal?key=o", "2").await;

    let expected =
        json!({ "code": "failed", "message": "not today", "reason": { "SoldOut": { "left": 2 } } });
    assert_eq!(bank.ask(RESULT, "").await, (409, expected.clone()));
    assert_eq!(bank.ask("GET /order/result?key=o&wait=0", "").await, (409, expected.clone()));

    let events = heard(events).await;
    assert!(events.contains(&expected.to_string()), "{events}");
}

#[tokio::test(start_paused = true)]
async fn a_signal_starts_its_workflow_and_a_failed_undo_has_the_first_reason() {
    let bank = shop(all_routes()).await;
    assert_eq!(bank.ask("POST /order/stock?key=new", "3").await, (200, json!({ "changed": true })));
    assert_problem(bank.ask("POST /order/stock?key=o", "3").await, 422, "key-reused");

    let result = bank.ask("GET /order/result?key=new", "").await;
    assert_eq!(result.1["reason"], json!({ "SoldOut": { "left": 3 } }));
    assert_problem(result, 409, "undo-failed");
    assert_problem(bank.ask("POST /order/stock?key=new", "3").await, 409, "workflow-ended");
}

#[tokio::test(start_paused = true)]
async fn states_updates_and_reasons_are_private_unless_they_are_listed() {
    let bank = shop(gateway().workflow::<Order>().workflow_reason::<Review, Refusal>()).await;
    assert_eq!(bank.ask("GET /order/state?key=o", "").await.0, 404);
    assert_eq!(bank.ask(MOVE, to("home")).await.0, 404);

    bank.ask("POST /order/signal?key=o", "2").await;
    assert_eq!(
        bank.ask(RESULT, "").await,
        (409, json!({ "code": "failed", "message": "not today" }))
    );
}

#[test]
#[should_panic(expected = "does not declare \"touch\"")]
fn listing_an_update_that_is_not_declared_panics() {
    _ = gateway().update::<Review, ()>();
}

#[test]
fn the_document_has_the_types_of_states_updates_and_reasons() {
    let document = all_routes().openapi();
    let resolved =
        |schema: &Value| document.pointer(&schema["$ref"].as_str().unwrap()[1..]).unwrap();
    let fields =
        |body: &Value| &resolved(&body["content"]["application/json"]["schema"])["properties"];
    let paths = &document["paths"];

    let state = &fields(&paths["/order/state"]["get"]["responses"]["200"])["state"];
    assert_eq!(resolved(&state["anyOf"][0])["required"], json!(["address"]));

    let update = &paths["/order/move"]["post"];
    assert_eq!(fields(&update["requestBody"])["to"]["type"], "string");
    assert_eq!(
        update["responses"]["200"]["content"]["application/json"]["schema"]["type"],
        "string"
    );
    assert_eq!(
        fields(&paths["/order/stock"]["post"]["responses"]["200"])["changed"]["type"],
        "boolean"
    );

    for operation in [update, &paths["/order/result"]["get"]] {
        let reason = &fields(&operation["responses"]["409"])["reason"];
        assert!(resolved(&reason["anyOf"][0]).to_string().contains("SoldOut"), "{reason}");
    }
}

#[test]
fn the_document_has_no_reason_unless_one_is_listed() {
    let document = gateway().workflow::<Order>().openapi();
    let fields = document["components"]["schemas"]["Problem"]["properties"].as_object().unwrap();
    assert_eq!(Vec::from_iter(fields.keys()), ["code", "message"]);
}

#[tokio::test(start_paused = true)]
async fn an_infinity_in_a_refusal_has_the_header() {
    let bank = shop(gateway().update::<Order, f64>()).await;

    for (parts, reason) in [("0", Value::Null), ("2", json!(0.5))] {
        let response = bank.send("POST /order/split?key=o", &[], parts).await;
        assert_eq!(response.headers().contains_key("null-numbers"), reason.is_null());
        assert_eq!(parsed(response).await.1["reason"], reason);
    }
}
