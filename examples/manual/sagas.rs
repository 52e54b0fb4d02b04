//! The examples of docs/sagas.md and docs/undo-actions.md.

use std::{cell::Cell, error::Error, fmt, rc::Rc, time::Duration};
use vsr_server::prelude::*;

const MINUTE: Duration = Duration::from_secs(60);
const HOUR: Duration = Duration::from_secs(3600);

#[derive(Default, Serialize, Deserialize)]
struct Product {
    stock: u32,
}

#[actor(name = "product")]
impl Product {
    #[transaction]
    fn reserve(&mut self) -> Result<(), String> {
        self.stock = self.stock.checked_sub(1).ok_or("sold out")?;
        Ok(())
    }

    #[message]
    fn release(&mut self) {
        self.stock += 1;
    }
}

#[derive(Debug, PartialEq, Serialize, Deserialize)]
struct Declined;

impl FailureReason for Declined {
    const REASON: &str = "declined";
}

impl fmt::Display for Declined {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str("declined")
    }
}

/// A provider's answer: the id of what it has done, or its refusal.
type Receipt = Result<String, Declined>;

/// A card, and the cents that it pays.
type Charge = (String, u64);

/// The amount for which the provider never answers.
const UNANSWERED: u64 = 503;

/// Stands for an HTTP client, and returns the status and the body.
async fn post(
    _path: &str,
    (_card, cents): Charge,
    key: &str,
) -> Result<(u16, String), EffectError> {
    Ok((if cents == UNANSWERED { 503 } else { 200 }, key.into()))
}

async fn charge(input: Charge, attempt: Attempt) -> Result<Result<String, Declined>, EffectError> {
    match post("/charges", input, &attempt.key).await? {
        (200, charge_id) => Ok(Ok(charge_id)),                 // done
        (402, _) => Ok(Err(Declined)),                         // not done
        (status, _) => Err(format!("status {status}").into()), // no answer: retry
    }
}

/// Stands for any other request to a provider.
async fn accept<I>(_input: I, attempt: Attempt) -> Result<Receipt, EffectError> {
    Ok(Ok(attempt.key))
}

use self::{
    accept as refund, accept as ship, accept as mail, accept as book, accept as cancel,
    accept as void,
};

#[derive(Serialize, Deserialize)]
struct Order {
    product: String,
    card: String,
    cents: u64,
}

#[saga(name = "order")]
impl Order {
    async fn run(self, mut cx: Saga<Self>) -> Result<String, Aborted> {
        let Self { product, card, cents } = self;
        let reservation = invoke(&product, Reserve);
        cx.undoable(reservation, move |()| invoke(product, Release)).await?;

        let payment = step("charge", (card, cents), charge);
        cx.undoable(payment, |charge_id| step("refund", charge_id, refund)).await?;

        cx.irreversible(step("ship", (), ship)).await
    }
}

#[derive(Serialize, Deserialize)]
struct Trip;

#[saga(name = "trip", signal = bool)]
impl Trip {
    async fn run(self, mut cx: Saga<Self>) -> Result<(), Aborted> {
        cx.after_abort(|error| step("apologize", error.to_string(), mail).deadline(HOUR));

        let flight = step("book flight", (), book).undone_by(|id| step("cancel", id, cancel));
        let hotel = step("book hotel", (), book).undone_by(|id| step("cancel", id, cancel));
        let (flight_id, _hotel_id) = cx.undoable_all((flight, hotel)).await?;

        if cx.signal(HOUR).await? != Some(true) {
            return cx.abort("not approved");
        }

        cx.irreversible(step("issue ticket", flight_id, book)).await?;
        _ = cx.independent(step("confirm", (), mail).deadline(HOUR)).catch().await?;
        Ok(())
    }
}

#[derive(Serialize, Deserialize)]
struct Payment {
    card: String,
    cents: u64,
}

#[saga(name = "payment")]
impl Payment {
    async fn run(self, mut cx: Saga<Self>) -> Result<(), Aborted> {
        let first = step("charge a", (self.card.clone(), self.cents), charge)
            .deadline(MINUTE)
            .void(|charge_key| step("void a", charge_key, void));
        let paid = cx.undoable(first, |id| step("refund a", id, refund)).catch().await?;

        if paid.is_err() {
            let second = step("charge b", (self.card, self.cents), charge);
            cx.undoable(second, |id| step("refund b", id, refund)).await?;
        }
        Ok(())
    }
}

#[derive(Serialize, Deserialize)]
struct Gift {
    product: String,
    card: String,
    cents: u64,
}

#[saga(name = "gift")]
impl Gift {
    async fn run(self, cx: Saga<Self>) -> Result<bool, Aborted> {
        let Self { product, card, cents } = self;
        let order = child(format!("gift/{}", cx.key()), Order { product, card, cents });
        let shipped = cx.independent(order).catch().await?;
        Ok(shipped.is_ok())
    }
}

fn lamp() -> Order {
    Order { product: "lamp".into(), card: "visa".into(), cents: 500 }
}

