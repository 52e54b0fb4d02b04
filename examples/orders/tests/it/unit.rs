//! One workflow with mocked steps and skipped time.

use super::*;
use std::{cell::Cell, rc::Rc};
use vsr_actor::actors::{Attempt, MethodReply, TestActor};

/// Returns the actor of a workflow under the current version.
fn current<W: Workflow>(key: &str) -> TestActor<Run<W>> {
    let mut actor = TestActor::new(key);
    actor.set_version(SAGAS_SINCE);
    actor
}

fn accept(_: Attempt) -> Result<Result<(), Rejection>, String> {
    Ok(Ok(()))
}

/// Returns a product with one item in stock.
fn one_at(cents: u32) -> Product {
    Product { cents, stocked: 1, taken: 0 }
}

fn desk() -> TestWorkflow<Order> {
    let mut test = TestWorkflow::start_in(current("17"), of("desk", 1), mocked);
    test.with_actor("desk", one_at(40_000));
    test.on_step("charge", accept);
    for step in ["refund", "ship"] {
        test.on_step(step, |_| Ok(()));
    }
    test
}

#[test]
fn an_expensive_order_is_shipped_once_it_is_approved() {
    let mut test = desk();
    test.advance(2 * DAY);
    assert_eq!(test.status(), WorkflowStatus::Running);
    test.signal(true).unwrap();
    assert_eq!(
        test.result(),
        Some(Ok(Receipt { product: "desk".into(), count: 1, cents: 40_000 }))
    );
}

#[test]
fn an_order_without_approval_is_undone_after_three_days() {
    let mut test = desk();
    test.advance(3 * DAY);
    assert_eq!(test.result(), Some(Err(Rejection::NotApproved.into())));
    assert_eq!(
        test.operations(),
        [
            "call product desk",
            "step charge",
            "wait for a signal",
            "undo: step refund",
            "undo: call product desk"
        ]
    );
}

#[test]
fn the_address_can_change_at_each_stage_before_shipping() {
    let to = |address: &str| ChangeAddress { address: address.into() };
    let mut test = TestWorkflow::start_in(current("17"), of("desk", 1), mocked);
    assert_eq!(test.update(to("home")), Ok(Ok(Stage::Reserving)));

    test.with_actor("desk", one_at(40_000));
    assert_eq!(test.update(to("hotel")), Ok(Ok(Stage::Paying)));

    test.on_step("charge", accept);
    assert_eq!(test.update(to("office")), Ok(Ok(Stage::AwaitingApproval)));

    test.signal(true).unwrap();
    assert_eq!(test.update(to("beach")), Ok(Err(AddressRefusal::TooLate)));

    test.on_step("ship", |_| Ok(()));
    let tracking = test.state().unwrap();
    assert_eq!(tracking.stage, Stage::Shipped);
    assert_eq!(tracking.address.unwrap(), "office");
}

#[test]
fn a_cancelled_order_is_aborted_while_its_refund_is_pending() {
    let mut test = TestWorkflow::start_in(current("17"), of("desk", 1), mocked);
    test.with_actor("desk", one_at(40_000)).on_step("charge", accept);

    test.cancel();
    assert_eq!(test.status(), WorkflowStatus::Running);
    assert_eq!(test.state().unwrap().stage, Stage::Aborted);
}

#[test]
fn a_declined_order_releases_its_stock_and_refunds_nothing() {
    let mut test = TestWorkflow::start_in(current("17"), of("desk", 1), mocked);
    test.with_actor("desk", one_at(40_000))
        .on_step("charge", |_| Ok(Err::<(), _>(Rejection::Declined)));

    assert_eq!(test.operations(), ["call product desk", "step charge", "undo: call product desk"]);
    assert_eq!(test.result().unwrap().unwrap_err().reason(), Some(Rejection::Declined));
}

#[test]
fn a_refusal_is_stored_as_the_text_of_7e24123() {
    for (error, text) in [
        (StockError::ZeroCount, "the count must be at least 1"),
        (StockError::NoSuchProduct, "no such product"),
        (StockError::SoldOut, "sold out"),
    ] {
        let mut reply = Some(Err(error));
        let mut test = TestWorkflow::start_in(current("17"), of("desk", 1), mocked);
        test.on_call::<Product>(move |_, _| MethodReply::of::<Reserve>(reply.take().unwrap()));

        let stored = test.timeline().entries.remove(0).value.unwrap();
        assert_eq!(stored.decode::<Result<u64, String>>().unwrap(), Err(text.into()));
        assert_eq!(test.result().unwrap().unwrap_err().to_string(), text);
    }
}

