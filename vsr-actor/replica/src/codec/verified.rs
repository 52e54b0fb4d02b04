//! Remembers, for the whole process, which cases of a type have survived a round trip.
//!
//! A case is an enum variant, a `Some`, a `None`, or a list that is not empty. All other parts of a type are
//! present in every value, so the first round trip covers them.

use super::{
    serializer::{WHOLE, WriteObserver},
    type_number::number_of,
};
use std::{
    cell::{Cell, RefCell},
    sync::atomic::{AtomicU64, Ordering},
};

/// The hash of one case of one type in one format.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
struct Case(u64);

/// Cases that do not fit into the table are verified each time.
const SLOTS: usize = 4096;
const PROBES_MAX: usize = 16;

/// A hash set with linear probing. It needs no lock, because a filled slot never changes.
static VERIFIED: [AtomicU64; SLOTS] = [const { AtomicU64::new(0) }; SLOTS];

impl Case {
    #[inline]
    fn new(type_number: u64, case: u64) -> Self {
        // Zero marks an empty slot.
        Self(type_number.wrapping_add(case).wrapping_mul(0x9e37_79b9_7f4a_7c15) | 1)
    }

    #[inline]
    fn slot(self, probe: usize) -> &'static AtomicU64 {
        &VERIFIED[((self.0 >> 32) as usize + probe) % SLOTS]
    }

    #[inline]
    fn is_verified(self) -> bool {
        (0..PROBES_MAX).any(|probe| self.slot(probe).load(Ordering::Relaxed) == self.0)
    }

    fn mark_verified(self) {
        for probe in 0..PROBES_MAX {
            let found =
                self.slot(probe).compare_exchange(0, self.0, Ordering::Relaxed, Ordering::Relaxed);
            if found.is_ok() || found == Err(self.0) {
                return;
            }
        }
    }
}

/// Collects the cases of a value that have not made a round trip yet, while the value is encoded.
pub(super) struct Unverified {
    format_id: u64,
    cases: RefCell<Vec<Case>>,
    /// A field that was left out, as `skip_serializing_if` does.
    skipped: Cell<Option<&'static str>>,
    is_unique: Cell<bool>,
}

impl Unverified {
    /// Returns a collector for one value of `T`.
    #[inline]
    pub(super) fn new<T>(format_id: u64) -> Self {
        let unverified = Self {
            format_id,
            cases: RefCell::default(),
            skipped: Cell::new(None),
            is_unique: Cell::new(false),
        };
        unverified.case(number_of::<T>, WHOLE);
        unverified
    }

    /// Calls `round_trip` with the skipped field, unless there is nothing to verify. `round_trip` returns
    /// whether its result also holds for other values with the same cases.
    #[inline]
    pub(super) fn verify(
        self,
        round_trip: impl FnOnce(Option<&'static str>) -> Result<bool, String>,
    ) -> Result<(), String> {
        let (cases, skipped) = (self.cases.into_inner(), self.skipped.get());
        if (!cases.is_empty() || skipped.is_some() || self.is_unique.get()) && round_trip(skipped)?
        {
            cases.into_iter().for_each(Case::mark_verified);
        }
        Ok(())
    }

    /// Demands a round trip whatever the cases are, for the part of a value that has no cases of its own.
    pub(super) fn add_unique(&self) {
        self.is_unique.set(true);
    }

    fn add(&self, case: Case) {
        let mut cases = self.cases.borrow_mut();
        if !cases.contains(&case) {
            cases.push(case);
        }
    }
}

impl WriteObserver for Unverified {
    type Fields = ();

    #[inline]
    fn case(&self, type_number: fn() -> u64, case: u64) {
        let case = Case::new(type_number() ^ self.format_id, case);
        if !case.is_verified() {
            self.add(case);
        }
    }

    fn skipped(&self, _: fn() -> u64, field: &'static str) {
        self.skipped.set(Some(field));
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_case_is_verified_only_for_its_type() {
        struct Mine;
        let (mine, other) = (number_of::<Mine>(), number_of::<Option<Mine>>());
        assert_ne!(mine, other);
        let case = Case::new(mine, 3);
        assert!(!case.is_verified());
        case.mark_verified();
        case.mark_verified();
        assert!(case.is_verified());
        assert!(!Case::new(mine, 4).is_verified() && !Case::new(other, 3).is_verified());
    }

    #[test]
    fn cases_with_the_same_slot_are_all_remembered() {
        let colliding: Vec<_> = (1..=4).map(|low| Case(0xabc_0000_0000 | (low << 1) | 1)).collect();
        colliding.iter().for_each(|case| case.mark_verified());
        assert!(colliding.iter().all(|case| case.is_verified()));
    }
}
