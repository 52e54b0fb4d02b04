//! Chapter 5: unit tests, and a simulation of the bank.
use crate::account::*;
use std::{error::Error, time::Duration};
use vsr_server::prelude::*;
use vsr_test::{ActorRequest, ActorSimulation, Prng};

const DAY: Duration = Duration::from_secs(86_400);

#[test]
fn the_rent_is_paid_when_it_is_due() -> Result<(), Box<dyn Error>> {
    let mut rent = TestActor::<Transfer>::new("rent");
    let mut ada = rent.actor::<Account>("ada");
    ada.invoke(Deposit { cents: 500 })??;
    let pay = Pay { to: "bob".into(), cents: 100 };
    rent.invoke(Plan { after: 30 * DAY, from: "ada".into(), pay })?;

    rent.advance(29 * DAY)?;
    assert_eq!(rent.state().outcome, None);
    rent.advance(DAY)?;
    assert_eq!(rent.actor::<Account>("bob").state().cents, 100);
    assert_eq!(ada.take_events().last().map(|balance| balance.0), Some(400));
    Ok(())
}

#[test]
fn a_refused_credit_takes_the_debit_back() -> Result<(), Box<dyn Error>> {
    let mut ada = TestActor::<Account>::new("ada");
    ada.with_actor("bob", Account { cents: u64::MAX, ..Account::default() });
    ada.invoke(Deposit { cents: 500 })??;

    assert_eq!(ada.invoke(Pay { to: "bob".into(), cents: 100 })?, Err("too much money".into()));
    assert_eq!(ada.state().cents, 500);
    Ok(())
}

#[test]
fn only_a_rejected_address_is_marked_as_bad() -> Result<(), Box<dyn Error>> {
    let mut ada = TestActor::<Account>::new("ada");
    ada.invoke(Deposit { cents: 500 })??;
    for email in ["nowhere", "ada@example.org"] {
        ada.invoke(Withdraw { email: email.into(), cents: 30 })??;
    }

    let receipts = ada.effects::<Receipt>();
    ada.finish_effect::<Receipt>(receipts[0].0, false)?;
    ada.fail_effect::<Receipt>(receipts[1].0, "the mail service does not answer")?;
    assert_eq!(ada.state().bad_email.as_deref(), Some("nowhere"));
    Ok(())
}

fn random_request(random: &mut Prng, _client: usize) -> ActorRequest {
    let names = ["ada", "bob", "eve"];
    let from = random.pick(&names);
    let cents = random.range(1, 50);
    let pay = Pay { to: random.pick(&names).into(), cents };

    match random.below(4) {
        0 => ActorRequest::invoke(from, Deposit { cents: 2 * cents }),
        1 => ActorRequest::invoke(from, pay),
        2 => ActorRequest::invoke(from, Plan { after: DAY, from: from.into(), pay }),
        _ => ActorRequest::invoke(from, Withdraw { email: "ada@example.org".into(), cents }),
    }
}

fn money_is_conserved(bank: &Bank) -> Result<(), String> {
    let (mut paid_in, mut found) = (0, 0);
    for (_key, account) in bank.iter::<Account>() {
        paid_in += account.paid_in;
        found += account.cents + account.paid_out;
    }
    if found == paid_in { Ok(()) } else { Err(format!("{found} cents are left of {paid_in}")) }
}

#[test]
fn no_fault_loses_money() -> Result<(), vsr_test::Failure> {
    let report = ActorSimulation::new(1, Bank::default)
        .workload(random_request)
        .effect(|random, _: &Receipt| random.chance(800))
        .invariant(money_is_conserved)
        .seeds(5)
        .run()?;
    println!("{report}");
    Ok(())
}
