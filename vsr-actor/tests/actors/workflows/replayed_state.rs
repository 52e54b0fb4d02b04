//! The state that the code sees when it runs again: after a deploy, in a retried undo action, or in a dropped branch.
//!
//! Each case is a list of [`Row`]s: what happens to one workflow, and what the bank must then have booked.

use super::*;
use Row::*;
use WorkflowStatus::{Cancelled, Completed, Failed, Stuck, UndoFailed};
use futures_util::{FutureExt, future::BoxFuture};
use std::mem;
use vsr_actor::actors::reads::Reads;

#[derive(Serialize, Deserialize)]
pub(super) struct Tab;

#[derive(Clone, Default, Serialize, Deserialize)]
pub(super) struct Bill {
    items: Vec<u64>,
    paid: u64,
    is_approved: bool,
    is_locked: bool,
    note: String,
    card: Card,
}

#[derive(Clone, Default, Serialize, Deserialize)]
struct Card {
    number: u64,
    charged: u64,
}

#[derive(Serialize, Deserialize)]
enum Change {
    Add(u64),
    Approve,
    Annotate,
    UseCard(u64),
}

type TabCx = WorkflowContext<Tab>;

impl Workflow for Tab {
    const NAME: &str = "tab";
    type Signal = ();
    type Output = String;

    fn reads() -> Reads<Run<Self>> {
        Reads::new().update::<Change>()
    }
}

impl WorkflowState for Tab {
    type State = Bill;
}

impl WorkflowUpdate<Change> for Tab {
    const UPDATE: &str = "change";
    type Accepted = ();
    type Refused = ();

    fn update(bill: &mut Bill, change: Change) -> Result<(), ()> {
        match change {
            Change::Add(item) => bill.items.push(item),
            Change::Approve => bill.is_approved = true,
            Change::Annotate => bill.note += "urgent",
            Change::UseCard(number) => bill.card.number = number,
        }
        Ok(())
    }
}

/// Books each idempotency key once.
#[derive(Clone, Default)]
struct Bank {
    bookings: Arc<Mutex<Vec<(String, String)>>>,
    refused: Arc<Mutex<Option<&'static str>>>,
}

impl Bank {
    /// Starts a step without an input, so that only its place in the code decides its key.
    fn book(&self, cx: &TabCx, name: &'static str, amount: u64) -> Pending<()> {
        let bank = self.clone();
        cx.step(name, async move |attempt| {
            sleep(SECOND).await;
            let booking = format!("{name} {amount}");
            if *bank.refused.lock().unwrap() == Some(&booking) {
                return Err(Retry::never("down").into());
            }

            let mut bookings = bank.bookings.lock().unwrap();
            if bookings.iter().all(|(key, _)| *key != attempt.key) {
                bookings.push((attempt.key, booking));
            }
            Ok(())
        })
    }
}

type Code = Box<dyn Fn(TabCx, Bank) -> BoxFuture<'static, Ended> + Send + Sync>;

/// All bookings so far, in order.
type Bookings = &'static [&'static str];

