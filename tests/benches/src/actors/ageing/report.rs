//! Prints the figures of the days, and their growth.

use crate::findings::finding;

/// The day with which the last is compared.
const EARLY_DAY: usize = 30;

/// Erasures are weekly, so only whole weeks are comparable.
const COMPARED_DAYS: usize = 14;

/// The figures of one day, or of several.
pub(super) struct Period {
    pub(super) live_mib: f64,
    pub(super) peak_files_mib: f64,
    pub(super) peak_memory_mib: f64,
    pub(super) call_bytes: f64,
    pub(super) listing_bytes: f64,
    /// The most by which the files have exceeded three times the live records.
    pub(super) excess_mib: f64,
}

impl Period {
    fn of(days: &[Self]) -> Self {
        let mean =
            |figure: fn(&Self) -> f64| days.iter().map(figure).sum::<f64>() / days.len() as f64;
        let peak = |figure: fn(&Self) -> f64| days.iter().map(figure).fold(f64::MIN, f64::max);

        Self {
            live_mib: mean(|day| day.live_mib),
            peak_files_mib: peak(|day| day.peak_files_mib),
            peak_memory_mib: peak(|day| day.peak_memory_mib),
            call_bytes: mean(|day| day.call_bytes),
            listing_bytes: mean(|day| day.listing_bytes),
            excess_mib: peak(|day| day.excess_mib),
        }
    }
}

pub(super) fn print_header() {
    println!("to day  live MiB  peak files MiB  peak memory MiB  bytes a call  bytes a listing");
}

/// Prints the last week, which may be incomplete.
pub(super) fn print_week(days: &[Period]) {
    let Some(week) = days.chunks(7).last().map(Period::of) else { return };
    println!(
        "{:6}{:10.0}{:16.0}{:17.0}{:14.0}{:17.0}",
        days.len(),
        week.live_mib,
        week.peak_files_mib,
        week.peak_memory_mib,
        week.call_bytes,
        week.listing_bytes
    );
}

pub(super) fn print_summary(days: &[Period]) {
    let excess = Period::of(days).excess_mib;
    finding("files minus three times the live records", &format!("at worst {excess:+.0} MiB"));
    if days.len() <= EARLY_DAY {
        return;
    }

    let [early, late] =
        [EARLY_DAY, days.len()].map(|end| Period::of(&days[end - COMPARED_DAYS..end]));
    let print = |name: &str, early: f64, late: f64| {
        finding(
            &format!("{name}, from day {EARLY_DAY} to day {}", days.len()),
            &format!("{early:.0} to {late:.0}, {:+.1} %", 100.0 * (late / early - 1.0)),
        );
    };

    println!(
        "from the two weeks before day {EARLY_DAY} to those before day {}, target at most +20 %:",
        days.len()
    );
    print("live MiB", early.live_mib, late.live_mib);
    print("peak files MiB", early.peak_files_mib, late.peak_files_mib);
    print("peak memory MiB", early.peak_memory_mib, late.peak_memory_mib);
    print("bytes read for a call", early.call_bytes, late.call_bytes);
    print("bytes read for a listing", early.listing_bytes, late.listing_bytes);
}
