//! Compares what the users were told with the mock's ledger, the events and the final state.

use super::load::Watched;
use crate::http::Frame;
use serde_json::{Value, json};
use std::collections::{BTreeMap, BTreeSet};

#[derive(Clone)]
pub(super) struct History {
    pub(super) acknowledged: Vec<(&'static str, Value)>,
    /// The entries of the mock, one for each idempotency key.
    pub(super) charges: Vec<Value>,
    pub(super) webhooks: Vec<Value>,
    /// All events, read in one piece after the faults.
    pub(super) events: Vec<Frame>,
    pub(super) watchers: Vec<Watched>,
    pub(super) auctions: Vec<Value>,
    /// The stored state of each wallet, by its name.
    pub(super) wallets: BTreeMap<String, Value>,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(super) enum Violation {
    MoneyNotConserved,
    WrongWallet,
    ChargeLost,
    ChargeDoubled,
    BidLost,
    BidDoubled,
    WrongWinner,
    AuctionLost,
    AuctionDoubled,
    NotClosed,
    ClosedEarly,
    WebhookLost,
    WebhookDoubled,
    WatcherGap,
    WatcherRepeat,
    WatcherOrder,
}
use Violation::*;

/// The first example of each kind of violation.
#[derive(Debug, Default)]
pub(super) struct Findings(pub(super) BTreeMap<Violation, String>);

impl Findings {
    fn require(&mut self, holds: bool, violation: Violation, example: impl ToString) {
        if !holds {
            self.0.entry(violation).or_insert_with(|| example.to_string());
        }
    }

    /// Requires that both sides have the same values equally often.
    fn compare(
        &mut self,
        expected: impl Iterator<Item = Value>,
        actual: impl Iterator<Item = Value>,
        [missing, surplus]: [Violation; 2],
    ) {
        let mut counts = BTreeMap::<String, i64>::new();
        for (value, count) in expected.map(|it| (it, -1)).chain(actual.map(|it| (it, 1))) {
            *counts.entry(value.to_string()).or_default() += count;
        }
        for (value, count) in counts {
            self.require(count == 0, if count < 0 { missing } else { surplus }, value);
        }
    }
}

fn cents(value: &Value) -> i64 {
    value["cents"].as_i64().expect("an amount")
}

impl History {
    pub(super) fn requests(&self, path: &str) -> impl Iterator<Item = &Value> {
        self.acknowledged.iter().filter(move |(it, _)| *it == path).map(|(_, body)| body)
    }

    /// Returns each bid with this outcome, and its auction afterwards.
    pub(super) fn bids(&self, outcome: &str) -> impl Iterator<Item = (&Value, &Value)> {
        self.events
            .iter()
            .filter_map(move |it| Some((it.data["change"].get(outcome)?, &it.data["auction"])))
    }

    pub(super) fn check(&self) -> Findings {
        let mut findings = Findings::default();
        self.check_money(&mut findings);
        self.check_auctions(&mut findings);
        for watcher in &self.watchers {
            let values = |frames: &[Frame]| {
                frames.iter().map(|it| json!([it.id, it.data])).collect::<Vec<_>>()
            };
            let (expected, actual) = (values(&self.events), values(&watcher.events));
            findings.require(expected == actual, WatcherOrder, "the sequences differ");
            findings.compare(expected.into_iter(), actual.into_iter(), [WatcherGap, WatcherRepeat]);
        }
        findings
    }

    fn check_money(&self, findings: &mut Findings) {
        let charges = self.charges.iter().map(|charge| &charge["body"]);
        let charges =
            charges.map(|body| json!({ "wallet": body["wallet"], "cents": body["cents"] }));
        findings.compare(self.requests("top-ups").cloned(), charges, [ChargeLost, ChargeDoubled]);

        let paid = || self.charges.iter().filter(|it| it["status"] == 200).map(|it| &it["body"]);
        let (charged, held) =
            (paid().map(cents).sum::<i64>(), self.wallets.values().map(cents).sum::<i64>());
        findings.require(
            charged == held,
            MoneyNotConserved,
            format!("{charged} charged, {held} in wallets"),
        );

        let sales = self.auctions.iter().filter(|it| !it["best"].is_null());
        let sales = sales.map(|it| (&it["best"]["bidder"], &it["seller"], cents(&it["best"])));
        let gifts = || self.requests("gifts").map(|it| (&it["wallet"], &it["to"], cents(it)));
        let top_ups = paid().map(|it| (&Value::Null, &it["wallet"], cents(it)));
        let transfers: Vec<_> = sales.chain(gifts()).chain(top_ups).collect();
        for (name, wallet) in &self.wallets {
            let share = |party: &Value, cents: i64| if party == name { cents } else { 0 };
            let balance: i64 =
                transfers.iter().map(|(from, to, it)| share(to, *it) - share(from, *it)).sum();
            let given: i64 = gifts().map(|(from, _, cents)| share(from, cents)).sum();
            let declined = self
                .charges
                .iter()
                .filter(|it| it["status"] == 402 && it["body"]["wallet"] == *name);
            let expected = [balance, given, declined.count() as i64];
            let actual =
                ["cents", "given", "declined_top_ups"].map(|it| wallet[it].as_i64().unwrap_or(0));
            findings.require(
                actual == expected,
                WrongWallet,
                format!("{name:?}: {actual:?}, not {expected:?}"),
            );
        }
    }

    fn check_auctions(&self, findings: &mut Findings) {
        let summary = |auction: &Value| json!([auction["id"], auction["title"], auction["seller"]]);
        let (opened, stored) =
            (self.requests("auctions").map(summary), self.auctions.iter().map(summary));
        findings.compare(opened, stored, [AuctionLost, AuctionDoubled]);

        let bids = self.bids("Accepted").chain(self.bids("Refunded"));
        let bids = bids
            .map(|(bid, on)| json!({ "auction": on["id"], "wallet": bid["bidder"], "cents": bid["cents"] }));
        findings.compare(self.requests("bids").cloned(), bids, [BidLost, BidDoubled]);

        // The winner is the first of the highest bids before the auction closed.
        let (mut winners, mut closed) = (BTreeMap::<String, &Value>::new(), BTreeSet::new());
        for Frame { data, .. } in &self.events {
            let (id, change) = (data["auction"]["id"].to_string(), &data["change"]);
            if change == "Closed" {
                closed.insert(id);
            } else if let Some(bid) = change.get("Accepted") {
                let is_late = closed.contains(&id);
                let is_highest =
                    winners.insert(id, bid).is_none_or(|best| cents(best) < cents(bid));
                findings.require(is_highest && !is_late, WrongWinner, data);
            }
        }
        for auction in &self.auctions {
            let id = auction["id"].to_string();
            findings.require(
                auction["is_open"] == false && closed.contains(&id),
                NotClosed,
                auction,
            );
            let winner = winners.get(&id).copied().unwrap_or(&Value::Null);
            findings.require(auction["best"] == *winner, WrongWinner, auction);
        }

        let webhooks = self.webhooks.iter().map(|it| it["body"].clone());
        findings.compare(self.auctions.iter().cloned(), webhooks, [WebhookLost, WebhookDoubled]);
        for webhook in &self.webhooks {
            let is_due = webhook["received_at"].as_u64() >= webhook["body"]["closes_at"].as_u64();
            findings.require(is_due, ClosedEarly, webhook);
        }
    }

    /// Damages a correct history in one way for each violation, and expects the checker to report it.
    pub(super) fn expect_damage_to_be_found(&self) {
        fn double<T: Clone>(items: &mut Vec<T>) {
            items.push(items[0].clone());
        }
        fn add_cent(history: &mut History, wallet: usize, amount: i64) {
            let wallet = history.wallets.values_mut().nth(wallet).expect("it exists");
            wallet["cents"] = (cents(wallet) + amount).into();
        }
        fn first_bid(history: &History) -> usize {
            history
                .events
                .iter()
                .position(|it| it.data["change"].is_object())
                .expect("there are bids")
        }
        type Damage = fn(&mut History);
        let damages: [(Violation, Damage); 16] = [
            (MoneyNotConserved, |it| add_cent(it, 0, 1)),
            (WrongWallet, |it| {
                [(0, 1), (1, -1)].into_iter().for_each(|(to, cent)| add_cent(it, to, cent))
            }),
            (ChargeLost, |it| _ = it.charges.pop()),
            (ChargeDoubled, |it| double(&mut it.charges)),
            (BidLost, |it| _ = it.events.remove(first_bid(it))),
            (BidDoubled, |it| it.events.push(it.events[first_bid(it)].clone())),
            (WrongWinner, |it| it.auctions[0]["best"] = json!({ "bidder": "other", "cents": 1 })),
            (AuctionLost, |it| _ = it.auctions.pop()),
            (AuctionDoubled, |it| double(&mut it.auctions)),
            (NotClosed, |it| it.auctions[0]["is_open"] = true.into()),
            (ClosedEarly, |it| it.webhooks[0]["received_at"] = 0.into()),
            (WebhookLost, |it| _ = it.webhooks.pop()),
            (WebhookDoubled, |it| double(&mut it.webhooks)),
            (WatcherGap, |it| _ = it.watchers[0].events.remove(5)),
            (WatcherRepeat, |it| double(&mut it.watchers[0].events)),
            (WatcherOrder, |it| it.watchers[0].events.swap(5, 6)),
        ];
        assert!(self.check().0.is_empty(), "the history must be correct before it is damaged");
        for (violation, damage) in damages {
            let mut history = self.clone();
            damage(&mut history);
            assert!(history.check().0.contains_key(&violation), "{violation:?} was not found");
        }
    }
}
