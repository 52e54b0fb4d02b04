//! Compares the payers' acknowledgements, the group's books and the bank's statement.

use super::{
    application::{NOT_APPROVED, WALLETS, next_wallet, share},
    bank::{Booking, Kind, Statement},
    books::{Backlog, Books, Outcome},
    payments::Acknowledged,
};
use std::collections::BTreeMap;
use vsr_actor::actors::workflows::WorkflowStatus;

/// The number of cases that are shown for each kind of problem.
const EXAMPLES_MAX: usize = 3;

pub(super) fn problems(
    acknowledged: &Acknowledged,
    books: &Books,
    statement: &Statement,
) -> Vec<String> {
    let problems = [
        (!books.is_on_disk).then(|| "the actors are not on disk".to_owned()),
        (books.backlog != Backlog::default())
            .then(|| format!("work is unfinished: {:?}", books.backlog)),
        summarise(
            "payments were neither done once nor undone once",
            &wrong_payments(acknowledged, books, statement),
        ),
        summarise("wallets disagree with the bank", &wrong_balances(books, statement)),
        summarise("wallets have lost or doubled a timer or a message", &wrong_shares(books)),
    ];
    problems.into_iter().flatten().collect()
}

fn summarise(problem: &str, cases: &[String]) -> Option<String> {
    let examples = cases.chunks(EXAMPLES_MAX).next()?;
    Some(format!("{} {problem}, such as:\n  {}", cases.len(), examples.join("\n  ")))
}

fn wrong_payments(
    acknowledged: &Acknowledged,
    books: &Books,
    statement: &Statement,
) -> Vec<String> {
    let mut booked = BTreeMap::<u64, Vec<Kind>>::new();
    for booking in &statement.bookings {
        booked.entry(booking.payment.id).or_default().push(booking.kind);
    }

    let mut cases = Vec::new();
    for (id, &is_approved) in acknowledged {
        let kinds = booked.remove(id).unwrap_or_default();
        match books.workflows.get(&id.to_string()) {
            Some(outcome) if has_ended_properly(outcome, &kinds, is_approved) => {}
            Some(outcome) => {
                cases.push(format!("payment {id} has {outcome:?}, and the bank has {kinds:?}"))
            }
            None => cases.push(format!("payment {id} is lost, and the bank has {kinds:?}")),
        }
    }

    cases.extend(
        booked.keys().map(|id| format!("payment {id} is booked, but no payer has started it")),
    );
    cases
}

fn has_ended_properly(outcome: &Outcome, booked: &[Kind], is_approved: bool) -> bool {
    match (outcome.status, booked) {
        (WorkflowStatus::Completed, [Kind::Charge, Kind::Settle]) => is_approved,
        (WorkflowStatus::Failed, [Kind::Charge, Kind::Refund]) => {
            outcome.reason.as_deref() == Some(NOT_APPROVED)
        }
        // A cancellation can come before the charge has begun.
        (WorkflowStatus::Cancelled, [] | [Kind::Charge, Kind::Refund]) => true,
        _ => false,
    }
}

/// Checks that money is conserved. It compares each wallet, because errors could cancel out in a total.
fn wrong_balances(books: &Books, statement: &Statement) -> Vec<String> {
    let mut expected = [0; WALLETS];
    for Booking { kind, payment } in &statement.bookings {
        let cents = match kind {
            Kind::Charge => payment.cents,
            Kind::Refund => -payment.cents,
            Kind::Settle => 0,
        };
        expected[payment.wallet] += cents - share(cents);
        expected[next_wallet(payment.wallet)] += share(cents);
    }

    let held = |wallet: usize| books.wallets[wallet].cents;
    (0..WALLETS)
        .filter(|&wallet| held(wallet) != expected[wallet])
        .map(|wallet| {
            format!("wallet {wallet} has {} cents instead of {}", held(wallet), expected[wallet])
        })
        .collect()
}

fn wrong_shares(books: &Books) -> Vec<String> {
    let describe = |wallet: usize| {
        let received = books.wallets[next_wallet(wallet)].shares_received;
        format!(
            "wallet {wallet} is {:?}, and the next has received {received}",
            books.wallets[wallet]
        )
    };
    (0..WALLETS).filter(|&wallet| !books.has_forwarded_all(wallet)).map(describe).collect()
}