fn answer<W: Workflow>(test: &mut TestWorkflow<W>, name: &'static str, is_done: bool) {
    test.on_step(name, move |attempt| Ok(if is_done { Ok(attempt.key) } else { Err(Declined) }));
}

fn never_answer<W: Workflow>(test: &mut TestWorkflow<W>, name: &'static str) {
    test.on_step(name, |_attempt| Err::<Receipt, _>("timeout".into()));
}

/// Returns an order that has reserved the last lamp, is paid, and is about to ship.
fn paid_order() -> TestWorkflow<Order> {
    let mut test = TestWorkflow::start_saga("17", lamp(), Order::run);
    test.with_actor("lamp", Product { stock: 1 });
    answer(&mut test, "charge", true);
    test
}

fn stock<W: Workflow>(test: &mut TestWorkflow<W>) -> u32 {
    test.actor::<Product>("lamp").state().stock
}

#[test]
fn a_refused_parcel_is_refunded_and_then_released() {
    let mut test = paid_order();
    answer(&mut test, "ship", false);
    assert_eq!((test.result(), stock(&mut test)), (None, 0));

    answer(&mut test, "refund", true);
    assert_eq!(test.result().unwrap().unwrap_err().reason(), Some(Declined));
    assert_eq!(stock(&mut test), 1);
}

#[test]
fn a_refused_refund_asks_before_the_next_undo_action() {
    let mut test = paid_order();
    answer(&mut test, "ship", false);
    answer(&mut test, "refund", false);

    assert_eq!(test.question().unwrap().kind, QuestionKind::NotDone);
    assert_eq!(stock(&mut test), 0);
}

#[test]
fn an_unanswered_parcel_waits_for_an_operator() -> Result<(), Failure> {
    let mut test = paid_order();
    never_answer(&mut test, "ship");
    assert_eq!(test.status(), WorkflowStatus::Stuck);

    let number = test.question().unwrap().number;
    test.answer_question(OperatorAnswer::new(number, Choice::Done).with_value("parcel-981")?)?;
    assert_eq!(test.result(), Some(Ok("parcel-981".into())));
    Ok(())
}

#[test]
fn a_parcel_in_flight_wins_against_a_cancellation() {
    let mut test = paid_order();
    test.cancel();
    answer(&mut test, "ship", true);
    assert_eq!(test.status(), WorkflowStatus::Completed);
}

#[tokio::test(start_paused = true)]
async fn a_charge_without_an_answer_asks_once_an_operator_gives_it_up() -> Result<(), Box<dyn Error>>
{
    type Shop = Actors<(Product, Run<Order>)>;
    let cluster = Cluster::in_process(3, Shop::default).await?;
    tokio::spawn(Shop::workflows(()).run_in(&cluster));
    let system = ActorSystem::new(cluster.client());
    system.actor::<Product>("lamp").invoke(Release).await?;

    let order = system.workflow::<Order>("17");
    order.start(Order { cents: UNANSWERED, ..lamp() }).await?;
    assert!(tokio::time::timeout(2 * MINUTE, order.result()).await.is_err());

    let charge = system.effects(None).await?.remove(0);
    system.discard_effects(Some(charge.id)).await?;
    tokio::time::sleep(MINUTE).await;

    let number = order.status().await?.unwrap().question.unwrap();
    system.answer_saga("order", "17", OperatorAnswer::new(number, Choice::NotDone)).await?;
    assert!(order.result().await?.is_err());
    assert_eq!(system.actor::<Product>("lamp").state().await?.0.stock, 1);
    Ok(cluster.shutdown().await?)
}

/// Lets a step succeed, and adds `change` to a count each time.
fn count(test: &mut TestWorkflow<Order>, name: &'static str, count: &Rc<Cell<i32>>, change: i32) {
    let count = count.clone();
    test.on_step(name, move |attempt| {
        count.set(count.get() + change);
        Ok(Ok::<_, Declined>(attempt.key))
    });
}

#[test]
fn the_customer_pays_for_exactly_what_is_shipped() {
    TestWorkflow::check_saga("17", lamp(), Order::run, |test| {
        let charges = Rc::default();
        let parcels = Rc::default();
        test.with_actor("lamp", Product { stock: 1 });
        count(test, "charge", &charges, 1);
        count(test, "refund", &charges, -1);
        count(test, "ship", &parcels, 1);

        let expected = i32::from(test.result().unwrap().is_ok());
        assert_eq!([charges.get(), parcels.get()], [expected; 2]);
    });
}

fn booked_trip() -> TestWorkflow<Trip> {
    let mut test = TestWorkflow::start_saga("17", Trip, Trip::run);
    for name in ["book flight", "book hotel", "cancel", "issue ticket", "apologize"] {
        answer(&mut test, name, true);
    }
    test
}

#[test]
fn an_abort_cancels_both_bookings_before_the_apology() {
    let mut test = booked_trip();
    test.advance(HOUR);

    assert_eq!(test.result(), Some(Err("not approved".into())));
    assert_eq!(
        test.operations()[3..],
        ["undo: step cancel", "undo: step cancel", "undo: step apologize"]
    );
}

