//! An application that uses every feature of actors, in two versions.

use std::time::{Duration, SystemTime, UNIX_EPOCH};
use vsr_actor::actors::prelude::*;
use vsr_test::{ActorRequest, ActorSimulation, Prng};

const KEYS: [&str; 3] = ["a", "b", "c"];

/// Timers are due at multiples of this many milliseconds, so that many are due together.
const GRID: u64 = 200;

/// Holds the money of closed accounts and of payouts.
#[derive(Default, Serialize, Deserialize)]
pub(super) struct Vault(i64);

impl Actor for Vault {
    const NAME: &str = "vault";
    type Message = i64;
    type Reply = ();

    fn handle_commit(&mut self, _cx: &mut ActorContext<Self>, cents: i64) {
        self.0 += cents;
    }
}

/// Defines one version. The new one adds `field` to the actor, its reply and its event, and adds `Message`.
macro_rules! version {
    ($module:ident $(, $field:ident, $message:ident)?) => {
        pub(super) mod $module {
            use super::*;

            #[derive(Default, Serialize, Deserialize)]
            pub(crate) struct Account {
                pub(super) cents: i64,
                pub(super) was_early: bool,
                note: String,
                $(#[serde(default)] $field: u64,)?
            }

            #[derive(Serialize, Deserialize)]
            pub(crate) struct Balance {
                cents: i64,
                $(#[serde(default)] $field: u64,)?
            }

            #[derive(Debug, Serialize, Deserialize)]
            pub(crate) enum Message {
                $($message,)?
                PayAll(i64),
                Receive(i64),
                Remind { name: String, slots: u64 },
                Ring(SystemTime),
                Cancel(String),
                Withdraw(i64),
                PaidOut(i64),
                Note(usize),
                Close,
                Subscribe(String),
                Bill,
                WithdrawBriefly(i64),
                Abort(Position),
            }

            #[derive(Serialize, Deserialize)]
            pub(crate) struct Mail;

            impl Effect for Mail {
                const NAME: &str = "mail";
                type Actor = Account;
                type Output = ();
            }

            #[derive(Serialize, Deserialize)]
            pub(crate) struct Payout(pub(super) i64);

            impl Actor for Account {
                const NAME: &str = "account";
                type Message = Message;
                type Reply = Balance;

                $(fn introduced_in(message: &Message) -> u32 {
                    matches!(message, Message::$message).into()
                })?

                fn handle_commit(&mut self, cx: &mut ActorContext<Self>, message: Message) -> Balance {
                    match message {
                        $(Message::$message => self.$field += 1,)?
                        Message::PayAll(cents) => {
                            for key in KEYS {
                                self.cents -= cents;
                                cx.send::<Account>(key, Message::Receive(cents));
                            }
                        }
                        Message::Receive(cents) => self.cents += cents,
                        Message::Remind { name, slots } => {
                            let now = cx.now().duration_since(UNIX_EPOCH).unwrap().as_millis() as u64;
                            let due = UNIX_EPOCH + Duration::from_millis((now / GRID + slots) * GRID);
                            cx.set_timer_at(name, due, Message::Ring(due));
                        }
                        Message::Ring(due) => self.was_early |= cx.now() < due,
                        Message::Cancel(name) => cx.cancel_timer(name),
                        Message::Withdraw(cents) => {
                            self.cents -= cents;
                            cx.effect(Payout(cents));
                        }
                        Message::WithdrawBriefly(cents) => {
                            self.cents -= cents;
                            let id = cx.start_effect(Payout(cents));
                            // Several, so that one often has to wait ahead of the next message.
                            (0..3).for_each(|_| cx.send::<Account>(cx.key(), Message::Bill));
                            cx.send::<Account>(cx.key(), Message::Abort(id));
                        }
                        Message::Abort(id) => cx.cancel_effect(id),
                        Message::Subscribe(name) => cx.set_interval(name, Duration::from_secs(3), Message::Bill),
                        Message::Bill => cx.effect(Mail),
                        Message::PaidOut(cents) => cx.send::<Vault>("payouts", cents),
                        Message::Note(length) => self.note = "x".repeat(length),
                        Message::Close => {
                            cx.send::<Vault>("closed", self.cents);
                            cx.delete();
                        }
                    }
                    let balance = || Balance { cents: self.cents, $($field: self.$field)? };
                    cx.publish(balance());
                    balance()
                }
            }

            impl Publish for Account {
                type Event = Balance;
            }

            impl Effect for Payout {
                const NAME: &str = "payout";
                type Actor = Account;
                type Output = bool;

                /// Large payouts that are given up wait for an operator, unless they are discarded.
                fn into_message(self, result: Result<bool, GaveUp>) -> Option<Message> {
                    match result {
                        Ok(true) => Some(Message::PaidOut(self.0)),
                        Err(gave_up) if self.0 > 50 && gave_up.reason == "simulated" => None,
                        _ => Some(Message::Receive(self.0)),
                    }
                }
            }
        }
    };
}

version!(old);
version!(new, visits, Visit);

use new::{Account, Mail, Message, Payout};

pub(super) type Types = (Account, Vault);
pub(super) type OldBank = Actors<(old::Account, Vault), 0>;

pub(super) fn request(random: &mut Prng, _client: usize) -> ActorRequest {
    let (cents, name) = (random.range(1, 100) as i64, random.pick(&["x", "y", "z"]).into());
    let message = match random.below(24) {
        0..4 => Message::PayAll(cents),
        4..10 => Message::Remind { name, slots: random.pick(&[0, 1, 1, 2, 5, 400_000]) },
        10..14 => Message::Withdraw(cents),
        14..17 => Message::Note(random.index(80)),
        17 => Message::Cancel(name),
        18 => Message::Visit,
        19 => Message::Subscribe(name),
        20..23 => Message::WithdrawBriefly(cents),
        _ => Message::Close,
    };
    let request = ActorRequest::new::<Account>(random.pick(&KEYS), message);
    if random.chance(200) {
        request.with_idempotency_key(random.below(20).to_string())
    } else {
        request
    }
}

pub(super) fn is_sound(bank: &Actors<Types, 1>) -> Result<(), String> {
    let mut sum = bank.iter::<Vault>().map(|(_, vault)| vault.0).sum::<i64>();
    for (key, account) in bank.iter::<Account>() {
        if account.was_early {
            return Err(format!("a timer of {key} was early"));
        }
        sum += account.cents;
    }
    for (_, message) in bank.undelivered::<Account>() {
        if let Message::Receive(cents) | Message::PaidOut(cents) = message {
            sum += cents;
        }
    }
    sum += bank.undelivered::<Vault>().map(|(_, cents)| cents).sum::<i64>();
    sum += bank.effects::<Payout>().map(|(_, payout, _)| payout.0).sum::<i64>();
    if sum == 0 { Ok(()) } else { Err(format!("the sum is {sum}")) }
}

/// Returns a simulation without an invariant.
pub(super) fn simulation(seed: u64) -> ActorSimulation<Types, 1> {
    ActorSimulation::new(seed, Actors::default)
        .operations(50)
        .workload(request)
        .effect(|random, _: &Payout| random.chance(700))
        .effect(|_, _: &Mail| ())
}

pub(super) fn large_note(random: &mut Prng) -> ActorRequest {
    ActorRequest::new::<new::Account>(random.pick(&KEYS), new::Message::Note(300 + random.index(3)))
}