#[test]
fn a_subscription_orders_each_month_and_outlasts_a_failed_order() {
    let mut test = TestWorkflow::start_in(
        current("ada"),
        Subscription { order: of("pen", 1), months: 3 },
        subscription,
    );
    test.on_child::<Order>(|key, Order { product, count, .. }| match key {
        "ada/1" => Err("sold out".into()),
        _ => Ok(Receipt { product, count, cents: 250 }),
    });
    test.advance(59 * DAY);
    assert_eq!(test.result(), None);
    test.advance(DAY);
    assert_eq!(test.result(), Some(Ok(2)));
}

#[tokio::test(start_paused = true)]
async fn a_subscription_whose_key_is_used_again_does_not_count_the_old_orders() {
    use std::time::Duration;
    use vsr_actor::{Config, actors::prelude::*};

    let mut config = Config::default();
    // Each wake-up in these four days takes real time: a heartbeat, or a retry of the read with which the runner waits.
    config.client.retry_max = Duration::from_secs(2000);
    config.heartbeat_interval = Duration::from_secs(2);
    config.heartbeat_timeout = Duration::from_secs(10);
    config.idle_heartbeat_interval = Some(Duration::from_secs(2000));
    let cluster =
        Cluster::builder(1, Actors::<Types>::default).config(config).start().await.unwrap();
    let ship = async |Order { product, count, .. }: Order, _: WorkflowContext<Order>| {
        Ok(Receipt { product, count, cents: 1 })
    };
    tokio::spawn(Effects::new().workflow(ship).workflow(subscription).run_in(&cluster));
    let (shop, mut shipped) = (ActorSystem::new(cluster.client()), 0);
    for _ in 0..2 {
        let ada = shop.workflow::<Subscription>("ada");
        if ada.start(Subscription { order: of("pen", 1), months: 1 }).await.unwrap() {
            shipped += u64::from(ada.result().await.unwrap().unwrap());
        }
        tokio::time::sleep(2 * DAY).await;
    }
    assert_eq!(shipped, shop.stats().await.unwrap().workflows["order"].completed);
}

#[test]
fn a_product_says_why_it_refuses_a_reservation() {
    let mut pen = TestActor::<Product>::new("pen");
    assert_eq!(pen.invoke(Reserve { count: 1 }).unwrap(), Err(StockError::NoSuchProduct));
    assert!(!pen.exists());

    pen.invoke(Add { count: 1, cents: 250 }).unwrap().unwrap();
    assert_eq!(pen.invoke(Reserve { count: 0 }).unwrap(), Err(StockError::ZeroCount));
    assert_eq!(pen.invoke(Reserve { count: 2 }).unwrap(), Err(StockError::SoldOut));
    assert_eq!(pen.invoke(Reserve { count: 1 }).unwrap(), Ok(250));
}

#[test]
fn the_books_agree_after_any_two_faults() {
    let code = async |order, mut cx| checkout(order, &mut cx, Provider::new("")).await;
    let runs = TestWorkflow::check_saga("17", of("desk", 1), code, |test| {
        let [charges, refunds, parcels] = [(); 3].map(|()| Rc::new(Cell::new(0)));
        let counting = |count: &Rc<Cell<u64>>| {
            let count = count.clone();
            move |_| {
                count.update(|count| count + 1);
                Ok(())
            }
        };
        let charge = counting(&charges);

        test.with_actor("desk", one_at(40_000));
        test.on_step("charge", move |attempt| charge(attempt).map(Ok::<(), Rejection>));
        test.on_step("refund", counting(&refunds)).on_step("ship", counting(&parcels));
        _ = test.signal(true);

        let shipped = u64::from(test.result().unwrap().is_ok());
        let taken = test.actor::<Product>("desk").state().taken;
        assert_eq!([charges.get() - refunds.get(), parcels.get(), taken], [shipped; 3]);
    });
    assert!(runs > 50, "{runs}");
}

#[test]
fn no_key_depends_on_the_price() {
    let keys = |cents, is_approved| {
        let mut test = TestWorkflow::start_in(current("17"), of("desk", 1), mocked);
        test.with_actor("desk", one_at(cents)).on_step("charge", accept);
        test.signal(is_approved).unwrap();
        Vec::from_iter(test.timeline().entries.into_iter().filter_map(|entry| entry.key))
    };

    for is_approved in [true, false] {
        assert_eq!(keys(40_000, is_approved).len(), 2);
        assert_eq!(keys(40_000, is_approved), keys(41_000, is_approved));
    }
}
