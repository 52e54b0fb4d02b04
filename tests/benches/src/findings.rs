//! Prints results as rows of a Markdown table, which `all` copies to the page of figures.

use vsr_benches::results::{median, spread};

/// Prints one result.
pub(crate) fn finding(measurement: &str, result: &str) {
    println!("| {measurement} | {result} |");
}

/// Returns the rows that [`finding`] has printed.
pub(crate) fn rows_in(output: &str) -> Vec<&str> {
    output.lines().filter(|line| line.starts_with("| ")).collect()
}

/// Formats the median of several rounds, and their range if they differ.
pub(crate) fn summary(rounds: &[f64]) -> String {
    let middle = rounded(median(rounds.to_vec()));
    let [low, high] = <[f64; 2]>::from(spread(rounds)).map(rounded);
    if low == high { middle } else { format!("{middle} ({low}–{high})") }
}

/// Formats at most three significant digits, because more would be noise. A missing figure is a dash.
pub(crate) fn rounded(value: f64) -> String {
    match value {
        _ if !value.is_finite() => "–".to_owned(),
        999.5.. => {
            let unit = 10f64.powi(value.log10() as i32 - 2);
            grouped(((value / unit).round() * unit) as u64)
        }
        _ if value >= 99.95 || value.fract() == 0.0 => format!("{value:.0}"),
        9.995.. => format!("{value:.1}"),
        _ => format!("{value:.2}"),
    }
}

/// Formats a count with spaces between the thousands.
pub(crate) fn grouped(count: u64) -> String {
    if count < 1000 {
        count.to_string()
    } else {
        format!("{} {:03}", grouped(count / 1000), count % 1000)
    }
}
