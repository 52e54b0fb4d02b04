//! Formats JSON results as Markdown tables, with a row for each system.

use crate::findings::{grouped, rounded, summary};
use vsr_benches::{
    report::{Table, names},
    results::{Measured, median},
};

/// The parameters that give a system several rows, each with the text before its value.
const VARIANTS: [(&str, &str); 2] = [("reads", ""), ("timeout_ms", "timeout in ms: ")];

/// A figure of the results, as the page shows it.
pub(super) struct Figure {
    title: &'static str,
    name: &'static str,
    factor: f64,
    /// Formats the values of all rounds.
    format: fn(&[f64]) -> String,
}

impl Figure {
    pub(super) const fn new(title: &'static str, name: &'static str) -> Self {
        Self { title, name, factor: 1.0, format: summary }
    }

    /// A count that is the same in all rounds. It is not measured, so it is not rounded.
    pub(super) const fn setting(title: &'static str, name: &'static str) -> Self {
        Self { format: |rounds| grouped(median(rounds.to_vec()) as u64), ..Self::new(title, name) }
    }

    /// Converts it to another unit.
    pub(super) const fn times(self, factor: f64) -> Self {
        Self { factor, ..self }
    }

    fn of(&self, measured: &Measured) -> f64 {
        measured.figure(self.name) * self.factor
    }

    fn in_rounds(&self, rounds: &[&Measured]) -> Vec<f64> {
        rounds.iter().map(|measured| self.of(measured)).filter(|value| value.is_finite()).collect()
    }
}

pub(super) enum Layout {
    /// A column for each figure.
    Figures(&'static [Figure]),
    /// A column for each value of a parameter. The system `ours` is compared with each of the others.
    Loads { figure: Figure, parameter: &'static str, ours: &'static str },
}

pub(super) fn render(layout: &Layout, measured: &[Measured]) -> String {
    let mut table = Table::new(measured, |_| String::new());
    if measured.iter().any(|measured| measured.bench == "durable") {
        table = table.without_throttled().0;
    }

    let mut rows = match layout {
        Layout::Figures(figures) => by_figure(table.measured(), figures),
        Layout::Loads { figure, parameter, ours } => {
            by_load(table.measured(), figure, parameter, ours)
        }
    };
    rows.insert(1, vec!["---".to_owned(); rows[0].len()]);
    Vec::from_iter(rows.iter().map(|cells| format!("| {} |", cells.join(" | ")))).join("\n")
}

fn by_figure(all: &[Measured], figures: &[Figure]) -> Vec<Vec<String>> {
    let mut rows = vec![row("measurement", figures.iter().map(|figure| figure.title.to_owned()))];
    for name in names(all.iter().map(label)) {
        let rounds = Vec::from_iter(all.iter().filter(|measured| label(measured) == name));
        let cell = |figure: &Figure| (figure.format)(&figure.in_rounds(&rounds));
        rows.push(row(&name, figures.iter().map(cell)));
    }
    rows
}

fn by_load(all: &[Measured], figure: &Figure, parameter: &str, ours: &str) -> Vec<Vec<String>> {
    let mut loads = names(all.iter().map(|measured| measured.parameters[parameter].clone()));
    loads.sort_by_key(|load| load.parse::<u64>().ok());

    let mut rows = vec![row(&format!("{}, by {parameter}", figure.title), loads.iter().cloned())];
    for name in names(all.iter().map(label)) {
        let cell = |load: &String| {
            let column =
                Vec::from_iter(all.iter().filter(|measured| measured.with(parameter, load)));
            compared(&column, &name, figure, ours)
        };
        rows.push(row(&name, loads.iter().map(cell)));
    }
    rows
}

/// Formats the median of one row, and the median of the ratios of `ours` to it within each round.
fn compared(column: &[&Measured], name: &str, figure: &Figure, ours: &str) -> String {
    let rounds = Vec::from_iter(column.iter().copied().filter(|measured| label(measured) == name));
    let ratio = |theirs: &&Measured| {
        let counterpart = column.iter().find(|measured| {
            measured.system == ours
                && measured.round == theirs.round
                && variant(measured) == variant(theirs)
        })?;
        (theirs.system != ours).then(|| figure.of(counterpart) / figure.of(theirs))
    };

    let middle = rounded(median(figure.in_rounds(&rounds)));
    let ratios = Vec::from_iter(rounds.iter().filter_map(ratio));
    if ratios.is_empty() { middle } else { format!("{middle} ({}×)", rounded(median(ratios))) }
}

fn row(title: &str, cells: impl Iterator<Item = String>) -> Vec<String> {
    std::iter::once(title.to_owned()).chain(cells).collect()
}

fn label(measured: &Measured) -> String {
    // Markdown would take the `<u8>` of a name for an HTML tag.
    measured.system.replace('<', "\\<") + &variant(measured)
}

fn variant(measured: &Measured) -> String {
    let describe =
        |(parameter, prefix)| Some(format!(", {prefix}{}", measured.parameters.get(parameter)?));
    VARIANTS.into_iter().filter_map(describe).collect()
}
