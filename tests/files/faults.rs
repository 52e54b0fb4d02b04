//! Finds the operations of some work, and injects a fault at one of them.

use crate::disk::{Kind, Operation, Rule, Verdict};
use std::{
    path::Path,
    sync::mpsc::{self, Receiver},
    thread,
};

/// A sample that leaves out no operation.
pub(crate) const ALL: usize = usize::MAX;

/// An operation, by its position among those of its kind.
#[derive(Clone, Copy, Debug)]
pub(crate) struct Point {
    pub(crate) kind: Kind,
    index: usize,
}

impl Point {
    /// Must be called with each operation in order.
    pub(crate) fn is_reached_by(&mut self, operation: &Operation) -> bool {
        if operation.kind != self.kind {
            return false;
        }
        let is_reached = self.index == 0;
        self.index = self.index.wrapping_sub(1);
        is_reached
    }
}

/// Selects the operations that a test is about.
pub(crate) type Filter = fn(&Operation) -> bool;

/// Records operations without changing them.
pub(crate) struct Trace {
    _rule: Rule,
    operations: Receiver<Operation>,
}

impl Trace {
    pub(crate) fn start(directory: &Path, filter: Filter) -> Self {
        let (sender, operations) = mpsc::channel();
        let rule = Rule::new(directory, move |operation| {
            if filter(operation) {
                _ = sender.send(operation.clone());
            }
            Verdict::Pass
        });
        Self { _rule: rule, operations }
    }

    pub(crate) fn bytes(self) -> usize {
        self.operations.try_iter().map(|operation| operation.bytes).sum()
    }

    /// Returns up to `sample` evenly spread points of each kind. The trace must have exactly these kinds, so that a
    /// dependency cannot begin to bypass the replaced functions unnoticed.
    pub(crate) fn points(self, kinds: &[Kind], sample: usize) -> Vec<Point> {
        let mut seen: Vec<_> = self.operations.try_iter().map(|operation| operation.kind).collect();
        seen.sort();

        let mut points = Vec::new();
        for same in seen.chunk_by(Kind::eq) {
            let step = same.len().div_ceil(sample);
            points.extend(
                (step / 2..same.len()).step_by(step).map(|index| Point { kind: same[0], index }),
            );
        }
        println!("trying {} of {} operations", points.len(), seen.len());

        seen.dedup();
        assert_eq!(seen, kinds, "the work has other kinds of operations than expected");
        points
    }
}

#[derive(Clone, Copy, Debug)]
pub(crate) enum Fault {
    Once,
    /// The following operations of all kinds also fail, which outlasts the immediate retries.
    Outage,
    /// The following operations of the same kind also fail, so that a recovery gets halfway.
    Repeated,
    Short,
}

impl Fault {
    /// The number of operations that a lasting fault fails.
    pub(crate) const LENGTH: usize = 7;

    pub(crate) fn all_at(point: Point) -> impl Iterator<Item = Self> {
        let short = (point.kind == Kind::ReadAt).then_some(Self::Short);
        [Self::Once, Self::Outage, Self::Repeated].into_iter().chain(short)
    }

    pub(crate) fn inject(self, directory: &Path, filter: Filter, point: Point) -> Injection {
        let (sender, hits) = mpsc::channel();
        let mut awaited = point;
        let mut left = 0;

        let rule = Rule::new(directory, move |operation| {
            if !filter(operation) {
                return Verdict::Pass;
            }
            if awaited.is_reached_by(operation) {
                left = if matches!(self, Self::Once) { 1 } else { Self::LENGTH };
            }
            if left == 0 || operation.kind != point.kind && !matches!(self, Self::Outage) {
                return Verdict::Pass;
            }

            left -= 1;
            _ = sender.send(operation.clone());
            self.verdict(operation.kind)
        });
        Injection {
            rule: Some(rule),
            name: format!("{self:?} at {point:?}"),
            hits,
            first_hit: None,
        }
    }

    fn verdict(self, kind: Kind) -> Verdict {
        match (self, kind) {
            (Self::Short, _) => Verdict::Shorten,
            (Self::Repeated, Kind::Create | Kind::Write) => Verdict::Fail(libc::ENOSPC),
            (_, Kind::Open | Kind::Create) => Verdict::Fail(libc::EMFILE),
            _ => Verdict::Fail(libc::EIO),
        }
    }
}

/// Names its fault if the test fails.
pub(crate) struct Injection {
    rule: Option<Rule>,
    name: String,
    hits: Receiver<Operation>,
    first_hit: Option<Operation>,
}

impl Injection {
    /// Ends the fault, and returns whether it has occurred.
    pub(crate) fn end(&mut self) -> bool {
        self.rule = None;
        self.first_hit = self.first_hit.take().or_else(|| self.hits.try_recv().ok());
        self.first_hit.is_some()
    }
}

impl Drop for Injection {
    fn drop(&mut self) {
        if thread::panicking() {
            self.end();
            eprintln!("the fault was {}: {:?}", self.name, self.first_hit);
        }
    }
}
