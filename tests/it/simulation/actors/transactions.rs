//! An application's own simulation, with transactions. `tests/it/transactions` judges their rules.

use super::{SEEDS_MAX, assert_failure, assert_occurred};
use std::time::Duration;
use vsr_actor::{
    actor,
    actors::{
        inject::{Bug, with_bug},
        prelude::*,
    },
};
use vsr_test::{ActorRequest, ActorSimulation, Prng};

const KEYS: [&str; 5] = ["ada", "bob", "cy", "di", "ed"];
const CENTS_MAX: i64 = 100;
const DELAY: Duration = Duration::from_millis(200);

#[derive(Default, Serialize, Deserialize)]
struct Wallet {
    cents: i64,
}

#[actor(name = "wallet", event = i64, derive(Debug))]
impl Wallet {
    #[transaction]
    fn pay(&mut self, tx: &mut Transaction<Self>, to: String, cents: i64) -> Result<(), String> {
        self.cents -= cents;
        tx.publish(-cents);
        tx.invoke(to, Receive { cents })?;
        tx.effect(Receipt);
        Ok(())
    }

    #[transaction]
    fn receive(&mut self, tx: &mut Transaction<Self>, cents: i64) -> Result<(), String> {
        self.cents += cents;
        tx.publish(cents);
        tx.effect(Receipt);
        tx.cancel_timer("payment");
        if self.cents > CENTS_MAX { Err("the wallet is full".into()) } else { Ok(()) }
    }

    /// Lets another wallet try a payment, and then takes all that it has left.
    #[transaction]
    fn absorb(
        &mut self,
        tx: &mut Transaction<Self>,
        other: String,
        to: String,
    ) -> Result<(), String> {
        _ = tx.invoke(&other, Pay { to, cents: CENTS_MAX });
        self.cents += tx.invoke(other, Close);
        tx.publish(self.cents);
        Ok(())
    }

    #[message]
    fn close(&mut self, cx: &mut ActorContext<Self>) -> i64 {
        cx.delete();
        self.cents
    }

    #[message]
    fn pay_later(&mut self, cx: &mut ActorContext<Self>, to: String, cents: i64) {
        cx.set_timer("payment", DELAY, Pay { to, cents }.into());
    }

    #[message]
    fn collect(&mut self, cx: &mut ActorContext<Self>, from: String, cents: i64) {
        cx.ask::<Self>(from, Pay { to: cx.key().into(), cents }.into(), Collected.into());
    }

    #[message]
    fn collected(&mut self) {}

    #[index]
    fn by_cents(&self) -> Option<i64> {
        Some(self.cents)
    }
}

#[derive(Serialize, Deserialize)]
struct Receipt;

impl Effect for Receipt {
    const NAME: &str = "receipt";
    type Actor = Wallet;
    type Output = ();

    fn into_message(self, _: Result<(), GaveUp>) -> Option<WalletMessage> {
        None
    }
}

fn request(random: &mut Prng, _client: usize) -> ActorRequest {
    let other = random.pick(&KEYS).to_string();
    let cents = random.range(1, 100) as i64;
    let message = match random.below(6) {
        0 => Absorb { other, to: random.pick(&KEYS).into() }.into(),
        1 => Collect { from: other, cents }.into(),
        2 | 3 => PayLater { to: other, cents }.into(),
        _ => Pay { to: other, cents }.into(),
    };

    let request = ActorRequest::new::<Wallet>(random.pick(&KEYS), message);
    if random.chance(300) {
        request.with_idempotency_key(random.below(1000).to_string())
    } else {
        request
    }
}

fn is_balanced(wallets: &Actors<Wallet>) -> Result<(), String> {
    let sum: i64 = wallets.iter::<Wallet>().map(|(_, wallet)| wallet.cents).sum();
    if sum == 0 { Ok(()) } else { Err(format!("the sum is {sum}")) }
}

fn simulation() -> ActorSimulation<Wallet> {
    ActorSimulation::new(1, Actors::default)
        .operations(50)
        .workload(request)
        .effect(|_, _: &Receipt| ())
        .invariant(is_balanced)
}

#[test]
fn an_invariant_over_several_actors_holds_after_every_operation() {
    let seeds = std::env::var("ACTOR_SEEDS").map_or(6, |seeds| seeds.parse().unwrap());
    let report = simulation().seeds(seeds).run().unwrap();

    assert_occurred(&report, &["actor invoked", "actor deleted", "timer cancelled", "event seen"]);
    assert_occurred(&report, &["request repeated", "request panicked", "dead letter retried"]);
}

#[test]
fn an_invariant_finds_half_of_a_transaction() {
    let result = with_bug(Bug::InvokeStaleActor, || simulation().seeds(SEEDS_MAX).run());
    assert_failure(result, "invariant", "the sum is");
}
