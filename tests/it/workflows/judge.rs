//! Compares how a workflow has ended with what the bank and the ledger have seen.

use crate::{
    bank::{Booking, Ledger, REFUSAL, Refusal},
    clock::Clock,
    code::{Job, TOO_SLOW},
    group::{SECOND, Treatment, Trouble, TroubledGroup},
    program::{Node, Payment, Program, Undo, Via},
    wishes::Wishes,
};
use tokio::time::Instant;
use vsr_actor::actors::workflows::{WorkflowError, WorkflowInfo, WorkflowStatus};

/// The rule that a workflow has broken.
type Verdict = Result<(), &'static str>;

fn require(holds: bool, fault: &'static str) -> Verdict {
    if holds { Ok(()) } else { Err(fault) }
}

pub(crate) struct Case<'a> {
    group: &'a TroubledGroup,
    pub(crate) program: &'a Program,
    pub(crate) treatment: &'a Treatment,
    pub(crate) info: WorkflowInfo,
    /// Those of the bank have their times.
    pub(crate) bookings: Vec<(Booking, Option<Instant>)>,
    /// The states that the bank has received.
    pub(crate) copies: Vec<Wishes>,
    state: Wishes,
}

impl<'a> Case<'a> {
    /// Returns `None` for a workflow that an operator has deleted.
    pub(crate) async fn of(group: &'a TroubledGroup, index: usize) -> Option<Self> {
        let key = index.to_string();
        let treatment = Some(&group.treatments[index]).filter(|treatment| !treatment.is_deleted)?;
        let info = group.system.workflow::<Job>(&key).status().await.unwrap().unwrap();
        let (ledger, _) = group.system.actor::<Ledger>(&key).state().await.unwrap();
        let state = group.system.workflow::<Job>(&key).state().await.unwrap().unwrap();

        let books = group.bank.books();
        let requests = books.requests.values().filter(|(order, ..)| *order == key);
        let mut bookings: Vec<_> =
            requests.map(|(_, booking, time)| (*booking, Some(*time))).collect();
        bookings.extend(ledger.bookings.into_iter().map(|booking| (booking, None)));
        let copies = books.copies.get(&key).cloned().unwrap_or_default();
        Some(Self {
            group,
            program: &group.programs[index],
            treatment,
            info,
            bookings,
            copies,
            state,
        })
    }

    pub(crate) fn judge(&self) -> Verdict {
        let charges =
            self.bookings.iter().filter(|(booking, _)| !matches!(booking, Booking::Refund(_)));
        let doubled = if self.group.had(Trouble::Restore) {
            "charged twice after a restore"
        } else {
            "charged twice"
        };
        charges
            .into_iter()
            .try_for_each(|(booking, _)| require(self.count(*booking) == 1, doubled))?;
        self.check_updates()?;
        if let Some((time, cause)) = &self.treatment.resolved {
            return self.check_resolution(*time, cause);
        }

        match self.info.status {
            WorkflowStatus::Running => return Err("waits for nothing"),
            // It may have taken a path of each release.
            WorkflowStatus::Stuck if self.was_changed() => return Ok(()),
            WorkflowStatus::Stuck | WorkflowStatus::UndoFailed => {
                return Err("cannot be continued");
            }
            _ if self.treatment.was_warned_of => {
                return require(self.was_changed(), "warned of without a change");
            }
            _ => {}
        }

        let is_filed =
            self.state.numbers.is_empty() || self.copies.iter().any(|copy| copy.is_closed);
        require(is_filed, "an update has not reached the bank")?;
        self.check_reason()?;
        self.check_ending()?;
        self.check_cancellation()?;
        self.check_payments()
    }

    fn count(&self, wanted: Booking) -> usize {
        self.bookings.iter().filter(|(booking, _)| *booking == wanted).count()
    }

    fn was_changed(&self) -> bool {
        self.group.had(Trouble::Deploy) && self.program.releases[0] != self.program.releases[1]
    }

    /// With a running clock, the machine may delay anything, and so also cause a failover.
    fn has_exact_times(&self) -> bool {
        self.group.bank.clock == Clock::Paused
    }

    fn had_any(&self, troubles: &[Trouble]) -> bool {
        troubles.iter().any(|trouble| self.group.had(*trouble))
    }

