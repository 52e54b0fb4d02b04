//! A user's mistakes fail the simulation, and harmless deploys pass.

use super::{SEEDS_MAX, assert_failure};
use vsr_actor::actors::{
    inject::{Bug, with_bug},
    prelude::*,
};
use vsr_test::{ActorRequest, ActorSimulation};

/// Defines an order that keeps its last amount in `field`.
macro_rules! order {
    ($name:ident, $(#[$attribute:meta])* $field:ident, |$cx:ident, $cents:ident| $extra:expr) => {
        #[derive(Default, Serialize, Deserialize)]
        struct $name {
            #[serde(default)]
            $(#[$attribute])*
            $field: Option<u64>,
            is_paid: bool,
        }

        impl Actor for $name {
            const NAME: &str = "order";
            /// `None` pays the order.
            type Message = Option<u64>;
            type Reply = ();

            fn handle_commit(&mut self, $cx: &mut ActorContext<Self>, message: Option<u64>) {
                self.is_paid = message.is_none();
                if let Some($cents) = message {
                    self.$field = message;
                    $extra;
                }
            }
        }
    };
}

fn pay<A: Actor<Message = Option<u64>>>(cx: &mut ActorContext<A>, millis: u64) {
    cx.set_timer("pay", std::time::Duration::from_millis(millis), None);
}

order!(First, cents, |cx, cents| pay(cx, cents));
order!(Changed, cents, |cx, _cents| cx.send::<Changed>(cx.key(), None));
order!(Renamed, amount, |cx, cents| pay(cx, cents));
order!(Panicking, cents, |cx, cents| if cents <= 13 { panic!("unlucky") } else { pay(cx, cents) });
order!(Forgetful, cents, |cx, cents| if cents != 13 {
    pay(cx, cents)
});

fn simulation<A: Actor<Message = Option<u64>>, const VERSION: u32>() -> ActorSimulation<A, VERSION>
{
    ActorSimulation::new(1, Actors::default).operations(40).workload(|random, _| {
        ActorRequest::new::<A>(random.below(30).to_string(), Some(random.range(10, 20)))
    })
}

#[test]
fn a_panic_fails_the_simulation_unless_it_is_allowed() {
    assert_failure(simulation::<Panicking, 0>().run(), "panic", "unlucky");
    simulation::<Panicking, 0>().allow_panics().seeds(2).run().unwrap();
}

#[test]
fn a_renamed_field_fails_an_upgrade_unless_it_may_be_dropped() {
    let upgrade = || simulation::<Renamed, 1>().upgraded_from(Actors::<First>::default);
    assert_failure(upgrade().seeds(SEEDS_MAX).run(), "upgrade", "`cents`");
    upgrade().allow_dropped_field("cents").allow_dropped_field("amount").seeds(4).run().unwrap();
}

#[test]
fn an_order_that_never_finishes_fails_the_check_at_the_end() {
    let all_paid =
        |shop: &Actors<Forgetful>| match shop.iter::<Forgetful>().find(|(_, it)| !it.is_paid) {
            Some((key, _)) => Err(format!("order {key} is not paid")),
            None => Ok(()),
        };
    assert_failure(simulation().at_end(all_paid).seeds(SEEDS_MAX).run(), "end", "is not paid");
}

#[test]
fn a_changed_handler_is_deployed_and_rolled_back_without_a_version() {
    let all_paid = |shop: &Actors<Changed>| {
        shop.iter::<Changed>()
            .all(|(_, it)| it.is_paid)
            .then_some(())
            .ok_or("an order is not paid".into())
    };
    simulation().upgraded_from(Actors::<First>::default).at_end(all_paid).seeds(6).run().unwrap();
}

#[test]
fn a_handler_that_reads_a_stale_actor_is_found() {
    let run = || simulation::<Changed, 0>().run();
    assert_failure(
        with_bug(Bug::ForgetOverlay, run),
        "results",
        "has not read what the previous one wrote",
    );
}
