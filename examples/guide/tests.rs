use crate::{account::*, payout::*, wire::Wire};
use std::{error::Error, sync::mpsc};
use vsr_server::prelude::*;
use vsr_test::{ActorRequest, ActorSimulation, Failure};

fn holding(cents: u64) -> Account {
    Account { cents }
}

#[test]
fn a_refused_deposit_takes_the_withdrawal_back() -> Result<(), Box<dyn Error>> {
    let mut ada = TestActor::<Account>::new("ada");
    ada.set_state(&holding(500));
    ada.with_actor("bob", holding(u64::MAX));

    assert_eq!(ada.invoke(Pay { to: "bob".into(), cents: 100 })?, Err(Refused::TooMuch));
    assert_eq!(ada.state().cents, 500);
    Ok(())
}

fn payout() -> Payout {
    Payout { account: "ada".into(), payee: "DE89".into(), cents: 2000 }
}

#[test]
fn a_payout_without_a_verdict_is_undone() {
    let mut test = TestWorkflow::start_saga("17", payout(), Payout::run);
    test.with_actor("ada", holding(5000));
    test.advance(3 * DAY);

    assert_eq!(test.result(), Some(Err(Refused::NotApproved.into())));
    assert_eq!(test.actor::<Account>("ada").state().cents, 5000);
}

#[test]
fn the_account_pays_for_exactly_what_is_wired() {
    TestWorkflow::check_saga("17", payout(), Payout::run, |test| {
        let (other_bank, wires) = mpsc::channel();
        test.with_actor("ada", holding(5000));
        test.on_step_with("wire", move |wire: Wire, _attempt| {
            other_bank.send(wire.cents)?;
            Ok(Ok::<_, Refused>("transfer".to_owned()))
        });
        _ = test.signal(true); // it fails if a fault has aborted the saga

        let (wired, fee) = if test.result().unwrap().is_ok() { (2000, 25) } else { (0, 0) };
        assert_eq!(wires.try_iter().sum::<u64>(), wired);
        assert_eq!(test.actor::<Account>("ada").state().cents, 5000 - wired - fee);
    });
}

#[test]
fn no_fault_loses_money() -> Result<(), Failure> {
    let names = ["ada", "bob", "eve"];

    ActorSimulation::new(1, Actors::<Account>::default)
        .workload(move |random, _client| {
            let from = random.pick(&names);
            let pay = Pay { to: random.pick(&names).into(), cents: random.range(1, 99) };
            match random.below(4) {
                0 => ActorRequest::invoke(from, Open),
                1 => ActorRequest::invoke(from, Deposit { cents: 100 }),
                _ => ActorRequest::invoke(from, pay),
            }
        })
        .invariant(|bank| {
            let total: u64 = bank.iter::<Account>().map(|(_key, account)| account.cents).sum();
            if total.is_multiple_of(100) { Ok(()) } else { Err(format!("the total is {total}")) }
        })
        .seeds(5)
        .run()?;
    Ok(())
}
