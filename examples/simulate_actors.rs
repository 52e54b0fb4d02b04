//! Simulates accounts that pay each other, pay later by a timer, and pay out through an unreliable provider,
//! and checks that no money is lost or created.
//!
//! `cargo run -p vsr-examples --example simulate_actors`
use std::time::Duration;
use vsr_actor::actors::prelude::*;
use vsr_test::{ActorRequest, ActorSimulation, Failure, Prng};

const NAMES: [&str; 4] = ["ada", "bob", "eve", "max"];

#[derive(Default, Serialize, Deserialize)]
struct Account {
    cents: u64,
    deposited: u64,
    paid_out: u64,
}

#[derive(Debug, Serialize, Deserialize)]
enum Message {
    Deposit(u64),
    Pay { to: String, cents: u64 },
    PayTomorrow { to: String, cents: u64 },
    Receive(u64),
    Withdraw(u64),
    PaidOut(u64),
}

impl Actor for Account {
    const NAME: &str = "account";
    type Message = Message;
    type Reply = Option<u64>;

    fn handle_commit(&mut self, cx: &mut ActorContext<Self>, message: Message) -> Option<u64> {
        match message {
            Message::Deposit(cents) => {
                self.cents += cents;
                self.deposited += cents;
            }
            Message::Pay { to, cents } => {
                self.cents = self.cents.checked_sub(cents)?;
                cx.send::<Account>(to, Message::Receive(cents));
            }
            Message::PayTomorrow { to, cents } => {
                cx.set_timer("payment", Duration::from_secs(86_400), Message::Pay { to, cents });
            }
            Message::Receive(cents) => self.cents += cents,
            Message::Withdraw(cents) => {
                self.cents = self.cents.checked_sub(cents)?;
                cx.effect(Payout { cents });
            }
            Message::PaidOut(cents) => self.paid_out += cents,
        }
        cx.publish(self.cents);
        Some(self.cents)
    }
}

impl Publish for Account {
    type Event = u64;
}

#[derive(Serialize, Deserialize)]
struct Payout {
    cents: u64,
}

impl Effect for Payout {
    const NAME: &str = "payout";
    type Actor = Account;
    /// Whether the provider has accepted it.
    type Output = bool;

    fn into_message(self, result: Result<bool, GaveUp>) -> Option<Message> {
        Some(if result == Ok(true) { Message::PaidOut(self.cents) } else { Message::Receive(self.cents) })
    }
}

fn request(random: &mut Prng, _client: usize) -> ActorRequest {
    let (from, to, cents) = (random.pick(&NAMES), random.pick(&NAMES).into(), random.range(1, 50));
    let message = match random.below(4) {
        0 => Message::Deposit(2 * cents),
        1 => Message::Pay { to, cents },
        2 => Message::PayTomorrow { to, cents },
        _ => Message::Withdraw(cents),
    };
    ActorRequest::new::<Account>(from, message)
}

fn money_is_conserved(bank: &Actors<Account>) -> Result<(), String> {
    let (mut deposited, mut found) = (0, 0);
    for (_key, account) in bank.iter::<Account>() {
        deposited += account.deposited;
        found += account.cents + account.paid_out;
    }
    for (_key, message) in bank.undelivered::<Account>() {
        if let Message::Receive(cents) | Message::PaidOut(cents) = message {
            found += cents;
        }
    }
    found += bank.effects::<Payout>().map(|(_key, payout, _status)| payout.cents).sum::<u64>();
    if found == deposited { Ok(()) } else { Err(format!("{found} cents are left of {deposited}")) }
}

fn main() -> Result<(), Failure> {
    let report = ActorSimulation::new(1, Actors::<Account>::default)
        .workload(request)
        .effect(|random, _: &Payout| random.chance(800))
        .invariant(money_is_conserved)
        .seeds(5)
        .run()?;
    println!("{report}");
    for (situation, count) in &report.situations {
        println!("{count:6} {situation}");
    }
    println!("no cent was lost or created");
    Ok(())
}