enum Row {
    /// Runs this code from now on. Every deploy but the first comes with a failover.
    Deploy(Code),
    /// Sends an update, which must be accepted.
    Apply(Change),
    BankRefuses(&'static str),
    CancelWorkflow,
    RetryWorkflow,
    /// Retries the workflow once the bank accepts all bookings again.
    RepairAndRetry,
    Settles(WorkflowStatus, Bookings),
    /// The workflow is stuck, for a reason that contains this text.
    IsStuck(&'static str, Bookings),
    /// The undo has failed, and an operator must decide.
    NeedsDecision(Bookings),
    /// No booking is wrong or repeated, and a missing one needs an operator. The order does not matter.
    BooksOnceOrAsks(Bookings),
}

fn deploy<F>(code: impl Fn(TabCx, Bank) -> F + Send + Sync + 'static) -> Row
where
    F: Future<Output = Ended> + Send + 'static,
{
    Deploy(Box::new(move |cx, bank| code(cx, bank).boxed()))
}

fn play(rows: impl Into<Vec<Row>>) {
    play_in_new_shop(rows.into());
}

#[tokio::main(flavor = "current_thread", start_paused = true)]
async fn play_in_new_shop(rows: Vec<Row>) {
    let mut shop = Shop::open().await;
    for row in rows {
        shop.play(row).await;
    }
}

struct Shop {
    group: Group<OtherFlowTypes>,
    tab: WorkflowRef<Tab>,
    bank: Bank,
    is_deployed: bool,
}

impl Shop {
    /// Starts a workflow, which waits for the first deploy of its code.
    async fn open() -> Self {
        let group = seeded_group().await;
        let tab = group.system.workflow("key");
        tab.start(Tab).await.unwrap();
        Self { group, tab, bank: Bank::default(), is_deployed: false }
    }

    async fn play(&mut self, row: Row) {
        match row {
            Deploy(code) => self.deploy(code).await,
            Apply(change) => self.change(change).await,
            BankRefuses(booking) => *self.bank.refused.lock().unwrap() = Some(booking),
            CancelWorkflow => _ = self.tab.cancel().await.unwrap(),
            RetryWorkflow => self.retry().await,
            RepairAndRetry => {
                *self.bank.refused.lock().unwrap() = None;
                self.retry().await;
            }
            Settles(status, bookings) => _ = self.assert_settles(status, bookings).await,
            IsStuck(reason, bookings) => {
                let info = self.assert_settles(Stuck, bookings).await;
                assert_contains(&info.stuck.unwrap(), reason);
            }
            NeedsDecision(bookings) => {
                assert!(self.assert_settles(UndoFailed, bookings).await.needs_decision);
            }
            BooksOnceOrAsks(bookings) => self.assert_books_once_or_asks(bookings).await,
        }
    }

    async fn deploy(&mut self, code: Code) {
        if self.is_deployed {
            self.group.crash_primary().await;
            self.group.system.with_deadline(HOUR).stats().await.unwrap();
        }

        let bank = self.bank.clone();
        let effects = Effects::new().workflow(move |Tab, cx| code(cx, bank.clone()));
        self.group.deploy(effects);
        self.is_deployed = true;
        sleep(5 * SECOND).await;
    }

    async fn change(&self, change: Change) {
        assert_eq!(self.tab.update(change).await, Ok(Ok(())));
        sleep(SECOND).await;
    }

    async fn retry(&self) {
        self.group.system.retry_workflow("tab", "key").await.unwrap();
    }

    async fn assert_settles(&self, status: WorkflowStatus, expected: &[&str]) -> WorkflowInfo {
        sleep(15 * SECOND).await;
        let info = self.tab.status().await.unwrap().unwrap();
        assert_eq!(info.status, status, "{info:?}");

        let bookings = self.bank.bookings.lock().unwrap();
        assert_eq!(Vec::from_iter(bookings.iter().map(|(_, booking)| booking)), expected);
        info
    }

    async fn assert_books_once_or_asks(&self, expected: &[&str]) {
        sleep(15 * SECOND).await;
        let info = self.tab.status().await.unwrap().unwrap();

        let mut missing = expected.to_vec();
        for (_, booking) in self.bank.bookings.lock().unwrap().iter() {
            assert!(missing.contains(&booking.as_str()), "{booking:?} is wrong or repeated");
            missing.retain(|other| other != booking);
        }
        assert!(missing.is_empty() || info.needs_decision, "{missing:?} are missing");
    }
}

async fn charge_and_remember(cx: &TabCx, bank: Bank) -> Result<(), WorkflowError> {
    bank.book(cx, "charge", 5).await?;
    cx.state(|bill| bill.paid = 5);
    cx.undo(move |cx| bank.book(&cx, "refund", cx.state(|bill| bill.paid)));
    Ok(())
}

async fn charge_items(cx: &TabCx, bank: Bank) -> Ended {
    for item in cx.state(|bill| mem::take(&mut bill.items)) {
        bank.book(cx, "charge", item).await?;
    }
    done()
}

async fn charge_and_list(cx: &TabCx, bank: &Bank, item: u64) -> Ended {
    bank.book(cx, "charge", item).await?;
    cx.state(|bill| bill.items.push(item));
    done()
}

async fn refund_items(cx: TabCx, bank: Bank) -> Ended {
    for item in cx.state(|bill| mem::take(&mut bill.items)) {
        bank.book(&cx, "refund", item).await?;
    }
    done()
}

fn register_refunds(cx: &TabCx, bank: &Bank) {
    let bank = bank.clone();
    cx.undo(move |cx| refund_items(cx, bank));
}

/// Fails while a booking that started at the same time is in flight.
async fn sell_out(cx: &TabCx) -> Ended {
    cx.sleep(SECOND / 2).await?;
    Err("sold out".into())
}

async fn buy(cx: &TabCx, bank: &Bank, item: u64) -> Ended {
    charge_and_list(cx, bank, item).await?;
    register_refunds(cx, bank);
    done()
}

async fn pay_if_approved(cx: &TabCx, bank: &Bank) -> Ended {
    if cx.wait_until(10 * SECOND, |bill| bill.is_approved).await? {
        cx.state(|bill| bill.is_approved = false);
        bank.book(cx, "pay", 1).await?;
    }
    done()
}

#[test]
fn a_refund_reads_a_write_that_a_deploy_has_added_before_an_update() {
    play([
        deploy(async |cx, bank| {
            bank.book(&cx, "charge", 5).await?;
            cx.undo(move |cx| bank.book(&cx, "refund", 5));
            cx.sleep(DAY).await.and(done())
        }),
        Apply(Change::Annotate),
        deploy(async |cx, bank| {
            charge_and_remember(&cx, bank).await?;
            cx.sleep(DAY).await.and(done())
        }),
        CancelWorkflow,
        Settles(Cancelled, &["charge 5", "refund 5"]),
    ]);
}

#[test]
fn a_write_that_a_deploy_has_moved_behind_an_update_counts_once() {
    play([
        deploy(async |cx, bank| {
            cx.state(|bill| bill.items.push(1));
            cx.wait_until(DAY, |bill| bill.is_approved).await?;
            charge_items(&cx, bank).await
        }),
        Apply(Change::Annotate),
        deploy(async |cx, bank| {
            cx.wait_until(DAY, |bill| bill.is_approved).await?;
            cx.state(|bill| bill.items.push(1));
            charge_items(&cx, bank).await
        }),
        Apply(Change::Approve),
        Settles(Completed, &["charge 1"]),
    ]);
}

#[test]
fn a_looser_condition_that_ends_a_wait_before_an_accepted_update_makes_the_workflow_stuck() {
    async fn charge_batch(cx: TabCx, bank: Bank, size: usize) -> Ended {
        cx.wait_until(DAY, move |bill| bill.items.len() >= size).await?;
        charge_items(&cx, bank).await
    }

    play([
        deploy(|cx, bank| charge_batch(cx, bank, 5)),
        Apply(Change::Add(1)),
        Apply(Change::Add(2)),
        Apply(Change::Add(3)),
        deploy(|cx, bank| charge_batch(cx, bank, 2)),
        RetryWorkflow,
        IsStuck("before an update that was accepted", &[]),
    ]);
}

#[test]
fn a_retried_undo_action_finds_the_item_that_its_first_run_has_taken() {
    play([
        BankRefuses("refund 5"),
        deploy(async |cx, bank| {
            cx.state(|bill| bill.items.push(5));
            cx.undo(async move |cx: TabCx| {
                while let Some(item) = cx.state(|bill| bill.items.pop()) {
                    bank.book(&cx, "refund", item).await?;
                }
                Ok(())
            });
            Err("sold out".into())
        }),
        Settles(UndoFailed, &[]),
        RepairAndRetry,
        Settles(Failed, &["refund 5"]),
    ]);
}

#[test]
fn a_retried_undo_action_does_not_add_to_the_state_twice() {
    play([
        BankRefuses("refund 5"),
        deploy(async |cx, bank| {
            cx.undo(move |cx| {
                cx.state(|bill| bill.paid += 5);
                bank.book(&cx, "refund", cx.state(|bill| bill.paid))
            });
            Err("sold out".into())
        }),
        Settles(UndoFailed, &[]),
        RepairAndRetry,
        Settles(Failed, &["refund 5"]),
    ]);
}

#[test]
fn a_retried_undo_action_that_removes_refunded_items_keeps_the_key_of_each() {
    play([
        BankRefuses("refund 2"),
        deploy(async |cx, bank| {
            cx.state(|bill| bill.items = vec![1, 2, 3]);
            cx.undo(async move |cx: TabCx| {
                while let Some(item) = cx.state(|bill| bill.items.last().copied()) {
                    bank.book(&cx, "refund", item).await?;
                    cx.state(|bill| bill.items.pop());
                }
                Ok(())
            });
            Err("sold out".into())
        }),
        Settles(UndoFailed, &["refund 3"]),
        RepairAndRetry,
        Settles(Failed, &["refund 3", "refund 2", "refund 1"]),
    ]);
}

#[test]
fn the_undo_action_of_a_dropped_branch_reads_the_write_before_it() {
    play([
        deploy(async |cx, bank| {
            let fail = async { cx.sleep(SECOND / 2).await.and(Ended::Err("sold out".into())) };
            tokio::try_join!(charge_and_remember(&cx, bank), fail).and(done())
        }),
        Settles(Failed, &["charge 5", "refund 5"]),
    ]);
}

#[test]
fn an_approval_that_one_branch_uses_up_does_not_end_the_wait_of_another() {
    play([
        deploy(async |cx, bank| {
            tokio::try_join!(pay_if_approved(&cx, &bank), pay_if_approved(&cx, &bank)).and(done())
        }),
        Apply(Change::Approve),
        Settles(Completed, &["pay 1"]),
    ]);
}

#[test]
fn a_workflow_whose_state_is_too_large_can_be_cancelled() {
    play([
        deploy(async |cx, bank| {
            charge_and_remember(&cx, bank).await?;
            cx.state(|bill| bill.note = "x".repeat(70_000));
            cx.sleep(DAY).await.and(done())
        }),
        Settles(Stuck, &["charge 5"]),
        CancelWorkflow,
        Settles(Cancelled, &["charge 5", "refund 5"]),
    ]);
}

#[test]
fn two_undo_actions_that_read_one_balance_repay_it_once() {
    play([
        BankRefuses("refund 5"),
        deploy(async |cx, bank| {
            cx.state(|bill| bill.paid = 5);
            for name in ["credit", "refund"] {
                let bank = bank.clone();
                cx.undo(async move |cx: TabCx| {
                    if cx.state(|bill| bill.paid > 0) {
                        bank.book(&cx, name, 5).await?;
                        cx.state(|bill| bill.paid = 0);
                    }
                    Ok(())
                });
            }
            Err("sold out".into())
        }),
        Settles(UndoFailed, &[]),
        RepairAndRetry,
        Settles(Failed, &["refund 5"]),
    ]);
}

#[test]
fn undo_actions_that_share_a_list_refund_each_item_once() {
    play([
        BankRefuses("refund 2"),
        deploy(async |cx, bank| {
            for item in 1..=2 {
                charge_and_list(&cx, &bank, item).await?;
                let bank = bank.clone();
                cx.undo(async move |cx: TabCx| {
                    let last = cx.state(|bill| *bill.items.last().unwrap());
                    bank.book(&cx, "refund", last).await?;
                    cx.state(|bill| bill.items.pop());
                    Ok(())
                });
            }
            Err("sold out".into())
        }),
        Settles(UndoFailed, &["charge 1", "charge 2"]),
        RepairAndRetry,
        Settles(Failed, &["charge 1", "charge 2", "refund 2", "refund 1"]),
    ]);
}

#[test]
fn an_undo_action_that_misses_the_write_of_a_dropped_branch_asks_an_operator() {
    play([
        deploy(async |cx, bank| {
            register_refunds(&cx, &bank);
            tokio::try_join!(charge_and_list(&cx, &bank, 5), sell_out(&cx)).and(done())
        }),
        NeedsDecision(&["charge 5"]),
    ]);
}

#[test]
fn the_undo_action_of_a_dropped_branch_reads_a_later_update() {
    play([
        deploy(async |cx, bank| {
            let charge = async {
                bank.book(&cx, "charge", 5).await?;
                cx.state(|bill| bill.paid = 5);
                cx.undo(move |cx| bank.book(&cx, "refund-to", cx.state(|bill| bill.card.number)));
                done()
            };
            tokio::select! {
                biased;
                result = cx.sleep(SECOND / 2) => result?,
                _ = charge => {}
            }
            cx.sleep(10 * SECOND).await?;
            Err("sold out".into())
        }),
        Apply(Change::UseCard(7)),
        Settles(Failed, &["charge 5", "refund-to 7"]),
    ]);
}

#[test]
fn an_added_write_inside_a_field_that_an_update_has_changed_makes_the_workflow_stuck() {
    play([
        deploy(async |cx, bank| {
            bank.book(&cx, "charge", 5).await?;
            cx.undo(move |cx| bank.book(&cx, "refund", 5));
            cx.sleep(DAY).await.and(done())
        }),
        Apply(Change::UseCard(7)),
        deploy(async |cx, bank| {
            bank.book(&cx, "charge", 5).await?;
            cx.state(|bill| bill.card.charged = 5);
            cx.undo(move |cx| bank.book(&cx, "refund", cx.state(|bill| bill.card.charged)));
            cx.sleep(DAY).await.and(done())
        }),
        CancelWorkflow,
        IsStuck("an accepted update has changed `card`", &["charge 5"]),
    ]);
}

#[test]
fn a_removal_that_a_deploy_has_moved_behind_an_update_makes_the_workflow_stuck() {
    play([
        deploy(async |cx, bank| {
            loop {
                cx.wait_until(DAY, |bill| !bill.items.is_empty()).await?;
                bank.book(&cx, "pay", cx.state(|bill| bill.items.remove(0))).await?;
                cx.sleep(10 * SECOND).await?;
            }
        }),
        Apply(Change::Add(1)),
        Apply(Change::Add(2)),
        deploy(async |cx, bank| {
            loop {
                cx.wait_until(DAY, |bill| !bill.items.is_empty()).await?;
                bank.book(&cx, "pay", cx.state(|bill| bill.items[0])).await?;
                cx.sleep(10 * SECOND).await?;
                cx.state(|bill| bill.items.remove(0));
            }
        }),
        IsStuck("an accepted update has changed `items`", &["pay 1"]),
    ]);
}

#[test]
fn an_approval_that_precedes_two_waits_is_used_once() {
    play([
        deploy(async |cx, bank| {
            cx.sleep(7 * SECOND).await?;
            tokio::try_join!(pay_if_approved(&cx, &bank), pay_if_approved(&cx, &bank)).and(done())
        }),
        Apply(Change::Approve),
        Settles(Completed, &["pay 1"]),
    ]);
}

#[test]
fn a_lock_in_the_state_admits_one_branch_at_a_time() {
    play([
        deploy(async |cx, bank| {
            let pay_once = async || {
                cx.wait_until(DAY, |bill| !bill.is_locked).await?;
                cx.state(|bill| bill.is_locked = true);
                if cx.state(|bill| bill.paid == 0) {
                    bank.book(&cx, "pay", 1).await?;
                    cx.state(|bill| bill.paid = 1);
                }
                cx.state(|bill| bill.is_locked = false);
                done()
            };
            tokio::try_join!(pay_once(), pay_once()).and(done())
        }),
        Settles(Completed, &["pay 1"]),
    ]);
}

#[test]
fn two_dropped_branches_that_share_a_list_refund_each_item_once() {
    play([
        deploy(async |cx, bank| {
            tokio::try_join!(buy(&cx, &bank, 1), buy(&cx, &bank, 2), sell_out(&cx)).and(done())
        }),
        BooksOnceOrAsks(&["charge 1", "charge 2", "refund 1", "refund 2"]),
    ]);
}

#[test]
fn the_write_of_a_dropped_branch_with_two_undo_actions_counts_once() {
    play([
        deploy(async |cx, bank| {
            let purchase = async {
                buy(&cx, &bank, 5).await?;
                register_refunds(&cx, &bank);
                done()
            };
            tokio::try_join!(purchase, sell_out(&cx)).and(done())
        }),
        BooksOnceOrAsks(&["charge 5", "refund 5"]),
    ]);
}

#[test]
fn the_write_of_a_dropped_branch_does_not_restore_a_refunded_item() {
    play([
        deploy(async |cx, bank| {
            buy(&cx, &bank, 1).await?;
            tokio::select! {
                biased;
                result = cx.sleep(SECOND / 2) => result?,
                _ = buy(&cx, &bank, 2) => {}
            }
            bank.book(&cx, "check", 1).await?;
            Err("sold out".into())
        }),
        Settles(UndoFailed, &["charge 1", "charge 2", "check 1", "refund 1"]),
        RepairAndRetry,
        BooksOnceOrAsks(&["charge 1", "charge 2", "check 1", "refund 1", "refund 2"]),
    ]);
}

#[test]
fn the_write_of_a_dropped_branch_does_not_erase_an_accepted_update() {
    play([
        deploy(async |cx, bank| {
            register_refunds(&cx, &bank);
            tokio::select! {
                biased;
                result = cx.sleep(SECOND / 2) => result?,
                _ = buy(&cx, &bank, 1) => {}
            }
            cx.wait_until(DAY, |bill| bill.is_approved).await?;
            Err("sold out".into())
        }),
        Apply(Change::Add(2)),
        Apply(Change::Approve),
        BooksOnceOrAsks(&["charge 1", "refund 1", "refund 2"]),
    ]);
}

#[test]
fn a_tied_action_does_not_overlook_the_write_of_a_dropped_branch() {
    play([
        deploy(async |cx, bank| {
            let refunder = bank.clone();
            bank.book(&cx, "open", 1).undo(&cx, move |cx, _| refund_items(cx, refunder)).await?;
            tokio::try_join!(charge_and_list(&cx, &bank, 5), sell_out(&cx)).and(done())
        }),
        BooksOnceOrAsks(&["open 1", "charge 5", "refund 5"]),
    ]);
}

#[test]
fn a_tied_action_does_not_overlook_the_write_behind_its_dropped_step() {
    play([
        deploy(async |cx, bank| {
            let charge = async {
                bank.book(&cx, "charge", 5).undo(&cx, move |cx, _| refund_items(cx, bank)).await?;
                cx.state(|bill| bill.items.push(5));
                done()
            };
            tokio::try_join!(charge, sell_out(&cx)).and(done())
        }),
        BooksOnceOrAsks(&["charge 5", "refund 5"]),
    ]);
}

#[test]
fn two_undo_actions_that_wait_for_one_balance_repay_it_once() {
    play([
        BankRefuses("refund 5"),
        deploy(async |cx, bank| {
            cx.state(|bill| bill.paid = 5);
            for name in ["credit", "refund"] {
                let bank = bank.clone();
                cx.undo(async move |cx: TabCx| {
                    if cx.wait_until(SECOND, |bill| bill.paid > 0).await? {
                        bank.book(&cx, name, 5).await?;
                        cx.state(|bill| bill.paid = 0);
                    }
                    Ok(())
                });
            }
            Err("sold out".into())
        }),
        Settles(UndoFailed, &[]),
        RepairAndRetry,
        Settles(Failed, &["refund 5"]),
    ]);
}

#[test]
fn an_item_that_a_failed_undo_action_has_yet_to_remove_is_refunded_once() {
    play([
        BankRefuses("refund 5"),
        deploy(async |cx, bank| {
            register_refunds(&cx, &bank);
            charge_and_list(&cx, &bank, 5).await?;
            cx.undo(async move |cx: TabCx| {
                bank.book(&cx, "refund", 5).await?;
                cx.state(|bill| bill.items.retain(|item| *item != 5));
                Ok(())
            });
            Err("sold out".into())
        }),
        Settles(UndoFailed, &["charge 5"]),
        RepairAndRetry,
        BooksOnceOrAsks(&["charge 5", "refund 5"]),
    ]);
}