    /// Returns the wishes that were promised for this copy or an earlier one.
    fn promised(&self, copy: u64) -> Vec<u64> {
        let receipts = self.treatment.receipts.iter();
        let due =
            receipts.filter(|receipt| receipt.first_copy().is_some_and(|first| first <= copy));
        due.map(|receipt| receipt.number).collect()
    }

    fn check_updates(&self) -> Verdict {
        let accepted = self.promised(u64::MAX);
        require(self.state.numbers == accepted, "the state disagrees with the replies to updates")?;

        for copy in &self.copies {
            require(
                !copy.is_closed || copy.numbers == accepted,
                "the bank disagrees with the replies to updates",
            )?;
            // Another release may count its copies differently.
            require(
                self.was_changed() || copy.numbers == self.promised(copy.copies),
                "an update has seen a stale state",
            )?;
        }

        let last = self.treatment.receipts.iter().rfind(|receipt| receipt.first_copy().is_some());
        let is_late = last
            .zip(self.treatment.cancelled_at)
            .is_some_and(|(receipt, time)| receipt.sent_at > time);
        require(!is_late || self.info.committed, "updated after the cancellation")
    }

    fn check_resolution(&self, resolved_at: Instant, cause: &WorkflowError) -> Verdict {
        require(self.info.error.as_ref() == Some(cause), "resolved with another error")?;

        // Its children are not resolved, and may still refund.
        let steps = self
            .program
            .leaves(0)
            .into_iter()
            .filter_map(Node::payment)
            .filter(|payment| payment.is_step());
        let refunds: Vec<_> = steps.map(|payment| Booking::Refund(payment.item)).collect();
        let mut later = self.bookings.iter().filter(|(_, time)| *time > Some(resolved_at));
        require(
            !later.any(|(booking, _)| refunds.contains(booking)),
            "refunded after its resolution",
        )
    }

    fn check_reason(&self) -> Verdict {
        let Some(error) = &self.info.error else { return Ok(()) };
        let leaves = [self.program.leaves(0), self.program.leaves(1)].concat();
        match error.reason() {
            None => require(!error.to_string().starts_with(REFUSAL), "a failure has lost its type"),
            Some(Refusal::SoldOut) => {
                require(leaves.contains(&&Node::Fail), "rejected without a cause")
            }
            Some(Refusal::Declined(item)) => {
                let mut payments = leaves.into_iter().filter_map(Node::payment);
                let declined = payments.find(|payment| payment.item == item && payment.is_declined);
                let payment = declined.ok_or("rejected without a cause")?;

                let is_tied = payment.is_step() && payment.undo == Undo::Tied;
                require(
                    !is_tied || self.count(Booking::Refund(item)) == 0,
                    "a rejected step was undone",
                )
            }
        }
    }

    fn check_ending(&self) -> Verdict {
        use Trouble::*;

        match &self.info.error {
            Some(WorkflowError::Cancelled) => {
                require(self.treatment.cancelled_at.is_some(), "cancelled without a request")
            }
            Some(WorkflowError::JournalFull | WorkflowError::Refused(_))
                if self.group.had(SmallLimits) =>
            {
                Err("failed because of a limit")
            }
            Some(WorkflowError::Failed(reason)) if reason == TOO_SLOW => {
                let is_slow = |node: &&Node| matches!(node, Node::Timeout(payment, limit) if 2 * payment.seconds >= *limit);
                let was_delayed = !self.has_exact_times()
                    || self.had_any(&[Failover, SmallLimits, Hold, Command, Deploy, Restore]);
                require(
                    was_delayed || self.program.leaves(0).iter().any(is_slow),
                    "the later outcome has won",
                )
            }
            Some(_) => Ok(()),
            None => {
                let read: u64 = self.info.output.as_ref().unwrap().decode().unwrap();
                require(
                    read + self.info.unread_signals == self.treatment.signals,
                    "a signal is lost",
                )?;
                require(
                    self.count(Booking::Tip) == usize::from(self.program.tips),
                    "a message is lost",
                )
            }
        }
    }

