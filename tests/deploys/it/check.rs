//! Compares what the clients were told, what was paid out, and what the replicas hold.

use std::collections::{BTreeMap, BTreeSet};
use vsr_actor::Snapshot;
use vsr_deploy_tests::{Account, Bank, FEES, LedgerLine, Order, Receipt, Reply};

#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(crate) enum Violation {
    ReplicasDiffer,
    MoneyNotConserved,
    /// A balance is not the sum of the acknowledged payments.
    WrongBalance,
    CallLost,
    CallDoubled,
    /// A receipt that a client or the ledger has differs from the stored one.
    ReceiptChanged,
    /// A payment was made, but its client was told otherwise.
    RefusedCallExecuted,
    PayoutLost,
    SecondKey,
    SharedKey,
    /// An account has not received exactly one result for each payout.
    WrongResults,
    DeadLetter,
}

pub(crate) struct History {
    pub(crate) replies: Vec<Reply>,
    pub(crate) ledger: Vec<LedgerLine>,
    /// The state of each replica after the same operation, with no work left.
    pub(crate) states: [Bank<1>; 3],
}

/// The first example of each violation.
#[derive(Debug, Default)]
pub(crate) struct Findings(pub(crate) BTreeMap<Violation, String>);

impl Findings {
    fn require(&mut self, holds: bool, violation: Violation, example: impl FnOnce() -> String) {
        if !holds {
            self.0.entry(violation).or_insert_with(example);
        }
    }
}

impl History {
    fn receipts(&self) -> impl Iterator<Item = &Receipt> {
        self.replies
            .iter()
            .filter_map(|reply| if let Reply::Paid(it) = reply { Some(it) } else { None })
    }

    /// Returns one receipt for each acknowledged order.
    fn paid(&self) -> BTreeMap<&str, &Receipt> {
        self.receipts().map(|receipt| (receipt.payment.order.as_str(), receipt)).collect()
    }

    pub(crate) fn findings(&self) -> Findings {
        let mut findings = Findings::default();
        self.check_replicas(&mut findings);
        self.check_orders(&mut findings);
        self.check_accounts(&mut findings);
        self.check_payouts(&mut findings);
        findings
    }

    /// Fails at any violation, and if too little has happened for the checks to prove anything.
    pub(crate) fn assert_correct(&self) {
        let findings = self.findings().0;
        assert!(findings.is_empty(), "{findings:#?}");
        let (paid, receipts) = (self.paid(), self.receipts().count());
        for (what, count) in [
            ("payments", paid.len()),
            ("calls that panicked", self.replies.len() - receipts),
            (
                "payments that only a fixed release makes",
                paid.values().filter(|it| it.payment.is_unlucky()).count(),
            ),
            ("repeated idempotency keys", receipts - paid.len()),
            ("repeated payouts", self.ledger.len() - paid.len()),
        ] {
            println!("{count:>6} {what}");
            assert!(count > 0, "there were no {what}");
        }
    }

    /// Compares the snapshots, which hold the bytes of every actor as the replica has stored them.
    fn check_replicas(&self, findings: &mut Findings) {
        let [first, second, third] = self.states.each_ref().map(|state| {
            let mut bytes = Vec::new();
            state.snapshot().write(&mut bytes).expect("a vector takes it");
            bytes
        });
        for (id, other) in [(1, second), (2, third)] {
            findings.require(first == other, Violation::ReplicasDiffer, || {
                let same = first.iter().zip(&other).take_while(|(a, b)| a == b).count();
                format!("replicas 0 and {id} differ from byte {same} of {}", first.len())
            });
        }
    }

    fn check_orders(&self, findings: &mut Findings) {
        let (stored, paid) =
            (self.states[0].iter::<Order>().collect::<BTreeMap<_, _>>(), self.paid());
        for receipt in self.receipts().chain(self.ledger.iter().map(|line| &line.receipt)) {
            let found =
                stored.get(receipt.payment.order.as_str()).map_or(&[][..], |order| &order.receipts);
            let example = || format!("{receipt:?} is stored as {found:?}");
            findings.require(!found.is_empty(), Violation::CallLost, example);
            findings.require(found.len() <= 1, Violation::CallDoubled, example);
            findings.require(
                found.iter().all(|it| it == receipt),
                Violation::ReceiptChanged,
                example,
            );
        }
        // Every call was answered, so an order without a receipt was refused.
        for (key, order) in &stored {
            findings.require(paid.contains_key(key), Violation::RefusedCallExecuted, || {
                format!("{order:?}")
            });
        }
        let letters = self.states[0].stats().dead_letters;
        findings.require(letters == 0, Violation::DeadLetter, || format!("{letters} dead letters"));
    }

    fn check_accounts(&self, findings: &mut Findings) {
        let total: i64 = self.states[0].iter::<Account>().map(|(_, account)| account.cents).sum();
        findings.require(total == 0, Violation::MoneyNotConserved, || {
            format!("the accounts sum to {total}")
        });

        let mut expected = BTreeMap::<&str, (i64, u64)>::new();
        for Receipt { payment, fee, .. } in self.paid().into_values() {
            let (cents, payouts) = expected.entry(&payment.from).or_default();
            (*cents, *payouts) = (*cents - payment.cents - fee, *payouts + 1);
            expected.entry(&payment.to).or_default().0 += payment.cents;
            expected.entry(FEES).or_default().0 += fee;
        }
        for (key, (cents, payouts)) in expected {
            let found = self.states[0].get::<Account>(key).unwrap_or_default();
            let example = || {
                format!("{key} has {:?}, not {:?}", (found.cents, found.payouts), (cents, payouts))
            };
            findings.require(found.cents == cents, Violation::WrongBalance, example);
            findings.require(found.payouts == payouts, Violation::WrongResults, example);
        }
    }

    fn check_payouts(&self, findings: &mut Findings) {
        let (mut keys, mut orders) = (BTreeMap::<&str, BTreeSet<&str>>::new(), BTreeMap::new());
        for LedgerLine { key, receipt } in &self.ledger {
            let order = receipt.payment.order.as_str();
            keys.entry(order).or_default().insert(key);
            let first = *orders.entry(key).or_insert(order);
            findings.require(first == order, Violation::SharedKey, || {
                format!("{first} and {order} have {key}")
            });
        }
        for order in self.paid().into_keys() {
            let keys = keys.remove(order).unwrap_or_default();
            findings.require(!keys.is_empty(), Violation::PayoutLost, || order.into());
            findings
                .require(keys.len() <= 1, Violation::SecondKey, || format!("{order} has {keys:?}"));
        }
    }
}
