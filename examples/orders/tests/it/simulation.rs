//! Orders and subscriptions under crashes, partitions, restores and a busy operator.

use super::*;
use vsr_actor::actors::Actors;
use vsr_test::{ActorRequest, ActorSimulation, Prng};

const PRODUCTS: [(&str, u32); 2] = [("pen", 250), ("desk", 40_000)];

fn request(random: &mut Prng, _: usize) -> ActorRequest {
    let number = random.index(10);
    let ((product, cents), key) = (PRODUCTS[number % 2], number.to_string());
    // Now and then, a key gets another input.
    let order = of(product, 1 + u32::from(random.chance(100)));
    match random.below(10) {
        0..2 => ActorRequest::invoke(product, Add { count: 3, cents }),
        2 => ActorRequest::new::<Run<Subscription>>(
            product,
            WorkflowMessage::Start(Subscription { order, months: 2 }),
        ),
        3..7 => ActorRequest::new::<Run<Order>>(key, WorkflowMessage::Start(order)),
        _ => ActorRequest::new::<Run<Order>>(key, WorkflowMessage::Signal(random.chance(700))),
    }
}

/// Every workflow has ended, and only the shipped orders hold stock.
fn is_settled<const VERSION: u32>(shop: &Actors<Types, VERSION>) -> Result<(), String> {
    if let Some(counts) =
        shop.stats().workflows.values().find(|it| it.running + it.stuck + it.undo_failed > 0)
    {
        return Err(format!("workflows have not ended: {counts:?}"));
    }
    let receipts: Vec<_> =
        shop.iter::<Run<Order>>().filter_map(|(_, run)| run.result()?.ok()).collect();
    if shop.stats().workflows["order"].completed != receipts.len() as u64 {
        return Err("the count of completed orders is wrong".into());
    }
    shop.iter::<Product>().try_for_each(|(key, Product { taken, .. })| {
        let shipped: u64 =
            receipts.iter().filter(|it| it.product == key).map(|it| u64::from(it.count)).sum();
        if taken == shipped {
            Ok(())
        } else {
            Err(format!("{taken} of {key} are taken, but {shipped} were shipped"))
        }
    })
}

fn simulation<const VERSION: u32>(seed: u64) -> ActorSimulation<Types, VERSION> {
    ActorSimulation::new(seed, Actors::default)
        .workload(request)
        .workflow(mocked)
        .workflow(subscription)
        .step::<Order, _>("charge", |random, _| {
            if random.chance(800) { Ok(()) } else { Err("declined".into()) }
        })
        .step::<Order, _>("refund", |_, _| Ok(()))
        .step::<Order, _>("ship", |_, _| Ok(()))
        .step::<Order, _>("screen", |_, _| Ok(()))
        .at_end(is_settled)
}

fn sagas(seed: u64) -> ActorSimulation<Types, SAGAS_SINCE> {
    simulation(seed).step::<Order, _>("charge", |random, _| {
        Ok(random.chance(800).then_some(()).ok_or(Rejection::Declined))
    })
}

#[test]
fn sagas_end_and_stock_adds_up() {
    let provider = Provider::new("");
    let code = move |order, mut cx| {
        let provider = provider.clone();
        async move { checkout(order, &mut cx, provider).await }
    };

    let report = sagas(1).saga(code).seeds(20).run().unwrap();
    for situation in ["workflow cancelled", "question answered", "sagas released"] {
        assert!(report.situations.contains_key(situation), "{situation}: {:#?}", report.situations);
    }
}

#[test]
fn earlier_orders_end_and_stock_adds_up() {
    let report = simulation::<0>(1).seeds(20).run().unwrap();
    for situation in ["workflow cancelled", "request between actors failed", "restore"] {
        assert!(report.situations.contains_key(situation), "{situation}: {:#?}", report.situations);
    }
}

/// Most real orders fail only after the faults have ended, so their refunds succeed at once.
#[test]
#[expect(deprecated, reason = "the simulator still runs undo actions")]
fn refunds_that_are_given_up_are_retried() {
    let failing = async |_, cx: WorkflowContext<Order>| {
        cx.undo(|cx| cx.step("refund", async |_| Ok(())));
        Err("sold out".into())
    };
    let mut reports = (1..100).map(|seed| simulation::<0>(seed).workflow(failing).run().unwrap());
    assert!(reports.any(|report| report.situations.contains_key("undo action retried")));
}

/// A watcher reads between the publication of a checkpoint that drops events and the release of its layer.
#[test]
fn the_count_of_events_follows_a_checkpoint_at_once() {
    simulation::<0>(286).run().unwrap();
}

#[test]
fn time_is_steady_when_an_epoch_ends_before_results_are_proposed() {
    for seed in [24, 1245, 1561] {
        simulation::<0>(seed).run().unwrap();
    }
}

/// These seeds would draw an upgrade to version 2, under which an order runs as a saga.
#[test]
fn code_never_runs_under_a_version_that_its_binary_lacks() {
    for seed in [66, 536, 1010, 1546] {
        simulation::<0>(seed).run().unwrap();
    }
}

#[test]
#[ignore = "takes minutes: see .ci/release"]
fn two_thousand_seeds_pass() {
    std::thread::scope(|threads| {
        for first in (1..=2000).step_by(500) {
            threads.spawn(move || drop(simulation::<0>(first).seeds(500).run().unwrap()));
            threads.spawn(move || drop(sagas(first).seeds(500).run().unwrap()));
        }
    });
}

#[test]
fn a_missing_undo_action_is_found() {
    let careless = async |Order { product, count, .. }, cx: WorkflowContext<Order>| {
        let cents = cx.invoke(&product, Reserve { count }).await?.map_err(Rejection::from)?;
        cx.step("charge", async |_| Ok(())).await?;
        Ok(Receipt { product, count, cents })
    };
    let failure = simulation::<0>(1).workflow(careless).seeds(10).run().unwrap_err();
    assert!(failure.property == "end" && failure.what.contains("are taken, but"), "{failure}");
}

#[test]
fn a_change_of_the_code_passes_only_if_the_version_guards_it() {
    let deploy = |since: u32| {
        let screened = move |input, cx: WorkflowContext<Order>| async move {
            if cx.version() >= since {
                cx.step("screen", async |_| Ok(())).await?;
            }
            mocked(input, cx).await
        };
        let simulation = simulation::<1>(1).upgraded_from(Actors::<Types, 0>::default);
        simulation.former_workflow(mocked).workflow(screened).seeds(6).run()
    };
    deploy(1).unwrap();
    let failure = deploy(0).unwrap_err();
    assert!(failure.property == "workflow" && failure.what.contains("`step screen`"), "{failure}");
}
