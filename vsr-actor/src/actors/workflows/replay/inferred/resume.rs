//! Lets a retried undo action continue where it has failed.
//!
//! The action's code runs again from its start. Each of its operations is matched with one of the earlier run, whose
//! key it takes. If repeating that one would double its work, it returns the earlier outcome instead.

use crate::actors::{
    model::Encoded,
    workflow_data::journal::Kind,
    workflows::replay::{
        history::{Record, Signature},
        outcomes::Arrival,
    },
};
use std::collections::BTreeMap;

#[derive(Default)]
pub(super) struct EarlierRun {
    operations: Vec<Earlier>,
    /// What `cx.now()` has returned, and how often the current run has called it.
    times: Vec<u64>,
    pub(super) times_read: usize,
    /// How many random numbers the current run has drawn.
    pub(super) random_numbers: u64,
    /// The signals that it has read, which a retry reads again.
    pub(super) signals: BTreeMap<Arrival, Encoded>,
    /// Whether the current run has got the earlier results and times.
    is_exact: bool,
    /// What an operator must know before the retry.
    pub(super) risk: Option<String>,
}

struct Earlier {
    record: Record,
    /// Whether its outcome stands.
    is_kept: bool,
    is_claimed: bool,
}

/// Whether an operation has done work that another run would double.
fn is_final(record: &Record) -> bool {
    record.has_succeeded() && !record.is_repeatable
}

/// Whether a retry must arrive at the same values for an operation.
fn is_binding(record: &Record) -> bool {
    is_final(record) || record.signature.kind == Kind::Step && record.signature.hash.is_some()
}

fn success_after<'a>(failed: &Record, records: &'a [Record]) -> Option<&'a Record> {
    records.iter().find(|record| {
        failed.clues.taken_at.is_some_and(|moment| record.created_at >= moment)
            && record.has_succeeded()
    })
}

/// Describes what could go wrong if an operation runs again.
fn risk_of(repeated: &Record, records: &[Record]) -> Option<String> {
    let signature = &repeated.signature;
    if repeated.is_unknown() && !repeated.is_repeatable {
        return Some(format!(
            "a retry runs {signature} again, which may have reached its receiver"
        ));
    }

    let later = success_after(repeated, records).filter(|_| !repeated.has_succeeded())?;
    Some(format!(
        "a retry runs {signature} again, although the action has gone on with {}",
        later.signature
    ))
}

impl EarlierRun {
    /// Returns what the next retry must know, after a run that has created these operations.
    pub(super) fn followed_by(mut self, records: &[Record]) -> Self {
        // If an exact retry has failed at the same place, it may have used a token or a deadline that has expired.
        let first_failure = records.iter().position(|record| !record.has_succeeded());
        let earlier_failure =
            self.operations.iter().position(|earlier| !earlier.record.has_succeeded());
        let has_stalled = self.is_exact && first_failure == earlier_failure;
        let last_binding = records.iter().rposition(is_binding).filter(|_| !has_stalled);
        self.times.truncate(last_binding.map_or(0, |index| records[index].clues.times_read));

        // The steps before it may have supplied its values, so their results stay too. But if no operation has failed,
        // only other results can make the action succeed.
        let last_failure = records.iter().rposition(|record| !record.has_succeeded());
        let fixed = last_failure.and(last_binding).unwrap_or(0);

        // The code may have got over an earlier failure with other work, such as a voucher in the place of a refund. So
        // that failure is tried again only if the action fails without that, too.
        let before_last_failure = &records[..last_failure.unwrap_or(0)];
        let is_handled = |failed: &Record| {
            !failed.clues.is_from_earlier_run
                && success_after(failed, before_last_failure).is_some()
        };

        let latest = records.iter().enumerate().map(|(index, record)| Earlier {
            is_kept: if record.has_succeeded() {
                index < fixed || is_final(record)
            } else {
                is_handled(record)
            },
            is_claimed: false,
            record: record.clone(),
        });
        let risk = latest
            .clone()
            .filter(|earlier| !earlier.is_kept)
            .find_map(|earlier| risk_of(&earlier.record, records));

        // This run may have failed before it reached all that an earlier one did.
        let not_reached = self.operations.into_iter().filter(|earlier| !earlier.is_claimed);
        Self {
            operations: latest.chain(not_reached).collect(),
            times: self.times,
            signals: self.signals,
            is_exact: !has_stalled,
            risk,
            ..Self::default()
        }
    }

    /// Returns the time for `cx.now()`.
    pub(super) fn time(&mut self, now: u64) -> u64 {
        if self.times_read == self.times.len() {
            self.times.push(now);
        }
        self.times_read += 1;
        self.times[self.times_read - 1]
    }

    /// Returns the operation that a new one repeats, and whether its outcome stands.
    pub(super) fn claim(&mut self, signature: &Signature) -> Option<(Record, bool)> {
        let is_equal =
            |earlier: &Earlier| !earlier.is_claimed && earlier.record.signature == *signature;
        let index =
            self.operations.iter().position(is_equal).or_else(|| self.in_place_of(signature))?;
        let earlier = &mut self.operations[index];
        earlier.is_claimed = true;
        Some((earlier.record.clone(), earlier.is_kept))
    }

    /// Finds an operation that had other values. Its place identifies it only until a failure is tried again, because
    /// the code may take another path from there.
    fn in_place_of(&self, signature: &Signature) -> Option<usize> {
        let index = self.operations.iter().position(|earlier| !earlier.is_claimed)?;
        let is_on_same_path = self.operations[..index]
            .iter()
            .all(|earlier| earlier.is_kept || earlier.record.has_succeeded());

        let other = &self.operations[index].record.signature;
        let is_alike =
            other.has_name_of(signature) && other.hash.is_some() == signature.hash.is_some();
        (is_on_same_path && is_alike).then_some(index)
    }
}
