//! Chapter 5: tests of one account, and a simulation of the bank.
use crate::account::{Account, Bank, Message, Payout};
use std::{error::Error, time::Duration};
use vsr_actor::actors::TestActor;
use vsr_test::{ActorRequest, ActorSimulation, Prng};

const DAY: Duration = Duration::from_secs(86_400);

#[test]
fn the_rent_is_paid_when_it_is_due() -> Result<(), Box<dyn Error>> {
    let mut ada = TestActor::<Account>::new("ada");
    ada.request(Message::Deposit(500))??;
    ada.request(Message::PayLater {
        name: "rent".into(),
        after: 30 * DAY,
        to: "bob".into(),
        cents: 100,
    })??;
    ada.advance(29 * DAY)?;
    assert!(ada.take_sent::<Account>().is_empty());
    ada.advance(DAY)?;
    assert_eq!(ada.take_sent::<Account>(), [("bob".into(), Message::Credit(100))]);
    assert_eq!(ada.take_events().last().map(|balance| balance.0), Some(400));
    Ok(())
}

#[test]
fn only_a_rejected_payout_is_refunded() -> Result<(), Box<dyn Error>> {
    let mut ada = TestActor::<Account>::new("ada");
    ada.request(Message::Deposit(500))??;
    for cents in [200, 30] {
        ada.request(Message::Withdraw { iban: "DE02".into(), cents })??;
    }
    let payouts = ada.effects::<Payout>();
    ada.finish_effect::<Payout>(payouts[0].0, false)?;
    ada.fail_effect::<Payout>(payouts[1].0, "the other bank does not answer")?;
    assert_eq!(ada.state().cents, 470);
    Ok(())
}

fn random_request(random: &mut Prng, _client: usize) -> ActorRequest {
    let names = ["ada", "bob", "eve"];
    let (from, to, cents) = (random.pick(&names), random.pick(&names).into(), random.range(1, 50));
    let message = match random.below(4) {
        0 => Message::Deposit(2 * cents),
        1 => Message::Pay { to, cents },
        2 => Message::PayLater { name: "rent".into(), after: DAY, to, cents },
        _ => Message::Withdraw { iban: "DE02".into(), cents },
    };
    ActorRequest::new::<Account>(from, message)
}

fn money_is_conserved(bank: &Bank) -> Result<(), String> {
    let (mut paid_in, mut found) = (0, 0);
    for (_key, account) in bank.iter::<Account>() {
        paid_in += account.paid_in;
        found += account.cents + account.paid_out;
    }
    for (_key, message) in bank.undelivered::<Account>() {
        if let Message::Credit(cents) = message {
            found += cents;
        }
    }
    if found == paid_in { Ok(()) } else { Err(format!("{found} cents are left of {paid_in}")) }
}

#[test]
fn no_fault_loses_money() -> Result<(), vsr_test::Failure> {
    let report = ActorSimulation::new(1, Bank::default)
        .workload(random_request)
        .effect(|random, _: &Payout| random.chance(800))
        .invariant(money_is_conserved)
        .seeds(5)
        .run()?;
    println!("{report}");
    Ok(())
}