    fn check_cancellation(&self) -> Verdict {
        // A new runner cannot know which steps have begun.
        let is_uncertain = !self.has_exact_times()
            || self.had_any(&[
                Trouble::Failover,
                Trouble::Deploy,
                Trouble::Restore,
                Trouble::Command,
            ]);
        let Some(cancelled_at) =
            self.treatment.cancelled_at.filter(|_| !is_uncertain && !self.info.committed)
        else {
            return Ok(());
        };
        let steps = self
            .program
            .leaves(0)
            .into_iter()
            .filter_map(Node::payment)
            .filter(|payment| payment.is_step());
        let last_charge = steps.filter_map(|payment| self.charged_at(payment)).max();
        require(
            last_charge.is_none_or(|time| time <= cancelled_at),
            "a step began after the cancellation",
        )
    }

    fn charged_at(&self, payment: Payment) -> Option<Instant> {
        self.bookings.iter().find(|(booking, _)| *booking == Booking::Charge(payment.item))?.1
    }

    fn check_payments(&self) -> Verdict {
        let is_shipped = self.count(Booking::Shipment) == 1;
        let is_excused = self.treatment.has_lost_step || self.group.had(Trouble::Restore);
        require(
            !is_shipped || self.info.committed || self.info.error.is_none() || is_excused,
            "shipped, but not paid for",
        )?;

        let releases =
            [0, usize::from(self.was_changed())].map(|release| self.program.leaves(release));
        for leaves in &releases {
            let committed =
                leaves.iter().position(|node| **node == Node::Ship).filter(|_| self.info.committed);
            for (index, node) in leaves.iter().enumerate() {
                let Some(payment) = node.payment() else { continue };
                let must_stand =
                    self.info.error.is_none() || committed.is_some_and(|ship| index < ship);
                self.check_payment(
                    payment,
                    must_stand,
                    releases.iter().all(|leaves| leaves.contains(node)),
                )?;
            }
        }
        Ok(())
    }

    fn check_payment(
        &self,
        payment: Payment,
        must_stand: bool,
        is_in_both_releases: bool,
    ) -> Verdict {
        let charges = self.count(Booking::Charge(payment.item));
        let refunds = self.count(Booking::Refund(payment.item));
        require(charges == 1 || !must_stand || !is_in_both_releases, "a payment is lost")?;

        let is_in_ledger = matches!(payment.via, Via::Call | Via::Send);
        if self.group.had(Trouble::Restore) && !is_in_ledger {
            // The lost group may have taken another path, which the restored one cannot know. Only keys are promised.
            return require(
                refunds <= 1 || payment.via != Via::StepWith,
                "refunded twice after a restore",
            );
        }

        require(refunds <= 1, "refunded twice")?;
        require(
            refunds == 0 || !must_stand && (charges == 1 || !is_in_ledger),
            "refunded without a cause",
        )?;
        require(
            must_stand || refunds >= charges || self.has_unknown_outcome(payment),
            "charged, and not refunded",
        )
    }

    /// The code cannot get behind a step whose answer never came, so that needs a tied action or an operator.
    fn has_unknown_outcome(&self, payment: Payment) -> bool {
        let Some(began) = self.charged_at(payment) else { return false };
        let in_flight = began..=began + SECOND * (payment.seconds as u32 + 1);
        let cuts_off = |(trouble, time): &(Trouble, Instant)| {
            matches!(trouble, Trouble::Failover | Trouble::Deploy) && in_flight.contains(time)
        };
        let may_be_cut_off = !self.has_exact_times() || self.group.troubles.iter().any(cuts_off);
        let is_untied =
            payment.is_step() && matches!(payment.undo, Undo::After | Undo::AfterWithMail);
        let is_reported = self.treatment.has_asked_for_help || self.is_marked_instead(payment);
        is_untied && (self.treatment.has_lost_step || is_reported && may_be_cut_off)
    }

    /// A steered program begins with a `cx.undo`. The frozen inference cannot tell that from an action in advance
    /// for the first step, so it does not ask about this step. The mark of a possible loss must then call the operator.
    fn is_marked_instead(&self, payment: Payment) -> bool {
        let first = self.program.leaves(0).into_iter().next().and_then(Node::payment);
        let follows_cleanup = self.program.style.is_steered() && first == Some(payment);
        let names_step = |loss: &String| loss.contains("a step that was given up or dropped");

        follows_cleanup
            && self.info.possible_loss.as_ref().is_some_and(names_step)
            && self.info.needs_operator_since.is_some()
    }
}
