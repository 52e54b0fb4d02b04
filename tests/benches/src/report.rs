//! Prints medians, ranges and ratios as tables.

use crate::results::{Measured, median, spread};
use std::{collections::BTreeMap, fmt::Write};

/// An fsync this much slower than the fastest quarter of the run means that the disk was throttled.
const THROTTLED: f64 = 3.0;

/// The results of all systems under all loads. The first system is compared with each of the others.
#[derive(Debug)]
pub struct Table {
    measured: Vec<Measured>,
    /// Names the load of a measurement from its parameters.
    load: fn(&Measured) -> String,
}

impl Table {
    pub fn new(measured: &[Measured], load: fn(&Measured) -> String) -> Self {
        Self { measured: measured.to_vec(), load }
    }

    /// Removes the measurements during which the disk was throttled, and returns a note about them.
    pub fn without_throttled(mut self) -> (Self, String) {
        let flushes = |it: &Measured| [it.figure("flush_before_us"), it.figure("flush_after_us")];
        let mut all: Vec<f64> = self.measured.iter().flat_map(flushes).collect();
        all.sort_by(f64::total_cmp);
        let usual = all.get(all.len() / 4).copied().unwrap_or(f64::NAN);
        let usable = |it: &Measured| flushes(it).iter().all(|flush| *flush < usual * THROTTLED);
        let (count, throttled) =
            (self.measured.len(), self.measured.iter().filter(|it| !usable(it)).count());
        let mut said = format!("4 KiB write over zeros with fsync, without load: {usual:.0} µs; ");
        if 2 * throttled > count {
            said += "the disk was throttled most of the time: THESE FIGURES ARE INVALID\n";
        } else {
            let _ = writeln!(
                said,
                "{throttled} of {count} loads omitted because the disk was throttled"
            );
            self.measured.retain(usable);
        }
        (self, said)
    }

    pub fn measured(&self) -> &[Measured] {
        &self.measured
    }

    pub fn systems(&self) -> Vec<String> {
        names(self.measured.iter().map(|it| it.system.clone()))
    }

    pub fn loads(&self) -> Vec<String> {
        names(self.measured.iter().map(self.load))
    }

    /// A figure by rounds.
    pub fn rounds(&self, system: &str, load: &str, figure: &str) -> BTreeMap<usize, f64> {
        let of_both =
            self.measured.iter().filter(|it| it.system == system && (self.load)(it) == load);
        of_both
            .map(|it| (it.round, it.figure(figure)))
            .filter(|(_, value)| value.is_finite())
            .collect()
    }

    pub fn middle(&self, system: &str, load: &str, figure: &str) -> f64 {
        median(self.rounds(system, load, figure).into_values().collect())
    }

    /// Returns the ratio of two systems' figures in each round. Within a round the machine is about equally
    /// busy for both.
    pub fn ratios(&self, ours: &str, theirs: &str, load: &str, figure: &str) -> Vec<f64> {
        let theirs = self.rounds(theirs, load, figure);
        let ours = self.rounds(ours, load, figure);
        ours.iter().filter_map(|(round, value)| Some(value / theirs.get(round)?)).collect()
    }

    pub(crate) fn ratio(&self, ours: &str, theirs: &str, load: &str, figure: &str) -> f64 {
        median(self.ratios(ours, theirs, load, figure))
    }

    pub fn text(&self) -> String {
        let mut text = String::new();
        let systems = self.systems();
        let Some(first) = systems.first() else { return text };
        for load in self.loads() {
            let _ = writeln!(
                text,
                "\n{load:<26} {:>9} {:>17} {:>8} {:>8} {:>10} {:>8} {:>9} {:>8}   {first} / it: {:>6} {:>6}",
                "ops/s",
                "(low–high)",
                "p50 ms",
                "p99 ms",
                "CPU µs/op",
                "load gen",
                "flushes/op",
                "stall %",
                "ops/s",
                "p50"
            );
            for system in &systems {
                let of = |figure| self.middle(system, &load, figure);
                let rates: Vec<f64> =
                    self.rounds(system, &load, "operations_per_second").into_values().collect();
                if rates.is_empty() {
                    continue;
                }
                let (low, high) = spread(&rates);
                let _ = writeln!(
                    text,
                    "{system:<26} {:>9.0} {:>17} {:>8.3} {:>8.3} {:>10.1} {:>8} {:>9} {:>9}    {:>width$.2} {:>6.2}",
                    median(rates),
                    format!("({low:.0}–{high:.0})"),
                    of("p50_ms"),
                    of("p99_ms"),
                    of("cpu_us_per_operation"),
                    cell(of("load_cpu_us_per_operation"), 1),
                    cell(of("flushes_per_operation"), 4),
                    cell(of("stood_still_percent"), 1),
                    self.ratio(first, system, &load, "operations_per_second"),
                    self.ratio(first, system, &load, "p50_ms"),
                    width = first.chars().count() + 13,
                );
            }
        }
        text
    }
}

/// Formats a figure, or a dash if it was not measured.
pub fn cell(value: f64, decimals: usize) -> String {
    if value.is_finite() { format!("{value:.decimals$}") } else { "–".to_owned() }
}

/// Returns the distinct names in the order of their first appearance.
pub fn names(all: impl Iterator<Item = String>) -> Vec<String> {
    let mut names = Vec::new();
    for name in all {
        if !names.contains(&name) {
            names.push(name);
        }
    }
    names
}