#[test]
fn a_caught_failure_after_the_commit_asks_no_question() {
    let mut test = booked_trip();
    assert_eq!(test.signal(true), Ok(()));
    never_answer(&mut test, "confirm");
    assert_eq!(test.result(), Some(Ok(())));
}

#[test]
fn an_uncaught_failure_after_the_commit_asks() {
    let mut test = TestWorkflow::start_saga("17", Trip, async |_trip, mut cx: Saga<Trip>| {
        cx.irreversible(step("issue ticket", (), book)).await?;
        cx.independent(step("confirm", (), mail)).await.map(drop)
    });
    answer(&mut test, "issue ticket", true);
    answer(&mut test, "confirm", false);
    assert_eq!(test.question().unwrap().kind, QuestionKind::NotDone);
}

#[test]
fn a_void_runs_although_the_saga_completes() {
    let mut test =
        TestWorkflow::start_saga("17", Payment { card: "visa".into(), cents: 500 }, Payment::run);
    never_answer(&mut test, "charge a");
    answer(&mut test, "charge b", true);
    assert_eq!(test.result(), None);

    answer(&mut test, "void a", true);
    assert_eq!(test.result(), Some(Ok(())));
}

#[test]
fn a_parent_continues_without_a_child_that_has_failed() {
    let gift = Gift { product: "lamp".into(), card: "visa".into(), cents: 500 };
    let mut test = TestWorkflow::start_saga("17", gift, Gift::run);
    test.on_child::<Order>(|_key, _order| Err(Declined.into()));
    assert_eq!(test.result(), Some(Ok(false)));
}

#[expect(deprecated, reason = "docs/undo-actions.md describes the deprecated forms")]
mod undo_actions {
    use super::*;

    #[derive(Serialize, Deserialize)]
    struct Sale {
        product: String,
    }

    #[workflow(name = "sale")]
    impl Sale {
        async fn run(self, cx: WorkflowContext<Self>) -> Result<(), WorkflowError> {
            if cx.version() >= 2 {
                return cx.saga(self, new_code).await;
            }
            old_code(self, cx).await
        }
    }

    async fn old_code(sale: Sale, cx: WorkflowContext<Sale>) -> Result<(), WorkflowError> {
        let Sale { product } = sale;
        let reservation = cx.invoke(&product, Reserve);
        reservation.undo(&cx, move |cx, _reply| cx.invoke(product, Release)).await??;

        cx.step_with("ship", (), ship).await??;
        cx.commit();
        Ok(())
    }

    async fn new_code(sale: Sale, mut cx: Saga<Sale>) -> Result<(), Aborted> {
        let Sale { product } = sale;
        let reservation = invoke(&product, Reserve);
        cx.undoable(reservation, move |()| invoke(product, Release)).await?;

        cx.irreversible(step("ship", (), ship)).await?;
        Ok(())
    }

    fn unanswered_parcel(version: u32) -> TestWorkflow<Sale> {
        let mut actor = TestActor::new("17");
        actor.set_version(version);

        let mut test = TestWorkflow::start_in(actor, Sale { product: "lamp".into() }, Sale::run);
        test.with_actor("lamp", Product { stock: 1 });
        never_answer(&mut test, "ship");
        test
    }

    #[test]
    fn the_old_code_releases_a_lamp_that_may_have_left() {
        let mut test = unanswered_parcel(1);
        assert_eq!((test.status(), stock(&mut test)), (WorkflowStatus::Failed, 1));
        assert!(test.timeline().info.possible_loss.is_some());
    }

    #[test]
    fn the_new_code_asks_instead() {
        let mut test = unanswered_parcel(2);
        assert_eq!((test.status(), stock(&mut test)), (WorkflowStatus::Stuck, 0));
    }

    /// Returns the stock after an undo action has failed that precedes the release of the lamp.
    fn stock_after_failed_action(reads_state: bool) -> u32 {
        #[derive(Serialize, Deserialize)]
        struct Cart;

        impl Workflow for Cart {
            const NAME: &str = "cart";
            type Signal = ();
            type Output = ();
        }

        impl WorkflowState for Cart {
            type State = u64;
        }

        let mut test = TestWorkflow::start("17", Cart, move |_cart, cx| async move {
            cx.undo(|cx| cx.invoke("lamp", Release));
            cx.undo(move |cx| {
                let cents = if reads_state { cx.state(|cents| *cents) } else { 500 };
                cx.step_with("refund", cents, refund)
            });
            Err("not approved".into())
        });
        test.with_actor("lamp", Product { stock: 0 });
        never_answer(&mut test, "refund");

        assert_eq!(test.status(), WorkflowStatus::UndoFailed);
        stock(&mut test)
    }

    #[test]
    fn a_failed_action_holds_up_the_others_only_if_it_has_read_the_state() {
        assert_eq!(stock_after_failed_action(false), 1);
        assert_eq!(stock_after_failed_action(true), 0);
    }
}
